//! The JSON of the cluster, its servers and its findings. REST and `dfsctl --output json` both print these types, so they
//! have the same fields. They are part of the OpenAPI document, so users read the comments on them.

mod cluster;
mod dialect;
mod health;
mod servers;

pub use cluster::{
    ClusterStatus, CodingObstacle, CopiesCount, FaultTolerance, InconsistentRow, OpenRecovery, WorkerPause,
    free_bytes, reclaimable_bytes,
};
pub use dialect::Dialect;
pub use health::{FailuresSurvived, Finding, RemedyStep};
pub use servers::{Gateway, Member, Node, member_role, node_state};
