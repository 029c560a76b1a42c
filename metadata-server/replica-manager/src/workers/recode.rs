//! Brings chunks into the form that their references want: replicas into a stripe, or a stripe into replicas
//! (`metadata_core::repair::plan_recode`).
//!
//! Owner: [`Recode`]. The list is in the state, so a new leader goes on with it. The worker stays at one page of the list
//! until nothing more can be done there, so only that many chunks have both forms at a time. It shares each node's rate
//! with repair, and stands still while a recovery is open or a metadata disk is down to its reserve, because shards add rows.
//! `metadata-server/replica-manager/src/coding_obstacles.rs` tells operators why it stands still.

use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use futures::future::join_all;
use metadata_core::query::{self, ChunkView};
use metadata_core::repair::{RepairOrder, SplitOrder, plan_recode};
use metadata_core::rows::ChunkKey;
use metadata_core::stripes::Form;
use tokio::time::Instant;

use super::confirm::confirm;
use super::copying::{Failures, Pace, copy, limits, live_nodes, nodes_to_ask};
use super::resting::Resting;
use super::split::split;
use super::split_leftovers::SplitLeftovers;
use super::trim::slow_pause;
use crate::node_registry::registry::NodeRegistry;
use crate::{NodeTable, ReplicaManager, Timing};

/// Chunks of one page. So many stripes of 16+4 fit one command.
const PAGE: usize = 64;
const FIRST_BACKOFF_MS: u64 = 1_000;
const LONGEST_BACKOFF_MS: u64 = 30_000;
/// From this failure of one chunk on, the status shows the error.
const FAILURES_TO_REPORT: usize = 3;
/// While nodes are at their limits.
const BUSY_PAUSE: Duration = Duration::from_millis(50);

pub struct Recode {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    term: u64,
    pace: Pace,
    failures: Failures,
    backoff: Resting,
    leftovers: SplitLeftovers,
    /// Behind which chunk the page begins.
    after: Option<ChunkKey>,
}

impl Recode {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing, term: u64, pace: Pace) -> Self {
        let backoff = Resting::new(FIRST_BACKOFF_MS, LONGEST_BACKOFF_MS);
        let (failures, leftovers) = Default::default();
        Self { manager, timing, term, pace, failures, backoff, leftovers, after: None }
    }

    fn failed(&mut self, chunk: ChunkKey, error: &DfsError) {
        tracing::info!(chunk = %chunk.chunk, code = %error.code, %error, "a chunk was not converted, and is tried again");
        crate::telemetry::recode_failed();
        self.back_off(chunk, &error.message);
    }

    fn back_off(&mut self, chunk: ChunkKey, why: &str) {
        let now = self.manager.now();
        if self.backoff.tried(chunk, 0, now) + 1 >= FAILURES_TO_REPORT {
            self.manager.recode_failure.note(why, now);
        }
    }

    async fn split_all(&mut self, table: &NodeTable, orders: &[SplitOrder]) -> Result<(), DfsError> {
        let mut sent = vec![Vec::new(); orders.len()];
        let splits = orders
            .iter()
            .zip(&mut sent)
            .map(|(order, sent)| split(&self.manager, table, self.term, &self.pace, order, sent));
        let done = join_all(splits).await;
        let (mut stripes, mut offered) = (Vec::new(), Vec::new());
        for ((order, sent), outcome) in orders.iter().zip(&sent).zip(done) {
            match outcome {
                Ok(stripe) => {
                    stripes.push(stripe);
                    offered.push((order, sent));
                }
                Err(failure) => {
                    let source =
                        failure.source.as_ref().or(failure.target.is_none().then_some(&order.encoder));
                    self.failures.blame(order.chunk, source, failure.target.as_ref(), self.manager.now());
                    self.leftovers.note(order.chunk, sent, &order.targets, self.manager.now());
                    self.failed(order.chunk, &failure.error);
                }
            }
        }
        if offered.is_empty() {
            return Ok(());
        }
        let added = self.manager.propose(Kind::AddStripes(v1::AddStripes { stripes })).await;
        let all_held = added.as_ref().is_ok_and(|added| added.count == offered.len() as u64);
        for (order, sent) in offered.iter().filter(|_| !all_held) {
            self.leftovers.note(order.chunk, sent, &order.targets, self.manager.now());
        }
        self.back_off_unless(all_held, offered.iter().map(|(order, _)| order.chunk));
        added.map(drop)
    }

    async fn replicate_all(&mut self, table: &NodeTable, orders: &[RepairOrder]) -> Result<(), DfsError> {
        let done =
            join_all(orders.iter().map(|order| copy(&self.manager, table, self.term, &self.pace, order)))
                .await;
        let mut changes = Vec::new();
        for (order, outcome) in orders.iter().zip(done) {
            match outcome {
                Ok(change) => changes.push(change),
                Err(error) => {
                    self.failures.note(order, &error, self.manager.now());
                    self.failed(order.chunk, &error);
                }
            }
        }
        let offered = changes.len() as u64;
        if offered > 0 {
            let added = self.manager.propose(Kind::AddLocations(v1::AddLocations { changes })).await?.count;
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
        let view = self.manager.view()?;
        command.touched_since = confirm(&self.manager, view, staying).await?.epoch;
        let dropped = self.manager.propose(Kind::DropForms(command)).await?.count;
        self.back_off_unless(dropped == drops.len() as u64, drops.iter().map(|(key, _)| *key));
        Ok(())
    }

    /// Apply does not say which ones it has skipped. Without a backoff they would be tried again at once, for ever.
    fn back_off_unless(&mut self, all_held: bool, chunks: impl Iterator<Item = ChunkKey>) {
        if !all_held {
            for chunk in chunks {
                self.back_off(
                    chunk,
                    "the new form of a chunk was not complete, or its nodes did not confirm it",
                );
            }
        }
    }
}

impl Work for Recode {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let began = Instant::now();
        if query::open_recovery(&self.manager.view()?)?.is_some() {
            return Ok(self.timing.pause());
        }
        self.leftovers.free(&self.manager).await;
        let view = self.manager.view()?;
        if query::counters(&view)?.recodings == 0 || self.manager.log.status().member_out_of_space.is_some() {
            return Ok(self.timing.pause());
        }
        let mut page = query::recodings_page(&view, self.after, self.manager.page(PAGE))?;
        let next_page = page.last().filter(|_| page.len() == self.manager.page(PAGE)).map(|last| last.key);
        let (table, domains) = (NodeTable::load(&self.manager, &view)?, query::domains_in_cluster(&view)?);
        drop(view);
        let (now, able) = (self.manager.now(), nodes_to_ask(&self.manager, &table));
        let nodes = live_nodes(&self.manager, &table, &self.pace, NodeRegistry::unreserved);
        let is_throttled = nodes.iter().any(|node| able.contains(&node.node) && !node.readable);
        self.backoff.look(able);
        page.retain(|chunk| self.backoff.is_over(&chunk.key, now));
        let limits = limits(self.timing, self.timing.repair_parallel.min(PAGE));
        let avoid = self.failures.avoid(&self.manager.registry, now);
        let plan = plan_recode(&page, &nodes, domains, &avoid, limits);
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
