//! Brings chunks into the form that their references want: replicas into a stripe, or a stripe into replicas
//! (`metadata_core::repair::plan_recode`).
//!
//! Owner: [`Recode`]. The list is in the state, so a new leader goes on with it. The worker stays at one page of the list
//! until nothing more can be done there, so only that many chunks have both forms at a time. It shares each node's rate
//! with repair, and stands still while a recovery is open.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use futures::future::join_all;
use metadata_core::query::{self, ChunkView};
use metadata_core::repair::{RepairOrder, SplitOrder, plan_recode};
use metadata_core::rows::ChunkKey;
use metadata_core::stripes::Form;
use server_kit::{Next, Work};
use tokio::time::Instant;

use super::confirm::confirm;
use super::copying::{Failures, Pace, copy, limits, live_nodes, nodes_to_ask};
use super::resting::Resting;
use super::split::split;
use super::trim::slow_pause;
use super::{Timing, propose};
use crate::handlers::nodes::grants::NodeTable;
use crate::node_registry::registry::NodeRegistry;
use crate::pipeline::Operations;

/// Chunks of one page. So many stripes of 16+4 fit one command.
const PAGE: usize = 64;
const FIRST_BACKOFF_MS: u64 = 1_000;
const LONGEST_BACKOFF_MS: u64 = 30_000;
/// While nodes are at their limits.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

pub struct Recode {
    operations: Operations,
    timing: Timing,
    term: u64,
    pace: Pace,
    failures: Failures,
    backoff: Resting,
    /// Behind which chunk the page begins.
    after: Option<ChunkKey>,
}

impl Recode {
    pub fn new(operations: Operations, timing: Timing, term: u64, pace: Pace) -> Self {
        let backoff = Resting::new(FIRST_BACKOFF_MS, LONGEST_BACKOFF_MS);
        Self { operations, timing, term, pace, failures: Failures::default(), backoff, after: None }
    }

    fn failed(&mut self, chunk: ChunkKey, error: &DfsError) {
        tracing::info!(chunk = %chunk.chunk, code = %error.code, %error, "a chunk was not converted, and is tried again");
        crate::telemetry::recode_failed();
        self.backoff.tried(chunk, 0, self.operations.now());
    }

    async fn split_all(&mut self, table: &NodeTable, orders: &[SplitOrder]) -> Result<(), DfsError> {
        let done =
            join_all(orders.iter().map(|order| split(&self.operations, table, self.term, &self.pace, order)))
                .await;
        let mut stripes = Vec::new();
        for (order, outcome) in orders.iter().zip(done) {
            match outcome {
                Ok(stripe) => stripes.push(stripe),
                Err(failure) => {
                    let encoder = failure.target.is_none().then_some(&order.encoder);
                    self.failures.blame(order.chunk, encoder, failure.target.as_ref(), self.operations.now());
                    self.failed(order.chunk, &failure.error);
                }
            }
        }
        let offered = stripes.len() as u64;
        if offered > 0 {
            let added = propose(&self.operations, Kind::AddStripes(v1::AddStripes { stripes })).await?.count;
            self.back_off_unless(added == offered, orders.iter().map(|order| order.chunk));
        }
        Ok(())
    }

    async fn replicate_all(&mut self, table: &NodeTable, orders: &[RepairOrder]) -> Result<(), DfsError> {
        let done =
            join_all(orders.iter().map(|order| copy(&self.operations, table, self.term, &self.pace, order)))
                .await;
        let mut changes = Vec::new();
        for (order, outcome) in orders.iter().zip(done) {
            match outcome {
                Ok(change) => changes.push(change),
                Err(error) => {
                    self.failures.note(order, &error, self.operations.now());
                    self.failed(order.chunk, &error);
                }
            }
        }
        let offered = changes.len() as u64;
        if offered > 0 {
            let added =
                propose(&self.operations, Kind::AddLocations(v1::AddLocations { changes })).await?.count;
            self.back_off_unless(added == offered, orders.iter().map(|order| order.chunk));
        }
        Ok(())
    }

    /// Has the form that stays confirmed, and then drops the other one.
    async fn drop_all(&mut self, page: &[ChunkView], drops: &[(ChunkKey, Form)]) -> Result<(), DfsError> {
        if drops.is_empty() {
            return Ok(());
        }
        let (mut command, mut staying) = (v1::DropForms::default(), Vec::new());
        for (key, form) in drops {
            let pieces = page.iter().filter(|chunk| chunk.key == *key).flat_map(ChunkView::pieces);
            staying.extend(pieces.filter(|(piece, _)| (piece == key) == (*form == Form::Stripe)));
            match form {
                Form::Replicas => command.replicas_of.push((*key).into()),
                Form::Stripe => command.stripe_of.push((*key).into()),
            }
        }
        let view = self.operations.parts.consensus.local_view()?;
        command.touched_since = confirm(&self.operations, view, staying).await?.epoch;
        let dropped = propose(&self.operations, Kind::DropForms(command)).await?.count;
        self.back_off_unless(dropped == drops.len() as u64, drops.iter().map(|(key, _)| *key));
        Ok(())
    }

    /// Apply does not say which ones it has skipped. Without a backoff they would be tried again at once, for ever.
    fn back_off_unless(&mut self, all_held: bool, chunks: impl Iterator<Item = ChunkKey>) {
        if !all_held {
            let now = self.operations.now();
            for chunk in chunks {
                self.backoff.tried(chunk, 0, now);
            }
        }
    }
}

impl Work for Recode {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let began = Instant::now();
        let view = self.operations.parts.consensus.local_view()?;
        if query::counters(&view)?.recodings == 0 || query::open_recovery(&view)?.is_some() {
            return Ok(self.timing.pause());
        }
        let mut page = query::recodings_page(&view, self.after, PAGE)?;
        let next_page = page.last().filter(|_| page.len() == PAGE).map(|last| last.key);
        let (table, domains) = (NodeTable::load(&self.operations, &view)?, query::domains_in_cluster(&view)?);
        drop(view);
        let (now, able) = (self.operations.now(), nodes_to_ask(&self.operations, &table));
        let nodes = live_nodes(&self.operations, &table, &self.pace, NodeRegistry::unreserved);
        let is_throttled = nodes.iter().any(|node| able.contains(&node.node) && !node.readable);
        self.backoff.look(able);
        page.retain(|chunk| self.backoff.is_over(&chunk.key, now));
        let limits = limits(self.timing, self.timing.repair_parallel.min(PAGE));
        let plan = plan_recode(&page, &nodes, domains, &self.failures.avoid(now), limits);
        self.drop_all(&page, &plan.drops).await?;
        self.split_all(&table, &plan.splits).await?;
        self.replicate_all(&table, &plan.replicas).await?;
        if plan.drops.len() + plan.splits.len() + plan.replicas.len() > 0 {
            return Ok(Next::Now);
        }
        if plan.hopeless.len() < page.len() || (is_throttled && !page.is_empty()) {
            return Ok(Next::After(BUSY_PAUSE));
        }
        self.after = next_page;
        Ok(if self.after.is_some() { slow_pause(self.timing, began.elapsed()) } else { self.timing.pause() })
    }
}
