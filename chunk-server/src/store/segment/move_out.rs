//! Moves what is still needed out of one segment and removes the file. It hashes each chunk that it copies, and the scrub relies
//! on that.
//!
//! Crash promise: the file is removed only when every copy is durable and every row that points to a copy is on disk.
//! A delete record goes only with, or after, the last segment that may hold an older data record of its chunk. Its
//! row goes after it.

use std::io;
use std::sync::Arc;

use chunk_format::record::{RECORD_HEADER_BYTES, RecordKind, RecordPlace};
use chunk_format::tree::root_of_groups;

use super::change::replaced;
use super::commit::Round;
use super::room::{Mark, Purpose};
use super::scan::{CopyError, Scanned, Scanner, copy_data};
use super::state::{Effect, Phase, State, poison_name, segment_name};
use super::writer::Extent;
use super::{Core, io_error};
use crate::store::disk::DiskFile;
use crate::store::index::IndexBatch;
use crate::store::index::rows::{self, ChunkRow, TombstoneRow, add_segment};
use crate::store::{ChunkKey, Compaction, StoreError};

/// One segment on its way out.
pub struct MoveOut<'a> {
    core: &'a Arc<Core>,
    id: u32,
    file: Arc<dyn DiskFile>,
    tag: [u8; 16],
    round: Round<'a>,
    copied: u64,
    /// The number of delete records that are not needed once this segment is gone.
    spared: u64,
    quarantined: Vec<ChunkKey>,
}

impl<'a> MoveOut<'a> {
    pub fn new(core: &'a Arc<Core>, id: u32) -> Result<Self, StoreError> {
        let file = core.file(id).map_err(|error| {
            // A missing segment would be chosen again and again, before all others.
            core.lock().segment(id).stuck |= error.kind() == io::ErrorKind::NotFound;
            io_error(id, &error)
        })?;
        let tag = core.lock().segment(id).tag;
        Ok(Self {
            core,
            id,
            file,
            tag,
            round: Round::new(core),
            copied: 0,
            spared: 0,
            quarantined: Vec::new(),
        })
    }

    pub fn run(mut self) -> Result<Compaction, StoreError> {
        let file = self.file.clone();
        let mut scanner = Scanner::new(file.as_ref(), self.tag).map_err(|error| io_error(self.id, &error))?;
        for record in scanner.by_ref() {
            let key = ChunkKey::new(record.header.realm, record.header.chunk);
            match record.header.kind {
                RecordKind::Data => self.data(&key, &record)?,
                RecordKind::Touch => self.touch(&key, &record)?,
                RecordKind::Delete => self.delete(&key, &record)?,
                RecordKind::Quarantine => self.quarantine(&key, &record)?,
                RecordKind::Seal => {}
            }
            if self.round.is_full() {
                self.round.flush()?;
            }
        }
        let damaged = scanner.damaged != 0;
        self.round.flush()?;
        self.remove(damaged)
    }

    fn place(&self, record: &Scanned) -> RecordPlace {
        RecordPlace { segment: self.id, offset: record.offset }
    }

    fn row(&self, key: &ChunkKey) -> Result<Option<ChunkRow>, StoreError> {
        Ok(rows::chunk_row(self.core.index.as_ref(), key)?)
    }

    fn data(&mut self, key: &ChunkKey, record: &Scanned) -> Result<(), StoreError> {
        let here = self.place(record);
        let Some(row) = self.row(key)?.filter(|row| row.place == here) else { return Ok(()) };
        if root_of_groups(&record.groups) != Some(key.chunk) {
            // Its row stays, so `remove` will keep the segment.
            return Ok(());
        }
        let (length, epoch, quarantined) = (row.sealed_length, row.epoch, row.quarantined);
        let extent = Extent::reserve(self.core, key, length, epoch, quarantined, Purpose::Upkeep)?;
        let sound = match copy_data(self.file.as_ref(), record, |offset, bytes| extent.write(offset, bytes)) {
            Ok(sound) => sound,
            Err(CopyError::Read(why)) => {
                tracing::error!(segment = self.id, %key, why, "a chunk cannot be read for compaction");
                return Ok(());
            }
            Err(CopyError::Write(error)) => return Err(error),
        };
        if !sound && !quarantined {
            tracing::error!(segment = self.id, %key, "a chunk is bad; it is quarantined");
            self.quarantined.push(*key);
        }
        extent.write_groups(&record.groups)?;
        self.copied += record.header.extent_bytes();

        let mut state = self.round.hold(key)?;
        match self.switch(&mut state, key, here, &extent, sound, &record.groups) {
            Ok(Some((segments, effect))) => self.round.add(&mut state, *key, segments, effect),
            Ok(None) => self.core.let_go(&mut state, key),
            Err(error) => {
                self.core.let_go(&mut state, key);
                drop(state);
                return Err(error);
            }
        }
        drop(state);
        Ok(())
    }

    /// The copy replaces the record, and gets the touches and the quarantine that came meanwhile.
    fn switch(
        &self,
        state: &mut State,
        key: &ChunkKey,
        here: RecordPlace,
        extent: &Extent,
        sound: bool,
        groups: &[[u8; 32]],
    ) -> Result<Option<(Vec<u32>, Effect)>, StoreError> {
        let Some(row) = self.row(key)?.filter(|row| row.place == here) else { return Ok(None) };
        let mut new = ChunkRow {
            place: extent.place,
            quarantined: row.quarantined || !sound,
            touch_segment: 0,
            quarantine_segment: 0,
            generation: row.generation.saturating_add(1),
            ..row.clone()
        };
        new.older_segments.retain(|segment| state.segments.contains_key(segment));
        add_segment(&mut new.older_segments, self.id);
        let mut segments = vec![extent.place.segment];
        if row.epoch > extent.header.epoch {
            let mark = Mark { kind: RecordKind::Touch, epoch: row.epoch, target: extent.place };
            new.touch_segment = self.core.append_mark(state, key, mark)?.segment;
            segments.push(new.touch_segment);
        }
        if new.quarantined && !extent.header.quarantined {
            let mark = Mark { kind: RecordKind::Quarantine, epoch: row.epoch, target: extent.place };
            new.quarantine_segment = self.core.append_mark(state, key, mark)?.segment;
            segments.push(new.quarantine_segment);
        }
        extent.close(state, groups, new.generation)?;
        Ok(Some((segments, replaced(key, &row, &new))))
    }

    fn touch(&mut self, key: &ChunkKey, record: &Scanned) -> Result<(), StoreError> {
        let (epoch, target) = (record.header.epoch, record.header.target);
        let needed =
            |row: &ChunkRow| row.touch_segment == self.id && row.epoch == epoch && row.place == target;
        if !self.row(key)?.is_some_and(|row| needed(&row)) {
            return Ok(());
        }
        let id = self.id;
        self.rewrite_mark(key, Mark { kind: RecordKind::Touch, epoch, target }, |row, segment| {
            let needed = row.touch_segment == id && row.epoch == epoch && row.place == target;
            needed.then(|| ChunkRow { touch_segment: segment, ..row.clone() })
        })
    }

    fn quarantine(&mut self, key: &ChunkKey, record: &Scanned) -> Result<(), StoreError> {
        let (id, epoch, target) = (self.id, record.header.epoch, record.header.target);
        if !self.row(key)?.is_some_and(|row| row.quarantine_segment == id && row.place == target) {
            return Ok(());
        }
        self.rewrite_mark(key, Mark { kind: RecordKind::Quarantine, epoch, target }, |row, segment| {
            let needed = row.quarantine_segment == id && row.place == target;
            needed.then(|| ChunkRow { quarantine_segment: segment, ..row.clone() })
        })
    }

    /// Writes a mark again, if the row still needs it.
    fn rewrite_mark(
        &mut self,
        key: &ChunkKey,
        mark: Mark,
        change: impl Fn(&ChunkRow, u32) -> Option<ChunkRow>,
    ) -> Result<(), StoreError> {
        let mut state = self.round.hold(key)?;
        let step = |state: &mut State| -> Result<Option<(u32, Effect)>, StoreError> {
            let Some(row) = self.row(key)?.filter(|row| change(row, 0).is_some()) else { return Ok(None) };
            let segment = self.core.append_mark(state, key, mark)?.segment;
            Ok(change(&row, segment).map(|new| (segment, replaced(key, &row, &new))))
        };
        match step(&mut state) {
            Ok(Some((segment, effect))) => self.round.add(&mut state, *key, vec![segment], effect),
            Ok(None) => self.core.let_go(&mut state, key),
            Err(error) => {
                self.core.let_go(&mut state, key);
                return Err(error);
            }
        }
        self.copied += RECORD_HEADER_BYTES as u64;
        Ok(())
    }

    fn tombstone(&self, key: &ChunkKey, place: RecordPlace) -> Result<Option<TombstoneRow>, StoreError> {
        let row = rows::tombstone_row(self.core.index.as_ref(), key)?;
        Ok(row.filter(|row| row.place == place))
    }

    fn delete(&mut self, key: &ChunkKey, record: &Scanned) -> Result<(), StoreError> {
        let here = self.place(record);
        if self.tombstone(key, here)?.is_none() {
            return Ok(());
        }
        let mut state = self.round.hold(key)?;
        let step = |state: &mut State| -> Result<Option<(u32, Effect)>, StoreError> {
            let Some(row) = self.tombstone(key, here)? else { return Ok(None) };
            if !state.any_exists(&row.older_segments, self.id) {
                return Ok(None);
            }
            let mark = Mark { kind: RecordKind::Delete, epoch: row.position, target: RecordPlace::default() };
            let place = self.core.append_mark(state, key, mark)?;
            let mut older_segments = row.older_segments.clone();
            older_segments.retain(|segment| state.segments.contains_key(segment));
            add_segment(&mut older_segments, self.id);
            let new = TombstoneRow { place, older_segments, ..row.clone() };
            let mut effect = Effect::default();
            effect.remove_tombstone(&row);
            effect.add_tombstone(&new);
            effect.batch.put(rows::tombstone_row_key(key), new.encode());
            Ok(Some((place.segment, effect)))
        };
        match step(&mut state) {
            Ok(Some((segment, effect))) => {
                self.round.add(&mut state, *key, vec![segment], effect);
                self.copied += RECORD_HEADER_BYTES as u64;
            }
            Ok(None) => {
                self.core.let_go(&mut state, key);
                self.spared += 1;
            }
            Err(error) => {
                self.core.let_go(&mut state, key);
                return Err(error);
            }
        }
        Ok(())
    }

    fn remove(self, damaged: bool) -> Result<Compaction, StoreError> {
        let core = self.core;
        let mut state = core.lock();
        let segment = state.segment(self.id);
        let spared = self.spared * RECORD_HEADER_BYTES as u64;
        // The segment stays if a chunk could not be moved, or if a damaged place may hide a mark that is needed.
        if segment.rows != 0 || (damaged && segment.live > spared) {
            segment.stuck = true;
            tracing::error!(segment = self.id, chunks = segment.rows, "a segment cannot be compacted away");
            let (bytes_copied, quarantined) = (self.copied, self.quarantined);
            return Ok(Compaction { bytes_copied, quarantined, ..Compaction::default() });
        }
        let freed = segment.taken();
        drop(state);
        core.index.write(&IndexBatch::default(), true)?;
        let gone = core.disk.remove(&segment_name(self.id)).and_then(|()| core.disk.sync_dir());
        let mut state = core.lock();
        if let Err(error) = gone {
            state.segment(self.id).stuck = true;
            return Err(io_error(self.id, &error));
        }
        if state.segment(self.id).phase == Phase::Poisoned {
            // Without its segment the file has no effect, so it does not matter if a crash brings it back.
            let _ = core.disk.remove(&poison_name(self.id));
        }
        let listed = state.listed(self.id);
        state.unlist(&listed);
        state.segments.remove(&self.id);
        drop(state);
        self.forget()?;
        Ok(Compaction {
            segments_removed: 1,
            bytes_copied: self.copied,
            bytes_freed: freed,
            quarantined: self.quarantined,
        })
    }

    /// Removes the segment from the lists in the index. Walks through the file, which is still open, to find the chunks.
    fn forget(&self) -> Result<(), StoreError> {
        let core = self.core;
        let mut batch = IndexBatch::default();
        batch.remove(rows::sealed_row_key(self.id));
        core.index_now(&batch)?;
        let scanner =
            Scanner::new(self.file.as_ref(), self.tag).map_err(|error| io_error(self.id, &error))?;
        for record in scanner {
            let key = ChunkKey::new(record.header.realm, record.header.chunk);
            // Data records without a trailer count here too: a record whose bytes were given back has none, and its delete
            // record waits until this segment is gone.
            if !matches!(record.header.kind, RecordKind::Data | RecordKind::Delete) {
                continue;
            }
            let Some(row) = rows::tombstone_row(core.index.as_ref(), &key)? else { continue };
            if row.place.segment != self.id && !row.older_segments.contains(&self.id) {
                continue;
            }
            let mut state = core.hold(core.lock(), &key)?;
            let result = self.forget_older(&mut state, &key);
            core.let_go(&mut state, &key);
            result?;
        }
        Ok(())
    }

    fn forget_older(&self, state: &mut State, key: &ChunkKey) -> Result<(), StoreError> {
        let Some(mut row) = rows::tombstone_row(self.core.index.as_ref(), key)? else { return Ok(()) };
        let mut batch = IndexBatch::default();
        if row.place.segment == self.id {
            batch.remove(rows::tombstone_row_key(key));
        } else if row.older_segments.contains(&self.id) {
            row.older_segments.retain(|segment| state.segments.contains_key(segment));
            if row.older_segments.is_empty() {
                let mut effect = Effect::default();
                effect.remove_tombstone(&row);
                state.count(&effect);
            }
            batch.put(rows::tombstone_row_key(key), row.encode());
        }
        self.core.index_now(&batch)
    }
}
