//! What role, credential, permissions, ACLs and policies say about a request. [`authorize`](super::authorize) has the order.
//!
//! Apply stores the refusals of this file as results of commands, so their messages change only with a feature level.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::derived_names::{backup_original, conflict_sources};
use dfs_types::limits::{MAX_INLINE_BYTES, MAX_PERMISSIONS};
use dfs_types::{Action, Actions, BucketId, DfsError, Step};

use super::iam::{IamRequest, PolicySource};
use super::rights::{self, Operation};
use super::{Decision, EVERYONE_NAME, Rules, S3Action, Target, Viewer, denied, folders};
use crate::kv::KvRead;
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rows::{self, RowError};
use crate::rules::features::{self, RELEASE_0_10, RELEASE_0_12, RELEASE_0_13};

/// What a request needs of the caller's actions.
#[derive(Clone, Copy)]
pub(super) enum RequiredRight {
    Action(Action),
    /// To see older versions, for which [`Actions::VERSIONS`] is enough.
    Versions,
}

impl RequiredRight {
    /// [`Action::History`] asks to see older versions, unless `called` changes something.
    pub(super) fn of(action: Action, called: Option<S3Action>) -> Self {
        match action {
            Action::History if called.is_none_or(S3Action::reads) => Self::Versions,
            action => Self::Action(action),
        }
    }

    fn is_in(self, actions: Actions) -> bool {
        match self {
            Self::Action(action) => actions.has(action),
            Self::Versions => actions.sees_versions(),
        }
    }
}

/// What policies and access lists say about an action in a whole bucket. None: only permissions count. To see the history
/// means to see, read and delete all older versions, and a policy has a name of its own for each of these.
pub(super) fn of_bucket(action: Action) -> Option<S3Action> {
    (action != Action::History).then(|| action.into())
}

/// What a caller may do in a bucket without the means of S3.
pub(super) fn usually_allowed(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Actions, RowError> {
    let most = viewer.most(bucket);
    Ok(if viewer.acts_as(&bucket.owner) { most } else { most.and(permitted(kv, viewer, bucket)?) })
}

/// What a request needs, in the terms of each source of rights.
#[derive(Clone, Copy)]
pub(super) struct Requirement<'a> {
    pub target: Target<'a>,
    pub needed: RequiredRight,
    /// What the bucket's policy and ACLs are asked about.
    pub called: Option<S3Action>,
    /// What IAM policies are asked about.
    pub iam: Option<IamRequest<'a>>,
    /// It concerns what S3 does not list. Denies count there, and Allows do not.
    pub in_trash: bool,
}

impl<'a> Requirement<'a> {
    pub fn of(target: Target<'a>, action: Action, called: Option<S3Action>) -> Self {
        let iam = called.map(|called| IamRequest::of(target, called));
        Self { target, needed: RequiredRight::of(action, called), called, iam, in_trash: false }
    }
}

pub(super) fn act(kv: &dyn KvRead, viewer: &Viewer, required: Requirement<'_>) -> Result<Decision, RowError> {
    let Requirement { ref target, needed, called, iam, in_trash } = required;
    let bucket = target.bucket;
    let most = viewer.most(bucket);
    let mut allowed = usually_allowed(kv, viewer, bucket)?;
    let allowable = iam.filter(|_| !in_trash);
    let by_iam = !needed.is_in(allowed)
        && needed.is_in(most)
        && allowable.is_some_and(|request| viewer.iam_allows(PolicySource::User, &request));
    let mut in_folder = Actions::NONE;
    if !by_iam && !needed.is_in(allowed) && most != Actions::NONE {
        in_folder = folders::granted(kv, viewer, target)?;
        allowed = allowed.or(most.and(in_folder));
    }
    let refused = || refusal(kv, viewer, bucket, needed, in_folder);
    let is_given =
        |called| viewer.given.as_ref().is_some_and(|given| given.allows(bucket, target.key, called));
    let is_published = called.is_some_and(is_given);
    let mut is_allowed = by_iam || needed.is_in(allowed) || is_published;
    let mut is_known = allowed.or(in_folder) != Actions::NONE || is_published;
    let rules = Rules::of(kv, bucket)?.zip(called);
    if let Some((rules, called)) = &rules {
        if !is_allowed && needed.is_in(most) && !(in_trash && features::level(kv)? >= RELEASE_0_12) {
            is_allowed = rules_allow(kv, rules, viewer, target, *called)?;
        }
        is_known |= most != Actions::NONE && rules.mention(viewer);
        if is_allowed && rules.deny(viewer, target, *called) {
            return Ok(Decision::Deny(rules.explain(viewer, forbidden(bucket, *called))));
        }
    }
    if is_allowed {
        if let Some(denial) = forbidden_for_source(kv, viewer, target, called)? {
            return Ok(Decision::Deny(denial));
        }
        if in_trash && viewer.in_session {
            let message = "a session policy reaches only the versions that S3 lists";
            return Ok(Decision::Deny(denied(message).with_reason("outside_session_policy")));
        }
        let denial = match (iam, needed) {
            (Some(request), _) => in_trash.then(|| viewer.iam_denial(&request)).flatten(),
            // The whole history has no name, but a Deny of a part of it still counts.
            (None, RequiredRight::Versions) => {
                viewer.iam_denial(&IamRequest::of(*target, S3Action::ListBucketVersions))
            }
            (None, RequiredRight::Action(_)) => {
                viewer.iam_denial_for_some_key(bucket, S3Action::DeleteObjectVersion)
            }
        };
        return Ok(denial
            .or_else(|| viewer.iam_refusal(allowable.as_ref()))
            .or_else(|| viewer.split_listing_refusal(&allowable.filter(|_| by_iam)?))
            .map_or(Decision::ALLOW, Decision::Deny));
    }
    if most != Actions::NONE && viewer.iam_names(PolicySource::User, bucket, None) {
        let request = allowable.filter(|_| needed.is_in(most));
        return Ok(Decision::Deny(request.map_or_else(refused, |request| Ok(viewer.not_allowed(&request)))?));
    }
    Ok(match (is_known, rules) {
        (true, Some((rules, _))) => Decision::Deny(rules.explain(viewer, refused()?)),
        (true, None) => Decision::Deny(refused()?),
        (false, _) => folders::outside(kv, viewer, bucket)?,
    })
}

/// A conflict copy or a backup has a name that no policy foresees. So a Deny of reading the file of which it is a copy holds for the copy too.
fn forbidden_for_source(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    called: Option<S3Action>,
) -> Result<Option<DfsError>, RowError> {
    let Some(called @ (S3Action::GetObject | S3Action::GetObjectVersion)) = called else { return Ok(None) };
    let original = backup_original(target.key);
    let mut copied = conflict_sources(target.key);
    copied.extend(original.into_iter().flat_map(conflict_sources));
    for key in original.into_iter().chain(copied.iter().map(String::as_str)) {
        let denial = forbidden_by_policy(kv, viewer, &Target { key, ..*target }, called)?;
        if denial.is_some() && features::level(kv)? >= RELEASE_0_13 {
            return Ok(denial);
        }
    }
    Ok(None)
}

/// Whether an ACL or the policy allows this. A writer's own entry in the ACL of a file holds only while the writer may put that
/// key: S3 clients ask for the entry by default, and it must not outlast the share by which the file was written.
fn rules_allow(
    kv: &dyn KvRead,
    rules: &Rules,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> Result<bool, RowError> {
    if rules.allow(viewer, target, called) {
        return Ok(true);
    }
    // A managed user owns nothing, not even what it wrote before it was managed.
    if viewer.is_managed() || !rules.allow_writer(viewer, target, called) {
        return Ok(false);
    }
    if features::level(kv)? < RELEASE_0_12 {
        return Ok(true);
    }
    // The user counts, and not the link or ticket of this request. Nor does the request have the headers of a put.
    let Some(writer) = Viewer::of_principal(kv, viewer.id())? else { return Ok(false) };
    let writer = writer.with_facts(viewer.facts().clone());
    let key = Target { goes_on: true, ..Target::file(target.bucket, target.key) };
    Ok(act(kv, &writer, Requirement::of(key, Action::Write, Some(S3Action::PutObject)))?.is_allowed())
}

/// Only the caller's actions in the whole bucket allow this, because what a policy allows or forbids depends on the key. An IAM policy
/// that allows deleting the bucket allows this too, but from feature level 13 on apply also wants the owner or an administrator.
pub(super) fn purge_trash(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Decision, RowError> {
    let called = S3Action::DeleteObjectVersion;
    if Rules::of(kv, bucket)?.is_some_and(|rules| rules.deny_some_key(viewer, bucket, called)) {
        return Ok(Decision::Deny(forbidden(bucket, called)));
    }
    if let Some(denial) = viewer.iam_denial_for_some_key(bucket, called) {
        return Ok(Decision::Deny(denial));
    }
    let (target, needed) = (Target::of(bucket), RequiredRight::Action(Action::History));
    let iam = Some(IamRequest::of(target, S3Action::DeleteBucket));
    act(kv, viewer, Requirement { target, needed, called: None, iam, in_trash: false })
}

/// Settings such as access lists. Those who manage a bucket may look at them and change them.
pub(super) fn setting(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> Result<Decision, RowError> {
    let bucket = target.bucket;
    // A ticket names each setting for which it is good.
    let most = viewer.without_ticket(bucket);
    let allowed = if viewer.acts_as(&bucket.owner) { most } else { most.and(permitted(kv, viewer, bucket)?) };
    let needed = if called.reads() { Action::Read } else { Action::Write };
    let request = IamRequest::of(*target, called);
    let bound = if called.is_for_managers() { Action::Manage } else { needed };
    let mut is_allowed =
        allowed.has(Action::Manage) || (most.has(bound) && viewer.iam_allows(PolicySource::User, &request));
    let mut is_known =
        allowed != Actions::NONE || most.and(folders::granted(kv, viewer, target)?) != Actions::NONE;
    match Rules::of(kv, bucket)? {
        // Nobody has set an access list, so the lists only name the owner. Everybody who knows the bucket may see that.
        None => is_allowed |= matches!(called, S3Action::GetBucketAcl | S3Action::GetObjectAcl) && is_known,
        Some(rules) => {
            is_allowed = is_allowed || (most.has(needed) && rules_allow(kv, &rules, viewer, target, called)?);
            is_known |= most != Actions::NONE && rules.mention(viewer);
            let repairs = called.is_about_policy() && viewer.acts_as(&bucket.owner);
            if is_allowed && !repairs && rules.deny(viewer, target, called) {
                return Ok(Decision::Deny(rules.explain(viewer, forbidden(bucket, called))));
            }
        }
    }
    if is_allowed && let Some(refusal) = viewer.iam_refusal(Some(&request)) {
        return Ok(Decision::Deny(refusal));
    }
    if !is_allowed && most.has(bound) && viewer.iam_names(PolicySource::User, bucket, None) {
        return Ok(Decision::Deny(viewer.not_allowed(&request)));
    }
    if is_allowed && !viewer.covers_setting(target, called) {
        let message = format!("the ticket was not given for {}", called.as_str());
        return Ok(Decision::Deny(denied(message)));
    }
    Ok(match (is_allowed, is_known) {
        (true, _) => Decision::ALLOW,
        (false, true) => {
            Decision::Deny(refusal(kv, viewer, bucket, RequiredRight::Action(Action::Manage), Actions::NONE)?)
        }
        (false, false) => folders::outside(kv, viewer, bucket)?,
    })
}

/// Whether a copy of this version may have its tags, although the caller may not be allowed to read them. IAM policies seldom name tags
/// beside reading, so there only a Deny keeps the tags from going along.
pub fn copies_tags(kv: &dyn KvRead, viewer: &Viewer, version: Target<'_>) -> Result<bool, RowError> {
    let called = S3Action::GetObjectTagging;
    if !viewer.has_policies() || forbidden_by_policy(kv, viewer, &version, called)?.is_some() {
        return Ok(false);
    }
    let required = Requirement::of(version, Action::Read, Some(called));
    Ok(viewer.iam_allows(PolicySource::User, &IamRequest::of(version, S3Action::GetObject))
        || act(kv, &viewer.without_key_policy(), required)?.is_allowed())
}

/// The refusal, if the bucket's policy or an IAM policy denies this. Whether anything allows it is not asked here.
pub(crate) fn forbidden_by_policy(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> Result<Option<DfsError>, RowError> {
    let rules = Rules::of(kv, target.bucket)?.filter(|rules| rules.deny(viewer, target, called));
    let of_bucket = rules.map(|rules| rules.explain(viewer, forbidden(target.bucket, called)));
    Ok(of_bucket.or_else(|| viewer.iam_denial(&IamRequest::of(*target, called))))
}

pub(super) fn forbidden(bucket: &v1::BucketRow, called: S3Action) -> DfsError {
    let message = format!("the policy of bucket {:?} forbids {}", bucket.name, called.as_str());
    denied(message)
}

pub(super) fn operation(viewer: &Viewer, operation: Operation) -> Decision {
    let is_upload = viewer.has_anonymous_uploads() && operation.is_for_anonymous_uploads();
    if viewer.is_stranger() && !operation.is_for_strangers() && !is_upload {
        let message = match operation {
            Operation::InitUpload => format!(
                "without a credential one can put files of up to {} KiB: sign the request, or use a presigned URL",
                MAX_INLINE_BYTES / 1024
            ),
            _ => "this needs a credential".to_owned(),
        };
        return Decision::Deny(denied(message));
    }
    if let Err(error) = rights::require(rights::Caller::Principal(viewer.row().role()), operation) {
        return Decision::Deny(error);
    }
    if viewer.given.as_ref().is_some_and(|given| !given.is_for(operation)) {
        return Decision::Deny(denied("a link is good for reading and nothing else"));
    }
    if viewer.credential_kind() == CredentialKind::Invitation && operation != Operation::SetPassword {
        return Decision::Deny(denied("an invitation sets a password and does nothing else: log in first"));
    }
    // A password begins sessions and does nothing else. Nothing else begins one.
    if (viewer.credential_kind() == CredentialKind::Password) != (operation == Operation::BeginSession) {
        let message = "a session begins with a password, and a password does nothing else: log in first";
        return Decision::Deny(denied(message));
    }
    let makes_bucket = operation == Operation::CreateBucket && viewer.may_make_buckets();
    if viewer.is_restricted() && !operation.is_for_restricted() && !makes_bucket {
        let message = "this credential is restricted to files: use another one of this user";
        return Decision::Deny(denied(message));
    }
    if viewer.has_ticket() && !operation.is_for_tickets() {
        return Decision::Deny(denied("no ticket is good for this"));
    }
    Decision::ALLOW
}

/// What permissions allow in a bucket of somebody else.
fn permitted(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Actions, RowError> {
    let id = bucket_id(bucket)?;
    viewer.subjects().try_fold(Actions::NONE, |all, subject| {
        let row = rows::get::<Permissions>(kv, &(id, subject))?;
        Ok(all.or(Actions::known(row.map_or(0, |row| row.actions))))
    })
}

pub(super) fn bucket_id(bucket: &v1::BucketRow) -> Result<BucketId, RowError> {
    BucketId::from_slice(&bucket.bucket_id)
        .map_err(|error| RowError::inconsistent(rows::Kind::Bucket, error.to_string()))
}

/// Buckets in which this caller has permissions. So a list of buckets need not ask for each bucket of the cluster.
pub(crate) fn shared_buckets(kv: &dyn KvRead, viewer: &Viewer) -> Result<BTreeSet<BucketId>, RowError> {
    let mut found = BTreeSet::new();
    for subject in viewer.subjects() {
        let page = rows::scan::<PermissionsBySubject>(kv, &subject, None, MAX_PERMISSIONS)?;
        found.extend(page.into_iter().map(|((_, bucket), ())| bucket));
    }
    Ok(found)
}

/// `in_folder`: what the caller's folder grants allow there.
fn refusal(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
    needed: RequiredRight,
    in_folder: Actions,
) -> Result<DfsError, RowError> {
    let (doing, share) = match needed {
        RequiredRight::Action(Action::Read) => ("read files", "read"),
        RequiredRight::Action(Action::List) => ("list files", "read"),
        RequiredRight::Action(Action::Write) => ("write files", "write"),
        RequiredRight::Action(Action::Delete) => ("delete files", "write"),
        RequiredRight::Action(Action::Manage) => ("change the bucket's settings", "manage"),
        _ if features::level(kv)? < RELEASE_0_10 => {
            ("see or delete older versions and deleted files", "manage")
        }
        RequiredRight::Action(Action::History) => {
            ("purge files, or delete or change their versions", "manage")
        }
        RequiredRight::Versions => ("see older versions and deleted files", "edit"),
    };
    let refusal = format!("{} may not {doing} in bucket {:?}", viewer.row().name, bucket.name);
    let why = if !needed.is_in(viewer.most(bucket)) {
        "the role or the credential does not allow it".to_owned()
    } else if in_folder != Actions::NONE {
        format!("this folder is shared only to {}: ask the bucket's owner", in_folder.name())
    } else {
        let with = if viewer.is_stranger() { EVERYONE_NAME } else { &viewer.row().name };
        let remedy =
            format!(": its owner can allow it with `dfsctl bucket share {} {with} --{share}`", bucket.name);
        let step = Step::new("share_bucket", &[&bucket.name, with, share]);
        return Ok(denied(refusal).with_reason("not_shared").with_remedy(remedy, [step]));
    };
    Ok(denied(format!("{refusal}: {why}")))
}
