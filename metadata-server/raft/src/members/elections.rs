//! Decides whether this member may stand for election. Otherwise a member that hears no leader would raise its term
//! again and again, and would unseat a working leader when it comes back. Members of release 0.9 lack openraft's pre-vote.
//!
//! So the member first asks the voters (Hello). It may stand only while a majority, itself included, answers and
//! hears no leader either. An isolated member keeps its term, and a member that only cannot reach the leader leaves
//! it alone. The member begins to ask one election timeout after it last heard the leader. openraft waits longer than
//! that, so a new leader is found as fast as without this. Safety does not depend on it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use futures::future::join_all;
use openraft::ServerState;
use tokio::time::{Instant, sleep};

use super::hand_off::Leaving;
use super::rollback_guard::Extent;
use crate::handle::millis_since_quorum;
use crate::network::hello::Greeter;
use crate::types::{Raft, RaftMetrics};

/// When the leader was last heard, shared with the service.
#[derive(Clone, Default)]
pub struct Heard(Arc<Mutex<Option<Instant>>>);

impl Heard {
    pub fn now(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// How long it will still be [`Self::within`] this time.
    fn left_of(&self, time: Duration) -> Duration {
        let heard = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        heard.map_or(Duration::ZERO, |heard| time.saturating_sub(heard.elapsed()))
    }

    pub fn within(&self, time: Duration) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|heard| heard.elapsed() < time)
    }
}

/// Whether this member knows of a working leader: what it answers to others who ask.
pub fn leader_is_well(metrics: &RaftMetrics, heard: &Heard, election_min: Duration) -> bool {
    match metrics.state {
        ServerState::Leader => {
            millis_since_quorum(metrics).is_some_and(|ms| Duration::from_millis(ms) < election_min)
        }
        _ => metrics.current_leader.is_some() && heard.within(election_min),
    }
}

pub async fn gate(
    raft: Raft,
    heard: Heard,
    greeter: Greeter,
    leaving: Leaving,
    heartbeat: Duration,
    election_min: Duration,
) {
    let metrics = raft.metrics();
    let mut is_open = false;
    loop {
        let now = metrics.borrow().clone();
        let (may, pause) = if now.state == ServerState::Leader {
            (false, election_min / 2)
        } else if leader_is_well(&now, &heard, election_min) {
            (false, heard.left_of(election_min))
        } else {
            let agrees = majority_agrees(&now, &greeter).await;
            (agrees && !leaving.is_set() && greeter.rollback_guard.is_clear(), heartbeat)
        };
        // Each call wakes openraft's core.
        if may || is_open {
            raft.runtime_config().elect(may);
        }
        is_open = may;
        sleep(pause).await;
    }
}

async fn majority_agrees(metrics: &RaftMetrics, greeter: &Greeter) -> bool {
    let applied = AtomicU64::new(0);
    let agrees = |answer: &v1::HelloResponse| {
        applied.fetch_max(Extent::of(answer).applied, Ordering::Relaxed);
        answer.leader.is_empty()
    };
    let mut agree = answering(metrics, greeter, agrees).await;
    agree.push(metrics.id);
    // A log that lacks a committed entry wins only with votes of members that went back in time, and then it would fork.
    let last = greeter.rollback_guard.last_that_counts();
    is_majority(metrics, &agree) && applied.into_inner() <= last.map_or(0, |last| last.index)
}

/// The other voters that answer Hello, under the raft id they are known by, in a way that counts.
pub async fn answering(
    metrics: &RaftMetrics,
    greeter: &Greeter,
    counts: impl Fn(&v1::HelloResponse) -> bool + Copy,
) -> Vec<u64> {
    let membership = metrics.membership_config.membership();
    let asked = membership.voter_ids().filter(|id| *id != metrics.id).filter_map(|id| {
        let node = membership.get_node(&id)?.clone();
        Some(async move {
            let answer = greeter.hello(&node.name, &node.address).await.ok()?;
            (answer.raft_id == id && counts(&answer)).then_some(id)
        })
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Whether these are a majority of the voters, of each configuration if there are two.
pub fn is_majority(metrics: &RaftMetrics, these: &[u64]) -> bool {
    is_quorum(metrics.membership_config.membership().get_joint_config(), these)
}

/// Whether these are a majority in each set of voters. There are two sets while the members change.
pub fn is_quorum(configs: &[BTreeSet<u64>], these: &[u64]) -> bool {
    !configs.is_empty()
        && configs.iter().all(|voters| {
            let count = voters.iter().filter(|id| these.contains(id)).count();
            count * 2 > voters.len()
        })
}
