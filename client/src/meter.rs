//! Counts the bytes of one transfer to or from chunk servers, so that a slow one can be told from one that stands still.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// How many bytes have moved, and when the last ones did.
pub(crate) struct Meter {
    start: Instant,
    taken: AtomicU64,
    at_ms: AtomicU64,
}

impl Meter {
    pub fn new() -> Self {
        Self { start: Instant::now(), taken: AtomicU64::new(0), at_ms: AtomicU64::new(0) }
    }

    pub fn take(&self, bytes: u64) {
        self.taken.fetch_add(bytes, Ordering::Relaxed);
        self.at_ms.store(self.start.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    pub fn taken(&self) -> u64 {
        self.taken.load(Ordering::Relaxed)
    }

    /// From the start to the last byte.
    pub fn moving(&self) -> Duration {
        Duration::from_millis(self.at_ms.load(Ordering::Relaxed))
    }

    /// From the last byte to now.
    pub fn idle(&self) -> Duration {
        self.start.elapsed().saturating_sub(self.moving())
    }
}
