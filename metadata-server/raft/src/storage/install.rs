//! Snapshots of the state, and the installation of one that another member sent.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, TryLockError};

use metadata_core::kv::WriteSet;

use super::files;
use super::snapshot::SnapshotHandle;
use super::state_rows::{RAFT_ID, applied_state, flushed_state};
use super::state_store::{POINTER, POINTER_HEAD, StateError, StateStore};
use crate::kv::StateDb;
use crate::types::{LogId, SnapshotMeta, StoredMembership, encode};

/// So often in a row a file must seem to be gone. One listing may overlap the end of a compaction.
const LISTINGS: usize = 2;

/// The steps of an installation. After a crash at any of them the state must be the old one or the new one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InstallStep {
    Copied,
    Opened,
    PointerWritten,
    PointerRenamed,
    PointerDurable,
}

impl InstallStep {
    #[cfg(test)]
    pub const ALL: [Self; 5] =
        [Self::Copied, Self::Opened, Self::PointerWritten, Self::PointerRenamed, Self::PointerDurable];
}

/// What was applied when Raft asked for a snapshot, and to which database.
pub struct PendingSnapshot {
    db: Arc<StateDb>,
    applied: (Option<LogId>, StoredMembership),
}

impl StateStore {
    /// An empty place to receive a snapshot in.
    pub fn incoming(&self) -> io::Result<SnapshotHandle> {
        let path = self.incoming.join(self.fresh().to_string());
        fs::create_dir(&path)?;
        Ok(SnapshotHandle::new(path))
    }

    /// Removes what was fetched of a snapshot up to entry `index`, unless it is being fetched now. Blocks.
    pub fn clear_staging(&self, index: u64) -> io::Result<()> {
        match self.staging.try_lock() {
            Ok(mut staging) => staging.clear_up_to(index),
            Err(TryLockError::Poisoned(staging)) => staging.into_inner().clear_up_to(index),
            Err(TryLockError::WouldBlock) => Ok(()),
        }
    }

    /// The folder of the database that counts now.
    pub fn path(&self) -> PathBuf {
        self.db().path().to_owned()
    }

    pub fn raft_id(&self) -> u64 {
        self.raft_id
    }

    /// A checkpoint of this moment, for an export or a backup. What it has applied is read out of the checkpoint itself.
    pub fn checkpoint(&self) -> Result<(SnapshotMeta, SnapshotHandle), StateError> {
        let number = self.fresh();
        let handle = SnapshotHandle::new(self.snapshots.join(number.to_string()));
        self.db().checkpoint(handle.path())?;
        let (last_log_id, last_membership) = self.inspect(handle.path())?;
        Ok((SnapshotMeta { last_log_id, last_membership }, handle))
    }

    /// The first half of a snapshot for Raft. It only reads two rows, and must be called between two entries.
    pub fn begin_snapshot(&self) -> Result<PendingSnapshot, StateError> {
        let db = self.db();
        Ok(PendingSnapshot { applied: applied_state(&db)?, db })
    }

    /// The second half: flushes, while entries are applied. Raft purges the log up to the snapshot, and its core would wait
    /// for a flush that is left until then. Blocks.
    ///
    /// Raft stops if it gets no snapshot. The others may need a damaged member, or it may have the only data. So if such a
    /// member cannot flush, its snapshot is what was flushed before.
    pub fn finish_snapshot(&self, pending: PendingSnapshot) -> Result<SnapshotMeta, StateError> {
        let PendingSnapshot { db, applied } = pending;
        let (last_log_id, last_membership) = match db.make_durable() {
            Ok(()) => applied,
            Err(error) if self.options.damage.is_found() => {
                tracing::error!(%error, "the state is damaged and cannot be flushed, so the log grows");
                flushed_state(&db)?
            }
            Err(error) => return Err(error.into()),
        };
        self.look_for_lost_files(&db);
        Ok(SnapshotMeta { last_log_id, last_membership })
    }

    /// A file that is gone must be noticed before the next start, which would give the data up whatever the others have.
    /// A listing of the folder only raises the suspicion. A checkpoint decides, and notes the damage. Blocks.
    fn look_for_lost_files(&self, db: &StateDb) {
        if self.options.damage.is_found() || (0..LISTINGS).any(|_| db.has_all_files()) {
            return;
        }
        if let Err(error) = self.checkpoint() {
            tracing::error!(%error, "the state cannot be copied, so no other member can get it from here");
        }
    }

    /// The content of every snapshot that Raft holds. A member that needs the state gets an export.
    pub fn no_files(&self) -> SnapshotHandle {
        SnapshotHandle::new(self.snapshots.join("none"))
    }

    /// What the checkpoint in `path` has applied.
    pub fn inspect(&self, path: &Path) -> Result<(Option<LogId>, StoredMembership), StateError> {
        Ok(applied_state(&StateDb::open_read_only(path, &self.options)?)?)
    }

    /// Replaces the state by the checkpoint in `snapshot`, which stays as it is.
    ///
    /// # Errors
    /// The state is then the old one, or after a failed last sync either; the member must stop.
    pub fn install(&self, meta: &SnapshotMeta, snapshot: &Path) -> Result<(), StateError> {
        let (applied, _) = self.applied_state()?;
        if let (Some(old), Some(new)) = (applied, meta.last_log_id)
            && new > old
            && new.index <= old.index
        {
            // There are two committed entries with one index, so one of them is not from this cluster.
            return Err(StateError::Damaged(format!("snapshot {new} contradicts applied entry {old}")));
        }
        let name = format!("db-{}", self.fresh());
        let path = self.dir.join(&name);
        files::clone_checkpoint(snapshot, &path)?;
        files::sync_dir(&self.dir)?;
        self.step(InstallStep::Copied)?;
        let db = StateDb::open(&path, &self.options, false)?;
        let (last_log_id, last_membership) = applied_state(&db)?;
        if last_log_id != meta.last_log_id || last_membership != meta.last_membership {
            db.doom();
            return Err(StateError::Damaged("the snapshot is not what its head says".into()));
        }
        db.commit(&WriteSet::default(), &[(RAFT_ID, encode(&self.raft_id))])?;
        db.make_durable()?;
        self.step(InstallStep::Opened)?;
        let (pointer, text) = (self.dir.join(POINTER), format!("{POINTER_HEAD}{name}\n"));
        let staged = atomic_file::stage(&pointer, text.as_bytes(), atomic_file::Options::default())?;
        self.step(InstallStep::PointerWritten)?;
        fs::rename(staged, pointer)?;
        self.step(InstallStep::PointerRenamed)?;
        files::sync_dir(&self.dir)?;
        self.step(InstallStep::PointerDurable)?;
        self.replace(db, last_log_id);
        Ok(())
    }

    #[cfg(test)]
    fn step(&self, step: InstallStep) -> Result<(), StateError> {
        if *self.crash_at.lock().unwrap() == Some(step) {
            return Err(StateError::Io(io::Error::other(format!("crash at {step:?}"))));
        }
        Ok(())
    }

    #[cfg(not(test))]
    fn step(&self, _: InstallStep) -> Result<(), StateError> {
        Ok(())
    }
}
