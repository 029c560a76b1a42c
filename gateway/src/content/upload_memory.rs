//! The memory in which bodies become chunks, and the fair queues for it. [`cut`](super::cut) decides when a body asks.
//!
//! A quarter is only for chunks of up to 1 MiB, with a queue of its own, so that small objects do not wait behind large ones. In
//! each queue the user who holds least comes first, and no user can take the last eighth.
//!
//! Recalls are not followed, because they come after a second and would cut the chunks of ordinary clients. A holder gives way
//! after ten seconds instead.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admission::{FairLimiter, Permit};
use dfs_types::PrincipalId;
use dfs_types::limits::{CHUNK_BYTES_FIRST, KIB, MIB};
use tokio::time::Instant;

/// With the byte by which a body sees its end.
const SMALL_BYTES: u64 = MIB + 1;
/// So many chunks may always be on their way before bodies shorten their pipelines.
const LEAST_BACKLOG: u64 = 16;
/// A body that went on without the memory it asked for counts as waiting for so long.
const STILL_WANTED: Duration = Duration::from_secs(2);
/// A shortage is reported until no chunk was cut short for so long.
const REPORTED: Duration = Duration::from_secs(3600);

/// A cheap handle; clones are the same memory.
#[derive(Clone)]
pub struct UploadMemory(Arc<Shared>);

struct Shared {
    /// Both count KiB.
    large: FairLimiter,
    small: FairLimiter,
    /// Each chunk on its way to the chunk servers has a clone.
    backlog: Arc<()>,
    long_backlog: usize,
    shortage: Mutex<Shortage>,
}

#[derive(Default)]
struct Shortage {
    refused_at: Option<Instant>,
    cut_at: Option<Instant>,
    cut: u64,
}

/// The memory of one chunk.
pub struct Allotment {
    pub bytes: u64,
    from: FairLimiter,
    permit: Permit,
}

impl UploadMemory {
    pub fn new(bytes: u64) -> Self {
        let limiter = |bytes| FairLimiter::new(bytes / KIB, "memory for uploads at this gateway");
        Self(Arc::new(Shared {
            large: limiter(bytes - bytes / 4),
            small: limiter(bytes / 4),
            backlog: Arc::default(),
            long_backlog: (bytes / 4 / CHUNK_BYTES_FIRST).max(LEAST_BACKLOG) as usize,
            shortage: Mutex::default(),
        }))
    }

    /// Memory that is free now, and that no queued body has a better claim to.
    pub fn try_take(&self, user: PrincipalId, bytes: u64) -> Option<Allotment> {
        let taken = self.take_free(user, bytes);
        if taken.is_none() {
            self.shortage().refused_at = Some(Instant::now());
        }
        taken
    }

    /// Waits in the queue, at most for `patience`. The caller must hold no memory that only it can release.
    pub async fn take(&self, user: PrincipalId, bytes: u64, patience: Duration) -> Option<Allotment> {
        if let Some(free) = self.take_free(user, bytes) {
            return Some(free);
        }
        let from = if bytes <= SMALL_BYTES { &self.0.small } else { &self.0.large };
        let permit = from.acquire(user, bytes.div_ceil(KIB), Instant::now() + patience).await.ok()?;
        Some(Allotment { bytes, from: from.clone(), permit })
    }

    fn take_free(&self, user: PrincipalId, bytes: u64) -> Option<Allotment> {
        let small = (bytes <= SMALL_BYTES).then_some(&self.0.small);
        small.into_iter().chain([&self.0.large]).find_map(|from| {
            let permit = from.try_acquire(user, bytes.div_ceil(KIB)).ok()?;
            Some(Allotment { bytes, from: from.clone(), permit })
        })
    }

    /// Whether another body needs this memory.
    pub fn is_wanted(&self, held: &Allotment) -> bool {
        held.from.has_waiters() || self.shortage().refused_at.is_some_and(|at| at.elapsed() < STILL_WANTED)
    }

    /// What a chunk keeps until it is durable.
    pub fn sending(&self, held: Allotment) -> impl Send + Sync + use<> {
        (held.permit, Arc::clone(&self.0.backlog))
    }

    /// Whether so many chunks are on their way that more would only wait longer at the chunk servers.
    pub fn has_backlog(&self) -> bool {
        Arc::strong_count(&self.0.backlog) > self.0.long_backlog
    }

    /// Counts a chunk that was cut short.
    pub fn note_cut(&self) {
        let mut shortage = self.shortage();
        (shortage.cut, shortage.cut_at) = (shortage.reported() + 1, Some(Instant::now()));
    }

    /// The chunks that were cut short in the present shortage; 0 if there is none.
    pub fn cut_lately(&self) -> u64 {
        self.shortage().reported()
    }

    fn shortage(&self) -> MutexGuard<'_, Shortage> {
        self.0.shortage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shortage {
    fn reported(&self) -> u64 {
        if self.cut_at.is_some_and(|at| at.elapsed() < REPORTED) { self.cut } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_shortage_is_reported_until_an_hour_has_passed_without_it() {
        let memory = UploadMemory::new(64 * MIB);
        for (pause, expected) in [(REPORTED / 2, 1), (REPORTED / 2, 2), (REPORTED, 0), (Duration::ZERO, 1)] {
            memory.note_cut();
            tokio::time::advance(pause).await;
            assert_eq!(memory.cut_lately(), expected);
        }
    }
}
