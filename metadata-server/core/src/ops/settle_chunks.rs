//! SettleChunks: updates the deficits of the chunks that the leader picked in its recheck of a node
//! (`crate::recheck`), and records how far the recheck is.
//!
//! Apply computes each deficit itself. It takes the leader's word only that the other chunks need no update. That
//! holds if the node has not changed its state since the leader began to read, and if the leader's earlier commands
//! took effect. Both move `recheck_position`, so a command that names another one does nothing.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rules::chunks::{key_of, settle};
use crate::rules::forms::{self, Check};
use crate::rules::recheck;

pub(super) fn check(c: &v1::SettleChunks) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")?;
    if !(c.done && c.chunks.is_empty()) {
        forms::batch(c.chunks.len(), "chunks")?;
    }
    c.chunks.iter().chain(&c.settled_to).try_for_each(|chunk| forms::chunk(Some(chunk)))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SettleChunks) -> OpResult {
    ctx.require(Operation::Background)?;
    let Some(number) = ctx.incarnation_number(&c.node_id, &c.incarnation)? else {
        return Ok(v1::CommandResult::default());
    };
    let row = ctx.incarnation(number)?;
    if !row.recheck || row.retired || row.recheck_position != c.recheck_position {
        return Ok(v1::CommandResult::default());
    }
    let mut count = 0;
    for chunk in &c.chunks {
        let key = key_of(chunk)?;
        // It may have been purged since.
        let Some(before) = ctx.get::<Chunks>(&key)? else { continue };
        settle(ctx, key, Some(&before), Some(before.clone()))?;
        count += 1;
    }
    let position = ctx.position;
    let row = ctx.incarnation(number)?;
    row.recheck_position = position;
    if c.done {
        recheck::end(row);
    } else if let Some(chunk) = &c.settled_to {
        recheck::set_cursor(row, key_of(chunk)?);
        row.recheck_count = c.settled_count;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
