//! `flock` and `fcntl` locks. Programs of this mount meet in a table for each inode. For other mounts that table is one lock of the
//! whole file in the cluster, which is raised before the table and lowered after it.
//!
//! - `calls`: lock, unlock, test and wait.
//! - `raise`, `lower`: the lock in the cluster, with the refresh after it is taken and the commits before it is given up.
//! - `lease`: the lease under which all are held, and fencing.

mod calls;
mod lease;
mod lower;
mod raise;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{Mutex, OwnedMutexGuard};

pub(crate) use self::lease::RENEWAL_INTERVAL;
use super::{FileSystem, Tree};
use crate::error::Result;
use crate::lock_table::{Lock, LockRange, LockTable};
use crate::store::{Lease, LockMode};

/// A lock stands for the files with these endings too. SQLite would roll back a journal that appears after its writer's lock
/// has gone, over the commits of the next writer.
const GUARDED_SUFFIXES: [&str; 3] = ["", "-journal", "-wal"];

#[derive(Default)]
pub(super) struct Locks {
    /// By inode. Each counts as a lookup of it.
    files: HashMap<u64, FileLocks>,
    lease: Option<Lease>,
    /// Of earlier mounts with this spool.
    old_leases: Vec<Lease>,
    /// The inodes whose lock a revocation has taken and whose holders go on, with the paths that they had then.
    lost: BTreeMap<u64, String>,
    lost_handles: HashSet<u64>,
    /// The requests that wait for a lock of this mount, with their inodes.
    waits: HashMap<u64, (u64, Lock)>,
    /// When the cluster has last refused to keep the lock of a path. The empty one stands for all.
    refusals: HashMap<String, Instant>,
    has_logged_refusal: bool,
    next_id: u64,
}

#[derive(Default)]
struct FileLocks {
    table: LockTable,
    reach: Reach,
    /// The kernel must drop its pages before a holder reads.
    has_stale_pages: bool,
    turn: Arc<Mutex<()>>,
}

#[derive(Clone, Copy, Default)]
enum Reach {
    #[default]
    Nothing,
    /// The cluster does not know of the table.
    Mount,
    Cluster(ClusterLock),
}

/// The two modes differ while the outcome of a request is unknown.
#[derive(Clone, Copy)]
struct ClusterLock {
    lease: Lease,
    /// New for each lock, so that a late unlock cannot end the next one.
    id: u64,
    at_least: Option<LockMode>,
    at_most: LockMode,
}

/// The right to change the locks of one inode. It comes before all other locks of the file system.
struct Turn<'a> {
    fs: &'a FileSystem,
    number: u64,
    guard: Option<OwnedMutexGuard<()>>,
}

impl Turn<'_> {
    fn with<T>(&self, change: impl FnOnce(&mut FileLocks) -> T) -> T {
        change(self.fs.tree().locks.file(self.number))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut tree = self.fs.tree();
        self.guard = None;
        let file = tree.locks.file(self.number);
        let is_unused = file.table.mode().is_none()
            && !matches!(file.reach, Reach::Cluster(_))
            && Arc::strong_count(&file.turn) == 1;
        if is_unused && !tree.locks.lost.contains_key(&self.number) {
            tree.locks.files.remove(&self.number);
            tree.inodes.forget(self.number, 1);
        }
    }
}

impl Locks {
    pub(super) fn is_held(&self, number: u64) -> bool {
        self.files.get(&number).is_some_and(|file| file.table.mode().is_some())
    }

    fn file(&mut self, number: u64) -> &mut FileLocks {
        self.files.get_mut(&number).expect("an inode has its entry during a turn")
    }

    fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}

impl Tree {
    /// A lock of this mount that is in the way. Another client's rewrite gives a file a second inode. The locks of the two meet in
    /// the cluster, or else here.
    fn obstacle(&self, number: u64, wanted: &Lock) -> Option<Lock> {
        let is_same_file = |other: u64, file: &FileLocks| {
            other == number || (matches!(file.reach, Reach::Mount) && self.inodes.are_one_file(number, other))
        };
        let mut files = self.locks.files.iter().filter(|(other, file)| is_same_file(**other, file));
        files.find_map(|(_, file)| file.table.conflict(wanted))
    }

    /// The inodes with a draft for which the lock of this one stands, itself first.
    fn guarded_drafts(&self, number: u64) -> Vec<u64> {
        let path = self.locks.lost.get(&number).map(String::as_str).or(self.inodes.locked_path(number));
        let by_name =
            GUARDED_SUFFIXES.iter().filter_map(|suffix| self.inodes.at(&format!("{}{suffix}", path?)));
        let all = std::iter::once(number).chain(by_name.filter(|other| *other != number));
        all.filter(|number| self.inodes.dirty.contains_key(number)).collect()
    }
}

impl FileSystem {
    async fn turn(&self, number: u64) -> Result<Turn<'_>> {
        let turn = {
            let mut tree = self.tree();
            if !tree.locks.files.contains_key(&number) {
                tree.inodes.get(number)?.lookups += 1;
            }
            Arc::clone(&tree.locks.files.entry(number).or_default().turn)
        };
        Ok(Turn { fs: self, number, guard: Some(turn.lock_owned().await) })
    }

    /// Whether a lock has brought the inode a version that the kernel's pages do not have.
    pub fn has_pages_from_before_lock(&self, number: u64) -> bool {
        self.tree().locks.files.get(&number).is_some_and(|file| file.has_stale_pages)
    }

    /// Whether the owner has a part of this range exclusively, also against other mounts. SQLite's `-shm` is left out: it is
    /// mapped and locked for each transaction, and of no use to another machine.
    pub fn may_have_mapped_writes(&self, number: u64, range: LockRange) -> bool {
        let tree = self.tree();
        let is_written = |held: &Lock| {
            held.mode == LockMode::Exclusive && held.range.owner == range.owner && held.range.overlaps(&range)
        };
        let file = tree.locks.files.get(&number).filter(|file| matches!(file.reach, Reach::Cluster(_)));
        file.is_some_and(|file| file.table.iter().any(is_written))
            && tree.inodes.live_path(number).is_some_and(|path| !path.ends_with("-shm"))
    }

    pub fn note_pages_dropped(&self, number: u64) {
        let mut tree = self.tree();
        if let Some(file) = tree.locks.files.get_mut(&number) {
            file.has_stale_pages = false;
        }
        if let Ok(inode) = tree.inodes.get(number) {
            inode.has_stale_pages = false;
        }
    }
}
