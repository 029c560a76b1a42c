//! AddLocations: copies that a task made or probed, by verified receipts. Clears doubts.
//!
//! A chunk may be deleted while it is copied. Then the nodes that are listed get an order to delete it, and
//! the node with the new copy does not. From feature level 5 on it gets its order here. Before, the copy took
//! up room for a day, until it was found as an orphan (`purge_orphans.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rules::chunks::{key_of, location, note_location, settle};
use crate::rules::features::RELEASE_0_5;
use crate::rules::forms::{self, Check};
use crate::rules::purges::{fit, order_purge};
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
        let Ok(number) = fit(ctx, key, stored)? else { continue };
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
