//! Buckets.

use dfs_proto::v1;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::dialect::id;
use crate::{CodingObstacle, Dialect, LinkPolicy, Permission, Usage};

/// A bucket.
#[derive(Serialize, ToSchema)]
pub struct Bucket {
    pub bucket_id: String,
    pub name: String,
    /// Holds for files that were put without a number of copies of their own.
    pub policy: Policy,
    /// As in `policy`.
    pub target: u32,
    /// As in `policy`.
    pub min_ack: u32,
    /// The erasure code of its large files, such as `4+2`. `policy` then holds for chunks below 1 MiB. Null: copies.
    pub erasure: Option<String>,
    pub compression: Compression,
    /// How long older versions and deleted files are kept.
    pub keep_ms: u64,
    /// The same for people, such as `30 days`.
    pub keep: String,
    pub versioning: Versioning,
    /// Object Lock: `off`, `on`, or the default retention, such as `governance=30d`.
    pub lock: String,
    /// The profile with which it publishes each new file on IPFS, or `none`.
    pub publish: &'static str,
    pub realm: Realm,
    /// Id of the user to whom it belongs.
    pub owner: String,
    pub owner_name: String,
    /// With whom it is shared. Only for those who may manage the bucket, and empty in lists.
    pub permissions: Vec<Permission>,
    /// Callers without a credential can read, list, write or delete in it, perhaps only some files or on a condition.
    pub public: bool,
    /// The ACLs of single files are open to them.
    pub public_files: bool,
    /// Its own. The cluster's holds too.
    pub link_policy: LinkPolicy,
    /// What the bucket has, and its quota. Only for those who may manage it, otherwise null.
    pub usage: Option<Usage>,
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Null if every file has the bucket's number of copies, or one of its own.
    pub conversion: Option<Conversion>,
    /// Chunks of the whole cluster that wait to be encoded or decoded. 0 for those who may not manage the bucket.
    pub chunks_to_recode: u64,
    pub coding_obstacles: Vec<CodingObstacle>,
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

/// What writers do with new content before they seal it. Stored files keep their form. `zstd` lets the lengths of chunks tell
/// of their content, and SDKs and gateways up to release 0.10 cannot read such files.
#[derive(Serialize, Deserialize, ToSchema, Clone, Copy)]
#[serde(rename_all = "lowercase", try_from = "String")]
pub enum Compression {
    None,
    Zstd,
}

/// How many copies of the content are stored.
#[derive(Serialize, Deserialize, Clone, Copy, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// Copies wanted, 1 to 16. 0 stands for the bucket's number, and for a bucket it stands for 3.
    #[schema(maximum = 16)]
    pub target: u32,
    /// Copies that must be durable before a commit succeeds, 1 to target; 0: one less than target, two at most below three.
    #[serde(default)]
    #[schema(maximum = 16)]
    pub min_ack: u32,
}

impl From<v1::Policy> for Policy {
    fn from(policy: v1::Policy) -> Self {
        Self { target: policy.target, min_ack: policy.min_ack }
    }
}

impl From<Policy> for v1::Policy {
    fn from(policy: Policy) -> Self {
        Self { target: policy.target, min_ack: policy.min_ack, ..Self::default() }
    }
}

impl Bucket {
    pub fn new(bucket: &v1::Bucket, dialect: Dialect) -> Self {
        let policy = bucket.policy.unwrap_or_default();
        let permission = |one: &v1::Permission| Permission {
            name: one.name.clone(),
            group: one.group,
            access: dialect.access(one.actions),
        };
        Self {
            bucket_id: id(&bucket.bucket_id),
            name: bucket.name.clone(),
            policy: policy.into(),
            target: policy.target,
            min_ack: policy.min_ack,
            erasure: policy.erasure().map(|code| code.to_string()),
            compression: bucket.compression().into(),
            keep_ms: bucket.keep_ms,
            keep: duration_text(bucket.keep_ms),
            versioning: match bucket.versioning() {
                v1::Versioning::Unspecified | v1::Versioning::Off => Versioning::Off,
                v1::Versioning::On => Versioning::On,
                v1::Versioning::Suspended => Versioning::Suspended,
            },
            lock: lock_rule_text(bucket.object_lock.as_ref()),
            publish: bucket.publish().word(),
            realm: match bucket.realm() {
                v1::RealmKind::Unspecified | v1::RealmKind::Private => Realm::Private,
                v1::RealmKind::Shared => Realm::Shared,
                v1::RealmKind::None => Realm::None,
            },
            owner: id(&bucket.owner),
            owner_name: bucket.owner_name.clone(),
            permissions: bucket.permissions.iter().map(permission).collect(),
            public: bucket.public,
            public_files: bucket.public_files,
            link_policy: bucket.link_policy.unwrap_or_default().into(),
            usage: bucket.usage.map(Usage::from),
            created_at: dialect.time(bucket.created_unix_ms),
            conversion: bucket
                .conversion
                .as_ref()
                .map(|conversion| Conversion { files: conversion.files, files_done: conversion.files_done }),
            chunks_to_recode: bucket.chunks_to_recode,
            coding_obstacles: bucket.coding_obstacles.iter().map(CodingObstacle::from).collect(),
            estimate: bucket.estimate.as_ref().map(|estimate| Estimate {
                bytes_now: estimate.bytes_now,
                bytes_after: estimate.bytes_after,
                nodes_may_fail: estimate.nodes_may_fail,
                domains_may_fail: estimate.domains_may_fail,
                warnings: estimate.warnings.clone(),
            }),
            position: bucket.position,
        }
    }
}

/// As `dfsctl bucket set --lock` takes it.
pub fn lock_rule_text(rule: Option<&v1::ObjectLock>) -> String {
    let Some(rule) = rule else { return "off".to_owned() };
    match (rule.mode(), rule.days, rule.years) {
        (v1::LockMode::Unspecified, _, _) => "on".to_owned(),
        (mode, days, 0) => format!("{}={days}d", mode.word()),
        (mode, _, years) => format!("{}={years}y", mode.word()),
    }
}

/// In the largest unit that needs no rounding.
fn duration_text(ms: u64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1000, "second")];
    match units.into_iter().find(|(unit_ms, _)| ms.is_multiple_of(*unit_ms)) {
        Some((unit_ms, unit)) => format!("{} {unit}{}", ms / unit_ms, if ms == unit_ms { "" } else { "s" }),
        None => format!("{ms} ms"),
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

impl From<v1::Compression> for Compression {
    fn from(codec: v1::Compression) -> Self {
        match codec {
            v1::Compression::None => Self::None,
            v1::Compression::Zstd => Self::Zstd,
        }
    }
}

impl From<Compression> for v1::Compression {
    fn from(codec: Compression) -> Self {
        match codec {
            Compression::None => Self::None,
            Compression::Zstd => Self::Zstd,
        }
    }
}

/// REST takes the spellings that dfsctl takes.
impl TryFrom<String> for Compression {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse::<v1::Compression>().map(Self::from).map_err(|error| error.message)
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
