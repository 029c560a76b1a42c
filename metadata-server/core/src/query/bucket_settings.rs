//! Tags, CORS rules and websites of buckets, which have rows of their own.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::{BucketId, DfsError};

use super::buckets::bucket_by_name;
use super::cluster::cluster;
use crate::authz::Authorized;
use crate::kv::KvRead;
use crate::rows;
use crate::rows::bucket_tags::BucketTags;
use crate::rows::cors::Cors;
use crate::rows::websites::Websites;

/// The sealed tags of a bucket; empty if it has none.
pub fn bucket_tags(kv: &dyn KvRead, bucket: Authorized<BucketId>) -> Result<Bytes, DfsError> {
    Ok(rows::get::<BucketTags>(kv, &bucket)?.unwrap_or_default().sealed)
}

/// The CORS rules of a bucket.
pub fn cors(kv: &dyn KvRead, bucket: Authorized<BucketId>) -> Result<Vec<v1::CorsRule>, DfsError> {
    Ok(rows::get::<Cors>(kv, &bucket)?.unwrap_or_default().rules)
}

/// The same for the bucket with this name; one that does not exist has none. A preflight request is never signed, so the
/// rules are public.
pub fn cors_by_name(kv: &dyn KvRead, name: &str) -> Result<Vec<v1::CorsRule>, DfsError> {
    match bucket_by_name(kv, name)? {
        Some(bucket) => cors(kv, Authorized::system(bucket).id()?),
        None => Ok(Vec::new()),
    }
}

/// Whether S3 requests for this bucket mean `a` by the key `/a`.
pub fn drops_slashes(kv: &dyn KvRead, name: &str) -> Result<bool, DfsError> {
    Ok(bucket_by_name(kv, name)?.and_then(|bucket| bucket.import).is_some_and(|import| import.drops_slashes))
}

/// The website of a bucket.
pub fn website(kv: &dyn KvRead, bucket: Authorized<BucketId>) -> Result<Option<v1::Website>, DfsError> {
    Ok(rows::get::<Websites>(kv, &bucket)?.and_then(|row| row.website))
}

/// The website that anonymous visitors get. There is none while public access is forbidden, which also ends redirects that
/// read no file.
pub fn served_website(kv: &dyn KvRead, name: &str) -> Result<Option<v1::Website>, DfsError> {
    let is_forbidden = cluster(kv)?.is_some_and(|row| row.strangers_forbidden);
    match bucket_by_name(kv, name)? {
        Some(bucket) if !is_forbidden => website(kv, Authorized::system(bucket).id()?),
        _ => Ok(None),
    }
}
