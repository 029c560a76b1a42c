//! The lease of the mount's locks: begun at the first one, renewed, and ended with the mount.
//!
//! While a lock is held, each change carries the lease, and a draft keeps the one under which it was first changed. So the cluster
//! refuses them once another mount has had the lease revoked. The programs that held its locks do not know that. Until they let
//! go, the mount itself refuses each change of those files, which would otherwise carry the next lease.

use std::time::Duration;

use metrics::counter;

use super::{GUARDED_SUFFIXES, Locks, Reach};
use crate::draft::blocking;
use crate::error::{Errno, Result, is_revoked, is_transient, revoked};
use crate::fs::{FileSystem, within};
use crate::store::{Lease, StoreResult};
use crate::telemetry::REVOKED_LEASES;

/// A lease lasts 60 s.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// After that the lease is left to lapse.
const END_LIMIT: Duration = Duration::from_secs(5);

impl Locks {
    /// The lease that a change of these keys carries.
    pub(in crate::fs) fn fence(&self, keys: &[&str]) -> StoreResult<Option<Lease>> {
        if keys.iter().any(|key| self.is_fenced(key)) {
            return Err(revoked());
        }
        Ok(self.lease.filter(|_| self.files.values().any(|file| matches!(file.reach, Reach::Cluster(_)))))
    }

    pub(super) fn is_fenced(&self, path: &str) -> bool {
        let mut suffixes = self.lost.values().filter_map(|lost| path.strip_prefix(lost.as_str()));
        suffixes.any(|suffix| GUARDED_SUFFIXES.contains(&suffix))
    }
}

impl FileSystem {
    /// `EIO` for a handle that has lost its lock to another mount.
    pub fn check_not_fenced(&self, handle: u64) -> Result<()> {
        if self.tree().locks.lost_handles.contains(&handle) { Err(Errno(libc::EIO)) } else { Ok(()) }
    }

    /// The lease that a change of this inode's content carries.
    pub(in crate::fs) fn lease_for(&self, number: u64) -> Result<Option<Lease>> {
        let tree = self.tree();
        Ok(tree.inodes.live_path(number).map_or(Ok(None), |path| tree.locks.fence(&[path]))?)
    }

    pub async fn renew_lease(&self) {
        let Some(lease) = self.tree().locks.lease else { return };
        match within(RENEWAL_INTERVAL, self.store.renew_lease(lease)).await {
            Ok(()) => {}
            Err(error) if is_revoked(&error) => self.note_revoked(lease),
            Err(error) => {
                tracing::warn!(error = ?error.message, "the lease of the mount's locks was not renewed")
            }
        }
    }

    pub(super) async fn lease(&self, path: &str) -> StoreResult<Lease> {
        let _alone = self.lease_changes.lock().await;
        if let Some(lease) = self.tree().locks.lease {
            return Ok(lease);
        }
        let lease = self.patiently(|| self.store.begin_lease(path)).await?;
        self.tree().locks.lease = Some(lease);
        self.save_leases();
        Ok(lease)
    }

    pub(in crate::fs) fn note_revoked(&self, lease: Lease) {
        if let Some(keys) = self.lose_locks(lease) {
            counter!(REVOKED_LEASES).increment(1);
            tracing::error!(
                ?keys,
                "the mount was silent for too long, and has lost its locks: their holders get EIO, and uncommitted files become conflict copies"
            );
        }
    }

    /// Takes over the leases of earlier mounts. Each keeps its locks until its drafts are committed.
    pub(in crate::fs) fn adopt_leases(&self) {
        self.tree().locks.old_leases = self.spool.leases();
    }

    /// At the end of the mount. A lease with drafts stays, so that the next mount can commit them if no other has taken its locks.
    pub(in crate::fs) async fn end_lease(&self) {
        let lease = self.tree().locks.lease;
        if let Some(lease) = lease {
            self.lose_locks(lease);
            self.tree().locks.old_leases.push(lease);
        }
        self.end_old_leases().await;
    }

    pub(super) async fn end_old_leases(&self) {
        let unused: Vec<Lease> = {
            let tree = self.tree();
            let is_used =
                |lease: &Lease| tree.inodes.dirty.values().any(|backlog| backlog.lease == Some(*lease));
            tree.locks.old_leases.iter().copied().filter(|lease| !is_used(lease)).collect()
        };
        for lease in unused {
            let outcome = within(END_LIMIT.min(self.options.timeout), self.store.end_lease(lease)).await;
            if outcome.is_err_and(|error| is_transient(&error)) {
                return;
            }
            let _alone = self.lease_changes.lock().await;
            self.tree().locks.old_leases.retain(|old| *old != lease);
            self.save_leases();
        }
    }

    /// Returns the keys that were locked. None: it is not the current lease.
    fn lose_locks(&self, lease: Lease) -> Option<Vec<String>> {
        let tree = &mut *self.tree();
        let Locks { files, lost, lost_handles, lease: current, .. } = &mut tree.locks;
        current.take_if(|current| *current == lease)?;
        let mut keys = Vec::new();
        for (number, file) in files {
            let Reach::Cluster(held) = file.reach else { continue };
            file.reach = Reach::Nothing;
            if let Some(path) = tree.inodes.locked_path(*number).filter(|_| held.at_least.is_some()) {
                lost_handles.extend(file.table.iter().map(|lock| lock.handle));
                lost.insert(*number, path.to_owned());
                keys.push(path.to_owned());
            }
        }
        Some(keys)
    }

    fn save_leases(&self) {
        let leases: Vec<Lease> = {
            let locks = &self.tree().locks;
            locks.old_leases.iter().copied().chain(locks.lease).collect()
        };
        if let Err(error) = blocking(usize::MAX, || self.spool.save_leases(&leases)) {
            tracing::warn!(%error, "cannot write to the spool: after a crash, this mount's locks stay for a minute");
        }
    }
}
