//! Authorization. [`authorize`] decides every request: the leader asks it before it answers or proposes, and apply asks it
//! again.
//!
//! The order of the decision:
//! 1. A principal that is disabled, and a credential that was revoked or has expired, may do nothing. [`Viewer::load`]
//!    checks that, and there is no other way to get a [`Viewer`].
//! 2. The role (`rights.rs`) and the restriction of the credential are upper bounds. So is an open import (`confinement.rs`).
//! 3. What the policy of a bucket or an IAM policy of the caller denies, no caller may do, by whichever of the
//!    request's names (`denies.rs`). The policy of an S3 key must allow it.
//! 4. Administrators, and the owner of a bucket, may do all that is left.
//! 5. Others need a permission: their own, one of a group of theirs, or one of all users (`permissions.rs`), for the
//!    bucket or for a folder that holds the key (`folders.rs`). Or an ACL or the policy lets them in (`rules.rs`), or an IAM
//!    policy does (`iam.rs`). No policy lets anybody into the trash.
//! 6. The request must be within the scope of the caller's ticket or link (`scope.rs`). A command does not carry the
//!    ticket, so only the leader checks that one, and the session policy in it (`session_policy.rs`).
//!
//! An allowed request yields an [`Authorized`], which the queries about buckets and files require. `lookup.rs` turns the
//! name or id in a request into one.

pub(crate) mod begun_read;
mod confinement;
mod denies;
mod deny_readings;
pub(crate) mod explain;
pub(crate) mod feed;
pub(crate) mod folders;
pub(crate) mod given;
mod horizon;
pub mod iam;
pub(crate) mod link_makers;
pub(crate) mod lists;
pub(crate) mod lookup;
pub(crate) mod past_access;
mod permissions;
pub mod policies;
mod proof;
pub mod realms;
pub mod rights;
mod rules;
mod s3_action;
mod scope;
mod session_policy;
pub(crate) mod summary;
mod tags;
mod viewer;
mod visibility;

pub use denies::{LOCK_READS, hidden_lock_parts, require_not_denied};
use dfs_proto::v1;
pub use dfs_types::{Action, Actions};
use dfs_types::{DfsError, ErrorCode, PrincipalId};
pub use horizon::Horizon;
pub use iam::AttachedPolicy;
use iam::IamRequest;
pub use lists::{is_asked_for as list_is_asked_for, is_looked_at, owner_of_file};
pub use permissions::copies_tags;
use permissions::{RequiredRight, Requirement};
pub(crate) use permissions::{forbidden_by_policy, shared_buckets};
pub use proof::Authorized;
use rights::Operation;
pub use rules::{Rules, stands_for_many};
pub use s3_action::S3Action;
pub use scope::{BucketChange, LISTED_METADATA, ScopeRequest, TicketScope};
pub use session_policy::{SessionRequest, session_denial, session_refusal};
pub(crate) use tags::SealedFor;
pub use tags::{OpenTags, name_of_tags};
pub use viewer::{Viewer, has_expired};

use crate::kv::KvRead;
use crate::rows::RowError;

/// The subject of permissions that all users of the cluster have.
pub const ALL_USERS: PrincipalId = PrincipalId::ALL_USERS;
/// Its name for people. No principal can have it.
pub const ALL_USERS_NAME: &str = "authenticated";
/// Callers without a credential, and those who are meant by what everybody may do.
pub const EVERYONE: PrincipalId = PrincipalId::EVERYONE;
/// Its name for people, if a bucket is shared with it. No principal can have it.
pub const EVERYONE_NAME: &str = "everyone";
/// The same, if somebody without a credential has done something. No principal can have this name either.
pub const STRANGER_NAME: &str = "(anonymous)";

/// Decides whether the caller may do this. A store that cannot be read is the only error.
pub fn authorize(kv: &dyn KvRead, viewer: &Viewer, request: AccessRequest<'_>) -> Result<Decision, RowError> {
    let decision = match request {
        AccessRequest::Operation(operation) => permissions::operation(viewer, operation),
        AccessRequest::SeeBucket(bucket) => visibility::see(kv, viewer, bucket)?,
        AccessRequest::Bucket(bucket, action) | AccessRequest::Permission(bucket, action) => {
            let required = Requirement::of(Target::of(bucket), action, permissions::of_bucket(action));
            permissions::act(kv, viewer, required)?
        }
        AccessRequest::PermissionAt(target, action) => {
            permissions::act(kv, viewer, Requirement::of(target, action, permissions::of_bucket(action)))?
        }
        AccessRequest::Manage(target, name) => {
            let required =
                Requirement::of(Target::of(target.bucket), Action::Manage, Some(S3Action::PutBucketSettings));
            permissions::act(
                kv,
                viewer,
                Requirement { iam: Some(IamRequest::named(target, name)), ..required },
            )?
        }
        AccessRequest::ChangeHistory(target, called) => {
            let needed = RequiredRight::Action(Action::History);
            let in_trash = target.version.is_some_and(|version| version.expires_ms != 0);
            let required =
                Requirement { needed, in_trash, ..Requirement::of(target, Action::History, called) };
            permissions::act(kv, viewer, required)?
        }
        AccessRequest::Trash(target, called) => {
            let required = Requirement::of(target, Action::History, Some(called));
            permissions::act(kv, viewer, Requirement { in_trash: true, ..required })?
        }
        AccessRequest::PurgeTrash(bucket) => permissions::purge_trash(kv, viewer, bucket)?,
        AccessRequest::Target(target, called) => match called.action() {
            Some(action) => {
                let mut required = Requirement::of(target, action, Some(called));
                // A list of versions is authorized as a plain list first, for which IAM demands nothing more.
                if called == S3Action::ListBucket
                    && viewer.ticket_action() == Some(S3Action::ListBucketVersions.as_str())
                {
                    required.iam = Some(IamRequest::of(target, S3Action::ListBucketVersions));
                }
                permissions::act(kv, viewer, required)?
            }
            None => permissions::setting(kv, viewer, &target, called)?,
        },
        AccessRequest::Publication(_, row, _) if !viewer.covers_publication(row) => Decision::Hidden,
        AccessRequest::Publication(bucket, row, _) if row.folder => {
            permissions::setting(kv, viewer, &Target::of(bucket), S3Action::PutBucketAcl)?
        }
        AccessRequest::Publication(bucket, row, version) => {
            let target = Target { version, ..Target::file(bucket, &row.key) };
            permissions::setting(kv, viewer, &target, S3Action::PutObjectAcl)?
        }
        AccessRequest::Scope(_) => Decision::ALLOW,
    };
    if decision.is_allowed()
        && let Some(error) =
            confinement::refusal(kv, viewer, request)?.or_else(|| session_policy::refusal(viewer, request))
    {
        return Ok(Decision::Deny(error));
    }
    if decision.is_allowed()
        && let Some(error) = denies::refusal(kv, viewer, request)?
    {
        return Ok(Decision::Deny(error));
    }
    Ok(match scope::refusal(viewer, request) {
        Some(why) if decision.is_allowed() => Decision::OutOfScope(denied(why)),
        _ => decision,
    })
}

/// What a caller wants to do.
#[derive(Clone, Copy, Debug)]
pub enum AccessRequest<'a> {
    /// An operation, as far as it concerns no bucket. Each call is asked this first.
    Operation(Operation),
    /// To know that this bucket exists. All who may do anything in it may know that.
    SeeBucket(&'a v1::BucketRow),
    /// Something with the bucket as a whole. A ticket for one key is not enough.
    Bucket(&'a v1::BucketRow, Action),
    /// Whether the caller has this permission in the bucket, for whichever key. It qualifies a request that is authorized by
    /// itself: for example, those who may see the history are told that a file was deleted.
    Permission(&'a v1::BucketRow, Action),
    /// The same for one key, so that a folder grant counts too.
    PermissionAt(Target<'a>, Action),
    /// Whether the caller has all of [`Action::History`], and not only [`Actions::VERSIONS`]. It qualifies a request in the same
    /// way. A policy can allow it too, by the name that is given.
    ChangeHistory(Target<'a>, Option<S3Action>),
    /// Whether the caller manages the bucket, or has this action on the target from an IAM policy. It qualifies a request too. Bucket
    /// policies never see the name, so a new one cannot widen their wildcards.
    Manage(Target<'a>, &'static str),
    /// Whether the caller may do this with what S3 does not list: deleted files, and versions that are only kept for a while. It
    /// qualifies a request too. From feature level 12 on, no policy can allow it.
    Trash(Target<'a>, S3Action),
    /// To purge all deleted files of the bucket, without a decision for each key.
    PurgeTrash(&'a v1::BucketRow),
    /// Something with a file, a list or a setting, by the name that policies have for it.
    Target(Target<'a>, S3Action),
    /// To begin, continue or end a publication, with its version if it is of a file. That is to decide who may read it.
    Publication(&'a v1::BucketRow, &'a v1::PublicationRow, Option<&'a v1::VersionRow>),
    /// A part of a request that only the ticket or link can refuse here. Apply, or another request, decides the rest.
    Scope(ScopeRequest<'a>),
}

/// What somebody wants to do something with.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub bucket: &'a v1::BucketRow,
    /// The key of a file, or the prefix of a list. Empty: the bucket itself.
    pub key: &'a str,
    /// The version of the file, if there is one. It can have an access list of its own.
    pub version: Option<&'a v1::VersionRow>,
    /// The request continues an upload. Policies have looked at the headers of the first request, and this one has none of them.
    pub goes_on: bool,
}

impl<'a> Target<'a> {
    pub fn of(bucket: &'a v1::BucketRow) -> Self {
        Self { bucket, key: "", version: None, goes_on: false }
    }

    pub fn file(bucket: &'a v1::BucketRow, key: &'a str) -> Self {
        Self { key, ..Self::of(bucket) }
    }
}

#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub enum Decision {
    Allow(Authorized<()>),
    /// The caller may know that the thing exists, but may not do this with it.
    Deny(DfsError),
    /// The principal may do this, but the ticket or link is for something else.
    OutOfScope(DfsError),
    /// The caller knows the bucket only by folder grants, and none of them covers this. No file exists there for the caller.
    OutsideFolders(DfsError),
    /// The caller gets the same response as if the thing did not exist.
    Hidden,
}

impl Decision {
    const ALLOW: Self = Self::Allow(Authorized::PROOF);

    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Allow(_))
    }

    /// The proof, or the refusal. `hidden` makes the error for a caller who must not learn that the thing exists.
    pub fn or_hidden(self, hidden: impl FnOnce() -> DfsError) -> Result<Authorized<()>, DfsError> {
        match self {
            Self::Allow(proof) => Ok(proof),
            Self::Deny(error) | Self::OutOfScope(error) | Self::OutsideFolders(error) => Err(error),
            Self::Hidden => Err(hidden()),
        }
    }
}

/// [`authorize`] for requests that hide nothing: operations, and parts of a scope.
pub fn require(kv: &dyn KvRead, viewer: &Viewer, request: AccessRequest<'_>) -> Result<(), DfsError> {
    authorize(kv, viewer, request)?.or_hidden(|| denied("you may not call this")).map(drop)
}

fn denied(message: impl Into<String>) -> DfsError {
    DfsError::new(ErrorCode::PermissionDenied, message)
}
