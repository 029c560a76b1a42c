//! Quotas, and what buckets and users have.

use dfs_proto::v1;
use serde::Deserialize;
use utoipa::ToSchema;

/// Limits. What is absent has no limit.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"max_bytes": 10_737_418_240_u64}))]
pub struct SetQuota {
    /// Plaintext bytes of all current files together.
    pub max_bytes: Option<u64>,
    pub max_files: Option<u64>,
}

impl From<SetQuota> for v1::Quota {
    fn from(wanted: SetQuota) -> Self {
        Self { bytes: wanted.max_bytes, files: wanted.max_files }
    }
}
