//! What happens when a member finds out while it runs that its own databases are damaged.
//!
//! Other parts of them may be damaged too, so the member gives its data up, and gets everything from the others when it is
//! added again. But they may need its vote. Another one may find damage in the same second, or may lack the last committed
//! entries. So the member does not decide that alone, and the log puts everything into one order:
//!
//! 1. The member says in each Hello that it is damaged. If it leads and another one could do that better, it passes the lead on.
//! 2. The leader makes a learner of it ([`Membership::remove_damaged_voter`]), if a majority without it answers and has the
//!    whole log.
//! 3. When the member reads in its log that it votes no more, and that this is committed, it gives its data up ([`give_up`]).
//!
//! A change of the members has two entries, and the leader writes the last one only when the first one is committed. That
//! needed a majority of those that go on voting. So these have every committed entry, and none needs this member. The next
//! damaged member can only be taken out of those that are left then.
//!
//! Until then it stays, also after a restart, and it votes and keeps the log, also if its state cannot take an entry
//! (`StateStore::apply`). A leader of an older release does not know what to do with such a Hello, so the member waits for
//! another leader.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_proto::v1;
use openraft::{ChangeMembers, LogIdOptionExt, ServerState};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::elections::{answering, is_majority};
use super::hand_off::{self, Leaving};
use super::membership::Membership;
use super::stuck::takes_entries;
use crate::network::hello::Greeter;
use crate::network::peers::Peers;
use crate::storage::open::{mark_damaged, mark_lost};
use crate::types::{Raft, RaftMetrics};

/// How often a damaged member says Hello to the others until it votes no more.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// Time between two attempts to pass the lead on. Nothing is written during one.
const PAUSE: Duration = Duration::from_secs(10);
/// Time between two log lines that say that this member stays.
const SAY_AGAIN: Duration = Duration::from_secs(30);
/// Within this time the others must have what the leader has now.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// The side of the damaged member. Waits until damage is found, and then until the others need this member no more. Then it
/// marks the data as lost, and `lost` gets the reason.
pub async fn give_up(
    mut found: watch::Receiver<Option<String>>,
    raft: Raft,
    greeter: Greeter,
    peers: Peers,
    leaving: Leaving,
    data_dir: PathBuf,
    lost: watch::Sender<Option<String>>,
) {
    let Ok(why) = found.wait_for(Option::is_some).await.map(|why| why.clone().unwrap_or_default()) else {
        return;
    };
    // The others may go on without this member from now on. So it must not forget the damage if it is started again.
    if let Err(error) = mark_damaged(&data_dir, greeter.raft_id, &why) {
        tracing::error!(%error, "cannot write down that the databases are damaged");
    }
    let mut metrics = raft.metrics();
    let mut not_before = Instant::now();
    let mut said: Option<Instant> = None;
    loop {
        let now = metrics.borrow_and_update().clone();
        // Two damaged members would hand the lead to and fro, and a snapshot would never arrive.
        let (purged, stands_still) = (now.purged, greeter.keys.state.stands_still());
        let does_better = move |answer: &v1::HelloResponse| {
            takes_entries(answer, purged) && (stands_still || !answer.damaged)
        };
        let others = answering(&now, &greeter, does_better).await;
        if now.state == ServerState::Leader && !others.is_empty() && Instant::now() >= not_before {
            hand_off::pass_on(&raft, &peers, &leaving).await;
            not_before = Instant::now() + PAUSE;
            continue;
        }
        match timeout(ASK_AGAIN, metrics.wait_for(votes_no_more)).await {
            Ok(Ok(_)) => break,
            // Raft has stopped. The next start goes on with this.
            Ok(Err(_)) => return,
            // It was removed, so nobody sends it the log any more.
            Err(_) if greeter.taken_out.load(Ordering::Relaxed) => break,
            Err(_) => {}
        }
        // Raft says who the voters are a moment after it has started.
        let voters = now.membership_config.membership().voter_ids().count();
        if voters > 0 && said.is_none_or(|at| at.elapsed() > SAY_AGAIN) {
            if voters == 1 {
                tracing::error!(
                    why,
                    "this is the only metadata server, and its database is damaged: get the files that can still be read, and \
                     restore a backup"
                );
            } else {
                tracing::error!(
                    why,
                    "this member is damaged, and stays until a majority of the others has everything and needs it no more"
                );
            }
            said = Some(Instant::now());
        }
    }
    if let Err(error) = mark_lost(&data_dir, &why) {
        tracing::error!(%error, "cannot mark the data directory as lost");
    }
    lost.send_replace(Some(why));
}

/// Whether this member knows who votes, and does not, and whether that is committed.
fn votes_no_more(metrics: &RaftMetrics) -> bool {
    let config = &metrics.membership_config;
    let voters: Vec<u64> = config.membership().voter_ids().collect();
    !voters.is_empty() && !voters.contains(&metrics.id) && metrics.last_applied >= *config.log_id()
}

/// Whether a voter has the whole log up to `last`, as far as this leader knows.
fn has_all(metrics: &RaftMetrics, raft_id: u64, last: Option<u64>) -> bool {
    let confirmed = metrics.replication.as_ref().and_then(|all| all.get(&raft_id).cloned().flatten());
    raft_id == metrics.id || confirmed.index() >= last
}

impl Membership {
    /// The side of the leader: takes a voter that says that it is damaged out of the voters. Does nothing if the others have
    /// no majority without it, or if they lack something. The damaged member asks again.
    pub async fn remove_damaged_voter(&self, damaged: u64) {
        let Ok(_turn) = self.changing.try_lock() else { return };
        let mut metrics = self.raft.metrics();
        let now = metrics.borrow_and_update().clone();
        let members = now.membership_config.membership();
        if now.state != ServerState::Leader || members.voter_ids().all(|id| id != damaged) {
            return;
        }
        let mut stay = answering(&now, &self.greeter, |_| true).await;
        stay.retain(|id| *id != damaged);
        stay.push(now.id);
        if !is_majority(&now, &stay) {
            return;
        }
        // If one of them came later, nothing could be written until it has everything.
        let complete = metrics.wait_for(|later| {
            let have = stay.iter().copied().filter(|id| has_all(later, *id, now.last_log_index));
            is_majority(&now, &have.collect::<Vec<_>>())
        });
        if !matches!(timeout(CATCH_UP_LIMIT, complete).await, Ok(Ok(_))) {
            return;
        }
        let name = members.get_node(&damaged).map_or("", |node| node.name.as_str());
        tracing::warn!(member = name, "a member is damaged: it votes no more, and gives its data up");
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([damaged]));
        if let Err(error) = self.raft.change_membership(change, true).await {
            tracing::warn!(member = name, %error, "the damaged member still votes");
        }
    }
}
