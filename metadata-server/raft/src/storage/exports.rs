//! Exports: checkpoints of the state that this member keeps while other members fetch them.
//!
//! ```text
//! snapshots/exports/READER-INDEX/    for the member with this raft id, with the log applied up to INDEX
//! ```
//! Each member's tables differ from the others', so a transfer can resume only from the checkpoint with which it began.
//! Therefore an export outlives newer snapshots, the lead, and the process. It is verified and hashed once, when its reader
//! first asks for it. `retention.rs` removes it.
//!
//! Crash promise: an export appears and disappears by a rename, so it is whole or not there.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use dfs_proto::v1::SnapshotFile;
use dfs_types::Position;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::files;
use super::state_store::{StateError, StateStore};
use crate::kv::{StateDb, StoreOptions, parallel};

/// Below `snapshots/`.
pub const FOLDER: &str = "exports";
/// After an export turned out to be unreadable, no other is made for so long: it would share the damaged file.
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(60);

/// The files of an export, in order of name.
pub type Manifest = Arc<Vec<SnapshotFile>>;

pub struct Exports {
    dir: PathBuf,
    options: StoreOptions,
    by_reader: Mutex<BTreeMap<u64, Arc<Export>>>,
    /// Held while a folder is made or removed. `by_reader` is never held that long.
    changing: Mutex<()>,
    /// Notified for each new export.
    pub created: Notify,
}

pub struct Export {
    pub reader: u64,
    /// Of the last entry that is applied in it.
    pub index: u64,
    pub total_bytes: u64,
    /// It has no key that was replaced or deleted up to this position.
    pub erased: Position,
    path: PathBuf,
    options: StoreOptions,
    /// Made by this process. Only then does damage in it say that the state is damaged.
    fresh: bool,
    verification: watch::Sender<Verification>,
    verified_rows: AtomicU64,
    last_read: Mutex<Instant>,
    closed: AtomicBool,
}

#[derive(Clone)]
enum Verification {
    NotBegun,
    Running,
    Passed(Manifest),
    Failed(String, Instant),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn parse_name(name: &str) -> Option<(u64, u64)> {
    let (reader, index) = name.split_once('-')?;
    Some((u64::from_str_radix(reader, 16).ok()?, index.parse().ok()?))
}

impl Exports {
    /// Finds the exports of an earlier process.
    pub fn open(snapshots: &Path, options: &StoreOptions) -> io::Result<Self> {
        let dir = snapshots.join(FOLDER);
        let mut by_reader = BTreeMap::new();
        for (name, path) in files::list_if_present(&dir)?.0 {
            match parse_name(&name).filter(|(reader, _)| !by_reader.contains_key(reader)) {
                Some((reader, index)) => {
                    by_reader.insert(reader, Export::of(path, reader, index, options, None)?);
                }
                None => files::remove_entry(&path)?,
            }
        }
        let by_reader = Mutex::new(by_reader);
        Ok(Self {
            dir,
            options: options.clone(),
            by_reader,
            changing: Mutex::new(()),
            created: Notify::new(),
        })
    }

    pub fn get(&self, reader: u64) -> Option<Arc<Export>> {
        lock(&self.by_reader).get(&reader).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Export>> {
        lock(&self.by_reader).values().cloned().collect()
    }

    /// Calls `then` if there is no export and none is being made, and makes none meanwhile. Does not block.
    pub(super) fn if_none(&self, then: impl FnOnce()) {
        let changing = self.changing.try_lock();
        if !matches!(changing, Err(TryLockError::WouldBlock)) && self.all().is_empty() {
            then();
        }
    }

    /// Removes the exports that `unwanted` picks. Their readers get errors from now on. Blocks.
    pub fn remove(&self, unwanted: impl Fn(&Export) -> bool) -> io::Result<()> {
        let _changing = lock(&self.changing);
        self.all().iter().filter(|export| unwanted(export)).try_for_each(|export| self.delete(export))
    }

    fn delete(&self, export: &Export) -> io::Result<()> {
        export.closed.store(true, Ordering::SeqCst);
        lock(&self.by_reader).remove(&export.reader);
        let doomed = export.path.with_extension("removed");
        fs::rename(&export.path, &doomed)?;
        files::sync_dir(&self.dir)?;
        files::remove_tree(&doomed)
    }
}

impl Drop for Exports {
    fn drop(&mut self) {
        self.all().iter().for_each(|export| export.closed.store(true, Ordering::SeqCst));
    }
}

impl StateStore {
    /// The export for `reader`. A new one is made unless there is one that reaches `min_index`. Blocks.
    pub fn export(&self, reader: u64, min_index: u64) -> Result<Arc<Export>, StateError> {
        let exports = &self.exports;
        let _changing = lock(&exports.changing);
        if let Some(old) = exports.get(reader) {
            match old.verification() {
                Verification::Failed(why, at) if at.elapsed() < RETRY_AFTER_FAILURE => {
                    return Err(io::Error::other(why).into());
                }
                Verification::Failed(..) => {}
                _ if old.index >= min_index => return Ok(old),
                _ => {}
            }
            exports.delete(&old)?;
        }
        self.hold_erasure();
        // A member that waits gets its state in any case. The next erasure removes an export that has old keys.
        let erased = self.erase_from_tables().unwrap_or_else(|error| {
            tracing::warn!(%error, "old keys are not erased before a snapshot is sent");
            Position::ZERO
        });
        let (meta, checkpoint) = self.checkpoint()?;
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let path = exports.dir.join(format!("{reader:016x}-{index}"));
        fs::create_dir_all(&exports.dir)?;
        fs::rename(checkpoint.path(), &path)?;
        let export = Export::of(path, reader, index, &exports.options, Some(erased))?;
        lock(&exports.by_reader).insert(reader, Arc::clone(&export));
        exports.created.notify_one();
        Ok(export)
    }
}

impl Export {
    /// `erased` is None for an export of an earlier process.
    fn of(
        path: PathBuf,
        reader: u64,
        index: u64,
        options: &StoreOptions,
        erased: Option<Position>,
    ) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            reader,
            index,
            total_bytes: files::list(&path)?.1,
            path,
            options: options.clone(),
            erased: erased.unwrap_or_default(),
            fresh: erased.is_some(),
            verification: watch::Sender::new(Verification::NotBegun),
            verified_rows: AtomicU64::new(0),
            last_read: Mutex::new(Instant::now()),
            closed: AtomicBool::new(false),
        }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its reader still wants it.
    pub fn touch(&self) {
        *lock(&self.last_read) = Instant::now();
    }

    pub fn idle(&self) -> Duration {
        lock(&self.last_read).elapsed()
    }

    /// It was removed, or this member has ended.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    pub fn verified_rows(&self) -> u64 {
        self.verified_rows.load(Ordering::Relaxed)
    }

    fn verification(&self) -> Verification {
        self.verification.borrow().clone()
    }

    /// A file cannot be read, or has changed since it was hashed. The next export is verified again.
    pub fn fail(&self, why: String) {
        self.verification.send_replace(Verification::Failed(why, Instant::now()));
    }

    /// Waits up to `patience` for the manifest. None: the verification, which the first call begins, still runs.
    pub async fn manifest(self: &Arc<Self>, patience: Duration) -> Result<Option<Manifest>, String> {
        self.touch();
        let begins = self.verification.send_if_modified(|now| {
            let begins = matches!(now, Verification::NotBegun);
            if begins {
                *now = Verification::Running;
            }
            begins
        });
        if begins {
            let export = Arc::clone(self);
            tokio::task::spawn_blocking(move || match export.verify_and_hash() {
                Ok(manifest) => drop(export.verification.send_replace(Verification::Passed(manifest))),
                Err(error) => export.fail(format!("the snapshot cannot be read: {error}")),
            });
        }
        let mut verification = self.verification.subscribe();
        let ended = verification.wait_for(|now| !matches!(now, Verification::Running));
        drop(tokio::time::timeout(patience, ended).await);
        match self.verification() {
            Verification::Passed(manifest) => Ok(Some(manifest)),
            Verification::Failed(why, _) => Err(why),
            Verification::NotBegun | Verification::Running => Ok(None),
        }
    }

    /// Both at once, so that they share the page cache and the count of rows shows the progress of both.
    fn verify_and_hash(&self) -> io::Result<Manifest> {
        std::thread::scope(|scope| {
            let hashing = scope.spawn(|| self.hash());
            let verified = self.verify();
            let manifest = hashing.join().map_err(|_| io::Error::other("hashing panicked"))?;
            verified.and(manifest)
        })
    }

    /// Compares every checksum, because damage on this disk must not become the only state of another member.
    fn verify(&self) -> io::Result<()> {
        let after_row = || {
            self.verified_rows.fetch_add(1, Ordering::Relaxed);
            self.is_closed()
        };
        let read = StateDb::open_read_only(&self.path, &self.options).and_then(|db| db.verify(after_row));
        // Files that vanish with their export are no damage.
        self.ensure_open()?;
        if let (Err(error), true) = (&read, self.fresh) {
            self.options.damage.note(error);
        }
        read.map_err(io::Error::other)
    }

    fn hash(&self) -> io::Result<Manifest> {
        let describe = |(name, path): &(String, PathBuf)| -> io::Result<SnapshotFile> {
            self.ensure_open()?;
            let (length, hash) = files::hash(path)?;
            Ok(SnapshotFile { name: name.clone(), length, blake3: hash.as_bytes().to_vec().into() })
        };
        parallel::try_map(&files::list(&self.path)?.0, parallel::reader_threads(), describe).map(Arc::new)
    }

    pub fn ensure_open(&self) -> io::Result<()> {
        match self.is_closed() {
            true => Err(io::Error::other("the snapshot was removed")),
            false => Ok(()),
        }
    }
}
