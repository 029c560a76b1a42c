//! Receives one chunk. `begin` reserves the room for its record, the bytes are written without any lock, and `finish` closes
//! the record with its trailer. If the writer is dropped before, scans step over the record, and compaction gives its space
//! back.

use std::cell::Cell;
use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use chunk_format::record::{
    RECORD_HEADER_BYTES, RecordHeader, RecordKind, RecordPlace, Trailer, data_extent_bytes, groups_offset,
    trailer_offset,
};
use chunk_format::tree::{group_count, root_of_groups};
use dfs_types::Position;
use dfs_types::limits::MAX_SEALED_BYTES;

use super::Core;
use super::change::touched;
use super::direct::DirectWriter;
use super::room::{Mark, Purpose};
use super::state::{Effect, Phase, State};
use crate::store::disk::{DiskFile, write_all_at, write_all_vectored_at};
use crate::store::index::rows::{self, ChunkRow, add_segment};
use crate::store::{ChunkKey, ChunkMeta, ChunkWriter, StoreError};

/// The reserved room for a record, with its header written.
pub struct Extent {
    pub core: Arc<Core>,
    pub file: Arc<dyn DiskFile>,
    pub place: RecordPlace,
    pub header: RecordHeader,
    /// It has its trailer. Otherwise it is dead when this is dropped.
    closed: Cell<bool>,
}

pub struct Writer {
    extent: Extent,
    key: ChunkKey,
    written: u64,
    /// None: the bytes go through the page cache.
    direct: Option<DirectWriter>,
    /// A write has failed, perhaps with bytes of earlier ones.
    failed: Option<StoreError>,
}

/// What has to be done to finish a chunk.
enum Step {
    /// Nothing: the chunk is there already, with an epoch that is high enough.
    Already(ChunkMeta),
    /// These segments have to be synced for this.
    Commit(ChunkMeta, Vec<u32>, Effect),
}

pub fn begin(
    core: &Arc<Core>,
    key: &ChunkKey,
    sealed_length: u64,
    epoch: Position,
) -> Result<Writer, StoreError> {
    if !(1..=MAX_SEALED_BYTES).contains(&sealed_length) {
        return Err(StoreError::OutOfRange(format!("no chunk has {sealed_length} bytes")));
    }
    let extent = Extent::reserve(core, key, sealed_length, epoch, false, Purpose::Data)?;
    let start = extent.place.offset + RECORD_HEADER_BYTES as u64;
    let direct = match core.settings.direct_writes {
        true => core.direct_buffers.writer(&extent.file, start..start + sealed_length),
        false => None,
    };
    Ok(Writer { extent, key: *key, written: 0, direct, failed: None })
}

impl Extent {
    pub fn reserve(
        core: &Arc<Core>,
        key: &ChunkKey,
        sealed_length: u64,
        epoch: Position,
        quarantined: bool,
        purpose: Purpose,
    ) -> Result<Self, StoreError> {
        let mut state = core.lock();
        state.check_taking_changes()?;
        let place = core.room(&mut state, data_extent_bytes(sealed_length), purpose)?;
        let segment = state.segment(place.segment);
        let header = RecordHeader {
            kind: RecordKind::Data,
            quarantined,
            tag: segment.tag,
            realm: key.realm,
            chunk: key.chunk,
            epoch,
            sealed_length,
            target: RecordPlace::default(),
            sequence: 0,
        };
        let file = segment.file.clone().expect("an unsealed segment's file is open");
        core.write(&mut state, place, 0, &header.encode())?;
        let segment = state.segment(place.segment);
        segment.open_writers += 1;
        segment.writing += header.extent_bytes();
        Ok(Self { core: core.clone(), file, place, header, closed: Cell::new(false) })
    }

    /// Writes sealed bytes at their place. No lock is held.
    pub fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.write_vectored(offset, &mut [IoSlice::new(bytes)])
    }

    fn write_vectored(&self, offset: u64, slices: &mut [IoSlice<'_>]) -> Result<(), StoreError> {
        let at = self.place.offset + RECORD_HEADER_BYTES as u64 + offset;
        write_all_vectored_at(self.file.as_ref(), slices, at).map_err(|error| self.failed(&error))
    }

    pub fn write_groups(&self, groups: &[[u8; 32]]) -> Result<(), StoreError> {
        let at = self.place.offset + groups_offset(self.header.sealed_length);
        write_all_at(self.file.as_ref(), groups.as_flattened(), at).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &std::io::Error) -> StoreError {
        self.core.failed(&mut self.core.lock(), self.place.segment, error)
    }

    /// Completes the record: from here on it counts as soon as it is durable.
    pub fn close(&self, state: &mut State, groups: &[[u8; 32]], generation: u32) -> Result<(), StoreError> {
        let segment = state.segment(self.place.segment);
        if !matches!(segment.phase, Phase::Active | Phase::Closing) {
            return Err(StoreError::Io(format!("segment {} failed meanwhile", self.place.segment)));
        }
        let trailer = Trailer { sequence: segment.next_sequence, generation };
        segment.next_sequence += 1;
        let bytes = trailer.encode(&self.header.encode(), groups);
        self.core.write(state, self.place, trailer_offset(self.header.sealed_length), &bytes)?;
        self.closed.set(true);
        Ok(())
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        // This does not deadlock, because the lock is always released before an extent is dropped.
        let mut state = self.core.lock();
        let segment = state.segment(self.place.segment);
        segment.open_writers -= 1;
        segment.writing -= self.header.extent_bytes();
        if !self.closed.get() {
            state.note_dead(self.place, self.header.sealed_length);
        }
    }
}

impl Writer {
    fn append(&mut self, slices: &mut [IoSlice<'_>]) -> Result<(), StoreError> {
        let sealed_length = self.extent.header.sealed_length;
        let length: u64 = slices.iter().map(|slice| slice.len() as u64).sum();
        if length > sealed_length - self.written {
            return Err(StoreError::OutOfRange(format!("more than the {sealed_length} bytes announced")));
        }
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let written = match &mut self.direct {
            Some(direct) => slices
                .iter()
                .try_for_each(|slice| direct.write(slice))
                .map_err(|error| self.extent.failed(&error)),
            None => self.extent.write_vectored(self.written, slices),
        };
        written.inspect_err(|error| self.failed = Some(error.clone()))?;
        self.written += length;
        if self.written == sealed_length {
            // Another chunk can have the buffer while this one waits for the fsync.
            self.direct = None;
        }
        Ok(())
    }

    fn complete(&self, state: &mut State, groups: &[[u8; 32]]) -> Result<Step, StoreError> {
        let Extent { core, place, header, .. } = &self.extent;
        let old = rows::chunk_row(core.index.as_ref(), &self.key)?;
        if let Some(row) = old.as_ref().filter(|row| !row.quarantined) {
            if row.epoch >= header.epoch {
                return Ok(Step::Already(row.meta()));
            }
            let (segment, row, effect) = touched(core, state, &self.key, row, header.epoch)?;
            return Ok(Step::Commit(row.meta(), vec![segment], effect));
        }
        let tombstone = rows::tombstone_row(core.index.as_ref(), &self.key)?;
        if let Some(tombstone) = &tombstone
            && header.epoch < tombstone.position
        {
            return Err(StoreError::StaleEpoch(tombstone.position));
        }
        let before = [old.as_ref().map(|row| row.generation), tombstone.map(|row| row.generation)];
        let generation = before.into_iter().flatten().max().map_or(0, |highest| highest.saturating_add(1));
        let mut row = ChunkRow {
            place: *place,
            sealed_length: header.sealed_length,
            epoch: header.epoch,
            quarantined: false,
            touch_segment: 0,
            quarantine_segment: 0,
            generation,
            older_segments: Vec::new(),
        };
        let mut effect = Effect::default();
        let mut segments = vec![place.segment];
        if let Some(old) = &old {
            // The new copy replaces a bad one, and keeps its epoch, because that was confirmed.
            effect.remove_row(old);
            row.older_segments.clone_from(&old.older_segments);
            add_segment(&mut row.older_segments, old.place.segment);
            if old.epoch > row.epoch {
                let mark = Mark { kind: RecordKind::Touch, epoch: old.epoch, target: *place };
                row.touch_segment = core.append_mark(state, &self.key, mark)?.segment;
                row.epoch = old.epoch;
                if row.touch_segment != place.segment {
                    segments.push(row.touch_segment);
                }
            }
        }
        // The trailer comes last, because nothing of this may count if the mark failed. A mark alone has no effect.
        self.extent.close(state, groups, row.generation)?;
        effect.add_row(&row);
        effect.batch.put(rows::chunk_row_key(&self.key), row.encode());
        Ok(Step::Commit(row.meta(), segments, effect))
    }
}

impl ChunkWriter for Writer {
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.append(&mut [IoSlice::new(bytes)])
    }

    fn write_batch(&mut self, batch: &[Bytes]) -> Result<(), StoreError> {
        match batch {
            [only] => self.write(only),
            _ => self.append(&mut batch.iter().map(|slice| IoSlice::new(slice)).collect::<Vec<_>>()),
        }
    }

    fn finish(self: Box<Self>, groups: &[[u8; 32]]) -> Result<ChunkMeta, StoreError> {
        let sealed_length = self.extent.header.sealed_length;
        if self.written != sealed_length {
            return Err(StoreError::Mismatch(format!("{} of {sealed_length} bytes", self.written)));
        }
        if groups.len() != group_count(sealed_length) as usize
            || root_of_groups(groups) != Some(self.key.chunk)
        {
            return Err(StoreError::Mismatch("the groups do not make the chunk id".to_owned()));
        }
        self.extent.write_groups(groups)?;
        let core = self.extent.core.clone();
        let mut state = core.hold(core.lock(), &self.key)?;
        match self.complete(&mut state, groups) {
            Ok(Step::Commit(meta, segments, effect)) => {
                core.commit(state, self.key, segments, effect).map(|()| meta)
            }
            Ok(Step::Already(meta)) => {
                core.let_go(&mut state, &self.key);
                Ok(meta)
            }
            Err(error) => {
                core.let_go(&mut state, &self.key);
                Err(error)
            }
        }
    }
}
