//! Who may read the change feed of a bucket, and how far back.
//!
//! The feed needs the right to list. But its past has the names of deleted files, which need the right to see the history. A caller
//! without that one reads only what has happened since the last change of anything that lets it in.

use dfs_types::{BucketId, DfsError, ErrorCode, PrincipalId};

use super::horizon::limiting_grants;
use super::lookup::{Listing, listing};
use super::policies::DELIMITER;
use super::{AccessRequest, Authorized, Horizon, S3Action, Target, Viewer, authorize, denied, folders};
use crate::kv::KvRead;
use crate::query;
use crate::rows;
use crate::rows::permissions::Permissions;
use crate::rows::principals::Principals;
use crate::rules::features::{RELEASE_0_9, require_level};

/// The changes below a prefix.
#[derive(Clone, Debug)]
pub struct ChangeFeed {
    pub listing: Listing,
    /// The oldest cursor that the caller's rights cover.
    pub(crate) visible_after: u64,
    pub(crate) sees_history: bool,
}

impl Authorized<ChangeFeed> {
    /// Who opens versions for the headers in events. None: the caller's ticket was not given for that.
    pub fn header_reader(&self, viewer: &Viewer) -> Option<Viewer> {
        viewer.for_listed_metadata(&self.of(self.listing.clone())).ok()
    }
}

/// Errors: `bucket_not_found`, `permission_denied`, and `failed_precondition` below feature level 9.
pub fn change_feed(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &str,
    prefix: &str,
) -> Result<Authorized<ChangeFeed>, DfsError> {
    // A feed has keys of any depth, so a policy that demands a delimiter does not allow it, whatever the request says.
    let mut facts = viewer.facts().clone();
    facts.headers.retain(|header| header.name != DELIMITER);
    let viewer = viewer.clone().with_facts(facts);
    let listed = listing(kv, &viewer, bucket, prefix, S3Action::ListBucket)?;
    require_level(kv, RELEASE_0_9)?;
    let sees_history = may_see_history(kv, &viewer, &listed)?;
    let target = Target::file(&listed.bucket, &listed.prefix);
    let grants = limiting_grants(kv, &viewer, target, S3Action::ListBucketVersions)?;
    // A bound grant shows the past of its present name, and no events about old versions, which can be from before it.
    let (sees_history, visible_after) = match grants.iter().map(|grant| grant.position).min() {
        _ if !sees_history => (false, rights_since(kv, &viewer, &listed)?),
        Some(position) => (false, position),
        // The past has the names in the trash.
        None if Horizon::of(kv, &viewer, target, S3Action::ListBucketVersions)?.hides_trash() => {
            (true, rights_since(kv, &viewer, &listed)?)
        }
        None => (true, 0),
    };
    Ok(listed.of(ChangeFeed { listing: (*listed).clone(), visible_after, sees_history }))
}

fn may_see_history(kv: &dyn KvRead, viewer: &Viewer, listed: &Listing) -> Result<bool, DfsError> {
    let target = Target::file(&listed.bucket, &listed.prefix);
    Ok(authorize(kv, viewer, AccessRequest::Target(target, S3Action::ListBucketVersions))?.is_allowed())
}

fn rights_since(kv: &dyn KvRead, viewer: &Viewer, listed: &Listing) -> Result<u64, DfsError> {
    let bucket = listed.bucket_id;
    let mut since = viewer.row().position.max(query::system::feed(kv, bucket)?.access_changed);
    if viewer.restriction.is_some() {
        since = since.max(query::credential(kv, viewer.credential())?.map_or(0, |row| row.position));
    }
    for subject in viewer.subjects() {
        since = since.max(rows::get::<Permissions>(kv, &(bucket, subject))?.map_or(0, |row| row.position));
        // The row of a group changes with its policies.
        since = since.max(rows::get::<Principals>(kv, &subject)?.map_or(0, |row| row.position));
    }
    since = viewer.policies().iter().map(|policy| policy.row.position).fold(since, u64::max);
    Ok(folders::covering(kv, viewer, bucket, &listed.prefix)?
        .iter()
        .map(|row| row.position)
        .fold(since, u64::max))
}

/// The feed from which notifications are sent, while their author may list the bucket. Also gives that user.
pub fn notified_feed(
    kv: &dyn KvRead,
    bucket: BucketId,
    author: PrincipalId,
) -> Result<(Authorized<ChangeFeed>, Viewer), DfsError> {
    let paused = || {
        denied("the user who set the rules may not list the bucket any more: set them again as one who may")
    };
    let author = Viewer::without_credential(kv, author)?.ok_or_else(paused)?;
    let name = query::system::bucket_by_id(kv, bucket)?.ok_or_else(paused)?.name;
    match listing(kv, &author, &name, "", S3Action::ListBucket) {
        Ok(listed) => {
            let sees_history = may_see_history(kv, &author, &listed)?;
            Ok((listed.of(ChangeFeed { listing: (*listed).clone(), visible_after: 0, sees_history }), author))
        }
        Err(error) if matches!(error.code, ErrorCode::BucketNotFound | ErrorCode::PermissionDenied) => {
            Err(paused())
        }
        Err(error) => Err(error),
    }
}
