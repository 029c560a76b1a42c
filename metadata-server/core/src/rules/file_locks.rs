//! Writes advisory locks on files, each together with its index and its user's count. A lock belongs to a key. It moves when the file
//! is renamed, and ends when the file is deleted or another one is renamed over it.

use dfs_proto::v1;
use dfs_proto::v1::FileLockMode;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{BucketId, DfsError, LeaseId, PrincipalId};

use super::leases::LeaseClock;
use super::{feed, lower};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::file_locks::{FileLocks, LeaseKey, Leases, LockUsage, LockedKeys};
use crate::rows::heads::Heads;
use crate::rows::{self, Tail};

/// (user, lease, lock id).
pub(crate) type LockKey = (PrincipalId, LeaseId, u64);
pub(crate) type LockedName = (BucketId, Tail);

/// The other holders of a file whose lock is in the way of a request.
pub(crate) enum Contention {
    /// Their leases have lapsed or are revoked. Mostly there are none.
    Lapsed(Vec<LockKey>),
    Held(FileLockMode),
}

pub(crate) fn key_of(holder: &v1::LockHolder) -> Result<LockKey, DfsError> {
    Ok((
        PrincipalId::from_slice(&holder.principal_id)?,
        LeaseId::from_slice(&holder.lease_id)?,
        holder.lock_id,
    ))
}

/// The name that the file of a lock has now.
pub(crate) fn name_of(kv: &dyn KvRead, lock: &LockKey) -> Result<Option<LockedName>, DfsError> {
    let row = rows::get::<LockedKeys>(kv, lock)?;
    row.map(|row| Ok((BucketId::from_slice(&row.bucket_id)?, Tail(row.key)))).transpose()
}

pub(crate) fn contention(
    kv: &dyn KvRead,
    name: &LockedName,
    own: Option<LockKey>,
    wanted: FileLockMode,
) -> Result<Contention, DfsError> {
    let row = rows::get::<FileLocks>(kv, name)?.unwrap_or_default();
    let mut lapsed = Vec::new();
    if row.exclusive || wanted == FileLockMode::Exclusive {
        let clock = LeaseClock::read(kv)?;
        for holder in &row.holders {
            let lock = key_of(holder)?;
            if Some(lock) == own {
                continue;
            }
            if clock.keeps_locks(&rows::must_get::<Leases>(kv, &(lock.0, lock.1))?) {
                let mode = if row.exclusive { FileLockMode::Exclusive } else { FileLockMode::Shared };
                return Ok(Contention::Held(mode));
            }
            lapsed.push(lock);
        }
    }
    Ok(Contention::Lapsed(lapsed))
}

/// Takes a lock or changes its mode. No other holder is in its way.
pub(crate) fn put(
    ctx: &mut Ctx<'_>,
    name: &LockedName,
    lock: &LockKey,
    exclusive: bool,
) -> Result<(), Fault> {
    let mut row = ctx.get::<FileLocks>(name)?.unwrap_or_default();
    if !rows::exists::<LockedKeys>(ctx.kv(), lock)? {
        row.holders.push(holder_of(lock));
        index(ctx, lock, name);
        count(ctx, lock.0, |usage| usage.locks += 1)?;
    }
    ctx.put::<FileLocks>(name, &v1::FileLockRow { exclusive, ..row });
    Ok(())
}

pub(crate) fn release(ctx: &mut Ctx<'_>, lock: &LockKey) -> Result<(), Fault> {
    let Some(name) = name_of(ctx.kv(), lock)? else { return Ok(()) };
    let mut row = ctx.must_get::<FileLocks>(&name)?;
    let released = holder_of(lock);
    row.holders.retain(|holder| *holder != released);
    match row.holders.is_empty() {
        true => ctx.delete::<FileLocks>(&name),
        false => ctx.put::<FileLocks>(&name, &row),
    }
    unindex(ctx, lock)
}

/// Revokes a lease and deletes a batch of its locks. With the last of them the lease goes.
pub(crate) fn drop_lease(ctx: &mut Ctx<'_>, key: &LeaseKey) -> Result<(), Fault> {
    let locks = rows::scan::<LockedKeys>(ctx.kv(), key, None, MAX_CHUNKS_PER_BACKGROUND_COMMAND)?;
    locks.iter().try_for_each(|(lock, _)| release(ctx, lock))?;
    if locks.len() == MAX_CHUNKS_PER_BACKGROUND_COMMAND {
        return super::leases::revoke(ctx, key);
    }
    ctx.delete::<Leases>(key);
    count(ctx, key.0, |usage| lower(&mut usage.leases, 1))
}

pub(crate) fn rename(ctx: &mut Ctx<'_>, bucket: BucketId, from: &str, to: &str) -> Result<(), Fault> {
    let (from, to) = ((bucket, Tail(from.to_owned())), (bucket, Tail(to.to_owned())));
    end(ctx, &to)?;
    let Some(row) = ctx.get::<FileLocks>(&from)? else { return Ok(()) };
    ctx.delete::<FileLocks>(&from);
    ctx.put::<FileLocks>(&to, &row);
    for holder in &row.holders {
        index(ctx, &key_of(holder)?, &to);
    }
    Ok(())
}

/// Ends the locks of the files that a command has deleted. `before` is the state without it.
pub(crate) fn end_deleted(ctx: &mut Ctx<'_>, before: &dyn KvRead) -> Result<(), Fault> {
    let mut deleted = Vec::new();
    for head in feed::changed_names(ctx.writes()) {
        let (name, is_live) = head?;
        if !is_live
            && rows::exists::<FileLocks>(ctx.kv(), &name)?
            && rows::get::<Heads>(before, &name)?.is_some_and(|head| !head.deleted)
        {
            deleted.push(name);
        }
    }
    deleted.iter().try_for_each(|name| end(ctx, name))
}

pub(crate) fn count(
    ctx: &mut Ctx<'_>,
    user: PrincipalId,
    change: impl FnOnce(&mut v1::LockUsageRow),
) -> Result<(), Fault> {
    let mut usage = ctx.get::<LockUsage>(&user)?.unwrap_or_default();
    change(&mut usage);
    match usage == v1::LockUsageRow::default() {
        true => ctx.delete::<LockUsage>(&user),
        false => ctx.put::<LockUsage>(&user, &usage),
    }
    Ok(())
}

fn end(ctx: &mut Ctx<'_>, name: &LockedName) -> Result<(), Fault> {
    let Some(row) = ctx.get::<FileLocks>(name)? else { return Ok(()) };
    ctx.delete::<FileLocks>(name);
    row.holders.iter().try_for_each(|holder| unindex(ctx, &key_of(holder)?))
}

fn holder_of((user, lease, lock_id): &LockKey) -> v1::LockHolder {
    v1::LockHolder { principal_id: user.to_vec().into(), lease_id: lease.to_vec().into(), lock_id: *lock_id }
}

fn index(ctx: &mut Ctx<'_>, lock: &LockKey, (bucket, Tail(key)): &LockedName) {
    ctx.put::<LockedKeys>(lock, &v1::LockedKeyRow { bucket_id: bucket.to_vec().into(), key: key.clone() });
}

fn unindex(ctx: &mut Ctx<'_>, lock: &LockKey) -> Result<(), Fault> {
    ctx.delete::<LockedKeys>(lock);
    count(ctx, lock.0, |usage| lower(&mut usage.locks, 1))
}
