//! DropIamPolicy: deletes an IAM policy that no user or group has. Otherwise its Denies would end unnoticed.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::iam_policies::{IamPolicies, PolicyHolders};
use crate::rows::principals::Principals;
use crate::rows::{self, Tail};
use crate::rules::forms::Check;
use crate::rules::iam_policies;

pub(super) fn check(c: &v1::DropIamPolicy) -> Check {
    iam_policies::check_name(&c.name)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DropIamPolicy) -> OpResult {
    ctx.require(Operation::DeleteIamPolicy)?;
    let row = iam_policies::find(ctx.kv(), &c.name)?;
    if let Some(((_, holder), ())) = rows::first::<PolicyHolders>(ctx.kv(), &row.created_position)? {
        let holder = ctx.must_get::<Principals>(&holder)?.name;
        let message = format!(
            "the policy {:?} is attached to {holder}, and perhaps to others: detach it first",
            c.name
        );
        return Err(DfsError::new(ErrorCode::FailedPrecondition, message)
            .with_reason("policy_attached")
            .into());
    }
    ctx.delete::<IamPolicies>(&Tail(c.name.clone()));
    Ok(v1::CommandResult::default())
}
