//! Chunks by id: where they are, reports about replicas, and locations added by hand.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{ChunkId, DfsError, ErrorCode, NodeId, TaskId};
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView};
use metadata_core::rows::ChunkKey;

use super::challenge::{ChallengeExtent, ChallengeOutcome};
use super::grants::{NodeAt, NodeTable};
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// How long a node may take to read and hash a chunk.
pub(crate) const PROBE_LIMIT: Duration = Duration::from_secs(5);

/// What a node itself said of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Found {
    Present,
    /// It is there and quarantined, because its bytes do not hash to its id.
    Quarantined,
    Absent,
    /// The node cannot say it now, for example while it rebuilds its index, or its answer is not to be believed.
    Unknown,
}

/// The location of a copy, as commands name it.
pub(crate) fn location_change(key: &ChunkKey, at: &NodeAt, epoch: u64) -> v1::LocationChange {
    v1::LocationChange {
        chunk: Some((*key).into()),
        stored: Some(v1::StoredAt {
            node_id: at.node.to_string(),
            incarnation: at.incarnation.to_vec().into(),
            epoch,
        }),
    }
}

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

impl Operations {
    /// Asks a node to read and hash a chunk. A distrusted node must also show all of it.
    pub(crate) async fn probe(&self, at: &NodeAt, key: &ChunkKey) -> Result<Found, DfsError> {
        let request = v1::ProbeRequest {
            incarnation: at.incarnation.to_vec().into(),
            chunks: vec![(*key).into()],
            verify: true,
        };
        let answer = self.parts.nodes.control.probe(&at.target(), request, PROBE_LIMIT).await?;
        let mut state = answer.results.first().map(v1::ProbeResult::state).unwrap_or_default();
        if at.row.distrusted && !matches!(state, v1::ProbeState::Absent | v1::ProbeState::Corrupt) {
            state = match self.challenge(at, *key, ChallengeExtent::Whole).await? {
                ChallengeOutcome::Proved => v1::ProbeState::Present,
                ChallengeOutcome::Failed if !self.is_last_copy(at, *key)? => v1::ProbeState::Absent,
                _ => v1::ProbeState::Unknown,
            };
        }
        Ok(match state {
            v1::ProbeState::Present => Found::Present,
            // So much is absent there that the node may have the wrong disk (leader/inventory.rs).
            v1::ProbeState::Absent if self.parts.registry.holds_absence(&at.node, at.incarnation) => {
                Found::Unknown
            }
            v1::ProbeState::Absent => Found::Absent,
            v1::ProbeState::Corrupt => Found::Quarantined,
            v1::ProbeState::Unknown | v1::ProbeState::Unspecified => Found::Unknown,
        })
    }

    /// Which of these chunks, up to 256, a node says that it does not have. It reads none of them for this.
    ///
    /// # Errors
    /// `unavailable` while so much is absent there that the node may have the wrong disk (leader/inventory.rs).
    pub(crate) async fn absent(&self, at: &NodeAt, keys: &[ChunkKey]) -> Result<Vec<ChunkKey>, DfsError> {
        if self.parts.registry.holds_absence(&at.node, at.incarnation) {
            return Err(DfsError::new(ErrorCode::Unavailable, "too much is missing on the node"));
        }
        let request = v1::ProbeRequest {
            incarnation: at.incarnation.to_vec().into(),
            chunks: keys.iter().copied().map(Into::into).collect(),
            verify: false,
        };
        let answer = self.parts.nodes.control.probe(&at.target(), request, PROBE_LIMIT).await?;
        let said = keys.iter().zip(&answer.results);
        Ok(said.filter(|(_, said)| said.state() == v1::ProbeState::Absent).map(|(key, _)| *key).collect())
    }

    /// Asks a node to touch a chunk. Answers the location that its receipt proves, or None if it does not have the
    /// chunk.
    pub(crate) async fn touch(
        &self,
        table: &NodeTable,
        at: &NodeAt,
        key: &ChunkKey,
        view: &StateView,
    ) -> Result<Option<v1::LocationChange>, DfsError> {
        Ok(self.touch_all(table, at, &[*key], view, PROBE_LIMIT).await?.pop().flatten())
    }

    /// [`Operations::touch`] for up to 256 chunks, answered in their order. The node may take as long as `limit`.
    /// The receipt of a distrusted node counts only after a verified read of the whole copy, which takes longer.
    pub(crate) async fn touch_all(
        &self,
        table: &NodeTable,
        at: &NodeAt,
        keys: &[ChunkKey],
        view: &StateView,
        limit: Duration,
    ) -> Result<Vec<Option<v1::LocationChange>>, DfsError> {
        let task = TaskId(self.draw16());
        let request = v1::TouchRequest {
            incarnation: at.incarnation.to_vec().into(),
            task_id: task.to_vec().into(),
            epoch: view.position().0,
            chunks: keys.iter().copied().map(Into::into).collect(),
        };
        let answer = self.parts.nodes.control.touch(&at.target(), request, limit).await?;
        let mut answers = answer.receipts.into_iter();
        let mut touched = Vec::with_capacity(keys.len());
        for key in keys {
            let bytes = answers.next().unwrap_or_default();
            let receipt = match bytes.is_empty() {
                true => None,
                false => self.check_receipt(table, &bytes, task.0, key.realm)?,
            };
            let mut own = receipt.filter(|receipt| {
                receipt.stored.node_id == at.node.as_str()
                    && receipt.chunks.iter().any(|(chunk, _)| *chunk == key.chunk)
            });
            if at.row.distrusted && own.is_some() {
                match self.challenge(at, *key, ChallengeExtent::Whole).await? {
                    ChallengeOutcome::Proved => {}
                    ChallengeOutcome::Failed | ChallengeOutcome::Obsolete => own = None,
                    ChallengeOutcome::Unanswered => {
                        let message = format!("node {} did not respond to a challenge", at.node);
                        return Err(DfsError::new(ErrorCode::Unavailable, message));
                    }
                }
            }
            touched.push(own.map(|receipt| v1::LocationChange {
                chunk: Some((*key).into()),
                stored: Some(receipt.stored),
            }));
        }
        Ok(touched)
    }
}

impl Session {
    /// A client could not read a copy. The node itself is asked, and is challenged if it denies the fault. The client
    /// gets the same answer whether the chunk exists or not.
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
        // The view is taken before the node is asked, so the node's answer is newer than the list.
        let view = self.view().await?;
        let table = NodeTable::load(&self.operations, &view)?;
        let Some(chunk) = query::chunk(&view, key)? else { return done };
        let Some(at) = table.get(&node) else { return done };
        let Some(copy) =
            chunk.copies.iter().find(|copy| table.holder(copy).is_some_and(|holder| holder.node == node))
        else {
            return done;
        };
        if copy.doubted {
            return done;
        }
        let changes = vec![location_change(&key, at, copy.epoch)];
        match self.operations.probe(at, &key).await {
            Ok(Found::Present) if at.row.distrusted => {}
            Ok(Found::Present) => {
                // One group, so that false reports cost the leader little.
                let extent = ChallengeExtent::Group(u128::from_le_bytes(self.operations.draw16()) as u32);
                if self.operations.challenge(at, key, extent).await? == ChallengeOutcome::Failed {
                    self.operations.distrust(at, key, copy.epoch).await?;
                }
            }
            Ok(Found::Absent | Found::Quarantined) => {
                tracing::warn!(node = %node, chunk = %key.chunk, "the node has lost a copy, so it is not listed any more");
                self.propose_as_cluster(Kind::StrikeLocations(v1::StrikeLocations { changes })).await?;
            }
            Ok(Found::Unknown) | Err(_) => {
                self.propose_as_cluster(Kind::DoubtLocations(v1::DoubtLocations { changes })).await?;
            }
        }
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
        let table = NodeTable::load(&self.operations, &view)?;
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
        let touched = self.operations.touch(&table, at, &found.key, &view).await;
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
