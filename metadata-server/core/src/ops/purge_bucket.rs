//! PurgeBucket: destroys the key of a deleted bucket at once. The dropping queue then takes its trash apart.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use super::ctx::{Ctx, OpResult};
use crate::authz::AccessRequest;
use crate::rights::Operation;
use crate::rows::buckets::DeletedBuckets;
use crate::rules::deleted_buckets;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::PurgeBucket) -> Check {
    forms::id(&c.bucket_id, "bucket id")?;
    forms::bucket_name(&c.name)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PurgeBucket) -> OpResult {
    ctx.require(Operation::PurgeBucket)?;
    let (id, bucket) = deleted_buckets::find(ctx, &c.bucket_id, &c.name)?;
    // An IAM policy can deny this to the owner too. An open import has nothing left to protect.
    ctx.authorize(AccessRequest::PurgeTrash(&v1::BucketRow { import: None, ..bucket.clone() }))?
        .or_hidden(|| DfsError::new(ErrorCode::PermissionDenied, "you may not purge this bucket"))?;
    ctx.delete::<DeletedBuckets>(&id);
    deleted_buckets::destroy(ctx, id, &bucket)?;
    Ok(v1::CommandResult::default())
}
