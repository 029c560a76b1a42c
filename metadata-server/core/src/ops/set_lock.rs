//! SetLock: changes what keeps a version from being deleted (`rules/locks.rs`).

use dfs_proto::v1;
use dfs_types::{ErrorCode, FileId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{AccessRequest, S3Action, Target};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rows::files::Files;
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::versions::{bucket_of, current_version, head};
use crate::rules::{buckets, locks};

pub(super) fn check(c: &v1::SetLock) -> Check {
    forms::id(&c.file_id, "file id")?;
    if c.retention.is_none() && c.legal_hold.is_none() {
        return Err(invalid("the lock of a version has a retention and a legal hold, and neither is given"));
    }
    match c.retention {
        // A retention without a mode ends the one that is there.
        Some(retention) if retention != v1::Retention::default() => {
            locks::check(Some(&v1::Lock { retention: Some(retention), legal_hold: false }))
        }
        _ => Ok(()),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetLock) -> OpResult {
    ctx.require(Operation::SetLock)?;
    let missing = || refuse(ErrorCode::NotFound, "there is no such file or version");
    let name = (FileId::from_slice(&c.file_id)?, Newest(c.version));
    let Some(file) = ctx.get::<Files>(&name.0)?.filter(|file| !file.purged) else { return missing() };
    let Some(bucket) = ctx.get::<Buckets>(&bucket_of(&file)?)? else { return missing() };
    // Versions that are only kept for a while cannot be locked. They go at the end of their keep time.
    let row = ctx.get::<Versions>(&name)?.filter(|row| !row.marker && row.expires_ms == 0);
    let Some(mut row) = row else { return missing() };
    if !may_lock(ctx, &bucket, &file, &row, c)? {
        return missing();
    }
    locks::change(ctx, Target::file(&bucket, &file.key), &mut row, c)?;
    ctx.put::<Versions>(&name, &row);
    Ok(v1::CommandResult { file_id: c.file_id.clone(), version: c.version, ..Default::default() })
}

/// Whether the caller may lock this version. Older ones need more than the current one.
fn may_lock(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    file: &v1::FileRow,
    row: &v1::VersionRow,
    c: &v1::SetLock,
) -> Result<bool, Fault> {
    let version = Target { version: Some(row), ..Target::file(bucket, &file.key) };
    if c.retention.is_some() && !buckets::may(ctx, version, S3Action::PutObjectRetention)? {
        return Ok(false);
    }
    if c.legal_hold.is_some() && !buckets::may(ctx, version, S3Action::PutObjectLegalHold)? {
        return Ok(false);
    }
    let head = head(ctx, bucket_of(file)?, &file.key)?.filter(|head| head.file_id == c.file_id);
    if current_version(head.as_ref()) == c.version {
        return Ok(true);
    }
    buckets::allows(ctx, AccessRequest::ChangeHistory(version, Some(S3Action::GetObjectVersion)))
}
