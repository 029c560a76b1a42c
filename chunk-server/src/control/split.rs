//! Computes the shards of a stored chunk, and sends them to their nodes. A witness only computes them.

use bytes::{Bytes, BytesMut};
use dfs_proto::v1::{CopyChunkRequest, SplitRequest, SplitResponse};
use dfs_types::{DfsError, ErasureCode, ErrorCode};
use tokio::time::Instant;

use super::copy_order::{CopyOrder, Incoming};
use super::rebuild::gather;
use crate::data::DataPlane;
use crate::data::ingest::Target;
use crate::data::reading::ChunkBytes;
use crate::data::shards::check_targets;
use crate::telemetry::{self, Call};
use crate::upkeep::quarantine_if_damaged;

pub(super) async fn split(data: &DataPlane, request: SplitRequest) -> Result<SplitResponse, DfsError> {
    let started = Instant::now();
    let chunk = request.chunk.clone().unwrap_or_default();
    let result = run(data, &chunk, &request).await;
    telemetry::call_finished(
        Call::Split,
        started,
        chunk.sealed_length,
        result.as_ref().err().map(|error| error.code),
    );
    result
}

async fn run(
    data: &DataPlane,
    chunk: &CopyChunkRequest,
    request: &SplitRequest,
) -> Result<SplitResponse, DfsError> {
    let target = CopyOrder::accept(data, chunk)?.target;
    let code = ErasureCode::new(request.data_shards, request.parity_shards)?;
    let is_witness = request.targets.is_empty();
    if !is_witness {
        check_targets(code, &request.targets)?;
    }
    let _memory = data.reserve_background_coding(target.sealed_length).await?;
    let sealed = read(data, chunk, &target).await?;
    let shards = match data.split(target.key.chunk, sealed, code, is_witness).await {
        Err(error) if error.code == ErrorCode::Integrity => {
            let (store, key) = (target.store.clone(), target.key);
            if data.pool.run(move || quarantine_if_damaged(&*store, &key)).await? {
                telemetry::fault_found(true);
                data.node.faults.report(key, true);
            }
            return Err(error);
        }
        shards => shards?,
    };
    let stored = data.store_shards(target.key, &shards, &request.targets).await?;
    Ok(SplitResponse {
        shard_ids: shards.ids().map(|id| id.to_vec().into()).collect(),
        receipts: if stored.failures.is_empty() { stored.receipts } else { Vec::new() },
        failures: stored.failures,
    })
}

/// The sealed bytes, from where the order says.
async fn read(data: &DataPlane, chunk: &CopyChunkRequest, target: &Target) -> Result<Bytes, DfsError> {
    if let Some(sources) = &chunk.stripe {
        if sources.sealed_length != target.sealed_length {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                "the stripe is of a chunk of another length",
            ));
        }
        let (stripe, shards) = gather(data, sources, target).await?;
        return data.pool.run(move || Ok::<_, DfsError>(stripe.rebuild_chunk(&shards)?.bytes)).await;
    }
    if let Some(source) = chunk.sources.first() {
        return Ok(Incoming::fetch(data, source, target).await?.freeze());
    }
    let mut stored =
        ChunkBytes::new(target.store.clone(), data.pool.clone(), target.key, 0..target.sealed_length);
    let mut sealed = BytesMut::with_capacity(target.sealed_length as usize);
    while let Some(piece) = stored.next(usize::MAX).await? {
        sealed.extend_from_slice(&piece);
    }
    Ok(sealed.freeze())
}
