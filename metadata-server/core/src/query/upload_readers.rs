//! Who will be able to read what visitors send through an upload link. Both its maker and its visitors are told.
//!
//! Links of release 0.10 have no index, and are not found. Nor is what a policy allows to single users.

use dfs_proto::v1;
use dfs_proto::v1::UploadReaders;
use dfs_types::{Action, Actions, BucketId, DfsError};

use super::links::link_has_ended;
use crate::authz::explain::Explainer;
use crate::authz::{ALL_USERS, AccessRequest, EVERYONE, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::permissions::Permissions;
use crate::rows::{self, Tail};
use crate::rules::bound_links;

/// Unspecified unless `folder` is one in which the viewer may write.
pub fn upload_readers(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    folder: &str,
) -> Result<UploadReaders, DfsError> {
    let writes = AccessRequest::Target(Target::file(bucket, folder), S3Action::PutObject);
    if !(folder.is_empty() || folder.ends_with('/')) || !authorize(kv, viewer, writes)?.is_allowed() {
        return Ok(UploadReaders::Unspecified);
    }
    if bucket.publish() != v1::DagProfile::Unspecified || is_public(kv, bucket, folder)? {
        return Ok(UploadReaders::Anyone);
    }
    let id = BucketId::from_slice(&bucket.bucket_id)?;
    let folders = || [""].into_iter().chain(folder.match_indices('/').map(|(slash, _)| &folder[..=slash]));
    for above in folders() {
        let given = match above {
            "" => rows::get::<Permissions>(kv, &(id, ALL_USERS))?,
            _ => rows::get::<FolderGrants>(kv, &(id, ALL_USERS, Tail(above.to_owned())))?,
        };
        if given.is_some_and(|row| Actions::known(row.actions).has(Action::Read)) {
            return Ok(UploadReaders::AllUsers);
        }
    }
    for above in folders() {
        for (link, row) in bound_links::at(kv, id, above)? {
            if row.upload.is_none() && row.file_id.is_empty() && !link_has_ended(kv, link, &row)? {
                return Ok(UploadReaders::LinkHolders);
            }
        }
    }
    Ok(UploadReaders::ChosenUsers)
}

fn is_public(kv: &dyn KvRead, bucket: &v1::BucketRow, folder: &str) -> Result<bool, DfsError> {
    match Viewer::stand_in(kv, EVERYONE, &[])? {
        Some(anonymous) => Explainer::for_anonymous(kv, bucket)?.reads_new_file(&anonymous, folder),
        None => Ok(false),
    }
}
