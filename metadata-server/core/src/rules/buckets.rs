//! Finds the bucket that a command names, if its caller may do there what the command does.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode};

use crate::authz::{AccessRequest, BucketChange, Decision, S3Action, Target};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::Tail;
use crate::rows::buckets::{Buckets, BucketsByName};

/// The bucket, if the caller may do this with the file of this key. For those who may do nothing in the bucket it does not
/// exist.
pub(crate) fn for_key(
    ctx: &Ctx<'_>,
    id: &[u8],
    key: &str,
    called: S3Action,
) -> Result<(BucketId, v1::BucketRow), Fault> {
    find(ctx, id, key, called, false)
}

/// The same for a caller who goes on with an upload to this key.
pub(crate) fn to_go_on(ctx: &Ctx<'_>, id: &[u8], key: &str) -> Result<(BucketId, v1::BucketRow), Fault> {
    find(ctx, id, key, S3Action::PutObject, true)
}

fn find(
    ctx: &Ctx<'_>,
    id: &[u8],
    key: &str,
    called: S3Action,
    goes_on: bool,
) -> Result<(BucketId, v1::BucketRow), Fault> {
    let id = BucketId::from_slice(id)?;
    if let Some(bucket) = ctx.get::<Buckets>(&id)?
        && may(ctx, Target { goes_on, ..Target::file(&bucket, key) }, called)?
    {
        return Ok((id, bucket));
    }
    refuse(ErrorCode::BucketNotFound, "there is no such bucket")
}

/// The bucket of this name, if the caller may do this with it as a whole.
pub(crate) fn by_name(
    ctx: &Ctx<'_>,
    name: &str,
    called: impl Into<S3Action>,
) -> Result<(BucketId, v1::BucketRow), Fault> {
    named(ctx, name, |bucket| AccessRequest::Target(Target::of(bucket), called.into()))
}

/// The same for a change of a setting that IAM has a name for.
pub(crate) fn to_change(
    ctx: &Ctx<'_>,
    name: &str,
    change: BucketChange,
) -> Result<(BucketId, v1::BucketRow), Fault> {
    named(ctx, name, |bucket| AccessRequest::Manage(Target::of(bucket), change.iam_action()))
}

fn named(
    ctx: &Ctx<'_>,
    name: &str,
    request: impl FnOnce(&v1::BucketRow) -> AccessRequest<'_>,
) -> Result<(BucketId, v1::BucketRow), Fault> {
    if let Some(index) = ctx.get::<BucketsByName>(&Tail(name.to_owned()))? {
        let id = BucketId::from_slice(&index.id)?;
        let bucket = ctx.must_get::<Buckets>(&id)?;
        if allows(ctx, request(&bucket))? {
            return Ok((id, bucket));
        }
    }
    refuse(ErrorCode::BucketNotFound, format!("there is no bucket {name:?}"))
}

/// Whether the caller may still write the file of this upload.
pub(crate) fn may_go_on(
    ctx: &Ctx<'_>,
    bucket: &v1::BucketRow,
    upload: &v1::UploadRow,
) -> Result<bool, Fault> {
    // The row of a committed upload has no key any more, and only says what the commit answered.
    if ctx.has_rules_in(bucket) && upload.key.is_empty() {
        return Ok(true);
    }
    may(ctx, Target { goes_on: true, ..Target::file(bucket, &upload.key) }, S3Action::PutObject)
}

/// False if the caller must not learn that the bucket exists. Refused if the caller may know it, but not do this.
pub(crate) fn may(ctx: &Ctx<'_>, target: Target<'_>, called: S3Action) -> Result<bool, Fault> {
    allows(ctx, AccessRequest::Target(target, called))
}

/// The same for any request.
pub(crate) fn allows(ctx: &Ctx<'_>, request: AccessRequest<'_>) -> Result<bool, Fault> {
    match ctx.authorize(request)? {
        Decision::Allow(_) => Ok(true),
        Decision::Deny(error) | Decision::OutOfScope(error) | Decision::OutsideFolders(error) => {
            Err(error.into())
        }
        Decision::Hidden => Ok(false),
    }
}
