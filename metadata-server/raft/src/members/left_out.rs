//! Whether a server without data may form a cluster with others, or must not because there may be one already.
//!
//! Empty metadata servers form a new cluster if they find nobody who has data. But the old cluster may live on where they
//! did not look: its members may have come later than those with which it began. These call all servers that are or were
//! members, once a second. So a server without data first waits for such a call. If one came, it forms no cluster for a
//! while. The call does not count for ever, because that cluster may have been switched off since, and then new servers
//! would never form one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::elections::Heard;

/// Clones share what they know.
#[derive(Clone)]
pub struct LeftOut {
    for_good: Arc<AtomicBool>,
    called: Heard,
    call_counts_for: Duration,
    /// When this server began to wait for a call, and how long it does.
    began: Instant,
    pause: Duration,
}

impl LeftOut {
    pub fn new(call_counts_for: Duration, pause: Duration) -> Self {
        let began = Instant::now();
        Self { for_good: Arc::default(), called: Heard::default(), call_counts_for, began, pause }
    }

    /// This server has lost its data, or was started without initial members. Only a new start changes that.
    pub fn for_good(&self) {
        self.for_good.store(true, Ordering::Relaxed);
    }

    /// A member of a cluster that does not know this server has called or answered just now.
    pub fn called(&self) {
        self.called.now();
    }

    pub fn is_set(&self) -> bool {
        self.for_good.load(Ordering::Relaxed) || self.called.within(self.call_counts_for)
    }

    /// Whether this server has waited long enough, and nobody has called.
    pub fn may_form(&self) -> bool {
        self.began.elapsed() >= self.pause && !self.is_set()
    }
}
