//! The scrub: reads every chunk once in a period, so that damage is found while other copies are good. It owns the
//! state in `node/scrub_state.rs`, and reaches the store only through [`ChunkStore`].

use std::cmp::Reverse;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dfs_types::limits::MIB;
use dfs_types::{ChunkId, DfsError, Incarnation, MonotonicMillis};
use server_kit::{Next, Work};

use super::{Pace, WHILE_OPENING, spread};
use crate::blocking::BlockingPool;
use crate::node::Node;
use crate::node::identity::DataDir;
use crate::node::scrub_state::{Reached, ScrubState, ScrubStatus};
use crate::store::check::{self, Scrub};
use crate::store::{ChunkKey, ChunkStore, StoreError};
use crate::telemetry;

/// What one unit reads if it goes by key.
const UNIT_BYTES: u64 = 4 * MIB;
/// The same in the order of the disk. Users move the disk's head between two units, so each takes several times as long as a seek.
pub const SWEEP_UNIT_BYTES: u64 = 16 * MIB;
const WHILE_BUSY: Duration = Duration::from_secs(1);
/// No disk notices this rate, so one that holds little is read more often than its period asks.
const MIN_BYTES_PER_SEC: u64 = MIB;
/// A restart repeats what was read since the last save. The interval doubles from one save to the next, so a server that
/// restarts often makes progress, and one that stays up hardly writes.
const FIRST_SAVE_INTERVAL: Duration = Duration::from_secs(10);
const LONGEST_SAVE_INTERVAL: Duration = Duration::from_secs(3600);
/// Realms that are compared when the origin is chosen, and the keys looked at in each.
const ORIGIN_REALMS: usize = 1024;
const ORIGIN_SAMPLE: usize = 16;

pub struct Scrubber {
    node: Arc<Node>,
    pool: BlockingPool,
    pace: Pace,
    data_dir: Arc<Mutex<DataDir>>,
    status: ScrubStatus,
    /// The last attempt to save the state, and whether it failed.
    saved_at: Option<MonotonicMillis>,
    save_failed: bool,
    save_interval: Duration,
}

impl Scrubber {
    pub fn new(
        node: Arc<Node>,
        pool: BlockingPool,
        pace: Pace,
        data_dir: Arc<Mutex<DataDir>>,
        status: ScrubStatus,
    ) -> Self {
        Self {
            node,
            pool,
            pace,
            data_dir,
            status,
            saved_at: None,
            save_failed: false,
            save_interval: FIRST_SAVE_INTERVAL,
        }
    }

    fn since(&self, then: MonotonicMillis) -> Duration {
        Duration::from_millis(self.status.clock().monotonic_millis().saturating_sub(then))
    }

    /// A full or read-only disk is scrubbed all the same.
    async fn save(&mut self) {
        let (state, data_dir) = (self.status.state(), self.data_dir.clone());
        let save = move || {
            // Heartbeats need the lock, so it is not held during an fsync.
            let path = {
                let data_dir = data_dir.lock().expect("no panic while the identity is held");
                data_dir.must_be_the_same()?;
                data_dir.path().to_owned()
            };
            state.save(&path)
        };
        let saved = self.pool.run(save).await;
        if let (Err(error), false) = (&saved, self.save_failed) {
            tracing::warn!(error = %error.message, "the progress of the scrub is not saved, so a restart loses it");
        }
        self.save_failed = saved.is_err();
        self.saved_at = Some(self.status.clock().monotonic_millis());
    }
}

impl Work for Scrubber {
    async fn step(&mut self) -> Result<Next, DfsError> {
        if self.node.opened_store().is_none() {
            return Ok(Next::After(WHILE_OPENING));
        }
        if self.saved_at.is_none() {
            // The age counts from the first start, also if no unit ever succeeds.
            self.save().await;
        }
        if self.pool.is_busy() {
            return Ok(Next::After(WHILE_BUSY));
        }
        let Some(store) = self.node.opened_store() else { return Ok(Next::After(WHILE_OPENING)) };
        let (began, began_unix_ms) =
            (self.status.clock().monotonic_millis(), self.status.clock().unix_millis());
        let (mut state, incarnation) = (self.status.state(), self.node.incarnation);
        let unit = move || {
            let used = store.usage()?.used;
            let done = scrub_once(&*store, &mut state, incarnation)?;
            Ok::<_, StoreError>((state, done, used))
        };
        let (mut state, done, used) = self.pool.run(unit).await?;
        for (key, why) in &done.bad {
            telemetry::fault_found(true);
            tracing::error!(chunk = %key, why, "a stored chunk is damaged, and now quarantined");
            self.node.faults.report(*key, true);
        }
        telemetry::scrubbed(done.bytes);
        state.advance(done.next, done.chunks, began_unix_ms, self.status.clock().unix_millis());
        self.status.publish(state);

        let mut pause = pause_after(&self.pace, used, done.bytes, self.since(began));
        if !state.is_in_pass() {
            pause += self.pace.scrub_idle;
        }
        if self.saved_at.is_none_or(|saved_at| self.since(saved_at) + pause >= self.save_interval) {
            self.save().await;
            self.save_interval = (2 * self.save_interval).min(LONGEST_SAVE_INTERVAL);
        }
        Ok(Next::After(pause))
    }
}

/// A [`Scrub`] in either order.
struct Unit {
    chunks: u64,
    bytes: u64,
    bad: Vec<(ChunkKey, String)>,
    next: Reached,
}

/// Quarantines, durably, every bad chunk the walk found.
fn scrub_once(
    store: &dyn ChunkStore,
    state: &mut ScrubState,
    incarnation: Incarnation,
) -> Result<Unit, StoreError> {
    let mut done = match store.sweep(state.sweep, SWEEP_UNIT_BYTES)? {
        Some(Scrub { chunks, bytes, bad, next }) => Unit { chunks, bytes, bad, next: Reached::Place(next) },
        None => {
            if state.origin.is_none() && state.cursor.is_none() {
                state.origin = choose_origin(store, incarnation)?;
            }
            let Scrub { chunks, bytes, bad, next } =
                check::scrub(store, Some(&state.resume_after()), UNIT_BYTES)?;
            Unit { chunks, bytes, bad, next: Reached::Key(next) }
        }
    };
    for (key, why) in std::mem::take(&mut done.bad) {
        if super::quarantine_if_still_bad(store, &key)? {
            done.bad.push((key, why));
        }
    }
    Ok(done)
}

/// The pause after a unit that read `bytes` and lasted `took`, in a store that takes `used` bytes.
fn pause_after(pace: &Pace, used: u64, bytes: u64, took: Duration) -> Duration {
    if let Some(per_sec) = pace.scrub_bytes_per_sec {
        return spread(bytes, per_sec).saturating_sub(took);
    }
    // A tenth of the period is left for restarts, busy times and the pause between passes.
    let per_sec = used / (pace.scrub_period.as_secs() * 9 / 10).max(1);
    // Users keep half of the disk's time, even if the pass is late then.
    spread(bytes, per_sec.max(MIN_BYTES_PER_SEC)).saturating_sub(took).max(took)
}

/// Where the passes by key of this node begin, so that nodes read the copies of a chunk at different times. None: the store is
/// empty.
///
/// Keys begin with the realm, and most clusters have few. A random key would lie between two realms, and all nodes would
/// begin with the same chunk. So this is a random chunk id in the largest realm.
fn choose_origin(store: &dyn ChunkStore, incarnation: Incarnation) -> Result<Option<ChunkKey>, StoreError> {
    let (mut largest, mut after) = (None, None);
    for _ in 0..ORIGIN_REALMS {
        let mut sample = store.list(after.as_ref(), ORIGIN_SAMPLE)?;
        let Some(realm) = sample.first().map(|(key, _)| key.realm) else { break };
        sample.retain(|(key, _)| key.realm == realm);
        // Ids are hashes: the more of them a realm has, the lower are its first ones.
        let size = (sample.len(), Reverse(sample.last().map(|(key, _)| key.chunk)));
        largest = largest.max(Some((size, realm)));
        after = Some(ChunkKey::new(realm, ChunkId([0xff; 32])));
    }
    let chunk = ChunkId(*blake3::hash(incarnation.as_bytes()).as_bytes());
    Ok(largest.map(|(_, realm)| ChunkKey::new(realm, chunk)))
}

#[cfg(test)]
mod tests;
