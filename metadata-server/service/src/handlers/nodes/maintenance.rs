//! An operator begins or ends the maintenance of a machine. Repair and automatic drains honour it.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn set_maintenance(
        &self,
        request: v1::SetMaintenanceRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let v1::SetMaintenanceRequest { mutation, node_ids, lifetime_ms, .. } = request;
        let kind = Kind::SetMaintenance(v1::SetMaintenance { node_ids, lifetime_ms });
        Ok(v1::CommitPosition { position: self.propose(&mutation, kind).await?.position })
    }

    /// By the wall clock; 0 if the node is not in maintenance now.
    pub(super) fn end_of_maintenance(&self, node: &v1::NodeRow) -> Result<u64, DfsError> {
        let Some(end) = node.maintenance_until else { return Ok(0) };
        let now = self.operations.moment(&self.local()?)?;
        Ok(if query::is_in_maintenance(node, now) { end.unix_ms } else { 0 })
    }
}
