//! The recheck of one node: which chunks to read, and which of them to put into a command.
//!
//! **The node is down.** The first pass reads all its chunks without waiting. It lists the urgent ones, which have one
//! copy or none, and after the repair delay also the others, as far as the backlog has free slots. Each later pass
//! lists the most urgent priority that the one before left out, at the pace of repair. The recheck ends with a pass
//! that leaves out nothing.
//!
//! **The node is back.** That gives no chunk a deficit, so only the listed ones can be outdated, and only they are
//! read. A chunk that lacks a copy on another node is left to that node's recheck.

use dfs_proto::v1;
use dfs_types::{DfsError, MonotonicMillis};

use super::backlog::Backlog;
use super::{RecheckLimits, RecheckStep};
use crate::kv::KvRead;
use crate::rows::deficits::{Deficits, LOST};
use crate::rows::node_chunks::NodeChunks;
use crate::rows::{self, ChunkKey};
use crate::rules::recheck::{self, DryRun};

/// A batch that is not full is proposed after this time.
const LINGER_MS: u64 = 1_000;
/// A scan that has waited this long for repair lists one more batch. Otherwise a backlog of chunks that cannot be
/// repaired would hide those that can.
const STALL_MS: u64 = 1_000;

pub(super) struct NodeScan {
    /// The `recheck_position` for which all that follows holds.
    pub position: u64,
    limits: RecheckLimits,
    batch: Vec<ChunkKey>,
    batch_due: MonotonicMillis,
    done: bool,
    /// For a node that is back: the last deficit that was read.
    after_deficit: Option<(u8, ChunkKey)>,
    /// For a node that is down: the last chunk that this pass has read.
    after: Option<ChunkKey>,
    /// Up to this chunk none was left out, and so many these are. The next pass begins there.
    settled_to: Option<ChunkKey>,
    settled_count: u64,
    /// The priority of which this pass lists every chunk. None in the first pass.
    focus: Option<u8>,
    /// The most urgent priority that this pass has left out.
    left_out: Option<u8>,
    /// Chunks of the focus that may be listed without a free slot, and when there are more.
    credit: usize,
    credit_due: MonotonicMillis,
}

impl NodeScan {
    pub fn new(row: &v1::IncarnationRow, limits: RecheckLimits) -> Result<Self, DfsError> {
        let cursor = recheck::cursor(row)?;
        Ok(Self {
            position: row.recheck_position,
            limits,
            batch: Vec::new(),
            batch_due: 0,
            done: false,
            after_deficit: None,
            after: cursor,
            settled_to: cursor,
            settled_count: row.recheck_count,
            focus: None,
            left_out: None,
            credit: 0,
            credit_due: 0,
        })
    }

    pub fn step_returned(&mut self, kv: &dyn KvRead, now: MonotonicMillis) -> Result<RecheckStep, DfsError> {
        let page = rows::scan::<Deficits>(kv, &(), self.after_deficit.as_ref(), self.limits.page)?;
        let mut dry_run = DryRun::new(kv)?;
        for (deficit, ()) in &page {
            if self.batch.len() == self.limits.batch {
                return Ok(RecheckStep::Scanned);
            }
            if dry_run.settle(deficit.1).map_err(|error| error.through::<Deficits>(deficit))?.is_some() {
                self.pick(deficit.1, now);
            }
            self.after_deficit = Some(*deficit);
        }
        self.done = page.len() < self.limits.page;
        Ok(RecheckStep::Scanned)
    }

    pub fn step_down(
        &mut self,
        kv: &dyn KvRead,
        number: u32,
        delay_over: bool,
        backlog: &mut Backlog,
        now: MonotonicMillis,
    ) -> Result<RecheckStep, DfsError> {
        let is_due = |priority: u8| delay_over || priority <= 1 || priority == LOST;
        if let Some(focus) = self.focus {
            if !is_due(focus) {
                return Ok(RecheckStep::Idle);
            }
            if self.credit == 0 && *backlog.free_slots(kv, focus, now)? < self.limits.batch {
                if now < self.credit_due {
                    return Ok(RecheckStep::Throttled);
                }
                self.credit = self.limits.batch;
            }
        }
        self.credit_due = now + STALL_MS;

        let after = self.after.map(|key| (number, key));
        let page = rows::scan::<NodeChunks>(kv, &number, after.as_ref(), self.limits.page)?;
        let mut dry_run = DryRun::new(kv)?;
        for (listed, _) in &page {
            if self.batch.len() == self.limits.batch {
                return Ok(RecheckStep::Scanned);
            }
            let key = listed.1;
            let change = dry_run.settle(key).map_err(|error| error.through::<NodeChunks>(listed))?;
            match change.map(|change| change.to) {
                None => {}
                Some(None) => self.pick(key, now),
                Some(Some(priority)) => {
                    if is_due(priority) && self.take_slot(kv, priority, backlog, now)? {
                        self.pick(key, now);
                    } else if self.focus == Some(priority) {
                        return Ok(RecheckStep::Scanned);
                    } else {
                        self.left_out = Some(self.left_out.map_or(priority, |other| other.min(priority)));
                    }
                }
            }
            self.after = Some(key);
            if self.left_out.is_none() {
                self.settled_to = Some(key);
                self.settled_count += 1;
            }
        }
        if page.len() < self.limits.page {
            self.focus = self.left_out.take();
            self.done = self.focus.is_none();
            (self.after, self.credit, self.batch_due) = (self.settled_to, 0, now);
        }
        Ok(RecheckStep::Scanned)
    }

    fn take_slot(
        &mut self,
        kv: &dyn KvRead,
        priority: u8,
        backlog: &mut Backlog,
        now: MonotonicMillis,
    ) -> Result<bool, DfsError> {
        let slots = match backlog.free_slots(kv, priority, now)? {
            slots if *slots > 0 => slots,
            _ if self.focus == Some(priority) && self.credit > 0 => &mut self.credit,
            _ => return Ok(false),
        };
        *slots -= 1;
        Ok(true)
    }

    fn pick(&mut self, key: ChunkKey, now: MonotonicMillis) {
        if self.batch.is_empty() {
            self.batch_due = now + LINGER_MS;
        }
        self.batch.push(key);
    }

    /// The command for what was picked, if it is time for one.
    pub fn take_command(
        &mut self,
        row: &v1::IncarnationRow,
        now: MonotonicMillis,
    ) -> Option<v1::SettleChunks> {
        let is_ready =
            self.batch.len() == self.limits.batch || (!self.batch.is_empty() && now >= self.batch_due);
        (self.done || is_ready).then(|| v1::SettleChunks {
            node_id: row.node_id.clone(),
            incarnation: row.id.clone(),
            recheck_position: self.position,
            chunks: self.batch.drain(..).map(Into::into).collect(),
            settled_to: self.settled_to.map(Into::into),
            settled_count: self.settled_count,
            done: self.done,
        })
    }
}
