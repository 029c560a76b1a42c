//! Compares this member's history with another one's, at each Hello and each AppendEntries.
//!
//! If a majority went back in time and elected a leader, it has applied entries that contradict those of the other members: a fork.
//! Raft would overwrite the minority, which has the acknowledged writes. Instead both sides keep their data. Neither follows the
//! other, votes for it, or believes what it remembers, until an operator has chosen one (`recovery/rollback.rs`).
//!
//! Only applied entries count. Those were committed, so no crash and no election can make two of them differ.

use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_proto::history::skipped;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use openraft::LogIdOptionExt as _;
use tokio::time::timeout;
use tonic::Status;

use super::rollback_guard::{Acknowledged, Extent, RollbackGuard, is_covered};
use crate::network::hello::Greeter;
use crate::recovery::fork_writes::{has_write_since_recovery, writes_after};
use crate::storage::lineage::{applied_index, fork_point, is_superseded};
use crate::storage::state_store::StateStore;
use crate::types::{AppendRequest, LogId, VoteRequest};

/// Why a fenced member keeps its data. It is stored, so it must not change.
pub const OUTLIVED_RECOVERY: &str = "took writes after a recovery had left it behind";
/// Otherwise a member that went back keeps its data, and an operator sets it aside.
const LAST_ENTRIES_APPLY_WITHIN: Duration = Duration::from_secs(10);

/// A member's response to Hello.
pub struct Greeting {
    pub hello: v1::HelloResponse,
    pub is_forked: bool,
}

impl Greeting {
    /// Whether it has data, and neither votes for this member nor takes its entries.
    pub fn stands_apart(&self) -> bool {
        self.is_forked || (self.hello.went_back && !self.hello.cluster_id.is_empty())
    }
}

/// Some if `state` and the sender of `hello` have forked: the last index that both have.
pub fn fork_with(state: &StateStore, hello: &v1::HelloResponse) -> Option<u64> {
    let (own, theirs) = (state.lineage.lock().clone(), &hello.lineage.as_ref()?.spans);
    fork_point(own.spans(), theirs).filter(|_| {
        !is_superseded(own.spans(), state.founding().as_ref(), theirs)
            && !is_superseded(theirs, hello.founding.as_ref(), own.spans())
    })
}

impl Greeter {
    /// Asks a member, and acts on what it has and on what it remembers of this one.
    pub async fn greet(&self, name: &str, address: &str) -> Result<Greeting, DfsError> {
        let (guard, state) = (&self.rollback_guard, &self.keys.state);
        // Read before the request leaves. Otherwise two members could each give their data up for the other's.
        let went_back = guard.evidence.went_back();
        let hello = self.call(name, address).await?;
        self.adopt_revocations(&hello).await;
        let remembered = Acknowledged::from_bytes(&hello.remembered);
        let loss = remembered.and_then(|remembered| guard.compare_with(&remembered).err());
        // Release 0.10 does not tell a fence from its memory.
        if let Some(why) = loss.as_ref().filter(|_| hello.fences_caller || hello.lineage.is_none()) {
            guard.is_fenced.store(true, Ordering::SeqCst);
            if self.outlived_recovery(&hello, remembered.and_then(|fence| fence.committed)).await {
                return Err(DfsError::new(
                    ErrorCode::Unavailable,
                    format!("{} {OUTLIVED_RECOVERY}", self.name),
                ));
            }
            return Err(guard.give_up(why.clone()));
        }
        let is_related = || {
            state.founding().map(|own| own.id) == hello.founding.as_ref().map(|theirs| theirs.id.clone())
                && !state.fence().is_ok_and(|fence| fence.raft_ids.contains(&hello.raft_id))
        };
        if let Some(after_index) = fork_with(state, &hello).filter(|_| is_related()) {
            let had = self.others.of(hello.raft_id).and_then(|had| had.committed);
            let spans = hello.lineage.as_ref().map_or(&[][..], |lineage| &lineage.spans);
            match guard.log.bounds().vote.filter(|_| hello.caller_is_no_member) {
                // It had this history, and went back to a group from before this member. See `note_own_rollback`.
                Some(vote) if had.is_some_and(|had| had.index > after_index) => {
                    self.peers.peer(hello.raft_id).acknowledge(vote, had);
                    self.claim(name, true).await;
                }
                // It was recovered from a state that did not know this member, so no operator has given this member up.
                Some(_) if skipped(spans).any(|gap| gap.end > after_index) => {
                    self.claim(name, self.leads.load(Ordering::Relaxed)).await;
                }
                // It has a raft id that this group does not know. It takes a claim only if its history is from before this member
                // joined, and its next response tells.
                Some(_) if had.is_none() && !self.rivals.claims(name) => {
                    _ = self.rivals.set_claim(name, true)
                }
                Some(_) if had.is_none() && hello.went_back => self.claim(name, true).await,
                _ => self.record_fork(address, &hello, after_index).await,
            }
            return Ok(Greeting { hello, is_forked: true });
        }
        // A raft id that a recovery has left behind, and that asks none of this group.
        let is_fenced = state.fence().is_ok_and(|fence| fence.raft_ids.contains(&hello.raft_id));
        self.rivals
            .set_claim(name, is_fenced && hello.caller_is_no_member && fork_with(state, &hello).is_some());
        guard.forget_forks(|member| member == name).await;
        if let Some(lineage) = hello.lineage.as_ref().filter(|_| is_related()) {
            guard.look_for_stale_tail(name, &lineage.spans).await;
        }
        if let Some(acknowledged) = Acknowledged::from_bytes(&hello.mark) {
            self.others.learn(hello.raft_id, &acknowledged);
        }
        match (went_back, loss) {
            (Some(why), _)
                if is_covered(&self.extent(), &hello) && (is_related() || state.founding().is_none()) =>
            {
                return Err(guard.give_up_after_rollback(&why));
            }
            (None, Some(why)) => {
                tracing::error!(
                    why,
                    "this member went back in time: it votes no more, and keeps its data until another has it"
                );
                guard.note_went_back(why).await;
            }
            _ => {}
        }
        Ok(Greeting { hello, is_forked: false })
    }

    /// The member has less than this group, which goes on without it (`rivals.rs`).
    async fn claim(&self, name: &str, is_claimed: bool) {
        self.rollback_guard.forget_forks(|member| member == name).await;
        if self.rivals.set_claim(name, is_claimed) && is_claimed {
            tracing::error!(
                member = name,
                "this member runs on older metadata than the others, which go on without it"
            );
        }
    }

    /// The members of another group that claim this server now, without those that an operator has given up.
    pub fn outlived_by(&self) -> Vec<String> {
        let mut callers = self.rivals.callers();
        callers.retain(|name| !self.rollback_guard.evidence.unknown_members.is_given_up(name));
        callers
    }

    /// An operator who recovers agrees to drop what the others have then, and not what they acknowledge later. With such a write,
    /// a fenced member stops serving and keeps its data. `start` is the first entry of the recovered group.
    async fn outlived_recovery(&self, hello: &v1::HelloResponse, start: Option<LogId>) -> bool {
        let guard = &self.rollback_guard;
        if guard.evidence.went_back().as_deref() == Some(OUTLIVED_RECOVERY) {
            return true;
        }
        let Some((index, start)) = fork_with(&self.keys.state, hello).zip(start) else { return false };
        if !has_write_since_recovery(guard, index, start.index).await {
            return false;
        }
        let writes = writes_after(guard, index).await;
        tracing::error!(
            ?writes,
            "this member took writes that the recovered cluster lacks: it keeps its data, and serves no more"
        );
        guard.note_went_back(OUTLIVED_RECOVERY.to_owned()).await;
        true
    }

    async fn record_fork(&self, address: &str, hello: &v1::HelloResponse, after_index: u64) {
        let (guard, member) = (&self.rollback_guard, &hello.name);
        let fork = |writes| v1::Fork { member: member.clone(), after_index, writes: Some(writes) };
        let known = guard.evidence.fork_with(member).filter(|known| known.after_index == after_index);
        let known = match known.and_then(|known| known.writes) {
            Some(writes) => writes,
            None => {
                tracing::error!(
                    member,
                    after_index,
                    "this member has applied entries that the other lacks, and the reverse: disks went back in time. Both keep \
                     their data, and no write is taken. `dfsctl cluster recover` shows the way out"
                );
                let unknown = v1::ForkWrites { incomplete: true, ..Default::default() };
                guard.note_fork(fork(unknown.clone())).await;
                unknown
            }
        };
        if known.changed_index != hello.changed_index
            && let Some(mut writes) = self.ask_for_writes(member, address, after_index).await
        {
            if writes.incomplete && writes.count < known.count {
                // Its log was purged since.
                (writes.count, writes.listed) = (known.count, known.listed);
            }
            guard.note_fork(fork(writes)).await;
        }
    }

    pub fn extent(&self) -> Extent {
        let applied = applied_index(self.keys.state.lineage.lock().spans());
        Extent { last: self.rollback_guard.last_that_counts(), applied, raft_id: self.raft_id }
    }

    /// Refuses a leader that lacks what this member has applied. Its `lineage` shows that only when it has applied something of
    /// its own, so its entries are checked too.
    pub fn admit_leader(&self, lineage: Option<&v1::Lineage>, request: &AppendRequest) -> Result<(), Status> {
        let state = &self.keys.state;
        // A replaced leader may have other entries, and must hear of the higher vote.
        let is_followed =
            self.rollback_guard.log.bounds().vote.is_none_or(|vote| vote.leader_id <= request.vote.leader_id);
        let own = state.lineage.lock().clone();
        if lineage.is_some_and(|lineage| !own.is_comparable(lineage)) {
            return Err(Status::failed_precondition("this member needs the whole lineage of the leader"));
        }
        let theirs = lineage.map_or(&[][..], |lineage| &lineage.spans);
        let is_contradicted = is_followed && own.is_contradicted_by(request.prev_log_id, &request.entries);
        let has_stale_tail =
            self.rollback_guard.stale_tail.is_in_log_of(request.vote.leader_id, is_contradicted);
        let is_forked = fork_point(own.spans(), theirs).is_some() || (is_followed && has_stale_tail);
        if is_forked && !is_superseded(own.spans(), state.founding().as_ref(), theirs) {
            return Err(Status::failed_precondition(
                "this member has applied entries that the leader lacks, and keeps them",
            ));
        }
        Ok(())
    }

    /// A member that went back to when it was alone elects itself, and asks no other. It finds out from another leader,
    /// which shows that it has `acknowledged` an entry of the other side. Then it stops serving. It keeps its data if a user has written
    /// since.
    pub fn note_own_rollback(&self, leader: Option<&v1::Lineage>, acknowledged: Option<LogId>) {
        let Some((leader, had)) = leader.filter(|leader| !leader.partial).zip(acknowledged) else { return };
        let after_index = fork_point(self.keys.state.lineage.lock().spans(), &leader.spans);
        if let Some(index) = after_index.filter(|index| had.index > *index) {
            // The leader may drop its call, and its later calls are refused before they get here.
            let why = format!("it had {had} of a group that goes on without it");
            tokio::spawn(give_way(self.rollback_guard.clone(), index, why));
        }
    }

    /// Refuses a candidate that lacks what this member has applied, and that Raft would take for up to date.
    pub fn admit_candidate(&self, name: &str, request: &VoteRequest) -> Result<(), Status> {
        if self.extent().is_passed_over_by(request.last_log_id)
            || self.rollback_guard.evidence.fork_with(name).is_some()
        {
            return Err(Status::failed_precondition(
                "this member has applied entries that the candidate lacks",
            ));
        }
        Ok(())
    }
}

/// Stops serving, and gives the data up unless a user has written after `index`.
async fn give_way(guard: RollbackGuard, index: u64, why: String) {
    // From here on no write is acknowledged (`Consensus::propose`), so the log has all that were.
    guard.note_went_back(why.clone()).await;
    // Writes are counted among the applied entries, and a tick may be under way.
    let (end, mut progress) = (guard.log.bounds().last.next_index(), guard.progress.clone());
    let applied = progress.wait_for(|now| now.applied.next_index() >= end);
    let is_applied = timeout(LAST_ENTRIES_APPLY_WITHIN, applied).await.is_ok_and(|seen| seen.is_ok());
    let writes = writes_after(&guard, index).await;
    tracing::error!(why, ?writes, "this member went back in time, and serves no more");
    if is_applied && writes.count == 0 && !writes.incomplete {
        guard.give_up_after_rollback(&why);
    }
}
