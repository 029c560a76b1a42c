//! Who will be able to read what visitors send through an upload link. Both its maker and its visitors are told.
//!
//! Links of release 0.10 have no index, and are not found. Nor is what a policy allows to users, or only under a condition.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::UploadReaders;
use dfs_types::{Action, Actions, BucketId, CredentialId, DfsError, ErrorCode};

use super::links::link_has_ended;
use super::public_files::ANY_NAME;
use crate::authz::{
    ALL_USERS, AccessRequest, EVERYONE, Rules, S3Action, Target, Viewer, authorize, policies,
};
use crate::kv::KvRead;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::permissions::Permissions;
use crate::rows::{self, Tail};
use crate::rules::bound_links;

/// Each costs one evaluation of the policy, whenever an upload link is opened.
const MAX_PROBES: usize = 16;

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

/// Whether an anonymous caller could read a new file there: of any name, or of one that the policy singles out, as by `*.pdf`.
fn is_public(kv: &dyn KvRead, bucket: &v1::BucketRow, folder: &str) -> Result<bool, DfsError> {
    let Some(rules) = Rules::of(kv, bucket)? else { return Ok(false) };
    let anonymous = match Viewer::load(kv, EVERYONE, CredentialId(EVERYONE.0)) {
        // An administrator has forbidden anonymous access.
        Err(error) if error.code == ErrorCode::PermissionDenied => return Ok(false),
        anonymous => anonymous?,
    };
    let any = ANY_NAME.to_string();
    let statements = rules.0.policy.iter().flat_map(|policy| &policy.statements);
    let patterns = statements.filter(|one| policies::is_public(one)).flat_map(|one| &one.resources);
    let mut names: BTreeSet<String> =
        patterns.filter_map(|pattern| Some(pattern.rsplit_once('/')?.1.replace('*', &any))).collect();
    names.insert(any);
    for name in names.iter().take(MAX_PROBES) {
        let key = format!("{folder}{name}");
        let reads = AccessRequest::Target(Target::file(bucket, &key), S3Action::GetObject);
        if authorize(kv, &anonymous, reads)?.is_allowed() {
            return Ok(true);
        }
    }
    Ok(false)
}
