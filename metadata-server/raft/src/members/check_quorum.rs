//! Check-quorum: a leader that has lost its quorum stops renewing the leases of the followers that it still reaches.
//!
//! With four or more voters, such a follower may be the one that the others need for a majority, and it refuses its vote
//! as long as it hears a leader. Nothing could be committed then, and no leader elected.
//! openraft's own check-quorum would also silence a leader that reaches nobody, and so delay it when the others come back.
//!
//! The leader does not step down, because it cannot know whether the others can do better. It falls silent long enough for an
//! election, and goes on if there was none. Safety does not depend on it.
//!
//! Owner: [`watch`], one task per member.

use std::time::Duration;

use openraft::ServerState;
use tokio::time::{Instant, sleep};

use super::elections::{answering, is_majority};
use super::hand_off::{self, Leaving};
use crate::handle::millis_since_quorum;
use crate::network::hello::Greeter;
use crate::types::Raft;

const POLL: Duration = Duration::from_millis(250);

pub async fn watch(raft: Raft, greeter: Greeter, leaving: Leaving) {
    let lease_ms = raft.config().election_timeout_max;
    // Counted from the end of the lease, and between two silences.
    let patience = Duration::from_millis(2 * lease_ms);
    let mut since = Instant::now();
    loop {
        sleep(POLL).await;
        let now = raft.metrics().borrow().clone();
        let has_quorum = millis_since_quorum(&now).is_some_and(|millis| millis < lease_ms);
        if now.state != ServerState::Leader || has_quorum || leaving.is_set() {
            since = Instant::now();
        }
        if since.elapsed() < patience {
            continue;
        }
        let mut reached = answering(&now, &greeter, |_| true).await;
        reached.push(now.id);
        // A leader that reaches no voter holds no lease. One that reaches a majority only waits for slow members.
        if reached.len() > 1 && !is_majority(&now, &reached) {
            tracing::warn!(
                reached = reached.len(),
                "this member leads and reaches no majority: it sends no heartbeats for a while, so that the others can elect a leader"
            );
            hand_off::fall_silent(&raft, &leaving).await;
        }
        since = Instant::now();
    }
}
