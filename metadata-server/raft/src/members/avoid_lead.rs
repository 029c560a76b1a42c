//! A member on a slower disk than the others hands the lead over whenever they can commit without it. It still votes and stands
//! for election, so the group stays as available as without this.
//!
//! Only one member of a group may do so: two would pass the lead to each other.

use std::time::Duration;

use openraft::ServerState;
use tokio::time::sleep;

use super::elections::{answering, is_majority};
use super::hand_off::{self, Leaving};
use super::stuck::takes_entries;
use crate::network::hello::Greeter;
use crate::network::peers::Peers;
use crate::types::Raft;

const POLL: Duration = Duration::from_secs(1);
/// After an attempt that has failed, during which no write was proposed.
const BACKOFF: Duration = Duration::from_secs(60);

pub async fn watch(raft: Raft, greeter: Greeter, peers: Peers, leaving: Leaving) {
    loop {
        sleep(POLL).await;
        let now = raft.metrics().borrow().clone();
        // The snapshot for a learner would begin again.
        let has_learner = now.membership_config.membership().non_write_voter_ids().next().is_some();
        if now.state != ServerState::Leader || has_learner {
            continue;
        }
        let purged = now.purged;
        let able = answering(&now, &greeter, move |answer| takes_entries(answer, purged)).await;
        if is_majority(&now, &able) && !hand_off::offer(&raft, &peers, &leaving).await {
            sleep(BACKOFF).await;
        }
    }
}
