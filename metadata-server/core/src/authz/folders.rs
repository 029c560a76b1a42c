//! Folder grants: what a permission allows in a bucket, for the keys below one prefix. The prefix ends with a slash, so a list of
//! `a/` is inside a grant of `a/`, and a list of `a` or of the bucket is not. No grant manages or purges.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_FOLDER_GRANTS;
use dfs_types::{Action, Actions, BucketId, PrincipalId};

use super::permissions::bucket_id;
use super::{AccessRequest, Decision, Rules, S3Action, Target, Viewer, denied, policies};
use crate::kv::KvRead;
use crate::rows::folder_grants::FolderGrants;
use crate::rows::{self, RowError, Tail};

/// The viewer's grants of the folders that hold this key. A subject without grants costs one seek.
pub(super) fn covering(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: BucketId,
    key: &str,
) -> Result<Vec<v1::PermissionRow>, RowError> {
    let mut found = Vec::new();
    for subject in viewer.subjects() {
        for (slash, _) in key.match_indices('/') {
            let folder = (bucket, subject, Tail(key[..=slash].to_owned()));
            match rows::first::<FolderGrants>(kv, &folder)? {
                Some((first, row)) if first == folder && (row.since == 0 || viewer.has_bound_grants) => {
                    found.push(row)
                }
                Some(_) => {}
                None => break,
            }
        }
    }
    Ok(found)
}

/// What the viewer's grants allow with this target.
pub(super) fn granted(kv: &dyn KvRead, viewer: &Viewer, target: &Target<'_>) -> Result<Actions, RowError> {
    // The row of a committed upload has no key any more, and only answers a repeated commit.
    if target.goes_on && target.key.is_empty() {
        return granted_anywhere(kv, viewer, target.bucket);
    }
    Ok(union(covering(kv, viewer, bucket_id(target.bucket)?, target.key)?))
}

/// What they allow in any folder of the bucket.
pub(super) fn granted_anywhere(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Actions, RowError> {
    let id = bucket_id(bucket)?;
    viewer.subjects().try_fold(Actions::NONE, |all, subject| Ok(all.or(granted_to(kv, id, subject)?)))
}

/// The same for the grants of one user or group.
pub(super) fn granted_to(
    kv: &dyn KvRead,
    bucket: BucketId,
    subject: PrincipalId,
) -> Result<Actions, RowError> {
    let held = rows::scan::<FolderGrants>(kv, &(bucket, subject), None, MAX_FOLDER_GRANTS)?;
    Ok(union(held.into_iter().map(|(_, row)| row)))
}

/// The folders of a bucket that an Allow for the viewer names by `s3:prefix`, in an IAM policy or in the bucket's. They are only
/// candidates: `authorize` says whether the viewer may list one.
pub(crate) fn named_by_policies(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<BTreeSet<String>, RowError> {
    let rules = Rules::of(kv, bucket)?;
    let of_bucket = rules.iter().flat_map(|rules| &rules.0.policy).flat_map(|policy| &policy.statements);
    // What is open to everybody is not shared with the viewer.
    let of_bucket =
        of_bucket.filter(|one| one.principals.iter().any(|id| id.as_ref() == viewer.id().as_bytes()));
    let of_user = viewer.iam_statements(Target::of(bucket), S3Action::ListBucket);
    let allows = of_user.into_iter().map(|(_, _, one)| one).chain(of_bucket).filter(|one| !one.denies);
    let conditions = allows.flat_map(|one| &one.conditions).filter(|condition| condition.fact == "s3:prefix");
    let folders = conditions.flat_map(|condition| &condition.values).filter_map(|value| {
        let pattern = policies::substituted(value, |name| policies::variable(viewer, name))?;
        let name = pattern.split('*').next()?.trim_end_matches('/');
        (!name.is_empty()).then(|| format!("{name}/"))
    });
    Ok(folders.collect())
}

fn union(grants: impl IntoIterator<Item = v1::PermissionRow>) -> Actions {
    grants.into_iter().fold(Actions::NONE, |all, row| all.or(Actions::known(row.actions)))
}

/// The decision about a target of which nothing is open to the viewer. It never depends on what is there.
pub(super) fn outside(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Decision, RowError> {
    if viewer.has_link() || viewer.without_ticket(bucket) == Actions::NONE {
        return Ok(Decision::Hidden);
    }
    let id = bucket_id(bucket)?;
    for subject in viewer.subjects() {
        if rows::first::<FolderGrants>(kv, &(id, subject))?.is_some() {
            return Ok(Decision::OutsideFolders(denied(format!(
                "only some folders of bucket {:?} are shared with {}, and this is not within one: ask its owner",
                bucket.name,
                viewer.row().name
            ))));
        }
    }
    Ok(Decision::Hidden)
}

/// Whether the caller may set a grant of this folder to these actions. `ask` is [`authorize`](super::authorize) for the caller.
///
/// Managers may. The grants of a folder end when it is moved file by file or deleted, so a caller who may
/// delete the folder may end them too. That takes the right to delete in the folder above. Otherwise holders could lock each other
/// out, and would lose their own grant after the first file of a move.
pub(crate) fn may_set(
    ask: impl Fn(AccessRequest<'_>) -> Result<Decision, RowError>,
    bucket: &v1::BucketRow,
    prefix: &str,
    actions: u32,
) -> Result<Decision, RowError> {
    let manages = ask(AccessRequest::Bucket(bucket, Action::Manage))?;
    if manages.is_allowed() || actions != 0 {
        return Ok(manages);
    }
    for key in [prefix.strip_suffix('/').unwrap_or(prefix), prefix] {
        if !ask(AccessRequest::Target(Target::file(bucket, key), S3Action::DeleteObject))?.is_allowed() {
            return Ok(manages);
        }
    }
    Ok(Decision::ALLOW)
}
