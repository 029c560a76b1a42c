//! PutIamPolicy: creates an IAM policy, or replaces its document. Its attachments stay, so the change holds at once.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_REACHED_BUCKETS;

use super::ctx::{Ctx, OpResult, refuse};
use crate::authz::iam;
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::iam_policies::IamPolicies;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::{iam_policies, principals};

pub(super) fn check(c: &v1::PutIamPolicy) -> Check {
    iam_policies::check_name(&c.name)?;
    iam::check(c.content.as_ref().ok_or_else(|| invalid("a policy needs a document"))?)?;
    if !c.owner.is_empty() {
        forms::id(&c.owner, "owner of the policy")?;
    }
    match &c.reach {
        Some(_) if c.all_buckets => {
            Err(invalid("a policy reaches all buckets of its owner or some, and not both"))
        }
        Some(reach)
            if reach.bucket_ids.len() % 16 != 0 || reach.bucket_ids.len() > 16 * MAX_REACHED_BUCKETS =>
        {
            Err(invalid(format!("a policy can be limited to at most {MAX_REACHED_BUCKETS} buckets")))
        }
        _ => Ok(()),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutIamPolicy) -> OpResult {
    ctx.require(Operation::PutIamPolicy)?;
    let name = Tail(c.name.clone());
    let before = ctx.get::<IamPolicies>(&name)?;
    let mut row = before.clone().unwrap_or_else(|| v1::IamPolicyRow {
        name: c.name.clone(),
        owner: ctx.caller.to_vec().into(),
        created_position: ctx.position,
        created_unix_ms: ctx.unix_ms,
        ..Default::default()
    });
    if !c.owner.is_empty() {
        let (_, owner) = principals::find_user(ctx, &c.owner)?;
        if owner.managed {
            let message = format!("{} is a managed user and owns no bucket: name another owner", owner.name);
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        row.owner = c.owner.clone();
    }
    if c.all_buckets || c.reach.is_some() {
        row.reach.clone_from(&c.reach);
    }
    row.content.clone_from(&c.content);
    // Scripts state their policies at each start, and a new position would cut the change feeds of the holders.
    if before.as_ref() != Some(&row) {
        (row.position, row.changed_unix_ms) = (ctx.position, ctx.unix_ms);
        ctx.put::<IamPolicies>(&name, &row);
    }
    Ok(v1::CommandResult::default())
}
