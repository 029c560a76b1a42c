//! Finds out that the whole data directory of a member went back in time, for example because a machine's snapshot was
//! restored, and stops the member before it votes.
//!
//! Such a member looks healthy by itself, because its log, state and witness agree. But the others know what it had:
//! its vote and the committed entries of its log, and neither can become less. Each member asks the others once a
//! second (`rounds.rs`) and writes the highest answers into the file `marks` ([`AcknowledgedByOthers`]). Every answer
//! to a Hello and every request for a vote says what the sender remembers of the receiver. A receiver that has less
//! than that never votes again ([`RollbackGuard`]). It may still have entries that no other member has, so it gives its data
//! up only when one has shown all of them ([`is_covered`]).
//!
//! Two cases are not seen: the member went back to a moment after the others last asked it, or none of the members
//! that take part in the election remembers what was lost. The file is replaced as a whole. If it is missing, old or
//! damaged, less is remembered, and nothing else goes wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use tokio::sync::watch;

use super::evidence::Evidence;
use super::stale_tail::StaleTail;
use crate::storage::files;
use crate::storage::lineage::applied_index;
use crate::storage::log_store::LogStore;
use crate::storage::open::{mark_lost, why_set_aside};
use crate::storage::state_store::Progress;
use crate::types::{LogId, Vote, decode, encode, log_id};

pub const FILE: &str = "marks";
const CHECK_BYTES: usize = 32;
/// How the reason begins for which such a member gives its data up. It is stored, so it must not change.
const WENT_BACK: &str = "the data directory went back in time";

/// What a member had, durably.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Acknowledged {
    pub vote: Option<Vote>,
    /// Committed, and in its log.
    pub committed: Option<LogId>,
}

impl Acknowledged {
    /// What is less than in `before`, in words. None if nothing is.
    fn behind(&self, before: &Acknowledged) -> Option<String> {
        // Only the term and the candidate are compared. Whether the candidate won may be forgotten after a restart.
        if self.vote.map(|vote| vote.leader_id) < before.vote.map(|vote| vote.leader_id) {
            return Some(format!("its vote is {:?}, but it had voted {:?}", self.vote, before.vote));
        }
        // An entry of a later term in the place of a committed one is from a leader that went back too.
        let is_overwritten = self
            .committed
            .zip(before.committed)
            .is_some_and(|(now, had)| now != had && now.index <= had.index);
        if self.committed < before.committed || is_overwritten {
            return Some(format!("its log ends at {:?}, but it had {:?}", self.committed, before.committed));
        }
        None
    }

    fn raise(&mut self, heard: &Acknowledged) {
        if heard.vote > self.vote {
            self.vote = heard.vote;
        }
        self.committed = self.committed.max(heard.committed);
    }

    pub fn to_bytes(self) -> Vec<u8> {
        encode(&self)
    }

    /// None if the other member sent nothing, or something that this build cannot read.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        decode(bytes).ok()
    }
}

/// What the other members had when they were last asked, by raft id. Kept in a file.
pub struct AcknowledgedByOthers {
    dir: PathBuf,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    by_raft_id: BTreeMap<u64, Acknowledged>,
    changed: bool,
}

impl AcknowledgedByOthers {
    pub fn open(dir: PathBuf) -> Self {
        let read = || -> Option<BTreeMap<u64, Acknowledged>> {
            let bytes = std::fs::read(dir.join(FILE)).ok()?;
            let (body, check) = bytes.split_at_checked(bytes.len().checked_sub(CHECK_BYTES)?)?;
            if blake3::hash(body).as_bytes() != check {
                tracing::warn!("the file `marks` is damaged: what the other members have is asked again");
                return None;
            }
            decode(body).ok()
        };
        let by_raft_id = read().unwrap_or_default();
        Self { dir, known: Mutex::new(Known { by_raft_id, changed: false }) }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn of(&self, raft_id: u64) -> Option<Acknowledged> {
        self.known().by_raft_id.get(&raft_id).copied()
    }

    pub fn learn(&self, raft_id: u64, heard: &Acknowledged) {
        let mut known = self.known();
        let entry = known.by_raft_id.entry(raft_id).or_default();
        let before = *entry;
        entry.raise(heard);
        let changed = before != *entry;
        known.changed |= changed;
    }

    /// Writes the file if something changed, without those that are not members any more. Blocks.
    pub fn write(&self, members: &BTreeSet<u64>) -> io::Result<()> {
        let body = {
            let mut known = self.known();
            if !std::mem::take(&mut known.changed) {
                return Ok(());
            }
            known.by_raft_id.retain(|raft_id, _| members.contains(raft_id));
            encode(&known.by_raft_id)
        };
        let check = blake3::hash(&body);
        files::replace(&self.dir, FILE, &[body.as_slice(), check.as_bytes()].concat())
    }
}

/// Knows what this member has, and stops it when another member remembers more.
#[derive(Clone)]
pub struct RollbackGuard {
    pub data_dir: PathBuf,
    pub log: LogStore,
    pub progress: watch::Receiver<Progress>,
    pub lost: watch::Sender<Option<String>>,
    pub evidence: Evidence,
    pub stale_tail: StaleTail,
    /// See [`gave_up_after_rollback`].
    pub was_rolled_back: bool,
    /// Set before a fenced member looks into its log for writes. It stops serving whatever it finds.
    pub is_fenced: Arc<AtomicBool>,
}

impl RollbackGuard {
    /// What this member tells the others about itself.
    pub fn acknowledged(&self) -> Acknowledged {
        // This is read before the log, because the log may only grow meanwhile.
        let applied = self.progress.borrow().applied;
        let bounds = self.log.bounds();
        // A snapshot that was just installed may be ahead of a log that is about to be cut.
        Acknowledged { vote: bounds.vote, committed: applied.filter(|applied| Some(*applied) <= bounds.last) }
    }

    /// No other member remembers more than this one has.
    pub fn is_clear(&self) -> bool {
        self.lost.borrow().is_none() && self.evidence.went_back().is_none()
    }

    /// False from before this member looks into its log to decide whether its data may go. Asked after a write is applied, so that look
    /// sees every acknowledged write.
    pub fn may_acknowledge(&self) -> bool {
        !self.is_fenced.load(Ordering::SeqCst) && self.is_clear()
    }

    /// # Errors
    /// This member has less than another one remembers.
    pub fn compare_with(&self, remembered: &Acknowledged) -> Result<(), String> {
        let bounds = self.log.bounds();
        // The whole log, not only what is known to be committed yet.
        let own = Acknowledged { vote: bounds.vote, committed: bounds.last };
        let Some(why) = own.behind(remembered) else { return Ok(()) };
        Err(format!("another member remembers more of this one than it has: {why}"))
    }

    /// Gives up the raft id and its data, durably. The member stops.
    pub fn give_up(&self, why: String) -> DfsError {
        if let Err(error) = mark_lost(&self.data_dir, &why) {
            tracing::error!(%error, "cannot mark the data directory as lost");
        }
        self.lost.send_replace(Some(why.clone()));
        DfsError::new(ErrorCode::Unavailable, why)
    }

    /// The same when another member has all that is left here.
    pub fn give_up_after_rollback(&self, why: &str) -> DfsError {
        self.give_up(format!("{WENT_BACK}: {why}"))
    }
}

/// Whether the last data that this directory gave up had gone back in time, and another member had all of it.
pub fn gave_up_after_rollback(data_dir: &Path) -> bool {
    why_set_aside(data_dir).is_some_and(|why| why.starts_with(WENT_BACK))
}

/// How far a member has come. Only members that have not forked can be compared by it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Extent {
    pub last: Option<LogId>,
    pub applied: u64,
    pub raft_id: u64,
}

impl Extent {
    pub fn of(hello: &v1::HelloResponse) -> Self {
        let last = log_id(hello.last_log_term, hello.last_log_leader, hello.last_log_index);
        let applied = hello.lineage.as_ref().map_or(0, |lineage| applied_index(&lineage.spans));
        Self { last: (!hello.cluster_id.is_empty()).then_some(last), applied, raft_id: hello.raft_id }
    }

    /// Raft's own order of logs is not enough: a leader that went back in time has a later term, and fewer entries.
    fn includes(&self, other: &Self) -> bool {
        let is_same_leader = self.last.map(|id| id.leader_id) == other.last.map(|id| id.leader_id);
        other.last.is_none_or(|last| last.index <= self.applied)
            || (self.last >= other.last && (self.applied >= other.applied || is_same_leader))
    }

    /// Whether Raft takes a log that ends at `last` for newer, although it lacks what this member has applied. Then neither
    /// votes for the other.
    pub fn is_passed_over_by(&self, last: Option<LogId>) -> bool {
        self.last.is_some() && last > self.last && last.is_some_and(|last| last.index <= self.applied)
    }

    /// Whether this member has all that `other` has. Never true in both directions.
    pub fn outranks(&self, other: &Self) -> bool {
        self.includes(other) && (!other.includes(self) || self > other)
    }
}

/// Whether a member that went back in time may give its data up, because the sender of `hello` has all of it and keeps it.
pub fn is_covered(own: &Extent, hello: &v1::HelloResponse) -> bool {
    let other = Extent::of(hello);
    let has_all = if hello.went_back { other.outranks(own) } else { other.includes(own) };
    // Lineages have compared only what both have applied.
    has_all && other.applied >= own.applied && other.last.is_some() && !hello.damaged
}

#[cfg(test)]
mod tests {
    use super::*;
    fn had(term: u64, index: u64) -> Acknowledged {
        let committed = Some(crate::types::log_id(term, 1, index));
        Acknowledged { vote: Some(Vote::new_committed(term, 1)), committed }
    }

    #[test]
    fn a_lower_vote_or_log_is_behind_and_memory_never_falls() {
        assert_eq!(had(2, 7).behind(&had(2, 7)), None);
        assert_eq!(had(3, 8).behind(&had(2, 7)), None);
        assert!(had(2, 6).behind(&had(2, 7)).is_some());
        assert!(had(5, 6).behind(&had(2, 7)).is_some());
        assert!(had(1, 7).behind(&had(2, 7)).is_some());
        assert_eq!(Acknowledged { vote: Some(Vote::new(2, 1)), ..had(2, 7) }.behind(&had(2, 7)), None);
        assert!(Acknowledged::default().behind(&had(1, 0)).is_some());
        assert_eq!(Acknowledged::default().behind(&Acknowledged::default()), None);
        let mut highest = had(2, 7);
        highest.raise(&had(1, 3));
        assert_eq!(highest, had(2, 7));
        highest.raise(&had(3, 3));
        assert_eq!(highest, had(3, 3));
    }

    #[test]
    fn data_is_given_up_only_for_a_member_that_has_all_of_it() {
        let own = Extent { last: Some(log_id(2, 0, 20)), applied: 18, raft_id: 5 };
        for (last_log_term, last_log_index, applied, raft_id, went_back, covers) in [
            (2, 20, 18, 4, false, true),
            (2, 19, 19, 4, false, false),
            (3, 30, 10, 4, false, false),
            (1, 30, 30, 4, false, true),
            (2, 20, 18, 4, true, false),
            (2, 20, 18, 6, true, true),
        ] {
            let spans = vec![v1::LineageSpan { last: applied, ..Default::default() }];
            let (lineage, cluster_id) = (Some(v1::Lineage { spans, partial: false }), vec![1].into());
            let other = v1::HelloResponse {
                last_log_term,
                last_log_index,
                raft_id,
                went_back,
                lineage,
                cluster_id,
                ..Default::default()
            };
            assert_eq!(is_covered(&own, &other), covers, "{other:?}");
        }
    }

    #[test]
    fn what_others_had_is_kept_and_a_damaged_file_is_only_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let open = || AcknowledgedByOthers::open(dir.path().to_owned());
        let others = open();
        others.learn(5, &had(2, 7));
        others.learn(6, &had(2, 9));
        others.learn(5, &had(1, 3));
        others.write(&BTreeSet::from([5])).unwrap();
        assert_eq!((open().of(5), open().of(6)), (Some(had(2, 7)), None));
        let path = dir.path().join(FILE);
        let mut bytes = std::fs::read(&path).unwrap();
        for at in [0, bytes.len() / 2, bytes.len() - 1] {
            bytes[at] ^= 1;
            std::fs::write(&path, &bytes).unwrap();
            assert_eq!(open().of(5), None);
            bytes[at] ^= 1;
        }
        std::fs::write(&path, &bytes[..5]).unwrap();
        assert_eq!(open().of(5), None);
        assert_eq!(Acknowledged::from_bytes(&had(2, 7).to_bytes()), Some(had(2, 7)));
        assert_eq!((Acknowledged::from_bytes(&[]), Acknowledged::from_bytes(&[9, 9])), (None, None));
    }
}
