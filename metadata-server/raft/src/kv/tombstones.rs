//! Compacts deletions on a disk that runs short.
//!
//! A deleted row keeps its space until a compaction brings it together with its tombstone. RocksDB compacts when enough new
//! data has come, and a full disk takes none. So the deletions are compacted for their own sake, a few tables at a time: each
//! step needs little space, and gives its gain back before the next one.

use dfs_types::limits::MAX_INLINE_BYTES;
use metadata_core::kv::Space;
use rocksdb::properties::{NUM_DELETES_ACTIVE_MEM_TABLE, NUM_ENTRIES_ACTIVE_MEM_TABLE};
use rocksdb::{ColumnFamily, CompactOptions, DB, LiveFile};

use super::headroom::Headroom;
use super::parallel::KeyRange;

/// Of RocksDB's seven. It has tombstones only for as long as a view needs them, and then RocksDB removes them by itself.
const LAST_LEVEL: i32 = 6;
const TABLES_PER_STEP: usize = 2;
/// Fewer deletions free less than the flush for them costs.
const LEAST_DELETED_CONTENTS: u64 = 16;
const LEAST_DELETED_ROWS: u64 = 4096;

/// The tables of one key space.
pub(super) struct Tables<'a> {
    pub db: &'a DB,
    pub family: &'a ColumnFamily,
    pub space: Space,
    pub files: Vec<LiveFile>,
}

impl Tables<'_> {
    /// The steps of a compaction of all tables. There are none if it would free too little.
    pub fn steps(&self, headroom: Headroom) -> Result<Vec<KeyRange>, rocksdb::Error> {
        if !self.are_due(headroom)? {
            return Ok(Vec::new());
        }
        let last = self.files.iter().filter(|table| table.level == LAST_LEVEL);
        let mut bounds: Vec<_> = last.map(|table| (table.start_key.clone(), table.end_key.clone())).collect();
        bounds.sort_unstable();
        // Both ends of a step are inclusive, so it ends with its last table.
        let cuts: Vec<_> =
            bounds.chunks(TABLES_PER_STEP).filter_map(|tables| tables.last()?.1.clone()).collect();
        let behind = cuts.iter().map(|end| Some([end.as_slice(), &[0]].concat()));
        let ends = cuts.iter().cloned().map(Some).chain([None]);
        Ok([None].into_iter().chain(behind).zip(ends).collect())
    }

    fn are_due(&self, headroom: Headroom) -> Result<bool, rocksdb::Error> {
        let buffered = |name| self.db.property_int_value_cf(self.family, name).map(Option::unwrap_or_default);
        let upper = self.files.iter().filter(|table| table.level < LAST_LEVEL);
        let deleted =
            buffered(NUM_DELETES_ACTIVE_MEM_TABLE)? + upper.map(|table| table.num_deletions).sum::<u64>();
        let rows = buffered(NUM_ENTRIES_ACTIVE_MEM_TABLE)?
            + self.files.iter().map(|table| table.num_entries).sum::<u64>();
        let bytes: u64 = self.files.iter().map(|table| table.size as u64).sum();
        Ok(match self.space {
            Space::State => deleted >= LEAST_DELETED_ROWS && headroom.is_worth(deleted, rows),
            Space::Inline => {
                // A few large contents among many small ones can be most of the bytes.
                let may_be_large = headroom.is_nearly_full() && deleted * MAX_INLINE_BYTES as u64 > bytes;
                deleted >= LEAST_DELETED_CONTENTS && (may_be_large || headroom.is_worth(deleted, rows))
            }
        })
    }

    /// Does one step, unless it may take half of the free space: flushes and other compactions go on meanwhile. Blocks.
    pub fn compact(&self, (from, to): &KeyRange, headroom: Headroom) {
        let is_outside = |table: &LiveFile| table.end_key < *from || (to.is_some() && table.start_key > *to);
        let merged = self.files.iter().filter(|table| table.level == 0 || !is_outside(table));
        if merged.map(|table| table.size as u64).sum::<u64>() < headroom.free / 2 {
            let mut options = CompactOptions::default();
            options.set_exclusive_manual_compaction(false);
            self.db.compact_range_cf_opt(self.family, from.as_ref(), to.as_ref(), &options);
        }
    }
}
