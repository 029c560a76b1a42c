//! A bucket that is deleted with files in its trash can be restored until the last of them is dropped. Feature level 13.
//!
//! Its row moves to `DeletedBuckets`, where no request for files, links or settings looks. Its files and its usage stay as they
//! are, so they expire, and count for its owner, like any trash.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};

use super::features::RELEASE_0_3;
use super::{usage, versions, wrapped_keys};
use crate::authz::Viewer;
use crate::kv::KvRead;
use crate::ops::ctx::{Ctx, Fault, refuse};
use crate::rows::buckets::{Buckets, DeletedBuckets};
use crate::rows::heads::Heads;
use crate::rows::master_key::{DeletedKeys, MasterKeys};
use crate::rows::meta::Field;
use crate::rows::parts::Multiparts;
use crate::rows::published::PublicationsByKey;
use crate::rows::{self, RowError};

/// Whether the caller may see, restore and purge this bucket once it is deleted. No grant, policy or S3 key allows that.
pub(crate) fn is_in_charge(viewer: &Viewer, bucket: &v1::BucketRow) -> bool {
    viewer.acts_as(&bucket.owner)
        && !viewer.is_restricted()
        && viewer.credential_kind() != v1::CredentialKind::S3Key
}

/// The deleted bucket that a command names. For other callers it does not exist.
pub(crate) fn find(ctx: &Ctx<'_>, id: &[u8], name: &str) -> Result<(BucketId, v1::BucketRow), Fault> {
    let id = BucketId::from_slice(id)?;
    let is_meant = |row: &v1::BucketRow| {
        row.name == name && ctx.viewer().is_some_and(|viewer| is_in_charge(viewer, row))
    };
    if let Some(bucket) = ctx.get::<DeletedBuckets>(&id)?.filter(is_meant) {
        return Ok((id, bucket));
    }
    if ctx.get::<Buckets>(&id)?.filter(is_meant).is_some() {
        return refuse(ErrorCode::FailedPrecondition, format!("bucket {name:?} is not deleted"));
    }
    refuse(ErrorCode::BucketNotFound, format!("there is no deleted bucket {name:?} with this id"))
}

/// Destroys the key of a bucket whose row is deleted, and queues what is left of its trash.
pub(crate) fn destroy(ctx: &mut Ctx<'_>, id: BucketId, bucket: &v1::BucketRow) -> Result<(), Fault> {
    if rows::first::<Heads>(ctx.kv(), &id)?.is_some() {
        let kind = v1::DroppingKind::Trash.into();
        versions::queue(ctx, v1::DroppingRow { kind, id: id.to_vec().into(), ..Default::default() });
    }
    if ctx.feature_level()? >= RELEASE_0_3 {
        usage::drop_bucket(ctx, id, PrincipalId::from_slice(&bucket.owner)?)?;
        // The bucket's key went with its row. The members' logs and older files still have it for a while.
        let position = ctx.position;
        ctx.put::<DeletedKeys>(&Field, &v1::DeletedKeysRow { position });
    }
    Ok(())
}

/// Ends the deleted buckets whose last version this command has dropped. A counter alone destroys no key.
pub(crate) fn settle(ctx: &mut Ctx<'_>) -> Result<(), Fault> {
    for id in usage::emptied_trashes(ctx) {
        if let Some(bucket) = ctx.get::<DeletedBuckets>(&id)?
            && rows::first::<Heads>(ctx.kv(), &id)?.is_none()
        {
            ctx.delete::<DeletedBuckets>(&id);
            destroy(ctx, id, &bucket)?;
        }
    }
    Ok(())
}

/// Whether the dropping queue has publications or multipart uploads to end, if this bucket is deleted.
pub(crate) fn has_leftovers(kv: &dyn KvRead, id: BucketId) -> Result<bool, RowError> {
    Ok(rows::first::<PublicationsByKey>(kv, &id)?.is_some() || rows::first::<Multiparts>(kv, &id)?.is_some())
}

/// Makes a restore wait for background work: the bucket must not return with its publications, nor take a key of an older
/// generation to rows that a rotation has passed. The error is not stored as the request's result, so the call is run again.
pub(crate) fn permit(kv: &dyn KvRead, kind: &Kind) -> Result<(), Fault> {
    let Kind::RestoreBucket(c) = kind else { return Ok(()) };
    let id = BucketId::from_slice(&c.bucket_id)?;
    let Some(bucket) = rows::get::<DeletedBuckets>(kv, &id)? else { return Ok(()) };
    let is_old_key = rows::get::<MasterKeys>(kv, &Field)?.is_some_and(|rotation| {
        rotation.done_position == 0
            && wrapped_keys::generation(&bucket.wrapped_kek) != Some(rotation.generation)
    });
    let why = if is_old_key {
        "the master key is being rotated"
    } else if has_leftovers(kv, id)? {
        "the publications and multipart uploads of the deleted bucket are being ended"
    } else {
        return Ok(());
    };
    Err(DfsError::new(ErrorCode::Unavailable, format!("{why}: try again in a moment")).into())
}
