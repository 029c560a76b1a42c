//! Quotas of buckets and users. What they have stands in `/buckets/{name}` and `/users/{name}`.

use axum::Json;
use dfs_proto::v1;
use dfs_types::BucketName;

use super::Answer;
use super::asked::{Asked, Body, InPath, Plain};
use super::problems::OfQuota;
use super::shapes::{SetQuota, Usage};
use super::users::Name;

/// Limit a bucket
///
/// Only for administrators. Both limits are replaced, so `{}` ends them. What is stored stays, also if it is more.
#[utoipa::path(put, path = "/buckets/{name}/quota", tag = "buckets", operation_id = "set_bucket_quota", request_body = SetQuota,
    params(("name" = String, Path, description = "bucket name")),
    responses((status = 200, description = "What the bucket has, and its limits now.", body = Usage), OfQuota))]
pub async fn set_bucket_quota(
    Plain(asked): Plain,
    InPath(name): InPath<BucketName>,
    Body(wanted): Body<SetQuota>,
) -> Answer<Usage> {
    set(&asked, name.to_string(), String::new(), wanted).await
}

/// Limit a user
///
/// Only for administrators. The limits hold for all buckets of the user together, no matter who writes there. Both are
/// replaced, so `{}` ends them. What is stored stays, also if it is more.
#[utoipa::path(put, path = "/users/{name}/quota", tag = "users", operation_id = "set_user_quota", request_body = SetQuota,
    params(("name" = String, Path, description = "name of the user")),
    responses((status = 200, description = "What the user has, and the limits now.", body = Usage), OfQuota))]
pub async fn set_user_quota(
    Plain(asked): Plain,
    InPath(name): InPath<Name>,
    Body(wanted): Body<SetQuota>,
) -> Answer<Usage> {
    set(&asked, String::new(), name.0, wanted).await
}

async fn set(asked: &Asked, bucket: String, user: String, wanted: SetQuota) -> Answer<Usage> {
    let mutation = asked.new_mutation();
    let request = v1::SetQuotaRequest { mutation, bucket, user, limits: Some(wanted.into()), clear: true };
    Ok(Json(asked.call(request).await?.usage.unwrap_or_default().into()))
}
