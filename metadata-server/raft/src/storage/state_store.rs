//! The state on disk: which of several databases counts, what it has applied, and where snapshots of
//! it lie (`install.rs`).
//!
//! ```text
//! state/CURRENT        "dfs-state 1\ndb-7\n": the database that counts
//! state/db-7/          it
//! snapshots/N/         checkpoints for backups, hard links of tables; nothing here counts after a restart
//! snapshots/exports/   checkpoints that other members fetch (`exports.rs`)
//! incoming/N/          a snapshot that is about to be installed
//! incoming/staging/    what has been fetched of one (`staging.rs`)
//! ```
//! Crash promise: installing makes the new database complete and durable beside the old one, then
//! replaces CURRENT by a rename: at any moment one of the two counts, whole. Applied writes, the id
//! of the last applied entry and the membership are one batch.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Position};
use metadata_core::apply::ENTRY_FORMAT;
use metadata_core::kv::{KvError, WriteSet};
use metadata_core::query::ToErase;
use tokio::sync::watch;

use super::exports::{self, Exports};
use super::files;
use super::hash_history::HashHistory;
use super::held_revocations::HeldRevocations;
use super::identity::DirectoryLock;
use super::lineage::{Lineage, SharedLineage};
use super::log_store::PurgeGate;
use super::machine::Machine;
use super::snapshot::Arriving;
use super::staging::{self, Staging};
use super::state_rows::{
    APPLIED, Fence, RAFT_ID, applied_state, apply_entry, fence, flushed_state, former_members, row,
};
use crate::idle::Effect;
use crate::kv::{DatabaseCounters, StateDb, StateView, StoreOptions};
use crate::types::{Entry, LogId, Results, StoredMembership, encode};

/// The first database of a directory.
pub const FIRST: &str = "db-1";
pub(super) const POINTER: &str = "CURRENT";
pub(super) const POINTER_HEAD: &str = "dfs-state 1\n";

/// How far the state is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    pub applied: Option<LogId>,
    /// The entries after this one have only let time pass.
    pub changed: Option<LogId>,
    /// The entries after this one have only let time pass, or recorded a backup.
    pub edited: Option<LogId>,
    /// An error stopped the member, so nothing more will be applied.
    pub failed: bool,
    /// The next entry needs what is damaged here. Only a snapshot of another member can change that.
    pub stands_still: bool,
}

impl Progress {
    /// Whether more entries can be applied.
    pub fn goes_on(&self) -> bool {
        !self.failed && !self.stands_still
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error(transparent)]
    Kv(#[from] KvError),
    #[error("state database: {0}")]
    Rocks(#[from] rocksdb::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Damaged(String),
    /// The entry cannot be applied. If this member went on, its state would differ from the others'.
    #[error("{0}")]
    Apply(String),
}

pub struct StateStore {
    pub(super) dir: PathBuf,
    pub(super) snapshots: PathBuf,
    pub(super) incoming: PathBuf,
    pub(super) options: StoreOptions,
    pub(super) raft_id: u64,
    machine: Arc<dyn Machine>,
    current: RwLock<Arc<StateDb>>,
    progress: watch::Sender<Progress>,
    /// An entry's hash is here before `progress` shows the entry.
    pub hashes: HashHistory,
    /// Likewise.
    pub lineage: SharedLineage,
    /// Views show their effect, and the database does not.
    pub revocations: HeldRevocations,
    /// The last view that was given out. Calls share it until something is applied.
    latest: Mutex<Option<StateView>>,
    /// Numbers for new directories.
    next: AtomicU64,
    /// The snapshot that is being received.
    pub arriving: Arriving,
    /// Locked for as long as files are fetched.
    pub staging: Mutex<Staging>,
    pub exports: Exports,
    /// See [`Self::erase_ceiling`].
    pub(super) erase_ceiling: Mutex<Option<Position>>,
    #[cfg(test)]
    pub crash_at: std::sync::Mutex<Option<super::install::InstallStep>>,
    // The log holds this store, and the database has the lock too, because views keep it open. So all databases are closed
    // before the lock is released.
    lock: Arc<DirectoryLock>,
}

/// Makes the database [`FIRST`] in the new folder `dir` the one that counts.
pub fn point_at_first(dir: &Path) -> io::Result<()> {
    files::sync_dir(dir)?;
    files::replace(dir, POINTER, format!("{POINTER_HEAD}{FIRST}\n").as_bytes())
}

/// The number of the database in the folder `dir` that counts.
fn current_number(dir: &Path) -> Result<u64, StateError> {
    let pointer = fs::read_to_string(dir.join(POINTER)).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::InvalidData => {
            StateError::Damaged(format!("state/CURRENT: {error}"))
        }
        _ => StateError::Io(error),
    })?;
    pointer
        .strip_prefix(POINTER_HEAD)
        .and_then(|rest| rest.strip_suffix('\n'))
        .and_then(|name| name.strip_prefix("db-"))
        .and_then(|number| number.parse::<u64>().ok())
        .ok_or_else(|| StateError::Damaged("state/CURRENT is damaged".into()))
}

/// The database that counts in this data directory.
pub fn current_database(data_dir: &Path) -> Result<PathBuf, StateError> {
    let dir = data_dir.join("state");
    Ok(dir.join(format!("db-{}", current_number(&dir)?)))
}

impl StateStore {
    /// Makes an empty state in `root` that belongs to `raft_id`.
    pub fn create(
        root: &Path,
        options: &StoreOptions,
        raft_id: u64,
        machine: Arc<dyn Machine>,
        lock: Arc<DirectoryLock>,
    ) -> Result<Arc<Self>, StateError> {
        let dir = root.join("state");
        fs::create_dir_all(&dir)?;
        let db = StateDb::open(&dir.join(FIRST), options, true)?;
        db.commit(&WriteSet::default(), &[(RAFT_ID, encode(&raft_id))])?;
        db.make_durable()?;
        drop(db);
        point_at_first(&dir)?;
        Self::open(root, options, raft_id, machine, lock)
    }

    /// Opens the state that CURRENT names and removes all others, and all snapshots that are not in transfer.
    pub fn open(
        root: &Path,
        options: &StoreOptions,
        raft_id: u64,
        machine: Arc<dyn Machine>,
        lock: Arc<DirectoryLock>,
    ) -> Result<Arc<Self>, StateError> {
        let dir = root.join("state");
        let number = current_number(&dir)?;
        let name = format!("db-{number}");
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            if entry.file_name() != name.as_str() && entry.file_name() != POINTER {
                if entry.file_type()?.is_dir() {
                    fs::remove_dir_all(entry.path())?;
                } else {
                    fs::remove_file(entry.path())?;
                }
            }
        }
        let (snapshots, incoming) = (root.join("snapshots"), root.join("incoming"));
        files::empty_except(&snapshots, exports::FOLDER)?;
        files::empty_except(&incoming, staging::FOLDER)?;
        let (exports, staging) = (Exports::open(&snapshots, options)?, Staging::open(&incoming)?);
        if !dir.join(&name).try_exists()? {
            return Err(StateError::Damaged(format!("state/{name} is missing")));
        }
        let db = StateDb::open(&dir.join(&name), options, false)?;
        if row(db.row(RAFT_ID)?, "raft-id")? != Some(raft_id) {
            return Err(StateError::Damaged("the state belongs to another raft id".into()));
        }
        let (applied, _) = applied_state(&db)?;
        let lineage = SharedLineage::default();
        *lineage.lock() = Lineage::load(&db, applied);
        Ok(Arc::new(Self {
            dir,
            snapshots,
            incoming,
            options: options.clone(),
            raft_id,
            machine,
            current: RwLock::new(Arc::new(db.guarded_by(lock.clone()))),
            progress: watch::Sender::new(Progress {
                applied,
                changed: applied,
                edited: applied,
                ..Default::default()
            }),
            hashes: HashHistory::default(),
            lineage,
            revocations: HeldRevocations::open(root),
            latest: Mutex::default(),
            next: AtomicU64::new(number + 1),
            arriving: Arriving::default(),
            staging: Mutex::new(staging),
            // The exports of an earlier process may have any key that is not erased yet.
            erase_ceiling: Mutex::new((!exports.all().is_empty()).then_some(Position::ZERO)),
            exports,
            #[cfg(test)]
            crash_at: std::sync::Mutex::default(),
            lock,
        }))
    }

    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Whether the next entry needs what is damaged here. This member cannot lead then, and only votes.
    pub fn stands_still(&self) -> bool {
        self.progress.borrow().stands_still
    }

    pub fn machine(&self) -> &dyn Machine {
        &*self.machine
    }

    /// Whether the cluster takes this command, by what is applied here.
    pub fn permit(&self, command: &v1::Command) -> Result<(), DfsError> {
        self.machine.permit(&*self.db(), command)
    }

    /// Applies this command to the present state, and writes nothing.
    ///
    /// # Errors
    /// `io` if a state like this one cannot take the command.
    pub fn try_out(&self, command: &v1::Command) -> Result<(), DfsError> {
        let failed = |why: String| DfsError::new(ErrorCode::Io, why);
        let view = self.view().map_err(|error| failed(error.to_string()))?;
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command.clone()] };
        self.machine.apply(&view, view.position().log_index() + 1, &entry).map(drop).map_err(failed)
    }

    pub(crate) fn db(&self) -> Arc<StateDb> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn applied_state(&self) -> Result<(Option<LogId>, StoredMembership), StateError> {
        Ok(applied_state(&self.db())?)
    }

    /// The members that were left behind when this state was recovered.
    pub fn fence(&self) -> Result<Fence, KvError> {
        fence(&self.db())
    }

    /// Address by name of servers that were members before.
    pub fn former_members(&self) -> Result<BTreeMap<String, String>, KvError> {
        former_members(&self.db())
    }

    /// Of which cluster this state is; None if there is none yet, or the state cannot be read.
    pub fn founding(&self) -> Option<v1::Founding> {
        self.machine.founding(&self.view().ok()?).ok().flatten()
    }

    /// What is to be erased from older files, as the present state says.
    pub fn to_erase(&self) -> Result<ToErase, DfsError> {
        self.machine.to_erase(&*self.db())
    }

    /// The size of the state on disk.
    pub fn bytes(&self) -> Result<u64, KvError> {
        self.db().bytes()
    }

    /// A copy of the present state in `path`, which must not exist.
    pub fn copy_to(&self, path: &Path) -> Result<(), KvError> {
        self.db().checkpoint(path)
    }

    /// The state as it is now.
    pub fn view(&self) -> Result<StateView, KvError> {
        let position =
            |applied: Option<LogId>| applied.map_or(Position::ZERO, |id| Position::new(id.index, u16::MAX));
        let applied = position(self.progress.borrow().applied);
        let mut latest = self.latest();
        if let Some(view) = latest.as_ref().filter(|view| view.position() == applied) {
            return Ok(view.clone());
        }
        let view = StateView::pin(self.db(), |get| Ok(position(row(get(APPLIED)?, "applied")?)))?;
        let view = self.revocations.mask(view)?;
        *latest = Some(view.clone());
        Ok(view)
    }

    /// Blocks. Every later view shows them.
    pub fn merge_revocations(&self, list: v1::HeldRevocations) -> io::Result<()> {
        self.revocations.merge(list)?;
        *self.latest() = None;
        Ok(())
    }

    pub(super) fn latest(&self) -> MutexGuard<'_, Option<StateView>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many inconsistent rows were met; None if the state cannot be read.
    pub fn inconsistencies(&self) -> Option<v1::InconsistenciesMet> {
        let view = self.view().ok()?;
        let (commands, last) = self.machine.inconsistencies(&view).ok()?;
        Some(v1::InconsistenciesMet { applied_index: view.position().log_index(), commands, last })
    }

    /// Nothing is applied from now on. Wakes everybody who waits for the state.
    pub fn fail(&self) {
        self.progress.send_modify(|progress| progress.failed = true);
    }

    /// Of the databases of state and log, which share their options.
    pub fn database_counters(&self) -> DatabaseCounters {
        self.options.counters()
    }

    /// Applies committed entries in order; each is one atomic batch.
    ///
    /// If an entry needs what is damaged here, the state stands still from there on. Raft hears no error, because that would
    /// stop it, and the others may need this member's vote and its log (`members/damage.rs`). Entries that were not applied
    /// have no results, so a caller who waits for one hears that the outcome is not known. A write that fails for another
    /// reason stops this member, as it does without damage, because the disk may take it after a restart.
    pub fn apply(&self, entries: &[Entry]) -> Result<Vec<Results>, StateError> {
        let db = self.db();
        let began = tokio::time::Instant::now();
        let mut all = Vec::with_capacity(entries.len());
        let mut now = *self.progress.borrow();
        let mut lineage = self.lineage.lock().clone();
        for entry in entries {
            if now.stands_still {
                break;
            }
            match apply_entry(&db, self.machine(), &mut lineage, entry) {
                Ok(applied) => {
                    all.push(applied.results);
                    now.applied = Some(entry.log_id);
                    match applied.effect {
                        Effect::PassesTime => {}
                        Effect::RecordsBackup => now.changed = now.applied,
                        Effect::Edits => (now.changed, now.edited) = (now.applied, now.applied),
                    }
                    // A member that cannot read its hash confirms nothing.
                    if let Ok(Some(hash)) = self.machine.compared_hash(&*db) {
                        self.hashes.record(entry.log_id.index, hash);
                    }
                }
                Err(StateError::Kv(error)) if !error.is_damage => return Err(error.into()),
                Err(error) if self.options.damage.is_found() => {
                    tracing::error!(%error, entry = %entry.log_id, "the state is damaged, and stands still before this entry");
                    now.stands_still = true;
                }
                Err(error) => return Err(error),
            }
        }
        if !entries.is_empty() {
            *self.lineage.lock() = lineage;
            self.progress.send_modify(|progress| *progress = Progress { failed: progress.failed, ..now });
            // The database keeps everything that a view sees.
            *self.latest() = None;
        }
        all.resize(entries.len(), Results::default());
        metrics::histogram!("fs_raft_apply_duration_seconds").record(began.elapsed());
        Ok(all)
    }

    pub(super) fn fresh(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// From now on this database is the state. The old one is removed when nobody looks at it any more.
    pub(super) fn replace(&self, db: StateDb, applied: Option<LogId>) {
        let lineage = Lineage::load(&db, applied);
        *self.lineage.lock() = lineage;
        let db = Arc::new(db.guarded_by(self.lock.clone()));
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        let old = std::mem::replace(&mut *current, db);
        drop(current);
        old.doom();
        self.hashes.clear();
        self.progress.send_modify(|progress| {
            (progress.applied, progress.changed, progress.edited) = (applied, applied, applied);
            progress.stands_still = false;
        });
        *self.latest() = None;
    }
}

#[async_trait::async_trait]
impl PurgeGate for StateStore {
    /// openraft may ask for this while a snapshot is still being installed, and its core waits for the answer. That
    /// does not take long, because installing is a rename and opening a database.
    async fn durable(&self, upto: LogId) -> io::Result<()> {
        let mut progress = self.progress();
        let reached = progress
            .wait_for(|progress| progress.failed || progress.applied.is_some_and(|id| id.index >= upto.index))
            .await
            .map_err(io::Error::other)?
            .failed;
        if reached {
            return Err(io::Error::other("the state stopped before it reached what is to be purged"));
        }
        let db = self.db();
        // The snapshot before a purge has usually flushed enough. Another flush would only add small tables.
        let flush = move || match flushed_state(&db) {
            Ok((Some(flushed), _)) if flushed.index >= upto.index => Ok(()),
            _ => db.make_durable(),
        };
        tokio::task::spawn_blocking(flush).await.map_err(io::Error::other)?.map_err(io::Error::other)
    }
}
