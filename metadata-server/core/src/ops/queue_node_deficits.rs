//! QueueNodeDeficits: goes through all chunks of a node in bounded steps, and notes which of them lack copies now.
//! Copies on an incarnation that was replaced are taken off the lists. It rechecks nodes that drain or were replaced,
//! and below feature level 9 every node (`crate::recheck`).

use dfs_proto::v1;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{ErrorCode, Incarnation};

use super::ctx::{Ctx, Fault, OpResult, refuse};
use crate::rights::Operation;
use crate::rows;
use crate::rows::chunks::Chunks;
use crate::rows::incarnations::IncarnationNumbers;
use crate::rows::node_chunks::NodeChunks;
use crate::rows::purged::PendingPurges;
use crate::rules::chunks::settle;
use crate::rules::forms::{self, Check};
use crate::rules::{purges, recheck};

pub(super) fn check(c: &v1::QueueNodeDeficits) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")?;
    forms::batch(c.count as usize, "chunks")
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::QueueNodeDeficits) -> OpResult {
    ctx.require(Operation::Background)?;
    let Some(number) = ctx.incarnation_number(&c.node_id, &c.incarnation)? else {
        return refuse(ErrorCode::NodeNotFound, "there is no such node or incarnation");
    };
    let incarnation = ctx.incarnation(number)?.clone();
    if !incarnation.recheck {
        return Ok(v1::CommandResult::default());
    }
    let step = (c.count as usize).min(MAX_CHUNKS_PER_BACKGROUND_COMMAND);
    let after = recheck::cursor(&incarnation)?.map(|key| (number, key));
    let page = rows::scan::<NodeChunks>(ctx.kv(), &number, after.as_ref(), step)?;
    for ((_, key), _) in &page {
        ctx.work_off::<NodeChunks>(&(number, *key));
        let before = ctx.must_get::<Chunks>(key)?;
        let mut row = before.clone();
        if incarnation.retired {
            row.locations.retain(|location| location.incarnation_number != number);
        }
        settle(ctx, *key, Some(&before), Some(row))?;
    }
    let mut count = page.len();
    if page.len() == step {
        recheck::set_cursor(ctx.incarnation(number)?, page.last().expect("step is at least 1").0.1);
    } else if incarnation.retired {
        count += clear(ctx, number, &c.incarnation, step - page.len())?;
    } else {
        recheck::end(ctx.incarnation(number)?);
    }
    Ok(v1::CommandResult { count: count as u64, ..Default::default() })
}

/// Deletes what is left of a replaced or removed incarnation: its delete orders, and then its row.
fn clear(ctx: &mut Ctx<'_>, number: u32, incarnation: &[u8], step: usize) -> Result<usize, Fault> {
    ctx.work.clear();
    let tickets = rows::scan::<PendingPurges>(ctx.kv(), &number, None, step)?;
    for ((_, key), _) in &tickets {
        ctx.work_off::<PendingPurges>(&(number, *key));
        purges::purge_over(ctx, *key, number)?;
    }
    let empty = { ctx.incarnation(number)?.purges == 0 && ctx.incarnation(number)?.chunks == 0 };
    if empty {
        ctx.drop_incarnation(number);
        ctx.delete::<IncarnationNumbers>(&Incarnation::from_slice(incarnation)?);
    }
    // The last step counts as work, even if only the row was left.
    Ok(tickets.len().max(1))
}
