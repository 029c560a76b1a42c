//! Has a replica encoded. Two nodes compute the shard ids independently, and the stripe counts only if they agree.
//! Its shards are verified on their disks, because the command that lists them drops the replicas.

use std::collections::BTreeSet;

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
    /// The node whose replica a witness failed to read. With neither this nor a target, the encoder is to blame.
    pub source: Option<NodeId>,
}

impl From<DfsError> for SplitFailure {
    fn from(error: DfsError) -> Self {
        Self { error, target: None, source: None }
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
        .await
        .map_err(|error| SplitFailure {
            error: error.context(format!("witness {}", order.witness)),
            target: (!order.witness_has_replica).then(|| order.witness.clone()),
            source: Some(if order.witness_has_replica { &order.witness } else { &order.encoder }.clone()),
        })?;
    *sent = shard_ids(code, &second)?;
    let first = nodes
        .split(&encoder.target(), v1::SplitRequest { chunk: Some(chunk), targets, ..request }, limit)
        .await
        .map_err(|error| error.context(format!("encoder {}", order.encoder)))?;
    drop((moving, reserved));
    *sent = shard_ids(code, &first)?;
    if first.shard_ids != second.shard_ids {
        tracing::error!(chunk = %key.chunk, encoder = %order.encoder, witness = %order.witness,
            "two nodes computed different shards of one chunk, so it keeps its replicas. Check their memory and CPUs");
        crate::telemetry::witnesses_differ();
        return Err(DfsError::new(ErrorCode::Integrity, "two nodes computed different shards").into());
    }
    if let Some(failure) = blame(order, &first.failures, &manager.registry.degraded()) {
        return Err(failure);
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

/// Whose fault it is that shards were not stored. The encoder can only say which targets it did not reach. If that is all of them,
/// or if it is degraded and they are not, the fault is its own.
fn blame(
    order: &SplitOrder,
    failures: &[v1::PutFailure],
    degraded: &BTreeSet<NodeId>,
) -> Option<SplitFailure> {
    let first = failures.first()?;
    let target = NodeId::new(first.node_id.as_str()).ok();
    let codes = [ErrorCode::Timeout as u32, ErrorCode::Unavailable as u32];
    let none_answered = failures.iter().all(|failure| codes.contains(&failure.code));
    let others = order.targets.iter().filter(|node| **node != order.encoder).count();
    let is_slower =
        degraded.contains(&order.encoder) && target.as_ref().is_none_or(|node| !degraded.contains(node));
    if none_answered && (failures.len() >= others || is_slower) {
        let message = format!(
            "encoder {} could not send {} of {others} shards: check its network link and its MTU",
            order.encoder,
            failures.len()
        );
        return Some(DfsError::new(ErrorCode::Unavailable, message).into());
    }
    let error = DfsError::new(ErrorCode::Unavailable, format!("node {}: {}", first.node_id, first.message));
    Some(SplitFailure { error, target, source: None })
}

/// Has a node read and hash its shard. A receipt does not prove that: a node gives one for a shard that it already has without
/// reading it.
pub(super) async fn verify_shard(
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
    Err(SplitFailure { error, target: Some(at.node.clone()), source: None })
}

#[cfg(test)]
mod tests {
    use dfs_types::RealmId;

    use super::*;

    /// An encoder whose large packets vanished was chosen again and again, and the log named its first target.
    #[test]
    fn an_encoder_that_reaches_no_target_is_blamed_itself() {
        let name = |text: &str| NodeId::new(text).unwrap();
        let order = SplitOrder {
            chunk: ChunkKey { realm: RealmId([0; 16]), chunk: ChunkId([0; 32]) },
            sealed_length: 1 << 20,
            code: ErasureCode::new(2, 1).unwrap(),
            encoder: name("n1"),
            witness: name("n2"),
            witness_has_replica: true,
            targets: ["n1", "n2", "n3"].map(name).into(),
        };
        let blamed = |failed: &[&str], code: ErrorCode, degraded: &[&str]| {
            let failure = |node: &&str| v1::PutFailure {
                node_id: (*node).into(),
                code: code as u32,
                message: String::new(),
            };
            let failures: Vec<_> = failed.iter().map(failure).collect();
            let degraded = degraded.iter().copied().map(name).collect();
            blame(&order, &failures, &degraded).map(|failure| failure.target.unwrap_or(name("n1")))
        };
        assert_eq!(blamed(&[], ErrorCode::Timeout, &[]), None);
        assert_eq!(blamed(&["n3"], ErrorCode::Timeout, &[]), Some(name("n3")));
        assert_eq!(blamed(&["n3"], ErrorCode::Timeout, &["n1"]), Some(name("n1")));
        assert_eq!(blamed(&["n2", "n3"], ErrorCode::Timeout, &[]), Some(name("n1")));
        assert_eq!(blamed(&["n2", "n3"], ErrorCode::NoSpace, &[]), Some(name("n2")));
    }
}
