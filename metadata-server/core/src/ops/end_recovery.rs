//! EndRecovery: an operator says that nobody will look for lost data any more. From now on the cluster again
//! deletes what no file refers to. Copies that only the older state knows still do not count for new files.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use super::ctx::{Ctx, OpResult, refuse};
use crate::rights::Operation;
use crate::rows::meta::Field;
use crate::rows::recovery::Recovery;
use crate::rules::forms::{Check, invalid};

pub(super) fn check(c: &v1::EndRecovery) -> Check {
    if c.position > 0 { Ok(()) } else { Err(invalid("the position of the recovery is missing")) }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::EndRecovery) -> OpResult {
    ctx.require(Operation::EndRecovery)?;
    let Some(mut open) = ctx.get::<Recovery>(&Field)?.filter(|row| !row.ended) else {
        return Ok(v1::CommandResult::default());
    };
    if open.position != c.position {
        // The operator looked at an earlier one.
        return refuse(ErrorCode::FailedPrecondition, "another recovery has begun since: look at it first");
    }
    open.ended = true;
    ctx.put::<Recovery>(&Field, &open);
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
