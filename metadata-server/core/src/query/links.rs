//! Share links, for those who have them and for those who made them.

use dfs_proto::v1;
use dfs_proto::v1::{CredentialKind, LinkBinding};
use dfs_types::limits::{MAX_LINKS, MAX_LIST_ENTRIES, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{BucketId, CredentialId, DfsError, FileId, PrincipalId};

use super::buckets::bucket_by_id;
use super::files::head;
use super::principals::{credential, credentials_of};
use crate::authz::given::Given;
use crate::authz::lookup::{bucket_for, bucket_for_key};
use crate::authz::{AccessRequest, Action, S3Action, Target, Viewer, authorize};
use crate::kv::KvRead;
use crate::rows;
use crate::rows::files::Files;
use crate::rows::links::{LinkTombstones, Links, LinksByOwner};
use crate::rows::versions::{Newest, Versions};
use crate::rules::features::{self, RELEASE_0_9};
use crate::rules::forms;
use crate::rules::links::{bound_to, is_over, is_revoked, is_used_up, is_withdrawn, logs_in};
use crate::rules::versions::file_of;

pub fn link(kv: &dyn KvRead, id: CredentialId) -> Result<Option<v1::LinkRow>, DfsError> {
    Ok(rows::get::<Links>(kv, &id)?)
}

/// Whether a link has or had this id.
pub fn is_link(kv: &dyn KvRead, id: CredentialId) -> Result<bool, DfsError> {
    Ok(rows::exists::<Links>(kv, &id)? || rows::exists::<LinkTombstones>(kv, &id)?)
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

/// The links of all users to this folder and to those below it, and `with_files` those to the files there. The viewer must be
/// allowed to list it and to delete there, or manage the bucket.
pub fn folder_links(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &str,
    folder: &str,
    with_files: bool,
    after: Option<CredentialId>,
) -> Result<FolderLinkPage, DfsError> {
    forms::folder(folder)?;
    let bucket = bucket_for_key(kv, viewer, bucket, folder, S3Action::ListBucket)
        .and_then(|_| bucket_for_key(kv, viewer, bucket, folder, S3Action::DeleteObject))
        .or_else(|error| {
            bucket_for(kv, viewer, bucket, Action::Manage).map(|row| row.into_inner()).or(Err(error))
        })?;
    link_page(kv, viewer, with_files, after, |row| {
        Ok(row.bucket_id == bucket.bucket_id && row.key.starts_with(folder))
    })
}

/// What [`links_of`] and [`folder_links`] would tell the viewer, in all buckets.
pub fn visible_links(
    kv: &dyn KvRead,
    viewer: &Viewer,
    with_files: bool,
    after: Option<CredentialId>,
) -> Result<FolderLinkPage, DfsError> {
    link_page(kv, viewer, with_files, after, |row| {
        if !viewer.is_restricted() && viewer.acts_as(&row.principal_id) {
            return Ok(true);
        }
        let Some(bucket) = bucket_by_id(kv, BucketId::from_slice(&row.bucket_id)?)? else { return Ok(false) };
        let may =
            |called| authorize(kv, viewer, AccessRequest::Target(Target::file(&bucket, &row.key), called));
        Ok(may(S3Action::ListBucket)?.is_allowed() && may(S3Action::DeleteObject)?.is_allowed())
    })
}

/// Only bound links have an index by bucket, so the pages together walk all links of the cluster.
fn link_page(
    kv: &dyn KvRead,
    viewer: &Viewer,
    with_files: bool,
    after: Option<CredentialId>,
    is_wanted: impl Fn(&v1::LinkRow) -> Result<bool, DfsError>,
) -> Result<FolderLinkPage, DfsError> {
    let most = MAX_LIST_ROWS_EXAMINED as usize;
    let mut links = Vec::new();
    for (examined, (id, row)) in (1..).zip(rows::scan::<Links>(kv, &(), after.as_ref(), most)?) {
        if is_wanted(&row)? && (row.file_id.is_empty() || (with_files && is_listed(kv, viewer, id, &row)?)) {
            links.push((id, row));
        }
        if examined == most || links.len() == MAX_LIST_ENTRIES as usize {
            return Ok(FolderLinkPage { links, next: Some(id) });
        }
    }
    Ok(FolderLinkPage { links, next: None })
}

/// An ended link to a file could tell the name of a deleted one. But a manager must be able to remove one that can work again.
fn is_listed(
    kv: &dyn KvRead,
    viewer: &Viewer,
    id: CredentialId,
    row: &v1::LinkRow,
) -> Result<bool, DfsError> {
    if !link_is_suspended(kv, id, row)? {
        return Ok(!link_has_ended(kv, id, row)?);
    }
    let bucket = bucket_by_id(kv, BucketId::from_slice(&row.bucket_id)?)?;
    Ok(bucket.is_some_and(|bucket| bucket_for(kv, viewer, &bucket.name, Action::Manage).is_ok()))
}

/// The kind of credential with which a link ends.
pub fn link_binding(kv: &dyn KvRead, row: &v1::LinkRow) -> Result<LinkBinding, DfsError> {
    let Some(id) = bound_to(row) else { return Ok(LinkBinding::Unspecified) };
    // The id of a user stands for the user's first API key.
    if row.principal_id.as_ref() == id.as_bytes() {
        return Ok(LinkBinding::ApiKey);
    }
    Ok(match credential(kv, id)?.map_or(CredentialKind::Unspecified, |row| row.kind()) {
        CredentialKind::ApiKey => LinkBinding::ApiKey,
        CredentialKind::Session => LinkBinding::Session,
        CredentialKind::Password => LinkBinding::Password,
        CredentialKind::Identity => LinkBinding::Identity,
        CredentialKind::S3Key | CredentialKind::Invitation | CredentialKind::Unspecified => {
            LinkBinding::Unspecified
        }
    })
}

/// The binding and the expiry that `ops/put_link.rs` would give to a link of this viewer without a lifetime.
pub fn longest_link(kv: &dyn KvRead, viewer: &Viewer) -> Result<v1::LinkRow, DfsError> {
    let link = v1::LinkRow {
        principal_id: viewer.id().to_vec().into(),
        credential_id: viewer.credential().to_vec().into(),
        ..Default::default()
    };
    if viewer.credential_kind() == CredentialKind::Session
        && features::level(kv)? >= RELEASE_0_9
        && let Some(login) = credentials_of(kv, viewer.id())?.into_iter().find(logs_in)
    {
        return Ok(v1::LinkRow { login_id: login.credential_id, ..link });
    }
    let v1::CredentialRow { created_unix_ms, expires_ms, expires_unix_ms, .. } =
        credential(kv, viewer.credential())?.unwrap_or_default();
    Ok(v1::LinkRow { created_unix_ms, expires_ms, expires_unix_ms, ..link })
}

/// Whether a link has ended. A link that has not ended may still give nothing, because its maker may not read the file any more.
pub fn link_has_ended(kv: &dyn KvRead, id: CredentialId, row: &v1::LinkRow) -> Result<bool, DfsError> {
    let given = Given::load(kv, PrincipalId::from_slice(&row.principal_id)?, id)?;
    let file = head(kv, BucketId::from_slice(&row.bucket_id)?, &row.key)?.filter(|_| !row.file_id.is_empty());
    Ok(given.is_none() || is_used_up(row) || file.is_some_and(|file| file.deleted))
}

/// Whether a link has ended only because its file is away. Removing a delete marker, for example, brings it back.
pub fn link_is_suspended(kv: &dyn KvRead, id: CredentialId, row: &v1::LinkRow) -> Result<bool, DfsError> {
    if row.file_id.is_empty() || is_used_up(row) || !link_has_ended(kv, id, row)? {
        return Ok(false);
    }
    let file = rows::get::<Files>(kv, &FileId::from_slice(&row.file_id)?)?;
    Ok(file.is_some_and(|file| !is_withdrawn(row, &file))
        && !is_over(row, &super::clock(kv)?)
        && !is_revoked(kv, PrincipalId::from_slice(&row.principal_id)?, row)?)
}

/// Whether a link gives anything now: its maker must still have the right that it passes on. `viewer` is the caller who has
/// shown the link.
pub fn link_gives(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    row: &v1::LinkRow,
) -> Result<bool, DfsError> {
    let target = Target::file(bucket, &row.key);
    if row.file_id.is_empty() {
        let called = if row.upload.is_some() { S3Action::PutObject } else { S3Action::ListBucket };
        return Ok(authorize(kv, viewer, AccessRequest::Target(target, called))?.is_allowed());
    }
    let head = head(kv, BucketId::from_slice(&row.bucket_id)?, &row.key)?;
    let Some(head) = head.filter(|head| !head.deleted) else { return Ok(false) };
    let version = rows::must_get::<Versions>(kv, &(file_of(&head)?, Newest(head.version)))?;
    let target = Target { version: Some(&version), ..target };
    Ok(authorize(kv, viewer, AccessRequest::Target(target, S3Action::GetObject))?.is_allowed())
}
