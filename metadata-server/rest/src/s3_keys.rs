//! `/s3_keys`: the credentials with which S3 tools sign their requests to a gateway.

use axum::Json;
use dfs_proto::v1;
use dfs_types::CredentialId;
use http::StatusCode;
use server_kit::Problem;

use super::asked::{Asked, Body, InPath, Plain};
use super::input::invalid;
use super::problems::{OfKeyLook, OfKeyRevoke, OfS3KeyCreate};
use super::shapes::{CreateS3Key, KeyRevoked, NewS3Key, S3Key, S3KeyList};
use super::{Answer, Secret, secret, users};

/// List S3 keys
///
/// Your own, or as an administrator those of another user.
#[utoipa::path(get, path = "/s3_keys", tag = "users", operation_id = "list_s3_keys",
    params(("user" = Option<String>, Query, description = "whose keys; absent: yours")),
    responses((status = 200, description = "All S3 keys of the user.", body = S3KeyList), OfKeyLook))]
pub async fn list_s3_keys(asked: Asked) -> Answer<S3KeyList> {
    let user = asked.query(&["user"])?.text("user").unwrap_or_default().to_owned();
    let list = asked.call(v1::ListS3KeysRequest { user }).await?;
    Ok(Json(S3KeyList { keys: list.keys.into_iter().map(S3Key::from).collect(), position: list.position }))
}

/// Make an S3 key
///
/// For yourself, or as an administrator for another user. Only this answer has the secret.
#[utoipa::path(post, path = "/s3_keys", tag = "users", operation_id = "create_s3_key", request_body = CreateS3Key,
    responses((status = 201, description = "Made.", body = NewS3Key), OfS3KeyCreate))]
pub async fn create_s3_key(
    Plain(asked): Plain,
    Body(wanted): Body<CreateS3Key>,
) -> Result<(StatusCode, Secret<NewS3Key>), Problem> {
    let CreateS3Key { label, user, lifetime_ms, buckets, access, prefix, policy, current_password } = wanted;
    let (mutation, user) = (asked.new_mutation(), user.unwrap_or_default());
    let (lifetime_ms, current) = (lifetime_ms.unwrap_or(0), current_password.unwrap_or_default());
    let key = match policy {
        Some(_) if buckets.is_some() || access.is_some() || prefix.is_some() => {
            return Err(invalid(
                "a key with a policy has no buckets, access or prefix: name them in the policy",
            ));
        }
        // A script whose variable is empty must not get a key without limits.
        Some(document) if document.trim().is_empty() => {
            return Err(invalid("the policy is blank: leave it out for a key with all rights of its user"));
        }
        Some(document) => {
            let request = v1::CreateS3KeyWithPolicyRequest {
                mutation,
                user,
                label,
                lifetime_ms,
                current,
                document,
                ..Default::default()
            };
            asked.call(request).await?
        }
        None => {
            let request = v1::CreateS3KeyRequest {
                mutation,
                user,
                label,
                lifetime_ms,
                current,
                buckets: buckets.unwrap_or_default(),
                actions: access.map_or(0, |access| access.actions()),
                key_prefix: prefix.unwrap_or_default(),
                ..Default::default()
            };
            asked.call(request).await?
        }
    };
    Ok((StatusCode::CREATED, secret(key.into())))
}

/// Revoke an S3 key
///
/// All gateways refuse it from the next request on.
#[utoipa::path(delete, path = "/s3_keys/{id}", tag = "users", operation_id = "revoke_s3_key",
    params(("id" = String, Path, description = "`key_id` of the key")),
    responses((status = 200, description = "Revoked.", body = KeyRevoked), OfKeyRevoke))]
pub async fn revoke_s3_key(asked: Plain, id: InPath<CredentialId>) -> Answer<KeyRevoked> {
    users::revoke_key(asked, id).await
}
