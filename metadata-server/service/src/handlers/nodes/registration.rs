//! The calls of chunk servers, and an operator's answer to a server that the cluster does not take in. The replica manager
//! decides; this adds what does not concern copies.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, NodeId};
use metadata_core::query;

use super::manage::find;
use crate::handlers::cluster::certificates::revoked_since;
use crate::handlers::cluster::workers::paused_on;
use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn register_node(
        &self,
        request: v1::RegisterNodeRequest,
    ) -> Result<v1::RegisterNodeResponse, DfsError> {
        let asks_to_format = request.empty_directory.is_some();
        let mut response = self.replicas().register_node(request, self.deadline).await?;
        if !asks_to_format {
            response.revoked = revoked_since(&self.local()?, 0)?;
            response.history = Some(self.parts().consensus.history());
        }
        Ok(response)
    }

    pub async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse, DfsError> {
        let (response, history) = (self.replicas().heartbeat(&request)?, self.parts().consensus.history());
        if !self.operations.leads() {
            // The position may be of the next leader, which would take it for a sign of a rollback.
            return Err(DfsError::new(
                dfs_types::ErrorCode::Unavailable,
                "this server does not lead any more",
            ));
        }
        let node = NodeId::new(request.node_id.as_str())?;
        if !response.register_again {
            self.parts().audit.refused_at(&node, &request.refusals);
            self.operations.note_traffic(v1::TrafficSource::ChunkServer, request.traffic.as_ref());
        }
        let view = self.local()?;
        Ok(v1::HeartbeatResponse {
            revoked: revoked_since(&view, request.revoked_position)?,
            members: self.parts().consensus.addresses(),
            paused_workers: paused_on(&query::paused_workers(&view)?, node.as_str()),
            idle_since: self.parts().consensus.idle_since().0,
            history: Some(history),
            ..response
        })
    }

    /// An operator gives up a node's data directory, for the server that waits under the node's name.
    pub(crate) async fn replace_node(
        &self,
        request: v1::ReplaceNodeRequest,
    ) -> Result<v1::NodeInfo, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let found = find(&self.view().await?, &id)?;
        self.replicas().may_replace(&id, &found.row)?;
        let kind = Kind::ReplaceNode(v1::ReplaceNode {
            node_id: found.row.node_id.clone(),
            incarnation: found.row.incarnation.clone(),
        });
        self.propose(&request.mutation, kind).await?;
        tracing::warn!(node = %id, chunks = found.incarnation.chunks, "an operator gave up the node's data directory");
        self.node_info(&find(&self.local()?, &id)?)
    }
}
