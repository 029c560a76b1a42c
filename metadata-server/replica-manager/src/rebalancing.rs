//! The schedule and progress of rebalancing, which its worker (`workers/rebalance.rs`) shares with the calls that show and
//! start it. Each leadership begins with a new run.

use dfs_proto::v1::NodeState;
use dfs_types::{DfsError, NodeId};
use metadata_core::balance::{self, BalancePlan, NodeUsage, Phase, Schedule};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::ReplicaManager;

#[derive(Clone)]
pub struct RebalanceRun {
    term: u64,
    pub schedule: Schedule,
    /// The worker last found that repair has work.
    pub yielding: bool,
    pub moved_bytes: u64,
    pub last_error: String,
}

impl RebalanceRun {
    pub(crate) fn new(term: u64, schedule: Schedule) -> Self {
        Self { term, schedule, yielding: false, moved_bytes: 0, last_error: String::new() }
    }
}

impl ReplicaManager {
    /// Reads or changes the run of this leadership. If that starts a run, its counts begin at zero.
    pub fn rebalancing<T>(&self, change: impl FnOnce(&mut RebalanceRun) -> T) -> T {
        let term = self.registry.term();
        let mut run = self.rebalance_run.lock().expect("never left half written");
        if run.term < term {
            *run = RebalanceRun::new(term, Schedule::new(self.timing.rebalance_delay_ms));
        }
        let was_running = run.schedule.phase() == Phase::Running;
        let result = change(&mut run);
        match (was_running, run.schedule.phase()) {
            (false, Phase::Running) => {
                tracing::info!("rebalancing is due");
                *run = RebalanceRun::new(run.term, run.schedule.clone());
            }
            (true, phase @ (Phase::Balanced | Phase::Stalled { .. })) => {
                let stalled = phase != Phase::Balanced;
                tracing::info!(moved_bytes = run.moved_bytes, stalled, "rebalancing has ended");
            }
            _ => {}
        }
        result
    }

    /// Plans the shares, and lets the schedule follow.
    pub fn observe_balance(&self, view: &dyn KvRead) -> Result<(BalancePlan, RebalanceRun), DfsError> {
        let (nodes, unique_bytes) = self.node_usage(view)?;
        let (plan, now) = (balance::plan(&nodes, unique_bytes), self.now());
        self.rebalancing(|run| run.schedule.observe(&plan, now));
        Ok((plan, self.rebalancing(|run| run.clone())))
    }

    /// The planner's input. Nodes that are down are left out, because repair replaces their copies.
    pub fn node_usage(&self, view: &dyn KvRead) -> Result<(Vec<NodeUsage>, u64), DfsError> {
        let mut nodes = query::nodes(view)?;
        nodes.retain(|node| {
            matches!(node.row.state(), NodeState::Up | NodeState::Suspect | NodeState::Draining)
        });
        let unique_bytes = balance::unique_bytes(&nodes, query::counters(view)?.chunks);
        let mut usage = Vec::with_capacity(nodes.len());
        for found in nodes {
            let life = self.registry.life(&NodeId::new(found.row.node_id.as_str())?);
            let stored = found.incarnation.bytes;
            // A node that opens its store says that it has nothing free.
            let (capacity, free) = match life {
                Some(life) if !life.index_rebuilding => (life.capacity, life.free),
                life => {
                    let capacity = life.map_or(0, |life| life.capacity).max(found.row.capacity);
                    (capacity, capacity.saturating_sub(stored))
                }
            };
            let draining = found.row.state() == NodeState::Draining;
            let (node, domain) = (found.row.node_id, found.row.domain);
            usage.push(NodeUsage { node, domain, capacity, stored, free, draining });
        }
        Ok((usage, unique_bytes))
    }
}
