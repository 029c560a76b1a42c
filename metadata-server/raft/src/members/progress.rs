//! Whether a member that answers Hello also takes entries. Only then may a decision count on it for a quorum.
//!
//! A member reports its own stalled writes. Lag is judged by the one that asks, so it is also seen in members of older releases,
//! on a slow link, and before a write counts as stalled. It is measured in time, for the reason that `catch_up.rs` gives.

use std::collections::BTreeSet;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::membership::Membership;
use crate::types::Node;

/// A member lags if after this time it still lacks an entry that was committed when it was first asked.
const MAX_LAG: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(25);
/// Attempts to find a quorum, and the time between two.
const TRIES: u32 = 3;
const RETRY: Duration = Duration::from_millis(200);

/// Why a voter does not count for a quorum, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Impairment {
    Silent,
    Stalled,
    Lagging,
}

impl Membership {
    /// Whether the member that has just sent `hello` lags. Takes [`MAX_LAG`] if it does.
    pub(super) async fn lags(&self, node: &Node, hello: &v1::HelloResponse) -> bool {
        let applied = self.greeter.keys.state.progress().borrow().applied;
        let committed = applied.map_or((0, 0), |id| (id.leader_id.term, id.index));
        let has_it = |now: &v1::HelloResponse| {
            now.raft_id == hello.raft_id && (now.last_log_term, now.last_log_index) >= committed
        };
        if has_it(hello) || hello.write_stalled_ms > 0 || hello.state_transfer.is_some() {
            return !has_it(hello);
        }
        let deadline = Instant::now() + MAX_LAG;
        while Instant::now() < deadline {
            sleep(POLL).await;
            if self.greeter.ask(&node.name, &node.address).await.is_ok_and(|now| has_it(&now)) {
                return false;
            }
        }
        true
    }

    /// Refuses these voters unless a majority of them takes entries. Otherwise nothing could be committed after the change,
    /// not even another change of the members.
    pub(super) async fn must_have_quorum(&self, voters: &BTreeSet<u64>) -> Result<(), DfsError> {
        let mut impaired = Vec::new();
        for _ in 0..TRIES {
            let others = voters.iter().filter(|raft_id| **raft_id != self.greeter.raft_id);
            impaired = join_all(others.map(|id| self.impairment(*id))).await.into_iter().flatten().collect();
            if impaired.len() * 2 < voters.len() {
                return Ok(());
            }
            sleep(RETRY).await;
        }
        impaired.sort();
        // The worst kind that costs the majority. Members that only lag may be waited for.
        let (decisive, _) = impaired[(voters.len() - 1) / 2];
        let names = impaired.iter().filter(|(kind, _)| *kind == decisive).map(|(_, name)| name.as_str());
        Err(refusal(decisive, &names.collect::<Vec<_>>()))
    }

    async fn impairment(&self, raft_id: u64) -> Option<(Impairment, String)> {
        let node = self.raft.metrics().borrow().membership_config.membership().get_node(&raft_id).cloned();
        let Some(node) = node else { return Some((Impairment::Silent, format!("{raft_id:016x}"))) };
        let hello = self.greeter.hello(&node.name, &node.address).await.ok();
        let is_usable = !self.greeter.peers.peer(raft_id).is_quarantined();
        let kind = match hello.filter(|hello| hello.raft_id == raft_id && is_usable) {
            None => Impairment::Silent,
            Some(hello) if hello.write_stalled_ms > 0 => Impairment::Stalled,
            Some(hello) => self.lags(&node, &hello).await.then_some(Impairment::Lagging)?,
        };
        Some((kind, node.name.clone()))
    }
}

fn refusal(kind: Impairment, members: &[&str]) -> DfsError {
    let (names, first) = (members.join(", "), members[0]);
    let (code, message) = match kind {
        Impairment::Silent => (
            ErrorCode::FailedPrecondition,
            format!(
                "{names} {} not answer: after this change the members that answer would be no majority, and nothing could \
                 be written any more. Start {first} and try again. If {first} is lost for good, take it out first: \
                 `dfsctl cluster members remove {first}`",
                if members.len() == 1 { "does" } else { "do" }
            ),
        ),
        Impairment::Stalled => (
            ErrorCode::FailedPrecondition,
            format!(
                "disk writes hang on {names}: after this change no majority could write. Repair the disk of {first} and try \
                 again, or take it out first: `dfsctl cluster members remove {first}`"
            ),
        ),
        // `members add` repeats the call after this code, for as long as the new member makes progress.
        Impairment::Lagging => (
            ErrorCode::Timeout,
            format!(
                "{names} did not catch up with the leader: after this change every write would wait for that. Try again \
                 when `dfsctl cluster members ls` shows no lag"
            ),
        ),
    };
    DfsError::new(code, message)
}
