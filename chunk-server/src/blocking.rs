//! Every call into the store runs here, on one of a bounded number of threads that may block. So a slow disk does not
//! hold up the network.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use dfs_types::DfsError;

use crate::sizing::Sizing;

/// Store calls that a small chunk server runs at once; more wait.
const MAX_BLOCKING_CALLS: usize = 64;
/// Calls hash, encode and wait for the disk, so a large server runs several for each core.
const BLOCKING_CALLS_PER_CORE: usize = 3;
const MAX_WAITING_BLOCKING_CALLS: usize = 4_096;

/// A cheap handle; clones share the bounds.
#[derive(Clone)]
pub struct BlockingPool {
    pool: server_kit::BlockingPool,
    max_running: usize,
    under_way: Arc<AtomicUsize>,
}

/// Counts a call for as long as somebody waits for it.
struct UnderWay(Arc<AtomicUsize>);

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl BlockingPool {
    pub fn new() -> Self {
        Self::sized(Sizing::default())
    }

    pub fn sized(sizing: Sizing) -> Self {
        let max_running = MAX_BLOCKING_CALLS.max(BLOCKING_CALLS_PER_CORE * usize::from(sizing.busy_cores()));
        let max_waiting = sizing.scaled(MAX_WAITING_BLOCKING_CALLS as u64) as usize;
        Self {
            pool: server_kit::BlockingPool::new(max_running, max_waiting),
            max_running,
            under_way: Arc::default(),
        }
    }

    /// Waits for a free place and runs `work` on a thread that may block. If the caller is dropped meanwhile, work that
    /// has begun still runs to its end.
    ///
    /// # Errors
    /// What `work` answers; `overloaded` if too many wait already; `internal` if it panicked.
    pub async fn run<T, E>(&self, work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, DfsError>
    where
        T: Send + 'static,
        E: Into<DfsError> + Send + 'static,
    {
        self.under_way.fetch_add(1, Ordering::Relaxed);
        let _under_way = UnderWay(self.under_way.clone());
        self.pool.run(work).await?.map_err(Into::into)
    }

    /// Whether callers use so much of the pool that background work should wait.
    pub fn is_busy(&self) -> bool {
        self.under_way.load(Ordering::Relaxed) > self.max_running / 2
    }
}

impl Default for BlockingPool {
    fn default() -> Self {
        Self::new()
    }
}
