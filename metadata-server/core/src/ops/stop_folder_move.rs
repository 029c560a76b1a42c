//! StopFolderMove: ends a move whose page was refused, and notes why. What has moved stays under its new name.

use dfs_proto::v1;
use dfs_proto::v1::MovePhase;
use dfs_types::BucketId;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::folder_moves::FolderMoves;
use crate::rules::folder_moves;
use crate::rules::forms::{self, Check, invalid};

pub(super) fn check(c: &v1::StopFolderMove) -> Check {
    c.error.as_ref().ok_or_else(|| invalid("the command does not say why the move stops"))?;
    forms::id(&c.bucket_id, "bucket id")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::StopFolderMove) -> OpResult {
    ctx.require(Operation::Background)?;
    let key = (BucketId::from_slice(&c.bucket_id)?, c.move_id);
    let Some(row) = ctx.get::<FolderMoves>(&key)?.filter(|row| row.phase() != MovePhase::Ended) else {
        return Ok(v1::CommandResult::default());
    };
    folder_moves::end(ctx, &key, row, c.error.clone())?;
    Ok(v1::CommandResult { count: 1, ..Default::default() })
}
