//! Balance over failure domains. A chunk may have its copies in fewer domains than it could, because a domain was down
//! when the chunk was written or repaired, or because it joined later. Such a chunk gets one more copy in a new domain,
//! and then loses one of those that share a domain. The same walk takes off surplus copies that other workers left.
//! Zones are treated like domains.
//!
//! Owner: [`DomainBalance`], in memory. It walks over all chunks when the set of domains with live nodes has changed,
//! and once in an inventory interval. It is slow, and it waits while any chunk lacks copies, because that is more
//! urgent.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, MonotonicMillis};
use futures::{StreamExt as _, stream};
use metadata_core::query::{self, ChunkView};
use metadata_core::repair::{self, RepairOrder};
use metadata_core::rows::{ChunkKey, deficits::LEAVING};
use metadata_core::spread::{Spread, lacks_zones};
use server_kit::{Next, Work};
use tokio::time::Instant;

use super::copying::{Failures, Pace, copy, limits, live_nodes};
use super::trim::{shed, slow_pause};
use super::{Timing, propose};
use crate::node_registry::registry::NodeRegistry;
use crate::raft::StateView;
use crate::service::{NodeTable, Operations};

/// Chunks looked at in one unit.
const ROUND: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

pub struct DomainBalance {
    operations: Operations,
    timing: Timing,
    term: u64,
    pace: Pace,
    failures: Failures,
    /// The domains of the last walk, and when the next one is due even if the domains stay the same.
    walked: Spread,
    due: MonotonicMillis,
    walk: Option<Walk>,
}

struct Walk {
    domains: Spread,
    incarnation_numbers: Vec<u32>,
    after: Option<ChunkKey>,
}

impl DomainBalance {
    pub fn new(operations: Operations, timing: Timing, term: u64, pace: Pace) -> Self {
        let (failures, walked) = (Failures::default(), Spread::default());
        Self { operations, timing, term, pace, failures, walked, due: 0, walk: None }
    }

    /// The walk to go on with. None if there is nothing to do now.
    fn walk(&mut self, view: &StateView) -> Result<Option<Walk>, DfsError> {
        let nodes = query::nodes(view)?;
        // What counts is changing, or something lacks copies.
        let urgent = query::deficits_page(view, None, 1)?.first().is_some_and(|top| top.priority < LEAVING);
        if urgent || nodes.iter().any(|found| found.incarnation.recheck) {
            return Ok(None);
        }
        let up = nodes.iter().filter(|found| found.row.state() == v1::NodeState::Up);
        let domains = Spread::widest(up.map(|found| &found.row));
        match self.walk.take() {
            Some(walk) if walk.domains == domains => Ok(Some(walk)),
            _ if domains == self.walked && self.operations.now() < self.due => Ok(None),
            _ => {
                let numbers = nodes
                    .iter()
                    .filter(|found| found.incarnation.chunks > 0)
                    .map(|found| found.row.incarnation_number);
                Ok(Some(Walk { domains, incarnation_numbers: numbers.collect(), after: None }))
            }
        }
    }

    /// Gives each of these chunks a copy in a new domain, and takes one away that shares its domain with another.
    async fn balance(&mut self, table: &NodeTable, crowded: &[ChunkView]) -> Result<(), DfsError> {
        let now = self.operations.now();
        let nodes = live_nodes(&self.operations, table, &self.pace, NodeRegistry::unreserved);
        let avoid = self.failures.avoid(now);
        let plan = repair::plan_domain_balance(crowded, &nodes, &avoid, limits(self.timing, ROUND));
        let (operations, pace, term) = (self.operations.clone(), self.pace.clone(), self.term);
        let (operations, pace) = (&operations, &pace);
        let copies = plan.orders.into_iter().map(|order| async move {
            let done = copy(operations, table, term, pace, &order).await;
            (order, done)
        });
        let copies = copies.collect::<Vec<_>>();
        let outcomes: Vec<(RepairOrder, Result<v1::LocationChange, DfsError>)> =
            stream::iter(copies).buffer_unordered(ROUND).collect().await;
        let (mut changes, mut added) = (Vec::new(), Vec::new());
        for (order, outcome) in outcomes {
            match outcome {
                Ok(change) => {
                    crate::telemetry::copy_spread();
                    changes.push(change);
                    added.push(order.chunk);
                }
                Err(error) => {
                    tracing::info!(chunk = %order.chunk.chunk, node = %order.target, code = %error.code, %error, "copy failed");
                    self.failures.note(&order, &error, now);
                }
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        propose(operations, Kind::AddLocations(v1::AddLocations { changes })).await?;
        let view = operations.parts.consensus.local_view()?;
        let mut surplus = Vec::new();
        for key in added {
            let Some(chunk) = query::chunk(&view, key)? else { continue };
            if let Some(number) = repair::surplus_copy(&chunk).map(|copy| copy.holder.number) {
                surplus.push((chunk, number));
            }
        }
        drop(view);
        shed(operations, &surplus).await?;
        Ok(())
    }
}

impl Work for DomainBalance {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let began = Instant::now();
        let view = self.operations.parts.consensus.local_view()?;
        let Some(mut walk) = self.walk(&view)? else { return Ok(self.timing.pause()) };
        let Some(number) = walk.incarnation_numbers.last().copied() else {
            self.walked = walk.domains;
            self.due = self.operations.now() + self.timing.inventory_interval_ms;
            return Ok(self.timing.pause());
        };
        let page = query::chunks_of_node(&view, number, walk.after, ROUND)?;
        let table = NodeTable::load(&self.operations, &view)?;
        drop(view);
        // A chunk is listed at several nodes. It is looked at once, at the first of them.
        let own = |chunk: &&ChunkView| chunk.copies.first().is_some_and(|copy| copy.holder.number == number);
        let surplus = |chunk: &ChunkView| Some((chunk.clone(), repair::surplus_copy(chunk)?.holder.number));
        let surplus: Vec<(ChunkView, u32)> = page.iter().filter(own).filter_map(surplus).collect();
        let crowded: Vec<ChunkView> = page
            .iter()
            .filter(own)
            .filter(|chunk| {
                repair::crowded(chunk, walk.domains.domains()) || lacks_zones(chunk, &walk.domains)
            })
            .cloned()
            .collect();
        match page.last() {
            Some(last) if page.len() == ROUND => walk.after = Some(last.key),
            _ => {
                walk.incarnation_numbers.pop();
                walk.after = None;
            }
        }
        self.walk = Some(walk);
        let looked = began.elapsed();
        shed(&self.operations, &surplus).await?;
        if !crowded.is_empty() {
            self.balance(&table, &crowded).await?;
        }
        Ok(slow_pause(self.timing, looked))
    }
}
