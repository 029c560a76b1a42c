//! Makes one shard, or the whole chunk, from k shards on other nodes. It needs no key, and keeps the result only if that
//! hashes to the id in the order.

use chunk_format::erasure::{ShardRows, Stripe};
use dfs_proto::v1::{CopyChunkRequest, CopyChunkResponse, ShardSource, StripeSources};
use dfs_types::erasure::MAX_SHARDS;
use dfs_types::limits::MAX_SEALED_BYTES;
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::copy_order::{CopyOrder, Incoming, counted};
use crate::data::DataPlane;
use crate::data::ingest::Target;
use crate::store::ChunkKey;
use crate::telemetry::Call;

pub(super) async fn rebuild(
    data: &DataPlane,
    request: CopyChunkRequest,
) -> Result<CopyChunkResponse, DfsError> {
    let run = async {
        let order = CopyOrder::accept(data, &request)?;
        let no_stripe = || DfsError::new(ErrorCode::InvalidArgument, "a rebuild needs the shards to read");
        let sources = request.stripe.as_ref().ok_or_else(no_stripe)?;
        if let Some(_room) = order.room(data).await? {
            let _memory = data.reserve_background_coding(sources.sealed_length.min(MAX_SEALED_BYTES)).await?;
            let (stripe, shards) = gather(data, sources, &order.target).await?;
            let (index, id) = (sources.make_shard, order.target.key.chunk);
            let decoding = move || {
                Ok::<(Vec<_>, _), DfsError>(match index {
                    Some(index) => {
                        let shard = stripe.rebuild_shard(index as usize, &id, &shards)?;
                        (shard.parts().collect(), shard.groups().to_vec())
                    }
                    None => {
                        let chunk = stripe.rebuild_chunk(&shards)?;
                        (vec![chunk.bytes], chunk.groups)
                    }
                })
            };
            let (parts, groups) = data.pool.run(decoding).await?;
            let target = order.target.clone();
            data.pool.run(move || target.store_hashed(&parts, &groups)).await?;
            tracing::info!(chunk = %order.target.key, shard = index, bytes = request.sealed_length, "rebuilt");
        }
        order.answer(data)
    };
    counted(Call::Rebuild, request.sealed_length, run).await
}

/// k whole shards that hash to their ids. For each one that fails, the next source is read. `like` gives store and epoch.
pub(super) async fn gather(
    data: &DataPlane,
    sources: &StripeSources,
    like: &Target,
) -> Result<(Stripe, Vec<ShardRows>), DfsError> {
    let chunk = sources.chunk.clone().unwrap_or_default();
    let chunk = ChunkKey::from_slices(&chunk.realm_id, &chunk.chunk_id)?;
    let code = ErasureCode::new(sources.data_shards, sources.parity_shards)?;
    let stripe = Stripe::of_sealed(chunk.chunk, sources.sealed_length, code)?;
    let mut waiting = sources.shards.iter().take(MAX_SHARDS);
    let mut reading = FuturesUnordered::new();
    for source in waiting.by_ref().take(code.data_shards()) {
        reading.push(read_shard(data, chunk, stripe, source, like));
    }
    let mut shards = Vec::with_capacity(code.data_shards());
    let mut last = DfsError::new(ErrorCode::InvalidArgument, "too few shards are named");
    while let Some(read) = reading.next().await {
        match read {
            Ok(shard) => shards.push(shard),
            Err(error) => {
                tracing::warn!(%chunk, code = %error.code, error = %error.message, "a shard cannot be read");
                last = error;
                if let Some(source) = waiting.next() {
                    reading.push(read_shard(data, chunk, stripe, source, like));
                }
            }
        }
    }
    if shards.len() < code.data_shards() {
        return Err(last.context(format!(
            "{} of the {} shards needed were read",
            shards.len(),
            code.data_shards()
        )));
    }
    Ok((stripe, shards))
}

async fn read_shard(
    data: &DataPlane,
    chunk: ChunkKey,
    stripe: Stripe,
    source: &ShardSource,
    like: &Target,
) -> Result<ShardRows, DfsError> {
    let (index, id) = (source.index as usize, ChunkId::from_slice(&source.shard_id)?);
    let shard =
        Target { key: chunk.across_stripe(id), sealed_length: stripe.shard_length(index)?, ..like.clone() };
    let bytes = Incoming::fetch(data, &source.from.clone().unwrap_or_default(), &shard).await?;
    let checking = move || {
        let rows = stripe.request(index)?.accept(bytes)?;
        rows.verify(&id, &[])?;
        Ok::<_, DfsError>(rows)
    };
    data.pool.run(checking).await.map_err(|error| error.context(format!("shard {index}")))
}
