//! Whether chunk servers still have the copies that the state lists.
//!
//! A chunk server can be started with an older data directory, and all metadata servers with an older state. Then copies
//! are listed that no disk has, until the leader has compared the inventories (workers/inventory.rs). A new file must not
//! count on them: neither if a plan says "stored already", nor if an upload is continued that has such chunks.
//!
//! The node registry says which copies are in doubt: those that are older than the last registration of their node, while
//! its inventory was not compared since. Only their nodes are asked, with one call for many chunks. A chunk that a node
//! confirms is touched, so no earlier delete order can reach it any more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_types::Position;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use metadata_core::query::{ChunkView, CopyView};
use metadata_core::rows::ChunkKey;
use tokio::task::JoinSet;

use crate::{NodeAt, NodeTable, ReplicaManager, View};

/// A node may take this long to answer one question. The disk of one that takes longer may hang.
const QUESTION_LIMIT: Duration = Duration::from_secs(1);

/// Copies that nodes were asked about and did not confirm, by the number of the incarnation.
#[derive(Default)]
pub struct Unconfirmed {
    /// The node says that it does not have it.
    gone: BTreeSet<(u32, ChunkKey)>,
    /// The node did not answer.
    unknown: BTreeSet<(u32, ChunkKey)>,
}

impl Unconfirmed {
    /// How many copies count and are surely on nodes that answer now.
    pub fn present(&self, table: &NodeTable, chunk: &ChunkView) -> usize {
        chunk.copies_where(|key, copy| self.is_there(table, key, copy)) as usize
    }

    pub(crate) fn is_there(&self, table: &NodeTable, key: ChunkKey, copy: &CopyView) -> bool {
        let named = (copy.holder.number, key);
        copy.counts()
            && table.holder(copy).is_some_and(|at| at.alive && !at.row.distrusted)
            && !self.gone.contains(&named)
            && !self.unknown.contains(&named)
    }

    /// Whether fewer than `min_ack` copies are left, because others are doubted or nodes say that they do not have theirs.
    /// They said it after `asked`, so a copy with a higher epoch was stored since. A chunk is also lost if none of the nodes
    /// has it that the cluster has now, whether they are up or down.
    pub fn is_lost(&self, chunk: &ChunkView, min_ack: usize, asked: Position) -> bool {
        let is_gone =
            |key, copy: &CopyView| copy.epoch <= asked.0 && self.gone.contains(&(copy.holder.number, key));
        let left = chunk.copies_where(|key, copy| copy.counts() && !is_gone(key, copy)) as usize;
        let is_nowhere = chunk.copies_where(|_, copy| copy.holder.current) == 0;
        let is_missed = |(key, copy): (_, &CopyView)| copy.doubted || copy.counts() && is_gone(key, copy);
        is_nowhere || left < min_ack && chunk.pieces().any(is_missed)
    }
}

impl ReplicaManager {
    /// Asks live nodes for those copies of these chunks that are in doubt. A chunk is left out if `enough` others are
    /// not.
    pub async fn confirm_copies(
        self: &Arc<Self>,
        table: &Arc<NodeTable>,
        view: &View,
        chunks: &[ChunkView],
        enough: usize,
    ) -> Unconfirmed {
        let mut all = Unconfirmed::default();
        let mut asking = JoinSet::new();
        for (number, (at, keys)) in self.in_doubt(table, chunks, enough) {
            if !self.registry.takes_questions(&at.node, self.now()) {
                all.unknown.extend(keys.into_iter().map(|key| (number, key)));
                continue;
            }
            let (manager, table, view) = (self.clone(), Arc::clone(table), view.clone());
            asking.spawn(async move { manager.confirm_at(&table, &view, &at, number, &keys).await });
        }
        for mut of_node in asking.join_all().await {
            all.gone.append(&mut of_node.gone);
            all.unknown.append(&mut of_node.unknown);
        }
        all
    }

    /// Asks one node for its copies of these chunks. After its first error it is left alone for a while.
    async fn confirm_at(
        &self,
        table: &NodeTable,
        view: &View,
        at: &NodeAt,
        number: u32,
        keys: &[ChunkKey],
    ) -> Unconfirmed {
        let mut unconfirmed = Unconfirmed::default();
        let mut left = keys;
        while !left.is_empty() {
            let (asked, rest) = left.split_at(left.len().min(MAX_CHUNKS_PER_BACKGROUND_COMMAND));
            match self.touch_all(table, at, asked, view, QUESTION_LIMIT).await {
                Ok(touched) => {
                    let gone = asked.iter().zip(touched).filter(|(_, touched)| touched.is_none());
                    unconfirmed.gone.extend(gone.map(|(key, _)| (number, *key)));
                }
                Err(error) => {
                    tracing::info!(node = %at.node, code = %error.code, %error, "the node cannot confirm its copies now");
                    self.registry.gave_no_answer(&at.node, self.now());
                    unconfirmed.unknown.extend(left.iter().map(|key| (number, *key)));
                    break;
                }
            }
            left = rest;
        }
        unconfirmed
    }

    /// What to ask which node, by the number of its incarnation.
    fn in_doubt(
        &self,
        table: &NodeTable,
        chunks: &[ChunkView],
        enough: usize,
    ) -> BTreeMap<u32, (NodeAt, Vec<ChunkKey>)> {
        let mut questions = BTreeMap::new();
        for chunk in chunks {
            let live = |copy: &CopyView| {
                table.holder(copy).filter(|at| copy.counts() && at.alive && !at.row.distrusted)
            };
            let is_sure = |at: &NodeAt, epoch| self.registry.is_sure(&at.node, at.incarnation, epoch);
            let sure = chunk.copies_where(|_, copy| live(copy).is_some_and(|at| is_sure(at, copy.epoch)));
            if sure as usize >= enough {
                continue;
            }
            for (key, copy) in chunk.pieces() {
                let Some(at) = live(copy).filter(|at| !is_sure(at, copy.epoch)) else { continue };
                let (_, keys) =
                    questions.entry(copy.holder.number).or_insert_with(|| (at.clone(), Vec::new()));
                keys.push(key);
            }
        }
        questions
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    /// All copies of the chunk were struck off after the upload had stored them.
    #[test]
    fn a_chunk_that_no_node_has_is_lost_although_nobody_was_asked() {
        let key = ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId([2; 32]) };
        let chunk = ChunkView {
            key,
            sealed_length: 9,
            wanted: 2,
            present: 0,
            trash_since: 0,
            copies: Vec::new(),
            erasure: None,
            stripe: None,
        };
        assert!(Unconfirmed::default().is_lost(&chunk, 2, Position(9)));
    }
}
