//! Balance over failure domains. A chunk may have its copies in fewer domains than it could, because a domain was down
//! when the chunk was written or repaired, or because it joined later. Such a chunk gets one more copy in a new domain,
//! and then loses one of those that share a domain. The same walk takes off surplus copies that other workers left.
//! Zones are treated like domains.
//!
//! Owner: [`DomainBalance`], in memory. It walks over all chunks when the set of domains with live nodes has changed,
//! and once in an inventory interval. It is slow, and it waits while any chunk lacks copies, because that is more
//! urgent.

use background_work::{Next, Work};
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, MonotonicMillis};
use metadata_core::query::{self, ChunkView};
use metadata_core::repair;
use metadata_core::rows::{ChunkKey, deficits::LEAVING};
use metadata_core::spread::{Spread, lacks_zones};
use tokio::time::Instant;

use super::copying::Failures;
use super::moving::{Mover, UNPACED};
use super::trim::{shed_surplus, slow_pause, with_surplus};
use crate::node_registry::registry::NodeRegistry;
use crate::{NodeTable, View};

/// Chunks looked at in one unit.
const ROUND: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

pub struct DomainBalance {
    mover: Mover,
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
    pub fn new(mover: Mover) -> Self {
        Self { mover, failures: Failures::default(), walked: Spread::default(), due: 0, walk: None }
    }

    /// The walk to go on with. None if there is nothing to do now.
    fn walk(&mut self, view: &View) -> Result<Option<Walk>, DfsError> {
        let nodes = query::nodes(view)?;
        // What counts is changing, or something lacks copies.
        let urgent = query::deficits_page(view, None, 1)?.first().is_some_and(|top| top.priority < LEAVING);
        if urgent || nodes.iter().any(|found| found.incarnation.recheck) {
            return Ok(None);
        }
        // A node that still opens its store takes no copy, so its domain joins only afterwards.
        let table = NodeTable::load(&self.mover.manager, view)?;
        let live = self.mover.unloaded_nodes(&table, NodeRegistry::unreserved);
        let writable = live.iter().filter(|node| node.writable).filter_map(|node| table.get(&node.node));
        let domains = Spread::widest(writable.map(|at| &at.row));
        match self.walk.take() {
            Some(walk) if walk.domains == domains => Ok(Some(walk)),
            _ if domains == self.walked && self.mover.manager.now() < self.due => Ok(None),
            _ => {
                let numbers = nodes
                    .iter()
                    .filter(|found| found.incarnation.chunks > 0)
                    .map(|found| found.row.incarnation_number);
                Ok(Some(Walk { domains, incarnation_numbers: numbers.collect(), after: None }))
            }
        }
    }

    /// Gives each of these chunks a copy in a new domain, and takes one away that shares its domain with another. Returns
    /// the first chunk for which the nodes had no time.
    async fn balance(
        &mut self,
        table: &NodeTable,
        crowded: &[ChunkView],
    ) -> Result<Option<ChunkKey>, DfsError> {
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
        Ok(outcome.deferred.first().map(|order| order.chunk))
    }
}

impl Work for DomainBalance {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (began, manager, timing) = (Instant::now(), self.mover.manager.clone(), self.mover.timing);
        let view = manager.view()?;
        let Some(mut walk) = self.walk(&view)? else { return Ok(timing.pause()) };
        let Some(number) = walk.incarnation_numbers.last().copied() else {
            self.walked = walk.domains;
            self.due = manager.now() + timing.inventory_interval_ms;
            return Ok(timing.pause());
        };
        let page = query::chunks_of_node(&view, number, walk.after, ROUND)?;
        let table = NodeTable::load(&manager, &view)?;
        drop(view);
        // A chunk is listed at several nodes. It is looked at once, at the first of them.
        let own = |chunk: &&ChunkView| chunk.copies.first().is_some_and(|copy| copy.holder.number == number);
        let surplus = with_surplus(page.iter().filter(own));
        let crowded: Vec<ChunkView> = page
            .iter()
            .filter(own)
            .filter(|chunk| {
                repair::crowded(chunk, walk.domains.domains()) || lacks_zones(chunk, &walk.domains)
            })
            .cloned()
            .collect();
        let (page_began, looked) = (walk.after, began.elapsed());
        match page.last() {
            Some(last) if page.len() == ROUND => walk.after = Some(last.key),
            _ => {
                walk.incarnation_numbers.pop();
                walk.after = None;
            }
        }
        let is_last_page = walk.after.is_none();
        self.walk = Some(walk);
        shed_surplus(&manager, &surplus).await?;
        if !crowded.is_empty()
            && let Some(deferred) = self.balance(&table, &crowded).await?
            && let Some(walk) = &mut self.walk
        {
            // The walk goes back to that chunk.
            walk.incarnation_numbers.extend(is_last_page.then_some(number));
            walk.after =
                page.iter().map(|chunk| chunk.key).take_while(|key| *key != deferred).last().or(page_began);
        }
        Ok(slow_pause(timing, looked))
    }
}
