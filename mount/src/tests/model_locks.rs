//! The leases and locks of the model. It has them from feature level 11 on.

use async_trait::async_trait;
use dfs_client::ErrorCode;

use super::model::{Model, fail};
use crate::error::revoked;
use crate::store::{Lease, LockMode, LockStore, StoreResult};

#[derive(Default)]
pub struct ModelLocks {
    pub leases: Vec<Lease>,
    /// Their mounts have been silent for too long.
    pub lapsed: Vec<Lease>,
    /// The next request for a lock gets no response, and arrives at [`Self::deliver`].
    pub delays_request: bool,
    late: Option<HeldLock>,
    held: Vec<HeldLock>,
    begun: u8,
}

struct HeldLock {
    holder: (Lease, u64),
    key: String,
    mode: LockMode,
}

impl ModelLocks {
    pub fn check(&self, lease: Option<Lease>) -> StoreResult<()> {
        if lease.is_none_or(|lease| self.leases.contains(&lease)) { Ok(()) } else { Err(revoked()) }
    }

    pub fn keys(&self) -> Vec<(String, LockMode)> {
        self.held.iter().map(|lock| (lock.key.clone(), lock.mode)).collect()
    }

    pub fn deliver(&mut self) {
        self.held.extend(self.late.take());
    }

    pub fn end(&mut self, key: &str) {
        self.held.retain(|lock| lock.key != key);
    }

    pub fn rename(&mut self, from: &str, to: &str) {
        self.end(to);
        self.held.iter_mut().filter(|lock| lock.key == from).for_each(|lock| to.clone_into(&mut lock.key));
    }

    fn revoke(&mut self, lease: Lease) {
        self.leases.retain(|other| *other != lease);
        self.held.retain(|lock| lock.holder.0 != lease);
    }

    fn obstacles(&self, key: &str, mode: LockMode) -> impl Iterator<Item = &HeldLock> {
        self.held.iter().filter(move |lock| lock.key == key && lock.mode.max(mode) == LockMode::Exclusive)
    }
}

impl Model {
    /// All mounts that have a lease now fall silent.
    pub fn lapse(&self) {
        let locks = &mut self.state().locks;
        locks.lapsed = locks.leases.clone();
    }

    fn with_locks<T>(&self, change: impl FnOnce(&mut ModelLocks) -> StoreResult<T>) -> StoreResult<T> {
        let mut state = self.state();
        match state.lock_refusal {
            _ if !state.has_level_11 => fail(ErrorCode::Unimplemented),
            Some(code) => fail(code),
            None => change(&mut state.locks),
        }
    }
}

#[async_trait]
impl LockStore for Model {
    async fn begin_lease(&self, _: &str) -> StoreResult<Lease> {
        self.with_locks(|locks| {
            locks.begun += 1;
            locks.leases.push(Lease([locks.begun; 16]));
            Ok(Lease([locks.begun; 16]))
        })
    }

    async fn renew_lease(&self, lease: Lease) -> StoreResult<()> {
        self.with_locks(|locks| {
            locks.lapsed.retain(|other| *other != lease);
            locks.check(Some(lease))
        })
    }

    async fn end_lease(&self, lease: Lease) -> StoreResult<()> {
        self.with_locks(|locks| {
            locks.revoke(lease);
            Ok(())
        })
    }

    async fn lock(&self, lease: Lease, id: u64, key: &str, mode: LockMode) -> StoreResult<bool> {
        if std::mem::take(&mut self.state().locks.delays_request) {
            self.state().locks.late = Some(HeldLock { holder: (lease, id), key: key.to_owned(), mode });
            return fail(ErrorCode::UnknownOutcome);
        }
        self.with_locks(|locks| {
            locks.check(Some(lease))?;
            let holder = (lease, id);
            let known = locks.held.iter().find(|lock| lock.holder == holder);
            let key = known.map_or(key, |lock| &lock.key).to_owned();
            let others = locks.obstacles(&key, mode).filter(|lock| lock.holder != holder);
            let others: Vec<Lease> = others.map(|lock| lock.holder.0).collect();
            if others.iter().any(|other| *other == lease || !locks.lapsed.contains(other)) {
                return Ok(false);
            }
            others.into_iter().for_each(|other| locks.revoke(other));
            locks.held.retain(|lock| lock.holder != holder);
            locks.held.push(HeldLock { holder, key, mode });
            Ok(true)
        })
    }

    async fn unlock(&self, lease: Lease, id: u64) -> StoreResult<()> {
        self.with_locks(|locks| {
            locks.held.retain(|lock| lock.holder != (lease, id));
            locks.check(Some(lease))
        })
    }

    async fn test_lock(&self, key: &str, mode: LockMode) -> StoreResult<Option<LockMode>> {
        self.with_locks(|locks| Ok(locks.obstacles(key, mode).map(|lock| lock.mode).max()))
    }
}
