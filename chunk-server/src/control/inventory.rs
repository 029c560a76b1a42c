//! Lists all chunks of this node, page by page. Chunks may change between two pages, so the leader asks about a chunk again
//! (`probe`) before it decides anything.

use std::time::{Duration, Instant};

use bytes::Bytes;
use dfs_proto::v1::{InventoryEntry, InventoryRequest, InventoryResponse};
use dfs_types::DfsError;
use dfs_types::limits::MAX_INVENTORY_ENTRIES;

use crate::data::DataPlane;
use crate::store::{ChunkKey, ChunkMeta, ChunkStore, StoreError};

/// A page ends early after this long, because the leader waits ten seconds for it. A flat store reads a file for each
/// entry, and a hard disk would need a minute for a full page.
const PAGE_TIME: Duration = Duration::from_secs(3);
/// Entries between two looks at the clock.
const STEP: usize = 128;

pub(super) async fn inventory(
    data: &DataPlane,
    request: InventoryRequest,
) -> Result<InventoryResponse, DfsError> {
    data.node.check_incarnation(&request.incarnation)?;
    let after = request.after.map(|key| ChunkKey::from_slices(&key.realm_id, &key.chunk_id)).transpose()?;
    // 0 means that the caller sets no limit.
    let limit = match request.limit {
        0 => MAX_INVENTORY_ENTRIES,
        wish => wish.min(MAX_INVENTORY_ENTRIES),
    } as usize;
    let store = data.node.store()?;
    let begun = Instant::now();
    let listing = move || page(&*store, after, limit, || begun.elapsed() >= PAGE_TIME);
    let (listed, end) = data.pool.run(listing).await?;
    let entry = |(key, meta): (ChunkKey, ChunkMeta)| InventoryEntry {
        realm_id: Bytes::from(key.realm.to_vec()),
        chunk_id: Bytes::from(key.chunk.to_vec()),
        sealed_length: meta.sealed_length,
        epoch: meta.epoch.0,
        quarantined: meta.quarantined,
    };
    Ok(InventoryResponse { entries: listed.into_iter().map(entry).collect(), end })
}

/// Up to `limit` entries, and whether they are the last. A page that is not the last is never empty.
fn page(
    store: &dyn ChunkStore,
    after: Option<ChunkKey>,
    limit: usize,
    is_late: impl Fn() -> bool,
) -> Result<(Vec<(ChunkKey, ChunkMeta)>, bool), StoreError> {
    let mut listed: Vec<(ChunkKey, ChunkMeta)> = Vec::new();
    loop {
        let wanted = STEP.min(limit - listed.len());
        let step = store.list(listed.last().map(|(key, _)| key).or(after.as_ref()), wanted)?;
        let end = step.len() < wanted;
        listed.extend(step);
        if end || listed.len() == limit || is_late() {
            return Ok((listed, end));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::MemoryStore;
    use crate::store::suite::Sample;

    #[test]
    fn a_slow_disk_gives_a_short_page_that_is_not_the_last() {
        let store = MemoryStore::new(1 << 20);
        for seed in 0..300 {
            Sample::new(seed, 32).put(&store, 1).unwrap();
        }
        let all = store.list(None, 1000).unwrap();
        assert_eq!(page(&store, None, 1000, || true), Ok((all[..STEP].to_vec(), false)));
        assert_eq!(page(&store, Some(all[9].0), 200, || false), Ok((all[10..210].to_vec(), false)));
        assert_eq!(page(&store, None, 1000, || false), Ok((all, true)));
    }
}
