//! Calls servers that were members once, and members that do not vote, because nobody else asks these (`rounds.rs`).
//!
//! Such a server may start again with an empty data directory. Then it knows only the members with which the cluster
//! began. If these are all empty, they would form a second cluster, and users would write into that. The call says that
//! the cluster goes on, and then they form none (`left_out.rs`), or that one takes no new data (`older_cluster.rs`).
//!
//! Or such a server went on in a group of its own, for example because it was recovered alone while it was cut off. Its
//! state then says that our members are left behind. That must not end them, so the answers only go to the log.
//!
//! Or its data is from before our members joined, and it leads alone. Its removal must not set it free, so the leader claims it
//! as it would claim a member (`rivals.rs`). A server that knows the caller as a former member takes no claim.
//!
//! Owner: [`call`], one task per member. Every member calls, because there may be no leader when such servers start. Only
//! the leader writes the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_types::limits::DISK_LOOK_MS;
use futures::future::join_all;
use openraft::ServerState;
use tokio::time::sleep;

use crate::network::hello::Greeter;
use crate::storage::state_store::StateStore;
use crate::types::Raft;

/// Calls them once a second as long as this member runs.
pub async fn call(raft: Raft, greeter: Greeter, state: Arc<StateStore>) {
    let mut reported = BTreeSet::new();
    loop {
        sleep(Duration::from_millis(DISK_LOOK_MS)).await;
        let former = match state.former_members() {
            Ok(former) => former,
            Err(error) => {
                tracing::warn!(%error, "cannot read who was a member before");
                continue;
            }
        };
        let membership = raft.metrics().borrow().membership_config.membership().clone();
        let mut called = former.clone();
        for learner in membership.non_write_voter_ids().filter(|id| *id != greeter.raft_id) {
            let node = membership.get_node(&learner);
            called.extend(node.map(|node| (node.name.clone(), node.address.clone())));
        }
        let called = called.iter().map(|(name, address)| greeter.call(name, address));
        // Most of them are gone for good and do not answer.
        let answers: Vec<_> = join_all(called).await.into_iter().flatten().collect();
        let is_leader = raft.metrics().borrow().state == ServerState::Leader;
        // A new member may not know yet who the members are now.
        for answer in answers.into_iter().filter(|answer| former.contains_key(&answer.name)) {
            let is_second = answer.caller_is_no_member && !answer.leader.is_empty();
            let is_related = answer.founding.map(|theirs| theirs.id) == state.founding().map(|own| own.id);
            // A claim outlasts an election on either side.
            if !answer.caller_is_no_member || !is_related {
                greeter.rivals.set_claim(&answer.name, false);
            } else if is_second && greeter.leads.load(Ordering::Relaxed) {
                greeter.rivals.set_claim(&answer.name, true);
            }
            if is_leader && is_second && reported.insert(answer.name.clone()) {
                tracing::error!(
                    member = answer.name,
                    "a former member is part of a second cluster: stop it, because users may write into that one"
                );
            }
        }
    }
}
