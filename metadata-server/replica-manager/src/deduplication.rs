//! Which chunks a put may be deduplicated onto.
//!
//! Copies can rot unnoticed until the next scrub, all of them too. The writer holds the good bytes at this moment, so nodes read
//! and hash as many copies as its acknowledgement promises. A chunk whose copies are bad, or not verified in time, is sent again.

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
    /// Those of the chunks that have `min_ack` verified copies now, or shards that count as so many.
    pub async fn safe_to_deduplicate<'a>(
        self: &Arc<Self>,
        table: &Arc<NodeTable>,
        view: &View,
        chunks: &'a [ChunkView],
        min_ack: usize,
    ) -> Vec<&'a ChunkView> {
        let unconfirmed = self.confirm_copies(table, view, chunks, min_ack).await;
        let mut asked: BTreeMap<u32, (&NodeAt, BTreeSet<ChunkKey>)> = BTreeMap::new();
        // A stripe without a spare shard is never enough.
        let needed = |chunk: &ChunkView| min_ack.max(if chunk.own_stripe().is_some() { 2 } else { 1 });
        for chunk in chunks.iter().filter(|chunk| unconfirmed.present(table, chunk) >= needed(chunk)) {
            let most = if chunk.own_stripe().is_some() { usize::MAX } else { needed(chunk) };
            let pieces = chunk
                .pieces()
                .filter(|(key, copy)| unconfirmed.is_there(table, *key, copy))
                .filter_map(|(key, copy)| Some((key, table.holder(copy)?)))
                .filter(|(_, at)| self.registry.takes_questions(&at.node, self.now()));
            for (key, at) in pieces.take(most) {
                asked.entry(at.row.incarnation_number).or_insert((at, BTreeSet::new())).1.insert(key);
            }
        }
        let verified = join_all(asked.into_values().map(|(at, keys)| self.verified_at(at, keys))).await;
        let verified: BTreeSet<(u32, ChunkKey)> = verified.into_iter().flatten().collect();
        let good =
            |chunk: &ChunkView| chunk.copies_where(|key, copy| verified.contains(&(copy.holder.number, key)));
        chunks.iter().filter(|chunk| good(chunk) as usize >= needed(chunk)).collect()
    }

    /// Those of the chunks whose bytes on this node hash to their id. The node quarantines and reports the others.
    async fn verified_at(&self, at: &NodeAt, keys: BTreeSet<ChunkKey>) -> Vec<(u32, ChunkKey)> {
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
                            .map(|(key, _)| (at.row.incarnation_number, *key)),
                    );
                }
                Err(error) => {
                    tracing::debug!(node = %at.node, code = %error.code, %error, "the node has not verified its copies");
                    // Its disk may hang. Otherwise every plan would wait for it.
                    if good.is_empty() {
                        self.registry.gave_no_answer(&at.node, self.now());
                    }
                    break;
                }
            }
        }
        good
    }
}
