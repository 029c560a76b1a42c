//! `/policies` and `/access`: IAM policies, and who can use a path.

use std::str::FromStr;

use admin_json::{AccessEntry, Dialect, IamPolicy};
use axum::Json;
use dfs_proto::v1;
use dfs_types::DfsError;

use super::asked::{Asked, Body, InPath, Plain};
use super::input::invalid;
use super::problems::{OfGrantLook, OfPolicyChange, OfPolicyLook, OfPolicyRemove};
use super::shapes::{AccessReport, IamPolicyList, IamPolicyRemoved, PutIamPolicy, SetAttachment, User};
use super::{Answer, next_cursor};

/// The name of a policy in a path. The operation checks its form.
pub struct PolicyName(String);

impl FromStr for PolicyName {
    type Err = DfsError;

    fn from_str(text: &str) -> Result<Self, DfsError> {
        Ok(Self(text.to_owned()))
    }
}

/// List IAM policies
///
/// Only for administrators.
#[utoipa::path(get, path = "/policies", tag = "policies", operation_id = "list_policies",
    params(("cursor" = Option<String>, Query, description = "`next_cursor` of the last page")),
    responses((status = 200, description = "A page, without the documents.", body = IamPolicyList), OfPolicyLook))]
pub async fn list_policies(asked: Asked) -> Answer<IamPolicyList> {
    let cursor = asked.query(&["cursor"])?.cursor();
    let page = asked.call(v1::ListIamPoliciesRequest { cursor }).await?;
    Ok(Json(IamPolicyList {
        policies: page.iam_policies.iter().map(|policy| IamPolicy::new(policy, Dialect::Rest)).collect(),
        next_cursor: next_cursor(page.next_cursor),
        position: page.position,
    }))
}

/// Show an IAM policy
///
/// Only for administrators.
#[utoipa::path(get, path = "/policies/{name}", tag = "policies", operation_id = "get_policy",
    params(("name" = String, Path, description = "name of the policy")),
    responses((status = 200, description = "The policy.", body = IamPolicy), OfPolicyLook))]
pub async fn get_policy(Plain(asked): Plain, InPath(name): InPath<PolicyName>) -> Answer<IamPolicy> {
    let policy = asked.call(v1::GetIamPolicyRequest { name: name.0 }).await?;
    Ok(Json(IamPolicy::new(&policy, Dialect::Rest)))
}

/// Create or replace an IAM policy
///
/// Only for administrators. Its Allows reach only the buckets of its owner, and its Denies hold in all buckets. `warnings` names
/// the parts of the document that have no effect.
#[utoipa::path(put, path = "/policies/{name}", tag = "policies", operation_id = "put_policy", request_body = PutIamPolicy,
    params(("name" = String, Path, description = "1 to 128 letters, digits and `+ = , . @ _ -`")),
    responses((status = 200, description = "The policy as it is now.", body = IamPolicy), OfPolicyChange))]
pub async fn put_policy(
    Plain(asked): Plain,
    InPath(name): InPath<PolicyName>,
    Body(wanted): Body<PutIamPolicy>,
) -> Answer<IamPolicy> {
    let request = v1::PutIamPolicyRequest {
        mutation: asked.new_mutation(),
        name: name.0,
        document: wanted.document,
        owner: wanted.owner.unwrap_or_default(),
        only: None,
        all_buckets: wanted.all_buckets.unwrap_or(false),
    };
    Ok(Json(IamPolicy::new(&asked.call(request).await?, Dialect::Rest)))
}

/// Remove an IAM policy
///
/// Only for administrators. A policy that is attached is not removed.
#[utoipa::path(delete, path = "/policies/{name}", tag = "policies", operation_id = "remove_policy",
    params(("name" = String, Path, description = "name of the policy")),
    responses((status = 200, description = "Removed.", body = IamPolicyRemoved), OfPolicyRemove))]
pub async fn remove_policy(
    Plain(asked): Plain,
    InPath(name): InPath<PolicyName>,
) -> Answer<IamPolicyRemoved> {
    let request = v1::DeleteIamPolicyRequest { mutation: asked.new_mutation(), name: name.0.clone() };
    let done = asked.call(request).await?;
    Ok(Json(IamPolicyRemoved { name: name.0, position: done.position }))
}

/// Attach an IAM policy to a user or group, or detach it
///
/// Only for administrators. Repeating either changes nothing.
#[utoipa::path(put, path = "/policies/{name}/attachments", tag = "policies", operation_id = "set_attachment", request_body = SetAttachment,
    params(("name" = String, Path, description = "name of the policy")),
    responses((status = 200, description = "The user or group as it is now.", body = User), OfPolicyChange))]
pub async fn set_attachment(
    Plain(asked): Plain,
    InPath(name): InPath<PolicyName>,
    Body(wanted): Body<SetAttachment>,
) -> Answer<User> {
    let request = v1::AttachIamPolicyRequest {
        mutation: asked.new_mutation(),
        name: name.0,
        with: wanted.with,
        attached: wanted.attached,
    };
    Ok(Json(asked.call(request).await?.into()))
}

/// Show who can read and write a path, and why
///
/// For those who may manage the bucket.
#[utoipa::path(get, path = "/access", tag = "policies", operation_id = "explain_access",
    params(
        ("path" = String, Query, description = "`/bucket/key` of a file, or of a folder with a slash at its end"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the last page"),
    ),
    responses((status = 200, description = "A page.", body = AccessReport), OfGrantLook))]
pub async fn explain_access(asked: Asked) -> Answer<AccessReport> {
    let query = asked.query(&["path", "cursor"])?;
    let path = query.text("path").ok_or_else(|| invalid("the parameter \"path\" is missing"))?.to_owned();
    let page =
        asked.call(v1::ExplainAccessRequest { path, cursor: query.cursor(), without_links: false }).await?;
    Ok(Json(AccessReport {
        entries: page.entries.iter().map(AccessEntry::from).collect(),
        missing: page.missing,
        file_acls: page.file_acls,
        next_cursor: next_cursor(page.next_cursor),
        position: page.position,
    }))
}
