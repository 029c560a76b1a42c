//! Facts about the cluster as a whole.

use dfs_proto::v1;
use dfs_types::{DfsError, Position};

use crate::kv::KvRead;
use crate::rows::clock_marks::ClockMarks;
use crate::rows::meta::{AppliedMeta, Clock, ClusterMeta, Counters, Field, Scrub, StateHash};
use crate::rows::recovery::Recovery;
use crate::rows::{self, RowError};
use crate::rules::features::RELEASE_0_9;

/// None before Bootstrap was applied.
pub fn cluster(kv: &dyn KvRead) -> Result<Option<v1::ClusterRow>, DfsError> {
    Ok(rows::get::<ClusterMeta>(kv, &Field)?)
}

/// The worker whose pause is that of rebalancing, and has a command of its own.
pub const REBALANCE_WORKER: &str = "rebalance";

/// The background workers that operators have paused.
pub fn paused_workers(kv: &dyn KvRead) -> Result<Vec<v1::WorkerPause>, DfsError> {
    let v1::ClusterRow { mut paused_workers, rebalancing_paused, .. } = cluster(kv)?.unwrap_or_default();
    if rebalancing_paused {
        paused_workers.push(v1::WorkerPause { name: REBALANCE_WORKER.to_owned(), node_id: String::new() });
    }
    Ok(paused_workers)
}

/// Cluster time in ms and the epoch floor. Both are zero in a blank state.
pub fn clock(kv: &dyn KvRead) -> Result<v1::ClockRow, DfsError> {
    Ok(rows::get::<Clock>(kv, &Field)?.unwrap_or_default())
}

/// The last recovery, if no operator has ended it. As long as it is open, nothing is deleted from chunk
/// servers.
pub fn open_recovery(kv: &dyn KvRead) -> Result<Option<v1::RecoveryRow>, DfsError> {
    Ok(rows::get::<Recovery>(kv, &Field)?.filter(|row| !row.ended))
}

/// Whether it is open or has ended.
pub fn last_recovery(kv: &dyn KvRead) -> Result<Option<v1::RecoveryRow>, DfsError> {
    Ok(rows::get::<Recovery>(kv, &Field)?)
}

/// Position at which the last recovery began; 0: there was none. For new files only copies with an epoch from
/// there on count.
pub fn recovered_at(kv: &dyn KvRead) -> Result<u64, DfsError> {
    Ok(rows::get::<Recovery>(kv, &Field)?.map_or(0, |row| row.position))
}

pub fn counters(kv: &dyn KvRead) -> Result<v1::CountersRow, DfsError> {
    Ok(rows::get::<Counters>(kv, &Field)?.unwrap_or_default())
}

/// Position of the last command that was applied. Zero in a blank state.
pub fn applied(kv: &dyn KvRead) -> Result<Position, DfsError> {
    Ok(Position(rows::get::<AppliedMeta>(kv, &Field)?.unwrap_or_default().position))
}

/// The hash over all writes since the beginning; None in a blank state. Members with the same [`applied`]
/// position must have the same hash.
pub fn state_hash(kv: &dyn KvRead) -> Result<Option<[u8; 32]>, DfsError> {
    let Some(row) = rows::get::<StateHash>(kv, &Field)? else { return Ok(None) };
    let hash = row.hash.as_ref().try_into();
    Ok(Some(hash.map_err(|_| RowError::inconsistent(rows::Kind::Meta, "hash length"))?))
}

/// The state hash that members compare; None below feature level 9, where they do not. A state that has lost the row with
/// its level, or the hash, is compared too.
pub fn compared_hash(kv: &dyn KvRead) -> Result<Option<[u8; 32]>, DfsError> {
    if cluster(kv)?.is_some_and(|cluster| cluster.feature_level < RELEASE_0_9) {
        return Ok(None);
    }
    Ok(Some(state_hash(kv)?.unwrap_or_default()))
}

/// How far the scrub of the state has come.
pub fn scrub(kv: &dyn KvRead) -> Result<v1::ScrubRow, DfsError> {
    Ok(rows::get::<Scrub>(kv, &Field)?.unwrap_or_default())
}

/// A position that is at least as old as cluster time `cluster_ms`. The leader raises the epoch floor to it.
/// None: no tick is that old.
///
/// It looks at a bounded number of clock marks. So the position can be older than necessary, but never younger.
pub fn position_at(kv: &dyn KvRead, cluster_ms: u64) -> Result<Option<Position>, DfsError> {
    const NEAR_MS: u64 = 60_000;
    const BATCH: usize = 1024;
    for from in [cluster_ms.saturating_sub(NEAR_MS), 0] {
        let from = rows::key_bytes::<ClockMarks>(&from);
        let to = rows::successor(&rows::key_bytes::<ClockMarks>(&cluster_ms));
        if let Some((_, row)) = rows::scan_range::<ClockMarks>(kv, &from, &to, BATCH)?.pop() {
            return Ok(Some(Position(row.position)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    #[test]
    fn marks_tell_how_far_the_floor_may_rise() {
        let mut world = World::new();
        assert_eq!(position_at(&world.kv, 5000).unwrap(), None);
        world.tick(1000);
        let first = world.position();
        world.tick(1000);
        world.user("ann");
        assert_eq!(position_at(&world.kv, 999).unwrap(), None);
        assert_eq!(position_at(&world.kv, 1999).unwrap(), Some(Position(first)));
        assert_eq!(position_at(&world.kv, 1_000_000).unwrap(), Some(Position(first + 65536)));
        assert_eq!(clock(&world.kv).unwrap().cluster_ms, 2000);
    }
}
