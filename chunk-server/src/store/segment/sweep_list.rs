//! The chunks that a sweep reads next, in the order of their places.
//!
//! The index is ordered by key, so each list takes a scan of all its rows. The scan keeps the first so many places, and the
//! next list begins where this one ends. The cost grows with the square of the chunks. That is why an entry has only enough of
//! its key to find its row again: at 20 TB, the scans read 0.01 % as much as the sweep for chunks of 4 MiB, 0.5 % for shards
//! of 512 KiB, and a third for chunks of 64 KiB.
//!
//! Rejected: a walk from header to header, which misses what a damaged header hides, and costs a look-up in the index, and so
//! a seek, for each record. Also rows by place, which older releases would not keep up to date.

use std::collections::BinaryHeap;

use chunk_format::record::{RecordPlace, TRAILER_BYTES, trailer_offset};
use dfs_types::{ChunkId, RealmId};

use crate::store::check::SweepCursor;
use crate::store::index::Index;
use crate::store::index::rows::{self, ChunkRow};
use crate::store::{ChunkKey, StoreError};

/// 32 MiB, which is 1.4 million chunks.
pub const MAX_ENTRIES: usize = (32 << 20) / size_of::<Entry>();
/// Rows that one step of the scan reads: some 3 MiB of the index.
pub const SCAN_ROWS: usize = 32_768;

/// A chunk as its row described it during the scan. Entries are ordered as the pass reads them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Entry {
    /// Of its segment, counted from the first one of the pass.
    rank: u32,
    pub offset: u64,
    pub sealed_length: u32,
    /// In [`SweepList::realms`].
    realm: u32,
    id_prefix: [u8; 4],
}

impl Entry {
    fn position(&self) -> Position {
        (self.rank, self.offset)
    }

    /// Behind its trailer.
    pub fn end(&self) -> u64 {
        self.offset + trailer_offset(self.sealed_length.into()) + TRAILER_BYTES as u64
    }
}

/// A place in the order of one pass: the rank of the segment, and the offset.
type Position = (u32, u64);

fn position(cursor: &SweepCursor) -> Position {
    (cursor.segment.wrapping_sub(cursor.first_segment), cursor.offset)
}

pub struct SweepList {
    from: SweepCursor,
    /// Chunks from here on did not fit. None: the list goes to the end of the pass.
    until: Option<Position>,
    max_entries: usize,
    realms: Vec<RealmId>,
    /// The next key of the index, and what was found before it. None when the scan is complete.
    scan: Option<(Vec<u8>, BinaryHeap<Entry>)>,
    entries: Vec<Entry>,
}

impl SweepList {
    pub fn new(from: SweepCursor, max_entries: usize) -> Self {
        let scan = Some((rows::kind_bounds(b'c').0, BinaryHeap::new()));
        Self { from, until: None, max_entries, realms: Vec::new(), scan, entries: Vec::new() }
    }

    /// Whether a sweep can go on from `cursor` with this list.
    pub fn covers(&self, cursor: &SweepCursor) -> bool {
        let is_same_pass =
            SweepCursor { segment: cursor.segment, offset: cursor.offset, ..self.from } == *cursor;
        let at = position(cursor);
        is_same_pass && position(&self.from) <= at && self.until.is_none_or(|until| at < until)
    }

    /// Takes one more step of the scan, and says whether it is complete. A row that does not change meanwhile is seen.
    pub fn scan(&mut self, index: &dyn Index) -> Result<bool, StoreError> {
        let Some((next_key, found)) = &mut self.scan else { return Ok(true) };
        let page = index.scan(next_key, &rows::kind_bounds(b'c').1, SCAN_ROWS)?;
        let end = RecordPlace { segment: self.from.end_segment, offset: self.from.end_offset };
        for (row_key, value) in &page {
            let (key, row) = (rows::key_of_row(row_key)?, ChunkRow::decode(value)?);
            let at = (row.place.segment.wrapping_sub(self.from.first_segment), row.place.offset);
            let is_due = !row.quarantined && row.place < end && at >= position(&self.from);
            if !is_due || self.until.is_some_and(|until| at >= until) {
                continue;
            }
            if self.realms.last() != Some(&key.realm) {
                self.realms.push(key.realm);
            }
            found.push(Entry {
                rank: at.0,
                offset: at.1,
                // No chunk is that long, so its record will not match.
                sealed_length: u32::try_from(row.sealed_length).unwrap_or(0),
                realm: self.realms.len() as u32 - 1,
                id_prefix: id_prefix(&key.chunk),
            });
            if found.len() > self.max_entries {
                self.until = found.pop().map(|last| last.position());
            }
        }
        if let Some((last, _)) = page.last().filter(|_| page.len() == SCAN_ROWS) {
            *next_key = [last.as_slice(), &[0]].concat();
            return Ok(false);
        }
        self.entries = std::mem::take(found).into_vec();
        self.entries.sort_unstable();
        self.scan = None;
        Ok(true)
    }

    /// The entries at `cursor` and behind it.
    pub fn rest(&self, cursor: &SweepCursor) -> &[Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.position() < position(cursor))..]
    }

    /// The cursor at `next`, or else at the end of this list. None: the pass is complete.
    pub fn cursor_at(&self, next: Option<&Entry>) -> Option<SweepCursor> {
        let (rank, offset) = next.map(Entry::position).or(self.until)?;
        Some(SweepCursor { segment: rank.wrapping_add(self.from.first_segment), offset, ..self.from })
    }

    pub fn segment(&self, entry: &Entry) -> u32 {
        entry.rank.wrapping_add(self.from.first_segment)
    }

    /// Whether this is the entry's key, as far as the entry knows it.
    pub fn is_key_of(&self, entry: &Entry, key: &ChunkKey) -> bool {
        key.realm == self.realms[entry.realm as usize] && id_prefix(&key.chunk) == entry.id_prefix
    }

    /// The chunk that is at the entry's place now. None: it was deleted, moved or quarantined since the scan.
    pub fn find_key(&self, index: &dyn Index, entry: &Entry) -> Result<Option<ChunkKey>, StoreError> {
        let bound = |rest: u8| {
            let mut chunk = ChunkId([rest; 32]);
            chunk.0[..4].copy_from_slice(&entry.id_prefix);
            rows::chunk_row_key(&ChunkKey::new(self.realms[entry.realm as usize], chunk))
        };
        let place = RecordPlace { segment: self.segment(entry), offset: entry.offset };
        // Ids are hashes, so this is one row, and seldom two.
        for (key, value) in index.scan(&bound(0), &[bound(0xff), vec![0]].concat(), usize::MAX)? {
            let row = ChunkRow::decode(&value)?;
            if row.place == place && !row.quarantined {
                return Ok(Some(rows::key_of_row(&key)?));
            }
        }
        Ok(None)
    }
}

fn id_prefix(id: &ChunkId) -> [u8; 4] {
    [id.0[0], id.0[1], id.0[2], id.0[3]]
}
