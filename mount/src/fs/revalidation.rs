//! Keeps the lag of the feed out of the calls that go by a name which exists.
//!
//! For `O_EXCL`, `mkdir`, `symlink` and the target of a rename, and after each `ESTALE`, the kernel looks a name up although its
//! entry has not expired. Such a lookup reads the feed up to now. A lookup after the expiry may be for the same calls, or one of
//! thousands for `git status`. So it reads the feed too, but those reads get only a small share of the time.
//!
//! The kernel repeats a walk only once, whichever of its calls gave `ESTALE`. So each lookup of a repeated walk reads the feed.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::versions::OLD_NAME_LASTS;
use super::{FileSystem, Stat, lock};
use crate::attr::Kind;
use crate::cache::Node;
use crate::error::{Errno, Result};
use crate::path;

/// How long the kernel keeps names and attributes. After that it asks the mount's cache. So a lost invalidation is harmless.
pub(crate) const TTL: Duration = Duration::from_secs(1);
/// The optional reads take one part in so many of the time.
const SHARE: u32 = 50;
/// They may use their share of so long a time in advance.
const ADVANCE: Duration = Duration::from_millis(500);
/// Where reads are slow, the advance grows to allow so many, or else the few lookups of one path would use it up.
const READS_IN_ADVANCE: u32 = 16;
const LONGEST_ADVANCE: Duration = Duration::from_secs(5);

/// The time that the optional reads may take.
pub(super) struct ReadBudget {
    /// Until when they have used up their share.
    paid_until: Instant,
    advance: Duration,
}

impl ReadBudget {
    pub fn new(now: Instant) -> Self {
        Self { paid_until: now, advance: ADVANCE }
    }

    fn allows(&self, now: Instant) -> bool {
        self.paid_until <= now + self.advance
    }

    fn charge(&mut self, start: Instant, took: Duration) {
        if self.paid_until <= start {
            *self = Self::new(start);
        }
        let cost = took.min(TTL / 10) * SHARE;
        self.paid_until += cost;
        self.advance = (cost * READS_IN_ADVANCE).clamp(self.advance, LONGEST_ADVANCE);
    }
}

/// A thread has got `ESTALE`. The mount cannot see where the repetition ends, so this must allow nothing that a later call may not do.
pub(super) struct RepeatedWalk {
    at: Instant,
    /// When its lookups have led to files that have just followed a rename, by inode.
    found: HashMap<u64, Instant>,
}

impl FileSystem {
    /// A lookup of the kernel.
    pub async fn walk(&self, parent: u64, name: &str, thread: u32) -> Result<Stat> {
        let is_repeated =
            lock(&self.repeated_walks).get(&thread).is_some_and(|walk| walk.at.elapsed() < OLD_NAME_LASTS);
        self.revalidate(parent, name, is_repeated).await;
        let stat = self.lookup(parent, name).await.inspect_err(|_| self.end_repetition(thread))?;
        if is_repeated {
            self.note_found(thread, parent, name, &stat);
        }
        Ok(stat)
    }

    /// Comes before each `ESTALE` that the kernel gets.
    pub fn expect_repetition(&self, thread: u32) {
        let (mut walks, at) = (lock(&self.repeated_walks), Instant::now());
        walks.retain(|_, walk| walk.at.elapsed() < OLD_NAME_LASTS);
        let walk = walks.entry(thread).or_insert_with(|| RepeatedWalk { at, found: HashMap::new() });
        walk.at = at;
        // All callers of another PID namespace are the thread 0.
        walk.found.retain(|_, at| thread == 0 && at.elapsed() < OLD_NAME_LASTS);
    }

    /// Whether the thread's repeated walk has reached the inode by the name that it has had since then.
    pub(super) fn has_found_since(&self, thread: u32, number: u64, moved_at: Instant) -> bool {
        let walks = lock(&self.repeated_walks);
        walks.get(&thread).and_then(|walk| walk.found.get(&number)).is_some_and(|at| *at >= moved_at)
    }

    fn note_found(&self, thread: u32, parent: u64, name: &str, stat: &Stat) {
        let (path, found_at) = {
            let mut tree = self.tree();
            let Some(path) = tree.inodes.path(parent).map(|parent| path::join(parent, name)) else { return };
            let inode = tree.inodes.get(stat.number).ok().filter(|inode| inode.path == path);
            (path, inode.is_some_and(|inode| inode.moved_at.is_some()).then(Instant::now))
        };
        if stat.attr.kind != Kind::File {
            self.note_other_kind(thread, &path, stat.attr.kind);
        } else if let Some(at) = found_at
            && let Some(walk) = lock(&self.repeated_walks).get_mut(&thread)
        {
            walk.found.insert(stat.number, at);
        }
    }

    async fn revalidate(&self, parent: u64, name: &str, is_repeated: bool) {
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
        if !is_forced && !is_repeated {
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

    #[cfg(test)]
    pub fn spend_optional_reads(&self) {
        lock(&self.read_budget).paid_until = Instant::now() + LONGEST_ADVANCE * SHARE;
    }

    async fn catch_up_if_affordable(&self) {
        let start = Instant::now();
        let is_live = self.tree().cache.is_live();
        if is_live && lock(&self.read_budget).allows(start) {
            self.catch_up().await;
            lock(&self.read_budget).charge(start, start.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a busy machine three lookups used it up, and an `O_EXCL` after them got `EEXIST` for a deleted file.
    #[test]
    fn slow_reads_get_a_burst_too_but_a_short_one() {
        for (micros, reads) in [(250, 41), (5_000, 17), (50_000, 3)] {
            let now = Instant::now();
            let mut budget = ReadBudget::new(now);
            for _ in 0..reads {
                assert!(budget.allows(now), "{micros}");
                budget.charge(now, Duration::from_micros(micros));
            }
            assert!(!budget.allows(now), "{micros}");
        }
    }
}
