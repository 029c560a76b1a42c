//! Hole punching: gives the space of dead records back in place, in sealed segments and in the active one. It copies nothing
//! and needs no room, so it pays whatever the dead share of a segment is, and works on a full disk. `backlog` knows where.
//!
//! Crash promise: the bytes go only after the index says durably that no chunk is here, and after the record's trailer was
//! overwritten, durably. So the record never counts again, even if the index is lost. Its header stays, so that a scan steps
//! over it.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chunk_format::record::{
    RECORD_HEADER_BYTES, RecordHeader, RecordKind, RecordPlace, SegmentTag, TRAILER_BYTES, groups_offset,
    trailer_offset,
};

use super::backlog::Backlog;
use super::scan::{Scanned, Scanner};
use super::state::{Effect, Phase, State};
use super::{Core, io_error};
use crate::store::disk::{DiskFile, is_no_space, read_exact_at, write_all_at};
use crate::store::index::IndexBatch;
use crate::store::index::rows;
use crate::store::{ChunkKey, Compaction, StoreError};

/// File systems give back whole blocks only. Those with larger blocks keep what does not fill one.
const BLOCK: u64 = 4096;
/// Records between two syncs. They are in memory.
const BATCH: usize = 4096;

/// The whole blocks among the sealed bytes of the data record at `offset`. None if they do not fill one.
pub fn hole_of(offset: u64, sealed_length: u64) -> Option<Range<u64>> {
    let start = (offset + RECORD_HEADER_BYTES as u64).next_multiple_of(BLOCK);
    let end = (offset + groups_offset(sealed_length)) / BLOCK * BLOCK;
    (start < end).then_some(start..end)
}

struct DeadRecord {
    key: ChunkKey,
    hole: Range<u64>,
    trailer: u64,
}

/// One pass over the backlog of one segment. It counts as a writer, so the segment is not sealed meanwhile.
pub struct HolePass<'a> {
    core: &'a Core,
    id: u32,
    file: Arc<dyn DiskFile>,
    tag: SegmentTag,
    sealed: bool,
    /// The backlog, its list and the end of the records when the pass began. What dies later is for the next pass.
    backlog: Backlog,
    listed: Vec<RecordPlace>,
    tail: u64,
    batch: Vec<DeadRecord>,
    punched: u64,
}

impl<'a> HolePass<'a> {
    /// For a segment that `can_punch`. The lock must be released before the pass is run or dropped.
    pub fn new(
        core: &'a Core,
        state: &mut State,
        id: u32,
        file: io::Result<Arc<dyn DiskFile>>,
    ) -> Result<Self, StoreError> {
        let listed = state.listed(id);
        let segment = state.segment(id);
        segment.backlog.failures += u8::from(file.is_err());
        let file = file.map_err(|error| io_error(id, &error))?;
        segment.open_writers += 1;
        Ok(Self {
            core,
            id,
            file,
            tag: segment.tag,
            sealed: segment.phase == Phase::Sealed,
            backlog: segment.backlog,
            listed,
            tail: segment.tail,
            batch: Vec::new(),
            punched: 0,
        })
    }

    pub fn run(mut self) -> Result<Compaction, StoreError> {
        let walked = if self.backlog.needs_scan() { self.scan() } else { self.walk_list() };
        let core = self.core;
        let mut state = core.lock();
        // Also after an error, because some holes may be there.
        let freed = self.count_holes(&mut state);
        let bytes_freed = match walked.and(freed) {
            Ok(bytes) => bytes,
            Err(_) if state.cannot_punch => return Ok(Compaction::default()),
            Err(error) => {
                match error {
                    // A file system that copies on write needs room for the trailers and for its own metadata.
                    StoreError::NoSpace => {
                        core.drop_ballast(&mut state);
                    }
                    StoreError::Io(_) | StoreError::Damaged(_) => {
                        state.segment(self.id).backlog.failures += 1
                    }
                    _ => {}
                }
                return Err(error);
            }
        };
        state.unlist(&self.listed);
        let segment = state.segment(self.id);
        segment.backlog.failures = 0;
        if self.backlog.needs_scan() {
            segment.backlog.unlisted -= self.backlog.unlisted;
        }
        let residue = segment.dead().saturating_sub(segment.backlog.bytes());
        drop(state);
        if self.sealed {
            let mut batch = IndexBatch::default();
            batch.put(rows::sealed_row_key(self.id), rows::sealed_row(residue));
            core.index_now(&batch)?;
        }
        Ok(Compaction { bytes_freed, ..Compaction::default() })
    }

    fn walk_list(&mut self) -> Result<(), StoreError> {
        for place in self.listed.clone() {
            let mut bytes = [0u8; RECORD_HEADER_BYTES];
            self.read(&mut bytes, place.offset)?;
            // Without a sound header, the record waits until its segment is moved.
            if let Ok(header) = RecordHeader::decode(&bytes, Some(&self.tag)) {
                self.visit(place.offset, &header)?;
            }
        }
        self.punch_batch()
    }

    fn scan(&mut self) -> Result<(), StoreError> {
        let file = self.file.clone();
        let mut scanner = Scanner::new(file.as_ref(), self.tag).map_err(|error| io_error(self.id, &error))?;
        while scanner.position() < self.tail
            && let Some(record) = scanner.next()
            && record.offset < self.tail
        {
            self.visit(record.offset, &record.header)?;
        }
        self.punch_batch()?;
        if scanner.unreadable {
            return Err(StoreError::Io(format!("segment {}: a part of it cannot be read", self.id)));
        }
        Ok(())
    }

    fn visit(&mut self, offset: u64, header: &RecordHeader) -> Result<(), StoreError> {
        let hole = hole_of(offset, header.sealed_length).filter(|_| header.kind == RecordKind::Data);
        let Some(hole) = hole else { return Ok(()) };
        let key = ChunkKey::new(header.realm, header.chunk);
        if self.is_dead(&key, offset, header)? {
            self.batch.push(DeadRecord { key, hole, trailer: offset + trailer_offset(header.sealed_length) });
        }
        if self.batch.len() >= BATCH { self.punch_batch() } else { Ok(()) }
    }

    /// Whether the record was replaced, deleted, or never finished. It is not enough that no row points to it: a rebuild of
    /// the index misses a record that the disk fails to give for a moment, and the next rebuild would find it.
    fn is_dead(&self, key: &ChunkKey, offset: u64, header: &RecordHeader) -> Result<bool, StoreError> {
        let index = self.core.index.as_ref();
        if let Some(row) = rows::chunk_row(index, key)? {
            if row.place == (RecordPlace { segment: self.id, offset }) {
                return Ok(false);
            }
            if row.older_segments.contains(&self.id) {
                return Ok(true);
            }
        }
        if rows::tombstone_row(index, key)?.is_some_and(|row| header.epoch < row.position) {
            return Ok(true);
        }
        let mut trailer = [0u8; TRAILER_BYTES];
        // Without preallocation, the file may end before the trailer of an abandoned record.
        let read = self.read(&mut trailer, offset + trailer_offset(header.sealed_length));
        Ok(read.is_ok() && trailer == [0; TRAILER_BYTES])
    }

    fn punch_batch(&mut self) -> Result<(), StoreError> {
        let batch = std::mem::take(&mut self.batch);
        let Some(first) = batch.first() else { return Ok(()) };
        self.core.index.write(&IndexBatch::default(), true)?;
        // After the rows are gone and before the bytes change: a read that overlaps with this looks up its row again.
        self.core.punches.fetch_add(1, Ordering::SeqCst);
        for record in &batch {
            write_all_at(self.file.as_ref(), &[0; TRAILER_BYTES], record.trailer).map_err(
                |error| match self.sealed {
                    true => self.disk_error(&error),
                    false => self.core.failed(&mut self.core.lock(), self.id, &error),
                },
            )?;
        }
        self.sync(&first.key)?;
        for DeadRecord { hole, .. } in &batch {
            self.file.punch(hole.start, hole.end - hole.start).map_err(|error| self.punch_error(&error))?;
            self.punched += hole.end - hole.start;
        }
        // A journaling file system hands the blocks out again only after its next commit.
        self.sync(&first.key)
    }

    /// An unsealed segment is synced by the group commit, which needs some chunk to hold. The kernel reports a failed
    /// writeback to one fsync only: after one of our own, the next commit would confirm records that the disk does not have.
    fn sync(&self, key: &ChunkKey) -> Result<(), StoreError> {
        if self.sealed {
            return self.file.sync().map_err(|error| self.disk_error(&error));
        }
        let state = self.core.hold(self.core.lock(), key)?;
        self.core.commit(state, *key, vec![self.id], Effect::default())
    }

    /// Asks the file system what the segment takes now, and gives the bytes that this pass freed. Under the lock, because
    /// the active segment grows.
    fn count_holes(&self, state: &mut State) -> Result<u64, StoreError> {
        let taken = self.file.taken().map_err(|error| io_error(self.id, &error))?;
        let segment = state.segment(self.id);
        let (before, sparse) = (segment.holes, segment.allocated.saturating_sub(taken));
        // Where preallocation reserves nothing, the end of an unsealed segment is sparse too, and will be filled.
        segment.holes = if self.sealed { sparse } else { sparse.min(before + self.punched) };
        Ok(segment.holes.saturating_sub(before))
    }

    fn read(&self, bytes: &mut [u8], offset: u64) -> Result<(), StoreError> {
        read_exact_at(self.file.as_ref(), bytes, offset).map_err(|error| io_error(self.id, &error))
    }

    fn punch_error(&self, error: &io::Error) -> StoreError {
        if error.kind() == io::ErrorKind::Unsupported {
            tracing::warn!(
                "hole punching frees no space on this file system: segments are compacted instead, which needs free \
                 space and copies live chunks. ext4 and XFS do without that"
            );
            self.core.lock().cannot_punch = true;
        }
        self.disk_error(error)
    }

    fn disk_error(&self, error: &io::Error) -> StoreError {
        if is_no_space(error) { StoreError::NoSpace } else { io_error(self.id, error) }
    }
}

impl Drop for HolePass<'_> {
    fn drop(&mut self) {
        self.core.lock().segment(self.id).open_writers -= 1;
    }
}

/// Whether the bytes of a record that does not count were given back, or were never written. Then nothing was lost. The
/// bytes of a sealed chunk are never all zeros.
pub fn is_hole(file: &dyn DiskFile, record: &Scanned) -> bool {
    let Some(hole) = hole_of(record.offset, record.header.sealed_length) else { return false };
    let mut bytes = [0xff; 64];
    read_exact_at(file, &mut bytes, hole.start).is_ok() && bytes == [0; 64]
}
