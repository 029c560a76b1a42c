//! The file system: the calls of the kernel, by inode number, over a [`Store`]. It knows neither FUSE nor the network.
//!
//! Locks, in the order in which they are taken: the turn of `locks`, a guard of `moves`, the states of inodes (the lower number first), `tree`. No lock is
//! held while the kernel is notified. A call must run to its end: do not drop its future.

mod attributes;
mod calls;
mod checkpoints;
mod commit;
mod conflicts;
mod content;
mod directories;
mod drops;
mod edits;
mod feed;
mod files;
mod fragments;
mod links;
mod locks;
mod lookup;
mod moves;
mod names;
mod orphans;
mod rename;
mod rename_folder;
mod retry;
mod revalidation;
mod rights;
mod send;
mod sqlite;
mod superseded;
mod temporary;
mod versions;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use dfs_client::{DfsError, ErrorCode};
use dfs_types::limits::MAX_KEY_BYTES;
use dfs_types::{Backoff, Entropy as _, OsEntropy};
use tokio::sync::{Notify, OwnedMutexGuard, Semaphore, oneshot};

pub(crate) use self::attributes::AttrChange;
use self::calls::check_not_interrupted;
pub(crate) use self::calls::{Ending, finish_interrupted, run_until};
pub(crate) use self::files::{Access, FileState};
pub(crate) use self::locks::RENEWAL_INTERVAL;
pub(crate) use self::names::NewNode;
pub(crate) use self::revalidation::TTL;
use crate::attr::{Attr, Kind, now_ns};
use crate::cache::{NameCache, Node, Sighting};
use crate::error::{Errno, Result, is_transient};
use crate::inodes::Inodes;
use crate::options::MountOptions;
use crate::path;
use crate::spool::Spool;
use crate::store::{Seed, Store, StoreResult, Usage};

const BACKOFF: Backoff = Backoff::from_millis(50, 1000);
/// Chunks that are read from the spool at once, before they count in the memory of transfers.
const CHUNK_BUFFERS: usize = 4;

/// An inode as the kernel gets it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stat {
    pub number: u64,
    pub attr: Attr,
    pub uid: u32,
    pub gid: u32,
    pub links: u32,
    /// False: the kernel must ask again before it uses this.
    pub is_fresh: bool,
}

pub(crate) enum Invalidation {
    /// The kernel must look it up again.
    Name { parent: u64, name: String },
    /// Dropped when those before it are done.
    Barrier(oneshot::Sender<()>),
}

struct Tree {
    inodes: Inodes,
    cache: NameCache,
    moves: moves::Moves,
    locks: locks::Locks,
    /// The paths that this mount is deleting or renaming.
    removals: Vec<String>,
    /// The directories without a marker whose witnesses the feed has shown to be removed.
    unwitnessed: BTreeSet<u64>,
    /// Since when inodes may have attributes that wait for a rename. Each counts as a lookup.
    unsent: BTreeMap<u64, Instant>,
    /// The changes up to here are applied.
    feed_cursor: u64,
}

impl Tree {
    /// Notes what a mutation of this mount has made of a path.
    fn record(&mut self, path: &str, node: Node, position: u64) {
        self.cache.learn(path, Sighting { node, position }, Instant::now());
    }

    /// A name came or went.
    fn touch_parent(&mut self, path: &str) {
        self.cache.touch(path::split(path).0, Some(now_ns()));
    }
}

pub(crate) struct FileSystem {
    pub options: MountOptions,
    store: Arc<dyn Store>,
    spool: Arc<Spool>,
    key_prefix: String,
    /// The user and the group of this process.
    owner: (u32, u32),
    tree: Mutex<Tree>,
    moves_changed: Notify,
    locks_changed: Notify,
    lease_changes: tokio::sync::Mutex<()>,
    /// When the last read of the feed that a call has waited for began.
    caught_up: tokio::sync::Mutex<Option<Instant>>,
    /// For the optional reads of the feed.
    read_budget: Mutex<revalidation::ReadBudget>,
    /// By handle.
    listings: Mutex<HashMap<u64, Arc<lookup::Snapshot>>>,
    /// By thread and path.
    stale_opens: Mutex<HashMap<(u32, String), versions::StaleOpen>>,
    /// By thread.
    repeated_walks: Mutex<HashMap<u32, revalidation::RepeatedWalk>>,
    /// The folders whose share links may have to end, and how often each was checked.
    pending_links: Mutex<BTreeMap<String, u32>>,
    /// When a write was last found to be allowed, by directory.
    writable: Mutex<HashMap<String, Instant>>,
    usage: Mutex<Option<(Instant, Usage)>>,
    next_handle: AtomicU64,
    /// Random.
    first_writer_id: u128,
    /// When the cluster has last said that its feature level is too low to change attributes in place.
    in_place_refused: Mutex<Option<Instant>>,
    /// It has done that once, so a rename can carry attributes.
    has_set_in_place: AtomicBool,
    buffers: Semaphore,
    /// Ends the commits that are under way.
    abandon: Notify,
    /// When a drop of a version was last refused, which is a line in the audit log, or found needless.
    drops_paused: Arc<Mutex<Option<Instant>>>,
    invalidations: SyncSender<Invalidation>,
}

impl FileSystem {
    pub fn new(
        options: MountOptions,
        store: Arc<dyn Store>,
        spool: Arc<Spool>,
        invalidations: SyncSender<Invalidation>,
    ) -> Self {
        let inodes = Inodes::new(options.source(), Attr::new(Kind::Directory, options.dir_mode, now_ns()));
        Self {
            key_prefix: options.key_prefix(),
            options,
            store,
            spool,
            owner: (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw()),
            tree: Mutex::new(Tree {
                inodes,
                cache: NameCache::default(),
                moves: moves::Moves::default(),
                locks: locks::Locks::default(),
                removals: Vec::new(),
                unwitnessed: BTreeSet::new(),
                unsent: BTreeMap::new(),
                feed_cursor: 0,
            }),
            moves_changed: Notify::new(),
            locks_changed: Notify::new(),
            lease_changes: tokio::sync::Mutex::default(),
            caught_up: tokio::sync::Mutex::default(),
            read_budget: Mutex::new(revalidation::ReadBudget::new(Instant::now())),
            listings: Mutex::default(),
            stale_opens: Mutex::default(),
            repeated_walks: Mutex::default(),
            pending_links: Mutex::default(),
            writable: Mutex::default(),
            usage: Mutex::default(),
            next_handle: AtomicU64::new(1),
            first_writer_id: u128::from_le_bytes(OsEntropy.array()),
            in_place_refused: Mutex::default(),
            has_set_in_place: AtomicBool::new(false),
            buffers: Semaphore::new(CHUNK_BUFFERS),
            abandon: Notify::new(),
            drops_paused: Arc::default(),
            invalidations,
        }
    }

    pub fn forget(&self, number: u64, lookups: u64) {
        self.tree().inodes.forget(number, lookups);
    }

    /// It never fails and hardly waits, so that `df` works in an outage.
    pub async fn usage(&self) -> Usage {
        const LIFETIME: Duration = Duration::from_secs(2);
        let known = *lock(&self.usage);
        if let Some((_, usage)) = known.filter(|(at, _)| at.elapsed() < LIFETIME) {
            return usage;
        }
        let usage = within(LIFETIME, self.store.usage()).await.ok();
        let usage = usage.or(known.map(|(_, usage)| usage)).unwrap_or_default();
        *lock(&self.usage) = Some((Instant::now(), usage));
        usage
    }

    /// Until the kernel has forgotten the names that are known to have changed, or for `lifetime`, after which it has anyway.
    pub async fn wait_for_invalidations(&self, lifetime: Duration) {
        let (barrier, done) = oneshot::channel();
        // Kept if the queue is full.
        let _unsent = self.invalidations.try_send(Invalidation::Barrier(barrier));
        let _ = tokio::time::timeout(lifetime, done).await;
    }

    pub fn size(&self, number: u64) -> Option<u64> {
        self.attr(number).ok().map(|attr| attr.size)
    }

    #[cfg(test)]
    pub fn inode_count(&self) -> usize {
        self.tree().inodes.count()
    }

    fn tree(&self) -> MutexGuard<'_, Tree> {
        lock(&self.tree)
    }

    async fn state(&self, number: u64) -> Result<OwnedMutexGuard<FileState>> {
        let state = Arc::clone(&self.tree().inodes.get(number)?.state);
        let mut state = state.lock_owned().await;
        self.relocate(number, &mut state);
        Ok(state)
    }

    pub fn path(&self, number: u64) -> Result<String> {
        Ok(self.tree().inodes.get(number)?.path.clone())
    }

    fn fits(&self, key: &str) -> bool {
        self.key_prefix.len() + key.len() <= MAX_KEY_BYTES
    }

    fn check_writable(&self) -> Result<()> {
        if self.options.read_only { Err(Errno(libc::EROFS)) } else { Ok(()) }
    }

    /// Odd if it may write. Never 0, which stands for a call without a handle.
    fn new_handle(&self, writes: bool) -> u64 {
        (self.next_handle.fetch_add(1, Ordering::Relaxed) << 1) | u64::from(writes)
    }

    fn stat(&self, tree: &mut Tree, number: u64) -> Result<Stat> {
        let inode = tree.inodes.get(number)?;
        let mut attr = inode.attr;
        if attr.kind == Kind::Directory
            && let Some(time_ns) = tree.cache.modified_ns(&inode.path)
        {
            (attr.mtime_ns, attr.ctime_ns) = (time_ns, time_ns.max(attr.ctime_ns));
        }
        if self.options.gid.is_some() {
            attr.mode |= (attr.mode & 0o700) >> 3;
        }

        let shown = |given: Option<u32>, stored: Option<u32>| given.or(stored.filter(|_| self.has_owners()));
        Ok(Stat {
            number,
            attr,
            uid: shown(self.options.uid, attr.uid).unwrap_or(self.owner.0),
            gid: shown(self.options.gid, attr.gid).unwrap_or(self.owner.1),
            // For a directory, 1 tells `find` that its subdirectories are not counted.
            links: u32::from(!inode.is_removed && (inode.gone_at.is_none() || inode.opens == 0)),
            is_fresh: true,
        })
    }

    /// For a response that the kernel counts as a lookup.
    fn entry(&self, tree: &mut Tree, number: u64) -> Result<Stat> {
        let inode = tree.inodes.get(number)?;
        (inode.lookups, inode.named_at) = (inode.lookups + 1, Some(Instant::now()));
        self.stat(tree, number)
    }

    /// If the queue is full, the kernel's entry expires within a second.
    fn invalidate(&self, tree: &Tree, path: &str) {
        let (parent, name) = path::split(path);
        if let Some(parent) = tree.inodes.at(parent) {
            let _ = self.invalidations.try_send(Invalidation::Name { parent, name: name.to_owned() });
        }
    }

    /// Repeats a call through an outage, for at most the mount's timeout.
    async fn patiently<T, F>(&self, call: impl Fn() -> F) -> StoreResult<T>
    where
        F: Future<Output = StoreResult<T>>,
    {
        let (start, mut retry) = (Instant::now(), 0);
        let left = || self.options.timeout.saturating_sub(start.elapsed());
        loop {
            let error = match within(left(), call()).await {
                Err(error) if is_transient(&error) => error,
                outcome => return outcome,
            };
            tokio::time::sleep(BACKOFF.delay(retry).min(left())).await;
            if left().is_zero() || check_not_interrupted().is_err() {
                return Err(error);
            }
            retry += 1;
        }
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = StoreResult<T>>) -> StoreResult<T> {
    tokio::time::timeout(limit, call).await.unwrap_or_else(|_| Err(timed_out()))
}

fn new_seed() -> Seed {
    OsEntropy.array()
}

fn timed_out() -> DfsError {
    DfsError::new(ErrorCode::Timeout, "the cluster did not respond in time")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
