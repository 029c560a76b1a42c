//! An operator begins or ends the maintenance of a machine. Repair and automatic drains honour it.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn set_maintenance(
        &self,
        request: v1::SetMaintenanceRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let v1::SetMaintenanceRequest { mutation, name, node_ids, lifetime_ms, servers } = request;
        let name = if servers.is_empty() { String::new() } else { name };
        let kind = Kind::SetMaintenance(v1::SetMaintenance { node_ids, lifetime_ms, name, servers });
        let position = self.propose(&mutation, kind).await?.position;
        // No refusal: the machine may have to go anyway, and it is no safer without a maintenance.
        if lifetime_ms > 0
            && let Ok(status) = self.cluster_status(v1::ClusterStatusRequest {}).await
            && let Some(finding) = cluster_health::maintenance::unsafe_stop(&status)
        {
            tracing::warn!(
                cause = finding.message,
                remedy = finding.remedy,
                "an unsafe maintenance has begun"
            );
        }
        Ok(v1::CommitPosition { position })
    }
}
