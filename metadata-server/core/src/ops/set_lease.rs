//! SetLease: begins, renews or ends one of the caller's leases (`rules/leases.rs`).

use dfs_proto::v1;
use dfs_proto::v1::LeaseAction;
use dfs_types::limits::MAX_LEASES_OF_USER;
use dfs_types::{ErrorCode, LeaseId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::rights::Operation;
use crate::rows;
use crate::rows::file_locks::{LeaseKey, Leases, LockUsage};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::leases::LeaseClock;
use crate::rules::{file_locks, leases};

pub(super) fn check(c: &v1::SetLease) -> Check {
    if c.action() == LeaseAction::Unspecified {
        return Err(invalid("a lease is begun, renewed or ended"));
    }
    forms::id(&c.lease_id, "lease id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetLease) -> OpResult {
    ctx.require(Operation::SetLease)?;
    let key = (ctx.caller, LeaseId::from_slice(&c.lease_id)?);
    let exists = rows::exists::<Leases>(ctx.kv(), &key)?;
    let renewed_ms = ctx.clock.cluster_ms;
    match c.action() {
        LeaseAction::End if exists => file_locks::drop_lease(ctx, &key)?,
        LeaseAction::End => {}
        LeaseAction::Begin if !exists => begin(ctx, &key)?,
        _ => {
            let lease = leases::held(ctx.kv(), &key)?;
            ctx.put::<Leases>(&key, &v1::LeaseRow { renewed_ms, ..lease });
        }
    }
    Ok(v1::CommandResult::default())
}

fn begin(ctx: &mut Ctx<'_>, key: &LeaseKey) -> Result<(), Fault> {
    let is_full = |ctx: &Ctx<'_>| -> Result<bool, Fault> {
        Ok(ctx.get::<LockUsage>(&key.0)?.is_some_and(|usage| usage.leases >= MAX_LEASES_OF_USER))
    };
    if is_full(ctx)? {
        // Mounts that were killed leave their leases for a day.
        let clock = LeaseClock::read(ctx.kv())?;
        let all = rows::scan::<Leases>(ctx.kv(), &key.0, None, MAX_LEASES_OF_USER as usize)?;
        let lapsed = all.iter().filter(|(_, lease)| !clock.keeps_locks(lease));
        if let Some((oldest, _)) = lapsed.min_by_key(|(_, lease)| lease.renewed_ms) {
            file_locks::drop_lease(ctx, oldest)?;
        }
    }
    if is_full(ctx)? {
        let message =
            format!("too many mounts of this user take locks (limit {MAX_LEASES_OF_USER}): unmount some");
        return refuse(ErrorCode::LimitExceeded, message);
    }
    let lease =
        v1::LeaseRow { position: ctx.position, renewed_ms: ctx.clock.cluster_ms, ..Default::default() };
    ctx.put::<Leases>(key, &lease);
    file_locks::count(ctx, key.0, |usage| usage.leases += 1)
}
