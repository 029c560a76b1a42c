//! Ends the bound links and grants of a folder with its last file, whichever client deletes or moves that.
//!
//! A folder can have any number of deleted keys, so no command may look at all of them. Its row counts the files up to a key,
//! and that key moves on only while the count is zero. So sharing counts nothing, and each head is read once.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_types::BucketId;
use dfs_types::limits::{MAX_FOLDER_GRANTS, MAX_LIST_ROWS_EXAMINED};

use super::shares::{KeyChange, written};
use super::{bound_links, ended_shares, folder_grants, folder_moves, lower};
use crate::authz::folders;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault};
use crate::rows::buckets::Buckets;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::heads::Heads;
use crate::rows::shares::{EmptiedFolders, FolderKey, LinksByKey, SharedFolders, Terminated};
use crate::rows::{self, RowError, Tail};

const HEADS_PER_SCAN: usize = 256;
/// For one command. Tests reach it with few files.
const MAX_EXAMINED: usize = if cfg!(test) { 2 * HEADS_PER_SCAN } else { MAX_LIST_ROWS_EXAMINED as usize };

enum Contents {
    Files,
    Empty,
    Unknown,
}

/// The folders that hold a key, from the outermost on. A marker is in its own folder.
pub(crate) fn holding(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(slash, _)| &key[..=slash])
}

/// The folder has got a bound link or grant. A whole bucket never ends, so it has no row.
pub(super) fn track(ctx: &mut Ctx<'_>, bucket: BucketId, prefix: &str) -> Result<(), RowError> {
    if !prefix.is_empty() {
        let folder = (bucket, Tail(prefix.to_owned()));
        let row = ctx.get::<SharedFolders>(&folder)?.unwrap_or_default();
        ctx.put::<SharedFolders>(&folder, &v1::SharedFolderRow { lost_marker: false, ..row });
        stop_searching(ctx, &folder)?;
    }
    Ok(())
}

/// Whether a file with this new name comes under a bound link or grant that its old name did not have.
pub(crate) fn is_entered(ctx: &Ctx<'_>, bucket: BucketId, from: &str, to: &str) -> Result<bool, RowError> {
    // Earlier pages of a move have brought the file's own shares to the new name.
    let moves = folder_moves::running(ctx.kv(), bucket)?;
    let own_move = moves.iter().find(|row| {
        !row.enters_shares
            && from.strip_prefix(&row.from).is_some_and(|rest| to.strip_prefix(&row.to) == Some(rest))
    });
    let is_own =
        |prefix: &str| from.starts_with(prefix) || own_move.is_some_and(|row| prefix.starts_with(&row.to));
    for prefix in holding(to).filter(|prefix| !is_own(prefix)) {
        if rows::exists::<SharedFolders>(ctx.kv(), &(bucket, Tail(prefix.to_owned())))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Counts the files that came and went, and ends the shares of the folders that have none left.
pub(super) fn count(
    ctx: &mut Ctx<'_>,
    (id, bucket): (BucketId, &v1::BucketRow),
    changes: &[KeyChange],
    keeps_shares: bool,
) -> Result<(), Fault> {
    let mut by_folder: BTreeMap<&str, Vec<&KeyChange>> = BTreeMap::new();
    for change in changes {
        holding(&change.key).for_each(|prefix| by_folder.entry(prefix).or_default().push(change));
    }
    let (mut emptied, mut budget) = (Vec::new(), MAX_EXAMINED);
    for (prefix, changes) in by_folder {
        let folder = (id, Tail(prefix.to_owned()));
        let Some(was) = ctx.get::<SharedFolders>(&folder)? else { continue };
        let mut row = was.clone();
        for change in &changes {
            match change.lost {
                _ if change.key > row.counted_to => {}
                Some(_) => lower(&mut row.live, 1),
                None => row.live += 1,
            }
        }
        // Who removes a folder adds nothing to it.
        let has_only_lost = changes.iter().all(|change| change.lost.is_some());
        let removes = has_only_lost && !keeps_shares && may_end(ctx, (id, bucket), prefix)?;
        row.lost_marker &= has_only_lost;
        row.lost_marker |= removes && changes.iter().any(|change| change.key == prefix);
        if removes && row.live == 0 {
            match search(ctx.kv(), &folder, &mut row, &mut budget)? {
                Contents::Files => {}
                Contents::Empty => emptied.push((folder.clone(), row.lost_marker)),
                Contents::Unknown => ctx.put::<EmptiedFolders>(&folder, &()),
            }
        }
        if row != was {
            ctx.put::<SharedFolders>(&folder, &row);
        }
    }
    // Only now, because the caller may have needed a grant of one folder to end the shares of another.
    Ok(end_all(ctx, bucket, &emptied)?)
}

/// Whether this command ends the shares of a folder that it has emptied. Holders and lifecycle rules end nothing. A folder that a
/// move has split may have files under its other name.
fn may_end(ctx: &Ctx<'_>, (id, bucket): (BucketId, &v1::BucketRow), prefix: &str) -> Result<bool, RowError> {
    let moves = folder_moves::running(ctx.kv(), id)?;
    if moves.iter().any(|row| folder_moves::is_split(row, prefix)) {
        return Ok(false);
    }
    Ok(folders::may_set(|request| ctx.authorize(request), bucket, prefix, 0)?.is_allowed())
}

/// Goes on with one folder that had too much trash for the command that emptied it.
pub(super) fn search_emptied(ctx: &mut Ctx<'_>) -> Result<(), RowError> {
    let Some((folder, _)) = rows::scan_each::<EmptiedFolders>(ctx.kv(), &(), None, 1)?.pop() else {
        return Ok(());
    };
    match search_on(ctx, &folder) {
        // An inconsistent row must not stop the cluster's clock.
        Err(RowError::Inconsistent { .. }) => stop_searching(ctx, &folder),
        done => done,
    }
}

fn search_on(ctx: &mut Ctx<'_>, folder: &FolderKey) -> Result<(), RowError> {
    let (mut row, mut budget) = (ctx.must_get::<SharedFolders>(folder)?, MAX_EXAMINED);
    let contents = search(ctx.kv(), folder, &mut row, &mut budget)?;
    ctx.put::<SharedFolders>(folder, &row);
    match contents {
        Contents::Unknown => Ok(()),
        Contents::Files => stop_searching(ctx, folder),
        Contents::Empty => {
            let bucket = ctx.must_get::<Buckets>(&folder.0)?;
            end_all(ctx, &bucket, &[(folder.clone(), row.lost_marker)])
        }
    }
}

fn stop_searching(ctx: &mut Ctx<'_>, folder: &FolderKey) -> Result<(), RowError> {
    if rows::exists::<EmptiedFolders>(ctx.kv(), folder)? {
        ctx.delete::<EmptiedFolders>(folder);
    }
    Ok(())
}

/// Counts on until it finds a file. A head that cannot be read counts as one.
fn search(
    kv: &dyn KvRead,
    folder: &FolderKey,
    row: &mut v1::SharedFolderRow,
    budget: &mut usize,
) -> Result<Contents, RowError> {
    while row.live == 0 {
        if *budget == 0 {
            return Ok(Contents::Unknown);
        }
        let after = (!row.counted_to.is_empty()).then(|| (folder.0, Tail(row.counted_to.clone())));
        let page = rows::scan_each::<Heads>(kv, folder, after.as_ref(), HEADS_PER_SCAN)?;
        let is_last = page.len() < HEADS_PER_SCAN;
        *budget = budget.saturating_sub(page.len());
        for ((_, Tail(key)), head) in page {
            row.live += u64::from(!head.is_ok_and(|head| head.deleted));
            row.counted_to = key;
        }
        if is_last && row.live == 0 {
            return Ok(Contents::Empty);
        }
    }
    Ok(Contents::Files)
}

/// Each folder comes with whether it has lost its marker. Without that an upload link stays: its owner has only emptied the inbox.
fn end_all(ctx: &mut Ctx<'_>, bucket: &v1::BucketRow, emptied: &[(FolderKey, bool)]) -> Result<(), RowError> {
    let Some(((id, _), _)) = emptied.first() else { return Ok(()) };
    for (folder, lost_marker) in emptied {
        stop_searching(ctx, folder)?;
        for (link, row) in bound_links::at(ctx.kv(), *id, &folder.1.0)? {
            if row.file_id.is_empty() && (row.upload.is_none() || *lost_marker) {
                ended_shares::end_link(ctx, bucket, link, &row)?;
            }
        }
    }
    let prefixes: BTreeSet<_> = emptied.iter().map(|((_, prefix), _)| prefix).collect();
    for grant in folder_grants::below(ctx.kv(), *id, "")? {
        if grant.1.since != 0 && prefixes.contains(&grant.0.2) {
            ended_shares::end_grant(ctx, bucket, &grant)?;
        }
    }
    Ok(())
}

/// Deletes the rows of the folders whose last bound link or grant the command has taken away.
pub(super) fn forget_unshared(ctx: &mut Ctx<'_>) -> Result<(), RowError> {
    let of_links = written::<LinksByKey>(ctx)?.into_iter().map(|(bucket, key, _)| (bucket, Tail(key.0)));
    let of_grants = written::<FolderGrants>(ctx)?.into_iter().map(|(bucket, _, prefix)| (bucket, prefix));
    let touched: BTreeSet<FolderKey> = of_links.chain(of_grants).collect();
    let mut granted: BTreeMap<BucketId, BTreeSet<Tail>> = BTreeMap::new();
    for folder in touched {
        let (bucket, prefix) = &folder;
        if !rows::exists::<SharedFolders>(ctx.kv(), &folder)?
            || rows::first::<LinksByKey>(ctx.kv(), &(*bucket, Terminated(prefix.0.clone())))?.is_some()
        {
            continue;
        }
        if !granted.contains_key(bucket) {
            let grants = rows::scan::<FolderGrants>(ctx.kv(), bucket, None, MAX_FOLDER_GRANTS)?;
            let bound = grants.into_iter().filter(|(_, row)| row.since != 0);
            granted.insert(*bucket, bound.map(|((_, _, prefix), _)| prefix).collect());
        }
        if !granted[bucket].contains(prefix) {
            ctx.delete::<SharedFolders>(&folder);
            stop_searching(ctx, &folder)?;
        }
    }
    Ok(())
}
