//! What a bucket with versioning does with versions that are replaced or deleted. S3, REST and `dfsctl` all get this rule.
//!
//! - **Off**: they are kept for the bucket's keep time (`versions.rs`), and S3 does not show them. This is how every bucket
//!   begins.
//! - **On**: each version has an id of its own, and becomes a past version when it is replaced. It stays until somebody
//!   deletes it by this id. A delete marker is a version too, without content. So a later write does not hide it.
//! - **Suspended**: versions with an id of their own still become past versions. Others have none, and S3 calls them `null`.
//!   A file has at most one of these, because a write replaces it. What is replaced is kept for the keep time, as in a
//!   bucket without versioning.
//!
//! So a file has up to three kinds of versions: the current one, past ones, and those that are kept for a while. Past
//! versions count for the quota, like the current one.

use dfs_proto::v1;
use dfs_proto::v1::Versioning;
use dfs_types::{BucketId, ErrorCode, FileId, NULL_VERSION};

use super::features::{RELEASE_0_12, needs_0_5};
use super::usage::{self, Content, Part};
use super::versions::{drop_version, file_of, head_for, retire, unused_id};
use super::{lower, published, shared_bytes, trash, version_times, versions};
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::past::PastVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError, Tail};

/// Whether S3 shows versions of this bucket.
pub fn has_versions(bucket: &v1::BucketRow) -> bool {
    matches!(bucket.versioning(), Versioning::On | Versioning::Suspended)
}

/// Whether what is written now gets an id of its own.
pub(crate) fn gives_ids(bucket: &v1::BucketRow) -> bool {
    bucket.versioning() == Versioning::On
}

/// Changes the versioning of a bucket.
pub(crate) fn set(
    ctx: &Ctx<'_>,
    id: BucketId,
    bucket: &mut v1::BucketRow,
    versioning: Versioning,
) -> Result<(), Fault> {
    if versioning == Versioning::Unspecified {
        return Ok(());
    }
    needs_0_5(ctx)?;
    let turns_off = versioning == Versioning::Off && has_versions(bucket);
    if turns_off && rows::first::<Heads>(ctx.kv(), &id)?.is_some() {
        let message = "the versioning of a bucket with files can be suspended, but not turned off";
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    if versioning != Versioning::On && bucket.object_lock.is_some() {
        return refuse(ErrorCode::FailedPrecondition, "the versioning of a bucket with object lock stays on");
    }
    bucket.versioning = versioning.into();
    Ok(())
}

/// What a name had is replaced by the version that this command has just written.
pub(crate) fn replace(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    file_id: FileId,
    old: &v1::HeadRow,
) -> Result<(), RowError> {
    trash::note_replaced(ctx, bucket_id, file_id, old)?;
    if !old.deleted || old.marker {
        version_times::replace(ctx, file_id, old.version)?;
    }
    if !has_versions(bucket) {
        return match old.deleted {
            true => Ok(()),
            false => retire(ctx, bucket_id, file_id, old.version, bucket.keep_ms),
        };
    }
    if !old.deleted || old.marker {
        if gives_ids(bucket) || old.own_id {
            make_past(ctx, file_id, old.version)?;
        } else {
            discard(ctx, bucket_id, bucket, file_id, old.version)?;
        }
    }
    if gives_ids(bucket) {
        return Ok(());
    }
    // The new version is the one that S3 calls `null`, so no other one can be it.
    match ctx.must_get::<Files>(&file_id)?.null_version {
        NULL_VERSION => Ok(()),
        other => {
            take_from_past(ctx, file_id, other)?;
            discard(ctx, bucket_id, bucket, file_id, other)
        }
    }
}

/// A version without an id of its own was replaced. Its content can be had back for a while.
fn discard(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    file_id: FileId,
    version: u64,
) -> Result<(), RowError> {
    let is_marker = ctx.must_get::<Versions>(&(file_id, Newest(version)))?.marker;
    retire(ctx, bucket_id, file_id, version, if is_marker { 0 } else { bucket.keep_ms })
}

fn make_past(ctx: &mut Ctx<'_>, file_id: FileId, version: u64) -> Result<(), RowError> {
    let key = (file_id, Newest(version));
    let mut row = ctx.must_get::<Versions>(&key)?;
    row.past_since = Some(ctx.now());
    ctx.put::<Versions>(&key, &row);
    ctx.put::<PastVersions>(&key, &());
    if !row.own_id {
        let mut file = ctx.must_get::<Files>(&file_id)?;
        file.null_version = version;
        ctx.put::<Files>(&file_id, &file);
    }
    Ok(())
}

/// A past version is current again, or about to go.
fn take_from_past(ctx: &mut Ctx<'_>, file_id: FileId, version: u64) -> Result<v1::VersionRow, RowError> {
    let key = (file_id, Newest(version));
    let mut row = ctx.must_get::<Versions>(&key)?;
    row.past_since = None;
    ctx.put::<Versions>(&key, &row);
    ctx.delete::<PastVersions>(&key);
    let mut file = ctx.must_get::<Files>(&file_id)?;
    if file.null_version == version {
        file.null_version = NULL_VERSION;
        ctx.put::<Files>(&file_id, &file);
    }
    Ok(row)
}

/// Deletes what a name has now, and leaves a delete marker. In a bucket with versioning this is a version itself, and also a
/// name without a file gets one. Returns the file.
pub(crate) fn delete(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    key: &str,
    head: Option<&v1::HeadRow>,
) -> Result<FileId, Fault> {
    delete_with_origin(ctx, bucket_id, bucket, key, head, None)
}

/// The same for a delete marker that may be imported.
pub(crate) fn delete_with_origin(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    bucket: &v1::BucketRow,
    key: &str,
    head: Option<&v1::HeadRow>,
    origin: Option<v1::Origin>,
) -> Result<FileId, Fault> {
    if let Some(head) = head.filter(|_| !has_versions(bucket)) {
        let file_id = file_of(head)?;
        versions::mark(ctx, bucket_id, key, head);
        version_times::replace(ctx, file_id, head.version)?;
        retire(ctx, bucket_id, file_id, head.version, bucket.keep_ms)?;
        return Ok(file_id);
    }
    let (file_id, mut file) = match head {
        Some(head) => {
            let file_id = file_of(head)?;
            (file_id, ctx.must_get::<Files>(&file_id)?)
        }
        None => {
            let file = v1::FileRow {
                bucket_id: bucket_id.to_vec().into(),
                key: key.to_owned(),
                created_unix_ms: ctx.unix_ms,
                ..Default::default()
            };
            (unused_id(ctx.position), file)
        }
    };
    let row = v1::VersionRow {
        marker: true,
        // It deletes nothing, so it puts nothing into the trash.
        moved: head.is_some_and(|head| head.moved) && ctx.feature_level()? >= RELEASE_0_12,
        origin,
        own_id: gives_ids(bucket),
        owner: ctx.caller.to_vec().into(),
        unix_ms: ctx.unix_ms,
        written_ms: versions::written_ms(ctx)?,
        serial: head.map_or(0, |head| head.serial),
        born_unix_ms: head.map_or(0, |head| head.born_unix_ms),
        ..Default::default()
    };
    let version = ctx.position;
    file.versions += 1;
    ctx.put::<Files>(&file_id, &file);
    ctx.put::<Versions>(&(file_id, Newest(version)), &row);
    ctx.put::<Heads>(&(bucket_id, Tail(key.to_owned())), &head_for(file_id, &file, version, &row));
    ctx.count().versions += 1;
    usage::add(ctx, Part::Stored, &Content::of(bucket_id, file_id, version, &row))?;
    if let Some(head) = head {
        if !head.deleted {
            lower(&mut ctx.count().files, 1);
            usage::allow_delete_marker(ctx);
        }
        replace(ctx, bucket_id, bucket, file_id, head)?;
    }
    Ok(file_id)
}

/// The number of a version that a command names. S3 names one of them `null`.
pub(crate) fn number(ctx: &Ctx<'_>, head: &v1::HeadRow, version: u64) -> Result<u64, RowError> {
    if version != NULL_VERSION {
        return Ok(version);
    }
    let is_current = !head.own_id && (!head.deleted || head.marker);
    Ok(if is_current { head.version } else { ctx.must_get::<Files>(&file_of(head)?)?.null_version })
}

/// Deletes one version for good, in a bucket with versioning. If it was the current one, the newest past version is current
/// again. Versions that are only kept for a while do not come back by themselves.
pub(crate) fn drop_one(
    ctx: &mut Ctx<'_>,
    bucket_id: BucketId,
    key: &str,
    head: &v1::HeadRow,
    version: u64,
) -> Result<(), RowError> {
    if head.version == version && (!head.deleted || head.marker) {
        uncover(ctx, bucket_id, key, head)?;
    }
    // If nothing is left, the file and its name go too.
    drop_version(ctx, file_of(head)?, version)
}

/// The same for a version with content, current or past, which stays in the trash. Feature level 13.
///
/// No other version in the trash has an id of its own, so that tells S3 and links to take it for gone (`authz/horizon.rs`).
pub(crate) fn trash_one(
    ctx: &mut Ctx<'_>,
    (bucket_id, key): (BucketId, &str),
    head: &v1::HeadRow,
    version: u64,
    keep_ms: u64,
) -> Result<(), RowError> {
    let file_id = file_of(head)?;
    if head.version == version {
        version_times::replace(ctx, file_id, version)?;
        uncover(ctx, bucket_id, key, head)?;
    } else {
        take_from_past(ctx, file_id, version)?;
    }
    let row = ctx.must_get::<Versions>(&(file_id, Newest(version)))?;
    if row.published {
        published::drop_version(ctx, file_id, version)?;
    }
    ctx.put::<Versions>(&(file_id, Newest(version)), &v1::VersionRow { own_id: true, ..row });
    retire(ctx, bucket_id, file_id, version, keep_ms)
}

/// The current version is about to go, and the name gets its newest past version, if it has one.
fn uncover(ctx: &mut Ctx<'_>, bucket_id: BucketId, key: &str, head: &v1::HeadRow) -> Result<(), RowError> {
    let file_id = file_of(head)?;
    let name = (bucket_id, Tail(key.to_owned()));
    let next = match rows::first::<PastVersions>(ctx.kv(), &file_id)? {
        Some(((_, Newest(past)), ())) => {
            // It keeps its time, as in S3.
            let mut row = take_from_past(ctx, file_id, past)?;
            version_times::revive(ctx, file_id, &mut row)?;
            let file = ctx.must_get::<Files>(&file_id)?;
            shared_bytes::unshare(ctx, &file, (file_id, Newest(past)), &mut row, u64::MAX)?;
            ctx.put::<Versions>(&(file_id, Newest(past)), &row);
            head_for(file_id, &file, past, &row)
        }
        None => versions::delete_marker(ctx, head),
    };
    if head.deleted && !next.deleted {
        published::keep_stopped(ctx, file_id)?;
    }
    let count = ctx.count();
    match (head.deleted, next.deleted) {
        (true, false) => count.files += 1,
        (false, true) => lower(&mut count.files, 1),
        _ => {}
    }
    ctx.put::<Heads>(&name, &next);
    Ok(())
}
