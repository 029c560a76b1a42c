//! `/buckets`.

use admin_json::Dialect;
use axum::Json;
use dfs_proto::v1;
use dfs_types::BucketName;
use http::StatusCode;
use server_kit::Problem;

use super::asked::{Asked, Body, InPath, Plain};
use super::problems::{OfBucketChange, OfBucketCreate, OfBucketDelete, OfBucketLook, OfLook};
use super::shapes::{Bucket, BucketDeleted, BucketList, CreateBucket, SetBucket};
use super::{Answer, next_cursor};

/// List buckets
///
/// Those that the caller may see.
#[utoipa::path(get, path = "/buckets", tag = "buckets", operation_id = "list_buckets",
    params(
        ("limit" = Option<u32>, Query, description = "entries of a page, 1 to 1,000; default 1,000", minimum = 1, maximum = 1000),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the last page"),
    ),
    responses((status = 200, description = "A page.", body = BucketList), OfLook))]
pub async fn list_buckets(asked: Asked) -> Answer<BucketList> {
    let query = asked.query(&["limit", "cursor"])?;
    let request = v1::ListBucketsRequest { cursor: query.cursor(), limit: query.limit()? };
    let page = asked.call(request).await?;
    Ok(Json(BucketList {
        buckets: page.buckets.iter().map(|one| Bucket::new(one, Dialect::Rest)).collect(),
        next_cursor: next_cursor(page.next_cursor),
        position: page.position,
    }))
}

/// Make a bucket
#[utoipa::path(post, path = "/buckets", tag = "buckets", operation_id = "create_bucket", request_body = CreateBucket,
    responses((status = 201, description = "Made.", body = Bucket), OfBucketCreate))]
pub async fn create_bucket(
    Plain(asked): Plain,
    Body(wanted): Body<CreateBucket>,
) -> Result<(StatusCode, Json<Bucket>), Problem> {
    let request = v1::CreateBucketRequest {
        mutation: asked.new_mutation(),
        name: BucketName::new(wanted.name)?.to_string(),
        policy: policy_of(wanted.policy, wanted.erasure.as_deref())?,
        keep_ms: wanted.keep_ms,
        realm: wanted.realm.map_or(v1::RealmKind::Unspecified, v1::RealmKind::from).into(),
        versioning: wanted.versioning.map_or(v1::Versioning::Unspecified, v1::Versioning::from).into(),
        object_lock: None,
        compression: wanted.compression.map_or(v1::Compression::None, v1::Compression::from).into(),
    };
    Ok((StatusCode::CREATED, Json(Bucket::new(&asked.call(request).await?, Dialect::Rest))))
}

/// Show a bucket
#[utoipa::path(get, path = "/buckets/{name}", tag = "buckets", operation_id = "get_bucket",
    params(("name" = String, Path, description = "bucket name")),
    responses((status = 200, description = "The bucket.", body = Bucket), OfBucketLook))]
pub async fn get_bucket(Plain(asked): Plain, InPath(name): InPath<BucketName>) -> Answer<Bucket> {
    let request = v1::GetBucketRequest { name: name.to_string() };
    Ok(Json(Bucket::new(&asked.call(request).await?, Dialect::Rest)))
}

/// Change a bucket
///
/// A new policy also holds for stored files. They get more or fewer copies in the background, and `conversion` shows
/// the progress.
#[utoipa::path(patch, path = "/buckets/{name}", tag = "buckets", operation_id = "set_bucket", request_body = SetBucket,
    params(("name" = String, Path, description = "bucket name")),
    responses((status = 200, description = "The bucket as it is now.", body = Bucket), OfBucketChange))]
pub async fn set_bucket(
    Plain(asked): Plain,
    InPath(name): InPath<BucketName>,
    Body(wanted): Body<SetBucket>,
) -> Answer<Bucket> {
    let policy = policy_of(wanted.policy, wanted.erasure.as_deref())?;
    let is_dry_run = wanted.dry_run == Some(true);
    let request = v1::SetBucketRequest {
        mutation: asked.sharing_mutation(wanted.allow_shared.unwrap_or_default()),
        name: name.to_string(),
        policy: policy.filter(|_| !is_dry_run),
        dry_run: is_dry_run.then(|| policy.unwrap_or_default()),
        keep_ms: wanted.keep_ms,
        owner: wanted.owner.unwrap_or_default(),
        versioning: wanted.versioning.map_or(v1::Versioning::Unspecified, v1::Versioning::from).into(),
        object_lock: None,
        publish: None,
        compression: wanted.compression.map(|codec| v1::Compression::from(codec).into()),
        bucket_key: None,
    };
    Ok(Json(Bucket::new(&asked.call(request).await?, Dialect::Rest)))
}

/// Delete a bucket
///
/// The bucket must be empty. Its trash stays until it has expired, and `dfsctl bucket restore` can bring the bucket back.
#[utoipa::path(delete, path = "/buckets/{name}", tag = "buckets", operation_id = "delete_bucket",
    params(("name" = String, Path, description = "bucket name")),
    responses((status = 200, description = "Deleted.", body = BucketDeleted), OfBucketDelete))]
pub async fn delete_bucket(Plain(asked): Plain, InPath(name): InPath<BucketName>) -> Answer<BucketDeleted> {
    let request = v1::DeleteBucketRequest {
        mutation: asked.new_mutation(),
        name: name.to_string(),
        ..Default::default()
    };
    let done = asked.call(request).await?;
    Ok(Json(BucketDeleted::new(name.to_string(), &done)))
}

fn policy_of(
    policy: Option<super::shapes::Policy>,
    erasure: Option<&str>,
) -> Result<Option<v1::Policy>, dfs_types::DfsError> {
    let policy = policy.map(v1::Policy::from);
    let Some(code) = erasure.map(str::parse::<dfs_types::ErasureCode>).transpose()? else {
        return Ok(policy);
    };
    let (data_shards, parity_shards) = code.numbers();
    Ok(Some(v1::Policy { data_shards, parity_shards, ..policy.unwrap_or_default() }))
}
