//! Moves chunks between nodes, for the domain balance and for rebalancing: copy, list, touch, trim. This file copies and lists,
//! and `trim.rs` does the rest. The chunk has one copy too many in between, never one too few. If the leader changes there,
//! the next one's first pass (`census.rs`) finds the surplus, and its inventory finds copies that were not listed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, MonotonicMillis, NodeId};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use metadata_core::balance::BACKOFF_FACTOR;
use metadata_core::repair::{Limits, LiveNode, RepairOrder};
use tokio::time::{Instant, sleep, timeout};

use super::copying::{Pace, copy, live_nodes, nodes_to_ask};
use crate::node_registry::registry::NodeRegistry;
use crate::{NodeAt, NodeTable, ReplicaManager, Timing};

/// No copy of a batch starts later than this, so a worker soon notices a pause or more urgent work.
const START_WINDOW: Duration = Duration::from_secs(1);
/// Between two looks whether a node has rate left.
const POLL: Duration = Duration::from_millis(20);
/// For plans whose orders [`Mover::copy_and_list`] paces.
pub(super) const UNPACED: Limits =
    Limits { orders: usize::MAX, per_target: usize::MAX, per_source: usize::MAX };

pub struct Mover {
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) timing: Timing,
    term: u64,
    pace: Pace,
}

/// What became of a batch of orders. Those for a target that kept failing are in no list.
#[derive(Default)]
pub(super) struct BatchOutcome {
    pub listed: Vec<RepairOrder>,
    pub failed: Vec<(RepairOrder, DfsError)>,
    /// Their nodes had no time for them. They are in the order of the batch.
    pub deferred: Vec<RepairOrder>,
    /// The longest time for which a copy that failed has held the slots of its nodes.
    pub slowest_failure: Duration,
}

/// What one batch asks of a node.
#[derive(Default)]
struct NodeLoad {
    under_way: usize,
    failures: usize,
    /// A node that serves users is left alone until then.
    backoff_until: Option<Instant>,
}

impl Mover {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing, term: u64, pace: Pace) -> Self {
        Self { manager, timing, term, pace }
    }

    /// The nodes for a plan, without their present load: a node that is busy now can still get orders.
    pub(super) fn unloaded_nodes(
        &self,
        table: &NodeTable,
        room: fn(&NodeRegistry, &NodeId, MonotonicMillis) -> u64,
    ) -> Vec<LiveNode> {
        let open = nodes_to_ask(&self.manager, table);
        let mut nodes = live_nodes(&self.manager, table, &self.pace, room);
        for node in &mut nodes {
            node.readable = open.contains(&node.node);
            node.writable = node.readable && table.get(&node.node).is_some_and(NodeAt::takes_chunks);
            (node.busy, node.reads, node.writes) = (false, 0, 0);
        }
        nodes
    }

    /// Makes these copies as fast as the nodes' limits allow, and lists them in the state.
    pub(super) async fn copy_and_list(
        &self,
        table: &NodeTable,
        mut waiting: Vec<RepairOrder>,
    ) -> Result<BatchOutcome, DfsError> {
        let last_start = Instant::now() + START_WINDOW;
        let (mut outcome, mut changes) = (BatchOutcome::default(), Vec::new());
        let mut loads: BTreeMap<NodeId, NodeLoad> = BTreeMap::new();
        let mut under_way = FuturesUnordered::new();
        loop {
            for order in self.take_startable(table, &mut waiting, &mut loads) {
                under_way.push(async move {
                    let began = Instant::now();
                    let copied = copy(&self.manager, table, self.term, &self.pace, &order).await;
                    (order, began, copied)
                });
            }
            let mut ended = match (under_way.is_empty(), waiting.is_empty()) {
                (true, true) => break,
                (true, false) => sleep(POLL).map(|()| None).await,
                (false, true) => under_way.next().await,
                (false, false) => timeout(POLL, under_way.next()).await.ok().flatten(),
            };
            while let Some((order, began, copied)) = ended {
                for node in ends(&order) {
                    let load = loads.entry(node.clone()).or_default();
                    load.under_way -= 1;
                    load.failures += usize::from(copied.is_err() && *node == order.target);
                    load.backoff_until = Some(Instant::now() + began.elapsed() * BACKOFF_FACTOR);
                }
                match copied {
                    Ok(change) => {
                        changes.push(change);
                        outcome.listed.push(order);
                    }
                    Err(error) => {
                        tracing::info!(chunk = %order.chunk.chunk, node = %order.target, code = %error.code, %error, "copy failed");
                        outcome.failed.push((order, error));
                        outcome.slowest_failure = outcome.slowest_failure.max(began.elapsed());
                    }
                }
                ended = under_way.next().now_or_never().flatten();
            }
            let failures = |node: &NodeId| loads.get(node).map_or(0, |load| load.failures);
            waiting.retain(|order| failures(&order.target) < self.timing.repair_per_node);
            if Instant::now() >= last_start {
                outcome.deferred.append(&mut waiting);
            }
        }
        for changes in changes.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
            let changes = changes.to_vec();
            self.manager.propose(Kind::AddLocations(v1::AddLocations { changes })).await?;
        }
        Ok(outcome)
    }

    /// Takes the orders whose source and target have a free slot and rate left, and counts them as under way.
    fn take_startable(
        &self,
        table: &NodeTable,
        waiting: &mut Vec<RepairOrder>,
        loads: &mut BTreeMap<NodeId, NodeLoad>,
    ) -> Vec<RepairOrder> {
        let nodes = live_nodes(&self.manager, table, &self.pace, NodeRegistry::unreserved);
        let now = Instant::now();
        let free_slots = |node: &LiveNode| {
            let load = loads.get(&node.node);
            let backs_off = load.and_then(|load| load.backoff_until).is_some_and(|until| now < until);
            let slots = if node.busy { usize::from(!backs_off) } else { self.timing.repair_per_node };
            // The pace counts the copies of all workers, but only from their first poll on.
            slots.saturating_sub(load.map_or(0, |load| load.under_way).max(node.reads + node.writes))
        };
        let mut slots: BTreeMap<&NodeId, usize> =
            nodes.iter().filter(|node| node.readable).map(|node| (&node.node, free_slots(node))).collect();
        let starts = |order: &mut RepairOrder| {
            if !ends(order).all(|node| slots.get(node).is_some_and(|free| *free > 0)) {
                return false;
            }
            for node in ends(order) {
                if let Some(free) = slots.get_mut(node) {
                    *free -= 1;
                }
                loads.entry(node.clone()).or_default().under_way += 1;
            }
            true
        };
        waiting.extract_if(.., starts).collect()
    }
}

/// The two nodes that a copy keeps busy.
fn ends(order: &RepairOrder) -> impl Iterator<Item = &NodeId> {
    order.sources.first().into_iter().chain([&order.target])
}
