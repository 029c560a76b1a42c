//! PurgeChunks: removes chunks in trash from the state, and orders their nodes to delete them. A chunk that was
//! used again since the leader looked is left alone, even if it is in trash again. While a recovery is open,
//! all are left alone (`begin_recovery.rs`). So are those that a content backup may need (`set_backup_lease.rs`).

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::query;
use crate::rights::Operation;
use crate::rows::chunks::Chunks;
use crate::rows::trash::Trash;
use crate::rules::chunks::{is_shard, key_of, settle};
use crate::rules::forms::{self, Check};
use crate::rules::purges;
use crate::rules::recovery;
use crate::rules::stripes::{self, ShardBytes};

pub(super) fn check(c: &v1::PurgeChunks) -> Check {
    forms::batch(c.chunks.len(), "chunks")?;
    c.chunks.iter().try_for_each(|trashed| forms::chunk(trashed.chunk.as_ref()))
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::PurgeChunks) -> OpResult {
    ctx.require(Operation::Background)?;
    if recovery::is_open(ctx)? {
        return Ok(v1::CommandResult::default());
    }
    let mut count = 0;
    let held_from = query::trash_held_from(ctx.kv(), ctx.clock.cluster_ms)?;
    for trashed in c.chunks.iter().filter(|trashed| trashed.since < held_from) {
        let key = key_of(trashed.chunk.as_ref().expect("checked"))?;
        ctx.work_off::<Trash>(&(trashed.since, key));
        let unchanged = |row: &v1::ChunkRow| {
            row.refs.is_empty() && row.trash_since != 0 && row.trash_since == trashed.since && !is_shard(row)
        };
        let Some(row) = ctx.get::<Chunks>(&key)?.filter(unchanged) else { continue };
        purges::order_purges(ctx, key, &row)?;
        let shards = stripes::detach(ctx, key, &mut row.clone(), ShardBytes::Delete)?;
        settle(ctx, key, Some(&row), None)?;
        // Each purge leaves a fact for each copy, so each deletes twice as many old ones.
        purges::forget_facts(ctx, 2 * (row.locations.len() + shards))?;
        count += 1;
    }
    Ok(v1::CommandResult { count, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::apply::{ENTRY_FORMAT, apply_entry};
    use crate::kv::{KvError, KvPair, KvRead, Space};
    use crate::testing::{CLUSTER, World, delete};
    use dfs_proto::v1::command::Kind;

    struct ScanCounter<'a>(&'a dyn KvRead, Cell<usize>);

    impl KvRead for ScanCounter<'_> {
        fn get(&self, space: Space, key: &[u8]) -> Result<Option<bytes::Bytes>, KvError> {
            self.0.get(space, key)
        }

        fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
            self.0.scan(space, from, to, limit).inspect(|found| self.1.set(self.1.get() + found.len()))
        }
    }

    /// Applies the command, and returns the rows that its scans read for each thing that it did.
    fn rows_scanned_for_each(world: &mut World, kind: Kind) -> usize {
        let principal_id = CLUSTER.to_vec().into();
        let command = v1::Command { principal_id, kind: Some(kind.clone()), ..Default::default() };
        let entry = v1::Entry { format: ENTRY_FORMAT, commands: vec![command] };
        let counter = ScanCounter(&world.kv, Cell::new(0));
        apply_entry(&counter, world.log_index + 1, &entry).unwrap();
        let scanned = counter.1.get();
        scanned / world.ok(CLUSTER, kind).count as usize
    }

    /// For each item, a command read its queue from the front, and so again over all that it had deleted there.
    #[test]
    fn a_batch_of_garbage_reads_its_queues_once() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b"], 2);
        let mut costs = Vec::new();
        for chunks in [1..=48, 49..=72] {
            for chunk in chunks {
                world.file(ann, &bucket, "a", &[chunk], &["n1", "n2"]);
                world.ok(ann, delete(&bucket, "a"));
            }
            let release = Kind::ReleaseReferences(v1::ReleaseReferences { count: 256 });
            costs.push(rows_scanned_for_each(&mut world, release));
            let chunks = query::trash_due(&world.kv, u64::MAX, None, 256).unwrap();
            let rest = query::trash_due(&world.kv, u64::MAX, chunks.first(), 256).unwrap();
            assert_eq!(rest, chunks[1..]);
            costs.push(rows_scanned_for_each(&mut world, Kind::PurgeChunks(v1::PurgeChunks { chunks })));
            // The floor has passed the facts of the first round, so the purges of the second one forget them.
            let clock = v1::ClockRow { epoch_floor: world.position(), ..query::clock(&world.kv).unwrap() };
            let mut writes = crate::kv::WriteSet::default();
            let key = crate::rows::key_bytes::<crate::rows::meta::Clock>(&crate::rows::meta::Field);
            writes.put(Space::State, key, crate::rows::encode(&clock));
            world.kv.apply(writes);
        }
        assert!(costs.iter().all(|rows| *rows <= 8), "{costs:?}");
    }

    /// A chunk purged by an order that was made before it was used again would be lost.
    #[test]
    fn a_chunk_used_again_survives_a_late_order_even_from_trash() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b"], 2);
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        world.ok(ann, delete(&bucket, "a"));
        world.release_all();
        let late = query::trash_due(&world.kv, 0, None, 9).unwrap();
        assert_eq!(late.len(), 1);
        world.file(ann, &bucket, "a", &[1], &[]);
        let order = Kind::PurgeChunks(v1::PurgeChunks { chunks: late });
        assert_eq!(world.ok(CLUSTER, order.clone()).count, 0);
        world.ok(ann, delete(&bucket, "a"));
        world.release_all();
        assert_eq!(world.ok(CLUSTER, order).count, 0, "in trash again, since another position");
        assert_eq!(world.purge_trash(), 1);
        let counters = world.counters();
        assert_eq!((counters.chunks, counters.trash_chunks, counters.pending_purges), (0, 0, 2));
        let number = query::node(&world.kv, "n1").unwrap().unwrap().row.incarnation_number;
        let tickets = query::pending_purges(&world.kv, number, None, 9).unwrap();
        assert_eq!(tickets[0].position, world.position());
    }

    #[test]
    fn facts_go_when_the_floor_passes() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b"], 2);
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        world.ok(ann, delete(&bucket, "a"));
        world.release_all();
        world.purge_trash();
        let position = world.position();
        let floor = Kind::RaiseEpochFloor(v1::RaiseEpochFloor { position });
        // Two facts, and the tombstone of the upload.
        assert_eq!(world.ok(CLUSTER, floor.clone()).count, 1 + 2 + 1);
        assert_eq!(world.ok(CLUSTER, floor).count, 0);
        let beyond = v1::RaiseEpochFloor { position: world.position() + 65536 };
        world.fails(CLUSTER, Kind::RaiseEpochFloor(beyond), dfs_types::ErrorCode::FailedPrecondition);
    }
}
