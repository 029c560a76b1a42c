//! What role, credential, permissions, ACLs and the policy say about a request. [`authorize`](super::authorize) has the order.
//!
//! Apply stores the refusals of this file as results of commands, so their messages change only with a feature level.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_proto::v1::CredentialKind;
use dfs_types::limits::{MAX_INLINE_BYTES, MAX_PERMISSIONS};
use dfs_types::{Action, Actions, BucketId, DfsError, Step};

use super::rights::{self, Operation};
use super::{Decision, EVERYONE_NAME, Rules, S3Action, Target, Viewer, denied, folders};
use crate::kv::KvRead;
use crate::rows::permissions::{Permissions, PermissionsBySubject};
use crate::rows::{self, RowError};
use crate::rules::features::{self, RELEASE_0_10, RELEASE_0_12};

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
fn usually_allowed(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Actions, RowError> {
    let most = viewer.most(bucket);
    Ok(if viewer.acts_as(&bucket.owner) { most } else { most.and(permitted(kv, viewer, bucket)?) })
}

/// `called` is what policies and ACLs are asked about.
pub(super) fn act(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    needed: RequiredRight,
    called: Option<S3Action>,
) -> Result<Decision, RowError> {
    let bucket = target.bucket;
    let mut allowed = usually_allowed(kv, viewer, bucket)?;
    let mut in_folder = Actions::NONE;
    if !needed.is_in(allowed) && viewer.most(bucket) != Actions::NONE {
        in_folder = folders::granted(kv, viewer, target)?;
        allowed = allowed.or(viewer.most(bucket).and(in_folder));
    }
    let refused = || refusal(kv, viewer, bucket, needed, in_folder);
    let is_given =
        |called| viewer.given.as_ref().is_some_and(|given| given.allows(bucket, target.key, called));
    let is_published = called.is_some_and(is_given);
    let mut is_allowed = needed.is_in(allowed) || is_published;
    let mut is_known = allowed.or(in_folder) != Actions::NONE || is_published;
    if let (Some(rules), Some(called)) = (Rules::of(kv, bucket)?, called) {
        let most = viewer.most(bucket);
        is_allowed = is_allowed || (needed.is_in(most) && rules_allow(kv, &rules, viewer, target, called)?);
        is_known |= most != Actions::NONE && rules.mention(viewer);
        if is_allowed && rules.deny(viewer, target, called) {
            return Ok(Decision::Deny(rules.explain(viewer, forbidden(bucket, called))));
        }
        if !is_allowed && is_known {
            return Ok(Decision::Deny(rules.explain(viewer, refused()?)));
        }
    }
    Ok(match (is_allowed, is_known) {
        (true, _) => Decision::ALLOW,
        (false, true) => Decision::Deny(refused()?),
        (false, false) => folders::outside(kv, viewer, bucket)?,
    })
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
    if !rules.allow_writer(viewer, target, called) {
        return Ok(false);
    }
    if features::level(kv)? < RELEASE_0_12 {
        return Ok(true);
    }
    // The user counts, and not the link or ticket of this request. Nor does the request have the headers of a put.
    let Some(writer) = Viewer::of_principal(kv, viewer.id())? else { return Ok(false) };
    let writer = writer.with_facts(viewer.facts().clone());
    let key = Target { goes_on: true, ..Target::file(target.bucket, target.key) };
    Ok(act(kv, &writer, &key, RequiredRight::Action(Action::Write), Some(S3Action::PutObject))?.is_allowed())
}

/// Only the caller's actions in the whole bucket allow this. What a policy allows or forbids depends on the key.
pub(super) fn purge_trash(
    kv: &dyn KvRead,
    viewer: &Viewer,
    bucket: &v1::BucketRow,
) -> Result<Decision, RowError> {
    let called = S3Action::DeleteObjectVersion;
    if Rules::of(kv, bucket)?.is_some_and(|rules| rules.deny_some_key(viewer, bucket, called)) {
        return Ok(Decision::Deny(forbidden(bucket, called)));
    }
    act(kv, viewer, &Target::of(bucket), RequiredRight::Action(Action::History), None)
}

/// Whether the caller may know that a bucket exists. All who may do anything in it may know that.
pub(super) fn see(kv: &dyn KvRead, viewer: &Viewer, bucket: &v1::BucketRow) -> Result<Decision, RowError> {
    let mut allowed = usually_allowed(kv, viewer, bucket)?;
    if allowed == Actions::NONE {
        allowed = viewer.most(bucket).and(folders::granted_anywhere(kv, viewer, bucket)?);
    }
    let Some(rules) = Rules::of(kv, bucket)? else {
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
    let mut is_allowed = allowed.has(Action::Manage);
    let mut is_known =
        allowed != Actions::NONE || most.and(folders::granted(kv, viewer, target)?) != Actions::NONE;
    match Rules::of(kv, bucket)? {
        // Nobody has set an access list, so the lists only name the owner. Everybody who knows the bucket may see that.
        None => is_allowed |= matches!(called, S3Action::GetBucketAcl | S3Action::GetObjectAcl) && is_known,
        Some(rules) => {
            let needed = if called.reads() { Action::Read } else { Action::Write };
            is_allowed = is_allowed || (most.has(needed) && rules_allow(kv, &rules, viewer, target, called)?);
            is_known |= most != Actions::NONE && rules.mention(viewer);
            let repairs = called.is_about_policy() && viewer.acts_as(&bucket.owner);
            if is_allowed && !repairs && rules.deny(viewer, target, called) {
                return Ok(Decision::Deny(rules.explain(viewer, forbidden(bucket, called))));
            }
        }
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

/// The refusal, if the policy of a bucket forbids this. Whether anything allows it is not asked here.
pub(crate) fn forbidden_by_policy(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: &Target<'_>,
    called: S3Action,
) -> Result<Option<DfsError>, RowError> {
    let rules = Rules::of(kv, target.bucket)?.filter(|rules| rules.deny(viewer, target, called));
    Ok(rules.map(|rules| rules.explain(viewer, forbidden(target.bucket, called))))
}

fn forbidden(bucket: &v1::BucketRow, called: S3Action) -> DfsError {
    let message = format!("the policy of bucket {:?} forbids {}", bucket.name, called.as_str());
    denied(message)
}

pub(super) fn operation(viewer: &Viewer, operation: Operation) -> Decision {
    if viewer.is_stranger() && !operation.is_for_strangers() {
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
