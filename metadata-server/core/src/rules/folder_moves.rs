//! The rows of folder moves, and the fence around one that runs.
//!
//! A move is not atomic, but each file is live under exactly one name. A write to the source moves along if it is ahead of the cursor,
//! and otherwise stays, as after an atomic rename. A write to the target ahead of the cursor waits, so no name is taken when its file
//! arrives.

use dfs_proto::v1;
use dfs_proto::v1::MovePhase;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_LIST_ROWS_EXAMINED, MAX_RUNNING_MOVES};
use dfs_types::{BucketId, DfsError, ErrorCode};

use super::{ended_shares, feed};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::folder_moves::{FolderMoves, MoveKey, RunningMoves};
use crate::rows::heads::Heads;
use crate::rows::{self, RowError, Tail};

/// Rows of a bucket, of running and ended moves.
const KEPT_MOVES: usize = 4 * MAX_RUNNING_MOVES;
const HEADS_PER_SCAN: usize = 256;

/// Some files of a folder that are not deleted, in key order.
pub(crate) struct LivePage {
    pub files: Vec<(String, v1::HeadRow)>,
    /// The last key that was looked at, or None at the end of the folder.
    pub cursor: Option<String>,
}

/// The next `most` files after a key, or fewer if many deleted ones lie between them. An empty `after` is before all.
pub(crate) fn live_page(
    kv: &dyn KvRead,
    bucket: BucketId,
    folder: &str,
    after: &str,
    most: usize,
) -> Result<LivePage, RowError> {
    let folder = (bucket, Tail(folder.to_owned()));
    let mut after = (!after.is_empty()).then(|| (bucket, Tail(after.to_owned())));
    let mut files = Vec::new();
    for _ in 0..MAX_LIST_ROWS_EXAMINED as usize / HEADS_PER_SCAN {
        let page = rows::scan::<Heads>(kv, &folder, after.as_ref(), HEADS_PER_SCAN)?;
        after = page.get(HEADS_PER_SCAN - 1).map(|(name, _)| name.clone());
        for ((_, Tail(key)), head) in page.into_iter().filter(|(_, head)| !head.deleted) {
            if files.len() + 1 == most {
                files.push((key.clone(), head));
                return Ok(LivePage { files, cursor: Some(key) });
            }
            files.push((key, head));
        }
        if after.is_none() {
            break;
        }
    }
    Ok(LivePage { files, cursor: after.map(|(_, Tail(key))| key) })
}

pub(crate) fn running(kv: &dyn KvRead, bucket: BucketId) -> Result<Vec<v1::FolderMoveRow>, RowError> {
    let ids = rows::get::<RunningMoves>(kv, &bucket)?.unwrap_or_default().move_ids;
    ids.into_iter().map(|id| rows::must_get::<FolderMoves>(kv, &(bucket, id))).collect()
}

/// Whether a folder is, holds or lies in one of the two folders of a move.
pub(crate) fn overlaps(row: &v1::FolderMoveRow, folder: &str) -> bool {
    [&row.from, &row.to].iter().any(|own| own.starts_with(folder) || folder.starts_with(own.as_str()))
}

/// Whether a move has brought some files of this folder, by its old or new name, and may bring more.
pub(crate) fn is_split(row: &v1::FolderMoveRow, folder: &str) -> bool {
    let rest = folder.strip_prefix(&row.from).or_else(|| folder.strip_prefix(&row.to));
    rest.zip(row.last_moved.strip_prefix(&row.from)).is_some_and(|(rest, last)| last.starts_with(rest))
}

pub(crate) fn begin(ctx: &mut Ctx<'_>, bucket: BucketId, row: &v1::FolderMoveRow) -> Result<(), RowError> {
    let kept = rows::scan::<FolderMoves>(ctx.kv(), &bucket, None, KEPT_MOVES)?;
    if kept.len() == KEPT_MOVES
        && let Some((oldest, _)) = kept.iter().find(|(_, row)| row.phase() == MovePhase::Ended)
    {
        ctx.delete::<FolderMoves>(oldest);
    }
    let id = ctx.position;
    let mut list = ctx.get::<RunningMoves>(&bucket)?.unwrap_or_default();
    list.move_ids.push(id);
    ctx.put::<RunningMoves>(&bucket, &list);
    ctx.put::<FolderMoves>(&(bucket, id), row);
    Ok(())
}

/// Lifts the fence. The row keeps only what its caller asks for.
pub(crate) fn end(
    ctx: &mut Ctx<'_>,
    key: &MoveKey,
    row: v1::FolderMoveRow,
    error: Option<v1::ErrorDetail>,
) -> Result<(), RowError> {
    let mut list = ctx.must_get::<RunningMoves>(&key.0)?;
    list.move_ids.retain(|id| *id != key.1);
    match list.move_ids.is_empty() {
        true => ctx.delete::<RunningMoves>(&key.0),
        false => ctx.put::<RunningMoves>(&key.0, &list),
    }
    let v1::FolderMoveRow { principal_id, credential_id, files, total_files, ended_shares, .. } = row;
    let phase = MovePhase::Ended.into();
    let ended = v1::FolderMoveRow {
        principal_id,
        credential_id,
        files,
        total_files,
        ended_shares,
        phase,
        error,
        ..Default::default()
    };
    ctx.put::<FolderMoves>(key, &ended);
    Ok(())
}

/// The shares that a page has ended go into the row of its move, where the caller finds them. Those of other commands are given back.
pub(crate) fn keep_ended(
    ctx: &mut Ctx<'_>,
    kind: &Kind,
    ended: Option<Box<v1::EndedShares>>,
) -> Result<Option<Box<v1::EndedShares>>, Fault> {
    let Kind::AdvanceFolderMove(c) = kind else { return Ok(ended) };
    if let Some(ended) = ended {
        let key = (BucketId::from_slice(&c.bucket_id)?, c.move_id);
        let mut row = ctx.must_get::<FolderMoves>(&key)?;
        ended_shares::append(row.ended_shares.get_or_insert_default(), *ended);
        ctx.put::<FolderMoves>(&key, &row);
    }
    Ok(None)
}

pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    for (key, _) in rows::scan::<FolderMoves>(ctx.kv(), &bucket, None, KEPT_MOVES)? {
        ctx.delete::<FolderMoves>(&key);
    }
    if rows::exists::<RunningMoves>(ctx.kv(), &bucket)? {
        ctx.delete::<RunningMoves>(&bucket);
    }
    Ok(())
}

/// Makes commands about whole folders wait for a move that they overlap. Like that of [`fence`], the error is not stored as the
/// request's result, so the leader runs the call again.
pub(crate) fn permit(kv: &dyn KvRead, kind: &Kind) -> Result<(), Fault> {
    let (bucket, folders) = match kind {
        Kind::RenamePrefix(c) => (&c.bucket_id, [&c.from, &c.to]),
        Kind::MoveFolder(c) => (&c.bucket_id, [&c.from, &c.to]),
        // The move would miss a new share, or take it to files for which it was not made. Revoking never waits.
        Kind::SetFolderGrant(c) if c.actions != 0 => (&c.bucket_id, [&c.prefix, &c.prefix]),
        Kind::PutLink(c) | Kind::PutUploadLink(v1::PutUploadLink { link: Some(c), .. })
            if c.file_id.is_empty() =>
        {
            (&c.bucket_id, [&c.key, &c.key])
        }
        _ => return Ok(()),
    };
    let running = running(kv, BucketId::from_slice(bucket)?)?;
    let waits_for = |row: &v1::FolderMoveRow| match kind {
        Kind::RenamePrefix(_) | Kind::MoveFolder(_) => folders.iter().any(|folder| overlaps(row, folder)),
        _ => folders[0].starts_with(&row.from) || folders[0].starts_with(&row.to),
    };
    if running.iter().any(waits_for) {
        return Err(is_moving("a folder at this path is being renamed: try again when that has ended"));
    }
    if matches!(kind, Kind::MoveFolder(_)) && running.len() >= MAX_RUNNING_MOVES {
        let message =
            format!("too many large folders are being renamed (limit {MAX_RUNNING_MOVES}): retry later");
        return Err(is_moving(&message));
    }
    Ok(())
}

/// Refuses a command that has written a file to the target of a move, ahead of its cursor.
pub(crate) fn fence(ctx: &Ctx<'_>, kind: &Kind) -> Result<(), Fault> {
    if matches!(kind, Kind::AdvanceFolderMove(_)) || ctx.credential().is_none() {
        return Ok(());
    }
    let mut known: Option<(BucketId, Vec<v1::FolderMoveRow>)> = None;
    for head in feed::changed_names(ctx.writes()) {
        let ((bucket, Tail(key)), true) = head? else { continue };
        let moves = match known.take() {
            Some((of, moves)) if of == bucket => moves,
            _ => running(ctx.kv(), bucket)?,
        };
        if moves.iter().any(|row| is_ahead(row, &key)) {
            return Err(is_moving(
                "a large folder is being renamed to this path: try again when that has ended",
            ));
        }
        known = Some((bucket, moves));
    }
    Ok(())
}

fn is_ahead(row: &v1::FolderMoveRow, key: &str) -> bool {
    let Some(rest) = key.strip_prefix(&row.to) else { return false };
    let done = row.cursor.strip_prefix(&row.from).filter(|_| row.phase() == MovePhase::Moving);
    done.is_none_or(|done| rest > done)
}

fn is_moving(message: &str) -> Fault {
    DfsError::new(ErrorCode::Unavailable, message).with_reason("folder_is_moving").into()
}
