//! Session policies, which narrow the temporary credentials from `AssumeRole`. They allow nothing by themselves.
//!
//! The member that gives a ticket compares the signed request with the policy ([`session_refusal`]). A ticket for an object
//! is then the usual one, which is good for that key alone. A ticket for a whole bucket carries the policy, and [`refusal`]
//! compares it with each key and each prefix that the gateway then names. Apply sees no tickets, so it has no part in this.

use dfs_proto::v1;
use dfs_types::DfsError;

use super::{AccessRequest, S3Action, ScopeRequest, Target, Viewer, denied, deny_readings, iam, policies};

/// The actions on a bucket that have an `s3:prefix`.
const LISTINGS: [&str; 4] = [
    "s3:ListBucket",
    "s3:ListBucketVersions",
    "s3:ListBucketMultipartUploads",
    "s3:ListenBucketNotification",
];

/// An action by its name in IAM, and what it is done with.
#[derive(Clone, Copy, Debug)]
pub struct SessionRequest<'a> {
    pub action: &'a str,
    pub bucket: &'a str,
    /// As in [`Target`].
    pub key: &'a str,
    /// As in [`Target`].
    pub goes_on: bool,
}

/// None if a statement allows the request and none denies it. A Deny of an action also denies its version form.
pub fn session_refusal(
    policy: &v1::SessionPolicy,
    viewer: &Viewer,
    request: SessionRequest<'_>,
) -> Option<DfsError> {
    decide(policy, viewer, request, true)
}

/// The same for an action that needs no Allow.
pub fn session_denial(
    policy: &v1::SessionPolicy,
    viewer: &Viewer,
    request: SessionRequest<'_>,
) -> Option<DfsError> {
    decide(policy, viewer, request, false)
}

fn decide(
    policy: &v1::SessionPolicy,
    viewer: &Viewer,
    request: SessionRequest<'_>,
    needs_allow: bool,
) -> Option<DfsError> {
    let SessionRequest { action, bucket, key, goes_on } = request;
    let lists = LISTINGS.contains(&action);
    let resource = if lists || key.is_empty() { bucket.to_owned() } else { format!("{bucket}/{key}") };
    // The conditions of a session policy look at no row, and at the action only to see whether it has a prefix.
    let row = v1::BucketRow::default();
    let target = Target { goes_on, ..Target::file(&row, key) };
    let called = if lists { S3Action::ListBucket } else { S3Action::GetObject };
    let name = action.to_ascii_lowercase();
    let any = |denies: bool| {
        policy.statements.iter().filter(|statement| statement.denies == denies).any(|statement| {
            (iam::names(statement, &name) || deny_readings::names_action(statement, viewer, &name))
                && policies::applies(statement, viewer, &resource, &target, called)
        })
    };
    let verdict = match (any(true), !needs_allow || any(false)) {
        (true, _) => "denies",
        (false, false) => "does not allow",
        (false, true) => return None,
    };
    let prefix = if lists { format!(" with the prefix {key:?}") } else { String::new() };
    let message = format!("the session policy {verdict} {action} on \"arn:aws:s3:::{resource}\"{prefix}");
    Some(denied(message).with_reason("outside_session_policy"))
}

/// Why the session policy in the caller's ticket refuses a request. Settings of buckets were decided with the ticket.
pub(super) fn refusal(viewer: &Viewer, request: AccessRequest<'_>) -> Option<DfsError> {
    let policy = viewer.session_policy.as_deref()?;
    let ask = |called: S3Action, bucket: &str, key: &str| {
        session_refusal(
            policy,
            viewer,
            SessionRequest { action: called.as_str(), bucket, key, goes_on: false },
        )
    };
    match request {
        // A list of versions is authorized as a plain list first.
        AccessRequest::Target(Target { bucket, key, .. }, S3Action::ListBucket) => ask(
            S3Action::ListBucketVersions,
            &bucket.name,
            key,
        )
        .and(ask(S3Action::ListBucket, &bucket.name, key)),
        AccessRequest::Target(Target { bucket, key, .. }, called)
            if called.is_of_file() || LISTINGS.contains(&called.as_str()) =>
        {
            ask(called, &bucket.name, key)
        }
        AccessRequest::Scope(ScopeRequest::LiftLock(bucket, key)) => {
            ask(S3Action::BypassGovernanceRetention, bucket, key)
        }
        _ => None,
    }
}
