//! Advisory locks on whole files, as mounts take them. They need feature level 11.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::{FileLockMode, LeaseAction};
use dfs_types::LeaseId;

use crate::{Client, Result};

/// How often to [renew](Client::renew_lease) a lease. It lasts 60 s of cluster time.
pub const LEASE_RENEWAL: Duration = Duration::from_secs(10);

/// What locks are held under. Once it is revoked, calls that name it fail with the reason `lease_revoked`.
#[derive(Clone, Debug)]
pub struct Lease {
    id: LeaseId,
    /// Raised after a request whose outcome is not known, so that the cluster cannot apply it after a later one.
    epoch: Arc<AtomicU64>,
}

impl Lease {
    /// The lease of an earlier process, to [end](Client::end_lease) it.
    pub fn from_id(id: LeaseId) -> Self {
        Self { id, epoch: Arc::default() }
    }

    pub fn id(&self) -> LeaseId {
        self.id
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LockMode {
    Shared,
    Exclusive,
}

impl From<LockMode> for FileLockMode {
    fn from(mode: LockMode) -> Self {
        match mode {
            LockMode::Shared => Self::Shared,
            LockMode::Exclusive => Self::Exclusive,
        }
    }
}

/// Raises the epoch when it is dropped, unless the response has come.
struct OpenRequest<'a>(Option<&'a AtomicU64>);

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        if let Some(epoch) = self.0 {
            epoch.fetch_add(1, Ordering::SeqCst);
        }
    }
}

impl Client {
    /// The same client, whose changes the cluster refuses once this lease is revoked.
    pub fn fenced_by(&self, lease: LeaseId) -> Self {
        Self { lease: Some(lease), ..self.clone() }
    }

    /// `lease` takes the place of the client's own.
    pub(crate) fn fenced(&self, mutation: v1::Mutation, lease: Option<LeaseId>) -> v1::Mutation {
        match lease.or(self.lease) {
            Some(lease) => v1::Mutation { lease_id: lease.to_vec().into(), ..mutation },
            None => mutation,
        }
    }

    /// Begins a lease. `path` is any file that the caller may write.
    ///
    /// # Errors
    /// With the reason `feature_level_too_low`, or `unimplemented`, if the cluster has no locks yet.
    pub async fn begin_lease(&self, path: &str) -> Result<Lease> {
        let begun = self.set_lease(LeaseAction::Begin, None, path).await?;
        Ok(Lease::from_id(LeaseId::from_slice(&begun.lease_id)?))
    }

    /// A lease that has lapsed is still good, unless another caller has wanted one of its locks, or a day has passed.
    pub async fn renew_lease(&self, lease: &Lease) -> Result<()> {
        self.set_lease(LeaseAction::Renew, Some(lease), "").await.map(drop)
    }

    /// Revokes a lease and frees its locks. It is no error if the lease has ended before.
    pub async fn end_lease(&self, lease: &Lease) -> Result<()> {
        self.set_lease(LeaseAction::End, Some(lease), "").await.map(drop)
    }

    /// Takes a lock, and gives the position at which it began. None: another holder is in the way, and a shared lock stays as it is.
    ///
    /// `lock_id` is the caller's choice, and each is a holder of its own. If the lease has this lock already, its mode changes,
    /// whatever name the file has by now. A lock ends when its file is deleted or another one is renamed over it. After an error,
    /// or if the future is dropped, the lock may have been taken, also later: unlock it, or ask until it is granted.
    pub async fn lock_file(
        &self,
        lease: &Lease,
        lock_id: u64,
        path: &str,
        mode: LockMode,
    ) -> Result<Option<u64>> {
        let response = self.set_lock_of(lease, lock_id, path, mode.into()).await?;
        Ok((response.conflict == 0).then_some(response.position))
    }

    /// It is no error if the lock has ended before.
    pub async fn unlock_file(&self, lease: &Lease, lock_id: u64) -> Result<()> {
        self.set_lock_of(lease, lock_id, "", FileLockMode::Unspecified).await.map(drop)
    }

    /// How a file is locked, also by the caller, if that is in the way of a lock in this mode.
    pub async fn conflicting_lock(&self, path: &str, mode: LockMode) -> Result<Option<LockMode>> {
        let mode = FileLockMode::from(mode).into();
        let request = v1::LockFileRequest { path: path.to_owned(), mode, ..Default::default() };
        Ok(match self.ask(request).await?.conflict() {
            FileLockMode::Unspecified => None,
            FileLockMode::Shared => Some(LockMode::Shared),
            FileLockMode::Exclusive => Some(LockMode::Exclusive),
        })
    }

    async fn set_lease(
        &self,
        action: LeaseAction,
        lease: Option<&Lease>,
        path: &str,
    ) -> Result<v1::SetLeaseResponse> {
        let build = |mutation| v1::SetLeaseRequest {
            mutation: Some(mutation),
            action: action.into(),
            lease_id: lease.map(|lease| lease.id.to_vec().into()).unwrap_or_default(),
            path: path.to_owned(),
        };
        self.inner.rpc.mutate(&self.inner.dials, self.operation(), build).await
    }

    async fn set_lock_of(
        &self,
        lease: &Lease,
        lock_id: u64,
        path: &str,
        mode: FileLockMode,
    ) -> Result<v1::LockFileResponse> {
        loop {
            let epoch = lease.epoch.load(Ordering::SeqCst);
            let build = |mutation| v1::LockFileRequest {
                mutation: Some(mutation),
                lease_id: lease.id.to_vec().into(),
                lock_id,
                path: path.to_owned(),
                mode: mode.into(),
                epoch,
            };
            let mut open = OpenRequest(Some(&lease.epoch));
            let outcome = self.inner.rpc.mutate(&self.inner.dials, self.operation(), build).await;
            // A conflict that the leader has answered without a command leaves no stored result for an earlier try to meet.
            if outcome.as_ref().is_ok_and(|response| response.conflict == 0) {
                open.0 = None;
            }
            match outcome {
                Err(error)
                    if error.reason() == "stale_lock_request"
                        && lease.epoch.load(Ordering::SeqCst) > epoch =>
                {
                    open.0 = None;
                }
                outcome => return outcome,
            }
        }
    }
}
