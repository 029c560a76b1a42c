//! Has a replica encoded. Two nodes compute the shard ids independently, and the stripe counts only if they agree.
//! Its shards are verified on their disks, because the command that lists them drops the replicas.

use chunk_format::erasure::Stripe;
use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, ErasureCode, ErrorCode, NodeId, TaskId};
use futures::future::try_join_all;
use metadata_core::repair::SplitOrder;
use metadata_core::rows::ChunkKey;

use super::confirm::verify;
use super::copying::{Pace, copy_limit};
use crate::{GrantFor, NodeAt, NodeTable, ReceiptScope, ReplicaManager};

pub(super) struct SplitFailure {
    pub error: DfsError,
    /// The node that did not take its shard, if that was the cause.
    pub target: Option<NodeId>,
}

impl From<DfsError> for SplitFailure {
    fn from(error: DfsError) -> Self {
        Self { error, target: None }
    }
}

/// The order to compute the shard ids from the node's own replica.
pub(super) fn witness_request(
    chunk: ChunkKey,
    sealed_length: u64,
    code: ErasureCode,
    grant_for: &GrantFor,
    term: u64,
) -> (v1::CopyChunkRequest, v1::SplitRequest) {
    let (data_shards, parity_shards) = code.numbers();
    let chunk = v1::CopyChunkRequest {
        task_id: grant_for.scope.to_vec().into(),
        realm_id: chunk.realm.to_vec().into(),
        chunk_id: chunk.chunk.to_vec().into(),
        sealed_length,
        epoch: grant_for.epoch.0,
        term,
        ..Default::default()
    };
    (chunk, v1::SplitRequest { data_shards, parity_shards, ..Default::default() })
}

pub(super) fn shard_ids(code: ErasureCode, response: &v1::SplitResponse) -> Result<Vec<ChunkId>, DfsError> {
    let (data_shards, parity_shards) = code.numbers();
    Ok(v1::StripeShape { data_shards, parity_shards, shard_ids: response.shard_ids.clone() }.parse()?.1)
}

/// Returns the stripe, with the locations that the targets' receipts prove. `sent` gets the ids of the shards that the targets
/// may have stored, also if the split fails.
pub(super) async fn split(
    manager: &ReplicaManager,
    table: &NodeTable,
    term: u64,
    pace: &Pace,
    order: &SplitOrder,
    sent: &mut Vec<ChunkId>,
) -> Result<v1::ChunkStripe, SplitFailure> {
    let SplitOrder { chunk: key, sealed_length, code, .. } = *order;
    let stripe = Stripe::of_sealed(key.chunk, sealed_length, code).map_err(DfsError::from)?;
    let grant_for = GrantFor::task(manager.draw16(), key.realm, &manager.view()?)?;
    let (encoder, witness) = (table.must_get(&order.encoder)?, table.must_get(&order.witness)?);
    let now = manager.now();
    let mut moving = vec![
        pace.begin(Some(&order.encoder), None, sealed_length, now),
        pace.begin(Some(&order.witness), None, sealed_length, now),
    ];
    let (mut targets, mut reserved) = (Vec::new(), Vec::new());
    for (index, node) in order.targets.iter().enumerate() {
        let (at, bytes) = (table.must_get(node)?, stripe.shard_length(index).map_err(DfsError::from)?);
        let grant = manager.put_grant(at, &grant_for.for_shards(), bytes)?.into();
        targets.push(v1::ForwardTo { node: Some(at.address()), grant });
        reserved.push(manager.registry.reserve_copy(TaskId(manager.draw16()), key.chunk, node, bytes, now));
        moving.push(pace.begin(None, Some(node), bytes, now));
    }
    let (chunk, request) = witness_request(key, sealed_length, code, &grant_for, term);
    let mut witnessed = chunk.clone();
    if !order.witness_has_replica {
        witnessed.sources.push(manager.source(encoder, &grant_for, key.chunk)?);
    }
    let (nodes, limit) = (&manager.nodes, 2 * copy_limit(sealed_length));
    // The witness comes first: if it fails, no shard has been written in vain.
    let second = nodes
        .split(&witness.target(), v1::SplitRequest { chunk: Some(witnessed), ..request.clone() }, limit)
        .await?;
    *sent = shard_ids(code, &second)?;
    let first = nodes
        .split(&encoder.target(), v1::SplitRequest { chunk: Some(chunk), targets, ..request }, limit)
        .await?;
    drop((moving, reserved));
    *sent = shard_ids(code, &first)?;
    if first.shard_ids != second.shard_ids {
        tracing::error!(chunk = %key.chunk, encoder = %order.encoder, witness = %order.witness,
            "two nodes computed different shards of one chunk, so it keeps its replicas. Check their memory and CPUs");
        crate::telemetry::witnesses_differ();
        return Err(DfsError::new(ErrorCode::Integrity, "two nodes computed different shards").into());
    }
    if let Some(failure) = first.failures.first() {
        let error =
            DfsError::new(ErrorCode::Unavailable, format!("node {}: {}", failure.node_id, failure.message));
        return Err(SplitFailure { error, target: NodeId::new(failure.node_id.as_str()).ok() });
    }
    let mut checks = Vec::new();
    for (node, id) in order.targets.iter().zip(shard_ids(code, &first)?) {
        checks.push(verify_shard(manager, table.must_get(node)?, key.across_stripe(id), sealed_length));
    }
    try_join_all(checks).await?;
    let of = ReceiptScope { scope: grant_for.scope, realm: key.realm };
    let stripe = manager.new_stripe(table, of, stripe, sent, &first.receipts)?;
    Ok(v1::ChunkStripe { chunk: Some(key.into()), stripe: Some(stripe) })
}

/// A node that has the shard from an earlier try gives its receipt without reading it.
async fn verify_shard(
    manager: &ReplicaManager,
    at: &NodeAt,
    shard: ChunkKey,
    bytes: u64,
) -> Result<(), SplitFailure> {
    let error = match verify(manager, at, &[shard], bytes).await {
        Ok(states) if states == [v1::ProbeState::Present] => return Ok(()),
        Ok(_) => {
            DfsError::new(ErrorCode::Integrity, format!("node {} has no good copy of its shard", at.node))
        }
        Err(error) => error,
    };
    Err(SplitFailure { error, target: Some(at.node.clone()) })
}
