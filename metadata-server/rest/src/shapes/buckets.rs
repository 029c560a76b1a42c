//! Buckets.

use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Bucket, Compression, Policy, Realm, Versioning};

/// A page of buckets.
#[derive(Serialize, ToSchema)]
pub struct BucketList {
    /// By name.
    pub buckets: Vec<Bucket>,
    /// Give it as `cursor` to get the next page. Null on the last page.
    pub next_cursor: Option<String>,
    pub position: u64,
}

/// A new bucket.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "photos"}))]
pub struct CreateBucket {
    /// 3 to 63 of `a-z 0-9 . -`.
    #[schema(min_length = 3, max_length = 63)]
    pub name: String,
    /// Absent: three copies, two of them durable before a commit succeeds.
    pub policy: Option<Policy>,
    /// Keeps large files erasure-coded: `2+1` to `16+4`.
    #[schema(example = "4+2")]
    pub erasure: Option<String>,
    /// Absent: `none`.
    pub compression: Option<Compression>,
    /// Absent: 24 hours.
    pub keep_ms: Option<u64>,
    /// Absent: `off`.
    pub versioning: Option<Versioning>,
    /// Absent: `private`.
    pub realm: Option<Realm>,
}

/// Changes to a bucket. What is absent stays as it is.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"keep_ms": 604_800_000}))]
pub struct SetBucket {
    /// Files that are stored get it in the background, unless a number of copies was named when they were put.
    /// A `target` without `erasure` ends erasure coding.
    pub policy: Option<Policy>,
    /// Keeps large files erasure-coded, also those that are stored: `2+1` to `16+4`.
    #[schema(example = "4+2")]
    pub erasure: Option<String>,
    /// For what is written from now on.
    pub compression: Option<Compression>,
    /// Changes nothing, and says in `estimate` what `policy` or `erasure` would mean.
    pub dry_run: Option<bool>,
    pub keep_ms: Option<u64>,
    /// A bucket with files cannot be given `off` any more once it had another one.
    pub versioning: Option<Versioning>,
    /// Gives the bucket to this user. Only for administrators.
    pub owner: Option<String>,
    /// Changes the owner even if the new owner's IAM policies then open the bucket to others.
    pub allow_shared: Option<bool>,
}

/// A deleted bucket.
#[derive(Serialize, ToSchema)]
pub struct BucketDeleted {
    pub name: String,
    pub position: u64,
    /// The bucket's key is destroyed. Logs and snapshots of the servers have it until this time at the latest, and older
    /// backups have it until they are deleted. Missing if the bucket can be restored, and below feature level 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_erased_by: Option<String>,
    /// Versions in the bucket's trash. Unless this is 0, `dfsctl bucket restore` brings the bucket back until they have expired.
    pub kept_versions: u64,
}

impl BucketDeleted {
    pub fn new(name: String, done: &v1::DeleteBucketResponse) -> Self {
        let key_erased_by = (done.erased_unix_ms > 0).then(|| rfc3339(done.erased_unix_ms));
        Self { name, position: done.position, key_erased_by, kept_versions: done.kept_versions }
    }
}
