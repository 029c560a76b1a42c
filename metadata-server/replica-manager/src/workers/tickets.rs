//! Sends delete tickets to the nodes that still have purged chunks, and notes in the log which ones are done. A node
//! deletes a chunk only if its epoch is older than the ticket, so a late or repeated ticket is harmless.
//!
//! A ticket from a diverged state is not: it can name a chunk that files need. So a ticket leaves only when a majority of the
//! members has it too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use futures::{StreamExt as _, stream};
use metadata_core::query::{self, PendingPurge};
use metadata_core::rows::purged::PendingPurges;
use metadata_core::rows::{ChunkKey, key_bytes};

use crate::{ReplicaManager, StateCheck, Timing};

const DELETE_LIMIT: Duration = Duration::from_secs(10);
const NODES_AT_ONCE: usize = 16;
const BATCH: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

pub struct Tickets {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    term: u64,
    /// By incarnation, where the batch of the last step ended. Batches go round the chunk ids: if each began at the front,
    /// it would pass over ever more tombstones of settled tickets.
    cursors: BTreeMap<u32, ChunkKey>,
}

impl Tickets {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing, term: u64) -> Self {
        Self { manager, timing, term, cursors: BTreeMap::new() }
    }

    /// The next tickets for an incarnation. Every member hashes its own rows of them, and a majority must then have the state
    /// hash of this one. Apply checks each purge against the member's own rows, so that majority has decided the same.
    async fn confirmed_batch(&self, number: u32) -> Result<Vec<PendingPurge>, DfsError> {
        let view = self.manager.view()?;
        let mut after = self.cursors.get(&number).copied();
        let mut batch = query::pending_purges(&view, number, after, BATCH)?;
        if batch.is_empty() && after.take().is_some() {
            batch = query::pending_purges(&view, number, None, BATCH)?;
        }
        drop(view);
        if batch.is_empty() {
            return Ok(batch);
        }
        match self.manager.log.state_check()? {
            StateCheck::NotCompared => return Ok(batch),
            // Members compare once a second anyway. Until that succeeds, each try would only fill the log.
            StateCheck::Unconfirmed => return Ok(Vec::new()),
            StateCheck::Confirmed => {}
        }
        let keys =
            batch.iter().map(|purge| key_bytes::<PendingPurges>(&(number, purge.chunk)).into()).collect();
        self.manager.propose(Kind::HashRows(v1::HashRows { keys })).await?;
        // The tickets are read again, because only this view is confirmed.
        let view = self.manager.log.confirmed_view().await?;
        let hashed: BTreeSet<_> = batch.into_iter().map(|purge| purge.chunk).collect();
        let mut batch = query::pending_purges(&view, number, after, BATCH)?;
        batch.retain(|purge| hashed.contains(&purge.chunk));
        Ok(batch)
    }

    /// Delivers one batch to one node. Returns the last ticket of the batch, if any ticket is done.
    async fn deliver(&self, row: v1::NodeRow) -> Result<Option<ChunkKey>, DfsError> {
        let at = self.manager.node_at(row)?;
        if !at.alive || self.manager.ahead.contains(&at.node) {
            return Ok(None);
        }
        let pending = self.confirmed_batch(at.row.incarnation_number).await?;
        if pending.is_empty() {
            return Ok(None);
        }
        let tickets = pending
            .iter()
            .map(|purge| v1::DeleteTicket {
                realm_id: purge.chunk.realm.to_vec().into(),
                chunk_id: purge.chunk.chunk.to_vec().into(),
                position: purge.position,
            })
            .collect();
        let (incarnation, history) =
            (at.incarnation.to_vec().into(), v1::HistoryMark::tip(&self.manager.log.lineage()));
        let request = v1::DeleteChunksRequest { incarnation, tickets, term: self.term, history };
        let answer = self.manager.nodes.delete(&at.target(), request, DELETE_LIMIT).await?;
        let done: Vec<v1::PurgedAt> = pending
            .iter()
            .zip(answer.outcomes())
            .filter(|(_, outcome)| match outcome {
                v1::DeleteOutcome::Deleted | v1::DeleteOutcome::Absent => true,
                // The chunk was put again since, so the ticket has nothing left to delete.
                v1::DeleteOutcome::KeptNewer => true,
                v1::DeleteOutcome::Unspecified => false,
            })
            .map(|(purge, _)| v1::PurgedAt {
                chunk: Some(purge.chunk.into()),
                node_id: at.node.to_string(),
                position: purge.position,
            })
            .collect();
        if done.is_empty() {
            return Ok(None);
        }
        self.manager.propose(Kind::PurgeDone(v1::PurgeDone { done })).await?;
        Ok(pending.last().map(|purge| purge.chunk))
    }
}

impl Work for Tickets {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let nodes = query::nodes(&self.manager.view()?)?;
        let this = &*self;
        let deliveries =
            nodes.into_iter().filter(|found| found.incarnation.purges > 0).map(|found| async move {
                let (node, number) = (found.row.node_id.clone(), found.row.incarnation_number);
                // One node's trouble must not hold up the others' deletes.
                let last = this.deliver(found.row).await.unwrap_or_else(|error| {
                    tracing::info!(node, code = %error.code, %error, "tickets not delivered");
                    None
                });
                Some((number, last?))
            });
        let deliveries = deliveries.collect::<Vec<_>>();
        let settled: Vec<_> = stream::iter(deliveries).buffer_unordered(NODES_AT_ONCE).collect().await;
        self.cursors = settled.into_iter().flatten().collect();
        Ok(self.timing.again_if(!self.cursors.is_empty()))
    }
}
