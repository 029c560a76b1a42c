//! Buckets.

use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Access, Permission, Policy, Usage, bucket_id, principal_id};

/// A bucket.
#[derive(Serialize, ToSchema)]
pub struct Bucket {
    pub bucket_id: String,
    pub name: String,
    /// Holds for files that were put without a number of copies of their own.
    pub policy: Policy,
    /// The erasure code of its large files, such as `4+2`. `policy` then holds for chunks below 1 MiB. Null: copies.
    pub erasure: Option<String>,
    /// How long older versions and deleted files are kept.
    pub keep_ms: u64,
    pub versioning: Versioning,
    pub realm: Realm,
    /// Id of the user to whom it belongs.
    pub owner: String,
    pub owner_name: String,
    /// With whom it is shared. Only for those who may manage the bucket, and empty in lists.
    pub permissions: Vec<Permission>,
    /// What the bucket has, and its quota. Only for those who may manage it, otherwise null.
    pub usage: Option<Usage>,
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Null if every file has the bucket's number of copies, or one of its own.
    pub conversion: Option<Conversion>,
    /// Chunks of the whole cluster that wait to be encoded or decoded. 0 for those who may not manage the bucket.
    pub chunks_to_recode: u64,
    /// Only in the response to a dry run, and to a request that begins, changes or ends erasure coding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimate: Option<Estimate>,
    pub position: u64,
}

/// What a policy means for a bucket on the chunk servers that there are.
#[derive(Serialize, ToSchema)]
pub struct Estimate {
    /// Bytes on all disks, if all files are large and none is a duplicate.
    pub bytes_now: u64,
    pub bytes_after: u64,
    pub nodes_may_fail: u32,
    pub domains_may_fail: u32,
    pub warnings: Vec<String>,
}

/// Stored files are being given the bucket's number of copies.
#[derive(Serialize, ToSchema)]
pub struct Conversion {
    /// Files in the bucket; 0 while they are being counted.
    pub files: u64,
    /// Files that were looked at.
    pub files_done: u64,
}

/// Where equal content is stored once: `private`: among the files of the user who writes; `shared`: among all
/// buckets made with `shared`, whose users can find out whether somebody has stored the same content; `none`: nowhere.
#[derive(Serialize, Deserialize, ToSchema, Clone, Copy)]
#[serde(rename_all = "lowercase")]
pub enum Realm {
    Private,
    Shared,
    None,
}

/// What becomes of versions that are replaced or deleted. `off`: they are kept for the bucket's keep time; `on`: each
/// stays until it is deleted by its number; `suspended`: those stay that were written while it was on.
#[derive(Serialize, Deserialize, ToSchema, Clone, Copy)]
#[serde(rename_all = "lowercase")]
pub enum Versioning {
    Off,
    On,
    Suspended,
}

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
    /// Keeps large files erasure-coded: `2+1` to `16+4`. SDKs and gateways up to release 0.8 cannot read them.
    #[schema(example = "4+2")]
    pub erasure: Option<String>,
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
    /// Changes nothing, and says in `estimate` what `policy` or `erasure` would mean.
    pub dry_run: Option<bool>,
    pub keep_ms: Option<u64>,
    /// A bucket with files cannot be given `off` any more once it had another one.
    pub versioning: Option<Versioning>,
    /// Gives the bucket to this user. Only for administrators.
    pub owner: Option<String>,
}

/// A deleted bucket.
#[derive(Serialize, ToSchema)]
pub struct BucketDeleted {
    pub name: String,
    pub position: u64,
    /// The bucket's key is destroyed. Logs and snapshots of the servers have it until this time at the latest, and older
    /// backups have it until they are deleted. Missing if the cluster is below feature level 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_erased_by: Option<String>,
}

impl BucketDeleted {
    pub fn new(name: String, done: &v1::DeleteBucketResponse) -> Self {
        let key_erased_by = (done.erased_unix_ms > 0).then(|| rfc3339(done.erased_unix_ms));
        Self { name, position: done.position, key_erased_by }
    }
}

impl From<v1::Bucket> for Bucket {
    fn from(bucket: v1::Bucket) -> Self {
        Self {
            bucket_id: bucket_id(&bucket.bucket_id),
            realm: match bucket.realm() {
                v1::RealmKind::Unspecified | v1::RealmKind::Private => Realm::Private,
                v1::RealmKind::Shared => Realm::Shared,
                v1::RealmKind::None => Realm::None,
            },
            versioning: match bucket.versioning() {
                v1::Versioning::Unspecified | v1::Versioning::Off => Versioning::Off,
                v1::Versioning::On => Versioning::On,
                v1::Versioning::Suspended => Versioning::Suspended,
            },
            name: bucket.name,
            policy: bucket.policy.unwrap_or_default().into(),
            erasure: bucket.policy.and_then(|policy| policy.erasure()).map(|code| code.to_string()),
            chunks_to_recode: bucket.chunks_to_recode,
            estimate: bucket.estimate.map(|estimate| Estimate {
                bytes_now: estimate.bytes_now,
                bytes_after: estimate.bytes_after,
                nodes_may_fail: estimate.nodes_may_fail,
                domains_may_fail: estimate.domains_may_fail,
                warnings: estimate.warnings,
            }),
            keep_ms: bucket.keep_ms,
            owner: principal_id(&bucket.owner),
            owner_name: bucket.owner_name,
            permissions: bucket
                .permissions
                .into_iter()
                .map(|one| Permission { name: one.name, group: one.group, access: Access::of(one.actions) })
                .collect(),
            usage: bucket.usage.map(Usage::from),
            created_at: rfc3339(bucket.created_unix_ms),
            conversion: bucket
                .conversion
                .map(|conversion| Conversion { files: conversion.files, files_done: conversion.files_done }),
            position: bucket.position,
        }
    }
}

impl From<Versioning> for v1::Versioning {
    fn from(versioning: Versioning) -> Self {
        match versioning {
            Versioning::Off => Self::Off,
            Versioning::On => Self::On,
            Versioning::Suspended => Self::Suspended,
        }
    }
}

impl From<Realm> for v1::RealmKind {
    fn from(realm: Realm) -> Self {
        match realm {
            Realm::Private => Self::Private,
            Realm::Shared => Self::Shared,
            Realm::None => Self::None,
        }
    }
}
