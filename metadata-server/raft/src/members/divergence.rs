//! Finds a member whose state has diverged, by comparing state hashes after the same log entry.
//!
//! The hash is a chain over all writes, so a difference stays in it for good, and any later entry shows it. What a store has
//! lost gets into the chain when a command depends on it, or when the scrub reads that range
//! (`metadata-server/core/src/ops/scrub_state.rs`).
//!
//! Each member compares once a second ([`watch`]), and the leader also before it sends delete tickets
//! ([`Consensus::confirm_state`]). A member that a majority outvotes is rebuilt (`rebuild.rs`). Without a majority nobody
//! knows who is right, so every member keeps its data, and the leader sends neither tickets nor snapshots.

use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::elections::{answering, is_majority};
use super::rebuild::note_divergence;
use crate::consensus::Consensus;
use crate::kv::{Damage, StateView};
use crate::network::hello::Greeter;
use crate::network::peers::Peers;
use crate::storage::hash_history::StateHash;
use crate::storage::state_store::StateStore;
use crate::types::{Node, Raft};

/// Time between two comparisons.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a member waits for the entry before it responds that it is behind. It is asked at most [`TRIES`] times.
const APPLY_WAIT: Duration = Duration::from_secs(1);
const TRIES: usize = 5;
const CALL_LIMIT: Duration = Duration::from_secs(2);

/// What the voters say about this member's hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Verdict {
    /// A majority has it.
    #[default]
    Confirmed,
    /// A majority has one other hash.
    Outvoted,
    /// A member that seems healthy has another hash, and no hash has a majority.
    Disputed,
    /// Too few voters respond, or have applied the entry.
    Unknown,
}

/// One voter's hash after the entry in question.
struct Report {
    raft_id: u64,
    hash: StateHash,
    damaged: bool,
}

/// A damaged member can confirm a hash, but its dissent does not count: all that cannot read a slice of the scrub write the
/// same, and would outvote a healthy member.
fn judge(own: &Report, others: &[Report], is_majority: impl Fn(&[u64]) -> bool) -> Verdict {
    let (same, dissent): (Vec<_>, Vec<_>) = others.iter().partition(|other| other.hash == own.hash);
    let dissent: Vec<_> = dissent.into_iter().filter(|other| !other.damaged).collect();
    let outvotes = |hash: StateHash| {
        let ids = dissent.iter().filter(|other| other.hash == hash).map(|other| other.raft_id);
        is_majority(&ids.collect::<Vec<_>>())
    };
    if is_majority(&same.into_iter().chain([own]).map(|report| report.raft_id).collect::<Vec<_>>()) {
        Verdict::Confirmed
    } else if dissent.iter().any(|other| outvotes(other.hash)) {
        Verdict::Outvoted
    } else if dissent.is_empty() {
        Verdict::Unknown
    } else {
        Verdict::Disputed
    }
}

/// The outcome of this member's comparisons so far. Clones share it.
#[derive(Clone, Default)]
pub struct HashStatus(watch::Sender<Verdict>);

impl HashStatus {
    /// Whether this member's state may be the wrong one.
    pub fn is_disputed(&self) -> bool {
        matches!(*self.0.borrow(), Verdict::Disputed | Verdict::Outvoted)
    }

    /// A disputed state must not be copied to another member, because the two would be a majority.
    pub fn ensure_undisputed(&self) -> Result<(), &'static str> {
        match self.is_disputed() {
            true => Err("another member has another state hash, so this state is not copied"),
            false => Ok(()),
        }
    }

    fn note(&self, verdict: Verdict) {
        // A dispute does not end because the other member has gone.
        if verdict != Verdict::Unknown || !self.is_disputed() {
            self.0.send_replace(verdict);
        }
    }
}

/// The hash of one voter, if it tells it in time. Stops asking when nobody waits for `reports` any more.
async fn ask(
    peers: &Peers,
    raft_id: u64,
    node: &Node,
    index: u64,
    reports: &mpsc::Sender<Report>,
) -> Option<Report> {
    let mut client = peers.client(&node.name, &node.address).ok()?;
    let request = v1::StateHashRequest { target_raft_id: raft_id.to_be_bytes().to_vec().into(), index };
    for _ in 0..TRIES {
        let response = timeout(CALL_LIMIT, client.state_hash(request.clone())).await.ok()?.ok()?.into_inner();
        if !response.behind || reports.is_closed() {
            let hash = response.hash.as_ref().try_into().ok()?;
            return Some(Report { raft_id, hash, damaged: response.damaged });
        }
    }
    None
}

/// The other side of [`ask`].
pub async fn respond(state: &StateStore, greeter: &Greeter, index: u64) -> v1::StateHashResponse {
    let mut progress = state.progress();
    let applied = progress.wait_for(|now| !now.goes_on() || now.applied.is_some_and(|id| id.index >= index));
    let behind = timeout(APPLY_WAIT, applied).await.is_err();
    let hash = state.hashes.at(index).map(Vec::from).unwrap_or_default();
    v1::StateHashResponse { hash: hash.into(), behind, damaged: greeter.damaged.borrow().is_some() }
}

/// Asks all other voters, and returns as soon as a majority has one hash. So a member that is down delays nothing.
async fn compare(raft: &Raft, peers: &Peers, index: u64, hash: StateHash) -> Verdict {
    let metrics = raft.metrics().borrow().clone();
    let members = metrics.membership_config.membership();
    let (sender, mut reports) = mpsc::channel(1);
    for raft_id in members.voter_ids().filter(|id| *id != metrics.id) {
        let Some(node) = members.get_node(&raft_id).cloned() else { continue };
        let (peers, sender) = (peers.clone(), sender.clone());
        // A call is left to finish, because a connection on which many are cancelled gets closed.
        tokio::spawn(async move {
            if let Some(report) = ask(&peers, raft_id, &node, index, &sender).await {
                // The verdict may be there already.
                let _ = sender.send(report).await;
            }
        });
    }
    drop(sender);
    let (own, mut others) = (Report { raft_id: metrics.id, hash, damaged: false }, Vec::new());
    loop {
        let verdict = judge(&own, &others, |ids| is_majority(&metrics, ids));
        if matches!(verdict, Verdict::Confirmed | Verdict::Outvoted) {
            return verdict;
        }
        let Some(report) = reports.recv().await else { return verdict };
        others.push(report);
    }
}

/// Compares this member's newest hash as long as it runs.
pub async fn watch(raft: Raft, greeter: Greeter, state: Arc<StateStore>, status: HashStatus, damage: Damage) {
    let mut before = Verdict::Confirmed;
    loop {
        sleep(INTERVAL).await;
        let Some((index, hash)) = state.hashes.newest() else { continue };
        let verdict = compare(&raft, &greeter.peers, index, hash).await;
        if state.hashes.at(index) != Some(hash) {
            // A snapshot may have replaced the state that was compared.
            continue;
        }
        status.note(verdict);
        match verdict {
            Verdict::Outvoted if shares_history(&raft, &greeter).await => {
                let why = format!("a majority has another state hash after entry {index}");
                note_divergence(&damage, &greeter.keys.data_dir, &why);
            }
            Verdict::Disputed if before != verdict => tracing::error!(
                index,
                hash = dfs_types::ids::hex(&hash),
                "the state hashes of the members differ and none has a majority, so no chunk is deleted: start the members \
                 that are down, or see docs/operations/metadata-servers.md"
            ),
            _ => {}
        }
        before = verdict;
    }
}

/// After a fork the hashes differ too, and the minority is not damaged.
async fn shares_history(raft: &Raft, greeter: &Greeter) -> bool {
    let metrics = raft.metrics().borrow().clone();
    is_majority(&metrics, &answering(&metrics, greeter, |_| true).await)
}

impl Consensus {
    /// Whether there are other voters that compare their state with this one.
    pub fn compares_state(&self, view: &StateView) -> Result<bool, DfsError> {
        let local = &self.inner.local;
        let is_alone = is_majority(&local.raft.metrics().borrow(), &[local.raft_id]);
        Ok(!is_alone && local.state.machine().compared_hash(view)?.is_some())
    }

    /// Whether a majority had this member's state hash at the last comparison, or there was none yet.
    pub fn is_state_confirmed(&self) -> bool {
        *self.inner.local.hash_status.0.borrow() == Verdict::Confirmed
    }

    /// Returns when a majority of the voters has had the state hash of `view`. Takes at most ten seconds.
    ///
    /// # Errors
    /// `unavailable` if there is no such majority.
    pub async fn confirm_state(&self, view: StateView) -> Result<(), DfsError> {
        let local = &self.inner.local;
        let Some(hash) = local.state.machine().compared_hash(&view)? else { return Ok(()) };
        let index = view.position().log_index();
        drop(view);
        let verdict = compare(&local.raft, &self.inner.peers, index, hash).await;
        self.inner.local.hash_status.note(verdict);
        if verdict == Verdict::Confirmed {
            return Ok(());
        }
        let why =
            format!("no majority of the metadata servers has confirmed the state hash after entry {index}");
        Err(DfsError::new(ErrorCode::Unavailable, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This member has the hash `a`. Each letter is the hash of another voter, in upper case if that one is damaged.
    fn verdict(others: &str, voters: usize) -> Verdict {
        let report = |(raft_id, letter): (u64, u8)| Report {
            raft_id,
            hash: [letter.to_ascii_lowercase(); 32],
            damaged: letter.is_ascii_uppercase(),
        };
        let others: Vec<Report> = (1..).zip(others.bytes()).map(report).collect();
        judge(&report((0, b'a')), &others, |ids| 2 * ids.len() > voters)
    }

    #[test]
    fn only_a_majority_with_one_hash_decides() {
        for (others, voters, wanted) in [
            ("", 1, Verdict::Confirmed),
            ("a", 3, Verdict::Confirmed),
            ("bA", 3, Verdict::Confirmed),
            ("", 3, Verdict::Unknown),
            ("b", 2, Verdict::Disputed),
            ("b", 3, Verdict::Disputed),
            ("bc", 3, Verdict::Disputed),
            ("bb", 3, Verdict::Outvoted),
            ("BB", 3, Verdict::Unknown),
            ("abb", 5, Verdict::Disputed),
            ("abbb", 5, Verdict::Outvoted),
        ] {
            assert_eq!(verdict(others, voters), wanted, "{others} of {voters}");
        }
    }

    #[test]
    fn a_dispute_lasts_until_a_majority_confirms() {
        let status = HashStatus::default();
        let disputed =
            [Verdict::Unknown, Verdict::Disputed, Verdict::Unknown, Verdict::Confirmed].map(|verdict| {
                status.note(verdict);
                status.is_disputed()
            });
        assert_eq!(disputed, [false, true, true, false]);
    }
}
