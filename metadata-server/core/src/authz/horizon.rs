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
use crate::rules::features::{self, RELEASE_0_12};

/// The default hides nothing.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Horizon {
    /// What had ended by this position is hidden.
    since: u64,
    /// So is all that S3 does not list, because only a policy shows the caller older versions.
    hides_trash: bool,
    /// So is a version in the trash that was deleted by its id.
    hides_deleted_ids: bool,
}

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
        let hides_trash = viewer.has_rules_in(target.bucket)
            && features::level(kv)? >= RELEASE_0_12
            && !authorize(kv, &viewer.unscoped(), AccessRequest::Trash(target, called))?.is_allowed();
        let hides_deleted_ids = viewer.has_ticket() || viewer.has_link();
        Ok(Self { since: of_link.max(of_grants.unwrap_or(0)), hides_trash, hides_deleted_ids })
    }

    /// The same for the versions of one file.
    pub(crate) fn for_file(self, kv: &dyn KvRead, file: FileId) -> Result<Self, RowError> {
        if !self.hides_anything() {
            return Ok(self);
        }
        let entered = rows::get::<Files>(kv, &file)?.map_or(0, |file| file.entered);
        Ok(Self { since: self.since.max(entered), ..self })
    }

    /// Whether it hides anything for its age.
    pub(crate) fn hides_anything(self) -> bool {
        self.since != 0
    }

    pub(crate) fn hides_trash(self) -> bool {
        self.hides_trash
    }

    /// Whether it shows that the file of this head was deleted.
    pub(crate) fn shows_deleted(self, head: &v1::HeadRow) -> bool {
        self.shows(head.version) && (head.marker || !self.hides_trash)
    }

    /// Whether it shows what happened at this position, such as a delete.
    pub(crate) fn shows(self, position: u64) -> bool {
        !self.hides_anything() || position > self.since
    }

    /// Whether it shows a version that is not the current content of its file. The number of a delete marker is its position.
    pub(crate) fn shows_version(self, number: u64, row: &v1::VersionRow) -> bool {
        self.shows(if row.marker { number } else { row.replaced_position })
            && (row.expires_ms == 0 || !(self.hides_trash || (self.hides_deleted_ids && row.own_id)))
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
    // The grants open the trash, and a policy does not. So a policy beside them lifts none of their bounds.
    let request = match features::level(kv)? >= RELEASE_0_12 {
        true => AccessRequest::Trash(target, called),
        false => AccessRequest::Target(target, called),
    };
    if !grants.is_empty() && authorize(kv, &viewer.without_bound_grants(), request)?.is_allowed() {
        grants.clear();
    }
    Ok(grants)
}
