//! Whether chunk servers still have the copies that the state lists.
//!
//! A chunk server can be started with an older data directory, and all metadata servers with an older state. Then copies
//! are listed that no disk has, until the leader has compared the inventories (leader/inventory.rs). A new file must not
//! count on them: neither if a plan says "stored already", nor if an upload is continued that has such chunks.
//!
//! The node registry says which copies are in doubt: those that are older than the last registration of their node, while
//! its inventory was not compared since. Only their nodes are asked, with one call for many chunks. A chunk that a node
//! confirms is touched, so no earlier delete order can reach it any more.
//!
//! A large upload has more chunks than can be confirmed before one call ends. So a commit asks its caller to come again,
//! and the node registry knows how far it got.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::error::{ChunkNeed, Need};
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, ErrorCode, Position, RealmId, UploadId};
use metadata_core::authz::Authorized;
use metadata_core::query::{self, ChunkView, CopyView, UploadView};
use metadata_core::rows::ChunkKey;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::handlers::nodes::grants::{NodeAt, NodeTable};
use crate::pipeline::Operations;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// A node may take this long to answer one question. The disk of one that takes longer may hang.
const QUESTION_LIMIT: Duration = Duration::from_secs(1);
/// A commit that has asked for so long ends, and is tried again. A member that passed it on waits at least 4 s.
const STEP: Duration = Duration::from_secs(1);

/// Copies that nodes were asked about and did not confirm, by the number of the incarnation.
#[derive(Default)]
pub(super) struct Unconfirmed {
    /// The node says that it does not have it.
    gone: BTreeSet<(u32, ChunkKey)>,
    /// The node did not answer.
    unknown: BTreeSet<(u32, ChunkKey)>,
}

impl Unconfirmed {
    /// How many copies count and are surely on nodes that answer now.
    pub fn present(&self, table: &NodeTable, chunk: &ChunkView) -> usize {
        let is_there = |key, copy: &CopyView| {
            let named = (copy.holder.number, key);
            copy.counts()
                && table.holder(copy).is_some_and(|at| at.alive && !at.row.distrusted)
                && !self.gone.contains(&named)
                && !self.unknown.contains(&named)
        };
        chunk.copies_where(is_there) as usize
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

impl Operations {
    /// Asks live nodes for those copies of these chunks that are in doubt. A chunk is left out if `enough` others are
    /// not.
    pub(super) async fn confirm_copies(
        &self,
        table: &Arc<NodeTable>,
        view: &StateView,
        chunks: &[ChunkView],
        enough: usize,
    ) -> Unconfirmed {
        let mut all = Unconfirmed::default();
        let mut asking = JoinSet::new();
        for (number, (at, keys)) in self.in_doubt(table, chunks, enough) {
            if !self.parts.registry.takes_questions(&at.node, self.now()) {
                all.unknown.extend(keys.into_iter().map(|key| (number, key)));
                continue;
            }
            let (operations, table, view) = (self.clone(), Arc::clone(table), view.clone());
            asking.spawn(async move { operations.confirm_at(&table, &view, &at, number, &keys).await });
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
        view: &StateView,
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
                    self.parts.registry.gave_no_answer(&at.node, self.now());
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
            let is_sure = |at: &NodeAt, epoch| self.parts.registry.is_sure(&at.node, at.incarnation, epoch);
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

impl Session {
    pub(super) fn may_have_lost_copies(&self, view: &StateView) -> Result<bool, DfsError> {
        Ok(!self.parts().registry.is_sure_of_all() || query::has_lost_chunks(view)?)
    }

    /// Checks the chunks of a deferred upload before its commit. `chunks` is what its page would make of them.
    ///
    /// # Errors
    /// `chunks_missing` if chunk servers have lost some of them.
    pub(super) async fn must_have_copies(
        &self,
        row: &v1::UploadRow,
        view: &StateView,
        chunks: &[ChunkView],
    ) -> Result<(), DfsError> {
        let min_ack = row.policy.unwrap_or_default().min_ack as usize;
        let table = Arc::new(NodeTable::load(&self.operations, view)?);
        let unconfirmed = self.operations.confirm_copies(&table, view, chunks, min_ack).await;
        let lost =
            (0..).zip(chunks).filter(|(_, chunk)| unconfirmed.is_lost(chunk, min_ack, view.position()));
        let lost: Vec<_> = lost.map(|(index, _)| ChunkNeed { index, need: Need::Send }).collect();
        if lost.is_empty() { Ok(()) } else { Err(lost_chunks(lost)) }
    }

    /// Checks the chunks of an open upload before its commit. They may have been stored days ago.
    ///
    /// # Errors
    /// `chunks_missing` if chunk servers have lost some of them since. `unavailable` if there are more to check than one
    /// call can: the next try goes on from there.
    pub(super) async fn must_have_its_chunks(
        &self,
        id: UploadId,
        row: &Authorized<UploadView>,
        view: &StateView,
    ) -> Result<(), DfsError> {
        let registry = &self.parts().registry;
        if !self.may_have_lost_copies(view)? {
            return Ok(());
        }
        let realm = RealmId::from_slice(&row.realm_id)?;
        let min_ack = row.policy.unwrap_or_default().min_ack as usize;
        let began = Instant::now();
        let mut first = registry.confirmed_chunks(id);
        while first < row.chunks {
            let (looked_at, upload) = (view.clone(), row.clone());
            let looking = self.scan(move |_| query::upload_chunks(&looked_at, &upload, realm, first));
            let chunks = looking.await?;
            let table = Arc::new(NodeTable::load(&self.operations, view)?);
            let unconfirmed = self.operations.confirm_copies(&table, view, &chunks, min_ack).await;
            let lost = (first..)
                .zip(&chunks)
                .filter(|(_, chunk)| unconfirmed.is_lost(chunk, min_ack, view.position()))
                .map(|(index, chunk)| (index, chunk.key))
                .collect();
            let lost = self.still_lost(lost, unconfirmed, min_ack, view.position()).await?;
            if !lost.is_empty() {
                return Err(lost_chunks(lost));
            }
            let next = first + chunks.len().max(1) as u32;
            registry.confirmed(id, first, next);
            first = next;
            if first < row.chunks && began.elapsed() >= STEP {
                let text = format!("the copies of {first} of {} chunks are confirmed so far", row.chunks);
                return Err(DfsError::new(ErrorCode::Unavailable, text));
            }
        }
        Ok(())
    }

    /// Those of the chunks, each with its index, that are lost by the state of now too. A copy may have been moved while
    /// its old node was asked for it.
    async fn still_lost(
        &self,
        lost: Vec<(u32, ChunkKey)>,
        unconfirmed: Unconfirmed,
        min_ack: usize,
        asked: Position,
    ) -> Result<Vec<ChunkNeed>, DfsError> {
        if lost.is_empty() {
            return Ok(Vec::new());
        }
        let now = self.view().await?;
        self.scan(move |_| {
            let mut needs = Vec::new();
            for (index, key) in lost {
                let chunk = query::chunk(&now, key)?;
                if chunk.is_some_and(|chunk| unconfirmed.is_lost(&chunk, min_ack, asked)) {
                    needs.push(ChunkNeed { index, need: Need::Send });
                }
            }
            Ok(needs)
        })
        .await
    }
}

fn lost_chunks(lost: Vec<ChunkNeed>) -> DfsError {
    let text = format!(
        "chunk servers have lost {} chunks that this upload had stored: put the file again",
        lost.len()
    );
    DfsError::chunks_missing(text, lost)
}

#[cfg(test)]
mod tests {
    use dfs_types::ChunkId;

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
