//! The fault tolerance of stored chunks, a page at a time.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::KvRead;
use crate::rows::chunks::Chunks;
use crate::rows::deficits::Deficits;
use crate::rows::{self, ChunkKey, RowError};
use crate::rules::chunks::is_shard;
use crate::rules::stripes::shards_of;
use crate::tolerance::{ReadableDisks, Tolerance};

/// Rows in one page, those of shards included.
pub const TOLERANCE_PAGE: usize = 1024;
/// Of the chunks that lack copies, so many are looked at. Those with the fewest come first.
const MOST_ENDANGERED: usize = 64;

#[derive(Debug)]
pub struct TolerancePage {
    /// None: no file has one of these chunks.
    pub least: Option<Tolerance>,
    /// None: it was the last page.
    pub next: Option<ChunkKey>,
}

/// Looks at the chunks behind `after`. Inconsistent rows are left out, because the status lists them anyway.
pub fn tolerance_page(
    kv: &dyn KvRead,
    disks: &ReadableDisks,
    after: Option<ChunkKey>,
) -> Result<TolerancePage, DfsError> {
    let page = rows::scan_each::<Chunks>(kv, &(), after.as_ref(), TOLERANCE_PAGE)?;
    let mut each = Vec::new();
    for (key, row) in &page {
        if let Ok(row) = row {
            each.extend(of_row(kv, *key, row, disks)?);
        }
    }
    let next = page.last().filter(|_| page.len() == TOLERANCE_PAGE).map(|(key, _)| *key);
    Ok(TolerancePage { least: Tolerance::least(each), next })
}

/// Of the chunks that repair takes first.
pub fn tolerance_of_deficits(kv: &dyn KvRead, disks: &ReadableDisks) -> Result<Option<Tolerance>, DfsError> {
    let mut each = Vec::new();
    for ((_, key), ()) in rows::scan::<Deficits>(kv, &(), None, MOST_ENDANGERED)? {
        each.extend(tolerance_of_chunk(kv, key, disks)?);
    }
    Ok(Tolerance::least(each))
}

/// None if no file has it, or its row is inconsistent. Also for a shard, whose chunk's row is written whenever its own is.
pub fn tolerance_of_chunk(
    kv: &dyn KvRead,
    key: ChunkKey,
    disks: &ReadableDisks,
) -> Result<Option<Tolerance>, DfsError> {
    match rows::get::<Chunks>(kv, &key) {
        Err(RowError::Inconsistent { .. }) => Ok(None),
        row => row?.map_or(Ok(None), |row| of_row(kv, key, &row, disks)),
    }
}

/// Of the better form of a chunk. None for a chunk in trash, and for a shard.
pub(super) fn of_row(
    kv: &dyn KvRead,
    key: ChunkKey,
    row: &v1::ChunkRow,
    disks: &ReadableDisks,
) -> Result<Option<Tolerance>, DfsError> {
    if row.refs.is_empty() || is_shard(row) {
        return Ok(None);
    }
    let readable = |row: &v1::ChunkRow| -> Vec<u32> {
        let good = row.locations.iter().filter(|location| !location.doubted);
        good.map(|location| location.incarnation_number).filter(|number| disks.contains_key(number)).collect()
    };
    let of = |numbers: &[u32], needed| {
        Tolerance::of(&numbers.iter().map(|number| &disks[number]).collect::<Vec<_>>(), needed)
    };
    let replicas = of(&readable(row), 1);
    let Ok(Some((code, shards))) = shards_of(key, row) else { return Ok(Some(replicas)) };
    // A disk counts for one shard, and a shard on one disk.
    let mut placed = Vec::new();
    for shard in shards {
        let row = match rows::get::<Chunks>(kv, &shard) {
            Err(RowError::Inconsistent { .. }) => None,
            row => row?,
        };
        placed.extend(readable(&row.unwrap_or_default()).into_iter().find(|number| !placed.contains(number)));
    }
    let stripe = of(&placed, code.data_shards());
    Ok(Some(if stripe.nodes > replicas.nodes { stripe } else { replicas }))
}
