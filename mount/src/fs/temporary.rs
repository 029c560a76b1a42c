//! rsync closes a temporary file, sets its mtime and its mode, and renames it. The rename carries those two changes, which would
//! cost a log entry each. If no rename comes, they are sent by themselves.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::{FileState, FileSystem};
use crate::attr::Attr;
use crate::error::{Errno, Result};
use crate::path;

const HELD_FOR: Duration = Duration::from_secs(1);

/// Whether a file that was made with `O_EXCL` and this mode is one of `mkstemp(".NAME.XXXXXX")`.
pub(super) fn is_temporary(path: &str, mode: u32) -> bool {
    let random = path::split(path).1.strip_prefix('.').and_then(|name| name.rsplit_once('.'));
    mode == 0o600
        && random
            .is_some_and(|(_, end)| end.len() == 6 && end.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

impl FileState {
    /// The cluster has older attributes than the inode.
    pub(crate) fn has_unsent_attributes(&self) -> bool {
        self.stored_attr.is_some()
    }
}

impl FileSystem {
    /// Whether a change of these attributes may wait for a rename.
    pub(super) fn hold_attributes(&self, number: u64, state: &mut FileState, stored: Attr) -> bool {
        let may_wait = state.is_temporary && state.is_new() && self.has_set_in_place.load(Ordering::Relaxed);
        if may_wait && state.stored_attr.is_none() {
            let tree = &mut *self.tree();
            let Ok(inode) = tree.inodes.get(number) else { return false };
            inode.lookups += u64::from(tree.unsent.insert(number, Instant::now()).is_none());
            state.stored_attr = Some(stored);
        }
        state.stored_attr.is_some()
    }

    pub(super) fn unsent_attributes(
        &self,
        number: u64,
        state: &FileState,
    ) -> Result<BTreeMap<String, String>> {
        let attr = self.attr(number)?;
        Ok(state.stored_attr.map(|stored| attr.changes_from(&stored)).unwrap_or_default())
    }

    /// A draft takes them into its commit. After an outage they still wait.
    pub(super) async fn send_attributes(&self, number: u64, state: &mut FileState) -> Result<()> {
        let Some(stored) = state.stored_attr.take() else { return Ok(()) };
        let path = self.tree().inodes.live_path(number).map(str::to_owned);
        let Some(path) = path.filter(|_| state.draft.is_none()) else { return Ok(()) };
        let outcome = self.store_attributes(number, &path, state, (stored, self.attr(number)?)).await;
        match outcome {
            Ok(()) => {}
            Err(Errno(libc::EIO | libc::EINTR)) => state.stored_attr = Some(stored),
            Err(Errno(errno)) => {
                tracing::warn!(key = ?path, errno, "the mode and the mtime of this temporary file were not stored");
                self.tree().inodes.get(number)?.is_outdated = true;
            }
        }
        outcome
    }

    /// Sends those that have waited long enough by `now`.
    pub(super) async fn send_due_attributes(&self, now: Instant) {
        let due: Vec<u64> = {
            let unsent = &self.tree().unsent;
            let due = unsent.iter().filter(|(_, at)| now.saturating_duration_since(**at) >= HELD_FOR);
            due.map(|(number, _)| *number).collect()
        };
        for number in due {
            let _claim = self.claim(number).await;
            let Ok(mut state) = self.state(number).await else { continue };
            if self.send_attributes(number, &mut state).await.is_err() && state.has_unsent_attributes() {
                return;
            }
            let mut tree = self.tree();
            if tree.unsent.remove(&number).is_some() {
                tree.inodes.forget(number, 1);
            }
        }
    }

    /// At the end of the mount. The spool does not have them, so those that are left are logged.
    pub(super) async fn drain_attributes(&self, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.send_all_attributes()).await;
        let tree = self.tree();
        for key in tree.unsent.keys().filter_map(|number| tree.inodes.live_path(*number)) {
            tracing::warn!(?key, "the mode and the mtime of this temporary file may not have been stored");
        }
    }

    pub(super) async fn send_all_attributes(&self) {
        self.send_due_attributes(Instant::now() + HELD_FOR).await;
    }
}
