//! Which chunks a put may be deduplicated onto.
//!
//! A copy can rot unnoticed until the next scrub. If it has no spare, nothing could repair it, although the writer holds the
//! good bytes at this moment. So its node reads and hashes it first. A copy that is bad, or not verified in time, is sent again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use futures::future::join_all;
use metadata_core::query::ChunkView;
use metadata_core::rows::ChunkKey;
use tokio::time::Instant;

use crate::{NodeAt, NodeTable, ReplicaManager, View};

/// With the second that `confirm_copies` may take, this stays below the 4 s that a member waits for the leader.
const VERIFY_LIMIT: Duration = Duration::from_secs(2);
/// Few chunks in each probe, so that a slow disk verifies some of them in time.
const CHUNKS_PER_PROBE: usize = 4;

impl ReplicaManager {
    /// Those of the chunks that have `min_ack` copies now, and either a spare or a verified one.
    pub async fn safe_to_deduplicate<'a>(
        self: &Arc<Self>,
        table: &Arc<NodeTable>,
        view: &View,
        chunks: &'a [ChunkView],
        min_ack: usize,
    ) -> Vec<&'a ChunkView> {
        let unconfirmed = self.confirm_copies(table, view, chunks, min_ack).await;
        let mut safe = Vec::new();
        let mut sole: BTreeMap<u32, (&NodeAt, BTreeSet<ChunkKey>)> = BTreeMap::new();
        for chunk in chunks {
            match unconfirmed.present(table, chunk) {
                present if present < min_ack.max(1) => {}
                // A stripe without a spare shard has no such replica, and is sent again.
                1 => {
                    let mut there =
                        chunk.copies.iter().filter(|copy| unconfirmed.is_there(table, chunk.key, copy));
                    if let Some(at) = there.next().and_then(|copy| table.holder(copy)) {
                        sole.entry(at.row.incarnation_number)
                            .or_insert((at, BTreeSet::new()))
                            .1
                            .insert(chunk.key);
                    }
                }
                _ => safe.push(chunk),
            }
        }
        let verified = join_all(sole.into_values().map(|(at, keys)| self.verified_at(at, keys))).await;
        let verified: BTreeSet<ChunkKey> = verified.into_iter().flatten().collect();
        safe.extend(chunks.iter().filter(|chunk| verified.contains(&chunk.key)));
        safe
    }

    /// Those of the chunks whose bytes on this node hash to their id. The node quarantines and reports the others.
    async fn verified_at(&self, at: &NodeAt, keys: BTreeSet<ChunkKey>) -> Vec<ChunkKey> {
        let (deadline, mut good) = (Instant::now() + VERIFY_LIMIT, Vec::new());
        for batch in Vec::from_iter(keys).chunks(CHUNKS_PER_PROBE) {
            let request = v1::ProbeRequest {
                incarnation: at.incarnation.to_vec().into(),
                chunks: batch.iter().copied().map(Into::into).collect(),
                verify: true,
            };
            let left = deadline.saturating_duration_since(Instant::now());
            match self.nodes.probe(&at.target(), request, left).await {
                Ok(response) => {
                    let results = batch.iter().zip(response.results);
                    good.extend(
                        results
                            .filter(|(_, result)| result.state() == v1::ProbeState::Present)
                            .map(|(key, _)| *key),
                    );
                }
                Err(error) => {
                    tracing::debug!(node = %at.node, code = %error.code, %error, "the node has not verified its copies");
                    break;
                }
            }
        }
        good
    }
}
