//! Rebalancing: moves chunks from nodes above their share of the stored bytes to nodes below it. `metadata_core::balance`
//! plans, `moving.rs` copies, and `trim.rs` takes the old copy off.
//!
//! Owner: [`Rebalance`] has the cursors of a pass, in memory. Whether a run is on is shared with the calls that show and start
//! it (`metadata-server/replica-manager/src/rebalancing.rs`). Each step plans again from the state's byte counts, and does one round.

use std::collections::BTreeMap;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1::NodeState;
use dfs_types::DfsError;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use metadata_core::balance::{self, BalancePlan, ChunkMove, ChunkPage, Pass, Phase};
use metadata_core::query;
use metadata_core::repair::{self, Avoid, LiveNode};
use metadata_core::rows::ChunkKey;
use tokio::time::Instant;

use super::moving::{Mover, UNPACED};
use super::trim::{MovingChunks, shed, slow_pause};
use crate::node_registry::registry::NodeRegistry;
use crate::{NodeTable, View};

/// Chunk rows that one round reads, of all nodes together.
const ROWS_PER_ROUND: usize = 2048;
/// So many of the most urgent deficits tell whether repair has work that it can do.
const DEFICITS_SAMPLED: usize = 64;
/// After a round that failed, the worker waits for so many of its idle pauses.
const BACKOFF_PAUSES: u64 = 10;
/// Old copies that could not be trimmed so often are left to the pass of `census.rs`.
const MAX_TRIM_TRIES: u32 = 30;

pub struct Rebalance {
    mover: Mover,
    moving: MovingChunks,
    pass: Pass,
    /// Of the schedule, when the pass began.
    generation: u64,
    /// The old copies of the last round. While they are listed the byte counts mislead, so no further round starts.
    untrimmed: Vec<(ChunkKey, u32)>,
    trim_tries: u32,
}

impl Rebalance {
    pub(super) fn new(mover: Mover, moving: MovingChunks) -> Self {
        Self { mover, moving, pass: Pass::default(), generation: 0, untrimmed: Vec::new(), trim_tries: 0 }
    }

    /// Whether repair or a drain needs the nodes. Deficits that repair can do nothing about do not count: they may wait for
    /// the very space that a move frees.
    fn repair_has_work(&self, view: &View, table: &NodeTable) -> Result<bool, DfsError> {
        if !query::nodes_to_recheck(view)?.is_empty() {
            return Ok(true);
        }
        let deficits = query::deficits_page(view, None, DEFICITS_SAMPLED)?;
        let nodes = self.mover.unloaded_nodes(table, NodeRegistry::room_for_missing_copies);
        Ok(!repair::plan(&deficits, &nodes, &Avoid::default(), UNPACED).orders.is_empty())
    }

    /// The nodes for a round. One that is distrusted or degraded, or has lost many chunks, perhaps to a wrong disk, takes no part.
    fn nodes(&self, table: &NodeTable) -> Vec<LiveNode> {
        let registry = &self.mover.manager.registry;
        let mut nodes = self.mover.unloaded_nodes(table, NodeRegistry::unreserved);
        let degraded = registry.degraded();
        for node in &mut nodes {
            if degraded.contains(&node.node)
                || table
                    .get(&node.node)
                    .is_some_and(|at| at.row.distrusted || registry.holds_absence(&at.node, at.incarnation))
            {
                (node.readable, node.writable) = (false, false);
            }
        }
        nodes
    }

    /// The next chunks of the nodes whose turn it is. Empty: the pass is over.
    fn pages(&self, view: &View, plan: &BalancePlan) -> Result<Vec<ChunkPage>, DfsError> {
        let turns = self.pass.next_pages(plan);
        let limit = (ROWS_PER_ROUND / turns.len().max(1)).min(MAX_CHUNKS_PER_BACKGROUND_COMMAND);
        let mut pages = Vec::new();
        for (node, after) in turns {
            let Some(found) = query::node(view, node)? else { continue };
            let chunks = query::chunks_of_node(view, found.row.incarnation_number, after, limit)?;
            pages.push(ChunkPage { node: node.to_owned(), is_last: chunks.len() < limit, chunks });
        }
        Ok(pages)
    }

    /// Returns false if the worker should back off: every copy failed, or a trim did.
    async fn carry_out(&mut self, table: &NodeTable, moves: Vec<ChunkMove>) -> Result<bool, DfsError> {
        let manager = &self.mover.manager;
        let from: BTreeMap<ChunkKey, u32> = moves.iter().map(|one| (one.order.chunk, one.from)).collect();
        let orders = moves.into_iter().map(|one| one.order).collect();
        let outcome = self.mover.copy_and_list(table, orders).await?;
        let bytes: u64 = outcome.listed.iter().map(|order| order.sealed_length).sum();
        crate::telemetry::rebalanced(bytes, outcome.failed.len());
        let failure =
            outcome.failed.last().map(|(order, error)| format!("copy to {}: {error}", order.target));
        manager.rebalancing(|run| {
            run.moved_bytes += bytes;
            run.last_error = failure.unwrap_or_default();
        });
        self.untrimmed = outcome.listed.iter().map(|order| (order.chunk, from[&order.chunk])).collect();
        self.trim_tries = 0;
        Ok(self.trim().await? && (outcome.failed.is_empty() || !outcome.listed.is_empty()))
    }

    /// Takes the old copies of the last round off. Returns false if that must be tried again.
    async fn trim(&mut self) -> Result<bool, DfsError> {
        let manager = &self.mover.manager;
        shed(manager, &self.untrimmed).await?;
        let view = manager.view()?;
        let mut left = Vec::new();
        for (key, number) in &self.untrimmed {
            let chunk = query::chunk(&view, *key)?;
            if chunk.is_some_and(|chunk| chunk.wanted > 0 && chunk.present > chunk.wanted) {
                left.push((*key, *number));
            }
        }
        self.trim_tries += 1;
        if !left.is_empty() {
            let error = "old copies stay, because nodes do not confirm the others: see `dfsctl node ls`";
            manager.rebalancing(|run| run.last_error = error.to_owned());
        }
        self.untrimmed = if self.trim_tries < MAX_TRIM_TRIES { left } else { Vec::new() };
        Ok(self.untrimmed.is_empty())
    }
}

impl Work for Rebalance {
    /// A step moves nothing during a pause (`balance::hold`). It still trims the last round, and keeps the gauges current.
    async fn wind_down(&mut self) -> Result<Next, DfsError> {
        self.step().await
    }

    async fn step(&mut self) -> Result<Next, DfsError> {
        let (began, manager, timing) = (Instant::now(), self.mover.manager.clone(), self.mover.timing);
        let backoff = Next::After(Duration::from_millis(timing.background_ms.saturating_mul(BACKOFF_PAUSES)));
        if !self.untrimmed.is_empty() && !self.trim().await? {
            return Ok(backoff);
        }
        let view = manager.view()?;
        let (plan, run) = manager.observe_balance(&view)?;
        let is_on = run.schedule.phase() == Phase::Running && balance::hold(&view)?.is_none();
        crate::telemetry::balance(plan.bytes_to_move(), plan.deviation(), is_on);
        if !is_on {
            return Ok(timing.pause());
        }
        let table = NodeTable::load(&manager, &view)?;
        let yielding = self.repair_has_work(&view, &table)?;
        manager.rebalancing(|run| run.yielding = yielding);
        if yielding {
            return Ok(timing.pause());
        }
        if self.generation != run.schedule.generation() {
            (self.pass, self.generation) = (Pass::default(), run.schedule.generation());
        }
        let pages = self.pages(&view, &plan)?;
        drop(view);
        if pages.is_empty() {
            if !std::mem::take(&mut self.pass).repeat {
                manager.rebalancing(|run| run.schedule.stall(self.generation, manager.now()));
            }
            return Ok(timing.pause());
        }
        let nodes = self.nodes(&table);
        // What cannot move while a node is silent for a moment, or opens its store, is no reason to give up.
        let has_share = |node: &LiveNode| {
            table
                .get(&node.node)
                .is_some_and(|at| matches!(at.row.state(), NodeState::Up | NodeState::Suspect))
        };
        self.pass.repeat |= nodes.iter().any(|node| has_share(node) && !node.writable);
        let round = balance::plan_round(&plan, &nodes, &pages);
        self.pass.advance(&pages, &round);
        let looked = began.elapsed();
        if round.moves.is_empty() {
            return Ok(slow_pause(timing, looked));
        }
        *self.moving.lock() = round.moves.iter().map(|one| one.order.chunk).collect();
        let carried_out = self.carry_out(&table, round.moves).await;
        self.moving.lock().clear();
        Ok(if carried_out? { Next::Now } else { backoff })
    }
}
