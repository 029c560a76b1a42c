//! Takes the heartbeat of a chunk server: it is alive, it has so much space, and it has found these copies damaged or missing.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, Incarnation, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::rows::ChunkKey;

use crate::ReplicaManager;
use crate::registration::founding_to_note;

/// Faults taken from one heartbeat.
const MAX_FAULTS: usize = 256;

impl ReplicaManager {
    /// The response has what concerns copies. The server adds its members, revoked certificates and paused workers.
    pub fn heartbeat(&self, request: &v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse, DfsError> {
        // A leader that is cut off from the other members does not learn that it was replaced. If it kept its nodes, its
        // successor would hear none of them.
        if !self.log.status().has_quorum {
            let why = "the leader has lost its quorum: ask another metadata server";
            return Err(DfsError::new(ErrorCode::Unavailable, why));
        }
        let node = NodeId::new(request.node_id.as_str())?;
        let incarnation = Incarnation::from_slice(&request.incarnation)?;
        let now = (self.now(), self.clock.unix_millis());
        let view = self.view()?;
        let device = self.registry.life(&node).map(|life| life.device).unwrap_or_default();
        let heard = is_at(&view, request, &device)? && self.registry.heard(&node, request, incarnation, now);
        if heard {
            for fault in request.faults.iter().take(MAX_FAULTS) {
                let key = ChunkKey::from_slices(&fault.realm_id, &fault.chunk_id)?;
                if !self.registry.report_fault(&node, key) {
                    // The node does not say it again. Its inventory does.
                    self.registry.wish_walk(&node);
                }
            }
        }
        let clock = query::clock(&view)?;
        Ok(v1::HeartbeatResponse {
            cluster_time_ms: clock.cluster_ms,
            epoch_floor: clock.epoch_floor,
            register_again: !heard || self.ahead.is_untold(&node),
            position: view.position().0,
            interval_ms: self.heartbeat_ms,
            redundancy: self.registry.redundancy(),
            founding_id: founding_to_note(&view)?,
            probe: if heard { self.registry.node_observed(&node, request, now.0) } else { None },
            ..Default::default()
        })
    }
}

/// Whether the node is listed at the address where this heartbeat comes from. If another server ran for a moment on a
/// copy of the data directory, everybody would look for the node at that server's address for ever. So the node has to
/// register again, which is refused while the other server runs. So does a node whose zone or device is not listed, because it
/// registered before the feature level was raised.
fn is_at(kv: &dyn KvRead, heartbeat: &v1::HeartbeatRequest, device: &str) -> Result<bool, DfsError> {
    if heartbeat.address.is_empty() {
        return Ok(true);
    }
    let Some(query::NodeView { row, .. }) = query::node(kv, &heartbeat.node_id)? else { return Ok(true) };
    let zone = query::zone_to_store(kv, &heartbeat.zone)?;
    let lacks_device = row.device == 0 && query::device_to_store(kv, &row.domain, device)? != 0;
    Ok(row.address == heartbeat.address && row.zone == zone && !lacks_device)
}
