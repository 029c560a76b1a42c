//! LockFile: takes, changes or releases an advisory lock on a whole file. The result's `count` is the mode in which others hold the
//! file, or 0 if the command is done. A lock that cannot be upgraded stays as it is.

use dfs_proto::v1;
use dfs_proto::v1::FileLockMode;
use dfs_types::limits::{MAX_FILE_LOCKS_OF_USER, MAX_LOCK_HOLDERS};
use dfs_types::{BucketId, DfsError, ErrorCode, LeaseId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::file_locks::{FileLocks, Leases, LockUsage};
use crate::rules::buckets;
use crate::rules::file_locks::{self, Contention, LockedName};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::leases::{self, LeaseClock};

pub(super) fn check(c: &v1::LockFile) -> Check {
    forms::id(&c.lease_id, "lease id")?;
    match FileLockMode::try_from(c.mode) {
        Ok(FileLockMode::Unspecified) => Ok(()),
        Ok(_) => forms::id(&c.bucket_id, "bucket id").and_then(|()| forms::key(&c.key)),
        Err(_) => Err(invalid("a lock is shared or exclusive")),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::LockFile) -> OpResult {
    ctx.require(Operation::LockFile)?;
    let key = (ctx.caller, LeaseId::from_slice(&c.lease_id)?);
    let lease = leases::held(ctx.kv(), &key)?;
    if c.epoch < lease.epoch {
        let error = DfsError::new(ErrorCode::FailedPrecondition, "a later request has overtaken this one");
        return Err(error.with_reason("stale_lock_request").into());
    }
    ctx.put::<Leases>(&key, &v1::LeaseRow { renewed_ms: ctx.clock.cluster_ms, epoch: c.epoch, ..lease });
    let lock = (key.0, key.1, c.lock_id);
    if c.mode() == FileLockMode::Unspecified {
        file_locks::release(ctx, &lock)?;
        return Ok(v1::CommandResult::default());
    }

    let known = file_locks::name_of(ctx.kv(), &lock)?;
    let is_new = known.is_none();
    let name = known.unwrap_or((BucketId::from_slice(&c.bucket_id)?, Tail(c.key.clone())));
    buckets::for_key(ctx, name.0.as_bytes(), &name.1.0, S3Action::PutObject)?;
    match file_locks::contention(ctx.kv(), &name, Some(lock), c.mode())? {
        Contention::Held(mode) => return Ok(v1::CommandResult { count: mode as u64, ..Default::default() }),
        Contention::Lapsed(others) => {
            for other in others {
                leases::revoke(ctx, &(other.0, other.1))?;
                file_locks::release(ctx, &other)?;
            }
        }
    }
    if is_new {
        check_limits(ctx, &name)?;
    }
    file_locks::put(ctx, &name, &lock, c.mode() == FileLockMode::Exclusive)?;
    Ok(v1::CommandResult::default())
}

fn check_limits(ctx: &mut Ctx<'_>, name: &LockedName) -> Result<(), Fault> {
    if ctx.get::<LockUsage>(&ctx.caller)?.is_some_and(|usage| usage.locks >= MAX_FILE_LOCKS_OF_USER) {
        let message =
            format!("this user holds too many locks (limit {MAX_FILE_LOCKS_OF_USER}): release some");
        return refuse(ErrorCode::LimitExceeded, message);
    }
    let holders = ctx.get::<FileLocks>(name)?.unwrap_or_default().holders;
    if holders.len() < MAX_LOCK_HOLDERS {
        return Ok(());
    }
    // Holders that were killed keep a shared lock for a day.
    let clock = LeaseClock::read(ctx.kv())?;
    for holder in &holders {
        let other = file_locks::key_of(holder)?;
        if !clock.keeps_locks(&ctx.must_get::<Leases>(&(other.0, other.1))?) {
            leases::revoke(ctx, &(other.0, other.1))?;
            return file_locks::release(ctx, &other);
        }
    }
    refuse(ErrorCode::LimitExceeded, format!("too many hold a lock on this file (limit {MAX_LOCK_HOLDERS})"))
}
