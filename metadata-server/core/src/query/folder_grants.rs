//! Folder grants, for those who give them and for those who hold them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use dfs_proto::v1;
use dfs_types::limits::{MAX_FOLDER_GRANTS, MAX_LIST_ROWS_EXAMINED};
use dfs_types::{BucketId, DfsError, PrincipalId};

use crate::authz::lookup::{bucket_for, bucket_for_key};
use crate::authz::{AccessRequest, Action, S3Action, Target, Viewer, authorize, folders};
use crate::kv::KvRead;
use crate::rows::buckets::Buckets;
use crate::rows::folder_grants::FolderGrantsBySubject;
use crate::rows::{self, Tail};
use crate::rules::{folder_grants, forms};

const SHARED_FOLDERS_PER_PAGE: usize = 100;

#[derive(Clone, Debug)]
pub struct FolderGrant {
    pub prefix: String,
    pub subject: PrincipalId,
    pub row: v1::PermissionRow,
}

/// The grants of this folder and of those below it, as far as the viewer may end them. The viewer must manage the bucket or be
/// allowed to list the folder.
pub fn folder_grants_below(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &str,
    folder: &str,
) -> Result<Vec<FolderGrant>, DfsError> {
    forms::folder(folder)?;
    let bucket = bucket_for_key(kv, viewer, bucket, folder, S3Action::ListBucket).or_else(|error| {
        bucket_for(kv, viewer, bucket, Action::Manage).map(|row| row.into_inner()).or(Err(error))
    })?;
    let mut found = Vec::new();
    let all = folder_grants::below(kv, BucketId::from_slice(&bucket.bucket_id)?, folder)?;
    for ((_, subject, Tail(prefix)), row) in all {
        if folders::may_set(|request| authorize(kv, viewer, request), &bucket, &prefix, 0)?.is_allowed() {
            found.push(FolderGrant { prefix, subject, row });
        }
    }
    Ok(found)
}

#[derive(Clone, Debug)]
pub struct SharedFolder {
    /// `/bucket/prefix`
    pub path: String,
    pub bucket: v1::BucketRow,
    pub prefix: String,
}

/// A page of the folders in buckets of others that grants or policies share with the viewer, by path and behind the path `after`.
/// Also whether more follow.
pub fn shared_folders(
    kv: &dyn KvRead,
    viewer: &Viewer,
    after: &str,
) -> Result<(Vec<SharedFolder>, bool), DfsError> {
    let (mut buckets, mut held) = (BTreeMap::new(), BTreeMap::new());
    for subject in viewer.subjects() {
        let of_subject = rows::scan::<FolderGrantsBySubject>(kv, &subject, None, MAX_FOLDER_GRANTS)?;
        for ((_, id, Tail(prefix)), ()) in of_subject {
            let bucket: &v1::BucketRow = match buckets.entry(id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(free) => free.insert(rows::must_get::<Buckets>(kv, &id)?),
            };
            let path = format!("/{}/{prefix}", bucket.name);
            if path.as_str() > after && bucket.owner.as_ref() != viewer.id().as_bytes() {
                held.insert(path, (id, prefix));
            }
        }
    }
    for SharedFolder { path, bucket, prefix } in opened_by_policies(kv, viewer)? {
        if path.as_str() > after {
            let id = BucketId::from_slice(&bucket.bucket_id)?;
            buckets.insert(id, bucket);
            held.insert(path, (id, prefix));
        }
    }
    let mut page = Vec::new();
    for (path, (id, prefix)) in held {
        let bucket = &buckets[&id];
        if may_list(kv, viewer, bucket, &prefix)? {
            if page.len() == SHARED_FOLDERS_PER_PAGE {
                return Ok((page, true));
            }
            page.push(SharedFolder { path, bucket: bucket.clone(), prefix });
        }
    }
    Ok((page, false))
}

/// The folders that a policy lets the viewer list, and to which no listing of the folder above leads.
fn opened_by_policies(kv: &dyn KvRead, viewer: &Viewer) -> Result<Vec<SharedFolder>, DfsError> {
    let (mut found, mut left) = (Vec::new(), MAX_FOLDER_GRANTS);
    for (_, bucket) in rows::scan::<Buckets>(kv, &(), None, MAX_LIST_ROWS_EXAMINED as usize)? {
        if left == 0 || viewer.acts_as(&bucket.owner) || !viewer.has_rules_in(&bucket) {
            continue;
        }
        for prefix in folders::named_by_policies(kv, viewer, &bucket)?.into_iter().take(left) {
            left -= 1;
            let above = prefix.trim_end_matches('/').rfind('/').map_or("", |slash| &prefix[..=slash]);
            if may_list(kv, viewer, &bucket, &prefix)? && !may_list(kv, viewer, &bucket, above)? {
                let path = format!("/{}/{prefix}", bucket.name);
                found.push(SharedFolder { path, bucket: bucket.clone(), prefix });
            }
        }
    }
    Ok(found)
}

fn may_list(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    prefix: &str,
) -> Result<bool, DfsError> {
    let lists = AccessRequest::Target(Target::file(bucket, prefix), S3Action::ListBucket);
    Ok(authorize(kv, viewer, lists)?.is_allowed())
}
