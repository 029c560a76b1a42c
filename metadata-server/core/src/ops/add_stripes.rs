//! AddStripes: a chunk gets its shards, by verified receipts.
//!
//! In a conversion the replicas are deleted in the same command, and only if the stripe is complete and spread. The first
//! stripe wins, so a second leader's shards become orphans. A chunk that has no readable form takes any stripe that gives it
//! back: these are shards that an older state does not know. Nothing is deleted then. Apply cannot tell whether a node that drains is
//! alive, so from level 10 a chunk with copies only on such nodes takes them too. From level 11 the shards may be on such nodes.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::query::{self, CopyView};
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rules::chunks::{is_shard, key_of, settle};
use crate::rules::features::{RELEASE_0_10, RELEASE_0_11};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::purges::OnDraining;
use crate::rules::recovery;
use crate::rules::stripes::{self, OfferedStripe, ShardBytes};

pub(super) fn check(c: &v1::AddStripes) -> Check {
    forms::batch(c.stripes.len(), "stripes")?;
    c.stripes.iter().try_for_each(|new| {
        forms::chunk(new.chunk.as_ref())?;
        forms::stripe(new.stripe.as_ref().ok_or_else(|| invalid("the stripe is missing"))?)
    })
}

/// Stripes that do not hold (any more) are skipped: `count` says how many were added.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AddStripes) -> OpResult {
    ctx.require(Operation::Background)?;
    let (converts, domains) = (!recovery::is_open(ctx)?, query::domains_in_cluster(ctx.kv())?);
    let mut count = 0;
    for new in &c.stripes {
        let key = key_of(new.chunk.as_ref().expect("checked"))?;
        let is_used = |row: &v1::ChunkRow| !row.refs.is_empty() && !is_shard(row);
        let Some(before) = ctx.get::<Chunks>(&key)?.filter(is_used) else { continue };
        let stripe = new.stripe.as_ref().expect("checked");
        let offer = OfferedStripe::new(ctx, key, &before, stripe, OnDraining::List)?;
        let Some(offer) = offer else { continue };
        let chunk = ctx.view(key, &before)?;
        let counts = |_, copy: &CopyView| copy.counts();
        let mut row = before.clone();
        let is_conversion = converts
            && row.stripe.is_none()
            && chunk.erasure == Some(offer.view.code)
            && offer.view.is_sound(domains, counts);
        let is_lost = chunk.present == 0
            && (chunk.leaving() == 0 || (!is_conversion && ctx.feature_level()? >= RELEASE_0_10));
        let may_drain = ctx.feature_level()? >= RELEASE_0_11;
        let is_readable = |_, copy: &CopyView| if may_drain { copy.is_usable() } else { copy.counts() };
        if is_lost && offer.view.copies_where(is_readable) > 0 {
            if !offer.suits(&row) {
                stripes::detach(ctx, key, &mut row, ShardBytes::Keep)?;
            }
        } else if is_conversion {
            stripes::drop_replicas(ctx, key, &mut row)?;
        } else {
            continue;
        }
        offer.attach(ctx, &mut row)?;
        settle(ctx, key, Some(&before), Some(row))?;
        count += 1;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}
