//! Rebalancing as operators see it: shares, dry runs, pause and start. The moves are in `leader/rebalance.rs`.

use std::sync::Mutex;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_proto::v1::{BalanceState, NodeState};
use dfs_types::limits::MAX_DOMAIN_BYTES;
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_core::balance::{self, BalancePlan, NodeUsage, Phase, START_DEVIATION, Schedule};
use metadata_core::query;
use metadata_core::traffic::repair_rate;

use super::manage::find;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Nodes that one dry run may add, and as many that it may drain.
const MAX_PLANNED_NODES: usize = 1024;

/// What the leader's worker and the calls share. Each leadership begins with a new run.
pub struct Rebalancing {
    delay_ms: u64,
    bytes_per_second: Option<u64>,
    run: Mutex<RebalanceRun>,
}

#[derive(Clone)]
pub(crate) struct RebalanceRun {
    term: u64,
    pub schedule: Schedule,
    /// The worker last found that repair has work.
    pub yielding: bool,
    pub moved_bytes: u64,
    pub last_error: String,
}

impl Rebalancing {
    /// `bytes_per_second`: the setting of the limit for each node, from which a report estimates the time.
    pub fn new(delay_ms: u64, bytes_per_second: Option<u64>) -> Self {
        Self { delay_ms, bytes_per_second, run: Mutex::new(RebalanceRun::new(0, Schedule::new(delay_ms))) }
    }
}

impl RebalanceRun {
    fn new(term: u64, schedule: Schedule) -> Self {
        Self { term, schedule, yielding: false, moved_bytes: 0, last_error: String::new() }
    }
}

impl Operations {
    /// Reads or changes the run of this leadership. If that starts a run, its counts begin at zero.
    pub(crate) fn rebalancing<T>(&self, change: impl FnOnce(&mut RebalanceRun) -> T) -> T {
        let (shared, term) = (&self.parts.nodes.rebalancing, self.parts.registry.term());
        let mut run = shared.run.lock().expect("never left half written");
        if run.term < term {
            *run = RebalanceRun::new(term, Schedule::new(shared.delay_ms));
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
    pub(crate) fn observe_balance(&self, view: &StateView) -> Result<(BalancePlan, RebalanceRun), DfsError> {
        let (nodes, unique_bytes) = self.node_usage(view)?;
        let (plan, now) = (balance::plan(&nodes, unique_bytes), self.now());
        self.rebalancing(|run| run.schedule.observe(&plan, now));
        Ok((plan, self.rebalancing(|run| run.clone())))
    }

    /// The planner's input. Nodes that are down are left out, because repair replaces their copies.
    fn node_usage(&self, view: &StateView) -> Result<(Vec<NodeUsage>, u64), DfsError> {
        let mut nodes = query::nodes(view)?;
        nodes.retain(|node| {
            matches!(node.row.state(), NodeState::Up | NodeState::Suspect | NodeState::Draining)
        });
        let unique_bytes = balance::unique_bytes(&nodes, query::counters(view)?.chunks);
        let mut usage = Vec::with_capacity(nodes.len());
        for found in nodes {
            let life = self.parts.registry.life(&NodeId::new(found.row.node_id.as_str())?);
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

fn invalid(message: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

impl Session {
    pub(crate) async fn get_balance(
        &self,
        request: v1::GetBalanceRequest,
    ) -> Result<v1::BalanceReport, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.balance_report(&view, &request)).await
    }

    pub(crate) async fn set_balance(
        &self,
        request: v1::SetBalanceRequest,
    ) -> Result<v1::BalanceReport, DfsError> {
        if request.start_now && request.paused == Some(true) {
            return Err(invalid("rebalancing cannot be paused and started at once: ask for one of them"));
        }
        if request.start_now {
            let refusal = match balance::hold(&self.view().await?)? {
                Some(BalanceState::Recovery) => "a recovery is open: `dfsctl cluster end-recovery` ends it",
                Some(BalanceState::NeedsFeatureLevel) => {
                    "it needs feature level 9: upgrade all metadata servers, then `dfsctl cluster feature-level raise`"
                }
                Some(_) if request.paused.is_none() => {
                    "it is paused: `dfsctl cluster balance --resume --now`"
                }
                _ => "",
            };
            if !refusal.is_empty() {
                let message = format!("rebalancing cannot start, because {refusal}");
                return Err(DfsError::new(ErrorCode::FailedPrecondition, message));
            }
        }
        if let Some(paused) = request.paused {
            self.propose(&request.mutation, Kind::PauseRebalancing(v1::PauseRebalancing { paused })).await?;
            tracing::warn!(paused, "an operator paused or resumed rebalancing");
        }
        if request.start_now {
            self.operations.rebalancing(|run| run.schedule.start());
        }
        self.balance_report(&self.view().await?, &v1::GetBalanceRequest::default())
    }

    fn balance_report(
        &self,
        view: &StateView,
        changes: &v1::GetBalanceRequest,
    ) -> Result<v1::BalanceReport, DfsError> {
        let (mut plan, run) = self.operations.observe_balance(view)?;
        if !changes.add.is_empty() || !changes.drain.is_empty() {
            plan = self.plan_with(view, changes)?;
        }
        let (state, due) = match run.schedule.phase() {
            Phase::Balanced => (BalanceState::Balanced, 0),
            Phase::Scheduled { due } => (BalanceState::Scheduled, due),
            Phase::Running if run.yielding => (BalanceState::Yielding, 0),
            Phase::Running => (BalanceState::Running, 0),
            Phase::Stalled { due } => (BalanceState::Stalled, due),
        };
        let nodes = plan.nodes.iter().map(|node| v1::NodeBalance {
            node_id: node.usage.node.clone(),
            domain: node.usage.domain.clone(),
            capacity: node.usage.capacity,
            stored_bytes: node.usage.stored,
            share_bytes: node.share,
            draining: node.usage.draining,
        });
        Ok(v1::BalanceReport {
            state: balance::hold(view)?.unwrap_or(state).into(),
            starts_in_ms: due.saturating_sub(self.operations.now()),
            moved_bytes: run.moved_bytes,
            last_error: run.last_error,
            nodes: nodes.collect(),
            bytes_to_move: plan.bytes_to_move(),
            unplaced_bytes: plan.unplaced,
            seconds: plan
                .seconds(|node| repair_rate(self.parts().nodes.rebalancing.bytes_per_second, node.capacity)),
            deviation: plan.deviation(),
            above_threshold: plan.deviation() > START_DEVIATION,
            position: view.position().0,
        })
    }

    /// The shares after changes that an operator only thinks of.
    fn plan_with(&self, view: &StateView, changes: &v1::GetBalanceRequest) -> Result<BalancePlan, DfsError> {
        if changes.add.len().max(changes.drain.len()) > MAX_PLANNED_NODES {
            return Err(invalid(format!("too many nodes in one dry run (limit {MAX_PLANNED_NODES})")));
        }
        let (mut nodes, unique_bytes) = self.operations.node_usage(view)?;
        for name in &changes.drain {
            find(view, &NodeId::new(name.as_str())?)?;
            let Some(node) = nodes.iter_mut().find(|node| node.node == *name) else {
                let message = format!("node {name} is down or removed, so it has no share: leave it out");
                return Err(DfsError::new(ErrorCode::NodeConflict, message));
            };
            node.draining = true;
        }
        for v1::HypotheticalNode { capacity, domain } in &changes.add {
            if *capacity == 0 || !(1..=MAX_DOMAIN_BYTES).contains(&domain.len()) {
                return Err(invalid(format!(
                    "a planned node needs a capacity above 0 and a domain of 1 to {MAX_DOMAIN_BYTES} bytes"
                )));
            }
            let (domain, capacity) = (domain.clone(), *capacity);
            nodes.push(NodeUsage { domain, capacity, free: capacity, ..NodeUsage::default() });
        }
        Ok(balance::plan(&nodes, unique_bytes))
    }
}
