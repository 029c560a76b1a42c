//! The moves that have not ended are listed as running, and no two of them overlap.

use dfs_proto::v1::MovePhase;

use super::{Found, all, hold, one};
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::folder_moves::{FolderMoves, RunningMoves};
use crate::rules::folder_moves::overlaps;

pub(super) fn check(kv: &dyn KvRead) -> Found {
    let mut running = all::<FolderMoves>(kv)?;
    for ((bucket, id), _) in &running {
        hold(one::<Buckets>(kv, bucket)?.is_some(), || format!("the bucket of move {id}"))?;
    }
    running.retain(|(_, row)| row.phase() != MovePhase::Ended);
    let lists = all::<RunningMoves>(kv)?;
    let listed = lists.iter().flat_map(|(bucket, row)| row.move_ids.iter().map(|id| (*bucket, *id)));
    hold(listed.eq(running.iter().map(|(key, _)| *key)), || "the list of running moves".into())?;
    for (index, ((bucket, id), row)) in running.iter().enumerate() {
        let is_apart = running[..index].iter().all(|((other_bucket, _), other)| {
            other_bucket != bucket || !(overlaps(other, &row.from) || overlaps(other, &row.to))
        });
        hold(is_apart, || format!("move {id} overlaps another"))?;
    }
    Ok(())
}
