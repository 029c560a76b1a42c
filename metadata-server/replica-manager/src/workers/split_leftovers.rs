//! Deletes the shards of splits that made no stripe. An inventory would find them only after the epoch floor has passed
//! them, a day later, and in a cluster that is nearly full they take the space of the next attempt.
//!
//! Each shard is touched, and its receipt goes into AddLocations, which orders a copy without a row deleted. If the shard has
//! got a row meanwhile, the same command lists a true copy, so no race can delete a shard that counts. As with stray shards
//! (`stray_shards.rs`), the nodes first confirm the form that the state lists.
//!
//! Owner: the recode worker, in memory only. What it forgets is left to the inventories.

use std::collections::{BTreeSet, VecDeque};

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{Backoff, ChunkId, DfsError, MonotonicMillis, NodeId};
use futures::future::join_all;
use metadata_core::query;
use metadata_core::rows::ChunkKey;

use super::confirm::confirm;
use super::trim::shed_surplus;
use crate::{NodeTable, ReplicaManager};

const MAX_SPLITS: usize = 4_096;
const SPLITS_A_STEP: usize = 64;
/// Writes that were under way when the split failed have ended after the first delay.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);

struct FailedSplit {
    chunk: ChunkKey,
    /// Where they may be.
    shards: Vec<(NodeId, ChunkKey)>,
    due: MonotonicMillis,
    attempts: u32,
}

#[derive(Default)]
pub(super) struct SplitLeftovers(VecDeque<FailedSplit>);

impl SplitLeftovers {
    /// `ids` and `targets` are by index.
    pub fn note(&mut self, chunk: ChunkKey, ids: &[ChunkId], targets: &[NodeId], now: MonotonicMillis) {
        if ids.is_empty() {
            return;
        }
        let mut shards: Vec<_> =
            targets.iter().cloned().zip(ids.iter().map(|id| chunk.across_stripe(*id))).collect();
        let earlier = self.0.iter().position(|split| split.chunk == chunk).and_then(|at| self.0.remove(at));
        shards.extend(earlier.into_iter().flat_map(|split| split.shards));
        shards.sort_unstable();
        shards.dedup();
        if self.0.len() >= MAX_SPLITS {
            self.0.pop_front();
        }
        self.0.push_back(FailedSplit { chunk, shards, due: now + BACKOFF.delay_ms(0), attempts: 0 });
    }

    /// Has the shards deleted that are due. Those on nodes that do not answer are tried again.
    pub async fn free(&mut self, manager: &ReplicaManager) {
        let now = manager.now();
        let mut due: Vec<_> =
            self.0.iter_mut().filter(|split| split.due <= now).take(SPLITS_A_STEP).collect();
        let outcomes = join_all(due.iter().map(|split| free_shards(manager, split))).await;
        for (split, outcome) in due.iter_mut().zip(outcomes) {
            match outcome {
                Ok(left) => split.shards = left,
                Err(error) => {
                    tracing::info!(chunk = %split.chunk.chunk, code = %error.code, %error, "the shards of a failed split are kept for now");
                }
            }
            split.attempts += 1;
            split.due = manager.now() + BACKOFF.delay_ms(split.attempts);
        }
        self.0.retain(|split| !split.shards.is_empty());
    }
}

/// Returns the shards that may still be there.
async fn free_shards(
    manager: &ReplicaManager,
    split: &FailedSplit,
) -> Result<Vec<(NodeId, ChunkKey)>, DfsError> {
    let view = manager.view()?;
    let table = NodeTable::load(manager, &view)?;
    let chunk = query::chunk(&view, split.chunk)?;
    let is_listed = |node: &NodeId, shard: ChunkKey| {
        let mut pieces = chunk.iter().flat_map(|chunk| chunk.pieces());
        pieces.any(|(key, copy)| key == shard && copy.holder.node_id == node.as_str())
    };
    let (mut reachable, mut left) = (Vec::new(), Vec::new());
    for (node, shard) in split.shards.iter().filter(|(node, shard)| !is_listed(node, *shard)) {
        match table.get(node).filter(|at| at.row.state() != v1::NodeState::Removed) {
            Some(at) if at.alive => reachable.push((at, *shard)),
            Some(_) => left.push((node.clone(), *shard)),
            None => {}
        }
    }
    if reachable.is_empty() {
        return Ok(left);
    }
    if let Some(chunk) = chunk.as_ref().filter(|chunk| chunk.wanted > 0) {
        let confirmed = confirm(manager, view, chunk.pieces().collect()).await?;
        if chunk.copies_where(|key, copy| confirmed.has(key, copy)) < chunk.wanted.min(chunk.present).max(1) {
            return Ok(split.shards.clone());
        }
    }
    let view = manager.view()?;
    let touched = join_all(reachable.iter().map(|(at, shard)| manager.touch(&table, at, shard, &view))).await;
    drop(view);
    let mut changes = Vec::new();
    for ((at, shard), touched) in reachable.iter().zip(touched) {
        match touched {
            Ok(change) => changes.extend(change),
            Err(_) => left.push((at.node.clone(), *shard)),
        }
    }
    let mut listed = 0;
    for changes in changes.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        listed +=
            manager.propose(Kind::AddLocations(v1::AddLocations { changes: changes.to_vec() })).await?.count;
    }
    if listed > 0 {
        // A later split has put these shards on other nodes.
        let shards: BTreeSet<_> = reachable.iter().map(|(_, shard)| *shard).collect();
        shed_surplus(manager, &Vec::from_iter(shards)).await?;
    }
    Ok(left)
}
