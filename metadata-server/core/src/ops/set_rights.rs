//! SetRights: replaces the role, groups and policies of one user at once, so that no request meets a part of the change.
//!
//! It applies the commands for the single steps, and so has their rules. A part that stays as it is takes no step.

use dfs_proto::v1;
use dfs_types::limits::{MAX_ATTACHED_POLICIES, MAX_GROUPS};
use dfs_types::{DfsError, ErrorCode};

use super::ctx::{Ctx, OpResult};
use super::{attach_iam_policy, set_managed_user, set_membership, set_principal};
use crate::rights::Operation;
use crate::rules::forms::{self, Check};
use crate::rules::{iam_policies, principals};

pub(super) fn check(c: &v1::SetRights) -> Check {
    set_managed_user::check(&managed_user(c, false))?;
    let groups = c.groups.as_ref().map_or(&[][..], |list| &list.group_ids[..]);
    let policies = c.policies.as_ref().map_or(&[][..], |list| &list.names[..]);
    if groups.len() > MAX_GROUPS || policies.len() > MAX_ATTACHED_POLICIES {
        let message =
            format!("a user can have at most {MAX_GROUPS} groups and {MAX_ATTACHED_POLICIES} policies");
        return Err(DfsError::new(ErrorCode::LimitExceeded, message));
    }
    groups.iter().try_for_each(|id| forms::id(id, "group id"))?;
    policies.iter().try_for_each(|name| iam_policies::check_name(name))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetRights) -> OpResult {
    ctx.require(Operation::SetRights)?;
    let (_, mut before) = principals::find(ctx, &c.principal_id)?;
    let role = if c.role == before.role { 0 } else { c.role };
    let disabled = c.disabled.filter(|disabled| *disabled != before.disabled);
    if role != 0 || disabled.is_some() {
        set_principal::apply(
            ctx,
            &v1::SetPrincipal { principal_id: c.principal_id.clone(), role, disabled },
        )?;
    }
    let managed = c.managed.unwrap_or(before.managed);
    if managed != before.managed || c.aws_username.as_ref().is_some_and(|name| *name != before.aws_username) {
        set_managed_user::apply(ctx, &managed_user(c, managed))?;
    }
    if let Some(wanted) = &c.groups {
        set_membership::forget_removed_groups(ctx, &mut before)?;
        for (group_id, member) in steps(&before.groups, &wanted.group_ids) {
            set_membership::apply(
                ctx,
                &v1::SetMembership { group_id, principal_id: c.principal_id.clone(), member },
            )?;
        }
    }
    if let Some(wanted) = &c.policies {
        let attached: Vec<String> = before.attachments.into_iter().map(|one| one.name).collect();
        for (name, attached) in steps(&attached, &wanted.names) {
            attach_iam_policy::apply(
                ctx,
                &v1::AttachIamPolicy { name, principal_id: c.principal_id.clone(), attached },
            )?;
        }
    }
    Ok(v1::CommandResult { created_id: c.principal_id.clone(), ..Default::default() })
}

fn managed_user(c: &v1::SetRights, managed: bool) -> v1::SetManagedUser {
    v1::SetManagedUser { principal_id: c.principal_id.clone(), managed, aws_username: c.aws_username.clone() }
}

/// Each item that goes, and then each that comes. In this order they never pass a limit.
fn steps<T: Clone + PartialEq>(before: &[T], after: &[T]) -> Vec<(T, bool)> {
    let going = before.iter().filter(|item| !after.contains(item)).map(|item| (item.clone(), false));
    going.chain(after.iter().filter(|item| !before.contains(item)).map(|item| (item.clone(), true))).collect()
}
