//! Share links, for those who have them and for those who made them.

use dfs_proto::v1;
use dfs_types::limits::{MAX_LINKS, MAX_LIST_ENTRIES, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{BucketId, CredentialId, DfsError, PrincipalId};

use super::files::head;
use crate::authz::given::Given;
use crate::authz::lookup::bucket_for_key;
use crate::authz::{AccessRequest, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rows;
use crate::rows::links::{Links, LinksByOwner};
use crate::rows::versions::{Newest, Versions};
use crate::rules::forms;
use crate::rules::links::is_used_up;
use crate::rules::versions::file_of;

pub fn link(kv: &dyn KvRead, id: CredentialId) -> Result<Option<v1::LinkRow>, DfsError> {
    Ok(rows::get::<Links>(kv, &id)?)
}

/// The links that a user has made.
pub fn links_of(kv: &dyn KvRead, owner: PrincipalId) -> Result<Vec<(CredentialId, v1::LinkRow)>, DfsError> {
    let page = rows::scan::<LinksByOwner>(kv, &owner, None, MAX_LINKS)?;
    page.into_iter().map(|((_, id), ())| Ok((id, rows::must_get::<Links>(kv, &id)?))).collect()
}

#[derive(Debug)]
pub struct FolderLinkPage {
    pub links: Vec<(CredentialId, v1::LinkRow)>,
    /// The `after` of the next page. None: this is the last one.
    pub next: Option<CredentialId>,
}

/// The links of all users to this folder and to those below it. The viewer must be allowed to list it and to delete
/// there. Links have no index by bucket, so the pages together walk all links of the cluster.
pub fn folder_links(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &str,
    folder: &str,
    after: Option<CredentialId>,
) -> Result<FolderLinkPage, DfsError> {
    forms::folder(folder)?;
    bucket_for_key(kv, viewer, bucket, folder, S3Action::ListBucket)?;
    let bucket = bucket_for_key(kv, viewer, bucket, folder, S3Action::DeleteObject)?;
    let most = MAX_LIST_ROWS_EXAMINED as usize;
    let mut links = Vec::new();
    for (examined, (id, row)) in (1..).zip(rows::scan::<Links>(kv, &(), after.as_ref(), most)?) {
        if row.bucket_id == bucket.bucket_id && row.file_id.is_empty() && row.key.starts_with(folder) {
            links.push((id, row));
        }
        if examined == most || links.len() == MAX_LIST_ENTRIES as usize {
            return Ok(FolderLinkPage { links, next: Some(id) });
        }
    }
    Ok(FolderLinkPage { links, next: None })
}

/// Whether a link has ended. A link that has not ended may still give nothing, because its maker may not read the file any more.
pub fn link_has_ended(kv: &dyn KvRead, id: CredentialId, row: &v1::LinkRow) -> Result<bool, DfsError> {
    let given = Given::load(kv, PrincipalId::from_slice(&row.principal_id)?, id)?;
    let file = head(kv, BucketId::from_slice(&row.bucket_id)?, &row.key)?.filter(|_| !row.file_id.is_empty());
    Ok(given.is_none() || is_used_up(row) || file.is_some_and(|file| file.deleted))
}

/// Whether a link gives anything now: its maker must still be allowed to read what was shared. `viewer` is the caller who has
/// shown the link.
pub fn link_gives(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    row: &v1::LinkRow,
) -> Result<bool, DfsError> {
    let target = Target::file(bucket, &row.key);
    if row.file_id.is_empty() {
        return Ok(authorize(kv, viewer, AccessRequest::Target(target, S3Action::ListBucket))?.is_allowed());
    }
    let head = head(kv, BucketId::from_slice(&row.bucket_id)?, &row.key)?;
    let Some(head) = head.filter(|head| !head.deleted) else { return Ok(false) };
    let version = rows::must_get::<Versions>(kv, &(file_of(&head)?, Newest(head.version)))?;
    let target = Target { version: Some(&version), ..target };
    Ok(authorize(kv, viewer, AccessRequest::Target(target, S3Action::GetObject))?.is_allowed())
}
