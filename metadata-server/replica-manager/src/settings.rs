//! The settings of the replica manager. A metadata server takes them from its configuration.

use std::time::Duration;

use background_work::Next;
use dfs_types::ClusterId;

use crate::LivenessTimes;

/// The default of [`Timing::auto_drain_ms`].
pub const AUTO_DRAIN_MS: u64 = 10 * 60_000;
/// The default of [`Timing::challenge_interval_ms`].
pub const CHALLENGE_INTERVAL_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Copy)]
pub struct Settings {
    pub cluster: ClusterId,
    pub timing: Timing,
    pub liveness: LivenessTimes,
    /// Between two heartbeats of a node.
    pub heartbeat_ms: u64,
}

/// Intervals and periods. Those that decide something are in cluster time, the others by the leader's own clock.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Pause of a worker that found nothing to do.
    pub background_ms: u64,
    /// Chunks of a node that went down are copied elsewhere after this time. Last copies do not wait.
    pub repair_delay_ms: u64,
    /// Rebalancing starts when the same nodes have been uneven for this long, by the leader's clock.
    pub rebalance_delay_ms: u64,
    pub trash_period_ms: u64,
    /// A disk that is read-only for so long is drained; 0: no disk is drained without an operator.
    pub auto_drain_ms: u64,
    /// The epoch floor stays this far behind.
    pub floor_lag_ms: u64,
    /// An upload without a new page for this long is ended.
    pub upload_expiry_ms: u64,
    /// Copies under way at once in the whole cluster.
    pub repair_parallel: usize,
    /// At most so many of them go to one node, and come from one. In a large cluster this is what bounds them.
    pub repair_per_node: usize,
    /// Bytes that background copies may move to and from one node; 0: no limit; None: by its capacity.
    pub repair_bytes_per_second: Option<u64>,
    /// Between two looks at all that a node has.
    pub inventory_interval_ms: u64,
    /// Between two rounds of challenges to one node; 0: there are none.
    pub challenge_interval_ms: u64,
    /// Caps every page of rows. Only a simulation lowers it, so that its few chunks need cursors and a census.
    pub max_page_rows: usize,
}

impl Timing {
    pub fn pause(&self) -> Next {
        Next::After(Duration::from_millis(self.background_ms))
    }

    /// A pause for work that need not be prompt.
    pub fn pause_at_least(&self, least: Duration) -> Next {
        Next::After(Duration::from_millis(self.background_ms).max(least))
    }

    /// At once if something was done, else after a pause.
    pub fn again_if(&self, done: bool) -> Next {
        if done { Next::Now } else { self.pause() }
    }
}
