//! SetManagedUser: marks a user who owns nothing, and so has only what policies and shares give. It is a flag of its own, so that
//! detaching the last policy does not let the user create buckets.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::principals::Principals;
use crate::rows::usage::OwnerUsage;
use crate::rules::forms::{self, Check, invalid};
use crate::rules::principals;
use crate::rules::usage::Part;

const MAX_AWS_USERNAME_BYTES: usize = 256;

pub(super) fn check(c: &v1::SetManagedUser) -> Check {
    forms::id(&c.principal_id, "user id")?;
    let name = c.aws_username.as_deref().unwrap_or_default();
    forms::at_most(name.as_bytes(), MAX_AWS_USERNAME_BYTES, "bytes of the name for ${aws:username}")?;
    // It is put into patterns.
    if name.contains(|c: char| c == '*' || c.is_control()) {
        return Err(invalid("the name for ${aws:username} can have no star and no control character"));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetManagedUser) -> OpResult {
    ctx.require(Operation::SetManagedUser)?;
    let (id, before) = principals::find_user(ctx, &c.principal_id)?;
    if c.managed && before.role() == v1::Role::Admin {
        let message = format!("{} is an administrator, and so cannot be a managed user", before.name);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    if c.managed && ctx.get::<OwnerUsage>(&id)?.is_some_and(|usage| Part::Buckets.of(&usage).files > 0) {
        let message = format!(
            "{} owns buckets, and a managed user owns none: give them away with `dfsctl bucket set BUCKET --owner USER`",
            before.name
        );
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    let aws_username = c.aws_username.as_ref().unwrap_or(&before.aws_username).clone();
    let row = v1::PrincipalRow { managed: c.managed, aws_username, ..before.clone() };
    if row != before {
        ctx.put::<Principals>(&id, &v1::PrincipalRow { position: ctx.position, ..row });
    }
    Ok(v1::CommandResult::default())
}
