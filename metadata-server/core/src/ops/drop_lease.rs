//! DropLease: deletes what is left of a lease that is revoked, or was not renewed for a day.

use dfs_proto::v1;
use dfs_types::{LeaseId, PrincipalId};

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::file_locks::Leases;
use crate::rules::file_locks;
use crate::rules::forms::{self, Check};
use crate::rules::leases::LeaseClock;

pub(super) fn check(c: &v1::DropLease) -> Check {
    forms::id(&c.principal_id, "principal id")?;
    forms::id(&c.lease_id, "lease id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DropLease) -> OpResult {
    ctx.require(Operation::Background)?;
    let key = (PrincipalId::from_slice(&c.principal_id)?, LeaseId::from_slice(&c.lease_id)?);
    let clock = LeaseClock::read(ctx.kv())?;
    let is_due = ctx.get::<Leases>(&key)?.is_some_and(|lease| clock.is_to_drop(&lease));
    if is_due {
        file_locks::drop_lease(ctx, &key)?;
    }
    Ok(v1::CommandResult { count: u64::from(is_due), ..Default::default() })
}
