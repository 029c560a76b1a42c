//! Collects where inotify and the change feed say that something has changed. Nothing is decided from a hint: a pass reads the
//! present state of both sides, so late, doubled and reordered hints do no harm.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dfs_client::{Watcher, v1};
use notify::{EventKindMask, RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::folder::WatchedFolder;
use crate::is_excluded;
use tool_kit::Reporter;

/// With more hints than this, their side is read in full.
const MAX_HINTS: usize = 100_000;
/// A pass begins when no hint has come for so long, or after [`MAX_DEBOUNCE`].
const DEBOUNCE: Duration = Duration::from_millis(300);
const MAX_DEBOUNCE: Duration = Duration::from_secs(3);
const FEED_RETRY: Duration = Duration::from_secs(2);
/// inotify misses writes through mmap, through other hard links, and from other machines.
const RESCAN: Duration = Duration::from_secs(300);
const RESCAN_WITHOUT_INOTIFY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Hints {
    /// Files and directories. The empty path is the whole folder.
    pub local: BTreeSet<String>,
    /// Keys with their new version, or None for a delete.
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
    inotify_failed: AtomicBool,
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

    pub fn rescan_interval(&self) -> Duration {
        if self.inotify_failed.load(Ordering::Relaxed) { RESCAN_WITHOUT_INOTIFY } else { RESCAN }
    }

    /// Blocks while it registers the directories. Hints come until the result is dropped.
    pub fn follow_folder(
        self: Arc<Self>,
        folder: Arc<WatchedFolder>,
        reporter: Arc<dyn Reporter>,
    ) -> Option<RecommendedWatcher> {
        let (queue, root, warns) = (Arc::clone(&self), folder.path.clone(), Arc::clone(&reporter));
        let handler = move |event: notify::Result<notify::Event>| match event {
            Ok(event) if event.need_rescan() => queue.add_local(""),
            Ok(event) => {
                for path in event.paths.iter().filter_map(|path| path.strip_prefix(&folder.path).ok()) {
                    // The scan of its directory reports a name that is not UTF-8.
                    let key = path.ancestors().find_map(|path| path.to_str()).unwrap_or_default();
                    if key.is_empty() || !is_excluded(&folder.excludes, key) {
                        queue.add_local(key);
                    }
                }
            }
            Err(error) => queue.fall_back(&error, &*warns),
        };
        let config =
            notify::Config::default().with_follow_symlinks(false).with_event_kinds(EventKindMask::CORE);
        let mut watcher = RecommendedWatcher::new(handler, config)
            .inspect_err(|error| self.fall_back(error, &*reporter))
            .ok()?;
        if let Err(error) = watcher.watch(&root, RecursiveMode::Recursive) {
            self.fall_back(&error, &*reporter);
        }
        Some(watcher)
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
        let is_folder_marker = change.size == 0 && change.key.ends_with('/');
        let Some(key) = change.key.strip_prefix(prefix).filter(|_| !is_folder_marker) else { return };
        let version = (change.kind() != v1::FileChangeKind::Delete).then_some(change.version);
        self.add(|hints| {
            if hints.remote.len() < MAX_HINTS {
                hints.remote.insert((key.to_owned(), version));
            } else {
                hints.needs_listing = true;
            }
        });
    }

    fn fall_back(&self, error: &notify::Error, reporter: &dyn Reporter) {
        if !self.inotify_failed.swap(true, Ordering::Relaxed) {
            let seconds = RESCAN_WITHOUT_INOTIFY.as_secs();
            reporter.warning(&format!("scanning every {seconds} s, because inotify failed (`sysctl fs.inotify` shows its limits): {error}"));
        }
    }

    fn add(&self, change: impl FnOnce(&mut Hints)) {
        change(&mut self.hints.lock().unwrap_or_else(PoisonError::into_inner));
        self.arrived.notify_one();
    }
}
