//! Keeps the lag of the feed out of the calls that go by a name which exists.
//!
//! For `O_EXCL`, `mkdir`, `symlink` and the target of a rename, and after each `ESTALE`, the kernel looks a name up although its
//! entry has not expired. Such a lookup reads the feed up to now. A lookup after the expiry may be for the same calls, or one of
//! thousands for `git status`. So it reads the feed too, but those reads get only a small share of the time.

use std::time::{Duration, Instant};

use super::{FileSystem, lock};
use crate::cache::Node;
use crate::error::{Errno, Result};
use crate::path;

/// How long the kernel keeps names and attributes. After that it asks the mount's cache. So a lost invalidation is harmless.
pub(crate) const TTL: Duration = Duration::from_secs(1);
/// The optional reads take one part in so many of the time.
const SHARE: u32 = 50;
/// They may use their share of so long a time in advance.
const ADVANCE: Duration = Duration::from_millis(500);

impl FileSystem {
    /// Comes before a lookup of the kernel.
    pub async fn revalidate(&self, parent: u64, name: &str) {
        let (path, is_forced) = {
            let mut tree = self.tree();
            let Some(path) = tree.inodes.path(parent).map(|parent| path::join(parent, name)) else { return };
            // The lookup of any other name reads the cluster anyway.
            if tree.cache.get(&path, Instant::now()).is_none_or(|seen| matches!(seen.node, Node::Missing)) {
                return;
            }
            let inode = tree.inodes.at(&path).and_then(|number| tree.inodes.get(number).ok());
            let is_forced = inode.and_then(|inode| inode.named_at).is_some_and(|at| at.elapsed() < TTL);
            (path, is_forced)
        };
        if !is_forced {
            self.catch_up_if_affordable().await;
        } else if !self.catch_up().await {
            self.tree().cache.doubt(&path, Instant::now());
        }
    }

    /// Comes before an `opendir`. After `ESTALE` from this call the kernel looks the name up again, but not after one from `readdir`.
    pub async fn revalidate_directory(&self, number: u64) -> Result<()> {
        self.catch_up_if_affordable().await;
        match self.directory(number).await {
            // As on a disk, one that this mount has removed can be opened.
            Ok(_) | Err(Errno(libc::ENOENT)) => Ok(()),
            Err(errno) => Err(errno),
        }
    }

    async fn catch_up_if_affordable(&self) {
        let start = Instant::now();
        let is_live = self.tree().cache.is_live();
        if is_live && *lock(&self.reads_paid_until) <= start + ADVANCE {
            self.catch_up().await;
            let mut paid_until = lock(&self.reads_paid_until);
            *paid_until = start.max(*paid_until) + start.elapsed().min(TTL / 10) * SHARE;
        }
    }
}
