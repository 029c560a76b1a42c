//! SetPermission: shares a bucket with a user, a group, all users or everybody, or ends that.

use dfs_proto::v1;
use dfs_types::limits::MAX_PERMISSIONS;
use dfs_types::{BucketId, ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::authz::{ALL_USERS, Action, Actions, EVERYONE};
use crate::rights::Operation;
use crate::rows;
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rules::features::RELEASE_0_5;
use crate::rules::features::RELEASE_0_9;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{access_lists, buckets, permissions, principals};

pub(super) fn check(c: &v1::SetPermission) -> Check {
    forms::bucket_name(&c.bucket)?;
    forms::id(&c.subject_id, "id of a user or group")?;
    Actions::from_bits(c.actions).map(drop).ok_or_else(|| invalid("there is no such action"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetPermission) -> OpResult {
    ctx.require(Operation::ShareBucket)?;
    let (bucket, row) = buckets::by_name(ctx, &c.bucket, Action::Manage)?;
    let subject = PrincipalId::from_slice(&c.subject_id)?;
    if subject == EVERYONE && ctx.feature_level()? >= RELEASE_0_5 {
        return share_with_everyone(ctx, bucket, &row, c.actions);
    }
    if c.actions == 0 {
        let count = u64::from(permissions::delete(ctx, bucket, subject)?);
        return Ok(v1::CommandResult { count, ..Default::default() });
    }
    if subject != ALL_USERS {
        principals::find(ctx, &c.subject_id)?;
    }
    if ctx.get::<Permissions>(&(bucket, subject))?.is_none() {
        check_room(ctx, bucket, subject)?;
    }
    let position = if ctx.feature_level()? >= RELEASE_0_9 { ctx.position } else { 0 };
    let row = v1::PermissionRow {
        position,
        actions: c.actions,
        given_by: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        since: 0,
    };
    permissions::put(ctx, bucket, subject, &row);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}

/// Shares a bucket with everybody. This is not stored as a permission, because strangers are not users. It is in the row with the
/// access lists and the policy.
fn share_with_everyone(ctx: &mut Ctx<'_>, id: BucketId, bucket: &v1::BucketRow, actions: u32) -> OpResult {
    let mut rules = access_lists::rules(ctx, bucket)?;
    let had = rules.everyone != 0;
    if actions != 0 {
        if actions & Actions::VERSIONS.bits() != 0 {
            let message = "older versions cannot be shared with everyone: choose `read` or `write`";
            return refuse(ErrorCode::InvalidArgument, message);
        }
        if Actions::known(actions).and(Actions::WRITE).bits() != actions {
            let message =
                "a bucket can be shared with everybody for reading or for writing, but not for managing it";
            return refuse(ErrorCode::InvalidArgument, message);
        }
        if rules.block.unwrap_or_default().refuse_policy {
            let message = "the public access block of the bucket refuses this: remove the block first";
            return refuse(ErrorCode::PermissionDenied, message);
        }
        access_lists::strangers_may_come(ctx)?;
    }
    if had || actions != 0 {
        rules.everyone = actions;
        access_lists::put(ctx, id, &rules)?;
        access_lists::forget_strangers(ctx, id)?;
    }
    Ok(v1::CommandResult { count: u64::from(had || actions != 0), ..Default::default() })
}

/// Removing a bucket or a user takes all their permissions in one command, so there must not be too many.
fn check_room(ctx: &Ctx<'_>, bucket: BucketId, subject: PrincipalId) -> Result<(), Fault> {
    let of_bucket = rows::scan::<Permissions>(ctx.kv(), &bucket, None, MAX_PERMISSIONS)?.len();
    let of_subject = rows::scan::<PermissionsBySubject>(ctx.kv(), &subject, None, MAX_PERMISSIONS)?.len();
    if of_bucket.max(of_subject) >= MAX_PERMISSIONS {
        let message = format!(
            "a bucket can be shared with {MAX_PERMISSIONS} users and groups, and each of them can have \
             {MAX_PERMISSIONS} shared buckets: use groups"
        );
        return refuse(ErrorCode::LimitExceeded, message);
    }
    Ok(())
}
