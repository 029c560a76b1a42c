//! SetPrincipal: changes the role of a user, or disables or enables the user.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::principals::Principals;
use crate::rules::forms::{self, Check};
use crate::rules::principals;

pub(super) fn check(c: &v1::SetPrincipal) -> Check {
    forms::id(&c.principal_id, "user id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetPrincipal) -> OpResult {
    ctx.require(Operation::SetPrincipal)?;
    let (id, mut row) = principals::find_user(ctx, &c.principal_id)?;
    principals::refuse_self(ctx, id)?;
    if c.role() != v1::Role::Unspecified {
        row.role = c.role;
        row.set_unmapped_role(v1::Role::Unspecified);
    }
    row.disabled = c.disabled.unwrap_or(row.disabled);
    row.position = ctx.position;
    ctx.put::<Principals>(&id, &row);
    Ok(v1::CommandResult { created_id: row.principal_id, ..Default::default() })
}
