//! Copies from node to node: which nodes can take part now, how fast they may be used, which of them failed lately, and
//! the copy itself. All workers that order copies use this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{MAX_CHUNK_BYTES, MIB};
use dfs_types::{DfsError, ErrorCode, MonotonicMillis, NodeId, TaskId};
use metadata_core::query::{self, CopyView};
use metadata_core::repair::{Avoid, Limits, LiveNode, RepairOrder, StripeSources};
use metadata_core::rows::ChunkKey;
use metadata_core::traffic::Traffic;

use crate::challenge::{ChallengeExtent, ChallengeOutcome};
use crate::node_registry::registry::NodeRegistry;
use crate::{GrantFor, NodeAt, NodeTable, ReplicaManager, Timing};

/// A copy may take this long, and this much longer for every MiB.
const COPY_BASE: Duration = Duration::from_secs(10);
const COPY_MILLIS_PER_MIB: u64 = 500;
/// Failures remembered, and for how long.
const MAX_FAILURES: usize = 10_000;
const FAILURE_MS: u64 = 60_000;

/// What background work asks of each node now. All workers that copy share one; it is cheap to clone.
#[derive(Clone)]
pub struct Pace {
    traffic: Arc<Mutex<Traffic>>,
}

impl Pace {
    /// Bytes a second that may be moved to and from one node; 0: without a limit; None: by its capacity.
    pub fn new(bytes_per_second: Option<u64>) -> Self {
        Self { traffic: Arc::new(Mutex::new(Traffic::new(bytes_per_second))) }
    }

    fn lock(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().expect("never left half written")
    }

    /// Counts a chunk that is read from one node, written to another, or both, until what this returns is dropped.
    pub(super) fn begin(
        &self,
        source: Option<&NodeId>,
        target: Option<&NodeId>,
        bytes: u64,
        now: MonotonicMillis,
    ) -> Moving {
        self.lock().begin(source, target, bytes, now);
        Moving { pace: self.clone(), source: source.cloned(), target: target.cloned() }
    }

    /// Counts the k shards that are read to decode something.
    pub(super) fn begin_decoding(&self, stripe: &StripeSources, now: MonotonicMillis) -> Vec<Moving> {
        let bytes = stripe.sealed_length / stripe.code.data_shards() as u64;
        stripe.first_choice().map(|shard| self.begin(Some(&shard.node), None, bytes, now)).collect()
    }

    /// Chunks that background work reads from the node now.
    pub(super) fn reads(&self, node: &NodeId) -> usize {
        self.lock().under_way(node).0
    }
}

/// A chunk on its way.
pub(super) struct Moving {
    pace: Pace,
    source: Option<NodeId>,
    target: Option<NodeId>,
}

impl Drop for Moving {
    fn drop(&mut self) {
        self.pace.lock().end(self.source.as_ref(), self.target.as_ref());
    }
}

/// Copies that failed lately.
#[derive(Default)]
pub struct Failures {
    targets: BTreeMap<(ChunkKey, NodeId), MonotonicMillis>,
    sources: BTreeMap<(ChunkKey, NodeId), MonotonicMillis>,
}

impl Failures {
    /// It is not always clear which node was to blame. So the next try uses another target and another source.
    pub fn note(&mut self, order: &RepairOrder, error: &DfsError, now: MonotonicMillis) {
        let source = order.sources.first().filter(|_| error.code != ErrorCode::NoSpace);
        self.blame(order.chunk, source, Some(&order.target), now);
    }

    pub(super) fn blame(
        &mut self,
        chunk: ChunkKey,
        source: Option<&NodeId>,
        target: Option<&NodeId>,
        now: MonotonicMillis,
    ) {
        for map in [&mut self.targets, &mut self.sources] {
            if map.len() >= MAX_FAILURES {
                map.retain(|_, until| *until > now);
            }
            if map.len() >= MAX_FAILURES {
                map.clear();
            }
        }
        let until = now + FAILURE_MS;
        self.targets.extend(target.map(|node| ((chunk, node.clone()), until)));
        self.sources.extend(source.map(|node| ((chunk, node.clone()), until)));
    }

    /// These failures, and the nodes that are degraded.
    pub fn avoid(&self, registry: &NodeRegistry, now: MonotonicMillis) -> Avoid {
        let young = |map: &BTreeMap<(ChunkKey, NodeId), MonotonicMillis>| {
            map.iter().filter(|(_, until)| **until > now).map(|(which, _)| which.clone()).collect()
        };
        let degraded = BTreeSet::clone(&registry.degraded());
        Avoid { targets: young(&self.targets), sources: young(&self.sources), degraded }
    }
}

pub(super) fn limits(timing: Timing, orders: usize) -> Limits {
    Limits { orders, per_target: timing.repair_per_node, per_source: timing.repair_per_node }
}

/// The nodes that can be asked for chunks: they send heartbeats, and their stores are open.
pub(super) fn nodes_to_ask(manager: &ReplicaManager, table: &NodeTable) -> BTreeSet<NodeId> {
    let is_open = |at: &&NodeAt| {
        let life = manager.registry.life(&at.node);
        at.alive && life.is_some_and(|life| !life.index_rebuilding)
    };
    table.iter().filter(is_open).map(|at| at.node.clone()).collect()
}

/// The nodes as planners see them. A node that has used up its rate takes no part for a moment. `room`: how much a node
/// may take for this work.
pub(super) fn live_nodes(
    manager: &ReplicaManager,
    table: &NodeTable,
    pace: &Pace,
    room: fn(&NodeRegistry, &NodeId, MonotonicMillis) -> u64,
) -> Vec<LiveNode> {
    let now = manager.now();
    let open = nodes_to_ask(manager, table);
    let live = table.iter().map(|at| {
        let life = manager.registry.life(&at.node);
        let (may, (reads, writes)) = {
            let traffic = pace.lock();
            (traffic.has_rate_left(&at.node, now), traffic.under_way(&at.node))
        };
        let may = may && open.contains(&at.node);
        LiveNode {
            node: at.node.clone(),
            domain: at.row.domain.clone(),
            zone: at.row.zone.clone(),
            readable: at.alive && may,
            writable: at.takes_chunks() && may,
            free: room(&manager.registry, &at.node, now),
            busy: life.as_ref().is_some_and(|life| life.streams > 0),
            used: life.as_ref().map_or(0, |life| life.used),
            capacity: life.map_or(at.row.capacity, |life| life.capacity),
            reads,
            writes,
            device: at.row.device,
        }
    });
    let live: Vec<LiveNode> = live.collect();
    pace.lock().set_capacities(&live);
    live
}

/// How long the copy of so many sealed bytes may take.
pub(super) fn copy_limit(sealed_length: u64) -> Duration {
    COPY_BASE + Duration::from_millis(COPY_MILLIS_PER_MIB * (sealed_length.min(MAX_CHUNK_BYTES) / MIB))
}

/// The shards to read, with grants like `like`.
pub(super) fn stripe_sources(
    manager: &ReplicaManager,
    table: &NodeTable,
    like: &GrantFor,
    stripe: &StripeSources,
) -> Result<v1::StripeSources, DfsError> {
    let grant_for = GrantFor { realm: stripe.chunk.realm.of_shards(), ..*like };
    let mut shards = Vec::with_capacity(stripe.shards.len());
    for shard in &stripe.shards {
        let from = Some(manager.source(table.must_get(&shard.node)?, &grant_for, shard.id)?);
        shards.push(v1::ShardSource { index: shard.index as u32, shard_id: shard.id.to_vec().into(), from });
    }
    let (data_shards, parity_shards) = stripe.code.numbers();
    Ok(v1::StripeSources {
        chunk: Some(stripe.chunk.into()),
        sealed_length: stripe.sealed_length,
        data_shards,
        parity_shards,
        shards,
        make_shard: stripe.make_shard.map(|index| index as u32),
    })
}

/// Has one chunk or shard copied, or decoded from its stripe. Answers the new location, which the target's receipt proves.
pub(super) async fn copy(
    manager: &ReplicaManager,
    table: &NodeTable,
    term: u64,
    pace: &Pace,
    order: &RepairOrder,
) -> Result<v1::LocationChange, DfsError> {
    let target = table.must_get(&order.target)?;
    let task = TaskId(manager.draw16());
    // The grants are made now and not with the plan, because they must not expire before the last copy of a long plan.
    let view = manager.view()?;
    let (grant_for, epoch) = (GrantFor::task(task.0, order.chunk.realm, &view)?, view.position().0);
    let is_doubted = |copy: &CopyView| copy.doubted && copy.holder.number == target.row.incarnation_number;
    let replaces = query::chunk(&view, order.chunk)?.is_some_and(|chunk| chunk.copies.iter().any(is_doubted));
    drop(view);
    if replaces {
        // A node keeps the copy that it has, unless it knows that to be bad.
        manager.probe(target, &order.chunk).await?;
    }
    let mut sources = Vec::new();
    for node in &order.sources {
        sources.push(manager.source(table.must_get(node)?, &grant_for, order.chunk.chunk)?);
    }
    let decoded = order.stripe.as_ref().filter(|_| sources.is_empty());
    let request = v1::CopyChunkRequest {
        task_id: task.to_vec().into(),
        realm_id: order.chunk.realm.to_vec().into(),
        chunk_id: order.chunk.chunk.to_vec().into(),
        sealed_length: order.sealed_length,
        epoch,
        sources,
        term,
        stripe: decoded.map(|stripe| stripe_sources(manager, table, &grant_for, stripe)).transpose()?,
    };
    let now = manager.now();
    let registry = &manager.registry;
    let room = registry.reserve_copy(task, order.chunk.chunk, &order.target, order.sealed_length, now);
    let _moving = pace.begin(order.sources.first(), Some(&order.target), order.sealed_length, now);
    let answer = match decoded {
        Some(stripe) => {
            let _reading = pace.begin_decoding(stripe, now);
            manager.nodes.rebuild(&target.target(), request, 2 * copy_limit(stripe.sealed_length)).await
        }
        None => manager.nodes.copy(&target.target(), request, copy_limit(order.sealed_length)).await,
    };
    drop(room);
    let answer = answer?;
    if target.row.distrusted
        && manager.challenge(target, order.chunk, ChallengeExtent::Whole).await? != ChallengeOutcome::Proved
    {
        let message = format!("the distrusted node {} did not prove its new copy", order.target);
        return Err(DfsError::new(ErrorCode::ReceiptRefused, message));
    }
    let receipt = manager.check_receipt(table, &answer.receipt, task.0, order.chunk.realm)?;
    match receipt {
        Some(receipt)
            if receipt.stored.node_id == order.target.as_str()
                && receipt.chunks.contains(&(order.chunk.chunk, order.sealed_length)) =>
        {
            Ok(v1::LocationChange { chunk: Some(order.chunk.into()), stored: Some(receipt.stored) })
        }
        _ => Err(DfsError::new(
            ErrorCode::ReceiptRefused,
            format!("the receipt of {} is not about the copy", order.target),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::{ChunkId, RealmId};

    fn name(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    #[test]
    fn failures_are_forgotten_in_time_and_number() {
        let order = |n: u8| RepairOrder {
            chunk: ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId([n; 32]) },
            sealed_length: 1,
            sources: vec![name("n1"), name("n2")],
            target: name("n3"),
            stripe: None,
        };
        let mut failures = Failures::default();
        let (full, lost) = (DfsError::new(ErrorCode::NoSpace, ""), DfsError::new(ErrorCode::Unavailable, ""));
        failures.note(&order(1), &full, 0);
        failures.note(&order(2), &lost, 10);
        let registry = NodeRegistry::default();
        let avoid = failures.avoid(&registry, 10);
        assert_eq!(
            (avoid.targets.len(), avoid.sources.len()),
            (2, 1),
            "no source is to blame for a full disk"
        );
        assert!(avoid.sources.contains(&(order(2).chunk, name("n1"))));
        assert_eq!(failures.avoid(&registry, FAILURE_MS).targets.len(), 1);
        assert_eq!(failures.avoid(&registry, FAILURE_MS + 10).targets.len(), 0);
        for n in 0..2 * MAX_FAILURES {
            let mut order = order(1);
            order.chunk.chunk.0[..8].copy_from_slice(&(n as u64).to_be_bytes());
            failures.note(&order, &lost, 20);
        }
        assert!(failures.targets.len() <= MAX_FAILURES && failures.sources.len() <= MAX_FAILURES);
    }
}
