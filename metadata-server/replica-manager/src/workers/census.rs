//! The one sequential pass over all chunks. It finds how many disks, machines and zones may fail, and marks work for `trim.rs` and
//! `domain_balance.rs`. It proposes nothing.
//!
//! A pass begins at a random key and wraps, so leaders that change often leave out no range. Work that arises during a pass has the
//! next one. The census does not wait for that: each step brings it up to date with the chunks that were written.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_types::{ChunkId, DfsError, MonotonicMillis, NodeId, RealmId};
use metadata_core::query::{self, ChunkView};
use metadata_core::rows::ChunkKey;
use metadata_core::spread::Spread;
use metadata_core::tolerance::ReadableDisks;
use tokio::time::Instant;

use super::copying::nodes_to_ask;
use super::domain_balance::{is_crowded, writable_domains};
use super::marked_ranges::MarkedRanges;
use super::trim::{has_surplus, slow_pause};
use crate::node_registry::census::Census;
use crate::{NodeAt, NodeTable, ReplicaManager, Timing, View};

/// The rest after a page or a pass, as a multiple of its duration.
const REST_FACTOR: u32 = 9;
/// Between two passes an idle worker pauses at least so often: a minute by default.
const PAUSES_BETWEEN_PASSES: u64 = 60;
/// A pass that has found surplus copies is repeated after so many pauses, and then after twice as many each time.
const PAUSES_BEFORE_REPEAT: u64 = 10;

pub struct ChunkPass {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    surplus: MarkedRanges,
    crowded: MarkedRanges,
    /// The disks at the beginning of the last pass. When they are others, the next census is due at once.
    disks: ReadableDisks,
    census_due: MonotonicMillis,
    /// The same for the domains, and the search for crowded chunks. None: they changed during that pass.
    domains: Option<Spread>,
    balance_due: MonotonicMillis,
    /// The incarnations that were up with chunks at the beginning of the last pass, and since when. Another one may have brought
    /// surplus copies back.
    holders: BTreeSet<(u32, u64)>,
    /// A trim can fail, and a repair that was under way can add a surplus copy behind the pass. None: the last one found none.
    repeat_due: Option<MonotonicMillis>,
    repeat_pauses: u64,
    pass: Option<Pass>,
}

struct Pass {
    /// The last one is read next.
    left: Vec<RangeInclusive<ChunkKey>>,
    began: MonotonicMillis,
    /// None: it has missed some writes.
    census: Option<Census>,
    marks_surplus: bool,
    marks_crowded: bool,
    has_found_surplus: bool,
}

impl ChunkPass {
    pub(super) fn new(
        manager: Arc<ReplicaManager>,
        timing: Timing,
        surplus: MarkedRanges,
        crowded: MarkedRanges,
    ) -> Self {
        let (disks, holders) = (ReadableDisks::new(), BTreeSet::new());
        Self {
            manager,
            timing,
            surplus,
            crowded,
            disks,
            census_due: 0,
            domains: None,
            balance_due: 0,
            holders,
            repeat_due: None,
            repeat_pauses: PAUSES_BEFORE_REPEAT,
            pass: None,
        }
    }

    /// Begins a pass if one is due. One that marks work takes the place of a census alone, which is slow.
    fn begin(&mut self, view: &View, table: &NodeTable, needs_census: bool) -> Result<(), DfsError> {
        let (manager, now) = (&self.manager, self.manager.now());
        // A new leader learns the machine of a node when that registers.
        let is_awaited = |at: &NodeAt| {
            at.alive && manager.registry.life(&at.node).is_some_and(|life| life.heard.is_none())
        };
        if table.iter().any(is_awaited) {
            return Ok(());
        }
        // A node that still opens its store confirms no copy, and during its recheck the numbers of copies are changing.
        let open = nodes_to_ask(manager, table);
        let mut holders = BTreeSet::new();
        for found in query::nodes(view)? {
            let (row, counts) = (found.row, found.incarnation);
            let is_open = NodeId::new(row.node_id.as_str()).is_ok_and(|node| open.contains(&node));
            if row.state() == v1::NodeState::Up && is_open && counts.chunks > 0 && !counts.recheck {
                holders.insert((row.incarnation_number, row.state_since_ms));
            }
        }
        let (disks, domains) = (manager.readable_disks(table), Some(writable_domains(manager, table)));
        let marks_crowded = now >= self.balance_due || domains != self.domains;
        let has_returned = !holders.is_subset(&self.holders);
        if has_returned {
            self.repeat_pauses = PAUSES_BEFORE_REPEAT;
        }
        let marks_surplus = marks_crowded || has_returned || self.repeat_due.is_some_and(|due| now >= due);
        let is_census_due = needs_census && (now >= self.census_due || disks != self.disks);
        if marks_surplus || (is_census_due && self.pass.is_none()) {
            let mut chunk = [0; 32];
            manager.entropy.fill(&mut chunk);
            let drawn = ChunkKey { realm: RealmId(manager.draw16()), chunk: ChunkId(chunk) };
            let left = query::ranges_of_pass(view, drawn)?.into_iter().rev().collect();
            let census = Some(Census::new(now, query::applied(view)?));
            self.pass = Some(Pass {
                left,
                began: now,
                census,
                marks_surplus,
                marks_crowded,
                has_found_surplus: false,
            });
            (self.disks, self.domains, self.holders) = (disks, domains, holders);
        }
        Ok(())
    }

    fn finish(&mut self, pass: Pass, needs_census: bool) {
        let (timing, now) = (self.timing, self.manager.now());
        if pass.marks_crowded {
            self.balance_due = now + timing.inventory_interval_ms;
        }
        let rest = (u64::from(REST_FACTOR) * (now - pass.began)).min(timing.inventory_interval_ms);
        if pass.has_found_surplus {
            let pauses = timing.background_ms.saturating_mul(self.repeat_pauses);
            self.repeat_due = Some(now.saturating_add(rest.max(pauses)));
            self.repeat_pauses = self.repeat_pauses.saturating_mul(2);
        } else if pass.marks_surplus {
            (self.repeat_due, self.repeat_pauses) = (None, PAUSES_BEFORE_REPEAT);
        }
        if needs_census {
            self.census_due = now + rest.max(timing.background_ms.saturating_mul(PAUSES_BETWEEN_PASSES));
            self.manager.registry.set_census(pass.census);
        }
    }

    /// Brings the last census, and that of the pass under way, to this view.
    async fn catch_up(&mut self, view: &View, table: &NodeTable) -> Result<(), DfsError> {
        let running = self.pass.as_ref().and_then(|pass| pass.census.clone());
        let mut both = [self.manager.registry.census(), running];
        if both.iter().any(Option::is_some) {
            let (manager, view, disks) =
                (Arc::clone(&self.manager), view.clone(), self.manager.readable_disks(table));
            let reading = self.manager.scan("the update of the census", move || {
                both.map(|census| census.map_or(Ok(None), |census| census.caught_up(&manager, &view, &disks)))
            });
            let [last, running] = reading.await?;
            both = [last?, running?];
        }
        let [last, running] = both;
        if last.as_ref().is_none_or(|census| census.was_lowered) {
            self.census_due = 0;
        }
        self.manager.registry.set_census(last);
        if let Some(pass) = &mut self.pass {
            pass.census = running;
        }
        Ok(())
    }
}

impl Work for ChunkPass {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let view = self.manager.view()?;
        let needs_census = self.manager.needs_census(&view)?;
        if !needs_census {
            self.manager.registry.set_census(None);
        }
        let table = NodeTable::load(&self.manager, &view)?;
        self.catch_up(&view, &table).await?;
        // A rest for the time of that would leave more to catch up with at each step.
        let began = Instant::now();
        if self.pass.as_ref().is_none_or(|pass| !pass.marks_surplus) {
            self.begin(&view, &table, needs_census)?;
        }
        let Some(pass) = &mut self.pass else { return Ok(self.timing.pause()) };
        // After an error the same page is read again.
        let keys = pass.left.last().cloned().expect("a pass ends with its last range");
        let disks = self.manager.readable_disks(&table);
        let limit = self.manager.page(query::TOLERANCE_PAGE);
        let reading = self.manager.scan("the pass over all chunks", move || {
            query::range_page(&view, &keys, limit, Some(&disks)).map(|page| (page, disks))
        });
        let (page, disks) = reading.await??;
        if let Some(census) = &mut pass.census {
            census.add(page.least, &disks);
        }
        if pass.marks_surplus {
            pass.has_found_surplus |= page.chunks.iter().any(has_surplus);
            self.surplus.mark(page.chunks.iter().filter(|chunk| has_surplus(chunk)));
        }
        if pass.marks_crowded {
            let domains = writable_domains(&self.manager, &table);
            // One that lacks copies is judged after its repair, for which the domain balance waits.
            let is_marked = |chunk: &&ChunkView| chunk.present < chunk.wanted || is_crowded(chunk, &domains);
            self.crowded.mark(page.chunks.iter().filter(is_marked));
            self.domains.take_if(|at_first| *at_first != domains);
        }
        pass.left.pop();
        pass.left.extend(page.rest);
        // A census alone takes a tenth of one core at most.
        let next = match pass.marks_surplus {
            true => slow_pause(self.timing, began.elapsed()),
            false => Next::After(began.elapsed() * REST_FACTOR),
        };
        if let Some(pass) = self.pass.take_if(|pass| pass.left.is_empty()) {
            self.finish(pass, needs_census);
        }
        Ok(next)
    }
}
