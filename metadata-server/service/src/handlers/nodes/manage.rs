//! Chunk servers as operators see them: lists, drains, removal.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{DfsError, ErrorCode, NodeId, RealmId, Step};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, CopyView, NodeView};
use metadata_core::rows::ChunkKey;
use replica_manager::NodeTable;

use crate::pipeline::Method;
use crate::pipeline::session::Session;

/// So many rows of a node are read to count the chunks that only this node has.
const MAX_LOOKED_AT: usize = MAX_LIST_ROWS_EXAMINED as usize;

pub fn find(kv: &dyn KvRead, id: &NodeId) -> Result<NodeView, DfsError> {
    query::node(kv, id.as_str())?
        .ok_or_else(|| DfsError::new(ErrorCode::NodeNotFound, format!("there is no node {id}")))
}

impl Session {
    /// Replicas and shards on this incarnation whose chunk is wanted, and cannot be read from the other nodes in either form.
    /// It looks at one page, and also returns where the next one begins.
    fn only_here(
        &self,
        kv: &dyn KvRead,
        number: u32,
        after: Option<ChunkKey>,
    ) -> Result<(u64, Option<ChunkKey>), DfsError> {
        let table = NodeTable::load(self.replicas(), kv)?;
        let elsewhere = |_, copy: &CopyView| {
            let drains =
                copy.holder.leaves() && !copy.doubted && table.holder(copy).is_some_and(|at| at.alive);
            copy.holder.number != number && (copy.counts() || drains)
        };
        let (mut count, page) = (0, query::chunks_of_node(kv, number, after, MAX_LOOKED_AT)?);
        let next = page.last().filter(|_| page.len() == MAX_LOOKED_AT).map(|piece| piece.key);
        for piece in page {
            let chunk = match piece.parent_stripe() {
                Some(stripe) if stripe.copies_where(elsewhere) > 0 => continue,
                // During a conversion the chunk has replicas too.
                Some(stripe) => query::chunk(kv, stripe.chunk)?.unwrap_or(piece),
                None => piece,
            };
            count += u64::from(chunk.wanted > 0 && chunk.copies_where(elsewhere) == 0);
        }
        Ok((count, next))
    }

    pub(crate) fn node_info(&self, found: &NodeView) -> Result<v1::NodeInfo, DfsError> {
        self.replicas().node_info(found)
    }

    pub async fn list_nodes(&self, _: v1::ListNodesRequest) -> Result<v1::ListNodesResponse, DfsError> {
        let view = self.view().await?;
        let nodes = query::nodes_in_cluster(&view)?;
        let mut nodes: Vec<_> = nodes.iter().map(|node| self.node_info(node)).collect::<Result<_, _>>()?;
        // A server may wait under a name that the cluster does not know.
        for (name, server) in self.replicas().waiting.all(self.operations.now()) {
            if !nodes.iter().any(|node| node.node_id == name.as_str()) {
                let (node_id, address, waits_for) = (name.to_string(), server.address, server.why);
                nodes.push(v1::NodeInfo {
                    node_id,
                    address,
                    waits_for,
                    waits_reason: server.reason,
                    ..Default::default()
                });
            }
        }
        Ok(v1::ListNodesResponse { nodes, position: view.position().0 })
    }

    pub async fn get_node(&self, request: v1::GetNodeRequest) -> Result<v1::NodeInfo, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let view = self.view().await?;
        let found = find(&view, &id)?;
        let mut info = self.node_info(&found)?;
        let number = found.row.incarnation_number;
        let mut after = None;
        if let Some(cursor) = &request.only_here_after {
            // A cursor is the id of a chunk, which says what others have stored.
            Method::ReplaceNode.require(&view, self.viewer()?)?;
            let (realm, id) = cursor.split_at(cursor.len().min(size_of::<RealmId>()));
            after = (!cursor.is_empty()).then(|| ChunkKey::from_slices(realm, id)).transpose()?;
        }
        let looking = self.scan(move |session| {
            let replicas = session.replicas();
            let is_needed =
                after.is_none() && replicas.may_have_last_copies(&found, &replicas.loss_risk(&view)?)?;
            Ok((session.only_here(&view, number, after)?, is_needed))
        });
        let ((count, next), may_have_last_copies) = looking.await?;
        info.may_have_last_copies = may_have_last_copies;
        let next = next.map(|key| [key.realm.to_vec(), key.chunk.to_vec()].concat()).unwrap_or_default();
        info.chunks_only_here = count;
        info.only_here_next = request.only_here_after.is_some().then(|| next.into());
        Ok(info)
    }

    pub(crate) async fn drain_node(&self, request: v1::DrainNodeRequest) -> Result<v1::NodeInfo, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let found = find(&self.view().await?, &id)?;
        if found.row.state() != v1::NodeState::Draining {
            self.set_node_state(&request.mutation, &found, v1::NodeState::Draining).await?;
        }
        self.node_info(&find(&self.local()?, &id)?)
    }

    pub(crate) async fn resume_node(&self, request: v1::ResumeNodeRequest) -> Result<v1::NodeInfo, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let found = find(&self.view().await?, &id)?;
        if found.row.state() == v1::NodeState::Draining {
            // Its copies would count at once, although nobody knows whether they are there.
            if !self.replicas().node_at(found.row.clone())?.alive {
                return Err(DfsError::new(
                    ErrorCode::NodeConflict,
                    format!(
                        "node {id} sends no heartbeats: start it, then resume it; or let the drain go on and remove it"
                    ),
                ));
            }
            self.set_node_state(&request.mutation, &found, v1::NodeState::Up).await?;
            // It may have copies that could not be listed while it drained.
            self.parts().registry.wish_walk(&id);
        }
        self.node_info(&find(&self.local()?, &id)?)
    }

    async fn set_node_state(
        &self,
        mutation: &Option<v1::Mutation>,
        found: &NodeView,
        state: v1::NodeState,
    ) -> Result<(), DfsError> {
        let kind = Kind::SetNodeState(v1::SetNodeState {
            node_id: found.row.node_id.clone(),
            incarnation: found.row.incarnation.clone(),
            state: state.into(),
        });
        self.propose(mutation, kind).await?;
        tracing::warn!(
            node = found.row.node_id,
            state = state.as_str_name(),
            "an operator changed the node's state"
        );
        Ok(())
    }

    pub(crate) async fn confirm_loss(
        &self,
        request: v1::ConfirmLossRequest,
    ) -> Result<v1::NodeInfo, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let found = find(&self.view().await?, &id)?;
        let Some(absence) = self.parts().registry.confirm_loss(&id) else {
            return Err(DfsError::new(
                ErrorCode::FailedPrecondition,
                format!("no loss on node {id} waits to be accepted: see `dfsctl node show {id}`"),
            ));
        };
        tracing::warn!(node = %id, absent = absence.absent, listed = absence.listed, "an operator accepted the loss");
        self.node_info(&found)
    }

    pub(crate) async fn trust_node(&self, request: v1::TrustNodeRequest) -> Result<v1::NodeInfo, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let found = find(&self.view().await?, &id)?;
        if found.row.distrusted {
            // The next inventory would take the node's word for these copies, and end the alarm.
            if self.node_info(&found)?.absence_held {
                let message = format!("node {id} lacks copies that are still listed");
                let remedy = format!(
                    ": bring them back, or if they are lost for good, run `dfsctl node confirm-loss {id}` first"
                );
                let error =
                    DfsError::new(ErrorCode::FailedPrecondition, message).with_reason("loss_unconfirmed");
                return Err(error.with_remedy(
                    remedy,
                    [
                        Step::new("mount_disk", &[id.as_str()]),
                        Step::new("confirm_loss", &[id.as_str()]).only_if("right_disk"),
                    ],
                ));
            }
            self.propose(&request.mutation, Kind::TrustNode(v1::TrustNode { node_id: id.to_string() }))
                .await?;
            tracing::warn!(node = %id, "an operator trusts the node again");
        }
        self.node_info(&find(&self.local()?, &id)?)
    }

    pub(crate) async fn remove_node(
        &self,
        request: v1::RemoveNodeRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let (view, name) = (self.view().await?, id.to_string());
        self.scan(move |session| session.replicas().may_remove(&view, &name)).await?;
        let kind = Kind::DropNode(v1::DropNode { node_id: id.to_string() });
        match self.propose(&request.mutation, kind).await {
            Ok(result) => {
                self.parts().registry.forget(&id);
                Ok(v1::CommitPosition { position: result.position })
            }
            Err(error) if error.code == ErrorCode::NodeConflict => {
                Err(self.scan(move |session| session.why_not_removed(&id, error)).await?)
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn allow_node(
        &self,
        request: v1::AllowNodeRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let id = NodeId::new(request.node_id.as_str())?;
        let kind = Kind::AllowNode(v1::AllowNode { node_id: id.to_string() });
        let result = self.propose(&request.mutation, kind).await?;
        tracing::warn!(node = %id, "an operator lets a server take the name of a removed node");
        Ok(v1::CommitPosition { position: result.position })
    }

    /// What keeps a node from being removed, and what to do about it.
    fn why_not_removed(&self, id: &NodeId, refused: DfsError) -> Result<DfsError, DfsError> {
        let view = self.local()?;
        let Some(found) = query::node(&view, id.as_str())? else { return Ok(refused) };
        if found.incarnation.chunks == 0 {
            let next = format!("; empty it first: dfsctl node drain {id} --wait");
            return Ok(refused.with_remedy(next, [Step::new("drain_node", &[id.as_str()])]));
        }
        let alive = self.replicas().node_at(found.row.clone())?.alive;
        let (chunks, only_here) =
            (found.incarnation.chunks, self.only_here(&view, found.row.incarnation_number, None)?.0);
        let draining = found.row.state() == v1::NodeState::Draining;
        let holds = match only_here {
            0 => format!("node {id} still holds {chunks} chunks"),
            _ => format!("node {id} still holds {chunks} chunks, {only_here} of them with no other copy"),
        };
        let next = match (draining, only_here > 0 && !alive) {
            (_, true) => format!(
                "start {id} and any other chunk server that is down, so that they can be copied; `dfsctl cluster fsck` \
                 names the files that depend on them"
            ),
            (false, false) => format!("empty it first: dfsctl node drain {id} --wait"),
            (true, false) => format!("its drain is under way: dfsctl node drain {id} --wait"),
        };
        let action = if only_here > 0 && !alive { "start_server" } else { "drain_node" };
        let error = DfsError::new(ErrorCode::NodeConflict, holds).with_reason("node_not_empty");
        Ok(error.with_remedy(format!("; {next}"), [Step::new(action, &[id.as_str()])]))
    }
}
