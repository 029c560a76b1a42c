//! Says of which chunks these are shards, by their trailers. The leader asks before it deletes what its state does not know.

use chunk_format::erasure::ShardTrailer;
use chunk_format::tree::GROUP_BYTES;
use dfs_proto::v1::{DescribeShardsResponse, ProbeRequest, ShardDescription};
use dfs_types::DfsError;

use super::{each, keys_of};
use crate::data::DataPlane;
use crate::store::{ChunkKey, ChunkStore, StoreError};

/// Each costs a seek, and users need the disk too.
const READ_CONCURRENCY: usize = 4;

pub(super) async fn describe_shards(
    data: &DataPlane,
    request: ProbeRequest,
) -> Result<DescribeShardsResponse, DfsError> {
    data.node.check_incarnation(&request.incarnation)?;
    let store = data.node.store()?;
    let found = each(keys_of(&request.chunks)?, READ_CONCURRENCY, async |key: ChunkKey| {
        let store = store.clone();
        data.pool.run(move || describe(&*store, key)).await
    })
    .await?;
    Ok(DescribeShardsResponse { shards: found.into_iter().flatten().collect() })
}

/// None: it is gone, damaged, or no shard.
fn describe(store: &dyn ChunkStore, key: ChunkKey) -> Result<Option<ShardDescription>, StoreError> {
    let Some(meta) = store.get(&key)? else { return Ok(None) };
    let length = meta.sealed_length % GROUP_BYTES;
    let last_group = match store.read(&key, meta.sealed_length - length, length as usize) {
        Err(StoreError::NotFound | StoreError::Damaged(_)) => return Ok(None),
        read => read?,
    };
    Ok(ShardTrailer::parse(&last_group).ok().map(|trailer| {
        let (data_shards, parity_shards) = trailer.stripe().code().numbers();
        let chunk_id = trailer.stripe().chunk().to_vec().into();
        ShardDescription {
            shard: Some(key.into()),
            chunk_id,
            data_shards,
            parity_shards,
            index: trailer.index() as u32,
        }
    }))
}
