//! SetMembership: puts a user into a group, or takes the user out of it. The user's row lists the groups, so that a
//! decision about a call reads no other row for them.

use dfs_proto::v1;
use dfs_types::limits::MAX_GROUPS;
use dfs_types::{ErrorCode, PrincipalId};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check};
use crate::rules::principals;

pub(super) fn check(c: &v1::SetMembership) -> Check {
    forms::id(&c.group_id, "group id")?;
    forms::id(&c.principal_id, "user id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetMembership) -> OpResult {
    ctx.require(Operation::SetMembership)?;
    let (_, group) = principals::find(ctx, &c.group_id)?;
    if !group.group {
        return refuse(ErrorCode::InvalidArgument, format!("{} is a user, not a group", group.name));
    }
    let (id, mut user) = principals::find_user(ctx, &c.principal_id)?;
    forget_removed_groups(ctx, &mut user)?;
    let was = user.groups.contains(&c.group_id);
    user.groups.retain(|known| *known != c.group_id);
    user.mapped_groups.retain(|known| *known != c.group_id);
    if c.member {
        if user.groups.len() >= MAX_GROUPS {
            let message = format!("{} is in {MAX_GROUPS} groups already, which is the most", user.name);
            return refuse(ErrorCode::LimitExceeded, message);
        }
        user.groups.push(c.group_id.clone());
    }
    user.position = ctx.position;
    ctx.put::<Principals>(&id, &user);
    Ok(v1::CommandResult { count: u64::from(was != c.member), ..Default::default() })
}

pub(super) fn forget_removed_groups(ctx: &Ctx<'_>, user: &mut v1::PrincipalRow) -> Result<(), Fault> {
    let mut left = Vec::with_capacity(user.groups.len() + 1);
    for group in std::mem::take(&mut user.groups) {
        if ctx.get::<Principals>(&PrincipalId::from_slice(&group)?)?.is_some_and(|row| !row.removed) {
            left.push(group);
        }
    }
    user.groups = left;
    Ok(())
}
