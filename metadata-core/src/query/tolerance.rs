//! The fault tolerance of stored chunks, a page at a time.

use dfs_proto::v1;
use dfs_types::DfsError;

use crate::kv::KvRead;
use crate::rows::chunks::Chunks;
use crate::rows::deficits::Deficits;
use crate::rows::{self, ChunkKey};
use crate::tolerance::{ReadableDisks, Tolerance};

/// Chunks in one page.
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
    let each = page.iter().filter_map(|(_, row)| of_row(row.as_ref().ok()?, disks));
    let next = page.last().filter(|_| page.len() == TOLERANCE_PAGE).map(|(key, _)| *key);
    Ok(TolerancePage { least: Tolerance::least(each), next })
}

/// Of the chunks that repair takes first.
pub fn tolerance_of_deficits(kv: &dyn KvRead, disks: &ReadableDisks) -> Result<Option<Tolerance>, DfsError> {
    let mut each = Vec::new();
    for ((_, key), ()) in rows::scan::<Deficits>(kv, &(), None, MOST_ENDANGERED)? {
        each.extend(rows::get::<Chunks>(kv, &key)?.and_then(|row| of_row(&row, disks)));
    }
    Ok(Tolerance::least(each))
}

/// None for a chunk in trash.
fn of_row(row: &v1::ChunkRow, disks: &ReadableDisks) -> Option<Tolerance> {
    let good = row.locations.iter().filter(|location| !location.doubted);
    let placed: Vec<_> = good.filter_map(|location| disks.get(&location.incarnation_number)).collect();
    (!row.refs.is_empty()).then(|| Tolerance::of(&placed, 1))
}
