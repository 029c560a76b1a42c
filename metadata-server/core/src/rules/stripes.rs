//! The rows of erasure-coded chunks.
//!
//! A shard is a chunk row in the realm of shards that wants one copy and names its chunk; the chunk's row lists the ids of
//! all its shards. So drains, inventories and delete orders treat a shard like any chunk. Shard rows come and go with
//! that list, in one command.

use dfs_proto::v1;
use dfs_types::erasure::MIN_CODED_BYTES;
use dfs_types::{ChunkId, ErasureCode};

use super::chunks::{note_location, settle_row};
use super::lower;
use super::purges::{self, OnDraining};
use crate::ops::ctx::{Ctx, Fault};
use crate::policy::{code_of, strongest};
use crate::query::{ShardView, StripeView};
use crate::rows::chunks::Chunks;
use crate::rows::recodings::Recodings;
use crate::rows::{ChunkKey, RowError};

/// The code with which a chunk should be kept. None: as replicas, or it is in trash.
pub(crate) fn wanted_code(row: &v1::ChunkRow) -> Option<ErasureCode> {
    code_of(strongest(&row.refs)?).filter(|_| row.sealed_length >= MIN_CODED_BYTES)
}

/// Whether a chunk has another form than its references want, or two forms.
pub(crate) fn needs_recoding(row: &v1::ChunkRow) -> bool {
    let has = row.stripe.as_ref().map(|shape| (shape.data_shards, shape.parity_shards));
    let wants = wanted_code(row).map(ErasureCode::numbers);
    !row.refs.is_empty() && (has != wants || (has.is_some() && !row.locations.is_empty()))
}

/// The chunk of which this row is a shard.
pub(crate) fn parent_of(key: ChunkKey, row: &v1::ChunkRow) -> Result<Option<ChunkKey>, RowError> {
    if row.shard_of.is_empty() {
        return Ok(None);
    }
    let id = ChunkId::from_slice(&row.shard_of)
        .map_err(|_| RowError::inconsistent_row::<Chunks>(&key, "the id of its chunk"))?;
    Ok(Some(key.across_stripe(id)))
}

/// The code of a chunk's stripe and the keys of its shards. None: it has no stripe.
pub(crate) fn shards_of(
    key: ChunkKey,
    row: &v1::ChunkRow,
) -> Result<Option<(ErasureCode, Vec<ChunkKey>)>, RowError> {
    let Some(shape) = &row.stripe else { return Ok(None) };
    let (code, ids) = shape.parse().map_err(|_| RowError::inconsistent_row::<Chunks>(&key, "its stripe"))?;
    Ok(Some((code, ids.into_iter().map(|id| key.across_stripe(id)).collect())))
}

/// The references of each shard of this chunk.
pub(crate) fn shard_references(chunk: &v1::ChunkRow) -> Vec<v1::ChunkRefs> {
    if chunk.refs.is_empty() { Vec::new() } else { vec![v1::ChunkRefs { target: 1, count: 1 }] }
}

/// A chunk goes into trash or comes out of it, and its shards with it.
pub(super) fn pass_references_on(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    row: &v1::ChunkRow,
) -> Result<(), RowError> {
    for shard in shards_of(key, row)?.into_iter().flat_map(|(_, shards)| shards) {
        let before = ctx.must_get::<Chunks>(&shard)?;
        let after = v1::ChunkRow { refs: shard_references(row), ..before.clone() };
        settle_row(ctx, shard, Some(&before), Some(after))?;
    }
    Ok(())
}

/// The list of recodings, and the counters of stripes and recodings.
pub(super) fn settle_form(ctx: &mut Ctx<'_>, key: ChunkKey, old: &v1::ChunkRow, row: &mut v1::ChunkRow) {
    row.recode = needs_recoding(row);
    if row.recode && !old.recode {
        ctx.put::<Recodings>(&key, &());
        ctx.count().recodings += 1;
    } else if old.recode && !row.recode {
        ctx.delete::<Recodings>(&key);
        lower(&mut ctx.count().recodings, 1);
    }
    match (old.stripe.is_some(), row.stripe.is_some()) {
        (false, true) => ctx.count().stripes += 1,
        (true, false) => lower(&mut ctx.count().stripes, 1),
        _ => {}
    }
}

/// A stripe that a command brings, before anything is written.
pub(crate) struct OfferedStripe {
    shape: v1::StripeShape,
    /// Key, the row that the state has, and the row with the locations of good receipts.
    shards: Vec<(ChunkKey, Option<v1::ChunkRow>, v1::ChunkRow)>,
    pub view: StripeView,
}

impl OfferedStripe {
    /// None if one of its ids belongs to something else.
    pub fn new(
        ctx: &mut Ctx<'_>,
        key: ChunkKey,
        row: &v1::ChunkRow,
        offer: &v1::NewStripe,
        on_draining: OnDraining,
    ) -> Result<Option<Self>, Fault> {
        let shape = offer.shape.clone().expect("checked");
        let (code, ids) = shape.parse()?;
        let is_listed = row.stripe.as_ref() == Some(&shape);
        let mut view = StripeView { chunk: key, sealed_length: row.sealed_length, code, shards: Vec::new() };
        let mut shards = Vec::with_capacity(ids.len());
        for ((index, id), length) in (0..).zip(ids).zip(&offer.shard_lengths) {
            let shard = key.across_stripe(id);
            let before = ctx.get::<Chunks>(&shard)?;
            if before.is_some() != is_listed {
                return Ok(None);
            }
            let mut after =
                before.clone().unwrap_or(v1::ChunkRow { sealed_length: *length, ..Default::default() });
            for stored in
                offer.stored.iter().filter(|at| at.index == index).filter_map(|at| at.stored.as_ref())
            {
                if let Ok(number) = purges::fit(ctx, shard, stored, on_draining)? {
                    note_location(&mut after, number, stored.epoch);
                }
            }
            // It names its chunk only afterwards, because a view would look for the stripe there.
            after.shard_of.clear();
            let copies = ctx.view(shard, &after)?.copies;
            after.shard_of = key.chunk.to_vec().into();
            view.shards.push(ShardView { key: shard, sealed_length: *length, copies });
            shards.push((shard, before, after));
        }
        Ok(Some(Self { shape, shards, view }))
    }

    /// Whether the chunk has no other stripe.
    pub fn suits(&self, row: &v1::ChunkRow) -> bool {
        row.stripe.as_ref().is_none_or(|listed| *listed == self.shape)
    }

    /// Writes the rows of the shards and lists them in `row`, which the caller settles.
    pub fn attach(self, ctx: &mut Ctx<'_>, row: &mut v1::ChunkRow) -> Result<(), RowError> {
        for (key, before, after) in self.shards {
            settle_row(
                ctx,
                key,
                before.as_ref(),
                Some(v1::ChunkRow { refs: shard_references(row), ..after }),
            )?;
        }
        row.stripe = Some(self.shape);
        Ok(())
    }
}

/// What becomes of the bytes of shards whose rows go.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShardBytes {
    Delete,
    /// They stay until an inventory has seen that their chunk does not need them.
    Keep,
}

/// Deletes the rows of a chunk's shards and takes them out of `row`, which the caller settles. Returns how many
/// locations they had.
pub(crate) fn detach(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    row: &mut v1::ChunkRow,
    bytes: ShardBytes,
) -> Result<usize, RowError> {
    let mut locations = 0;
    for shard in shards_of(key, row)?.into_iter().flat_map(|(_, shards)| shards) {
        let before = ctx.must_get::<Chunks>(&shard)?;
        if bytes == ShardBytes::Delete {
            purges::order_purges(ctx, shard, &before)?;
        }
        locations += before.locations.len();
        settle_row(ctx, shard, Some(&before), None)?;
    }
    row.stripe = None;
    Ok(locations)
}

/// Orders the replicas of a chunk deleted and takes them out of `row`, which the caller settles.
pub(crate) fn drop_replicas(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    row: &mut v1::ChunkRow,
) -> Result<(), RowError> {
    purges::order_purges(ctx, key, row)?;
    purges::forget_facts(ctx, 2 * row.locations.len())?;
    row.locations.clear();
    Ok(())
}
