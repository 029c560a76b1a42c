//! AttachIamPolicy: attaches an IAM policy to a user or a group, or detaches it. Repeating either changes nothing: the position of
//! an attachment decides which buckets an imported policy reaches.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_ATTACHED_POLICIES;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::iam_policies::PolicyHolders;
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check};
use crate::rules::{iam_policies, principals};

pub(super) fn check(c: &v1::AttachIamPolicy) -> Check {
    iam_policies::check_name(&c.name)?;
    forms::id(&c.principal_id, "user id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AttachIamPolicy) -> OpResult {
    ctx.require(Operation::AttachIamPolicy)?;
    let policy = iam_policies::find(ctx.kv(), &c.name)?;
    let (id, mut holder) = principals::find(ctx, &c.principal_id)?;
    if holder.attachments.iter().any(|one| one.name == c.name) == c.attached {
        return Ok(v1::CommandResult::default());
    }
    if c.attached {
        if holder.attachments.len() >= MAX_ATTACHED_POLICIES {
            let message = format!(
                "{} has {MAX_ATTACHED_POLICIES} policies already, which is the most: merge some, or attach this one to a group",
                holder.name
            );
            return refuse(ErrorCode::LimitExceeded, message);
        }
        holder.attachments.push(v1::PolicyAttachment { name: c.name.clone(), position: ctx.position });
        ctx.put::<PolicyHolders>(&(policy.created_position, id), &());
    } else {
        holder.attachments.retain(|one| one.name != c.name);
        ctx.delete::<PolicyHolders>(&(policy.created_position, id));
    }
    holder.position = ctx.position;
    ctx.put::<Principals>(&id, &holder);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
