//! The opt-in leader lease: for a while after a quorum has promised to elect no other leader, reads need no ReadIndex round.
//!
//! The promise is openraft's. A follower that has accepted an AppendEntries neither votes nor stands for election until its
//! longest election timeout has passed, and a restart begins that time anew. The leader trusts half of it, counted from before
//! it asked. So clocks may drift, but a hypervisor that freezes all clocks of the leader's machine defeats the lease.
//!
//! A hand-off (`members/hand_off.rs`) breaks the promise on purpose. So the leader uses no lease in a term in which it has
//! asked a voter to take over, and a follower promises nothing while it acts on such an order.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard};

use crate::members::hand_off::Leaving;
use crate::types::{LogId, Raft, Vote};

/// What a lease is good for. Other voters have promised nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseScope {
    pub vote: Vote,
    /// The entry with the members.
    pub membership: Option<LogId>,
}

/// The leader's side. Owner: the task of `reader.rs`.
pub struct LeaderLease {
    leaving: Leaving,
    /// Until which [`uptime`].
    held: Option<(LeaseScope, Duration)>,
}

impl LeaderLease {
    pub fn new(leaving: Leaving) -> Self {
        Self { leaving, held: None }
    }

    /// `now` must be later than the moment at which the scope and the commit index were read.
    pub fn holds(&self, scope: LeaseScope, now: Duration) -> bool {
        self.held.is_some_and(|(held, until)| held == scope && now < until)
            && !self.leaving.has_handed_off(scope.vote)
    }

    /// A quorum that was asked at `asked` has promised at least this time.
    pub fn renew(&mut self, scope: LeaseScope, asked: Duration, promised: Duration) {
        self.held = Some((scope, asked + promised / 2));
    }
}

/// A clock that is never set, and goes on while the machine is suspended.
pub fn uptime() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    // On macOS and the BSDs this one counts the time of a suspension.
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let now = rustix::time::clock_gettime(clock);
    Duration::new(now.tv_sec.unsigned_abs(), now.tv_nsec as u32)
}

/// The follower's side.
#[derive(Clone, Default)]
pub struct LeasePromises {
    hand_offs: Arc<RwLock<()>>,
}

impl LeasePromises {
    /// No promise is given while this is held. Take it before checking whose order a hand-off is. Otherwise a member that is
    /// paused after the check could carry out the order of one leader after it has given its promise to the next.
    pub async fn suspend(&self) -> RwLockReadGuard<'_, ()> {
        self.hand_offs.read().await
    }

    /// Milliseconds for which this member votes for no other leader. Call it after openraft has accepted an AppendEntries of
    /// this one.
    pub async fn promise(&self, raft: &Raft, leader: Vote) -> u64 {
        if self.hand_offs.try_write().is_err() {
            return 0;
        }
        // A hand-off that has ended since then has changed the vote.
        match raft.with_raft_state(move |state| *state.vote_ref() == leader).await {
            Ok(true) => raft.config().election_timeout_max,
            Ok(false) | Err(_) => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_with_half_the_promise_its_term_its_members_or_a_hand_off() {
        let ms = Duration::from_millis;
        let scope = |term, index| LeaseScope {
            vote: Vote::new_committed(term, 1),
            membership: Some(crate::types::log_id(1, 1, index)),
        };
        let leaving = Leaving::default();
        let mut lease = LeaderLease::new(leaving.clone());
        assert!(!lease.holds(scope(4, 1), ms(0)));
        lease.renew(scope(4, 1), ms(100), ms(2000));
        assert!(lease.holds(scope(4, 1), ms(1099)));
        assert!(!lease.holds(scope(4, 1), ms(1100)));
        assert!(!lease.holds(scope(5, 1), ms(200)));
        assert!(!lease.holds(scope(4, 2), ms(200)));

        leaving.hands_off(scope(4, 1).vote);
        lease.renew(scope(4, 1), ms(300), ms(2000));
        assert!(!lease.holds(scope(4, 1), ms(400)), "the order may still be on its way");
        lease.renew(scope(6, 1), ms(500), ms(2000));
        assert!(lease.holds(scope(6, 1), ms(600)));

        lease.renew(scope(6, 1), ms(700), Duration::ZERO);
        assert!(!lease.holds(scope(6, 1), ms(700)), "a member of an older release promises nothing");
    }
}
