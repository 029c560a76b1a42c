//! DropJoinToken: ends a token, and the join that waits with it. Servers that it has admitted stay.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::enrollment::JoinTokens;
use crate::rules::enrollment::token_id;
use crate::rules::forms::Check;

pub(super) fn check(c: &v1::DropJoinToken) -> Check {
    token_id(&c.token_id).map(drop)
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DropJoinToken) -> OpResult {
    ctx.require(Operation::RemoveJoinToken)?;
    let id = token_id(&c.token_id)?;
    if ctx.get::<JoinTokens>(&id)?.is_none() {
        return refuse(ErrorCode::NotFound, "there is no join token with this id");
    }
    ctx.delete::<JoinTokens>(&id);
    Ok(v1::CommandResult::default())
}
