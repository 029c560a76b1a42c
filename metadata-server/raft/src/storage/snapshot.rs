//! The files of a snapshot: a directory with a checkpoint of the state. It is removed when its last handle is dropped.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_proto::v1;

use super::files;

/// openraft's `SnapshotData`.
#[derive(Clone, Debug)]
pub struct SnapshotHandle(Arc<SnapshotDir>);

#[derive(Debug)]
struct SnapshotDir {
    path: PathBuf,
}

impl SnapshotHandle {
    /// `path` need not exist yet.
    pub fn new(path: PathBuf) -> Self {
        Self(Arc::new(SnapshotDir { path }))
    }

    pub fn path(&self) -> &Path {
        &self.0.path
    }
}

/// How much of a snapshot has arrived, for people who wait for it. One is received at a time.
#[derive(Default)]
pub struct Arriving(Mutex<Option<v1::StateTransfer>>);

impl Arriving {
    fn lock(&self) -> MutexGuard<'_, Option<v1::StateTransfer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// None: no snapshot is on its way.
    pub fn progress(&self) -> Option<v1::StateTransfer> {
        *self.lock()
    }

    /// A snapshot of so many bytes is on its way until the guard is dropped.
    pub fn begin(&self, total_bytes: u64) -> Transfer<'_> {
        *self.lock() = Some(v1::StateTransfer { total_bytes, ..Default::default() });
        Transfer(self)
    }
}

pub struct Transfer<'a>(&'a Arriving);

impl Transfer<'_> {
    pub fn add(&self, bytes: u64) {
        if let Some(progress) = self.0.lock().as_mut() {
            progress.received_bytes += bytes;
        }
    }

    /// The source has verified so many rows.
    pub fn verified(&self, rows: u64) {
        if let Some(progress) = self.0.lock().as_mut() {
            progress.verified_rows = rows;
        }
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

impl Drop for SnapshotDir {
    fn drop(&mut self) {
        if let Err(error) = files::remove_tree(&self.path) {
            // The next start empties the folder of snapshots.
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a snapshot");
        }
    }
}
