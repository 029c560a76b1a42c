//! Lets a read that has begun go on after its version was replaced, deleted or renamed.
//!
//! The claims come from a read token, whose MAC the caller has verified. They stand in for the name that the version had, and
//! for the fact that it was current. Everything else is decided again, so a revocation ends the read.

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId};

use super::lookup::is_behind_horizon;
use super::{AccessRequest, Authorized, S3Action, ScopeRequest, Target, Viewer, authorize, denied};
use crate::kv::KvRead;
use crate::query::{FileFacts, FileView, file_view, system};
use crate::rows;
use crate::rows::feed::FeedEntries;
use crate::rows::files::Files;
use crate::rows::manifests::Manifests;
use crate::rules::feed::renames;

/// Few, because the entry of a folder's rename can have 2,048 changes.
const ENTRIES_PER_SCAN: usize = 64;
/// Bounds the search for a rename to a million changes of the bucket between two calls of one read.
const MAX_SCANS: usize = 16_384;

/// Whether the version still has the file id and the number that the claims name.
pub fn is_in_place(kv: &dyn KvRead, claims: &v1::ReadClaims) -> Result<bool, DfsError> {
    let row = system::version(kv, FileId::from_slice(&claims.file_id)?, claims.version)?;
    Ok(row.is_some_and(|row| row.manifest_id == claims.manifest_id))
}

/// Finds a version that renames onto taken names have made a version of another file. Only the change feed links the two.
/// Errors: `not_found`.
pub fn follow_renames(kv: &dyn KvRead, mut claims: v1::ReadClaims) -> Result<v1::ReadClaims, DfsError> {
    if !rows::exists::<Manifests>(kv, &dfs_types::UploadId::from_slice(&claims.manifest_id)?)? {
        return Err(gone(&claims));
    }
    let bucket = BucketId::from_slice(&claims.bucket_id)?;
    for _ in 0..MAX_SCANS {
        let entries =
            rows::scan::<FeedEntries>(kv, &bucket, Some(&(bucket, claims.position)), ENTRIES_PER_SCAN)?;
        if entries.is_empty() {
            break;
        }
        for ((_, position), entry) in entries {
            claims.position = position;
            if let Some((_, to)) = renames(&entry).find(|(from, _)| from.file_id == claims.file_id) {
                (claims.file_id, claims.version) = (to.file_id.clone(), to.version);
                if is_in_place(kv, &claims)? {
                    return Ok(claims);
                }
            }
        }
    }
    Err(gone(&claims))
}

/// The version of a read, under the name with which the read began: the caller may not be meant to learn its new one. Errors:
/// `not_found`, `permission_denied`.
pub fn find_begun(
    kv: &dyn KvRead,
    viewer: &Viewer,
    claims: &v1::ReadClaims,
) -> Result<Authorized<FileView>, DfsError> {
    let (bucket_id, file_id) =
        (BucketId::from_slice(&claims.bucket_id)?, FileId::from_slice(&claims.file_id)?);
    let bucket = system::bucket_by_id(kv, bucket_id)?.ok_or_else(|| gone(claims))?;
    let file =
        rows::get::<Files>(kv, &file_id)?.filter(|file| !file.purged && file.bucket_id == claims.bucket_id);
    let file = file.ok_or_else(|| gone(claims))?;
    let head = system::head(kv, bucket_id, &file.key)?.filter(|head| head.file_id == claims.file_id);
    let facts = FileFacts { key: claims.key.clone(), ..FileFacts::from(file) };
    let found = file_view(kv, bucket, file_id, facts, head, Some(claims.version))?;
    let Some(row) = found.row.as_ref().filter(|row| row.manifest_id == claims.manifest_id) else {
        return Err(gone(claims));
    };

    let viewer = viewer.in_begun_read();
    let require = |request: AccessRequest<'_>| {
        authorize(kv, &viewer, request)?
            .or_hidden(|| denied("the access to this file was revoked during the read"))
    };
    let target = Target { version: Some(row), ..Target::file(&found.bucket, &claims.key) };
    let proof = require(AccessRequest::Target(target, S3Action::GetObject))?;
    require(AccessRequest::Scope(ScopeRequest::Version(file_id, claims.version)))?;
    if !claims.was_current {
        require(AccessRequest::Target(target, S3Action::GetObjectVersion))?;
        if is_behind_horizon(kv, &viewer, target, &found, S3Action::GetObject)? {
            return Err(gone(claims));
        }
    }
    Ok(proof.of(found))
}

fn gone(claims: &v1::ReadClaims) -> DfsError {
    let message = format!(
        "the version of {:?} that is being read is gone: it was purged, or was replaced or deleted and the bucket does not \
         keep it",
        claims.key
    );
    DfsError::new(ErrorCode::NotFound, message)
}
