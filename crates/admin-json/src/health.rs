//! Findings, and the failures that the cluster survives.

use dfs_proto::v1;
use serde::Serialize;
use utoipa::ToSchema;

/// Something that needs an operator.
#[derive(Serialize, ToSchema)]
pub struct Finding {
    /// A stable word, for scripts.
    pub code: String,
    /// `problem` or `warning`.
    pub severity: &'static str,
    pub message: String,
    pub remedy: String,
}

/// How many of one kind may fail at once with every chunk readable and a quorum of metadata servers left.
#[derive(Serialize, ToSchema)]
pub struct FailuresSurvived {
    pub disks: u32,
    pub machines: u32,
    /// Null if no chunk server has a zone.
    pub zones: Option<u32>,
    pub metadata_servers: u32,
}

impl From<&v1::HealthFinding> for Finding {
    fn from(finding: &v1::HealthFinding) -> Self {
        Self {
            code: finding.code.clone(),
            severity: if finding.warning { "warning" } else { "problem" },
            message: finding.message.clone(),
            remedy: finding.remedy.clone(),
        }
    }
}

impl From<v1::FailuresSurvived> for FailuresSurvived {
    fn from(survived: v1::FailuresSurvived) -> Self {
        let v1::FailuresSurvived { disks, machines, zones, metadata_servers } = survived;
        Self { disks, machines, zones, metadata_servers }
    }
}
