//! What runs beside Raft in every member: it says who leads, keeps the log short, and stops a member that has lost data.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dfs_types::limits::{DISK_LOOK_MS, MIB};
use openraft::ServerState;
use tokio::sync::watch;
use tokio::time::sleep;

use super::api::{Leadership, SNAPSHOT_LOG_BYTES};
use super::handle::millis_since_quorum;
use super::members::membership::Membership;
use super::network::peers::Peers;
use super::space::{Database, NEAR_BYTES, Space, log_allowance};
use super::storage::log_store::LogStore;
use super::storage::state_store::{Progress, StateStore};
use super::types::Raft;

/// Publishes when this member begins and ends to lead; a new leader finishes what an earlier began.
pub(super) async fn watch_lead(
    raft: Raft,
    state: Arc<StateStore>,
    leads: watch::Sender<Leadership>,
    membership: Arc<Membership>,
) {
    let (mut metrics, mut progress) = (raft.metrics(), state.progress());
    loop {
        let now = {
            let metrics = metrics.borrow_and_update();
            let progress: Progress = *progress.borrow_and_update();
            let applied_own = progress.applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id);
            let leading = metrics.state == ServerState::Leader
                && millis_since_quorum(&metrics).is_some()
                && metrics.running_state.is_ok()
                && progress.goes_on()
                && applied_own;
            Leadership { term: metrics.current_term, leading }
        };
        let changed = leads.send_if_modified(|before| std::mem::replace(before, now) != now);
        if changed && now.leading {
            let membership = Arc::clone(&membership);
            tokio::spawn(async move { membership.finish_change().await });
        }
        let ended = tokio::select! {
            changed = metrics.changed() => changed.is_err(),
            changed = progress.changed() => changed.is_err(),
        };
        if ended {
            leads.send_modify(|lead| lead.leading = false);
            return;
        }
    }
}

/// Takes a snapshot when the log has grown by many bytes in few entries, and forgets peers that are not members any
/// more.
pub(super) async fn tidy(raft: Raft, log: LogStore, state: Arc<StateStore>, peers: Peers, space: Arc<Space>) {
    let mut progress = state.progress();
    let mut at_last = log.appended_bytes();
    let mut members = None;
    while progress.changed().await.is_ok() {
        let allowance = space.room_of(Database::Log).map_or(u64::MAX, |room| log_allowance(&room));
        if log.appended_bytes() - at_last > SNAPSHOT_LOG_BYTES.min(allowance) {
            at_last = log.appended_bytes();
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
        let membership = raft.metrics().borrow().membership_config.clone();
        if members != *membership.log_id() {
            members = *membership.log_id();
            let ids: BTreeSet<u64> = membership.nodes().map(|(id, _)| *id).collect();
            peers.keep_only(&ids);
        }
    }
}

/// Waits until it is time to look again at a disk that has `spare` bytes above its reserve: for a second, or until the log has
/// grown by a part of these bytes.
pub(super) async fn until_next_look(log: &LogStore, state: &StateStore, spare: Option<u64>) {
    let grown = async {
        let step = (spare.filter(|spare| *spare < NEAR_BYTES)? / 8).max(MIB);
        let goal = log.appended_bytes() + step;
        state.progress().wait_for(|_| log.appended_bytes() >= goal).await.ok().map(drop)
    };
    tokio::select! {
        () = sleep(Duration::from_millis(DISK_LOOK_MS)) => {}
        Some(()) = grown => {}
    }
}

pub(super) async fn stop_when_lost(raft: Raft, mut lost: watch::Receiver<Option<String>>) {
    if let Ok(why) = lost.wait_for(Option::is_some).await.map(|why| why.clone()) {
        tracing::error!(
            why,
            "this member gives its data up and stops. It starts again blank, and waits to be added: by `dfsctl cluster \
             members add`, unless the reason says that it will be rebuilt"
        );
        // openraft's own error adds nothing.
        let _ = raft.shutdown().await;
    }
}
