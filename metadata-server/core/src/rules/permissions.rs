//! Writes and deletes permissions, each together with its index.

use dfs_proto::v1;
use dfs_types::limits::MAX_PERMISSIONS;
use dfs_types::{BucketId, PrincipalId};

use super::folder_grants;
use crate::ops::ctx::Ctx;
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rows::{self, RowError};

pub(crate) fn put(ctx: &mut Ctx<'_>, bucket: BucketId, subject: PrincipalId, row: &v1::PermissionRow) {
    ctx.put::<Permissions>(&(bucket, subject), row);
    ctx.put::<PermissionsBySubject>(&(subject, bucket), &());
}

/// Whether there was one.
pub(crate) fn delete(ctx: &mut Ctx<'_>, bucket: BucketId, subject: PrincipalId) -> Result<bool, RowError> {
    if ctx.get::<Permissions>(&(bucket, subject))?.is_none() {
        return Ok(false);
    }
    ctx.delete::<Permissions>(&(bucket, subject));
    ctx.delete::<PermissionsBySubject>(&(subject, bucket));
    Ok(true)
}

/// All permissions and folder grants of a bucket that goes.
pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    for ((_, subject), _) in rows::scan::<Permissions>(ctx.kv(), &bucket, None, MAX_PERMISSIONS)? {
        delete(ctx, bucket, subject)?;
    }
    folder_grants::drop_bucket(ctx, bucket)
}

/// All permissions and folder grants of a user or group that goes.
pub(crate) fn drop_subject(ctx: &mut Ctx<'_>, subject: PrincipalId) -> Result<(), RowError> {
    for ((_, bucket), ()) in rows::scan::<PermissionsBySubject>(ctx.kv(), &subject, None, MAX_PERMISSIONS)? {
        delete(ctx, bucket, subject)?;
    }
    folder_grants::drop_subject(ctx, subject)
}
