//! Handing the lead over: before a leader leaves, so that a restart costs no election timeout, and when it cannot do
//! its work (`stuck.rs`) or has the slowest disk (`avoid_lead.rs`).
//!
//! Members of release 0.9 do not know openraft's own transfer. So the leader stops proposing, waits until a voter has its whole log, and
//! asks that voter (`TakeOver`) to stand for election at once.
//!
//! The other members would refuse their vote until the lease of the old leader has run out. So the candidate's
//! requests carry the vote of the leader that asked it. A member that follows this leader, and has no entry that the
//! candidate lacks, tells openraft that the lease does not count. Then openraft decides
//! about the vote by its own rules. Nothing here grants a vote, so the log does not depend on it: an order that is
//! late, forged by a member, or meant for another term costs an election at most. `lease.rs` says what it means for reads.
//!
//! All of it takes at most [`HAND_OFF_MS`]. If that is not enough, the members elect a leader as usual.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::HAND_OFF_MS;
use dfs_types::{DfsError, ErrorCode};
use openraft::{LogIdOptionExt, ServerState};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Request;

use crate::network::peers::Peers;
use crate::types::{LogId, Node, Raft, RaftMetrics, Vote, VoteRequest, encode};

/// How long the one that was asked may take to lead.
const TAKE_OVER_LIMIT: Duration = Duration::from_millis(HAND_OFF_MS / 3);

/// Whether this member is giving the lead away. It then proposes nothing and stands for no election.
#[derive(Clone, Default)]
pub struct Leaving {
    reasons: Arc<AtomicU8>,
    /// The last vote under which this member has asked another one to take over.
    handed_off: Arc<Mutex<Option<Vote>>>,
}

/// It leaves.
pub const FOR_GOOD: u8 = 1;
/// It stays, and another member shall lead.
const FOR_NOW: u8 = 2;
/// The same, and nobody could be asked to take over. So it lets the others hear nothing, and they elect one.
const SILENT: u8 = 4;

impl Leaving {
    pub fn is_set(&self) -> bool {
        self.reasons.load(Ordering::Acquire) != 0
    }

    /// Whether it must not even ask the others if it still leads.
    pub fn is_silent(&self) -> bool {
        self.reasons.load(Ordering::Acquire) & SILENT != 0
    }

    pub fn set(&self, what: u8) {
        self.reasons.fetch_or(what, Ordering::AcqRel);
    }

    pub fn end(&self, what: u8) {
        self.reasons.fetch_and(!what, Ordering::AcqRel);
    }

    /// Ends the lease for reads (`lease.rs`) for the rest of this term. It comes before the order is sent.
    pub fn hands_off(&self, vote: Vote) {
        let mut last = self.handed_off.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|last| last < vote) {
            *last = Some(vote);
        }
    }

    pub fn has_handed_off(&self, vote: Vote) -> bool {
        *self.handed_off.lock().unwrap_or_else(PoisonError::into_inner) == Some(vote)
    }
}

/// The vote of the leader that asked this member to take over, while this member tries to.
#[derive(Clone, Default)]
pub struct Order(Arc<Mutex<Option<Vote>>>);

impl Order {
    fn replace(&self, order: Option<Vote>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = order;
    }

    /// What a vote request carries of it. None if no leader asked this member to stand for election.
    pub fn for_request(&self, request: &VoteRequest) -> Option<Vote> {
        let order = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        order.filter(|order| request.vote.leader_id.term == order.leader_id.term + 1)
    }
}

/// Which voters may take over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Heirs {
    /// Those that have the whole log.
    Complete,
    /// All, first those that have most of it. What they lack was never committed.
    Any,
}

/// The side of a leader that leaves. Returns false if the others have to elect a leader, and true if another member
/// leads already or there is no other.
pub async fn give(raft: &Raft, peers: &Peers, leaving: &Leaving) -> bool {
    leaving.set(FOR_GOOD);
    raft.runtime_config().elect(false);
    hand_over(raft, peers, leaving, Heirs::Complete).await
}

/// The side of a leader that stays a member. Returns whether another member leads now.
pub async fn pass_on(raft: &Raft, peers: &Peers, leaving: &Leaving) -> bool {
    if leaving.is_set() {
        return false;
    }
    leaving.set(FOR_NOW);
    let passed = hand_over(raft, peers, leaving, Heirs::Any).await || fall_silent(raft, leaving).await;
    leaving.end(FOR_NOW);
    passed
}

/// The same for a leader that can go on: only a voter with the whole log takes over, and no election is forced.
pub async fn offer(raft: &Raft, peers: &Peers, leaving: &Leaving) -> bool {
    if leaving.is_set() {
        return false;
    }
    leaving.set(FOR_NOW);
    let passed = hand_over(raft, peers, leaving, Heirs::Complete).await;
    leaving.end(FOR_NOW);
    passed
}

/// Sends no heartbeats until the others have elected a leader, at most for a lease and an election timeout.
pub async fn fall_silent(raft: &Raft, leaving: &Leaving) -> bool {
    let silence = Duration::from_millis(2 * raft.config().election_timeout_max);
    leaving.set(SILENT);
    raft.runtime_config().heartbeat(false);
    let mut metrics = raft.metrics();
    let replaced = timeout(silence, metrics.wait_for(|now| now.state != ServerState::Leader)).await;
    raft.runtime_config().heartbeat(true);
    leaving.end(SILENT);
    matches!(replaced, Ok(Ok(_)))
}

async fn hand_over(raft: &Raft, peers: &Peers, leaving: &Leaving, heirs: Heirs) -> bool {
    let deadline = Instant::now() + Duration::from_millis(HAND_OFF_MS);
    let mut asked = Vec::new();
    loop {
        let now = raft.metrics().borrow().clone();
        if now.state != ServerState::Leader {
            return true;
        }
        let voters = || now.membership_config.membership().voter_ids();
        if voters().all(|id| id == now.id) {
            return true;
        }
        if heirs == Heirs::Any && voters().all(|id| id == now.id || asked.contains(&id)) {
            return false;
        }
        // Nothing new is proposed, so each voter that answers will soon have everything.
        let mut metrics = raft.metrics();
        let ready = metrics
            .wait_for(|now| now.state != ServerState::Leader || successor(now, &asked, heirs).is_some());
        let now = match timeout_at(deadline, ready).await {
            Ok(Ok(now)) => now,
            Ok(Err(_)) | Err(_) => return false,
        };
        let Some((target, node)) = successor(&now, &asked, heirs) else { continue };
        asked.push(target);
        if heirs == Heirs::Any {
            // Nothing may get through on the old connection.
            peers.renew(&node.name, &node.address);
        }
        leaving.hands_off(now.vote);
        match ask(peers, &now, target, &node).await {
            Ok(()) => {
                let mut metrics = raft.metrics();
                let followed =
                    metrics.wait_for(|now| now.current_leader.is_some_and(|leader| leader != now.id));
                if matches!(timeout_at(deadline, followed).await, Ok(Ok(_))) {
                    tracing::info!(member = node.name, "the lead was handed over");
                    return true;
                }
            }
            Err(error) => {
                tracing::warn!(member = node.name, %error, "this member does not take over the lead")
            }
        }
    }
}

/// The voter to ask next: of those that were not asked yet the one with most of the log, and the lowest id.
fn successor(metrics: &RaftMetrics, asked: &[u64], heirs: Heirs) -> Option<(u64, Node)> {
    let membership = metrics.membership_config.membership();
    let replication = metrics.replication.as_ref()?;
    let has = |id: &u64| replication.get(id).cloned().flatten().index();
    let suits = |id: &u64| {
        let complete = has(id) == metrics.last_log_index;
        *id != metrics.id && !asked.contains(id) && (complete || heirs == Heirs::Any)
    };
    let id = membership.voter_ids().filter(suits).max_by_key(|id| (has(id), Reverse(*id)))?;
    Some((id, membership.get_node(&id)?.clone()))
}

async fn ask(peers: &Peers, metrics: &RaftMetrics, target: u64, node: &Node) -> Result<(), DfsError> {
    let failed = |why: String| DfsError::new(ErrorCode::Unavailable, why);
    let target_raft_id = target.to_be_bytes().to_vec().into();
    let message =
        v1::RaftMessage { target_raft_id, payload: encode(&metrics.vote).into(), ..Default::default() };
    let mut client = peers.client(&node.name, &node.address)?;
    match timeout(TAKE_OVER_LIMIT, client.take_over(Request::new(message))).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(failed(status.message().to_owned())),
        Err(_) => Err(failed("no answer in time".into())),
    }
}

/// The side of the member that is asked: it stands for election, because the leader with the vote `of` asked it to.
///
/// # Errors
/// `failed_precondition` if this member follows another leader; `unavailable` if it was not elected.
pub async fn take(raft: &Raft, order: &Order, followed: Option<Vote>, of: Vote) -> Result<(), DfsError> {
    if !of.committed || followed != Some(of) {
        return Err(DfsError::new(ErrorCode::FailedPrecondition, "this member follows another leader"));
    }
    order.replace(Some(of));
    let elected = async {
        raft.trigger().elect(false).await.map_err(|error| error.to_string())?;
        let mut metrics = raft.metrics();
        metrics.wait_for(|now| now.state == ServerState::Leader).await.map_err(|error| error.to_string())?;
        Ok::<(), String>(())
    };
    let outcome = timeout(TAKE_OVER_LIMIT, elected).await;
    order.replace(None);
    let failed = |why: String| Err(DfsError::new(ErrorCode::Unavailable, why));
    match outcome {
        Ok(Ok(())) => Ok(()),
        Ok(Err(why)) => failed(why),
        Err(_) => failed("not elected in time".into()),
    }
}

/// The side of a member that is asked for its vote. Answers whether the leader that this member follows asked the
/// candidate to take over, and whether the candidate has every entry that this member has.
pub fn ends_lease(
    handed_by: Option<Vote>,
    followed: Option<Vote>,
    last: Option<LogId>,
    request: &VoteRequest,
) -> bool {
    let Some(of) = handed_by else { return false };
    followed == Some(of)
        && of.committed
        && !request.vote.committed
        && request.vote.leader_id.term == of.leader_id.term + 1
        && request.last_log_id >= last
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_order_of_the_followed_leader_ends_its_lease() {
        let log = |term, index| Some(crate::types::log_id(term, 1, index));
        let (leader, followed) = (Vote::new_committed(4, 1), Some(Vote::new_committed(4, 1)));
        let request = VoteRequest::new(Vote::new(5, 2), log(4, 9));
        let ends =
            |of: &Vote, followed, last, request: &VoteRequest| ends_lease(Some(*of), followed, last, request);
        assert!(ends(&leader, followed, log(4, 9), &request));
        assert!(ends(&leader, followed, log(4, 8), &request));
        // The candidate lacks an entry. This member follows another leader by now. The order is of another term, or of
        // a candidate. The request is for another term than the ordered one. There is no order.
        assert!(!ends(&leader, followed, log(4, 10), &request));
        assert!(!ends(&leader, Some(Vote::new_committed(4, 3)), log(4, 9), &request));
        assert!(!ends(&leader, Some(Vote::new(5, 2)), log(4, 9), &request));
        assert!(!ends(&Vote::new_committed(3, 1), followed, log(4, 9), &request));
        let candidate = Vote::new(4, 1);
        assert!(!ends(&candidate, Some(candidate), log(4, 9), &request));
        let later = VoteRequest { vote: Vote::new(6, 2), ..request.clone() };
        assert!(!ends(&leader, followed, log(4, 9), &later));
        let odd = VoteRequest { vote: Vote::new_committed(5, 2), ..request.clone() };
        assert!(!ends(&leader, followed, log(4, 9), &odd));
        assert!(!ends_lease(None, followed, log(4, 9), &request));
    }

    #[test]
    fn an_order_is_passed_on_only_in_its_own_term() {
        let order = Order::default();
        let request = |term| VoteRequest::new(Vote::new(term, 2), None);
        assert_eq!(order.for_request(&request(5)), None);
        order.replace(Some(Vote::new_committed(4, 1)));
        assert_eq!(order.for_request(&request(5)), Some(Vote::new_committed(4, 1)));
        assert_eq!(order.for_request(&request(6)), None);
        order.replace(None);
        assert_eq!(order.for_request(&request(5)), None);
    }
}
