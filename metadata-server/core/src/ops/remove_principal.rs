//! RemovePrincipal: removes a user or a group, with its credentials and permissions. The row keeps the name, so that
//! people still see who wrote a file. The name itself is free again.
//!
//! Users cannot disable or remove themselves, so each such command leaves an administrator who can act, without a counter of
//! them.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::principals::{Principals, PrincipalsByName};
use crate::rules::features::RELEASE_0_9;
use crate::rules::forms::{self, Check};
use crate::rules::usage::{self, Account};
use crate::rules::{credentials, iam_policies, identities, links, lower, permissions, principals};

pub(super) fn check(c: &v1::RemovePrincipal) -> Check {
    forms::id(&c.principal_id, "user id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::RemovePrincipal) -> OpResult {
    ctx.require(Operation::RemovePrincipal)?;
    let (id, row) = principals::find(ctx, &c.principal_id)?;
    principals::refuse_self(ctx, id)?;
    credentials::revoke_first_key(ctx, id)?;
    if ctx.feature_level()? >= RELEASE_0_9 {
        for (_, row) in credentials::live(ctx, id)? {
            identities::delete(ctx, &row)?;
        }
    }
    credentials::drop_all(ctx, id)?;
    links::drop_all(ctx, id)?;
    permissions::drop_subject(ctx, id)?;
    iam_policies::detach_all(ctx, id, &row)?;
    usage::set_quota(ctx, Account::Owner(id), v1::Quota::default(), true)?;
    ctx.delete::<PrincipalsByName>(&Tail(row.name.clone()));
    let rest = v1::PrincipalRow {
        principal_id: row.principal_id,
        name: row.name,
        created_unix_ms: row.created_unix_ms,
        position: ctx.position,
        group: row.group,
        removed: true,
        ..Default::default()
    };
    ctx.put::<Principals>(&id, &rest);
    lower(&mut ctx.count().principals, 1);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
