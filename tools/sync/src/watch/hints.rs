//! Collects where inotify and the change feed say that something has changed. Nothing is decided from a hint: a pass reads the
//! present state of both sides, so late, doubled and reordered hints do no harm.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_client::{Watcher, v1};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// With more hints than this, their side is read in full.
const MAX_HINTS: usize = 100_000;
/// A pass begins when no hint has come for so long, or after [`MAX_DEBOUNCE`].
const DEBOUNCE: Duration = Duration::from_millis(300);
const MAX_DEBOUNCE: Duration = Duration::from_secs(3);
const FEED_RETRY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Hints {
    /// Files and directories. The empty path is the whole folder.
    pub local: BTreeSet<String>,
    /// Keys with their new version or the position of their new attributes, or None for a delete.
    pub remote: BTreeSet<(String, Option<u64>)>,
    /// The feed has a gap, or there were too many hints.
    pub needs_listing: bool,
    /// The next pass finds out why.
    pub feed_failed: bool,
}

#[derive(Default)]
pub(super) struct HintQueue {
    hints: Mutex<Hints>,
    arrived: Notify,
}

impl HintQueue {
    pub fn add_local(&self, path: &str) {
        self.add(|hints| {
            _ = hints.local.insert(if hints.local.len() < MAX_HINTS { path } else { "" }.to_owned())
        });
    }

    /// Waits up to `limit` for a hint, and then for the end of its burst.
    pub async fn take(&self, limit: Duration) -> Hints {
        if timeout(limit, self.arrived.notified()).await.is_ok() {
            let quiet = async { while timeout(DEBOUNCE, self.arrived.notified()).await.is_ok() {} };
            // Either way it is time for a pass.
            let _ = timeout(MAX_DEBOUNCE, quiet).await;
        }
        std::mem::take(&mut self.hints.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs until the feed has a gap.
    pub async fn follow_feed(self: Arc<Self>, mut feed: Watcher, prefix: String) {
        loop {
            match feed.next().await {
                Ok(page) => page.changes.iter().for_each(|change| self.add_remote(change, &prefix)),
                Err(error) if error.code == dfs_types::ErrorCode::CursorExpired => {
                    return self.add(|hints| hints.needs_listing = true);
                }
                Err(_) => {
                    self.add(|hints| hints.feed_failed = true);
                    sleep(FEED_RETRY).await;
                }
            }
        }
    }

    fn add_remote(&self, change: &v1::FileChange, prefix: &str) {
        let Some(key) = change.key.strip_prefix(prefix).filter(|key| !key.is_empty()) else { return };
        let version = match (change.kind(), change.cause()) {
            (v1::FileChangeKind::Delete, _) => None,
            (_, v1::FileChangeCause::Attributes) => Some(change.position),
            _ => Some(change.version),
        };
        self.add(|hints| {
            if hints.remote.len() < MAX_HINTS {
                hints.remote.insert((key.to_owned(), version));
            } else {
                hints.needs_listing = true;
            }
        });
    }

    fn add(&self, change: impl FnOnce(&mut Hints)) {
        change(&mut self.hints.lock().unwrap_or_else(PoisonError::into_inner));
        self.arrived.notify_one();
    }
}
