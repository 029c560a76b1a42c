//! Finds uploads, and ends them.
//!
//! A multipart upload is an upload that takes parts, and each of its parts is an upload too. So what holds for uploads
//! holds for them: who may see them, how their chunks are referenced, and what they count for a quota. Both stay until
//! somebody completes or aborts the whole, however long that takes.

use dfs_proto::v1;
use dfs_types::{BucketId, ErrorCode, PrincipalId, UploadId};

use super::{buckets, lower, usage, versions};
use crate::authz::Action;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::buckets::Buckets;
use crate::rows::parts::{Multiparts, Parts, listed_as};
use crate::rows::uploads::{UploadTombstones, Uploads, UploadsByActivity};
use crate::rows::{self, RowError};
use crate::rules::features::RELEASE_0_3;

/// The time of the last page of an upload that does not expire.
pub(crate) const NEVER_IDLE: u64 = u64::MAX;

/// The row of an upload that begins, without what depends on the feature level.
pub(crate) fn opened(c: &v1::BeginUpload, owner: PrincipalId, unix_ms: u64) -> v1::UploadRow {
    v1::UploadRow {
        state: v1::UploadState::Open.into(),
        bucket_id: c.bucket_id.clone(),
        key: c.key.clone(),
        file_id: c.file_id.clone(),
        realm_id: c.realm_id.clone(),
        realm: c.realm,
        wrapped_realm_secret: c.wrapped_realm_secret.clone(),
        wrapped_version_key: c.wrapped_version_key.clone(),
        policy: c.policy,
        size: c.size,
        owner: owner.to_vec().into(),
        created_unix_ms: unix_ms,
        copies: c.policy.unwrap_or_default().target,
        ..Default::default()
    }
}

/// The caller's upload, if it is open or committed, and if the caller may still write in its bucket. For all others it
/// does not exist, and neither does one that has become a part: it takes no more pages and no commit. Release 0.2 does
/// not look at the bucket here, and applies the same log below feature level 3.
///
/// Multipart uploads do not expire, so a user who manages the bucket finds those of others too, and can end them.
pub(crate) fn find(ctx: &Ctx<'_>, id: &[u8]) -> Result<(UploadId, v1::UploadRow), Fault> {
    let id = UploadId::from_slice(id)?;
    match ctx.get::<Uploads>(&id)? {
        Some(row)
            if row.state() != v1::UploadState::Ended
                && row.part == 0
                && (row.owner.as_ref() == ctx.caller.as_bytes() || ctx.is_admin() || manages(ctx, &row)?) =>
        {
            if ctx.feature_level()? >= RELEASE_0_3
                && let Some(bucket) = ctx.get::<Buckets>(&BucketId::from_slice(&row.bucket_id)?)?
                && !buckets::may_go_on(ctx, &bucket, &row)?
            {
                return missing();
            }
            Ok((id, row))
        }
        _ => missing(),
    }
}

/// Whether this is a multipart upload in a bucket that the caller manages.
fn manages(ctx: &Ctx<'_>, upload: &v1::UploadRow) -> Result<bool, Fault> {
    if !upload.multipart {
        return Ok(false);
    }
    match ctx.get::<Buckets>(&BucketId::from_slice(&upload.bucket_id)?)? {
        Some(bucket) => Ok(ctx.has_permission(&bucket, Action::Manage)?),
        None => Ok(false),
    }
}

fn missing<T>() -> Result<T, Fault> {
    refuse(ErrorCode::UploadNotFound, "there is no such upload: it never began, expired or was ended")
}

/// Ends an open upload without a file. The dropping queue releases its references.
pub(crate) fn end(ctx: &mut Ctx<'_>, id: UploadId, row: &v1::UploadRow) -> Result<(), Fault> {
    if row.chunks > 0 {
        let dropping = v1::DroppingRow {
            kind: v1::DroppingKind::Manifest.into(),
            id: id.to_vec().into(),
            realm_id: row.realm_id.clone(),
            target: crate::policy::reference_target(row.policy),
            ..Default::default()
        };
        versions::queue(ctx, dropping);
    }
    bury(ctx, id, row, v1::UploadState::Ended, None)
}

/// Ends the upload of a part. The caller deletes or replaces the part's row.
pub(crate) fn end_part(ctx: &mut Ctx<'_>, part: &v1::PartRow) -> Result<(), Fault> {
    let id = UploadId::from_slice(&part.upload_id)?;
    let row = ctx.must_get::<Uploads>(&id)?;
    end(ctx, id, &row)
}

/// A multipart upload is over. It can have many parts, so the dropping queue ends them in steps.
fn leave_parts(ctx: &mut Ctx<'_>, id: UploadId, row: &v1::UploadRow) -> Result<(), Fault> {
    let bucket = BucketId::from_slice(&row.bucket_id)?;
    ctx.delete::<Multiparts>(&(bucket, listed_as(&row.key, id)));
    if rows::first::<Parts>(ctx.kv(), &id)?.is_some() {
        let kind = v1::DroppingKind::Parts.into();
        versions::queue(ctx, v1::DroppingRow { kind, id: id.to_vec().into(), ..Default::default() });
    }
    Ok(())
}

/// Ends an upload. What is needed to answer repeated calls stays in its row for a while.
pub(crate) fn bury(
    ctx: &mut Ctx<'_>,
    id: UploadId,
    row: &v1::UploadRow,
    state: v1::UploadState,
    result: Option<v1::CommandResult>,
) -> Result<(), Fault> {
    usage::end_upload(ctx, BucketId::from_slice(&row.bucket_id)?, row)?;
    if row.multipart {
        leave_parts(ctx, id, row)?;
    }
    let tombstone = v1::UploadRow {
        state: state.into(),
        bucket_id: row.bucket_id.clone(),
        file_id: row.file_id.clone(),
        owner: row.owner.clone(),
        created_unix_ms: row.created_unix_ms,
        result,
        parts_hash: row.parts_hash.clone(),
        metadata_hash: row.metadata_hash.clone(),
        ..Default::default()
    };
    let tombstone = match row.chunk_list_hash.clone() {
        hash if hash.is_empty() => tombstone,
        chunk_list_hash => {
            v1::UploadRow { chunk_list_hash, chunks: row.chunks, bytes: row.bytes, ..tombstone }
        }
    };
    ctx.put::<Uploads>(&id, &tombstone);
    ctx.delete::<UploadsByActivity>(&(row.active_ms, id));
    let position = ctx.position;
    ctx.put::<UploadTombstones>(&(position, id), &());
    lower(&mut ctx.count().uploads, 1);
    Ok(())
}

/// Deletes up to `most` rows of ended uploads that the epoch floor has passed.
pub(crate) fn forget_tombstones(ctx: &mut Ctx<'_>, most: usize) -> Result<u64, RowError> {
    let mut forgotten = 0;
    for ((position, id), ()) in rows::scan::<UploadTombstones>(ctx.kv(), &(), None, most)? {
        if position >= ctx.clock.epoch_floor {
            break;
        }
        ctx.delete::<UploadTombstones>(&(position, id));
        ctx.delete::<Uploads>(&id);
        forgotten += 1;
    }
    Ok(forgotten)
}
