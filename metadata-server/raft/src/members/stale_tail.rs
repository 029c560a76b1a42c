//! Finds the entries at the end of this member's log that can never be committed, because another member has applied others in
//! their place.
//!
//! Raft overwrites such a tail in time, since some member of each majority has a later term. After a rollback none may have: a
//! leader that went back wrote the tail in a later term than all that the other member has. Then this log looks the newer one. It
//! would win every election and commit nothing, and a recovery would go on from it and drop what the other has applied.
//!
//! So while that member answers, this one reports and votes as if the tail were cut off. That is safe without a rollback too,
//! because no committed entry follows one that contradicts a committed entry.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_proto::v1::LineageSpan;
use openraft::LogIdOptionExt as _;
use tokio::time::Instant;

use super::rollback_guard::RollbackGuard;
use crate::storage::lineage::{contradicts, last_applied};
use crate::storage::log_store::LogStore;
use crate::types::{LeaderId, LogId};

/// Several rounds of Hello. If the other member is lost, the tail may be all that is left of acknowledged writes.
const HOLDS_FOR: Duration = Duration::from_secs(10);

/// Clones share it.
#[derive(Clone, Default)]
pub struct StaleTail {
    own: Arc<Mutex<Option<Contradiction>>>,
    /// The leader that has sent this member entries of such a tail, and when.
    of_leader: Arc<Mutex<Option<(LeaderId, Instant)>>>,
}

#[derive(Clone, Copy)]
struct Contradiction {
    /// The entry before the first one that is contradicted.
    before: Option<LogId>,
    /// Of the last entry here. While it stays, so does the tail.
    last_leader: LeaderId,
    seen: Instant,
}

impl StaleTail {
    fn lock(&self) -> MutexGuard<'_, Option<Contradiction>> {
        self.own.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether `leader` has a stale tail, as this request `shows` or a recent one did. Its heartbeats show nothing, and would keep
    /// this member from standing for election.
    pub(super) fn is_in_log_of(&self, leader: LeaderId, shows: bool) -> bool {
        let mut known = self.of_leader.lock().unwrap_or_else(PoisonError::into_inner);
        if shows {
            *known = Some((leader, Instant::now()));
        }
        known.is_some_and(|(refused, seen)| refused == leader && seen.elapsed() < HOLDS_FOR)
    }
}

impl RollbackGuard {
    /// Some if the log that ends at `last` has a stale tail. Members that went back may have committed it. Then it counts, and is
    /// a fork once it is applied.
    fn contradiction(&self, last: Option<LogId>) -> Option<Contradiction> {
        let (known, last) = self.stale_tail.lock().zip(last)?;
        let first = known.before.next_index();
        let is_in_log = last.leader_id == known.last_leader && last.index >= first;
        (is_in_log && self.committed_end() <= first && known.seen.elapsed() < HOLDS_FOR).then_some(known)
    }

    fn committed_end(&self) -> u64 {
        self.progress.borrow().applied.next_index().max(self.log.committed_end())
    }

    /// Compares the log with the lineage of a member that has not forked from this one.
    pub(super) async fn look_for_stale_tail(&self, name: &str, theirs: &[LineageSpan]) {
        let Some((last, their_last)) = self.log.bounds().last.zip(last_applied(theirs)) else { return };
        let (upto, applied) = (last.index.min(their_last.index), self.progress.borrow().applied);
        // Without a later leader, Raft's own order is right.
        if last.leader_id <= their_last.leader_id || self.committed_end() > upto {
            return;
        }
        let (log, theirs) = (self.log.clone(), theirs.to_vec());
        let search = tokio::task::spawn_blocking(move || before_contradiction(&log, applied, upto, &theirs));
        let Ok(Some(before)) = search.await else { return };
        let known = self.contradiction(Some(last));
        let is_same_log = self.log.bounds().last.is_some_and(|now| now.leader_id == last.leader_id);
        if is_same_log && known.is_none_or(|known| before <= known.before) {
            if known.is_none() {
                let index = before.next_index();
                tracing::warn!(
                    member = name,
                    index,
                    "another member has applied other entries than this log ends with"
                );
            }
            *self.stale_tail.lock() =
                Some(Contradiction { before, last_leader: last.leader_id, seen: Instant::now() });
        }
    }

    /// The end of the log by which this member is compared with others.
    pub fn last_that_counts(&self) -> Option<LogId> {
        let last = self.log.bounds().last;
        self.contradiction(last).map_or(last, |known| known.before)
    }

    /// What openraft is told of a candidate whose log ends at `theirs`, because it knows of no stale tail.
    pub fn last_of_candidate(&self, theirs: Option<LogId>) -> Option<LogId> {
        let own = self.log.bounds().last;
        match self.contradiction(own) {
            Some(known) if theirs >= known.before => theirs.max(own),
            _ => theirs,
        }
    }
}

/// Some if `theirs` contradicts an entry behind `applied`, up to the index `upto`: the entry before it. Blocks.
fn before_contradiction(
    log: &LogStore,
    applied: Option<LogId>,
    upto: u64,
    theirs: &[LineageSpan],
) -> Option<Option<LogId>> {
    let mut before = applied;
    while before.next_index() <= upto {
        let entries = log.read_from(before.next_index()).ok().filter(|entries| !entries.is_empty())?;
        for entry in entries {
            if entry.log_id.index != before.next_index() {
                return None;
            }
            if contradicts(theirs, entry.log_id) {
                return Some(before);
            }
            before = Some(entry.log_id);
        }
    }
    None
}
