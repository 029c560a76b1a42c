//! What a start found.

use std::collections::BTreeMap;

use dfs_types::Position;
use dfs_types::limits::MAX_FAULTS_WAITING;

use crate::store::ChunkKey;

/// Worth a log line; `lost` and `damaged` are worth an alarm.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OpenReport {
    pub segments: u64,
    pub chunks: u64,
    /// The index was rebuilt from the segments.
    pub rebuilt: bool,
    /// Records that were not known to be durable. They were written again and count now.
    pub recovered: u64,
    /// Records that looked finished and were not.
    pub voided: u64,
    /// Chunks of the index whose segment is gone, and that are nowhere else.
    pub lost: u64,
    /// Places in segments at which a record was expected and not found.
    pub damaged: u64,
    /// Why an index was set aside.
    pub index_damaged: Option<String>,
    /// Chunks that the metadata service should ask about, at most [`MAX_FAULTS_WAITING`]. They are missing or damaged, or their
    /// record is there and does not count. Such a record may have been confirmed, and damaged later.
    pub faults: Vec<Fault>,
}

/// A chunk that may be missing or damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fault {
    pub key: ChunkKey,
    /// The chunk is there and damaged. Otherwise it is missing.
    pub damaged: bool,
}

/// Chunks to look up again at the end of the start.
#[derive(Default)]
pub struct Suspects {
    /// The highest epoch among the records of each that do not count.
    pub epochs: BTreeMap<ChunkKey, Position>,
}

impl Suspects {
    pub fn add(&mut self, key: ChunkKey, epoch: Position) {
        if self.epochs.len() < MAX_FAULTS_WAITING || self.epochs.contains_key(&key) {
            let highest = self.epochs.entry(key).or_default();
            *highest = epoch.max(*highest);
        }
    }
}
