//! What moves with a folder beside its files: its grants, and the links to it and to the folders below it. The bucket also notes
//! the rename, so that the trash and the history of the folder can name where the older part of them is.

use dfs_proto::v1;
use dfs_types::BucketId;

use super::{bound_links, folder_grants, shares};
use crate::kv::KvRead;
use crate::ops::ctx::Ctx;
use crate::rows::files::Files;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::heads::Heads;
use crate::rows::shares::FormerNames;
use crate::rows::versions::Newest;
use crate::rows::{self, Pair, RowError, Tail};

/// A bucket notes so many renames.
pub(crate) const MAX_NOTED: usize = 1000;

/// Moves the grants of the folder `from`, and moves or ends its bound links. The links to its files go with each file.
///
/// No earlier command may have moved a file yet. The caller has checked that the grants may move.
pub(crate) fn move_shares(
    ctx: &mut Ctx<'_>,
    (id, bucket): (BucketId, &v1::BucketRow),
    (from, to): (&str, &str),
    keep_links: bool,
) -> Result<(), RowError> {
    // The links come first, because the caller may need a grant of the old name to be told of them.
    if shares::are_bound(ctx)? {
        move_links(ctx, (id, bucket), (from, to), keep_links, None)?;
        note(ctx, id, from, to)?;
    }
    for grant in folder_grants::below(ctx.kv(), id, from)? {
        let prefix = format!("{to}{}", &grant.0.2.0[from.len()..]);
        move_grant(ctx, grant, prefix)?;
    }
    Ok(())
}

/// Moves or ends the bound links to `from` and to the folders below it, up to the key `last` if there is one.
pub(crate) fn move_links(
    ctx: &mut Ctx<'_>,
    (id, bucket): (BucketId, &v1::BucketRow),
    (from, to): (&str, &str),
    keep_links: bool,
    last: Option<&str>,
) -> Result<(), RowError> {
    for (link, row) in bound_links::below(ctx.kv(), id, from)? {
        if row.file_id.is_empty() && last.is_none_or(|last| row.key.as_str() <= last) {
            let key = format!("{to}{}", &row.key[from.len()..]);
            bound_links::follow_or_end(ctx, (id, bucket), (link, row), &key, keep_links)?;
        }
    }
    Ok(())
}

/// No earlier command may have moved a file below the grant yet.
pub(crate) fn move_grant(
    ctx: &mut Ctx<'_>,
    (key, mut row): Pair<FolderGrants>,
    prefix: String,
) -> Result<(), RowError> {
    // What was under the new name has never been in the shared folder.
    if row.since != 0 && has_history(ctx.before, key.0, &prefix)? {
        row.since = ctx.position;
    }
    folder_grants::rename(ctx, (key, row), prefix)
}

/// Whether anything is kept under this prefix, except a marker that has never had content.
fn has_history(kv: &dyn KvRead, bucket: BucketId, prefix: &str) -> Result<bool, RowError> {
    match &rows::scan::<Heads>(kv, &(bucket, Tail(prefix.to_owned())), None, 2)?[..] {
        [] => Ok(false),
        [((_, Tail(key)), head)] if key == prefix && !head.deleted && head.size == 0 => {
            Ok(rows::must_get::<Files>(kv, &super::versions::file_of(head)?)?.versions > 1)
        }
        _ => Ok(true),
    }
}

pub(crate) fn note(ctx: &mut Ctx<'_>, bucket: BucketId, from: &str, to: &str) -> Result<(), RowError> {
    let number = rows::first::<FormerNames>(ctx.kv(), &bucket)?.map_or(0, |((_, Newest(last)), _)| last + 1);
    let row = v1::FormerNameRow {
        from: from.to_owned(),
        to: to.to_owned(),
        position: ctx.position,
        unix_ms: ctx.unix_ms,
        moved_by: ctx.caller.to_vec().into(),
    };
    ctx.put::<FormerNames>(&(bucket, Newest(number)), &row);
    if let Some(oldest) = number.checked_sub(MAX_NOTED as u64) {
        ctx.delete::<FormerNames>(&(bucket, Newest(oldest)));
    }
    Ok(())
}

/// Newest first.
pub(crate) fn noted(kv: &dyn KvRead, bucket: BucketId) -> Result<Vec<Pair<FormerNames>>, RowError> {
    rows::scan::<FormerNames>(kv, &bucket, None, MAX_NOTED)
}

pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    for (key, _) in noted(ctx.kv(), bucket)? {
        ctx.delete::<FormerNames>(&key);
    }
    Ok(())
}
