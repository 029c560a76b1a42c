//! A leader that cannot do its work passes the lead on. The others do not notice it by themselves, because they still hear
//! it. There are three reasons:
//!
//! - Its disk is full, so it takes no new entry. A member can get into the lead with a disk that is nearly full.
//! - The writes of its state hang, so it answers nothing. If those of its log do, it falls silent by itself (`log_store.rs`).
//! - Its entries reach no majority although small messages do. This happens where a router drops large packets.
//!
//! Another member has to be able to do better. So a majority without this member must answer, have room, and need no whole
//! snapshot. And slow disks are no reason, because they would be as slow for the next leader: a member answers heartbeats late
//! during a slow fsync. So a majority must answer heartbeats at once, again and again, while an entry does not arrive.
//!
//! Owner: [`watch`], one task per member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dfs_proto::v1;
use openraft::{ReadPolicy, ServerState};
use tokio::time::{Instant, sleep, timeout};

use super::elections::{answering, is_majority};
use super::hand_off::{self, Leaving};
use crate::network::hello::Greeter;
use crate::network::peers::Peers;
use crate::space::{Space, has_no_room};
use crate::storage::log_store::LogStore;
use crate::types::{LogId, Raft, RaftMetrics};

const LOOK: Duration = Duration::from_millis(250);
/// An entry that reached no majority for so long. Longer than an election takes, which would be the price of a mistake.
const TOO_LONG: Duration = Duration::from_secs(2);
/// So often a majority must answer within this time, with a pause as long between two questions.
const ANSWERS: u32 = 4;
const PROMPTLY: Duration = Duration::from_millis(150);
/// An fsync is slow after this time, which is less than the questions take together.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// So long a heartbeat waits for a slow fsync: longer than [`PROMPTLY`], and too short to cost the leader its quorum.
const LATE: Duration = Duration::from_millis(200);
/// After an attempt, whatever came of it.
const PAUSE: Duration = Duration::from_secs(10);

/// Whether no other member can take over the lead from this one, whose disk is full. Clones share it.
#[derive(Clone, Default)]
pub struct Irreplaceable(Arc<AtomicBool>);

impl Irreplaceable {
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self, now: bool) {
        self.0.store(now, Ordering::Relaxed);
    }
}

pub async fn watch(
    raft: Raft,
    greeter: Greeter,
    peers: Peers,
    leaving: Leaving,
    space: Arc<Space>,
    irreplaceable: Irreplaceable,
) {
    let mut standstill = Standstill { held: None, since: Instant::now() };
    let mut not_before = Instant::now();
    let mut others_were_unable = false;
    loop {
        sleep(LOOK).await;
        let now = raft.metrics().borrow().clone();
        let waits = standstill.look(&now, Instant::now());
        let leads = now.state == ServerState::Leader;
        let state_hangs = space.is_stalled() && greeter.rollback_guard.log.syncing_for().is_none();
        let cannot_write = space.is_full() || state_hangs;
        let why = match (leads, cannot_write) {
            (true, true) if state_hangs => "its disk hangs",
            (true, true) => "its disk is full",
            (true, false) if waits >= TOO_LONG => "its entries do not reach a majority",
            _ => {
                irreplaceable.set(false);
                others_were_unable = false;
                continue;
            }
        };
        if Instant::now() < not_before || !(cannot_write || is_heard_promptly(&raft).await) {
            continue;
        }
        // The entry may have arrived meanwhile.
        let now = raft.metrics().borrow().clone();
        if !cannot_write && standstill.look(&now, Instant::now()) < TOO_LONG {
            continue;
        }
        let purged = now.purged;
        let able = answering(&now, &greeter, move |answer| takes_entries(answer, purged)).await;
        if !is_majority(&now, &able) {
            irreplaceable.set(true);
            others_were_unable = true;
            continue;
        }
        // Until now the entry has waited for them, not for this leader. It may be about to arrive.
        if std::mem::take(&mut others_were_unable) && !cannot_write {
            standstill.since = Instant::now();
            continue;
        }
        tracing::warn!(why, "this member leads and cannot do its work: another one shall lead");
        let passed = hand_off::pass_on(&raft, &peers, &leaving).await;
        irreplaceable.set(!passed);
        not_before = Instant::now() + PAUSE;
    }
}

/// Whether a member that answers would take entries of the next leader.
///
/// One that lacks entries which are gone from the log gets a whole snapshot first, from the leader. If the lead changed
/// meanwhile, the snapshot would begin again. With much metadata it would never arrive.
pub(super) fn takes_entries(answer: &v1::HelloResponse, purged: Option<LogId>) -> bool {
    let has_room = !answer.disk.as_ref().is_some_and(has_no_room);
    let can_write = has_room && answer.write_stalled_ms == 0;
    can_write && purged.is_none_or(|purged| answer.last_log_index >= purged.index)
}

/// Delays the response to a heartbeat during a slow fsync, so that the leader does not blame its links.
pub async fn show_slow_disk(log: &LogStore) {
    if log.syncing_for().is_some_and(|time| time >= SLOW_SYNC) {
        // A failed write stops openraft.
        let _ = timeout(LATE, log.all_synced()).await;
    }
}

/// Whether a majority answers heartbeats at once.
async fn is_heard_promptly(raft: &Raft) -> bool {
    for _ in 0..ANSWERS {
        if !matches!(timeout(PROMPTLY, raft.get_read_log_id(ReadPolicy::ReadIndex)).await, Ok(Ok(_))) {
            return false;
        }
        sleep(PROMPTLY).await;
    }
    true
}

/// Since when the same entry has been waiting for a majority.
struct Standstill {
    held: Option<u64>,
    since: Instant,
}

impl Standstill {
    /// How long nothing has moved although something should. Zero if this member does not lead.
    fn look(&mut self, metrics: &RaftMetrics, now: Instant) -> Duration {
        let held = held_by_a_majority(metrics);
        if held != self.held || held >= metrics.last_log_index {
            *self = Self { held, since: now };
        }
        now.saturating_duration_since(self.since)
    }
}

/// The last entry that a majority has, as far as this leader knows. All that is there if it does not lead.
fn held_by_a_majority(metrics: &RaftMetrics) -> Option<u64> {
    let Some(replication) = &metrics.replication else { return metrics.last_log_index };
    let has = |id: &u64| match *id == metrics.id {
        true => metrics.last_log_index,
        false => replication.get(id).cloned().flatten().map(|last| last.index),
    };
    let voters: Vec<u64> = metrics.membership_config.membership().voter_ids().collect();
    let held = voters.iter().map(has).filter(|index| {
        let these: Vec<u64> = voters.iter().copied().filter(|id| has(id) >= *index).collect();
        is_majority(metrics, &these)
    });
    held.max().flatten()
}
