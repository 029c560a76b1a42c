//! ReadIndex with a minimal quorum: confirms that this server still leads, and asks no more followers than that needs.
//!
//! openraft sends a heartbeat to every voter for each round of reads, and each follower spends about as much on it as the
//! leader. Any quorum proves the same, so a round sends that heartbeat only to the followers that answered first last time.
//! The others are asked when one of these fails or is late. Only responses to the round's own requests count, so no clock
//! decides whether a read is linearizable, unless the operator has chosen a lease (`lease.rs`).
//!
//! Whatever is unusual is left to openraft's own round: a leader that has committed nothing in its term, a higher vote, no
//! quorum.
//!
//! Owner: the task of `reader.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};

use crate::lead::{Lead, LeadCache};
use crate::lease::{LeaderLease, LeaseScope, uptime};
use crate::members::elections::is_quorum;
use crate::network::append::Follower;
use crate::network::peers::Peers;
use crate::types::{AppendRequest, AppendResponse, LogId, Node, StoredMembership, Vote};

/// After this time without a quorum, a round asks the other voters too.
const HEDGE_DELAY: Duration = Duration::from_millis(5);
/// So often a round asks all voters at once, to find out which are the fastest now.
const RANK_AGAIN: Duration = Duration::from_secs(1);

pub struct ReadIndex {
    lead: Arc<LeadCache>,
    peers: Peers,
    /// For the response of a follower.
    patience: Duration,
    /// The other members, under this vote and membership. Between two terms a member's `Peer` may have been replaced.
    followers: BTreeMap<u64, Arc<Follower>>,
    scope: Option<LeaseScope>,
    ranking: Ranking,
    lease: Option<LeaderLease>,
}

impl ReadIndex {
    pub fn new(lead: Arc<LeadCache>, peers: Peers, patience: Duration, lease: Option<LeaderLease>) -> Self {
        let (followers, ranking) = (BTreeMap::new(), Ranking::default());
        Self { lead, peers, patience, followers, scope: None, ranking, lease }
    }

    /// What was committed at some moment during this call, after which a quorum still followed this server. None: that could
    /// not be confirmed here.
    pub async fn confirm(&mut self) -> Option<LogId> {
        let Lead { vote, committed, members, .. } = self.lead.get().await?;
        self.peers.announce_commit();
        let (scope, asked) = (LeaseScope { vote, membership: *members.log_id() }, uptime());
        if self.lease.as_ref().is_some_and(|lease| lease.holds(scope, asked)) {
            return Some(committed);
        }
        let me = vote.leader_id.node_id;
        self.update_followers(scope, &members);
        let (followers, patience) = (&self.followers, self.patience);
        let promises = self.lease.as_ref().map(|_| Arc::new(Mutex::new(BTreeMap::<u64, Duration>::new())));
        let ask = |target: u64| {
            let (follower, promises) = (followers.get(&target).cloned(), promises.clone());
            async move {
                let (follows, promised) =
                    heartbeat(follower?, vote, committed, patience, promises.is_some()).await?;
                if let Some(promises) = promises {
                    promises.lock().unwrap_or_else(PoisonError::into_inner).insert(target, promised);
                }
                Some(follows)
            }
        };
        if !self.ranking.gather(me, members.membership().get_joint_config(), ask).await {
            return None;
        }
        if let Some((lease, promises)) = self.lease.as_mut().zip(promises) {
            let promises = promises.lock().unwrap_or_else(PoisonError::into_inner);
            let of_quorum =
                self.ranking.fastest.iter().map(|id| promises.get(id).copied().unwrap_or_default());
            lease.renew(scope, asked, of_quorum.min().unwrap_or_default());
        }
        Some(committed)
    }

    fn update_followers(&mut self, scope: LeaseScope, members: &StoredMembership) {
        if self.scope == Some(scope) {
            return;
        }
        let peers = &self.peers;
        let follower = |target: u64, node: &Node| {
            Arc::new(Follower { peers: peers.clone(), peer: peers.peer(target), target, node: node.clone() })
        };
        let others = members.nodes().filter(|(target, _)| **target != scope.vote.leader_id.node_id);
        self.followers = others.map(|(target, node)| (*target, follower(*target, node))).collect();
        self.scope = Some(scope);
    }
}

/// Whether the follower accepts this vote, and for how long it promises a lease. None: it does not say.
async fn heartbeat(
    follower: Arc<Follower>,
    vote: Vote,
    committed: LogId,
    limit: Duration,
    wants_lease: bool,
) -> Option<(bool, Duration)> {
    let prev_log_id = follower.peer.acknowledged(vote);
    let request = AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: Some(committed) };
    let (response, promised) = follower.heartbeat_for_reads(request, limit, wants_lease).await.ok()?;
    Some((!matches!(response, AppendResponse::HigherVote(_)), promised))
}

/// Which followers are asked first.
#[derive(Default)]
struct Ranking {
    /// Those that made the last quorum.
    fastest: Vec<u64>,
    /// When a round last asked all at once.
    ranked: Option<Instant>,
}

impl Ranking {
    /// Whether a quorum of each of the `configs` accepts the leader `me`. `ask` says whether one follower does, or nothing.
    async fn gather<F>(&mut self, me: u64, configs: &[BTreeSet<u64>], ask: impl Fn(u64) -> F) -> bool
    where
        F: Future<Output = Option<bool>> + Send + 'static,
    {
        let mut rest: Vec<u64> = configs.iter().flatten().copied().filter(|id| *id != me).collect();
        rest.sort_unstable();
        rest.dedup();
        let call = |id: u64| {
            let response = ask(id);
            async move { (id, response.await) }
        };
        // For a moment it has those that are asked first, to see whether they would be enough.
        let mut granted = Vec::with_capacity(1 + rest.len());
        granted.push(me);
        granted.extend(rest.extract_if(.., |id| self.fastest.contains(id)));
        let mut asks_all = !is_quorum(configs, &granted);
        if self.ranked.is_none_or(|at| at.elapsed() >= RANK_AGAIN) {
            (asks_all, self.ranked) = (true, Some(Instant::now()));
        }
        let mut calls: FuturesUnordered<_> = granted.drain(1..).map(call).collect();
        let mut late = std::pin::pin!(sleep(HEDGE_DELAY));
        let is_confirmed = loop {
            if is_quorum(configs, &granted) {
                break true;
            }
            if asks_all {
                calls.extend(rest.drain(..).map(call));
            }
            tokio::select! {
                biased;
                response = calls.next() => match response {
                    Some((id, Some(true))) => granted.push(id),
                    Some((_, None)) => asks_all = true,
                    Some((_, Some(false))) | None => break false,
                },
                () = &mut late, if !asks_all => asks_all = true,
            }
        };
        if !calls.is_empty() {
            // A late response may still show that a follower has lost entries.
            tokio::spawn(calls.count());
        }
        granted.remove(0);
        self.fastest = granted;
        is_confirmed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWS: Option<bool> = Some(true);

    /// A round of the leader 1. Followers, from 2 on, respond after so many milliseconds. Gives the outcome and who was asked.
    async fn round(
        ranking: &mut Ranking,
        configs: &[Vec<u64>],
        followers: &[(u64, Option<bool>)],
    ) -> (bool, Vec<u64>) {
        let asked = Mutex::new(Vec::new());
        let ask = |id: u64| {
            asked.lock().unwrap().push(id);
            let (millis, response) = followers[id as usize - 2];
            async move {
                sleep(Duration::from_millis(millis)).await;
                response
            }
        };
        let configs: Vec<_> = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
        (ranking.gather(1, &configs, ask).await, asked.into_inner().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_fastest_quorum_is_asked() {
        let (mut ranking, five) = (Ranking::default(), [vec![1, 2, 3, 4, 5]]);
        let followers = [(4, FOLLOWS), (1, FOLLOWS), (3, FOLLOWS), (2, FOLLOWS)];
        assert_eq!(round(&mut ranking, &five, &followers).await, (true, vec![2, 3, 4, 5]));
        assert_eq!(round(&mut ranking, &five, &followers).await, (true, vec![3, 5]));
        sleep(RANK_AGAIN).await;
        let followers = [(1, FOLLOWS), (4, FOLLOWS), (3, FOLLOWS), (2, FOLLOWS)];
        assert_eq!(round(&mut ranking, &five, &followers).await, (true, vec![3, 5, 2, 4]));
        assert_eq!(round(&mut ranking, &five, &followers).await, (true, vec![2, 5]));
        assert_eq!(round(&mut ranking, &[vec![1]], &[]).await, (true, vec![]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_fails_or_is_late_is_replaced() {
        for bad in [(1, None), (90, FOLLOWS)] {
            let (mut ranking, three) = (Ranking::default(), [vec![1, 2, 3]]);
            round(&mut ranking, &three, &[(1, FOLLOWS), (2, FOLLOWS)]).await;
            assert_eq!(round(&mut ranking, &three, &[bad, (2, FOLLOWS)]).await, (true, vec![2, 3]));
            assert_eq!(round(&mut ranking, &three, &[bad, (2, FOLLOWS)]).await, (true, vec![3]));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_confirmed_without_a_quorum_of_this_round() {
        let (mut ranking, three) = (Ranking::default(), [vec![1, 2, 3]]);
        for followers in [[(1, None), (2, None)], [(1, Some(false)), (2, FOLLOWS)]] {
            assert!(round(&mut ranking, &three, &[(1, FOLLOWS), (2, FOLLOWS)]).await.0);
            assert!(!round(&mut ranking, &three, &followers).await.0, "{followers:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_of_members_needs_a_quorum_of_the_old_and_of_the_new() {
        let (mut ranking, joint) = (Ranking::default(), [vec![1, 2, 3], vec![3, 4, 5]]);
        let followers = [(1, FOLLOWS), (2, None), (3, FOLLOWS), (4, None)];
        assert!(round(&mut ranking, &joint[..1], &followers).await.0);
        assert_eq!(round(&mut ranking, &joint, &followers).await, (false, vec![2, 3, 4, 5]));
        let followers = [(1, FOLLOWS), (2, None), (3, FOLLOWS), (4, FOLLOWS)];
        assert!(round(&mut ranking, &joint, &followers).await.0);
    }
}
