//! Who will be able to read what visitors send through an upload link. Both its maker and its visitors are told, and no
//! change widens that circle without consent.
//!
//! Links of release 0.10 have no index, and are not found. Nor is what a policy allows to single users.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1;
use dfs_proto::v1::UploadReaders;
use dfs_proto::v1::command::Kind;
use dfs_types::{Action, Actions, BucketId, DfsError, Position};

use super::buckets::{bucket_by_id, bucket_by_name};
use super::links::link_has_ended;
use crate::apply::dry_run;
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
    FolderReaders::new(kv, bucket)?.of(folder)
}

/// Whether [`exposed_upload_folder`] can find something.
pub fn may_expose_uploads(kind: &Kind) -> bool {
    place(kind).is_some()
}

/// A folder with an upload link whose readers this command would widen, and who they would be. The command can make the link too, so
/// the order of the two does not matter. None also if the command would be refused.
pub fn exposed_upload_folder(
    kv: &dyn KvRead,
    applied: Position,
    command: v1::Command,
) -> Result<Option<(v1::BucketRow, String, UploadReaders)>, DfsError> {
    let Some((named, prefix)) = command.kind.as_ref().and_then(place) else { return Ok(None) };
    let bucket = match named {
        NamedBucket::Id(id) => bucket_by_id(kv, BucketId::from_slice(id)?)?,
        NamedBucket::Name(name) => bucket_by_name(kv, name)?,
    };
    let Some(bucket) = bucket else { return Ok(None) };
    let id = BucketId::from_slice(&bucket.bucket_id)?;
    let is_new = matches!(command.kind, Some(Kind::PutUploadLink(_)));
    let mut folders = BTreeSet::from_iter(is_new.then(|| prefix.to_owned()));
    if !is_new {
        for (link, row) in bound_links::below(kv, id, prefix)? {
            if row.upload.is_some() && !link_has_ended(kv, link, &row)? {
                folders.insert(row.key);
            }
        }
    }
    if folders.is_empty() {
        return Ok(None);
    }
    let Ok(state) = dry_run(kv, applied, command) else { return Ok(None) };
    let Some(changed) = bucket_by_id(&state, id)? else { return Ok(None) };
    let (mut before, mut after) = (FolderReaders::new(kv, &bucket)?, FolderReaders::new(&state, &changed)?);
    for folder in folders {
        let readers = after.of(&folder)?;
        if readers > UploadReaders::ChosenUsers && (is_new || readers > before.of(&folder)?) {
            return Ok(Some((bucket.clone(), folder, readers)));
        }
    }
    Ok(None)
}

enum NamedBucket<'a> {
    Id(&'a [u8]),
    Name(&'a str),
}

/// The bucket and the folder in which a command can bring an upload link and a wide circle of readers together.
fn place(kind: &Kind) -> Option<(NamedBucket<'_>, &str)> {
    Some(match kind {
        Kind::PutUploadLink(v1::PutUploadLink { link: Some(c), .. }) => {
            (NamedBucket::Id(&c.bucket_id), c.key.as_str())
        }
        Kind::PutLink(c) if c.file_id.is_empty() => (NamedBucket::Id(&c.bucket_id), c.key.as_str()),
        Kind::SetFolderGrant(c) if c.actions != 0 => (NamedBucket::Id(&c.bucket_id), c.prefix.as_str()),
        Kind::SetPermission(c) if c.actions != 0 => (NamedBucket::Name(&c.bucket), ""),
        Kind::SetBucket(c) if c.publish.is_some() => (NamedBucket::Name(&c.name), ""),
        Kind::SetBucketAccess(c) => (NamedBucket::Name(&c.name), ""),
        _ => return None,
    })
}

struct FolderReaders<'a> {
    kv: &'a dyn KvRead,
    bucket: &'a v1::BucketRow,
    id: BucketId,
    /// Whether a folder has a link that reads. A bucket can have thousands of upload links below the same folders.
    linked: BTreeMap<String, bool>,
}

impl<'a> FolderReaders<'a> {
    fn new(kv: &'a dyn KvRead, bucket: &'a v1::BucketRow) -> Result<Self, DfsError> {
        Ok(Self { kv, bucket, id: BucketId::from_slice(&bucket.bucket_id)?, linked: BTreeMap::new() })
    }

    /// The widest circle that can read a new file of the folder.
    fn of(&mut self, folder: &str) -> Result<UploadReaders, DfsError> {
        let (kv, id) = (self.kv, self.id);
        if self.bucket.publish() != v1::DagProfile::Unspecified || is_public(kv, self.bucket, folder)? {
            return Ok(UploadReaders::Anyone);
        }
        let folders =
            || [""].into_iter().chain(folder.match_indices('/').map(|(slash, _)| &folder[..=slash]));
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
            if self.is_linked(above)? {
                return Ok(UploadReaders::LinkHolders);
            }
        }
        Ok(UploadReaders::ChosenUsers)
    }

    fn is_linked(&mut self, folder: &str) -> Result<bool, DfsError> {
        if let Some(known) = self.linked.get(folder) {
            return Ok(*known);
        }
        let mut found = false;
        for (link, row) in bound_links::at(self.kv, self.id, folder)? {
            found = found
                || (row.upload.is_none() && row.file_id.is_empty() && !link_has_ended(self.kv, link, &row)?);
        }
        self.linked.insert(folder.to_owned(), found);
        Ok(found)
    }
}

fn is_public(kv: &dyn KvRead, bucket: &v1::BucketRow, folder: &str) -> Result<bool, DfsError> {
    match Viewer::stand_in(kv, EVERYONE, &[])? {
        Some(anonymous) => Explainer::for_anonymous(kv, bucket)?.reads_new_file(&anonymous, folder),
        None => Ok(false),
    }
}
