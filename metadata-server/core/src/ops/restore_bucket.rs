//! RestoreBucket: gives a deleted bucket a name again. It is private, and its files are still in its trash.

use dfs_proto::v1;
use dfs_types::{ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::S3Action;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::buckets::{Buckets, BucketsByName, DeletedBuckets};
use crate::rows::conversions::Conversions;
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check};
use crate::rules::{default_copies, deleted_buckets, feed, principals, usage};

pub(super) fn check(c: &v1::RestoreBucket) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::bucket_name(&c.name)?;
    forms::bucket_name(&c.to)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RestoreBucket) -> OpResult {
    ctx.require(Operation::RestoreBucket)?;
    let (id, mut bucket) = deleted_buckets::find(ctx, &c.bucket_id, &c.name)?;
    if let Some(viewer) = ctx.viewer() {
        // A policy that denies creating a bucket of this name denies this too.
        viewer.owner_of_new_bucket(&c.to, &[])?;
        // A Deny names the bucket, so another name would end it.
        let guarded = [S3Action::GetObject, S3Action::GetObjectVersion, S3Action::DeleteObjectVersion];
        if c.to != c.name
            && let Some(denial) =
                guarded.into_iter().find_map(|one| viewer.iam_denial_for_some_key(&bucket, one))
        {
            let message =
                format!("{}: restore it under its own name, or ask an administrator", denial.message);
            return refuse(ErrorCode::PermissionDenied, message);
        }
    }
    let name = Tail(c.to.clone());
    if ctx.get::<BucketsByName>(&name)?.is_some() {
        let message = format!("the bucket name {:?} is taken: restore the bucket under another one", c.to);
        return refuse(ErrorCode::AlreadyExists, message);
    }
    let (owner, caller) = (PrincipalId::from_slice(&bucket.owner)?, ctx.caller);
    let can_own = |user: v1::PrincipalRow| !user.removed && principals::must_be_able_to_own(&user).is_ok();
    if !ctx.get::<Principals>(&owner)?.is_some_and(can_own) {
        principals::must_be_able_to_own(&ctx.must_get::<Principals>(&caller)?)?;
        usage::change_owner(ctx, id, owner, caller)?;
        bucket.owner = caller.to_vec().into();
    }
    if bucket.default_policy {
        bucket.policy = default_copies::of_followers(ctx)?.or(bucket.policy);
    }
    let position = ctx.position;
    let row = v1::BucketRow {
        name: c.to.clone(),
        position,
        restored_position: position,
        deleted_unix_ms: 0,
        ignores_public_acls: true,
        publish: 0,
        ..bucket
    };
    ctx.delete::<DeletedBuckets>(&id);
    ctx.put::<Buckets>(&id, &row);
    ctx.put::<BucketsByName>(&name, &v1::IdRow { id: c.bucket_id.clone() });
    // The delete may have cut a conversion short, or the default may have risen since.
    ctx.put::<Conversions>(&id, &v1::ConversionRow { position, ..Default::default() });
    feed::begin(ctx, id)?;
    usage::count_bucket(ctx, id)?;
    ctx.count().buckets += 1;
    Ok(v1::CommandResult { created_id: c.bucket_id.clone(), ..Default::default() })
}
