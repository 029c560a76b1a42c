//! Checks before a commit that chunk servers still have the chunks of the upload (`ReplicaManager::confirm_copies`).
//!
//! A large upload has more chunks than can be confirmed before one call ends. So a commit asks its caller to come again,
//! and the node registry knows how far it got.

use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::error::{ChunkNeed, Need};
use dfs_types::{DfsError, ErrorCode, Position, RealmId, UploadId};
use metadata_core::apply::dry_run;
use metadata_core::authz::Authorized;
use metadata_core::query::{self, ChunkView, UploadView};
use metadata_core::rows::ChunkKey;
use metadata_core::rows::pages::entries;
use replica_manager::{NodeTable, Unconfirmed};
use tokio::time::Instant;

use super::deferred::UploadTarget;
use crate::handlers::nodes::seam::view_of;
use crate::pipeline::session::Session;
use crate::raft::StateView;

/// A commit that has asked for so long ends, and is tried again. A member that passed it on waits at least 4 s.
const STEP: Duration = Duration::from_secs(1);

impl Session {
    pub(super) fn may_have_lost_copies(&self, view: &StateView) -> Result<bool, DfsError> {
        Ok(!self.parts().registry.is_sure_of_all() || query::has_lost_chunks(view)?)
    }

    /// Checks the chunks of a page that comes with its commit. `commit` is the command that has both.
    ///
    /// # Errors
    /// `chunks_missing` if chunk servers have lost some of them.
    pub(super) async fn must_have_copies(
        &self,
        mutation: &Option<v1::Mutation>,
        UploadTarget { row, view, .. }: &UploadTarget,
        commit: &Kind,
    ) -> Result<(), DfsError> {
        let page = match commit {
            Kind::BeginDeferred(deferred) => deferred.page.as_ref(),
            Kind::CommitUpload(commit) => commit.last_page.as_deref(),
            _ => None,
        };
        let Some(page) = page else { return Ok(()) };
        if !self.may_have_lost_copies(view)? {
            return Ok(());
        }
        let realm = RealmId::from_slice(&row.realm_id)?;
        let trial = self.command(mutation, commit.clone())?;
        // If the command is refused, apply says why.
        let chunks: Vec<ChunkView> =
            dry_run(view, view.position(), trial).map_or(Ok(Vec::new()), |state| {
                let keys = entries(&page.clear)
                    .into_iter()
                    .flatten()
                    .map(|entry| ChunkKey { realm, chunk: entry.chunk });
                keys.filter_map(|key| query::chunk(&state, key).transpose()).collect()
            })?;
        let min_ack = row.policy.unwrap_or_default().min_ack as usize;
        let table = Arc::new(NodeTable::load(self.replicas(), view)?);
        let unconfirmed = self.replicas().confirm_copies(&table, &view_of(view), &chunks, min_ack).await;
        let lost = (page.first_index..)
            .zip(&chunks)
            .filter(|(_, chunk)| unconfirmed.is_lost(chunk, min_ack, view.position()));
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
            let table = Arc::new(NodeTable::load(self.replicas(), view)?);
            let unconfirmed = self.replicas().confirm_copies(&table, &view_of(view), &chunks, min_ack).await;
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
