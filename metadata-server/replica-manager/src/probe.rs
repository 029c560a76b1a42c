//! Asks a node about its copies. A probe has it read and hash one. A touch raises the copy's epoch, so that no earlier delete
//! ticket reaches it, and yields a receipt.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, NodeId, TaskId};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use tokio::time::Instant;

use crate::challenge::{ChallengeExtent, ChallengeOutcome};
use crate::{NodeAt, NodeTable, ReplicaManager, View};

/// How long a node may take to read and hash a chunk.
pub(crate) const PROBE_LIMIT: Duration = Duration::from_secs(5);

/// What a node itself said of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeOutcome {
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

impl ReplicaManager {
    /// Asks a node to read and hash a chunk. A distrusted node must also show all of it.
    pub(crate) async fn probe(&self, at: &NodeAt, key: &ChunkKey) -> Result<ProbeOutcome, DfsError> {
        let request = v1::ProbeRequest {
            incarnation: at.incarnation.to_vec().into(),
            chunks: vec![(*key).into()],
            verify: true,
        };
        let answer = self.nodes.probe(&at.target(), request, PROBE_LIMIT).await?;
        let mut state = answer.results.first().map(v1::ProbeResult::state).unwrap_or_default();
        if at.row.distrusted && !matches!(state, v1::ProbeState::Absent | v1::ProbeState::Corrupt) {
            state = match self.challenge(at, *key, ChallengeExtent::Whole).await? {
                ChallengeOutcome::Proved => v1::ProbeState::Present,
                ChallengeOutcome::Failed if !self.is_last_copy(at, *key)? => v1::ProbeState::Absent,
                _ => v1::ProbeState::Unknown,
            };
        }
        Ok(match state {
            v1::ProbeState::Present => ProbeOutcome::Present,
            // So much is absent there that the node may have the wrong disk (workers/inventory.rs).
            v1::ProbeState::Absent if self.registry.holds_absence(&at.node, at.incarnation) => {
                ProbeOutcome::Unknown
            }
            v1::ProbeState::Absent => ProbeOutcome::Absent,
            v1::ProbeState::Corrupt => ProbeOutcome::Quarantined,
            v1::ProbeState::Unknown | v1::ProbeState::Unspecified => ProbeOutcome::Unknown,
        })
    }

    /// Which of these chunks, up to 256, a node says that it does not have. It reads none of them for this.
    ///
    /// # Errors
    /// `unavailable` while so much is absent there that the node may have the wrong disk (workers/inventory.rs).
    pub(crate) async fn absent(&self, at: &NodeAt, keys: &[ChunkKey]) -> Result<Vec<ChunkKey>, DfsError> {
        if self.registry.holds_absence(&at.node, at.incarnation) {
            return Err(DfsError::new(ErrorCode::Unavailable, "too much is missing on the node"));
        }
        let request = v1::ProbeRequest {
            incarnation: at.incarnation.to_vec().into(),
            chunks: keys.iter().copied().map(Into::into).collect(),
            verify: false,
        };
        let answer = self.nodes.probe(&at.target(), request, PROBE_LIMIT).await?;
        let said = keys.iter().zip(&answer.results);
        Ok(said.filter(|(_, said)| said.state() == v1::ProbeState::Absent).map(|(key, _)| *key).collect())
    }

    /// Asks a node to touch a chunk. Answers the location that its receipt proves, or None if it does not have the
    /// chunk.
    pub async fn touch(
        &self,
        table: &NodeTable,
        at: &NodeAt,
        key: &ChunkKey,
        view: &View,
    ) -> Result<Option<v1::LocationChange>, DfsError> {
        Ok(self.touch_all(table, at, &[*key], view, PROBE_LIMIT).await?.pop().flatten())
    }

    /// [`Self::touch`] for up to 256 chunks, answered in their order. The node may take as long as `limit`.
    /// The receipt of a distrusted node counts only after a verified read of the whole copy, which takes longer.
    pub(crate) async fn touch_all(
        &self,
        table: &NodeTable,
        at: &NodeAt,
        keys: &[ChunkKey],
        view: &View,
        limit: Duration,
    ) -> Result<Vec<Option<v1::LocationChange>>, DfsError> {
        let task = TaskId(self.draw16());
        let request = v1::TouchRequest {
            incarnation: at.incarnation.to_vec().into(),
            task_id: task.to_vec().into(),
            epoch: view.position().0,
            chunks: keys.iter().copied().map(Into::into).collect(),
        };
        let answer = self.nodes.touch(&at.target(), request, limit).await?;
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

    /// A reader found this copy missing or corrupt. The node itself is asked, and is challenged if it denies the fault.
    pub async fn report_replica(
        &self,
        key: ChunkKey,
        node: &NodeId,
        deadline: Instant,
    ) -> Result<(), DfsError> {
        // The view is taken before the node is asked, so the node's answer is newer than the list.
        let view = self.log.linearizable_view(deadline).await?;
        let table = NodeTable::load(self, &view)?;
        let Some(chunk) = query::chunk(&view, key)? else { return Ok(()) };
        let Some(at) = table.get(node) else { return Ok(()) };
        let Some(copy) =
            chunk.copies.iter().find(|copy| table.holder(copy).is_some_and(|holder| holder.node == *node))
        else {
            return Ok(());
        };
        if copy.doubted {
            return Ok(());
        }
        let changes = vec![location_change(&key, at, copy.epoch)];
        match self.probe(at, &key).await {
            Ok(ProbeOutcome::Present) if at.row.distrusted => {}
            Ok(ProbeOutcome::Present) => {
                // One group, so that false reports cost the leader little.
                let extent = ChallengeExtent::Group(u128::from_le_bytes(self.draw16()) as u32);
                if self.challenge(at, key, extent).await? == ChallengeOutcome::Failed {
                    self.distrust(at, key, copy.epoch).await?;
                }
            }
            Ok(ProbeOutcome::Absent | ProbeOutcome::Quarantined) => {
                tracing::warn!(node = %node, chunk = %key.chunk, "the node has lost a copy, so it is not listed any more");
                self.log.propose(Kind::StrikeLocations(v1::StrikeLocations { changes }), deadline).await?;
            }
            Ok(ProbeOutcome::Unknown) | Err(_) => {
                self.log.propose(Kind::DoubtLocations(v1::DoubtLocations { changes }), deadline).await?;
            }
        }
        Ok(())
    }
}
