//! Bounds the bytes that a gateway has in flight to or from the chunk servers, like the congestion window of TCP.
//!
//! A gateway can have far more in memory than its nodes can take within their deadlines. If it sent all that, puts would time out
//! and leave replicas to repair. So chunks wait here, where no deadline runs. The window grows while transfers end quickly, and
//! shrinks when they queue at the nodes. That needs no knowledge of their memory or disks, or of other gateways.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use admission::{FairLimiter, Permit};
use dfs_types::PrincipalId;
use dfs_types::limits::{CHUNK_BYTES_FIRST, DATA_MESSAGE_BYTES, FORWARD_STALL_MS, MAX_SEALED_BYTES, MIB};
use tokio::time::{Instant, sleep_until};

/// About what the smallest node admits at once.
const MIN_WINDOW_BYTES: u64 = 80 * MIB;
/// With fewer than three chunks for each node, some disks idle while others queue. So the minimum grows with the busy nodes.
const MIN_BYTES_PER_NODE: u64 = 3 * CHUNK_BYTES_FIRST;
/// If the gateway's own link is what is slow, each further chunk makes one more node busy. This ends that feedback.
const LARGEST_MIN_WINDOW_BYTES: u64 = 2 * MIN_WINDOW_BYTES;
/// A transfer that is faster lets the window grow.
const FAST_TRANSFER: Duration = Duration::from_millis(500);
/// One that is slower shrinks it. The window can double before that shows, which is still well within the deadlines.
const SLOW_TRANSFER: Duration = Duration::from_millis(FORWARD_STALL_MS / 4);
/// After such a pause the window begins again at its minimum, because the nodes may be busy with others by then.
const RESTART_AFTER: Duration = Duration::from_secs(10);
/// The limiter needs a deadline. Callers give up long before.
const LONGEST_WAIT: Duration = Duration::from_secs(3600);
const _: () = assert!(MAX_SEALED_BYTES <= MIN_WINDOW_BYTES);

/// Of one direction. Realms share it fairly.
pub(crate) struct CongestionWindow {
    limiter: FairLimiter,
    state: Mutex<WindowState>,
}

struct WindowState {
    bytes: u64,
    min_bytes: u64,
    last_success: Instant,
}

/// A transfer's part of the window.
pub(crate) struct WindowPermit<'w> {
    window: &'w CongestionWindow,
    bytes: u64,
    /// Only a window that makes transfers wait has a reason to grow.
    has_waited: bool,
    granted: Instant,
    _permit: Permit,
}

impl CongestionWindow {
    pub fn new() -> Self {
        let state = WindowState {
            bytes: MIN_WINDOW_BYTES,
            min_bytes: MIN_WINDOW_BYTES,
            last_success: Instant::now(),
        };
        Self { limiter: FairLimiter::new(state.bytes, "free part of the window"), state: Mutex::new(state) }
    }

    /// Whether a transfer of so many bytes needs a part of the window.
    pub fn counts(bytes: u64) -> bool {
        bytes > DATA_MESSAGE_BYTES as u64
    }

    /// So many nodes have transfers in flight now.
    pub fn spread_over(&self, nodes: usize) {
        self.lock().min_bytes =
            (nodes as u64 * MIN_BYTES_PER_NODE).clamp(MIN_WINDOW_BYTES, LARGEST_MIN_WINDOW_BYTES);
        self.resize(|bytes| bytes);
    }

    /// Waits until a transfer of so many bytes may begin. None: it begins without a permit, because it is small, the queue is full,
    /// or no transfer has succeeded for as long as `patience`. So the window fails nothing, and an outage shows its own error.
    pub async fn enter(&self, realm: &[u8], bytes: u64, patience: Duration) -> Option<WindowPermit<'_>> {
        if !Self::counts(bytes) {
            return None;
        }
        let (caller, begun) = (PrincipalId::from_slice(realm).unwrap_or_default(), Instant::now());
        if self.lock().last_success + RESTART_AFTER < begun {
            self.resize(|_| MIN_WINDOW_BYTES);
        }
        let (permit, has_waited) = match self.limiter.try_acquire(caller, bytes) {
            Ok(permit) => (permit, false),
            // Boxed, so that the future of every transfer stays small.
            Err(_) => (Box::pin(self.wait(caller, bytes, begun, patience)).await?, true),
        };
        Some(WindowPermit { window: self, bytes, has_waited, granted: Instant::now(), _permit: permit })
    }

    async fn wait(
        &self,
        caller: PrincipalId,
        bytes: u64,
        begun: Instant,
        patience: Duration,
    ) -> Option<Permit> {
        let stalled = async {
            loop {
                let ends = self.lock().last_success.max(begun) + patience;
                if ends <= Instant::now() {
                    return;
                }
                sleep_until(ends).await;
            }
        };
        tokio::select! {
            biased;
            permit = self.limiter.acquire(caller, bytes, begun + LONGEST_WAIT) => permit.ok(),
            () = stalled => None,
        }
    }

    fn resize(&self, next: impl FnOnce(u64) -> u64) {
        let mut state = self.lock();
        let bytes = next(state.bytes).max(state.min_bytes);
        if std::mem::replace(&mut state.bytes, bytes) != bytes {
            self.limiter.resize(bytes);
        }
    }

    fn lock(&self) -> MutexGuard<'_, WindowState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WindowPermit<'_> {
    /// Without `has_moved_bytes`, as for a chunk that the cluster had already, the time says nothing about the nodes.
    pub fn succeeded(self, has_moved_bytes: bool) {
        let took = self.granted.elapsed();
        self.window.lock().last_success = Instant::now();
        self.window
            .resize(|window| next_window(window, self.bytes, took, self.has_waited && has_moved_bytes));
    }
}

/// When all transfers of one window have ended, it has doubled or halved.
fn next_window(window: u64, bytes: u64, took: Duration, may_grow: bool) -> u64 {
    // A long chunk takes its time also on an idle node.
    let took = took / (bytes / CHUNK_BYTES_FIRST).max(1) as u32;
    if took > SLOW_TRANSFER {
        window.saturating_sub(bytes / 2)
    } else if took < FAST_TRANSFER && may_grow {
        window + bytes
    } else {
        window
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    const CHUNK: u64 = 4 * MIB;
    const PATIENCE: Duration = Duration::from_secs(60);

    /// Each gateway has 512 chunks for nodes that store so many a second, in order, and answer 100 ms later. Returns the longest
    /// that a chunk was in flight, and the share of the nodes' throughput that was used.
    async fn burst(gateways: usize, chunks_per_second: u32) -> (Duration, f64) {
        let windows: Vec<_> = (0..gateways).map(|_| CongestionWindow::new()).collect();
        let (start, each) = (Instant::now(), Duration::from_secs(1) / chunks_per_second);
        let busy_until = Mutex::new(start);
        let put = async |window: &CongestionWindow| {
            let permit = window.enter(&[1; 16], CHUNK, PATIENCE).await.expect("the window moves");
            let sent = Instant::now();
            let stored = {
                let mut busy_until = busy_until.lock().unwrap();
                *busy_until = sent.max(*busy_until) + each;
                *busy_until
            };
            sleep_until(stored + Duration::from_millis(100)).await;
            permit.succeeded(true);
            sent.elapsed()
        };
        let times = join_all(windows.iter().flat_map(|window| [window; 512]).map(put)).await;
        let used = (each * times.len() as u32).div_duration_f64(start.elapsed());
        (times.into_iter().max().unwrap(), used)
    }

    #[tokio::test(start_paused = true)]
    async fn slow_nodes_are_kept_busy_and_get_no_more_than_they_store_in_time() {
        for (gateways, chunks_per_second) in [(1, 12), (1, 40), (4, 40), (4, 200)] {
            let (longest, used) = burst(gateways, chunks_per_second).await;
            assert!(
                longest < 2 * SLOW_TRANSFER && used > 0.95,
                "{gateways} {chunks_per_second}: {longest:?} {used}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn fast_nodes_get_more_than_the_minimum() {
        // The minimum alone carries 170 chunks a second.
        let (_, used) = burst(1, 1000).await;
        assert!(used > 0.5, "{used}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_window_holds_up_neither_another_realm_nor_the_error_of_an_outage() {
        let window = CongestionWindow::new();
        let start = Instant::now();
        let held = join_all((0..17).map(|_| window.enter(&[1; 16], CHUNK, PATIENCE))).await;
        assert!(held.iter().all(Option::is_some));
        assert!(window.enter(&[2; 16], CHUNK, PATIENCE).await.is_some());
        assert!(window.enter(&[1; 16], DATA_MESSAGE_BYTES as u64, PATIENCE).await.is_none());
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert!(window.enter(&[1; 16], CHUNK, PATIENCE).await.is_none());
        assert_eq!(start.elapsed(), PATIENCE);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_nodes_get_a_few_chunks_each() {
        let window = CongestionWindow::new();
        for (nodes, chunks) in [(3, 17), (12, 31), (100, 35), (3, 17)] {
            window.spread_over(nodes);
            for _ in 0..50 {
                let permit = window.enter(&[1; 16], CHUNK, PATIENCE).await.unwrap();
                sleep(2 * SLOW_TRANSFER).await;
                permit.succeeded(true);
            }
            let entered = join_all((0..50).map(|_| window.enter(&[1; 16], CHUNK, FAST_TRANSFER))).await;
            assert_eq!(entered.iter().flatten().count(), chunks, "{nodes} nodes");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_begins_again_after_a_pause() {
        let window = CongestionWindow::new();
        window.resize(|bytes| 10 * bytes);
        sleep(2 * RESTART_AFTER).await;
        drop(window.enter(&[1; 16], CHUNK, PATIENCE).await);
        assert_eq!(window.lock().bytes, MIN_WINDOW_BYTES);
    }
}
