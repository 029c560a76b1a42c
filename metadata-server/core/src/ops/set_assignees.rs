//! SetAssignees: changes several members of a group, or several holders of an IAM policy. If one is refused, none is changed.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use super::{attach_iam_policy, set_membership};
use crate::rights::Operation;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::iam_policies;

const MAX_CHANGED: usize = 1000;

pub(super) fn check(c: &v1::SetAssignees) -> Check {
    match (c.group_id.is_empty(), c.policy_name.is_empty()) {
        (false, true) => forms::id(&c.group_id, "group id")?,
        (true, false) => iam_policies::check_name(&c.policy_name)?,
        _ => return Err(invalid("name either a group or a policy")),
    }
    if c.added_ids.len() + c.removed_ids.len() > MAX_CHANGED {
        return Err(invalid(format!(
            "at most {MAX_CHANGED} users and groups can be added and removed at once"
        )));
    }
    if c.added_ids.iter().any(|id| c.removed_ids.contains(id)) {
        return Err(invalid("a user or group cannot be both added and removed"));
    }
    c.added_ids.iter().chain(&c.removed_ids).try_for_each(|id| forms::id(id, "user id"))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetAssignees) -> OpResult {
    ctx.require(Operation::SetAssignees)?;
    let mut count = 0;
    for (ids, assigned) in [(&c.removed_ids, false), (&c.added_ids, true)] {
        for principal_id in ids.iter().cloned() {
            let done = if c.group_id.is_empty() {
                let one =
                    v1::AttachIamPolicy { name: c.policy_name.clone(), principal_id, attached: assigned };
                attach_iam_policy::apply(ctx, &one)?
            } else {
                let one = v1::SetMembership { group_id: c.group_id.clone(), principal_id, member: assigned };
                set_membership::apply(ctx, &one)?
            };
            count += done.count;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
