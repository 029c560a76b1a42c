//! Rebalancing as operators see it: shares, dry runs, pause and start.
//! The moves are in `metadata-server/replica-manager/src/workers/rebalance.rs`.

use dfs_proto::v1;
use dfs_proto::v1::BalanceState;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_DOMAIN_BYTES;
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_core::balance::{self, BalancePlan, NodeUsage, Phase, START_DEVIATION};
use metadata_core::traffic::repair_rate;

use super::manage::find;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// Nodes that one dry run may add, and as many that it may drain.
const MAX_PLANNED_NODES: usize = 1024;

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
                Some(BalanceState::Recovery) => {
                    "a recovery is open: `dfsctl cluster check` says when it can end"
                }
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
            self.replicas().rebalancing(|run| run.schedule.start());
        }
        self.balance_report(&self.view().await?, &v1::GetBalanceRequest::default())
    }

    fn balance_report(
        &self,
        view: &StateView,
        changes: &v1::GetBalanceRequest,
    ) -> Result<v1::BalanceReport, DfsError> {
        let (mut plan, run) = self.replicas().observe_balance(view)?;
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
                .seconds(|node| repair_rate(self.replicas().timing.repair_bytes_per_second, node.capacity)),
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
        let (mut nodes, unique_bytes) = self.replicas().node_usage(view)?;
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
