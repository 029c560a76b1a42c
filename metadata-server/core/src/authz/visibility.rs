//! Who may know that a bucket exists. Gateways answer some requests from the bucket's row alone, such as HeadBucket and
//! GetBucketLocation, so this also decides those.

use dfs_proto::v1;
use dfs_types::{Action, Actions};

use super::iam::{CREATE_BUCKET, IamRequest, PolicySource};
use super::permissions::{bucket_id, forbidden, of_bucket, usually_allowed};
use super::{ALL_USERS, Decision, Rules, S3Action, Target, Viewer, folders};
use crate::kv::KvRead;
use crate::rows::permissions::Permissions;
use crate::rows::{self, RowError};

pub(super) const LIST_BUCKETS: &str = "s3:ListAllMyBuckets";

/// All who may do anything in the bucket see it.
pub(super) fn see(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Decision, RowError> {
    let rules = Rules::of(kv, bucket)?;
    let by_shares = by_shares(kv, viewer, bucket, rules.as_ref())?;
    if viewer.ticket_names(&bucket.name, "create") && is_writer(kv, viewer, bucket, rules.as_ref())? {
        return Ok(Decision::ALLOW);
    }
    if !viewer.has_policies() || matches!(by_shares, Decision::Deny(_)) {
        return Ok(by_shares);
    }
    let is_forbidden = viewer.ticket_action() == Some(S3Action::ListBucket.as_str())
        && rules.is_some_and(|rules| rules.deny(viewer, &Target::of(bucket), S3Action::ListBucket));
    let by_policy =
        viewer.most(bucket) != Actions::NONE && !is_forbidden && shows(viewer, PolicySource::User, bucket);
    let is_denied = viewer
        .ticket_action()
        .filter(|action| ![LIST_BUCKETS, CREATE_BUCKET].contains(action))
        .is_some_and(|action| viewer.iam_denial(&request(bucket, action)).is_some());
    let is_within_key = viewer.key_policy().is_none() || shows(viewer, PolicySource::Key, bucket);
    let is_seen = (by_shares.is_allowed() || by_policy) && !is_denied && is_within_key;
    Ok(if is_seen { Decision::ALLOW } else { Decision::Hidden })
}

fn request<'a>(bucket: &'a v1::BucketRow, action: &'a str) -> IamRequest<'a> {
    match action == S3Action::ListBucket.as_str() {
        true => IamRequest::of(Target::of(bucket), S3Action::ListBucket),
        false => IamRequest::named(Target::of(bucket), action),
    }
}

/// Whether IAM policies show the bucket to the request for which the caller's ticket was given.
fn shows(viewer: &Viewer, source: PolicySource, bucket: &v1::BucketRow) -> bool {
    let permits = |action: &str| {
        let request = request(bucket, action);
        viewer.iam_allows(source, &request) && viewer.iam_denial(&request).is_none()
    };
    let (list, location) = (S3Action::ListBucket.as_str(), S3Action::GetBucketLocation.as_str());
    match viewer.ticket_action() {
        // As at MinIO, whose users these policies mostly come from.
        Some(LIST_BUCKETS) => {
            permits(list)
                || permits(location)
                || (permits(LIST_BUCKETS) && viewer.iam_names(source, bucket, None))
        }
        Some(action) if action == location || action == S3Action::GetBucketVersioning.as_str() => {
            permits(action) || permits(list)
        }
        Some(action) if action != S3Action::ListBucketVersions.as_str() => permits(action),
        _ => viewer.iam_names(source, bucket, None),
    }
}

/// Whether the caller may write somewhere in the bucket, other than as everybody or as all users. Tools create a bucket before they
/// upload to it, and such a caller is told that it is there already.
fn is_writer(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    rules: Option<&Rules>,
) -> Result<bool, RowError> {
    let puts = |source| viewer.iam_names(source, bucket, Some(S3Action::PutObject));
    let is_within_key = viewer.key_policy().is_none() || puts(PolicySource::Key);
    if viewer.is_stranger() || !viewer.without_ticket(bucket).has(Action::Write) || !is_within_key {
        return Ok(false);
    }
    if viewer.acts_as(&bucket.owner)
        || puts(PolicySource::User)
        || rules.is_some_and(|rules| rules.name_writer(viewer))
    {
        return Ok(true);
    }
    let id = bucket_id(bucket)?;
    for subject in viewer.subjects().filter(|subject| *subject != ALL_USERS) {
        let whole = rows::get::<Permissions>(kv, &(id, subject))?.map_or(0, |row| row.actions);
        if Actions::known(whole).or(folders::granted_to(kv, id, subject)?).has(Action::Write) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What permissions, folder grants, ACLs and the bucket's policy say.
fn by_shares(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    rules: Option<&Rules>,
) -> Result<Decision, RowError> {
    let mut allowed = usually_allowed(kv, viewer, bucket)?;
    if allowed == Actions::NONE {
        allowed = viewer.most(bucket).and(folders::granted_anywhere(kv, viewer, bucket)?);
    }
    let Some(rules) = rules else {
        return Ok(if allowed == Actions::NONE { Decision::Hidden } else { Decision::ALLOW });
    };
    let (most, target) = (viewer.most(bucket), Target::of(bucket));
    // These settings are in the bucket's row, so to read one is to see the bucket.
    let mut settings = S3Action::ALL.iter().copied().filter(|action| action.comes_with_listing());
    if let Some(called) = settings.find(|action| viewer.ticket_names(&bucket.name, action.as_str())) {
        if rules.deny(viewer, &target, called) {
            return Ok(Decision::Deny(forbidden(bucket, called)));
        }
        if most.has(Action::List) && rules.allow(viewer, &target, called) {
            return Ok(Decision::ALLOW);
        }
    }
    let may = |action: Action| {
        let Some(called) = of_bucket(action) else { return allowed.sees_versions() };
        let is_allowed = allowed.has(action) || (most.has(action) && rules.allow(viewer, &target, called));
        // Those who manage a bucket see it whatever the policy forbids. Otherwise they could not change the policy.
        is_allowed && (action == Action::Manage || !rules.deny(viewer, &target, called))
    };
    let all = [Action::Read, Action::List, Action::Write, Action::Delete, Action::History, Action::Manage];
    Ok(if all.into_iter().any(may) { Decision::ALLOW } else { Decision::Hidden })
}
