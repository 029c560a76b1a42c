//! Folder moves, for their callers and for the leader that carries them out.

use dfs_proto::v1;
use dfs_proto::v1::MovePhase;
use dfs_types::{BucketId, DfsError, ErrorCode};

use crate::authz::lookup::bucket_for;
use crate::authz::{Action, Viewer};
use crate::kv::KvRead;
use crate::query::buckets::bucket_by_name;
use crate::rows::folder_moves::{FolderMoves, MoveKey, RunningMoves};
use crate::rows::{self, Pair};
use crate::rules::folder_moves::live_page;

/// A move that the viewer has begun. It needs no right in the bucket, because losing one is what stops a move.
///
/// # Errors
/// `failed_precondition` for any other, and for one that has been forgotten, unless the viewer may not write in the bucket.
pub fn folder_move(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &str,
    id: u64,
) -> Result<v1::FolderMove, DfsError> {
    let row = match bucket_by_name(kv, bucket)? {
        Some(bucket) => rows::get::<FolderMoves>(kv, &(BucketId::from_slice(&bucket.bucket_id)?, id))?,
        None => None,
    };
    let is_own = |row: &v1::FolderMoveRow| {
        // An error can name a file, which a key that is restricted to other buckets must not learn.
        row.principal_id.as_ref() == viewer.id().as_bytes()
            && (!viewer.is_restricted() || row.credential_id.as_ref() == viewer.credential().as_bytes())
    };
    let Some(row) = row.filter(is_own) else {
        bucket_for(kv, viewer, bucket, Action::Write)?;
        return Err(DfsError::new(
            ErrorCode::FailedPrecondition,
            "this rename of a folder is not known any more",
        ));
    };
    Ok(v1::FolderMove {
        move_id: id,
        ended: row.phase() == MovePhase::Ended,
        files: row.files,
        total_files: row.total_files,
        error: row.error,
        ended_shares: row.ended_shares,
        position: super::applied(kv)?.0,
    })
}

/// The running move that follows `after`, or else the first. So all of them take turns.
pub fn next_move(kv: &dyn KvRead, after: Option<MoveKey>) -> Result<Option<Pair<FolderMoves>>, DfsError> {
    let first_of = |(bucket, row): Pair<RunningMoves>| row.move_ids.first().map(|id| (bucket, *id));
    let mut key = None;
    if let Some((bucket, last)) = after {
        let ids = rows::get::<RunningMoves>(kv, &bucket)?.unwrap_or_default().move_ids;
        key = ids.into_iter().find(|id| *id > last).map(|id| (bucket, id));
        if key.is_none() {
            key = rows::scan::<RunningMoves>(kv, &(), Some(&bucket), 1)?.pop().and_then(first_of);
        }
    }
    if key.is_none() {
        key = rows::first::<RunningMoves>(kv, &())?.and_then(first_of);
    }
    key.map(|key| Ok((key, rows::must_get::<FolderMoves>(kv, &key)?))).transpose()
}

/// The key of the file with which the next page begins, if that page moves any.
pub fn next_to_move(
    kv: &dyn KvRead,
    bucket: BucketId,
    row: &v1::FolderMoveRow,
) -> Result<Option<String>, DfsError> {
    if row.phase() != MovePhase::Moving {
        return Ok(None);
    }
    Ok(live_page(kv, bucket, &row.from, &row.cursor, 1)?.files.pop().map(|(key, _)| key))
}
