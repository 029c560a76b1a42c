//! UseLink: counts one use of a share link that has a limit. Its caller shows the link itself. The uses of all others are
//! counted by ticks, because strangers must not be able to fill the log. For the same reason the service takes only a few of
//! these commands in a second.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::links::Links;
use crate::rules::forms::Check;
use crate::rules::links;

pub(super) fn check(_: &v1::UseLink) -> Check {
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, _: &v1::UseLink) -> OpResult {
    ctx.require(Operation::UseLink)?;
    let id = ctx.credential().unwrap_or_default();
    let Some(row) = ctx.get::<Links>(&id)? else {
        return refuse(ErrorCode::NotFound, "this call was not made with a link");
    };
    if links::is_used_up(&row) {
        return refuse(ErrorCode::LimitExceeded, "the link has no downloads left");
    }
    links::count(ctx, id, row, 1);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
