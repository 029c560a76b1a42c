//! PurgeOrphans: orders a node to delete chunks that no row of the state explains. They were left behind by an
//! upload that ended before its page was appended, by a copy whose receipt came too late, or by a copy that was
//! taken off the list. The node's inventory showed them, and they are checked again here.
//!
//! **Why this deletes nothing that counts now or later.** The order carries a position P, which is the epoch
//! floor at the moment when this entry is applied. The node deletes a chunk only if its stored epoch is below
//! P, and compares the two under its store's lock. So:
//!
//! 1. For a copy that the state lists on this incarnation there is no order.
//! 2. A copy can be listed later only by a receipt whose epoch is not below the floor of that moment
//!    (`rules/purges.rs::fit`). The floor never falls, so the epoch is not below P either. The node gave the
//!    receipt after it had stored such an epoch, and stored epochs never fall. So even a very late order finds
//!    an epoch that is not below P, and the node keeps the chunk.
//! 3. A receipt for bytes that the order did delete has an epoch below P, and so below every later floor. It
//!    never adds a copy, so the state lists no copy that does not exist. This is why no purge fact is needed:
//!    it would say the same as the floor.
//!
//! The position of this command as P, with a purge fact, would be as safe. But it would also delete what a
//! client has stored since the floor for an upload that is still under way.
//!
//! If there is an order for the chunk already, it stays as it is, because its position may be higher. If the
//! chunk lacks copies, this one is left alone whatever its epoch, because it may be the last one.
//!
//! A state that went back in time lists copies that have moved since, and the unlisted ones are all that is left.
//! So the leader first has the listed copies touched. From feature level 10 on, only those count here.
//!
//! While a recovery is open, nothing is an orphan (`begin_recovery.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rows::purged::PendingPurges;
use crate::rules::chunks::{key_of, location, wanted};
use crate::rules::features::RELEASE_0_10;
use crate::rules::forms::{self, Check};
use crate::rules::purges;
use crate::rules::recovery;

pub(super) fn check(c: &v1::PurgeOrphans) -> Check {
    forms::node_id(&c.node_id)?;
    forms::id(&c.incarnation, "incarnation")?;
    forms::batch(c.chunks.len(), "chunks")?;
    c.chunks.iter().try_for_each(|chunk| forms::chunk(Some(chunk)))
}

/// `count` says how many orders to delete were made.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PurgeOrphans) -> OpResult {
    ctx.require(Operation::Background)?;
    if recovery::is_open(ctx)? {
        return Ok(v1::CommandResult::default());
    }
    let mut count = 0;
    let floor = ctx.clock.epoch_floor;
    let number = match ctx.incarnation_number(&c.node_id, &c.incarnation)? {
        Some(number) if floor > 0 && ctx.holder(number)?.current => number,
        _ => return Ok(v1::CommandResult::default()),
    };
    let touched_since = if ctx.feature_level()? >= RELEASE_0_10 { c.touched_since } else { 0 };
    for chunk in &c.chunks {
        let key = key_of(chunk)?;
        if ctx.get::<PendingPurges>(&(number, key))?.is_some() {
            continue;
        }
        if let Some(mut row) = ctx.get::<Chunks>(&key)? {
            let copies =
                ctx.view(key, &row)?.copies_where(|_, copy| copy.counts() && copy.epoch >= touched_since);
            if location(&mut row, number).is_some() || copies < wanted(&row) {
                continue;
            }
        }
        purges::order_delete(ctx, key, number, floor)?;
        count += 1;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query;
    use crate::rows::ChunkKey;
    use crate::testing::{CLUSTER, World, change};
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;
    use dfs_types::error::Need;

    fn order(world: &World, node: &str, keys: &[ChunkKey]) -> Kind {
        Kind::PurgeOrphans(v1::PurgeOrphans {
            node_id: node.into(),
            incarnation: world.at(node).incarnation,
            chunks: keys.iter().copied().map(Into::into).collect(),
            touched_since: 0,
        })
    }

    fn tickets(world: &World, node: &str) -> Vec<(ChunkKey, u64)> {
        let number = query::node(&world.kv, node).unwrap().unwrap().row.incarnation_number;
        let pending = query::pending_purges(&world.kv, number, None, 99).unwrap();
        pending.into_iter().map(|purge| (purge.chunk, purge.position)).collect()
    }

    fn raise_floor(world: &mut World) -> u64 {
        let position = world.position();
        world.ok(CLUSTER, Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position }));
        position
    }

    fn world() -> (World, dfs_types::PrincipalId, bytes::Bytes) {
        World::with_nodes(&["a", "b", "c", "d"], 3)
    }

    #[test]
    fn only_what_is_not_listed_gets_a_ticket_and_its_position_is_the_floor() {
        let (mut world, ann, bucket) = world();
        world.file(ann, &bucket, "a", &[1, 2], &["n1", "n2", "n3"]);
        let keys = [world.chunk_key(ann, 1), world.chunk_key(ann, 9)];
        let early = order(&world, "n1", &keys);
        assert_eq!(world.ok(CLUSTER, early.clone()).count, 0, "there is no floor yet");
        let floor = raise_floor(&mut world);
        world.tick(10);
        assert_eq!(world.ok(CLUSTER, early.clone()).count, 1);
        assert_eq!(tickets(&world, "n1"), [(keys[1], floor)], "chunk 1 is listed there");
        // A second command gives no second delete order, because the first one still stands.
        raise_floor(&mut world);
        assert_eq!(world.ok(CLUSTER, early).count, 0);
        assert_eq!(tickets(&world, "n1"), [(keys[1], floor)]);
        // Chunk 2 has all copies that it wants, so a copy that is not listed is deleted.
        let surplus = order(&world, "n4", &[world.chunk_key(ann, 2)]);
        assert_eq!(world.ok(CLUSTER, surplus.clone()).count, 1);
        world.fails(ann, surplus, ErrorCode::PermissionDenied);
    }

    /// An unlisted copy of a chunk that lacks copies may be the last one there is.
    #[test]
    fn what_a_chunk_in_need_may_want_back_stays() {
        let (mut world, ann, bucket) = world();
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        raise_floor(&mut world);
        let unlisted = order(&world, "n4", &[world.chunk_key(ann, 1)]);
        assert_eq!(world.ok(CLUSTER, unlisted.clone()).count, 0, "two of three");
        let add = change(world.chunk_key(ann, 1), world.at("n3"));
        world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes: vec![add] }));
        assert_eq!(world.ok(CLUSTER, unlisted.clone()).count, 1);
        // The copies of a node that is down no longer count, even before the leader has looked at its chunks.
        let (mut world, ann, bucket) = self::world();
        world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
        raise_floor(&mut world);
        world.set_state("n3", v1::NodeState::Down);
        let unlisted = order(&world, "n4", &[world.chunk_key(ann, 1)]);
        assert_eq!(world.ok(CLUSTER, unlisted).count, 0);
    }

    /// The chunk moved to n4 after a backup, and the restored state lists it where it was.
    #[test]
    fn an_unlisted_copy_goes_only_for_listed_ones_that_were_touched() {
        for level in [RELEASE_0_10 - 1, RELEASE_0_10] {
            let (mut world, ann, bucket) = World::at_level(level).and_nodes(&["a", "b", "c", "d"], 3);
            world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
            world.tick(10);
            let (key, touched_since) = (world.chunk_key(ann, 1), raise_floor(&mut world));
            let Kind::PurgeOrphans(orphans) = order(&world, "n4", &[key]) else { unreachable!() };
            let purge = Kind::PurgeOrphans(v1::PurgeOrphans { touched_since, ..orphans });
            let mut orders = Vec::new();
            for node in ["n1", "n2", "n3"] {
                let changes = vec![change(key, world.at(node))];
                world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes }));
                orders.push(world.ok(CLUSTER, purge.clone()).count);
            }
            // Below level 10 apply does what a member of release 0.9 does, and the leader's check stands alone.
            assert_eq!(orders, if level == RELEASE_0_10 { [0, 0, 1] } else { [1, 0, 0] });
        }
    }

    /// Goes step by step through what the head of this file explains. An upload stores a chunk and pauses
    /// until the epoch floor has passed it. Then its bytes are orphans, and its receipts no longer count.
    /// After a touch they count again.
    #[test]
    fn receipts_from_before_the_floor_make_no_phantom() {
        let (mut world, ann, bucket) = world();
        let begin = crate::testing::begin(&world, ann, &bucket, "a", 3);
        let upload = world.ok(ann, begin).created_id;
        let old = ["n1", "n2", "n3"].map(|name| world.at(name));
        world.tick(10);
        let floor = raise_floor(&mut world);
        let key = world.chunk_key(ann, 1);
        for node in ["n1", "n2", "n3"] {
            let ticket = order(&world, node, &[key]);
            assert_eq!(world.ok(CLUSTER, ticket).count, 1);
            assert!(old.iter().all(|stored| stored.epoch < tickets(&world, node)[0].1));
        }
        // Whether the node has carried out the delete order or not, the old receipts do not count. The client
        // must touch the chunk or send it again.
        let page = crate::testing::page(&upload, 0, &[1], &old);
        let refused = world.fails(ann, page.clone(), ErrorCode::ChunksMissing);
        assert_eq!(refused.chunks.iter().map(|need| need.need).collect::<Vec<_>>(), [Need::Touch]);
        // The same holds after the nodes have confirmed the delete orders, and no purge fact is needed for
        // that.
        let done = ["n1", "n2", "n3"].map(|node| v1::PurgedAt {
            chunk: Some(key.into()),
            node_id: node.into(),
            position: floor,
        });
        assert_eq!(world.ok(CLUSTER, Kind::PurgeDone(v1::PurgeDone { done: done.into() })).count, 3);
        world.fails(ann, page, ErrorCode::ChunksMissing);
        // Touched or sent again, with an epoch of now: a ticket of that floor does not reach it.
        let new = ["n1", "n2", "n3"].map(|name| world.at(name));
        assert!(new.iter().all(|stored| stored.epoch >= floor));
        world.ok(ann, crate::testing::page(&upload, 0, &[1], &new));
        let late = order(&world, "n1", &[key]);
        assert_eq!(world.ok(CLUSTER, late).count, 0, "it is listed now");
    }

    #[test]
    fn a_replaced_data_directory_gets_no_tickets() {
        let (mut world, ann, _) = world();
        raise_floor(&mut world);
        let old = order(&world, "n1", &[world.chunk_key(ann, 9)]);
        world.set_state("n1", v1::NodeState::Down);
        world.ok(CLUSTER, crate::testing::register("n1", "a", 2));
        assert_eq!(world.ok(CLUSTER, old).count, 0);
    }
}
