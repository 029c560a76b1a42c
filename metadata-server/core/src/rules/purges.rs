//! Purge facts and orders to delete. A purge fact says below which epoch a node's receipts for a chunk no
//! longer count.

use dfs_proto::v1;

use super::features::RELEASE_0_11;
use super::lower;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::purged::{PendingPurges, Purged, PurgedByPosition};
use crate::rows::{self, ChunkKey, RowError};

/// Why a receipt does not add a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unfit {
    /// The node is unknown, drains or was removed, or its incarnation was replaced.
    Node,
    /// The receipt is older than the floor, a purge, or the node's registration. The chunk must be touched
    /// again.
    Epoch,
}

/// What becomes of the receipt of a node that drains.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDraining {
    Refuse,
    /// From level 11 on. The copy may be the last one, and once it is listed the drain carries it away.
    List,
}

/// Decides whether a receipt adds a copy, and returns the number of its incarnation. The incarnation must be
/// the node's current one, and the node must take it. The epoch must not be older than the
/// floor, the last purge of this chunk there, and the registration of the incarnation. It must not be from the
/// future either.
pub(crate) fn fit(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    stored: &v1::StoredAt,
    on_draining: OnDraining,
) -> Result<Result<u32, Unfit>, Fault> {
    let Some(number) = ctx.incarnation_number(&stored.node_id, &stored.incarnation)? else {
        return Ok(Err(Unfit::Node));
    };
    let may_drain = on_draining == OnDraining::List && ctx.feature_level()? >= RELEASE_0_11;
    let holder = ctx.holder(number)?;
    if !(holder.accepts() || (may_drain && holder.leaves())) {
        return Ok(Err(Unfit::Node));
    }
    let since = holder.since;
    let purged = ctx.get::<Purged>(&(key, number))?.map_or(0, |row| row.position);
    let least = ctx.clock.epoch_floor.max(purged).max(since);
    let in_time = stored.epoch >= least && stored.epoch <= ctx.position;
    Ok(if in_time { Ok(number) } else { Err(Unfit::Epoch) })
}

/// From now on, older receipts of this incarnation for this chunk do not count.
pub(crate) fn forbid(ctx: &mut Ctx<'_>, key: ChunkKey, number: u32) -> Result<(), RowError> {
    if let Some(old) = ctx.get::<Purged>(&(key, number))? {
        ctx.delete::<PurgedByPosition>(&(old.position, key, number));
    }
    let position = ctx.position;
    ctx.put::<Purged>(&(key, number), &v1::PositionRow { position });
    ctx.put::<PurgedByPosition>(&(position, key, number), &());
    Ok(())
}

/// Forbids older receipts, and orders the node to delete its copy unless it is touched after this command.
pub(crate) fn order_purge(ctx: &mut Ctx<'_>, key: ChunkKey, number: u32) -> Result<(), RowError> {
    forbid(ctx, key, number)?;
    let position = ctx.position;
    order_delete(ctx, key, number, position)
}

/// [`order_purge`] for every copy that a row lists on a data directory that is still in the cluster.
pub(crate) fn order_purges(ctx: &mut Ctx<'_>, key: ChunkKey, row: &v1::ChunkRow) -> Result<(), RowError> {
    for location in &row.locations {
        if ctx.holder(location.incarnation_number)?.current {
            order_purge(ctx, key, location.incarnation_number)?;
        }
    }
    Ok(())
}

/// Orders the node to delete its copy if that has an older epoch than `position`. Older receipts are not
/// forbidden, so this is only for copies whose receipts do not count for another reason.
pub(crate) fn order_delete(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    number: u32,
    position: u64,
) -> Result<(), RowError> {
    if ctx.get::<PendingPurges>(&(number, key))?.is_none() {
        ctx.incarnation(number)?.purges += 1;
        ctx.count().pending_purges += 1;
    }
    ctx.put::<PendingPurges>(&(number, key), &v1::PositionRow { position });
    Ok(())
}

/// The order was carried out, or the incarnation no longer exists.
pub(crate) fn purge_over(ctx: &mut Ctx<'_>, key: ChunkKey, number: u32) -> Result<(), RowError> {
    ctx.delete::<PendingPurges>(&(number, key));
    lower(&mut ctx.incarnation(number)?.purges, 1);
    lower(&mut ctx.count().pending_purges, 1);
    Ok(())
}

/// Deletes up to `most` facts that the epoch floor has passed, because it forbids the same epochs.
pub(crate) fn forget_facts(ctx: &mut Ctx<'_>, most: usize) -> Result<u64, RowError> {
    let mut forgotten = 0;
    let oldest = rows::scan::<PurgedByPosition>(ctx.kv(), &(), ctx.forgotten_fact.as_ref(), most)?;
    for ((position, key, number), ()) in oldest {
        if position > ctx.clock.epoch_floor {
            break;
        }
        ctx.delete::<PurgedByPosition>(&(position, key, number));
        ctx.delete::<Purged>(&(key, number));
        ctx.forgotten_fact = Some((position, key, number));
        forgotten += 1;
    }
    Ok(forgotten)
}
