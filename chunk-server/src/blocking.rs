//! Every call into the store runs here, on one of a bounded number of threads that may block. So a slow disk does not
//! hold up the network.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use dfs_types::DfsError;

/// Store calls that one chunk server runs at once; more wait.
const MAX_BLOCKING_CALLS: usize = 64;
const MAX_WAITING_BLOCKING_CALLS: usize = 4_096;

/// A cheap handle; clones share the bounds.
#[derive(Clone)]
pub struct BlockingPool {
    pool: server_kit::BlockingPool,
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
        let pool = server_kit::BlockingPool::new(MAX_BLOCKING_CALLS, MAX_WAITING_BLOCKING_CALLS);
        Self { pool, under_way: Arc::default() }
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
        self.under_way.load(Ordering::Relaxed) > MAX_BLOCKING_CALLS / 2
    }
}

impl Default for BlockingPool {
    fn default() -> Self {
        Self::new()
    }
}
