//! Locks keep versions from being deleted. S3 calls this object lock.
//!
//! - A **retention** ends at a moment that was chosen when it began. Those who manage the bucket can lift it if its mode is
//!   `governance`. Nobody can lift one for `compliance`, so nobody else can begin one, except that a bucket can give each of
//!   its new versions one.
//! - A **legal hold** stays until somebody lifts it who manages the bucket.
//!
//! Policies can forbid all of this, also to the owner of the bucket, but a policy lets nobody lift a lock. Callers without a
//! credential lock nothing.
//!
//! Only versions of buckets with object lock are ever locked. Versioning stays on there, so a write, a deletion or a rename
//! leaves all versions, and none of them expires. What still deletes versions asks [`release`] or [`check_purge`]. And
//! `versions.rs` drops no version that is locked, no matter who asks.
//!
//! A retention is over when both clocks of the cluster say so. Cluster time stands still while there is no leader, and wall
//! clocks can be wrong. So a lock can last longer than it should, and never ends too early.
//!
//! Locked versions are not counted, because a lock ends by time and without a command. A purge looks at the versions instead,
//! and refuses a file that has more than one command may read.

use dfs_proto::v1;
use dfs_proto::v1::{LockMode, Versioning};
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_LOCK_DAYS, MAX_LOCK_YEARS, MAX_RETENTION_MS};
use dfs_types::{DfsError, ErrorCode, FileId, Step};

use super::buckets;
use super::clocks::{DAY_MS, both_passed, in_cluster_time, today};
use super::features::needs_0_5;
use super::forms::{Check, invalid};
use crate::authz::{AccessRequest, S3Action, Target};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows;
use crate::rows::versions::{Newest, Versions};

fn no_locks() -> Fault {
    DfsError::new(ErrorCode::FailedPrecondition, "the bucket has no locks")
        .with_reason("locks_off")
        .with_remedy(": `dfsctl bucket set BUCKET --lock on` allows them", [Step::new("allow_locks", &[])])
        .into()
}

/// Whether a bucket can have this rule, which says how its new versions are locked.
pub(crate) fn check_rule(rule: Option<&v1::ObjectLock>) -> Check {
    let Some(rule) = rule else { return Ok(()) };
    let ends = match (rule.days, rule.years) {
        (1..=MAX_LOCK_DAYS, 0) | (0, 1..=MAX_LOCK_YEARS) => true,
        (0, 0) => false,
        _ => {
            let message = format!(
                "a retention must be 1 to {MAX_LOCK_DAYS} days or 1 to {MAX_LOCK_YEARS} years, and not both"
            );
            return Err(invalid(message));
        }
    };
    match LockMode::try_from(rule.mode) {
        Ok(LockMode::Unspecified) if !ends => Ok(()),
        Ok(LockMode::Governance | LockMode::Compliance) if ends => Ok(()),
        _ => Err(invalid("a retention needs a mode and a time")),
    }
}

/// Form of the lock that a command wants for a new version.
pub(crate) fn check(lock: Option<&v1::Lock>) -> Check {
    match lock.and_then(|lock| lock.retention).map(|retention| LockMode::try_from(retention.mode)) {
        None | Some(Ok(LockMode::Governance | LockMode::Compliance)) => Ok(()),
        Some(_) => Err(invalid("there is no such mode of a retention")),
    }
}

/// Allows locks in a bucket, or changes how its new versions are locked.
pub(crate) fn set_rule(
    ctx: &Ctx<'_>,
    bucket: &mut v1::BucketRow,
    rule: Option<v1::ObjectLock>,
) -> Result<(), Fault> {
    if rule.is_none() {
        return Ok(());
    }
    needs_0_5(ctx)?;
    if bucket.versioning() != Versioning::On {
        return refuse(ErrorCode::FailedPrecondition, "object lock needs a bucket whose versioning is on");
    }
    bucket.object_lock = rule;
    Ok(())
}

/// Whether this version is locked now.
pub(crate) fn holds(row: &v1::VersionRow, clock: &v1::ClockRow) -> bool {
    let Some(lock) = row.lock else { return false };
    lock.legal_hold || lock.retention.is_some_and(|retention| lasts(&retention, clock))
}

fn lasts(retention: &v1::Retention, clock: &v1::ClockRow) -> bool {
    !both_passed(clock, retention.until_cluster_ms, retention.until_unix_ms)
}

/// The lock that the writer of a new version of this file wants. Refused if the writer may write and not lock.
pub(crate) fn wanted(
    ctx: &Ctx<'_>,
    file: Target<'_>,
    lock: Option<v1::Lock>,
) -> Result<Option<v1::Lock>, Fault> {
    let Some(wanted) = lock else { return Ok(None) };
    needs_0_5(ctx)?;
    if file.bucket.object_lock.is_none() {
        return Err(no_locks());
    }
    if ctx.is_stranger() {
        return refuse(ErrorCode::PermissionDenied, "without a credential nobody can lock a version");
    }
    if wanted.legal_hold {
        must_be_allowed(ctx, file, S3Action::PutObjectLegalHold)?;
    }
    if let Some(retention) = wanted.retention {
        must_be_allowed(ctx, file, S3Action::PutObjectRetention)?;
        may_begin(ctx, file, &retention)?;
    }
    Ok(lock)
}

/// Locks a new version as its writer wants, or otherwise by the rule of the bucket.
pub(crate) fn begin(ctx: &Ctx<'_>, bucket: &v1::BucketRow, row: &mut v1::VersionRow) -> Result<(), Fault> {
    let Some(rule) = bucket.object_lock else {
        row.lock = None;
        return Ok(());
    };
    let mut lock = row.lock.unwrap_or_default();
    if lock.retention.is_none() && rule.mode() != LockMode::Unspecified {
        // Counts every leap day that there can be, so that the lock never ends too early.
        let days = u64::from(rule.days) + 365 * u64::from(rule.years) + u64::from(rule.years).div_ceil(4);
        let until_unix_ms = today(ctx)? + days * DAY_MS;
        lock.retention = Some(v1::Retention { mode: rule.mode, until_unix_ms, until_cluster_ms: 0 });
    }
    lock.retention = lock.retention.map(|retention| on_both_clocks(ctx, retention));
    row.lock = Some(lock).filter(|lock| *lock != v1::Lock::default());
    Ok(())
}

/// Changes the lock of a version of this file.
pub(crate) fn change(
    ctx: &Ctx<'_>,
    file: Target<'_>,
    row: &mut v1::VersionRow,
    c: &v1::SetLock,
) -> Result<(), Fault> {
    if file.bucket.object_lock.is_none() {
        return Err(no_locks());
    }
    let mut lock = row.lock.unwrap_or_default();
    if let Some(wanted) = c.retention {
        let now = lock.retention.filter(|now| lasts(now, &ctx.clock));
        lock.retention = replaced(ctx, file, now, wanted, c.bypass_retention)?;
    }
    if let Some(hold) = c.legal_hold {
        if lock.legal_hold && !hold {
            must_manage(ctx, file, S3Action::PutObjectLegalHold)?;
        }
        lock.legal_hold = hold;
    }
    row.lock = Some(lock).filter(|lock| *lock != v1::Lock::default());
    Ok(())
}

/// The retention of a version after somebody has asked for another one.
fn replaced(
    ctx: &Ctx<'_>,
    file: Target<'_>,
    now: Option<v1::Retention>,
    wanted: v1::Retention,
    bypass: bool,
) -> Result<Option<v1::Retention>, Fault> {
    let goes_on = |now: &v1::Retention| wanted.mode == now.mode && wanted.until_unix_ms >= now.until_unix_ms;
    let prolonged = now.filter(goes_on);
    if let Some(now) = now.filter(|_| prolonged.is_none()) {
        lift(ctx, file, &now, bypass)?;
    }
    if wanted.mode() == LockMode::Unspecified {
        return Ok(None);
    }
    may_begin(ctx, file, &wanted)?;
    let mut next = on_both_clocks(ctx, wanted);
    // If the wall clocks were set forward meanwhile, this would end it earlier.
    next.until_cluster_ms = next.until_cluster_ms.max(prolonged.map_or(0, |now| now.until_cluster_ms));
    Ok(Some(next))
}

/// Takes the lock away from a version that its caller deletes. Refused while the version must stay.
pub(crate) fn release(
    ctx: &mut Ctx<'_>,
    file: Target<'_>,
    name: (FileId, u64),
    row: &v1::VersionRow,
    bypass: bool,
) -> Result<(), Fault> {
    let Some(lock) = row.lock else { return Ok(()) };
    if lock.legal_hold {
        return refuse(
            ErrorCode::PermissionDenied,
            "the version has a legal hold: lift that before you delete the version",
        );
    }
    if let Some(retention) = lock.retention.filter(|retention| lasts(retention, &ctx.clock)) {
        lift(ctx, file, &retention, bypass)?;
    }
    ctx.put::<Versions>(&(name.0, Newest(name.1)), &v1::VersionRow { lock: None, ..row.clone() });
    Ok(())
}

/// Refuses to purge a file with a version that must stay. The versions are dropped a little later, and by then nobody can
/// lock them any more.
pub(crate) fn check_purge(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    file_id: FileId,
    file: &v1::FileRow,
) -> Result<(), Fault> {
    if bucket.object_lock.is_none() {
        return Ok(());
    }
    let most = MAX_CHUNKS_PER_BACKGROUND_COMMAND;
    if file.versions > most as u64 {
        let message =
            format!("a file with more than {most} versions cannot be purged here: delete old ones first");
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    let versions = rows::scan::<Versions>(ctx.kv(), &file_id, None, most)?;
    if versions.iter().any(|(_, row)| holds(row, &ctx.clock)) {
        return refuse(
            ErrorCode::PermissionDenied,
            "the file has a locked version, so it cannot be purged: delete it without purging",
        );
    }
    Ok(())
}

/// Refuses to end a retention before its time, or to change its mode.
fn lift(ctx: &Ctx<'_>, file: Target<'_>, retention: &v1::Retention, bypass: bool) -> Result<(), Fault> {
    if retention.mode() != LockMode::Governance {
        return refuse(
            ErrorCode::PermissionDenied,
            "this version is locked, and nobody can lift the lock before its time is over",
        );
    }
    if !bypass {
        let message = "this version is locked: those who manage the bucket can lift the lock";
        let remedy = " (dfsctl --bypass, or the header x-amz-bypass-governance-retention)";
        let error = DfsError::new(ErrorCode::PermissionDenied, message).with_reason("version_locked");
        return Err(error.with_remedy(remedy, [Step::new("bypass_lock", &[])]).into());
    }
    must_be_allowed(ctx, file, S3Action::BypassGovernanceRetention)
}

fn may_begin(ctx: &Ctx<'_>, file: Target<'_>, retention: &v1::Retention) -> Result<(), Fault> {
    let now = today(ctx)?;
    if !(now + 1..=now + MAX_RETENTION_MS).contains(&retention.until_unix_ms) {
        return refuse(
            ErrorCode::InvalidArgument,
            "a retention must end in the future, and within 200 years",
        );
    }
    // Otherwise somebody who may only write could fill the bucket with versions that its owner can never delete.
    if retention.mode() == LockMode::Governance {
        Ok(())
    } else {
        must_manage(ctx, file, S3Action::PutObjectRetention)
    }
}

/// An IAM policy that allows `called` is enough, because an administrator has written it.
fn must_manage(ctx: &Ctx<'_>, file: Target<'_>, called: S3Action) -> Result<(), Fault> {
    require(ctx, AccessRequest::Manage(file, called.as_str()))
}

fn must_be_allowed(ctx: &Ctx<'_>, target: Target<'_>, called: S3Action) -> Result<(), Fault> {
    require(ctx, AccessRequest::Target(target, called))
}

fn require(ctx: &Ctx<'_>, request: AccessRequest<'_>) -> Result<(), Fault> {
    match buckets::allows(ctx, request)? {
        true => Ok(()),
        false => refuse(ErrorCode::BucketNotFound, "there is no such bucket"),
    }
}

fn on_both_clocks(ctx: &Ctx<'_>, retention: v1::Retention) -> v1::Retention {
    v1::Retention { until_cluster_ms: in_cluster_time(&ctx.clock, retention.until_unix_ms), ..retention }
}
