//! Snapshots of the state, and the installation of one that another member sent.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::TryLockError;

use metadata_core::kv::WriteSet;

use super::files;
use super::snapshot::SnapshotHandle;
use super::state_rows::{RAFT_ID, applied_state, flushed_state};
use super::state_store::{POINTER, POINTER_HEAD, StateError, StateStore};
use crate::kv::StateDb;
use crate::types::{LogId, SnapshotMeta, StoredMembership, encode};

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

    /// A snapshot of this moment. What it has applied is read out of the snapshot itself.
    pub fn checkpoint(&self) -> Result<(SnapshotMeta, SnapshotHandle), StateError> {
        let number = self.fresh();
        let handle = SnapshotHandle::new(self.snapshots.join(number.to_string()));
        let db = self.db();
        db.free_deleted_content();
        db.checkpoint(handle.path())?;
        let (last_log_id, last_membership) = self.inspect(handle.path())?;
        let index = last_log_id.map_or(0, |id| id.index);
        let snapshot_id = format!("{:016x}-{index}-{number}", self.raft_id);
        Ok((SnapshotMeta { last_log_id, last_membership, snapshot_id }, handle))
    }

    /// A snapshot for Raft, which stops if it gets none. A damaged state may give none, and the others may need this member,
    /// or it may have the only data. Then the snapshot has no files: Raft can cut the log behind it, and it cannot be sent.
    ///
    /// While the state stands still, this is the `last` one, because openraft wants a newer one after each entry.
    pub fn snapshot(
        &self,
        last: Option<(SnapshotMeta, SnapshotHandle)>,
    ) -> Result<(SnapshotMeta, SnapshotHandle), StateError> {
        if let Some(last) = last.filter(|_| self.stands_still()) {
            return Ok(last);
        }
        match self.checkpoint() {
            Err(error) if self.options.damage.is_found() => {
                tracing::error!(%error, "the state is damaged and cannot be copied, so no other member can get it from here");
                // Raft cuts the log up to the snapshot, and would stop if that needed a flush that fails.
                let db = self.db();
                let (last_log_id, last_membership) = match db.make_durable() {
                    Ok(()) => applied_state(&db)?,
                    Err(_) => flushed_state(&db)?,
                };
                let number = self.fresh();
                let snapshot_id = format!("{:016x}-none-{number}", self.raft_id);
                let nothing = SnapshotHandle::new(self.snapshots.join(number.to_string()));
                Ok((SnapshotMeta { last_log_id, last_membership, snapshot_id }, nothing))
            }
            made => made,
        }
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
