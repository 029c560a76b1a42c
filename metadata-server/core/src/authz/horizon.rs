//! How far back a caller sees. A bound grant or link shows a version only if that was current in the shared place while the share
//! lasted: it was replaced after the share began, and after its file last entered a shared folder.
//!
//! [`authorize`] says whether the caller sees older versions of a key at all. Each look-up of an older version or a deleted file
//! then asks here.

use dfs_proto::v1;
use dfs_types::{Actions, FileId};

use super::permissions::bucket_id;
use super::{AccessRequest, S3Action, Target, Viewer, authorize, folders};
use crate::kv::KvRead;
use crate::rows::files::Files;
use crate::rows::{self, RowError};

/// A position. What had ended by then is hidden. The default hides nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Horizon(u64);

impl Horizon {
    /// For a viewer who may do `called` with the target, which is a key or a prefix.
    pub(crate) fn of(
        kv: &dyn KvRead,
        viewer: &Viewer,
        target: Target<'_>,
        called: S3Action,
    ) -> Result<Self, RowError> {
        let of_link = viewer.given.as_ref().map_or(0, |given| given.since);
        let of_grants = limiting_grants(kv, viewer, target, called)?.iter().map(|grant| grant.since).min();
        Ok(Self(of_link.max(of_grants.unwrap_or(0))))
    }

    /// The same for the versions of one file.
    pub(crate) fn for_file(self, kv: &dyn KvRead, file: FileId) -> Result<Self, RowError> {
        if !self.hides_anything() {
            return Ok(self);
        }
        Ok(Self(self.0.max(rows::get::<Files>(kv, &file)?.map_or(0, |file| file.entered))))
    }

    pub(crate) fn hides_anything(self) -> bool {
        self.0 != 0
    }

    /// Whether it shows what happened at this position, such as a delete.
    pub(crate) fn shows(self, position: u64) -> bool {
        !self.hides_anything() || position > self.0
    }

    /// Whether it shows a version that is not the current content of its file. The number of a delete marker is its position.
    pub(crate) fn shows_version(self, number: u64, row: &v1::VersionRow) -> bool {
        self.shows(if row.marker { number } else { row.replaced_position })
    }
}

/// The bound grants through which the viewer may do this with older versions. Empty if it may without them.
pub(super) fn limiting_grants(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: Target<'_>,
    called: S3Action,
) -> Result<Vec<v1::PermissionRow>, RowError> {
    if !target.bucket.has_bound_shares || viewer.acts_as(&target.bucket.owner) {
        return Ok(Vec::new());
    }
    let mut grants = folders::covering(kv, viewer, bucket_id(target.bucket)?, target.key)?;
    grants.retain(|grant| grant.since != 0 && Actions::known(grant.actions).sees_versions());
    let request = AccessRequest::Target(target, called);
    if !grants.is_empty() && authorize(kv, &viewer.without_bound_grants(), request)?.is_allowed() {
        grants.clear();
    }
    Ok(grants)
}
