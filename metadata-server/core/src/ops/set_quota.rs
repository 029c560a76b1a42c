//! SetQuota: limits what a bucket, or all buckets of a user together, may have. What is there already stays, also if it
//! is more.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::principals;
use crate::rules::usage::{self, Account};

/// The interfaces show numbers to programs that cannot hold larger ones.
const LARGEST: u64 = i64::MAX as u64;

pub(super) fn check(c: &v1::SetQuota) -> Check {
    let limits = c.limits.unwrap_or_default();
    if limits.bytes.max(limits.files) > Some(LARGEST) {
        return Err(invalid(format!("a quota is at most {LARGEST}")));
    }
    match (c.bucket_id.is_empty(), c.principal_id.is_empty()) {
        (false, true) => forms::id(&c.bucket_id, "bucket id"),
        (true, false) => forms::id(&c.principal_id, "user id"),
        _ => Err(invalid("a quota is for a bucket or for a user")),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetQuota) -> OpResult {
    ctx.require(Operation::SetQuota)?;
    let account = if c.bucket_id.is_empty() {
        Account::Owner(principals::find_user(ctx, &c.principal_id)?.0)
    } else {
        let id = BucketId::from_slice(&c.bucket_id)?;
        if ctx.get::<Buckets>(&id)?.is_none() {
            return refuse(ErrorCode::BucketNotFound, "there is no such bucket");
        }
        Account::Bucket(id)
    };
    usage::set_quota(ctx, account, c.limits.unwrap_or_default(), c.clear)?;
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
