//! Leases: how long a silent mount keeps its locks, and the fence that stops its changes afterwards.
//!
//! A lease that was not renewed has **lapsed**, and is still good. It is **revoked** only when another caller wants one of its locks,
//! or after a day. So a partition without contention loses no lock. Revoking is one write: its other locks count as free, and the
//! leader deletes them later (`ops/drop_lease.rs`).

use dfs_proto::v1;
use dfs_types::limits::LEASE_MS;
use dfs_types::{DfsError, ErrorCode, LeaseId};

use super::features::RELEASE_0_11;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::query;
use crate::rows;
use crate::rows::file_locks::{LeaseKey, Leases};

const ABANDONED_MS: u64 = 24 * 60 * 60 * 1000;

/// What decides whether a lease is good.
#[derive(Clone, Copy)]
pub(crate) struct LeaseClock {
    cluster_ms: u64,
    recovered_at: u64,
}

impl LeaseClock {
    pub fn read(kv: &dyn KvRead) -> Result<Self, DfsError> {
        Ok(Self { cluster_ms: query::clock(kv)?.cluster_ms, recovered_at: query::recovered_at(kv)? })
    }

    /// A recovery may have lost locks that their holders believe in, so it revokes all leases.
    pub fn is_revoked(self, lease: &v1::LeaseRow) -> bool {
        lease.revoked || lease.position < self.recovered_at
    }

    pub fn keeps_locks(self, lease: &v1::LeaseRow) -> bool {
        !self.is_revoked(lease) && self.cluster_ms < lease.renewed_ms + LEASE_MS
    }

    pub fn is_to_drop(self, lease: &v1::LeaseRow) -> bool {
        self.is_revoked(lease) || self.cluster_ms >= lease.renewed_ms + ABANDONED_MS
    }
}

/// Refused with `lease_revoked` unless the lease is still good.
pub(crate) fn held(kv: &dyn KvRead, key: &LeaseKey) -> Result<v1::LeaseRow, DfsError> {
    let clock = LeaseClock::read(kv)?;
    rows::get::<Leases>(kv, key)?.filter(|lease| !clock.is_revoked(lease)).ok_or_else(|| {
        let message = "the lease has ended, and its locks with it: others may have changed the files";
        DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("lease_revoked")
    })
}

/// Refuses a command that names a lease which its caller no longer has.
pub(crate) fn fence(ctx: &Ctx<'_>, lease_id: &[u8]) -> Result<(), Fault> {
    if !lease_id.is_empty() && ctx.feature_level()? >= RELEASE_0_11 {
        held(ctx.kv(), &(ctx.caller, LeaseId::from_slice(lease_id)?))?;
    }
    Ok(())
}

pub(crate) fn revoke(ctx: &mut Ctx<'_>, key: &LeaseKey) -> Result<(), Fault> {
    let lease = ctx.must_get::<Leases>(key)?;
    ctx.put::<Leases>(key, &v1::LeaseRow { revoked: true, ..lease });
    Ok(())
}
