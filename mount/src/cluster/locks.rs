//! Leases and locks, over the SDK.

use std::sync::{MutexGuard, PoisonError};

use async_trait::async_trait;
use dfs_client::{DfsError, ErrorCode, LeaseId};

use super::Cluster;
use crate::store::{Lease, LockMode, LockStore, StoreResult};

impl Cluster {
    /// The SDK orders the requests of one lease, so all of them need the value that it has made.
    fn lease(&self, lease: Lease) -> dfs_client::Lease {
        let own = self.own_lease().clone().filter(|own| own.id() == id_of(lease));
        own.unwrap_or_else(|| dfs_client::Lease::from_id(id_of(lease)))
    }

    fn own_lease(&self) -> MutexGuard<'_, Option<dfs_client::Lease>> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl LockStore for Cluster {
    async fn begin_lease(&self, key: &str) -> StoreResult<Lease> {
        let lease = self.client.begin_lease(&self.path(key)).await.map_err(unless_too_old)?;
        let id = lease.id();
        *self.own_lease() = Some(lease);
        Ok(Lease(id.0))
    }

    async fn renew_lease(&self, lease: Lease) -> StoreResult<()> {
        self.client.renew_lease(&self.lease(lease)).await
    }

    async fn end_lease(&self, lease: Lease) -> StoreResult<()> {
        self.client.end_lease(&self.lease(lease)).await
    }

    async fn lock(&self, lease: Lease, id: u64, key: &str, mode: LockMode) -> StoreResult<bool> {
        Ok(self.client.lock_file(&self.lease(lease), id, &self.path(key), sdk_mode(mode)).await?.is_some())
    }

    async fn unlock(&self, lease: Lease, id: u64) -> StoreResult<()> {
        self.client.unlock_file(&self.lease(lease), id).await
    }

    async fn test_lock(&self, key: &str, mode: LockMode) -> StoreResult<Option<LockMode>> {
        let held =
            self.client.conflicting_lock(&self.path(key), sdk_mode(mode)).await.map_err(unless_too_old)?;
        Ok(held.map(|held| {
            if held == dfs_client::LockMode::Shared { LockMode::Shared } else { LockMode::Exclusive }
        }))
    }
}

pub(super) fn id_of(lease: Lease) -> LeaseId {
    LeaseId(lease.0)
}

fn sdk_mode(mode: LockMode) -> dfs_client::LockMode {
    match mode {
        LockMode::Shared => dfs_client::LockMode::Shared,
        LockMode::Exclusive => dfs_client::LockMode::Exclusive,
    }
}

/// New servers at an old feature level, and old servers, give the same error.
fn unless_too_old(error: DfsError) -> DfsError {
    if error.reason().as_str() == "feature_level_too_low" {
        DfsError::new(ErrorCode::Unimplemented, error.message)
    } else {
        error
    }
}
