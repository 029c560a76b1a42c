//! Finds bound links by their key, and moves or ends them at a rename.
//!
//! They follow only if the request asks, because release 0.10 promises that a move withdraws a link.

use dfs_proto::v1;
use dfs_types::limits::MAX_BUCKET_LINKS;
use dfs_types::{BucketId, CredentialId, ErrorCode, PrincipalId};

use super::features::{self, RELEASE_0_12};
use super::{ended_shares, forms, links, saves, shares, versions};
use crate::authz::{AccessRequest, S3Action, Target, link_makers};
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::heads::Heads;
use crate::rows::links::Links;
use crate::rows::shares::{LinksByKey, Terminated};
use crate::rows::{self, Kind, Part, RowError, Tail};

pub(crate) type Link = (CredentialId, v1::LinkRow);

/// The bound links to this file or folder, also those that have ended.
pub(crate) fn at(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Vec<Link>, RowError> {
    find(kv, &(bucket, Terminated(key.to_owned())))
}

/// The same for a folder and all that it holds.
pub(crate) fn below(kv: &dyn KvRead, bucket: BucketId, prefix: &str) -> Result<Vec<Link>, RowError> {
    find(kv, &(bucket, Tail(prefix.to_owned())))
}

fn find(kv: &dyn KvRead, prefix: &impl Part) -> Result<Vec<Link>, RowError> {
    let index = rows::scan::<LinksByKey>(kv, prefix, None, MAX_BUCKET_LINKS)?;
    index.into_iter().map(|((_, _, id), ())| Ok((id, rows::must_get::<Links>(kv, &id)?))).collect()
}

pub(crate) fn maker(row: &v1::LinkRow) -> Result<PrincipalId, RowError> {
    PrincipalId::from_slice(&row.principal_id)
        .map_err(|error| RowError::inconsistent(Kind::Link, error.message))
}

pub(crate) fn bucket_of(row: &v1::LinkRow) -> Result<BucketId, RowError> {
    BucketId::from_slice(&row.bucket_id).map_err(|error| RowError::inconsistent(Kind::Link, error.message))
}

/// Writes the index of a link that is new under its key.
pub(crate) fn index(ctx: &mut Ctx<'_>, id: CredentialId, row: &v1::LinkRow) -> Result<(), RowError> {
    let bucket = bucket_of(row)?;
    ctx.put::<LinksByKey>(&(bucket, Terminated(row.key.clone()), id), &());
    shares::begin(ctx, bucket, &row.key, row.file_id.is_empty())
}

pub(super) fn unindex(ctx: &mut Ctx<'_>, id: CredentialId, row: &v1::LinkRow) -> Result<(), RowError> {
    ctx.delete::<LinksByKey>(&(bucket_of(row)?, Terminated(row.key.clone()), id));
    Ok(())
}

/// Refused if the bucket has as many links as one command can move. Those that give nothing any more go only then.
pub(crate) fn check_limit(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), Fault> {
    if rows::scan::<LinksByKey>(ctx.kv(), &bucket, None, MAX_BUCKET_LINKS)?.len() < MAX_BUCKET_LINKS {
        return Ok(());
    }
    let mut is_full = true;
    for (id, row) in below(ctx.kv(), bucket, "")? {
        let has_lapsed = !row.file_id.is_empty() && links::has_lapsed(ctx.kv(), bucket, &row)?;
        if has_lapsed || links::is_used_up(&row) || links::can_go(ctx, maker(&row)?, &row)? {
            links::delete(ctx, maker(&row)?, id)?;
            is_full = false;
        }
    }
    if is_full {
        let message = format!("the bucket has {MAX_BUCKET_LINKS} links: who manages it can remove some");
        return refuse(ErrorCode::LimitExceeded, message);
    }
    Ok(())
}

/// The bound links that give the file with this name now. Ask before the file is renamed: the others stay behind.
pub(crate) fn of_file(
    ctx: &Ctx<'_>,
    (id, bucket): (BucketId, &v1::BucketRow),
    key: &str,
) -> Result<Vec<Link>, RowError> {
    let mut live = Vec::new();
    if bucket.has_bound_shares {
        for (link, row) in at(ctx.kv(), id, key)? {
            if !row.file_id.is_empty() && !links::has_lapsed(ctx.kv(), id, &row)? {
                live.push((link, row));
            }
        }
    }
    Ok(live)
}

/// The file of these links has been renamed.
pub(crate) fn file_renamed(
    ctx: &mut Ctx<'_>,
    (id, bucket): (BucketId, &v1::BucketRow),
    c: &v1::RenameFile,
    found: Vec<Link>,
) -> Result<(), RowError> {
    for (link, row) in found {
        if saves::begins(c) {
            saves::suspend(ctx, link, row);
        } else {
            let follows = may_follow(ctx.before, id, (&c.from, &c.to), &row, ctx.caller)?;
            follow_or_end(ctx, (id, bucket), (link, row), &c.to, c.keep_links && follows)?;
        }
    }
    Ok(())
}

/// Whether the link of the file `from` may follow it to `to`. `kv` is the state before the rename.
///
/// A link gives whatever its name gets, so a restore or an Undo would hand it the file that had the name. So the name must have no
/// history, unless this very file has left it last.
pub(crate) fn may_follow(
    kv: &dyn KvRead,
    bucket: BucketId,
    (from, to): (&str, &str),
    link: &v1::LinkRow,
    caller: PrincipalId,
) -> Result<bool, RowError> {
    let head = |key: &str| rows::get::<Heads>(kv, &(bucket, Tail(key.to_owned())));
    let Some(target) = head(to)? else { return Ok(true) };
    if features::level(kv)? < RELEASE_0_12 {
        return Ok(target.moved || maker(link)? == caller);
    }
    Ok(target.moved && head(from)?.is_some_and(|source| source.serial() == target.serial()))
}

/// A link follows only to where the caller may read. Otherwise a writer could make it give what is later put under a name that
/// is closed to them. Whether its maker has access there is decided when the command ends (`lost_access.rs`).
pub(super) fn follow_or_end(
    ctx: &mut Ctx<'_>,
    (id, bucket): (BucketId, &v1::BucketRow),
    (link, row): Link,
    to: &str,
    keep_links: bool,
) -> Result<(), RowError> {
    let mut follows = keep_links && (!row.file_id.is_empty() || forms::folder(to).is_ok());
    for called in link_makers::passed_on(&row).iter().copied().chain([S3Action::GetObject]) {
        follows =
            follows && ctx.authorize(AccessRequest::Target(Target::file(bucket, to), called))?.is_allowed();
    }
    if !follows {
        return ended_shares::end_link(ctx, bucket, link, &row);
    }
    unindex(ctx, link, &row)?;
    let row = attach(ctx, id, v1::LinkRow { key: to.to_owned(), ..row })?;
    ctx.put::<Links>(&link, &row);
    index(ctx, link, &row)
}

/// The link for what its key has now, and for nothing older.
pub(super) fn attach(ctx: &Ctx<'_>, bucket: BucketId, mut row: v1::LinkRow) -> Result<v1::LinkRow, RowError> {
    if !row.file_id.is_empty()
        && let Some(head) = versions::head(ctx, bucket, &row.key)?
    {
        (row.file_id, row.version) = (head.file_id, head.version);
    }
    Ok(v1::LinkRow { position: ctx.position, save_version: 0, ..row })
}

/// Deletes the links of a bucket that goes.
pub(crate) fn drop_bucket(ctx: &mut Ctx<'_>, bucket: BucketId) -> Result<(), RowError> {
    for (id, row) in below(ctx.kv(), bucket, "")? {
        links::delete(ctx, maker(&row)?, id)?;
    }
    Ok(())
}
