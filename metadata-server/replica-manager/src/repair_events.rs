//! What repair has met lately, so that the status can say why chunks stay in its queue.

use std::sync::{Mutex, PoisonError};

use dfs_types::MonotonicMillis;

use crate::ReplicaManager;

/// Longer than the backoff of a chunk, so a cause that lasts is met again in time.
const RECENT_REPAIR_MS: u64 = 15_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairEvent {
    Copied,
    CopyFailed,
    /// A chunk has no source or no target.
    Unplaced,
    /// A chunk waits for a node that may come back.
    Delayed,
    /// The domain balance has met a chunk whose replicas are all in one of several domains.
    Spreading,
}

/// When each event last happened.
#[derive(Default)]
pub(crate) struct RepairEvents(Mutex<[Option<MonotonicMillis>; 5]>);

impl ReplicaManager {
    pub fn repair_has_met(&self, event: RepairEvent) -> bool {
        let last = self.repair_events.0.lock().unwrap_or_else(PoisonError::into_inner)[event as usize];
        last.is_some_and(|at| self.now().saturating_sub(at) <= RECENT_REPAIR_MS)
    }

    pub(crate) fn note_repair(&self, event: RepairEvent) {
        let now = self.now();
        self.repair_events.0.lock().unwrap_or_else(PoisonError::into_inner)[event as usize] = Some(now);
    }
}
