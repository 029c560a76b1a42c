//! The JSON of buckets, files, shares, and the cluster with its servers and findings. REST and `dfsctl --output json` both
//! print these types, so they have the same fields. They are part of the OpenAPI document, so users read the comments on them.

mod buckets;
mod cluster;
mod dialect;
mod files;
mod health;
mod policies;
mod servers;
mod shares;
mod usage;

pub use buckets::{Bucket, Compression, Conversion, Estimate, Policy, Realm, Versioning, lock_rule_text};
pub use cluster::{
    ClusterStatus, CodingObstacle, CopiesCount, DefaultRedundancy, FaultTolerance, InconsistentRow,
    OpenRecovery, WorkerPause, free_bytes, reclaimable_bytes,
};
pub use dialect::Dialect;
pub use files::{Chunk, ChunkCopies, ChunkLocation, Chunks, File, Lock};
pub use health::{EndedFinding, FailuresSurvived, Finding, RemedyStep, StorableSpace};
pub use policies::{AccessEntry, AccessReason, IamPolicy};
pub use servers::{Gateway, Member, Node, member_role, node_state};
pub use shares::{Access, FolderGrant, Link, LinkPolicy, Permission};
pub use usage::Usage;
