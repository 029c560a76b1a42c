//! Finds users and groups for the commands that change them.

use dfs_proto::v1;
use dfs_types::{ErrorCode, PrincipalId};

use crate::authz::{ALL_USERS_NAME, EVERYONE_NAME};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::principals::Principals;

/// A user or a group that was not removed.
pub(crate) fn find(ctx: &Ctx<'_>, id: &[u8]) -> Result<(PrincipalId, v1::PrincipalRow), Fault> {
    let id = PrincipalId::from_slice(id)?;
    match ctx.get::<Principals>(&id)?.filter(|row| !row.removed) {
        Some(row) => Ok((id, row)),
        None => refuse(ErrorCode::PrincipalNotFound, "there is no such user or group"),
    }
}

pub(crate) fn find_user(ctx: &Ctx<'_>, id: &[u8]) -> Result<(PrincipalId, v1::PrincipalRow), Fault> {
    let (id, row) = find(ctx, id)?;
    match row.group {
        false => Ok((id, row)),
        true => refuse(ErrorCode::InvalidArgument, format!("{} is a group, not a user", row.name)),
    }
}

/// Refuses a managed user as the owner of a bucket.
pub(crate) fn must_be_able_to_own(user: &v1::PrincipalRow) -> Result<(), Fault> {
    if user.managed && user.role() != v1::Role::Admin {
        return refuse(
            ErrorCode::FailedPrecondition,
            format!("{} is a managed user, and so owns no bucket", user.name),
        );
    }
    Ok(())
}

/// Names that mean more than one user.
pub(crate) fn refuse_reserved(name: &str) -> Result<(), Fault> {
    if [ALL_USERS_NAME, EVERYONE_NAME].contains(&name) {
        return refuse(ErrorCode::InvalidName, format!("the name {name:?} is reserved"));
    }
    Ok(())
}

/// The caller of such a command stays an administrator who can act. So no cluster is ever without one.
pub(crate) fn refuse_self(ctx: &Ctx<'_>, id: PrincipalId) -> Result<(), Fault> {
    if ctx.caller == id {
        let message =
            "you cannot disable or remove yourself or change your own role: ask another administrator";
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    Ok(())
}
