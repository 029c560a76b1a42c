//! Once a second each member asks all other voters (Hello) what they have, what they remember of this member, how much
//! room their disks have, what their clocks say, and which inconsistent rows they met. `rollback_guard.rs`,
//! `disk_rooms.rs`, `wall_clocks.rs` and `agreement.rs` use the answers. Every member asks, not only the leader, so the next leader knows all this at once.
//! While a disk is near its reserve and the log grows fast, they ask more often.
//!
//! Owner: [`ask`], one task per member.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::DISK_LOOK_MS;
use openraft::ServerState;
use tokio::time::{Instant, timeout};

use super::agreement::{Verdict, judge};
use super::disk_rooms::DiskRooms;
use super::elections::answering;
use super::rebuild::note_divergence;
use crate::background::until_next_look;
use crate::handle::millis_since_quorum;
use crate::kv::Damage;
use crate::network::hello::Greeter;
use crate::storage::state_store::StateStore;
use crate::types::{Raft, RaftMetrics};

/// Asks the others as long as this member runs.
pub async fn ask(raft: Raft, greeter: Greeter, rooms: DiskRooms, state: Arc<StateStore>, damage: Damage) {
    if greeter.rollback_guard.log.bounds().last.is_some() {
        // Until Raft says who the members are, this member's clock would pass for the median.
        let has_members = |now: &RaftMetrics| now.membership_config.nodes().next().is_some();
        drop(timeout(Duration::from_millis(DISK_LOOK_MS), raft.metrics().wait_for(has_members)).await);
    }
    loop {
        let metrics = raft.metrics().borrow().clone();
        let well = |millis: u64| millis < 2 * DISK_LOOK_MS;
        let leads = metrics.state == ServerState::Leader && millis_since_quorum(&metrics).is_some_and(well);
        greeter.leads.store(leads, Ordering::Relaxed);
        let inconsistencies = round(&metrics, &greeter, &rooms).await;
        let voters = metrics.membership_config.membership().voter_ids().count();
        if let Some(own) = state.inconsistencies()
            && judge(&own, &inconsistencies, voters) == Verdict::Alone
        {
            let why = "a majority of the members met other inconsistent rows than this one";
            note_divergence(&damage, &greeter.keys.data_dir, why);
        }
        until_next_look(&greeter.rollback_guard.log, &state, rooms.least_spare()).await;
    }
}

/// One round. Returns what the others say about inconsistent rows.
async fn round(metrics: &RaftMetrics, greeter: &Greeter, rooms: &DiskRooms) -> Vec<v1::InconsistenciesMet> {
    let inconsistencies = Mutex::new(Vec::new());
    let clocks = Mutex::new(Vec::new());
    let taken_out = AtomicBool::new(false);
    let last = greeter.rollback_guard.log.bounds().last;
    let last = last.map_or((0, 0), |last| (last.leader_id.term, last.index));
    let others: BTreeSet<u64> =
        metrics.membership_config.membership().voter_ids().filter(|id| *id != metrics.id).collect();
    rooms.keep_only(|id| others.contains(id));
    let answered = answering(metrics, greeter, |answer| {
        // A member that is behind may not know yet that this one was added.
        if answer.caller_is_no_member && (answer.last_log_term, answer.last_log_index) > last {
            taken_out.store(true, Ordering::Relaxed);
        }
        if let Some(room) = answer.disk {
            rooms.note(answer.raft_id, &answer.name, room, Instant::now());
        }
        clocks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend(greeter.clocks.ahead_of_own(answer.unix_ms));
        inconsistencies.lock().unwrap_or_else(PoisonError::into_inner).extend(answer.inconsistencies);
        true
    })
    .await;
    if !answered.is_empty() {
        let taken_out = taken_out.into_inner();
        let before = greeter.taken_out.swap(taken_out, Ordering::Relaxed);
        if taken_out && !before {
            tracing::warn!(
                "this server was taken out of the cluster, or replaced. Stop it, or add it again with `dfsctl cluster \
                 members add`"
            );
        }
    }
    greeter.clocks.learn(clocks.into_inner().unwrap_or_else(PoisonError::into_inner), others.len() + 1);
    let members: BTreeSet<u64> = metrics.membership_config.nodes().map(|(id, _)| *id).collect();
    // Raft says who the members are a moment after it has started.
    let has_left = |name: &str| {
        !members.is_empty() && metrics.membership_config.nodes().all(|(_, node)| node.name != name)
    };
    greeter.rollback_guard.forget_forks(has_left).await;
    // When the member is closed, nobody waits for this write. But the greeter holds the log, and so the lock of the
    // directory: it does not become free before the write has ended.
    let writing = greeter.clone();
    match tokio::task::spawn_blocking(move || writing.others.write(&members)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "cannot write down what the other members have"),
        Err(panic) => tracing::warn!(%panic, "writing down what the other members have"),
    }
    inconsistencies.into_inner().unwrap_or_else(PoisonError::into_inner)
}
