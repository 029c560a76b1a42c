//! PurgeDone: nodes have carried out orders to delete, or keep a newer copy. The purge facts stay until the
//! epoch floor passes them (`rules/purges.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::Tail;
use crate::rows::nodes::Nodes;
use crate::rows::purged::PendingPurges;
use crate::rules::chunks::key_of;
use crate::rules::forms::{self, Check};
use crate::rules::purges;

pub(super) fn check(c: &v1::PurgeDone) -> Check {
    forms::batch(c.done.len(), "tickets")?;
    for done in &c.done {
        forms::chunk(done.chunk.as_ref())?;
        forms::node_id(&done.node_id)?;
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PurgeDone) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut count = 0;
    for done in &c.done {
        ctx.work.clear();
        let key = key_of(done.chunk.as_ref().expect("checked"))?;
        let Some(node) = ctx.get::<Nodes>(&Tail(done.node_id.clone()))? else { continue };
        ctx.work_off::<PendingPurges>(&(node.incarnation_number, key));
        // A later order for the same chunk stays.
        let same = |row: v1::PositionRow| row.position == done.position;
        if ctx.get::<PendingPurges>(&(node.incarnation_number, key))?.is_some_and(same) {
            purges::purge_over(ctx, key, node.incarnation_number)?;
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
