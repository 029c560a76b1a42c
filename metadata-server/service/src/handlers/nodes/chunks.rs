//! Chunks by id: where they are, reports about replicas, and locations added by hand.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{ChunkId, DfsError, ErrorCode, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView};
use metadata_core::rows::ChunkKey;
use replica_manager::NodeTable;

use super::seam::view_of;
use crate::pipeline::session::Session;

pub(crate) fn locations_message(index: u32, chunk: &ChunkView, position: u64) -> v1::ChunkLocations {
    let stripe = chunk.own_stripe();
    let shard = |key| Some(stripe?.shards.iter().position(|shard| shard.key == key)? as u32);
    v1::ChunkLocations {
        chunk_id: chunk.key.chunk.to_vec().into(),
        index,
        sealed_length: chunk.sealed_length,
        present: chunk.present,
        wanted: chunk.wanted,
        locations: chunk
            .pieces()
            .map(|(key, copy)| v1::Location {
                node_id: copy.holder.node_id.clone(),
                domain: copy.holder.domain.clone(),
                node_state: copy.holder.state.into(),
                doubted: copy.doubted,
                epoch: copy.epoch,
                shard: shard(key),
            })
            .collect(),
        position,
        realm_id: chunk.key.realm.to_vec().into(),
        erasure: stripe.map(|stripe| stripe.code.to_string()).unwrap_or_default(),
    }
}

impl Session {
    /// A client could not read a copy. It gets the same answer whether the chunk exists or not.
    pub(crate) async fn report_replica(
        &self,
        request: v1::ReportReplicaRequest,
    ) -> Result<v1::ReportReplicaResponse, DfsError> {
        let key = ChunkKey::from_slices(&request.realm_id, &request.chunk_id)?;
        let node = NodeId::new(request.node_id.as_str())?;
        let done = Ok(v1::ReportReplicaResponse {});
        match request.problem() {
            v1::report_replica_request::Problem::Unspecified => {
                return Err(DfsError::new(
                    ErrorCode::InvalidArgument,
                    "a report must say what the problem is",
                ));
            }
            // Heartbeats say whether a node is there.
            v1::report_replica_request::Problem::Unreachable => return done,
            v1::report_replica_request::Problem::Missing | v1::report_replica_request::Problem::Corrupt => {}
        }
        self.replicas().report_replica(key, &node, self.deadline).await?;
        done
    }

    /// The chunk a caller means: of a file it may read, or of a realm of its own.
    fn find_chunk(
        &self,
        kv: &dyn KvRead,
        chunk: ChunkId,
        file: &Option<v1::FileSelector>,
    ) -> Result<(u32, ChunkView), DfsError> {
        let missing = || DfsError::new(ErrorCode::ChunkNotFound, format!("there is no chunk {chunk}"));
        if file.as_ref().is_some_and(|file| file.by.is_some()) {
            let (_, row) = self.find_content(kv, file)?;
            return query::chunk_of_version(kv, &row, chunk)?.ok_or_else(missing);
        }
        let found = query::own_chunk(kv, self.viewer()?, chunk)?;
        found.map(|found| (0, found)).ok_or_else(missing)
    }

    pub(crate) async fn get_chunk_locations(
        &self,
        request: v1::GetChunkLocationsRequest,
    ) -> Result<v1::ChunkLocations, DfsError> {
        let chunk = ChunkId::from_slice(&request.chunk_id)?;
        let view = self.view().await?;
        let position = view.position().0;
        let looking = self.scan(move |session| session.find_chunk(&view, chunk, &request.file));
        let (index, found) = looking.await?;
        Ok(locations_message(index, &found, position))
    }

    pub(crate) async fn put_chunk_location(
        &self,
        request: v1::PutChunkLocationRequest,
    ) -> Result<v1::ChunkLocations, DfsError> {
        let chunk = ChunkId::from_slice(&request.chunk_id)?;
        let node = NodeId::new(request.node_id.as_str())?;
        let view = self.view().await?;
        let looked_at = view.clone();
        let looking = self.scan(move |session| session.find_chunk(&looked_at, chunk, &request.file));
        let (index, found) = looking.await?;
        let table = NodeTable::load(self.replicas(), &view)?;
        let at = table
            .get(&node)
            .ok_or_else(|| DfsError::new(ErrorCode::NodeNotFound, format!("there is no node {node}")))?;
        // This is not `unavailable`, because then the call would be tried again until its deadline.
        let silent = |why: &str| {
            DfsError::new(
                ErrorCode::NodeConflict,
                format!("node {node} cannot be asked for the chunk: {why}"),
            )
        };
        if !at.alive {
            return Err(silent("it sends no heartbeats"));
        }
        let touched = self.replicas().touch(&table, at, &found.key, &view_of(&view)).await;
        let change = touched.map_err(|error| match error.code {
            ErrorCode::Unavailable | ErrorCode::Timeout => silent(&error.message),
            _ => error,
        });
        let change = change?.ok_or_else(|| {
            DfsError::new(ErrorCode::NodeConflict, format!("node {node} does not have chunk {chunk}"))
        })?;
        let kind = Kind::AddLocations(v1::AddLocations { changes: vec![change] });
        let result = self.propose(&request.mutation, kind).await?;
        let after = query::chunk(&self.local()?, found.key)?
            .ok_or_else(|| DfsError::new(ErrorCode::ChunkNotFound, format!("there is no chunk {chunk}")))?;
        Ok(locations_message(index, &after, result.position))
    }
}
