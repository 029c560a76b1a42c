//! Balance over failure domains. A chunk may have its copies in fewer domains than it could, because a domain was down
//! when the chunk was written or repaired, or because it joined later. Such a chunk gets one more copy in a new domain,
//! and then loses one of those that share a domain. Zones and devices are treated like domains.
//!
//! The pass over all chunks (`census.rs`) marks them, when the set of domains with live nodes has changed and once in an inventory
//! interval. This worker is slow, and it waits while any chunk lacks copies, because that is more urgent.
//!
//! A degraded node is a target if no other adds the domain or zone, and copies to it may all time out. Each holds a slot of its
//! healthy source meanwhile, perhaps the only one. So the worker backs off for as long as a failed copy took, which leaves half of
//! the time to other work.

use background_work::{Next, Work};
use dfs_types::DfsError;
use metadata_core::query::{self, ChunkView};
use metadata_core::repair;
use metadata_core::rows::{ChunkKey, deficits::LEAVING};
use metadata_core::spread::{Spread, lacks_devices, lacks_zones};
use tokio::time::Instant;

use super::copying::{Failures, nodes_to_ask};
use super::marked_ranges::MarkedRanges;
use super::moving::{BatchOutcome, Mover, UNPACED};
use super::trim::{shed_surplus, slow_pause};
use crate::node_registry::registry::NodeRegistry;
use crate::{NodeTable, RepairEvent, ReplicaManager, View};

pub struct DomainBalance {
    mover: Mover,
    failures: Failures,
    marked: MarkedRanges,
}

/// One copy in each domain that can take one. A node that still opens its store takes none, so its domain joins only afterwards.
pub(super) fn writable_domains(manager: &ReplicaManager, table: &NodeTable) -> Spread {
    let open = nodes_to_ask(manager, table);
    Spread::widest(table.iter().filter(|at| at.takes_chunks() && open.contains(&at.node)).map(|at| &at.row))
}

pub(super) fn is_crowded(chunk: &ChunkView, domains: &Spread) -> bool {
    repair::crowded(chunk, domains.domains()) || lacks_zones(chunk, domains) || lacks_devices(chunk, domains)
}

/// Whether something lacks copies, or what counts is changing.
fn must_wait(view: &View) -> Result<bool, DfsError> {
    let urgent = query::deficits_page(view, None, 1)?.first().is_some_and(|top| top.priority < LEAVING);
    Ok(urgent || query::nodes(view)?.iter().any(|found| found.incarnation.recheck))
}

impl DomainBalance {
    pub(super) fn new(mover: Mover, marked: MarkedRanges) -> Self {
        Self { mover, failures: Failures::default(), marked }
    }

    /// Gives each of these chunks a copy in a new domain, and takes one away that shares its domain with another.
    async fn balance(&mut self, table: &NodeTable, crowded: &[ChunkView]) -> Result<BatchOutcome, DfsError> {
        let now = self.mover.manager.now();
        let nodes = self.mover.unloaded_nodes(table, NodeRegistry::unreserved);
        let avoid = self.failures.avoid(&self.mover.manager.registry, now);
        let plan = repair::plan_domain_balance(crowded, &nodes, &avoid, UNPACED);
        let outcome = self.mover.copy_and_list(table, plan.orders).await?;
        for (order, error) in &outcome.failed {
            self.failures.note(order, error, now);
        }
        let added: Vec<ChunkKey> = outcome.listed.iter().map(|order| order.chunk).collect();
        crate::telemetry::copies_spread(added.len());
        shed_surplus(&self.mover.manager, &added).await?;
        // Three replicas or shards of one machine need two moves when two machines join at once.
        self.marked.mark(crowded.iter().filter(|chunk| added.contains(&chunk.key)));
        Ok(outcome)
    }
}

impl Work for DomainBalance {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (began, manager, timing) = (Instant::now(), self.mover.manager.clone(), self.mover.timing);
        let view = manager.view()?;
        if self.marked.is_empty() || must_wait(&view)? {
            return Ok(timing.pause());
        }
        let table = NodeTable::load(&manager, &view)?;
        let domains = writable_domains(&manager, &table);
        let mut crowded = self.marked.take_page(&view)?;
        drop(view);
        crowded.retain(|chunk| is_crowded(chunk, &domains));
        let is_in_one =
            |chunk: &ChunkView| chunk.own_stripe().is_none() && Spread::of_chunk(chunk).domains() == 1;
        if domains.domains() > 1 && crowded.iter().any(is_in_one) {
            manager.note_repair(RepairEvent::Spreading);
        }
        let looked = began.elapsed();
        if !crowded.is_empty() {
            let balanced = self.balance(&table, &crowded).await;
            let outcome = balanced.inspect_err(|_| self.marked.mark(&crowded))?;
            if let Some(deferred) = outcome.deferred.first() {
                self.marked.mark(crowded.iter().skip_while(|chunk| chunk.key != deferred.chunk));
            }
            if outcome.slowest_failure > looked {
                return Ok(Next::After(outcome.slowest_failure));
            }
        }
        Ok(slow_pause(timing, looked))
    }
}
