//! Brings the list of deficits up to date after a node changed its state, with as few commands as repair needs.
//!
//! The leader reads the chunks from its own view, which costs no command, and proposes SettleChunks for those that it
//! picks (`scan.rs`). So a restart adds one command to the log, however many chunks the node has.
//!
//! A node that drains or was replaced loses every copy anyway. Its chunks go through QueueNodeDeficits, which lists
//! all of them at once. So do those of every node below feature level 9.
//!
//! Owner: [`RecheckPlanner`], in the leader's memory. The next leader goes on from the cursor in the state.

mod backlog;
mod scan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::NodeState;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, MonotonicMillis};

use self::backlog::Backlog;
use self::scan::NodeScan;
use crate::kv::KvRead;
use crate::query;
use crate::rules::features::{self, RELEASE_0_9};

/// How long to wait after [`RecheckStep::Throttled`]. The list of deficits is counted again after this time.
pub const THROTTLE_MS: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(crate) struct RecheckLimits {
    /// Chunks read in one step.
    pub page: usize,
    /// Chunks in one command.
    pub batch: usize,
    /// Listed deficits of one priority from which the scan waits for repair. It is twice what one plan looks at.
    pub backlog: usize,
}

const LIMITS: RecheckLimits =
    RecheckLimits { page: 1024, batch: MAX_CHUNKS_PER_BACKGROUND_COMMAND, backlog: 4096 };

#[derive(Debug)]
pub enum RecheckStep {
    /// Propose this, and call [`RecheckPlanner::applied`] if that succeeds.
    Propose(Box<Kind>),
    /// A page was read. The next step is due at once.
    Scanned,
    /// Repair has enough to do.
    Throttled,
    /// No recheck is open, or all wait for the repair delay.
    Idle,
}

pub struct RecheckPlanner {
    repair_delay_ms: u64,
    limits: RecheckLimits,
    /// By incarnation.
    scans: BTreeMap<Bytes, NodeScan>,
    /// The scan whose command is under way. It is dropped if the command fails, because it counts those chunks as done.
    proposing: Option<(Bytes, NodeScan)>,
    backlog: Backlog,
    /// Nodes take turns, a page each.
    turn: usize,
}

impl RecheckPlanner {
    pub fn new(repair_delay_ms: u64) -> Self {
        Self::with_limits(repair_delay_ms, LIMITS)
    }

    /// With no page, batch or backlog above so many rows.
    pub fn with_max_rows(repair_delay_ms: u64, rows: usize) -> Self {
        let [page, batch, backlog] = [LIMITS.page, LIMITS.batch, LIMITS.backlog].map(|limit| limit.min(rows));
        Self::with_limits(repair_delay_ms, RecheckLimits { page, batch, backlog })
    }

    pub(crate) fn with_limits(repair_delay_ms: u64, limits: RecheckLimits) -> Self {
        let backlog = Backlog::new(limits.backlog);
        Self { repair_delay_ms, limits, scans: BTreeMap::new(), proposing: None, backlog, turn: 0 }
    }

    /// One bounded step for the next node that has something to do.
    pub fn step(&mut self, kv: &dyn KvRead, now: MonotonicMillis) -> Result<RecheckStep, DfsError> {
        self.proposing = None;
        let open = query::nodes_to_recheck(kv)?;
        self.scans.retain(|id, _| open.iter().any(|row| row.id == *id));
        let mut waiting = RecheckStep::Idle;
        for _ in 0..open.len() {
            self.turn = (self.turn + 1) % open.len();
            match self.step_node(kv, &open[self.turn], now)? {
                RecheckStep::Idle => {}
                RecheckStep::Throttled => waiting = RecheckStep::Throttled,
                step => return Ok(step),
            }
        }
        Ok(waiting)
    }

    /// The command of the last step was applied at this position.
    pub fn applied(&mut self, position: u64) {
        if let Some((id, mut scan)) = self.proposing.take() {
            scan.position = position;
            self.scans.insert(id, scan);
        }
    }

    fn step_node(
        &mut self,
        kv: &dyn KvRead,
        row: &v1::IncarnationRow,
        now: MonotonicMillis,
    ) -> Result<RecheckStep, DfsError> {
        let selective = !row.retired && features::level(kv)? >= RELEASE_0_9;
        let node = query::node(kv, &row.node_id)?.map(|found| found.row);
        let Some(node) = node.filter(|node| selective && node.state() != NodeState::Draining) else {
            return Ok(RecheckStep::Propose(Box::new(Kind::QueueNodeDeficits(v1::QueueNodeDeficits {
                node_id: row.node_id.clone(),
                incarnation: row.id.clone(),
                count: self.limits.batch as u32,
            }))));
        };
        if self.scans.get(&row.id).is_none_or(|scan| scan.position != row.recheck_position) {
            self.scans.insert(row.id.clone(), NodeScan::new(row, self.limits)?);
        }
        let scan = self.scans.get_mut(&row.id).expect("inserted above");
        let step = if node.state() == NodeState::Down {
            let down_ms = query::clock(kv)?.cluster_ms.saturating_sub(node.state_since_ms);
            let delay_over = down_ms >= self.repair_delay_ms;
            scan.step_down(kv, node.incarnation_number, delay_over, &mut self.backlog, now)?
        } else {
            scan.step_returned(kv, now)?
        };
        let Some(command) = scan.take_command(row, now) else { return Ok(step) };
        self.proposing = self.scans.remove_entry(&row.id);
        Ok(RecheckStep::Propose(Box::new(Kind::SettleChunks(command))))
    }
}
