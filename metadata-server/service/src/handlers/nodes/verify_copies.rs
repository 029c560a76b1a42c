//! VerifyCopies: has one node read and hash some of its copies now. `dfsctl cluster fsck --verify` drives it, so the leader
//! keeps nothing between two calls.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::{CopyVerdict, ProbeState};
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use tokio::time::Instant;

use super::manage::find;
use crate::pipeline::session::Session;

/// Of the call's time, so much is kept to say that the node was too slow.
const TIME_TO_ANSWER: Duration = Duration::from_millis(500);

impl Session {
    pub(crate) async fn verify_copies(
        &self,
        request: v1::VerifyCopiesRequest,
    ) -> Result<v1::VerifyCopiesResponse, DfsError> {
        if request.chunks.len() > MAX_CHUNKS_PER_BACKGROUND_COMMAND {
            let message =
                format!("too many chunks (limit {MAX_CHUNKS_PER_BACKGROUND_COMMAND}): use several calls");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let keys = request.chunks.iter().map(|key| ChunkKey::from_slices(&key.realm_id, &key.chunk_id));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let node = NodeId::new(request.node_id.as_str())?;
        let row = find(&self.view().await?, &node)?.row;
        let at = self.replicas().node_at(row)?;

        let incarnation = at.incarnation.to_vec().into();
        let probe = v1::ProbeRequest { incarnation, chunks: request.chunks, verify: true };
        let limit = self.deadline.saturating_duration_since(Instant::now()).saturating_sub(TIME_TO_ANSWER);
        // The node's failure is not the call's: that would be retried at other metadata servers.
        let (results, why) = match self.replicas().nodes.probe(&at.target(), probe, limit).await {
            Ok(answer) => (answer.results, format!("node {node} is opening its index")),
            Err(error) => (Vec::new(), error.message),
        };

        // A copy is unlisted before it is deleted. So one that is absent, and still listed afterwards, was lost.
        let view = self.local()?;
        let is_listed = |key: ChunkKey| {
            let copies = query::chunk(&view, key)?.map(|chunk| chunk.copies).unwrap_or_default();
            Ok::<_, DfsError>(
                copies.iter().any(|copy| copy.holder.current && copy.holder.incarnation == at.incarnation),
            )
        };
        let mut response = v1::VerifyCopiesResponse::default();
        for (place, key) in keys.into_iter().enumerate() {
            let verdict = match results.get(place).map(v1::ProbeResult::state).unwrap_or_default() {
                ProbeState::Present if at.row.distrusted => {
                    response.failure =
                        format!("node {node} has failed a proof of possession, so its word does not count");
                    CopyVerdict::Unspecified
                }
                ProbeState::Present => CopyVerdict::Good,
                // The node has quarantined it, and reports that with its next heartbeat.
                ProbeState::Corrupt => CopyVerdict::Damaged,
                _ if !is_listed(key)? => CopyVerdict::Unlisted,
                ProbeState::Absent => {
                    // The inventory tells lost chunks from a wrong disk.
                    self.parts().registry.wish_walk(&node);
                    CopyVerdict::Missing
                }
                ProbeState::Unknown | ProbeState::Unspecified => {
                    response.failure.clone_from(&why);
                    CopyVerdict::Unspecified
                }
            };
            response.verdicts.push(verdict.into());
        }
        // The audit log has the CheckCopies that listed the chunks. A record for each batch would push out all others.
        self.noted.continues();
        Ok(response)
    }
}
