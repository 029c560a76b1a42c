//! Buckets: list, create, look at, delete.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::{Bucket, ObjectLock, PrincipalInfo};
use dfs_client::{BucketOptions, Client, ErrorCode};
use dfs_types::ids::hex;
use dfs_types::limits::MAX_BUCKET_TAGS;
use dfs_types::{BucketName, Tags};
use http::StatusCode;
use http::header::LOCATION;

use super::error::S3Error;
use super::request::Request;
use super::tagging;
use super::xml::Writer;
use crate::{dates, virtual_host};

/// Buckets in one answer, as in S3.
const MAX_BUCKETS: u32 = 10_000;
/// The only region where a bucket of one's own can be created again.
const FIRST_REGION: &str = "us-east-1";

/// GET of the service: all buckets that the caller may see.
pub async fn list(request: &Request) -> Result<Response, S3Error> {
    let most = request.number("max-buckets", MAX_BUCKETS, MAX_BUCKETS)? as usize;
    let (after, prefix) = (request.asked("continuation-token"), request.asked("prefix").unwrap_or_default());
    let after = after.unwrap_or_default();
    if !after.is_empty() {
        BucketName::new(after)?;
    }
    // A stranger has no buckets, and those of others can be used by their names.
    let (caller, buckets) = match request.is_strangers() {
        true => (PrincipalInfo::default(), Vec::new()),
        false => (request.client().who_am_i().await?, request.client().buckets().await?),
    };
    let asked_for = |bucket: &&Bucket| bucket.name.as_str() > after && bucket.name.starts_with(prefix);
    let mut page: Vec<&Bucket> = buckets.iter().filter(asked_for).take(most + 1).collect();
    let more = page.len() > most;
    page.truncate(most);

    let mut document = Writer::new();
    document.open_answer("ListAllMyBucketsResult");
    document.person("Owner", &hex(&caller.principal_id), &caller.name);
    document.open("Buckets");
    for bucket in &page {
        document.open("Bucket");
        document.text("Name", &bucket.name);
        document.text("CreationDate", &dates::iso(bucket.created_unix_ms));
        document.text("BucketRegion", &request.gateway.behaviour.region);
        document.close("Bucket");
    }
    document.close("Buckets");
    if let Some(last) = page.last().filter(|_| more) {
        document.text("ContinuationToken", &last.name);
    }
    if !prefix.is_empty() {
        document.text("Prefix", prefix);
    }
    document.close("ListAllMyBucketsResult");
    Ok(document.into_response())
}

/// PUT of a bucket.
pub async fn create(request: &Request, body: Body) -> Result<Response, S3Error> {
    let (name, region) = (request.address.bucket.as_str(), request.gateway.behaviour.region.as_str());
    if !is_host_name(name) {
        return Err(S3Error::new("InvalidBucketName", "a new bucket needs a name that a host can have too"));
    }
    let tags = configuration(request, body).await?;
    let wants_lock = request.header("x-amz-bucket-object-lock-enabled").unwrap_or("false");
    let object_lock = match wants_lock.to_ascii_lowercase().as_str() {
        "false" => None,
        "true" => Some(ObjectLock::default()),
        _ => return Err(S3Error::new("InvalidArgument", "object lock is enabled or not: true or false")),
    };
    let options = BucketOptions { object_lock, ..Default::default() };
    match request.client().create_bucket(name, options).await {
        Ok(_) => {}
        Err(error) if error.code == ErrorCode::AlreadyExists => {
            let Some(own) = find_usable(request.client(), name).await? else {
                return Err(S3Error::new("BucketAlreadyExists", "somebody else has a bucket with this name"));
            };
            if own.owner != request.client().who_am_i().await?.principal_id {
                return Err(already_usable());
            }
            // Nobody shall believe that a public bucket is private now, or the other way round.
            let is_public = request.header("x-amz-acl").is_some_and(|list| list.starts_with("public-"));
            if (own.public && !own.public_to_networks) != is_public && !(is_public && own.ignores_public_acls)
            {
                let message = "you have this bucket already, with another ACL";
                return Err(S3Error::new("BucketAlreadyExists", message));
            }
            // Who wants object lock must not take a bucket for one that has it.
            if region != FIRST_REGION || (object_lock.is_some() && own.object_lock.is_none()) {
                return Err(S3Error::new("BucketAlreadyOwnedByYou", "you have this bucket already"));
            }
        }
        // Tools create a bucket before they upload to it, also with a key that is only for that bucket.
        Err(error) if error.code == ErrorCode::PermissionDenied => {
            return Err(find_usable(request.client(), name)
                .await?
                .map_or(error.into(), |_| already_usable()));
        }
        Err(error) => return Err(error.into()),
    }
    if !tags.is_empty() {
        request.client().set_bucket_tags(name, &tags).await?;
    }
    Ok((StatusCode::OK, [(LOCATION, format!("/{name}"))]).into_response())
}

/// Reads the body of a CreateBucket, and returns the bucket's tags. Any region will do, because a cluster has only one.
async fn configuration(request: &Request, body: Body) -> Result<Tags, S3Error> {
    // With the bucket in a host name that the gateway does not know, the PUT of an object has the path of a bucket.
    let may_be_object = virtual_host::could_name_bucket(request.headers().get(http::header::HOST));
    let hinted = |error: S3Error| if may_be_object { error.with_hint(virtual_host::HINT) } else { error };
    let Some(document) = request.optional_document(body).await.map_err(hinted)? else {
        // Content-MD5 says nothing, because some libraries send it with every request.
        let describes_content = |name: &str| {
            ["x-amz-copy-source", "x-amz-trailer"].contains(&name)
                || name.starts_with("x-amz-meta-")
                || name.starts_with("x-amz-checksum-")
        };
        let is_object = request.asked("x-id") == Some("PutObject")
            || request.headers().keys().any(|name| describes_content(name.as_str()));
        return match may_be_object && is_object {
            true => Err(hinted(S3Error::new(
                "InvalidRequest",
                "this puts an object, and its path names only a bucket",
            ))),
            false => Ok(Tags::new()),
        };
    };
    if !document.name.starts_with("CreateBucket") {
        return Err(hinted(S3Error::new("MalformedXML", "the body is not a CreateBucketConfiguration")));
    }
    if document.child("Location").or(document.child("Bucket")).is_some() {
        return Err(S3Error::new("NotImplemented", "directory buckets are not supported"));
    }
    document.child("Tags").map_or(Ok(Tags::new()), |tags| tagging::of_set(tags, MAX_BUCKET_TAGS))
}

/// S3 allows no names that would be mistaken for an address, or that no host can have.
fn is_host_name(name: &str) -> bool {
    name.parse::<std::net::Ipv4Addr>().is_err() && !name.contains(".-") && !name.contains("-.")
}

fn already_usable() -> S3Error {
    S3Error::new(
        "BucketAlreadyOwnedByYou",
        "the bucket exists already, and you may use it: nothing was changed",
    )
}

/// The ticket of a CreateBucket shows a bucket only to those who may write in it or manage it.
async fn find_usable(client: &Client, bucket: &str) -> Result<Option<Bucket>, S3Error> {
    match client.bucket(bucket).await {
        Ok(bucket) => Ok(Some(bucket)),
        Err(error) if [ErrorCode::PermissionDenied, ErrorCode::BucketNotFound].contains(&error.code) => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// HEAD of a bucket.
pub async fn head(request: &Request) -> Result<Response, S3Error> {
    request.client().bucket(&request.address.bucket).await?;
    let region = request.gateway.behaviour.region.clone();
    Ok((StatusCode::OK, [("x-amz-bucket-region", region)]).into_response())
}

/// GET ?location.
pub async fn location(request: &Request) -> Result<Response, S3Error> {
    request.client().bucket(&request.address.bucket).await?;
    let mut document = Writer::new();
    document.open_answer("LocationConstraint");
    document.value(&request.gateway.behaviour.region);
    document.close("LocationConstraint");
    Ok(document.into_response())
}

/// DELETE of a bucket. Its trash stays, and its owner can restore it.
pub async fn delete(request: &Request) -> Result<Response, S3Error> {
    request.client().delete_bucket(&request.address.bucket).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_buckets_have_names_that_hosts_can_have() {
        for (name, good) in [
            ("photos", true),
            ("my.photos-2", true),
            ("192.168.5.123", false),
            ("a.-b", false),
            ("a-.b", false),
        ] {
            assert_eq!(is_host_name(name), good, "{name}");
        }
    }
}
