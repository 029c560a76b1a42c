//! Denies of actions that no request is authorized by. Aborting an upload is allowed with `s3:PutObject`, and reading a bucket's CORS
//! rules with the right to manage it, but a Deny of the operation's own name must stop it too.
//!
//! An S3 request has such names in its ticket. Apply sees no ticket, so these bind at every feature level.

use dfs_proto::v1;
use dfs_types::DfsError;

use super::iam::{IamRequest, UNNAMED_SETTING};
use super::rights::Operation;
use super::visibility::LIST_BUCKETS;
use super::{AccessRequest, Rules, S3Action, Target, Viewer, denied};
use crate::kv::KvRead;
use crate::rows::RowError;

const LISTEN: &str = "s3:ListenBucketNotification";
/// The actions of [`hidden_lock_parts`].
pub const LOCK_READS: [&str; 2] = ["s3:GetObjectRetention", "s3:GetObjectLegalHold"];

/// Refuses the action of this name if the bucket's policy, or a policy of the caller, denies it. It does not ask what allows it.
pub fn require_not_denied(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: Target<'_>,
    name: &str,
) -> Result<(), DfsError> {
    denial(kv, viewer, &IamRequest::named(target, name))?.map_or(Ok(()), Err)
}

/// Whether a Deny hides the retention and the legal hold of this version, which otherwise come with the right to read it.
pub fn hidden_lock_parts(
    kv: &dyn KvRead,
    viewer: &Viewer,
    target: Target<'_>,
) -> Result<[bool; 2], DfsError> {
    let mut hidden = [false; 2];
    if target.bucket.object_lock.is_some() && viewer.has_rules_in(target.bucket) {
        for (is_hidden, name) in hidden.iter_mut().zip(LOCK_READS) {
            *is_hidden =
                viewer.ticket_denies(name) || denial(kv, viewer, &IamRequest::named(target, name))?.is_some();
        }
    }
    Ok(hidden)
}

/// Why a request that is otherwise allowed is denied.
pub(super) fn refusal(
    kv: &dyn KvRead,
    viewer: &Viewer,
    request: AccessRequest<'_>,
) -> Result<Option<DfsError>, RowError> {
    let (target, called) = match request {
        AccessRequest::Operation(Operation::ListBuckets) => return Ok(of_bucket_list(viewer)),
        AccessRequest::Target(target, called) => (target, called),
        AccessRequest::Manage(target, name) if target.key.is_empty() => {
            // The name that IAM has for sharing means only itself in a bucket's policy.
            if viewer.has_strict_denies()
                && name != UNNAMED_SETTING
                && let Some(error) = denial(kv, viewer, &IamRequest::named(target, name))?
            {
                return Ok(Some(error));
            }
            (target, S3Action::PutBucketSettings)
        }
        AccessRequest::SeeBucket(bucket)
        | AccessRequest::Bucket(bucket, _)
        | AccessRequest::Permission(bucket, _) => (Target::of(bucket), S3Action::PutBucketSettings),
        _ => return Ok(None),
    };
    let key = if called.is_of_file() { target.key } else { "" };
    for name in viewer.deniable_actions(&target.bucket.name, key) {
        let asked = match name.as_str() {
            // Only the listing has the prefix.
            LISTEN if called != S3Action::ListBucket => continue,
            LISTEN | "s3:ListBucket" => IamRequest::listing(target, name),
            _ => IamRequest::named(Target { key, ..target }, name),
        };
        if let Some(error) = denial(kv, viewer, &asked)? {
            return Ok(Some(error));
        }
    }
    Ok(None)
}

fn of_bucket_list(viewer: &Viewer) -> Option<DfsError> {
    if viewer.has_ticket() && viewer.ticket_action() != Some(LIST_BUCKETS) {
        return None;
    }
    viewer.iam_denial(&IamRequest::named(Target::of(&v1::BucketRow::default()), LIST_BUCKETS))
}

fn denial(kv: &dyn KvRead, viewer: &Viewer, request: &IamRequest<'_>) -> Result<Option<DfsError>, RowError> {
    let bucket = request.target.bucket;
    if let Some(rules) = Rules::of(kv, bucket)? {
        let is_about = request.matcher(viewer);
        let is_for_caller =
            |one: &v1::PolicyStatement| one.principals.iter().any(|id| viewer.is_meant_by(id));
        let mut statements = rules.0.policy.iter().flat_map(|policy| &policy.statements);
        if statements.any(|one| one.denies && is_for_caller(one) && is_about(one)) {
            let message = format!("the policy of bucket {:?} forbids {}", bucket.name, request.name);
            return Ok(Some(rules.explain(viewer, denied(message))));
        }
    }
    Ok(viewer.iam_denial(request))
}
