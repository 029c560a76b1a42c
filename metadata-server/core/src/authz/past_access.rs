//! Whether a reader can read a version, or could while it was current. Bringing such a version back tells that reader nothing new.
//!
//! The answer is yes only with proof: a share of the file's place that began before the version was replaced. Policies, ACLs, and
//! the folder grants and links of release 0.10 do not record since when they cover a file, so they prove nothing about the past.

use dfs_proto::v1;
use dfs_types::{Action, Actions, DfsError};

use super::lookup::is_behind_horizon;
use super::permissions::bucket_id;
use super::{AccessRequest, S3Action, Target, Viewer, authorize, folders};
use crate::kv::KvRead;
use crate::query::FileView;
use crate::rows::files::Files;
use crate::rows::permissions::Permissions;
use crate::rows::{self, RowError};

pub(crate) fn has_had(kv: &dyn KvRead, reader: &Viewer, file: &FileView) -> Result<bool, DfsError> {
    if !may(kv, reader, file, S3Action::GetObject)? {
        return Ok(false);
    }
    if file.current
        || (may(kv, reader, file, S3Action::GetObjectVersion)?
            && !is_behind_horizon(kv, reader, target(file), file, S3Action::GetObject)?)
    {
        return Ok(true);
    }
    let bucket = bucket_id(&file.bucket)?;
    let reads = |row: &v1::PermissionRow| Actions::known(row.actions).has(Action::Read);
    for subject in reader.subjects() {
        let row = rows::get::<Permissions>(kv, &(bucket, subject))?;
        if row.is_some_and(|row| reads(&row) && row.position < current_until(file)) {
            return Ok(true);
        }
    }
    let grants = folders::covering(kv, reader, bucket, &file.file.key)?;
    match grants.iter().filter(|row| reads(row) && row.since != 0).map(|row| row.since).min() {
        Some(since) => Ok(was_current_in_folder(kv, file, since)?),
        None => Ok(false),
    }
}

/// The same for the visitors of a link that has not ended.
pub(crate) fn link_has_had(
    kv: &dyn KvRead,
    maker: &Viewer,
    link: &v1::LinkRow,
    file: &FileView,
) -> Result<bool, DfsError> {
    let key = &file.file.key;
    let covers = if link.file_id.is_empty() { key.starts_with(&link.key) } else { *key == link.key };
    Ok(covers
        && link.bucket_id == file.bucket.bucket_id
        && may(kv, maker, file, S3Action::GetObject)?
        && (file.current || (link.bound && was_current_in_folder(kv, file, link.position)?)))
}

fn target(file: &FileView) -> Target<'_> {
    Target { version: file.row.as_ref(), ..Target::file(&file.bucket, &file.file.key) }
}

fn may(kv: &dyn KvRead, viewer: &Viewer, file: &FileView, called: S3Action) -> Result<bool, RowError> {
    Ok(authorize(kv, viewer, AccessRequest::Target(target(file), called))?.is_allowed())
}

/// Below feature level 11 the end of a version was not recorded, and its beginning stands in.
fn current_until(file: &FileView) -> u64 {
    file.row.as_ref().map_or(0, |row| row.replaced_position).max(file.version)
}

/// A rename can have brought the file's older versions into the shared folder.
fn was_current_in_folder(kv: &dyn KvRead, file: &FileView, since: u64) -> Result<bool, RowError> {
    let entered = rows::get::<Files>(kv, &file.file_id)?.map_or(0, |row| row.entered);
    Ok(since.max(entered) < current_until(file))
}
