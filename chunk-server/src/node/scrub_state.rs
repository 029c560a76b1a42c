//! How far the scrub has come, and the file `SCRUB` of the data directory, which keeps that across restarts.
//!
//! A segment store is swept in the order of its disk. Its cursor says nothing about a key, so a pass counts only once it is
//! complete. In other stores a pass takes the keys as a ring: from above the node's origin to the last key, then from the first
//! key to the origin. The origin stays, so a chunk has the same place in every pass.
//!
//! Times are by the wall clock, because they must include the time in which the node was off. They are only reported, and
//! decide nothing.
//!
//! Crash promise: the file is there whole or not at all, and may lag. Then some chunks are read twice.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use dfs_proto::v1::ScrubProgress;
use dfs_types::{ChunkId, ChunkKey, Clock, DfsError, MonotonicMillis, RealmId};
use serde::{Deserialize, Serialize};

use super::identity::{read, write};
use crate::store::check::SweepCursor;

const FILE: &str = "SCRUB";
const FORMAT: u32 = 1;
/// Below the key of every chunk.
pub const LOWEST_KEY: ChunkKey = ChunkKey { realm: RealmId([0; 16]), chunk: ChunkId([0; 32]) };

/// Where a unit has ended. None: at the end of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reached {
    Key(Option<ChunkKey>),
    Place(Option<SweepCursor>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScrubState {
    /// None until the store has a chunk, and in a store that is swept.
    pub origin: Option<ChunkKey>,
    /// The current pass has covered the ring up to this key. None: between two passes.
    pub cursor: Option<ChunkKey>,
    /// In place of `cursor`, in a store that is swept.
    pub sweep: Option<SweepCursor>,
    /// Read in the current pass. Realms differ in size, so the cursor does not tell what share is done.
    pub chunks: u64,
    /// Of the current pass.
    pub started_unix_ms: u64,
    /// Of the last complete pass. 0: there was none.
    pub previous_started_unix_ms: u64,
    /// Of the last complete pass. Before there was one, when the node first ran the scrub.
    pub finished_unix_ms: u64,
}

/// The file's content.
#[derive(Serialize, Deserialize)]
struct ScrubFile {
    format: u32,
    origin: Option<String>,
    cursor: Option<String>,
    /// Older releases ignore it, and begin a new pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sweep: Option<SweepCursor>,
    chunks: u64,
    started_unix_ms: u64,
    previous_started_unix_ms: u64,
    finished_unix_ms: u64,
}

impl ScrubState {
    pub fn new(unix_ms: u64) -> Self {
        Self {
            origin: None,
            cursor: None,
            sweep: None,
            chunks: 0,
            started_unix_ms: 0,
            previous_started_unix_ms: 0,
            finished_unix_ms: unix_ms,
        }
    }

    /// The next unit reads the chunks above this key.
    pub fn resume_after(&self) -> ChunkKey {
        self.cursor.or(self.origin).unwrap_or(LOWEST_KEY)
    }

    pub fn is_in_pass(&self) -> bool {
        self.cursor.is_some() || self.sweep.is_some()
    }

    /// A unit that began at `began_unix_ms` has read `chunks`. If the pass went in the other order so far, as that of an older
    /// release did, this unit has begun a new one.
    pub fn advance(&mut self, reached: Reached, chunks: u64, began_unix_ms: u64, now_unix_ms: u64) {
        let was_in_pass = match reached {
            Reached::Key(_) => self.cursor.is_some(),
            Reached::Place(_) => self.sweep.is_some(),
        };
        if !was_in_pass {
            (self.started_unix_ms, self.chunks) = (began_unix_ms, 0);
        }
        match reached {
            Reached::Key(last) => (self.cursor, self.sweep) = (self.cursor_after(last), None),
            Reached::Place(next) => (self.origin, self.cursor, self.sweep) = (None, None, next),
        }
        self.chunks = self.chunks.saturating_add(chunks);
        if !self.is_in_pass() {
            self.chunks = 0;
            (self.previous_started_unix_ms, self.finished_unix_ms) = (self.started_unix_ms, now_unix_ms);
        }
    }

    fn cursor_after(&self, last: Option<ChunkKey>) -> Option<ChunkKey> {
        let origin = self.origin.unwrap_or(LOWEST_KEY);
        let has_wrapped = self.cursor.is_some_and(|cursor| cursor <= origin);
        match last {
            _ if has_wrapped => last.filter(|last| *last < origin),
            Some(last) => Some(last),
            None => self.origin.map(|_| LOWEST_KEY),
        }
    }

    /// For heartbeats. To every release, a cursor without an origin is a pass under way that covers no key yet.
    pub fn progress(&self) -> ScrubProgress {
        ScrubProgress {
            origin: self.origin.map(Into::into),
            cursor: self.cursor.or(self.sweep.map(|_| LOWEST_KEY)).map(Into::into),
            chunks: self.chunks,
            started_unix_ms: self.started_unix_ms,
            previous_started_unix_ms: self.previous_started_unix_ms,
        }
    }

    /// What was saved in this data directory. A file that cannot be used costs one pass, and does not stop the server.
    pub fn load(data_dir: &Path) -> Option<Self> {
        let state = match read(&data_dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            bytes => bytes.ok().and_then(|bytes| Self::decode(&bytes)),
        };
        if state.is_none() {
            tracing::warn!(file = FILE, "the progress of the scrub cannot be read, so a new pass begins");
        }
        state
    }

    /// Durable when this returns. Blocks on the disk.
    ///
    /// # Errors
    /// `io` for the disk's errors.
    pub fn save(&self, data_dir: &Path) -> Result<(), DfsError> {
        write(data_dir, FILE, &self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        let file = ScrubFile {
            format: FORMAT,
            origin: self.origin.map(|key| key.to_string()),
            cursor: self.cursor.map(|key| key.to_string()),
            sweep: self.sweep,
            chunks: self.chunks,
            started_unix_ms: self.started_unix_ms,
            previous_started_unix_ms: self.previous_started_unix_ms,
            finished_unix_ms: self.finished_unix_ms,
        };
        let mut text = serde_json::to_vec(&file).expect("strings and numbers always encode");
        text.push(b'\n');
        text
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let file = serde_json::from_slice::<ScrubFile>(bytes).ok().filter(|file| file.format == FORMAT)?;
        let key = |text: Option<String>| {
            let Some(text) = text else { return Some(None) };
            let (realm, chunk) = text.split_once('/')?;
            Some(Some(ChunkKey::new(realm.parse().ok()?, chunk.parse().ok()?)))
        };
        Some(Self {
            origin: key(file.origin)?,
            cursor: key(file.cursor)?,
            sweep: file.sweep,
            chunks: file.chunks,
            started_unix_ms: file.started_unix_ms,
            previous_started_unix_ms: file.previous_started_unix_ms,
            finished_unix_ms: file.finished_unix_ms,
        })
    }
}

/// The state as the scrubber published it last. Heartbeats read it, so it is reported also while the scrubber is stuck.
/// A cheap handle.
#[derive(Clone)]
pub struct ScrubStatus {
    clock: Arc<dyn Clock>,
    /// With the time at which the last pass ended or this process began.
    latest: Arc<Mutex<(ScrubState, MonotonicMillis)>>,
}

impl ScrubStatus {
    pub fn load(data_dir: &Path, clock: Arc<dyn Clock>) -> Self {
        let state = ScrubState::load(data_dir).unwrap_or_else(|| ScrubState::new(clock.unix_millis()));
        Self { latest: Arc::new(Mutex::new((state, clock.monotonic_millis()))), clock }
    }

    pub fn clock(&self) -> &dyn Clock {
        self.clock.as_ref()
    }

    pub fn state(&self) -> ScrubState {
        self.lock().0
    }

    pub fn publish(&self, state: ScrubState) {
        let mut latest = self.lock();
        let has_finished = state.finished_unix_ms != latest.0.finished_unix_ms;
        *latest = (state, if has_finished { self.clock.monotonic_millis() } else { latest.1 });
    }

    /// Since the last pass ended. It grows also after the wall clock was set back.
    pub fn age(&self) -> Duration {
        let (state, since) = *self.lock();
        let by_wall_clock = self.clock.unix_millis().saturating_sub(state.finished_unix_ms);
        Duration::from_millis(by_wall_clock.max(self.clock.monotonic_millis().saturating_sub(since)))
    }

    fn lock(&self) -> MutexGuard<'_, (ScrubState, MonotonicMillis)> {
        self.latest.lock().expect("no panic while the scrub's state is held")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrub_format_1_reads_as_it_was_written() {
        let origin = ChunkKey::new(RealmId([1; 16]), ChunkId([0xab; 32]));
        let golden = format!(
            "{{\"format\":1,\"origin\":\"01010101-0101-0101-0101-010101010101/{}\",\"cursor\":null,\
             \"chunks\":0,\"started_unix_ms\":3,\"previous_started_unix_ms\":1,\"finished_unix_ms\":2}}\n",
            "ab".repeat(32)
        );
        let state = ScrubState {
            origin: Some(origin),
            started_unix_ms: 3,
            previous_started_unix_ms: 1,
            ..ScrubState::new(2)
        };
        assert_eq!(ScrubState::decode(golden.as_bytes()), Some(state));
        assert_eq!(state.encode(), golden.as_bytes());
        for bad in
            [&golden[..40], &golden.replace("\"format\":1", "\"format\":2"), &golden.replace("/ab", "/x")]
        {
            assert_eq!(ScrubState::decode(bad.as_bytes()), None, "{bad}");
        }
    }

    #[test]
    fn the_cursor_of_a_sweep_reads_as_it_was_written() {
        let golden = "{\"format\":1,\"origin\":null,\"cursor\":null,\"sweep\":{\"first_segment\":4,\"segment\":5,\
             \"offset\":64,\"end_segment\":6,\"end_offset\":128},\"chunks\":0,\"started_unix_ms\":0,\
             \"previous_started_unix_ms\":0,\"finished_unix_ms\":2}\n";
        let sweep = SweepCursor { first_segment: 4, segment: 5, offset: 64, end_segment: 6, end_offset: 128 };
        let state = ScrubState { sweep: Some(sweep), ..ScrubState::new(2) };
        assert_eq!(ScrubState::decode(golden.as_bytes()), Some(state));
        assert_eq!(state.encode(), golden.as_bytes());
    }
}
