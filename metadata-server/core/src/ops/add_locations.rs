//! AddLocations: copies that a task made or probed, by verified receipts. Clears doubts.
//!
//! A chunk may be deleted while it is copied. Then the nodes that are listed get an order to delete it, and
//! the node with the new copy does not. From feature level 5 on it gets its order here. Before, the copy took
//! up room for a day, until it was found as an orphan (`purge_orphans.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, Fault, OpResult};
use crate::rights::Operation;
use crate::rows::ChunkKey;
use crate::rows::chunks::Chunks;
use crate::rules::chunks::{key_of, location, note_location, settle};
use crate::rules::features::{RELEASE_0_5, RELEASE_0_11};
use crate::rules::forms::{self, Check};
use crate::rules::purges::{OnDraining, fit, order_purge};
use crate::rules::recovery;

pub(super) fn check(c: &v1::AddLocations) -> Check {
    forms::changes(&c.changes)
}

/// Changes that do not hold (any more) are skipped: `count` says how many were made.
pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::AddLocations) -> OpResult {
    ctx.require(Operation::ChangeLocations)?;
    let deletes = ctx.feature_level()? >= RELEASE_0_5 && !recovery::is_open(ctx)?;
    let mut count = 0;
    for change in &c.changes {
        let key = key_of(change.chunk.as_ref().expect("checked"))?;
        let stored = change.stored.as_ref().expect("checked");
        let before = ctx.get::<Chunks>(&key)?.unwrap_or_default();
        let unused = before.refs.is_empty();
        if unused && !deletes {
            continue;
        }
        let on_draining = on_draining(ctx, key, &before, stored)?;
        let Ok(number) = fit(ctx, key, stored, on_draining)? else { continue };
        let mut row = before.clone();
        if unused {
            // A copy that is listed is deleted together with the chunk.
            if location(&mut row, number).is_none() {
                order_purge(ctx, key, number)?;
            }
            continue;
        }
        note_location(&mut row, number, stored.epoch);
        if let Some(location) = location(&mut row, number) {
            location.doubted = false;
        }
        if row != before {
            settle(ctx, key, Some(&before), Some(row))?;
            count += 1;
        }
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

/// A drain must end, so its node gets a new location only if the chunk may depend on it.
fn on_draining(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    row: &v1::ChunkRow,
    stored: &v1::StoredAt,
) -> Result<OnDraining, Fault> {
    let Some(number) = ctx.incarnation_number(&stored.node_id, &stored.incarnation)? else {
        return Ok(OnDraining::Refuse);
    };
    if row.refs.is_empty() || !ctx.holder(number)?.leaves() || ctx.feature_level()? < RELEASE_0_11 {
        return Ok(OnDraining::Refuse);
    }
    let is_listed = row.locations.iter().any(|location| location.incarnation_number == number);
    let is_needed = is_listed || recovery::is_open(ctx)? || ctx.view(key, row)?.present == 0;
    Ok(if is_needed { OnDraining::List } else { OnDraining::Refuse })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CLUSTER, World, change, delete, purge};
    use dfs_proto::v1::command::Kind;

    #[test]
    fn a_chunk_in_trash_gets_no_more_copies() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        let add = |world: &World, n| {
            let changes = vec![change(world.chunk_key(ann, n), world.at("n3"))];
            Kind::AddLocations(v1::AddLocations { changes })
        };
        world.ok(ann, delete(&bucket, "a"));
        world.release_all();
        let (trashed, unknown) = (add(&world, 1), add(&world, 9));
        assert_eq!(world.ok(CLUSTER, trashed).count, 0);
        assert_eq!(world.ok(CLUSTER, unknown).count, 0);
        world.file(ann, &bucket, "a", &[1], &[]);
        let (used, again) = (add(&world, 1), add(&world, 1));
        assert_eq!(world.ok(CLUSTER, used).count, 1);
        assert_eq!(world.counters().deficits, 0);
        assert_eq!(world.ok(CLUSTER, again).count, 0, "nothing new in it");
    }

    /// After a restore the only copies were on nodes that the state knew as drained, and stayed unlisted.
    #[test]
    fn a_draining_node_gets_a_location_only_for_a_chunk_that_may_depend_on_it() {
        for (level, listed) in [(RELEASE_0_11, 1), (RELEASE_0_11 - 1, 0)] {
            let (mut world, ann, bucket) = World::at_level(level).and_nodes(&["a", "b", "c"], 2);
            world.file(ann, &bucket, "a", &[1, 2], &["n1", "n2"]);
            world.set_state("n3", v1::NodeState::Draining);
            let add = |world: &mut World, n: u8| {
                let changes = vec![change(world.chunk_key(ann, n), world.at("n3"))];
                world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes })).count
            };
            world.set_state("n1", v1::NodeState::Down);
            assert_eq!(add(&mut world, 1), 0, "n2 has a copy");
            world.set_state("n2", v1::NodeState::Down);
            assert_eq!(add(&mut world, 1), listed, "the chunk is lost");
            world.set_state("n2", v1::NodeState::Up);
            world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup: true }));
            assert_eq!(add(&mut world, 2), listed, "the copy on n2 may be gone");
        }
    }

    /// A node had room for one more chunk, and a copy of a deleted one took it. So the last chunk that lacked a copy
    /// never got it.
    #[test]
    fn a_copy_that_comes_after_the_delete_is_deleted_too() {
        let (mut world, ann, bucket) = World::at_level(RELEASE_0_5).and_nodes(&["a", "b", "c"], 3);
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        let orders_after = |world: &mut World, n: u8, node: &str| {
            let changes = vec![change(world.chunk_key(ann, n), world.at(node))];
            assert_eq!(world.ok(CLUSTER, Kind::AddLocations(v1::AddLocations { changes })).count, 0);
            world.counters().pending_purges
        };
        world.ok(ann, purge(&bucket, "a"));
        world.release_all();
        assert_eq!(orders_after(&mut world, 1, "n1"), 0, "this copy is listed");
        assert_eq!(orders_after(&mut world, 1, "n3"), 1, "the chunk is in trash");
        assert_eq!(world.purge_trash(), 1);
        assert_eq!(world.counters().pending_purges, 3);
        assert_eq!(orders_after(&mut world, 2, "n3"), 4, "the chunk is gone");
        world.ok(CLUSTER, Kind::BeginRecovery(v1::BeginRecovery { from_backup: false }));
        assert_eq!(orders_after(&mut world, 3, "n3"), 4, "a recovery is open");
    }
}
