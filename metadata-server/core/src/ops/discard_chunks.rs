//! DiscardChunks: lists the copies that a failed upload has stored, and takes no reference. A chunk that nothing else
//! references is then in the trash, and goes the way of every deleted chunk. Without this its copies would be orphans, which
//! stay until the epoch floor has passed them.
//!
//! It orders no delete, because another upload may have stored the same chunk. The result is that of a page that was appended
//! and released, and receipts count by the same rule (`rules/purges.rs::fit`). A real page would not do: it is refused for a
//! quota, for too few copies and for an upload that has ended, which are the reasons for which puts fail.

use dfs_proto::v1;
use dfs_types::limits::{MAX_RECEIPTS_PER_CHUNK, MAX_SEALED_BYTES};

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rules::chunks::{is_shard, key_of, note_location, settle};
use crate::rules::forms::{self, Check, invalid};
use crate::rules::purges::{OnDraining, fit};
use crate::rules::stripes::OfferedStripe;

pub(super) fn check(c: &v1::DiscardChunks) -> Check {
    forms::batch(c.chunks.len(), "chunks")?;
    c.chunks.iter().try_for_each(|discarded| {
        forms::chunk(discarded.chunk.as_ref())?;
        let locations = discarded.locations.as_ref().ok_or_else(|| invalid("the locations are missing"))?;
        if !(1..=MAX_SEALED_BYTES).contains(&discarded.sealed_length)
            || locations.stored.len() > MAX_RECEIPTS_PER_CHUNK
        {
            return Err(invalid("a chunk has an impossible length, or too many receipts"));
        }
        locations.stored.iter().try_for_each(forms::stored)?;
        locations.stripe.iter().try_for_each(forms::stripe)
    })
}

/// `count` says for how many chunks a receipt counted.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::DiscardChunks) -> OpResult {
    ctx.require(Operation::Background)?;
    let mut count = 0;
    for discarded in &c.chunks {
        let key = key_of(discarded.chunk.as_ref().expect("checked"))?;
        let (sealed_length, shown) =
            (discarded.sealed_length, discarded.locations.as_ref().expect("checked"));
        let before = ctx.get::<Chunks>(&key)?;
        let mut row = before.clone().unwrap_or(v1::ChunkRow { sealed_length, ..Default::default() });
        if row.sealed_length != sealed_length || is_shard(&row) {
            continue;
        }
        let mut has_copy = false;
        for stored in &shown.stored {
            if let Ok(number) = fit(ctx, key, stored, OnDraining::Refuse)? {
                note_location(&mut row, number, stored.epoch);
                has_copy = true;
            }
        }
        if let Some(stripe) = &shown.stripe
            && let Some(offer) = OfferedStripe::new(ctx, key, &row, stripe, OnDraining::Refuse)?
            && offer.suits(&row)
            && offer.view.shards.iter().any(|shard| !shard.copies.is_empty())
        {
            offer.attach(ctx, &mut row)?;
            has_copy = true;
        }
        if has_copy {
            settle(ctx, key, before.as_ref(), Some(row))?;
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::{ErrorCode, PrincipalId};

    use super::*;
    use crate::rows::pages;
    use crate::rules::features::RELEASE_0_13;
    use crate::testing::{CLUSTER, World, begin, page};

    fn discard(world: &World, owner: PrincipalId, chunk: u8, stored: &[v1::StoredAt]) -> Kind {
        let Kind::AppendPage(page) = page(&[0; 16], 0, &[chunk], stored) else { unreachable!() };
        let discarded = v1::DiscardedChunk {
            chunk: Some(world.chunk_key(owner, chunk).into()),
            sealed_length: pages::entries(&page.clear).unwrap()[0].sealed_length(),
            locations: page.locations.into_iter().next(),
        };
        Kind::DiscardChunks(v1::DiscardChunks { chunks: vec![discarded] })
    }

    #[test]
    fn a_discarded_chunk_is_purged_unless_a_file_has_it() {
        let (mut world, ann, bucket) = World::at_level(RELEASE_0_13).and_nodes(&["a", "b"], 2);
        let at = [world.at("n1"), world.at("n2")];
        world.file(ann, &bucket, "before", &[1], &["n1", "n2"]);
        for chunk in 1..=3 {
            let command = discard(&world, ann, chunk, &at);
            world.fails(ann, command.clone(), ErrorCode::PermissionDenied);
            assert_eq!(world.ok(CLUSTER, command).count, 1);
        }
        assert_eq!((world.counters().trash_chunks, world.counters().pending_purges), (2, 0));
        world.file(ann, &bucket, "after", &[2], &["n1", "n2"]);
        assert_eq!(world.purge_trash(), 1);
        assert_eq!([1, 2, 3].map(|chunk| world.chunk(ann, chunk).is_some()), [true, true, false]);
    }

    #[test]
    fn receipts_from_before_the_purge_list_nothing() {
        let (mut world, ann, bucket) = World::at_level(RELEASE_0_13).and_nodes(&["a", "b"], 2);
        let other = begin(&world, ann, &bucket, "other", 2);
        let other = world.ok(ann, other).created_id;
        let at = [world.at("n1"), world.at("n2")];
        let command = discard(&world, ann, 1, &at);
        world.ok(CLUSTER, command.clone());
        assert_eq!(world.purge_trash(), 1);
        assert_eq!(world.ok(CLUSTER, command).count, 0);
        world.fails(ann, page(&other, 0, &[1], &at), ErrorCode::ChunksMissing);
    }
}
