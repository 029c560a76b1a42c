//! FinishImport: opens an imported bucket to its users and to its lifecycle rules. No version gets an origin until it is reopened.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::Action;
use crate::rights::Operation;
use crate::rows::buckets::Buckets;
use crate::rules::buckets;
use crate::rules::forms::{self, Check};

pub(super) fn check(c: &v1::FinishImport) -> Check {
    forms::bucket_name(&c.name)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::FinishImport) -> OpResult {
    ctx.require(Operation::FinishImport)?;
    let (id, mut bucket) = buckets::by_name(ctx, &c.name, Action::Manage)?;
    let Some(import) = bucket.open_import().cloned() else {
        return refuse(ErrorCode::FailedPrecondition, format!("bucket {:?} has no open import", c.name));
    };
    bucket.import = Some(v1::BucketImport { finished: true, finished_unix_ms: ctx.unix_ms, ..import });
    bucket.position = ctx.position;
    ctx.put::<Buckets>(&id, &bucket);
    Ok(v1::CommandResult::default())
}
