//! PutGroup: makes a group of users. It shares the names of users, so a bucket is shared with either in the same way.

use dfs_proto::v1;
use dfs_types::{ErrorCode, PrincipalId};

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::principals::{Principals, PrincipalsByName};
use crate::rules::forms::{self, Check};
use crate::rules::principals;

pub(super) fn check(c: &v1::PutGroup) -> Check {
    forms::id(&c.principal_id, "group id")?;
    forms::principal_name(&c.name)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PutGroup) -> OpResult {
    ctx.require(Operation::CreateGroup)?;
    principals::refuse_reserved(&c.name)?;
    let id = PrincipalId::from_slice(&c.principal_id)?;
    let name = Tail(c.name.clone());
    if ctx.get::<PrincipalsByName>(&name)?.is_some() || ctx.get::<Principals>(&id)?.is_some() {
        return refuse(ErrorCode::AlreadyExists, format!("there is a user or group {:?} already", c.name));
    }
    let row = v1::PrincipalRow {
        principal_id: c.principal_id.clone(),
        name: c.name.clone(),
        created_unix_ms: ctx.unix_ms,
        position: ctx.position,
        group: true,
        ..Default::default()
    };
    ctx.put::<PrincipalsByName>(&name, &v1::IdRow { id: c.principal_id.clone() });
    ctx.put::<Principals>(&id, &row);
    ctx.count().principals += 1;
    Ok(v1::CommandResult { created_id: c.principal_id.clone(), ..Default::default() })
}
