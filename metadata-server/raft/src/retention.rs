//! Log retention: decides how far the log is purged behind a snapshot, and removes the files of transfers that are over.
//!
//! A member that fetches a snapshot needs every entry that is written meanwhile; otherwise it would need the next snapshot,
//! for ever. So a member that is seen behind puts a **hold** on the log. Every member keeps holds, not only the leader, because
//! any may lead next. A member that was up to date when it went down has none.
//!
//! A hold ends when its member has caught up or has been silent for [`GRACE`]. It does not count while the entries behind it
//! take more than `log_retention_bytes`, or more than half of the room above the disk's reserve. A larger state
//! takes longer to send, so by default that setting grows with it.
//!
//! The disk limits the log too (`log_allowance` in `space/thresholds.rs`). If the log is larger, fewer than `keep_entries` stay,
//! and a snapshot is taken for the purge.
//!
//! Owner: [`Retention::run`], one task per member. openraft's own purging is off.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::Position;
use dfs_types::limits::LOG_RETENTION_BYTES;
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::api::RaftSettings;
use super::network::hello::Greeter;
use super::space::spare;
use super::storage::exports::Export;
use super::storage::log_store::LogStore;
use super::storage::state_store::StateStore;
use super::types::{LogId, Raft, RaftMetrics};

/// Time between two polls of the other members.
const POLL: Duration = Duration::from_secs(2);
/// A hold and an export last so long without a sign of their member: enough for a reboot.
const GRACE: Duration = Duration::from_secs(600);
/// Beside the write buffers.
const LEAST_FREE_BYTES: u64 = 1 << 20;

/// By raft id: what each other member that answers has said, learners included.
type Answers = BTreeMap<u64, v1::HelloResponse>;

pub(super) struct Retention {
    raft: Raft,
    greeter: Greeter,
    log: LogStore,
    state: Arc<StateStore>,
    keep_entries: u64,
    max_bytes: Option<u64>,
    /// The snapshot that a start makes. It purges nothing, or a rolling restart would cost the others their margin.
    of_start: Option<LogId>,
    /// By raft id: the last entry that the member had when it was last seen behind, and when that was.
    holds: BTreeMap<u64, (u64, Instant)>,
}

impl Retention {
    /// To be called before this member takes entries.
    pub(super) fn new(raft: Raft, greeter: Greeter, settings: &RaftSettings) -> Self {
        let (log, state) = (greeter.rollback_guard.log.clone(), Arc::clone(&greeter.keys.state));
        let (keep_entries, max_bytes) = (settings.keep_entries, settings.log_retention_bytes);
        let of_start = log.bounds().purged.and(state.progress().borrow().applied);
        Self { raft, greeter, log, state, keep_entries, max_bytes, of_start, holds: BTreeMap::new() }
    }

    pub(super) async fn run(mut self) {
        let mut metrics = self.raft.metrics();
        let mut seen = None;
        loop {
            let stopped = tokio::select! {
                ended = async { metrics.wait_for(|now| now.snapshot != seen).await.is_err() } => ended,
                // openraft would append what lies between its own snapshot and the export, which the member has already.
                () = self.state.exports.created.notified() => self.raft.trigger().snapshot().await.is_err(),
                () = sleep(POLL) => false,
            };
            if stopped {
                return;
            }
            let now = metrics.borrow().clone();
            let is_new = std::mem::replace(&mut seen, now.snapshot) != now.snapshot;
            let purged = self.log.bounds().purged.map(|id| id.index);
            let snapshot = now.snapshot.filter(|id| Some(*id) > self.of_start);
            let (excess, flushed) = (self.excess().await, now.snapshot.map(|id| id.index));
            if excess > flushed && self.raft.trigger().snapshot().await.is_err() {
                return;
            }
            let by_count = snapshot.and_then(|id| id.index.checked_sub(self.keep_entries));
            let wanted = by_count.max(excess.min(flushed)).max(purged);
            let answers = self.ask(&now).await;
            self.note(&now, &answers, wanted.unwrap_or(0));
            self.set_erase_ceiling(&now, &answers);
            if let Err(error) = self.remove_leftovers(&now, answers).await {
                tracing::warn!(%error, "cannot remove the files of a snapshot transfer");
            }
            let Some(wanted) = wanted.filter(|wanted| Some(*wanted) > purged) else { continue };
            let upto = self.allowed(wanted, purged.unwrap_or(0)).await;
            // Each purge makes the state durable, so it does not follow a moving hold at every poll.
            let is_due = upto == wanted || (is_new && upto > purged.unwrap_or(0));
            if is_due && self.raft.trigger().purge_log(upto).await.is_err() {
                return;
            }
        }
    }

    /// See [`LogStore::excess`]. None also if there is no space even for the flush and the write that a purge takes.
    async fn excess(&self) -> Option<u64> {
        self.greeter.space.room().filter(|room| room.free >= LEAST_FREE_BYTES)?;
        let log = self.log.clone();
        let look = move || {
            log.free_purged();
            log.excess()
        };
        tokio::task::spawn_blocking(look).await.ok()?
    }

    /// Only the leader decides that erasures wait (`storage/erasure.rs`). While there is none, a wait can end but not begin.
    fn set_erase_ceiling(&self, metrics: &RaftMetrics, answers: &Answers) {
        match metrics.current_leader.and_then(|raft_id| answers.get(&raft_id)) {
            Some(leader) => self.state.follow_erasure(leader.erase_ceiling.map(Position)),
            None if self.holds.is_empty() => self.state.release_erasure(),
            None if metrics.current_leader == Some(metrics.id) => self.state.hold_erasure(),
            None => {}
        }
    }

    async fn ask(&self, metrics: &RaftMetrics) -> Answers {
        let others = metrics.membership_config.nodes().filter(|(raft_id, _)| **raft_id != metrics.id);
        let asked = others.map(|(raft_id, node)| async move {
            let answer = self.greeter.ask(&node.name, &node.address).await.ok()?;
            (answer.raft_id == *raft_id).then_some((*raft_id, answer))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    fn note(&mut self, metrics: &RaftMetrics, answers: &Answers, wanted: u64) {
        for (raft_id, answer) in answers {
            match answer.last_log_index < wanted {
                true => self.holds.insert(*raft_id, (answer.last_log_index, Instant::now())),
                false => self.holds.remove(raft_id),
            };
        }
        let members = metrics.membership_config.membership();
        self.holds.retain(|raft_id, (_, seen)| seen.elapsed() < GRACE && members.get_node(raft_id).is_some());
    }

    /// How far the log may be purged, at most to `wanted`.
    async fn allowed(&self, wanted: u64, purged: u64) -> u64 {
        // A member that is behind the log needs some snapshot, and all entries that may follow it.
        let mut holds: Vec<u64> = self.holds.values().map(|(last, _)| purged.max(*last)).collect();
        // After a restart, only its export may say that a member is behind.
        holds.extend(
            self.state.exports.all().iter().map(|export| export.index).filter(|index| *index >= purged),
        );
        holds.retain(|hold| *hold < wanted);
        if holds.is_empty() {
            return wanted;
        }
        let (log, state) = (self.log.clone(), Arc::clone(&self.state));
        let (setting, room) = (self.max_bytes, self.greeter.space.room());
        let lowest = tokio::task::spawn_blocking(move || {
            let max_bytes = retention_limit(setting, state.bytes().unwrap_or_default());
            holds.sort_unstable();
            holds.into_iter().find(|hold| {
                let bytes = log.bytes_between(*hold, wanted);
                let fits = may_retain(bytes, max_bytes, room);
                if !fits && max_bytes > 0 {
                    tracing::warn!(
                        bytes,
                        log_retention_bytes = max_bytes,
                        "the log is purged although a member is behind, so that it needs another snapshot: raise \
                         log_retention_bytes, or give this disk more room"
                    );
                }
                fits
            })
        });
        lowest.await.ok().flatten().unwrap_or(wanted)
    }

    /// Removes exports that nobody fetches, and staged files of a snapshot that the state has overtaken.
    async fn remove_leftovers(&self, metrics: &RaftMetrics, answers: Answers) -> io::Result<()> {
        let (state, members) = (Arc::clone(&self.state), Arc::clone(&metrics.membership_config));
        let is_over = move |export: &Export| {
            let arrived =
                answers.get(&export.reader).is_some_and(|reader| reader.last_log_index >= export.index);
            let left =
                members.nodes().next().is_some() && members.membership().get_node(&export.reader).is_none();
            export.idle() > if arrived || left { POLL } else { GRACE }
        };
        let remove = move || {
            if state.exports.all().iter().any(|export| is_over(export)) {
                state.exports.remove(is_over)?;
            }
            let applied = state.progress().borrow().applied;
            applied.map_or(Ok(()), |applied| state.clear_staging(applied.index))
        };
        tokio::task::spawn_blocking(remove).await.map_err(io::Error::other)?
    }
}

fn retention_limit(setting: Option<u64>, state_bytes: u64) -> u64 {
    setting.unwrap_or(state_bytes.max(LOG_RETENTION_BYTES))
}

/// Whether a hold counts that keeps so many bytes in the log.
fn may_retain(bytes: u64, max_bytes: u64, room: Option<v1::DiskRoom>) -> bool {
    // What is retained is not free any more, so this is half of what there would be without it.
    // Near the reserve a little is retained all the same: a member whose disk is as full has no space for a snapshot.
    bytes < max_bytes && room.is_none_or(|room| bytes <= spare(&room).max(room.reserve / 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_limit_grows_with_the_state() {
        assert_eq!([1, 1 << 40].map(|state| retention_limit(None, state)), [4 << 30, 1 << 40]);
        assert_eq!([0, 7].map(|setting| retention_limit(Some(setting), 1 << 40)), [0, 7]);
    }

    #[test]
    fn retention_is_bounded_by_the_setting_and_by_the_disk() {
        let room = |free| Some(v1::DiskRoom { free, total: 1000, reserve: 100 });
        assert!(may_retain(50, 51, room(150)) && may_retain(50, 51, None));
        assert!(!may_retain(50, 50, room(1000)) && !may_retain(50, 51, room(149)));
        assert!(may_retain(25, 51, room(90)) && !may_retain(26, 51, room(90)));
        assert!(!may_retain(0, 0, None), "0 turns retention off");
    }
}
