//! Writes and deletes folder grants, each together with its index. What they allow is in `authz/folders.rs`.

use dfs_proto::v1;
use dfs_types::limits::MAX_FOLDER_GRANTS;
use dfs_types::{Actions, BucketId, PrincipalId};

use super::shares;
use crate::kv::KvRead;
use crate::ops::ctx::Ctx;
use crate::rows::folder_grants::{FolderGrants, FolderGrantsBySubject, GrantKey};
use crate::rows::{self, Pair, RowError, Tail};

/// The grants of a folder and of the folders below it. An empty prefix gives all of the bucket.
pub(crate) fn below(
    kv: &dyn KvRead,
    bucket: BucketId,
    prefix: &str,
) -> Result<Vec<Pair<FolderGrants>>, RowError> {
    let mut all = rows::scan::<FolderGrants>(kv, &bucket, None, MAX_FOLDER_GRANTS)?;
    all.retain(|((_, _, Tail(folder)), _)| folder.starts_with(prefix));
    Ok(all)
}

pub(crate) fn put(ctx: &mut Ctx<'_>, key: &GrantKey, row: &v1::PermissionRow) {
    ctx.put::<FolderGrants>(key, row);
    ctx.put::<FolderGrantsBySubject>(&(key.1, key.0, key.2.clone()), &());
}

pub(crate) fn delete(ctx: &mut Ctx<'_>, key: &GrantKey) {
    ctx.delete::<FolderGrants>(key);
    ctx.delete::<FolderGrantsBySubject>(&(key.1, key.0, key.2.clone()));
}

/// Gives a grant another prefix. If its subject has one there, the higher level holds, and the later beginning.
pub(crate) fn rename(
    ctx: &mut Ctx<'_>,
    (key, row): Pair<FolderGrants>,
    prefix: String,
) -> Result<(), RowError> {
    delete(ctx, &key);
    let key = (key.0, key.1, Tail(prefix));
    let there = ctx.get::<FolderGrants>(&key)?.unwrap_or_default();
    let actions = row.actions | Actions::known(there.actions).bits();
    // The position hides the past of the new name in the change feed.
    let row = v1::PermissionRow { actions, position: ctx.position, since: row.since.max(there.since), ..row };
    put(ctx, &key, &row);
    if row.since == 0 { Ok(()) } else { shares::begin(ctx, key.0, &key.2.0, true) }
}

pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    for (key, _) in below(ctx.kv(), bucket, "")? {
        delete(ctx, &key);
    }
    Ok(())
}

pub(crate) fn drop_subject(ctx: &mut Ctx<'_>, subject: PrincipalId) -> Result<(), RowError> {
    let held = rows::scan::<FolderGrantsBySubject>(ctx.kv(), &subject, None, MAX_FOLDER_GRANTS)?;
    for ((_, bucket, prefix), ()) in held {
        delete(ctx, &(bucket, subject, prefix));
    }
    Ok(())
}
