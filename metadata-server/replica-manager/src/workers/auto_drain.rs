//! Drains a disk that stays read-only or keeps damaging chunks. The drain is the one that an operator can begin, so no copy
//! goes before its replacement is there.
//!
//! A fault of many disks at once must not move the whole cluster. So a drain begins only while no other one has copies
//! to make, and only after a dry run has found space for every chunk.
//!
//! Owner: [`AutoDrain`], in memory. A new leader watches the disks anew.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, Incarnation, MonotonicMillis};
use metadata_core::drain_trial::DrainTrial;
use metadata_core::placement::Candidate;
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use tokio::time::Instant;

use crate::{NodeAt, NodeTable, ReplicaManager, Timing, View};

/// A disk keeps faulting if it has damaged so many chunks, each found at least a period ([`Timing::auto_drain_ms`]) after the
/// one before.
const FAULTS: usize = 5;
/// A fault is forgotten after so many periods: a day by default.
const PERIODS_REMEMBERED: u64 = 144;
/// Chunks of a dry run in one unit.
const ROUND: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

/// What was seen of one disk.
#[derive(Default)]
struct DiskHistory {
    read_only_since: Option<MonotonicMillis>,
    last_damaged: Option<ChunkKey>,
    /// At most [`FAULTS`], the oldest first.
    faults: VecDeque<(MonotonicMillis, ChunkKey)>,
    /// After a dry run that failed.
    backoff_until: MonotonicMillis,
}

impl DiskHistory {
    fn observe(
        &mut self,
        read_only: bool,
        last_damaged: Option<ChunkKey>,
        period_ms: u64,
        now: MonotonicMillis,
    ) {
        self.read_only_since = read_only.then(|| self.read_only_since.unwrap_or(now));
        self.faults.retain(|(at, _)| now - at < period_ms.saturating_mul(PERIODS_REMEMBERED));
        let is_news = std::mem::replace(&mut self.last_damaged, last_damaged) != last_damaged;
        // One bad patch is found as a burst, and a bad chunk is reported by each read of it.
        if let Some(key) = last_damaged.filter(|_| is_news)
            && self.faults.iter().all(|(at, known)| now - at >= period_ms && *known != key)
        {
            if self.faults.len() == FAULTS {
                self.faults.pop_front();
            }
            self.faults.push_back((now, key));
        }
    }

    /// Why the disk should be drained, if it should.
    fn failure(&self, period_ms: u64, now: MonotonicMillis) -> Option<&'static str> {
        if self.read_only_since.is_some_and(|since| now - since >= period_ms) {
            return Some("its disk stays read-only");
        }
        (self.faults.len() == FAULTS).then_some("its disk keeps damaging chunks")
    }
}

struct DryRun {
    at: NodeAt,
    trial: DrainTrial,
    after: Option<ChunkKey>,
}

pub struct AutoDrain {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    disks: BTreeMap<Incarnation, DiskHistory>,
    dry_run: Option<DryRun>,
}

impl AutoDrain {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing) -> Self {
        Self { manager, timing, disks: BTreeMap::new(), dry_run: None }
    }

    /// The history of a draining node is dropped, so an operator who resumes it gets a whole period. The same holds
    /// for a node in maintenance.
    fn observe(&mut self, table: &NodeTable, moment: v1::Moment, now: MonotonicMillis) {
        let mut before = std::mem::take(&mut self.disks);
        for at in table
            .iter()
            .filter(|at| !matches!(at.row.state(), v1::NodeState::Draining | v1::NodeState::Removed))
            .filter(|at| !query::is_in_maintenance(&at.row, moment))
        {
            let Some(life) = self.manager.registry.life(&at.node) else { continue };
            let mut history = before.remove(&at.incarnation).unwrap_or_default();
            let read_only = at.alive && life.disk_state == v1::DiskState::ReadOnly;
            history.observe(read_only, life.last_damaged, self.timing.auto_drain_ms, now);
            self.disks.insert(at.incarnation, history);
        }
    }

    fn failure(&self, at: &NodeAt, now: MonotonicMillis) -> Option<&'static str> {
        let history = self.disks.get(&at.incarnation).filter(|_| at.takes_chunks())?;
        history.failure(self.timing.auto_drain_ms, now)
    }

    /// For the first failing disk that is not backing off. No failing disk is a target.
    fn next_dry_run(&self, table: &NodeTable, now: MonotonicMillis) -> Option<DryRun> {
        let is_due =
            |at: &NodeAt| self.disks.get(&at.incarnation).is_some_and(|disk| disk.backoff_until <= now);
        let at = table.iter().find(|at| self.failure(at, now).is_some() && is_due(at))?.clone();
        let registry = &self.manager.registry;
        let healthy = table.iter().filter(|at| at.takes_chunks() && self.failure(at, now).is_none());
        let targets = healthy.map(|at| Candidate {
            node: at.node.clone(),
            domain: at.row.domain.clone(),
            zone: at.row.zone.clone(),
            free: registry.room_for_missing_copies(&at.node, now),
            capacity: at.row.capacity,
            device: at.row.device,
        });
        let trial = DrainTrial::new(at.row.incarnation_number, targets.collect());
        Some(DryRun { at, trial, after: None })
    }
}

/// Whether a recovery is open, or a drain still has copies to make. One that only waits to take its own copies off does not
/// count: that needs the other holders to be writable, and so it may be waiting for the next drain.
fn must_wait(view: &View) -> Result<bool, DfsError> {
    let has_deficits = query::counters(view)?.deficits > 0;
    let is_copying = |node: &query::NodeView| {
        let draining = node.row.state() == v1::NodeState::Draining && node.incarnation.chunks > 0;
        draining && (has_deficits || node.incarnation.recheck)
    };
    Ok(query::nodes(view)?.iter().any(is_copying) || query::open_recovery(view)?.is_some())
}

impl Work for AutoDrain {
    /// Disks are not watched during a pause, so each gets a whole period after it.
    async fn wind_down(&mut self) -> Result<Next, DfsError> {
        self.disks.clear();
        self.dry_run = None;
        Ok(Next::Idle)
    }

    async fn step(&mut self) -> Result<Next, DfsError> {
        let (began, now) = (Instant::now(), self.manager.now());
        let view = self.manager.view()?;
        let table = NodeTable::load(&self.manager, &view)?;
        self.observe(&table, self.manager.moment(&view)?, now);
        let Some(mut run) = self.dry_run.take().or_else(|| self.next_dry_run(&table, now)) else {
            return Ok(self.timing.pause());
        };
        // The disk may have recovered during its dry run.
        let listed = table.get(&run.at.node).filter(|at| at.incarnation == run.at.incarnation);
        let Some(reason) = listed.and_then(|at| self.failure(at, now)) else {
            return Ok(self.timing.pause());
        };
        if must_wait(&view)? {
            return Ok(self.timing.pause());
        }
        let page =
            query::chunks_of_node(&view, run.at.row.incarnation_number, run.after, self.manager.page(ROUND))?;
        drop(view);
        if !page.iter().all(|chunk| run.trial.place(chunk)) {
            tracing::warn!(
                node = %run.at.node,
                reason,
                "a failing node is not drained, because the others cannot take its chunks in as many failure domains: \
                 add a chunk server"
            );
            let rest = self.timing.auto_drain_ms;
            self.disks.entry(run.at.incarnation).or_default().backoff_until = now.saturating_add(rest);
            return Ok(self.timing.pause());
        }
        if let Some(last) = page.last().filter(|_| page.len() == self.manager.page(ROUND)) {
            run.after = Some(last.key);
            self.dry_run = Some(run);
            return Ok(Next::After(began.elapsed()));
        }
        let v1::NodeRow { node_id, incarnation, .. } = run.at.row;
        let state = v1::NodeState::Draining.into();
        self.manager.propose(Kind::SetNodeState(v1::SetNodeState { node_id, incarnation, state })).await?;
        self.disks.remove(&run.at.incarnation);
        tracing::error!(
            node = %run.at.node,
            reason,
            "a failing node is drained: replace its disk, or repair it and run `dfsctl node resume`"
        );
        Ok(self.timing.pause())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_types::{ChunkId, RealmId};

    const PERIOD: u64 = 100;

    /// Whether the disk is failing after it has reported these chunks, one every `step` milliseconds.
    fn fails_after(damaged: &[u8], step: u64) -> bool {
        let mut history = DiskHistory::default();
        for (n, chunk) in (0..).zip(damaged) {
            let key = ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId([*chunk; 32]) };
            history.observe(false, Some(key), PERIOD, n * step);
        }
        history.failure(PERIOD, damaged.len() as u64 * step).is_some()
    }

    #[test]
    fn only_new_damage_that_goes_on_is_a_failure() {
        assert!(fails_after(&[1, 2, 3, 4, 5], PERIOD));
        assert!(fails_after(&[1, 2, 3, 4, 5, 6, 7], PERIOD));
        assert!(!fails_after(&[1, 2, 3, 4], PERIOD));
        assert!(!fails_after(&[1, 2, 3, 4, 5, 6, 7, 8], 1), "one burst");
        assert!(!fails_after(&[1, 2, 1, 2, 1, 2, 1, 2], PERIOD), "the same chunks, read again");
        assert!(!fails_after(&[1, 2, 3, 4, 5, 6, 7, 8], PERIOD * PERIODS_REMEMBERED / 4), "too rare");
    }

    #[test]
    fn a_disk_must_be_read_only_for_a_whole_period() {
        let mut history = DiskHistory::default();
        for (now, read_only, fails) in [
            (0, true, false),
            (99, false, false),
            (100, true, false),
            (199, true, false),
            (200, true, true),
            (201, false, false),
        ] {
            history.observe(read_only, None, PERIOD, now);
            assert_eq!(history.failure(PERIOD, now).is_some(), fails, "at {now}");
        }
    }
}
