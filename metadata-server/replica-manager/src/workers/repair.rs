//! Makes the copies that chunks lack, by copying from node to node, the most urgent first. If a chunk has one copy
//! left, it is copied at once. If it has more, and others are on a node that has just gone down, the node gets some
//! time to come back. Copies that are in doubt are looked at here too, by asking their node.
//!
//! Owner: [`Repair`]. Each copy and each question is a task of its own, so a node that hangs holds up only its own
//! chunks. The number of tasks is bounded for each node (`metadata_core::traffic`), so a larger cluster repairs itself
//! faster. If this server loses the lead, copies that were made and not yet listed are found by the next leader's
//! inventory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use cluster_health::{OUTAGE_REPAIR_DELAYS, is_outage};
use dfs_proto::v1;
use dfs_proto::v1::NodeState;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_PLAN_CHUNKS};
use dfs_types::{DfsError, MonotonicMillis, NodeId};
use metadata_core::query::{self, CopyView, Deficit};
use metadata_core::repair::{self, Avoid, LiveNode, Plan, RepairOrder};
use metadata_core::rows::{ChunkKey, deficits::LEAVING};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::confirm::doubt;
use super::copying::{Failures, Pace, copy, limits, live_nodes, nodes_to_ask};
use super::resting::Resting;
use crate::node_registry::registry::NodeRegistry;
use crate::probe::{ProbeOutcome, location_change};
use crate::{NodeAt, NodeTable, RepairEvent, ReplicaManager, Timing, View};

/// Deficits looked at in one plan: at least, for each node, and at most.
const LEAST_ROUND: usize = MAX_PLAN_CHUNKS;
const ROUND_PER_NODE: usize = 8;
const LARGEST_ROUND: usize = 1024;
/// A chunk whose copy failed rests: first and longest. Never for long, because nobody says when the reason is gone: a
/// disk that was full has room again, a store is open again.
const FIRST_REST_MS: u64 = 1_000;
const LONGEST_REST_MS: u64 = 4_000;
/// The pause between two plans while nodes have work. Some copies end meanwhile and are replaced together. The pause is
/// at least as long as the plan took, so that planning takes half of one core at most.
const PLAN_PAUSE: Duration = Duration::from_millis(20);
/// Steps down a long list in the pause of an idle worker, while nothing can be begun at its top.
const WALKS_PER_PAUSE: u32 = 4;
/// A node that could not settle a doubt is not asked again for this time, or for twice the time that its answer took,
/// if that is longer. Its chunks are copied meanwhile, if another node can take them.
const UNSETTLED_MS: u64 = 1_000;
const FAULTS_AT_ONCE: usize = 16;

pub struct Repair {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    term: u64,
    /// Behind which deficit the walk down the list goes on; None: behind its top.
    after: Option<(u8, ChunkKey)>,
    /// When the walk over the list began at its top.
    walk_began: MonotonicMillis,
    resting: Resting,
    failures: Failures,
    /// Until when nodes are not asked about doubts.
    unsettled: BTreeMap<NodeId, MonotonicMillis>,
    pace: Pace,
    under_way: JoinSet<Done>,
    /// Chunks that the tasks under way are about, each with how many.
    chunks: BTreeMap<ChunkKey, usize>,
}

/// What a task did.
enum Done {
    Asked { chunk: ChunkKey, node: NodeId, began: Instant, settled: Result<bool, DfsError> },
    Copied { order: RepairOrder, began: Instant, copied: Result<v1::LocationChange, DfsError> },
}

impl Repair {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing, term: u64, pace: Pace) -> Self {
        Self {
            manager,
            timing,
            term,
            after: None,
            walk_began: 0,
            resting: Resting::new(FIRST_REST_MS, LONGEST_REST_MS),
            failures: Failures::default(),
            unsettled: BTreeMap::new(),
            pace,
            under_way: JoinSet::new(),
            chunks: BTreeMap::new(),
        }
    }

    /// The deficits to work at now, most urgent first: those at the top of the list, and one more page of a walk down
    /// the list, because some nodes can do nothing for the chunks at the top. Also answers whether the walk goes on.
    fn due(&mut self, view: &View, table: &NodeTable) -> Result<(Vec<Deficit>, bool), DfsError> {
        let now = self.manager.moment(view)?;
        let round = (table.iter().count() * ROUND_PER_NODE).clamp(LEAST_ROUND, LARGEST_ROUND);
        let round = self.manager.page(round);
        let place = |deficit: &Deficit| (deficit.priority, deficit.chunk.key);
        let behind = |page: &[Deficit]| page.last().filter(|_| page.len() == round).map(place);
        let mut page = query::deficits_page(view, None, round)?;
        if self.after.is_none() {
            self.walk_began = self.manager.now();
        }
        if let Some(top) = behind(&page) {
            let further = query::deficits_page(view, self.after.max(Some(top)), round)?;
            self.after = behind(&further);
            page.extend(further);
        } else {
            self.after = None;
        }
        let waits = |deficit: &Deficit| waits(deficit, table, now, self.timing.repair_delay_ms);
        if page.iter().any(waits) {
            self.manager.note_repair(RepairEvent::Delayed);
        }
        page.retain(|deficit| self.may_try(&deficit.chunk.key) && !waits(deficit));
        Ok((page, self.after.is_some()))
    }

    fn may_try(&self, key: &ChunkKey) -> bool {
        !self.chunks.contains_key(key) && self.resting.is_over(key, self.manager.now())
    }

    /// Begins what nodes can do now. Answers how many tasks it began, and whether there are deficits that it did not
    /// look at.
    fn plan(&mut self) -> Result<(usize, bool), DfsError> {
        let view = self.manager.view()?;
        let table = Arc::new(NodeTable::load(&self.manager, &view)?);
        self.resting.look(nodes_to_ask(&self.manager, &table));
        let (due, more) = self.due(&view, &table)?;
        drop(view);
        let before = self.under_way.len();
        let room = self.timing.repair_parallel.saturating_sub(before);
        if due.is_empty() || room == 0 {
            return Ok((0, more));
        }
        let due: Vec<Deficit> = due.into_iter().filter(|deficit| !self.ask(&table, deficit)).collect();
        let nodes = live_nodes(&self.manager, &table, &self.pace, NodeRegistry::room_for_missing_copies);
        let avoid = self.failures.avoid(&self.manager.registry, self.manager.now());
        let mut plan = repair::plan(&due, &nodes, &avoid, limits(self.timing, room));
        if !plan.hopeless.is_empty() && table.iter().any(|at| at.row.distrusted) {
            self.use_distrusted_nodes(&mut plan, due, nodes, &table, &avoid, room);
        }
        // There is no source or no place now. A node may join at any moment.
        if !plan.hopeless.is_empty() {
            self.manager.note_repair(RepairEvent::Unplaced);
        }
        for key in &plan.hopeless {
            self.resting.shortly(*key, self.manager.now());
        }
        for order in plan.orders {
            let (manager, pace, table, term) =
                (self.manager.clone(), self.pace.clone(), table.clone(), self.term);
            self.begin(order.owner(), async move {
                let began = Instant::now();
                let copied = copy(&manager, &table, term, &pace, &order).await;
                Done::Copied { order, began, copied }
            });
        }
        Ok((self.under_way.len() - before, more))
    }

    /// Plans again for chunks that no trusted node can take. [`copy`] has a distrusted target prove its new copy.
    fn use_distrusted_nodes(
        &self,
        plan: &mut Plan,
        mut due: Vec<Deficit>,
        mut nodes: Vec<LiveNode>,
        table: &NodeTable,
        avoid: &Avoid,
        room: usize,
    ) {
        let able = nodes_to_ask(&self.manager, table);
        // A node that has used up its rate takes copies again in a moment.
        if nodes.iter().any(|node| able.contains(&node.node) && !node.readable) {
            return;
        }
        for node in &mut nodes {
            let is_up = |at: &NodeAt| at.row.distrusted && at.row.state() == NodeState::Up;
            node.writable = node.readable && table.get(&node.node).is_some_and(is_up);
        }
        let mut hopeless: BTreeSet<ChunkKey> = plan.hopeless.iter().copied().collect();
        // A drain would trade a trusted copy for it.
        due.retain(|deficit| deficit.priority < LEAVING && hopeless.remove(&deficit.chunk.key));
        let second =
            repair::plan(&due, &nodes, avoid, limits(self.timing, room.saturating_sub(plan.orders.len())));
        plan.orders.extend(second.orders);
        plan.hopeless = hopeless.into_iter().chain(second.hopeless).collect();
    }

    fn begin(&mut self, chunk: ChunkKey, task: impl Future<Output = Done> + Send + 'static) {
        *self.chunks.entry(chunk).or_default() += 1;
        self.under_way.spawn(task);
    }

    /// Asks the nodes of doubted copies about them. A good copy is touched and counts again, a bad one is struck off.
    /// The chunk is not copied before that. False if there is no node to ask.
    fn ask(&mut self, table: &Arc<NodeTable>, deficit: &Deficit) -> bool {
        let now = self.manager.now();
        let (chunk, length) = (deficit.chunk.key, deficit.chunk.sealed_length);
        let mut asks = false;
        for (piece, doubted) in deficit.chunk.pieces().filter(|(_, copy)| copy.doubted) {
            let answers =
                |at: &&NodeAt| at.alive && self.unsettled.get(&at.node).is_none_or(|until| *until <= now);
            let Some(at) = table.holder(doubted).filter(answers).cloned() else { continue };
            asks = true;
            // It reads the whole chunk for this: as much work as a copy.
            if self.pace.reads(&at.node) >= self.timing.repair_per_node {
                continue;
            }
            let asking = self.pace.begin(Some(&at.node), None, length, now);
            let (manager, table, listed) = (self.manager.clone(), table.clone(), doubted.clone());
            self.begin(chunk, async move {
                let began = Instant::now();
                let settled = settle(&manager, &table, &at, &piece, Some(&listed)).await;
                drop(asking);
                Done::Asked { chunk, node: at.node, began, settled }
            });
        }
        asks
    }

    /// Waits for a task to end until `patience`, and for further ones until `next_plan`.
    async fn collect(&mut self, patience: Instant, next_plan: Instant) -> Result<Next, DfsError> {
        let mut done = Vec::new();
        while done.len() < MAX_CHUNKS_PER_BACKGROUND_COMMAND {
            let until = if done.is_empty() { patience } else { next_plan };
            match timeout_at(until, self.under_way.join_next()).await {
                Ok(Some(Ok(ended))) => done.push(ended),
                // One that was cancelled ended with the whole program.
                Ok(Some(Err(error))) => {
                    if let Ok(panic) = error.try_into_panic() {
                        std::panic::resume_unwind(panic);
                    }
                }
                Ok(None) | Err(_) => break,
            }
        }
        self.finish(done).await?;
        Ok(Next::Now)
    }

    /// Notes what ended, and commits the copies that were made.
    async fn finish(&mut self, done: Vec<Done>) -> Result<(), DfsError> {
        let now = self.manager.now();
        let (mut changes, mut ordered) = (Vec::new(), Vec::new());
        let mut failed = Ok(());
        for done in done {
            let chunk = match &done {
                Done::Asked { chunk, .. } => *chunk,
                Done::Copied { order, .. } => order.owner(),
            };
            if let Some(tasks) = self.chunks.get_mut(&chunk) {
                *tasks -= 1;
                if *tasks == 0 {
                    self.chunks.remove(&chunk);
                }
            }
            match done {
                Done::Asked { settled: Ok(true), .. } => {}
                Done::Asked { settled: Ok(false), node, began, .. } => {
                    let took_ms = began.elapsed().as_millis() as u64;
                    self.unsettled.retain(|_, until| *until > now);
                    self.unsettled.insert(node, now + UNSETTLED_MS.max(2 * took_ms));
                }
                Done::Asked { settled: Err(error), .. } => failed = Err(error),
                Done::Copied { order, began, copied: Ok(change) } => {
                    self.resting.forget(&order.owner());
                    crate::telemetry::copy_made();
                    self.manager.note_repair(RepairEvent::Copied);
                    changes.push(change);
                    ordered.push(began);
                }
                Done::Copied { order, began, copied: Err(error) } => {
                    let (chunk, target) = (order.chunk.chunk, &order.target);
                    tracing::info!(%chunk, node = %target, code = %error.code, %error, "copy failed");
                    crate::telemetry::copy_failed();
                    self.manager.note_repair(RepairEvent::CopyFailed);
                    self.failures.note(&order, &error, now);
                    self.resting.tried(order.owner(), began.elapsed().as_millis() as u64, now);
                }
            }
        }
        if !changes.is_empty() {
            self.manager.propose(Kind::AddLocations(v1::AddLocations { changes })).await?;
            crate::telemetry::copies_located(ordered.into_iter());
        }
        failed
    }
}

impl Work for Repair {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let began = Instant::now();
        let (started, more) = self.plan()?;
        if self.under_way.is_empty() {
            // A list so long that the walk took a while is not walked over without a rest.
            let walked = Duration::from_millis(self.manager.now() - self.walk_began);
            return Ok(if more { Next::Now } else { self.timing.pause_at_least(walked) });
        }
        let next_plan = began + PLAN_PAUSE + began.elapsed();
        // If nothing could be begun, another plan is worth while once something ended, or further down the list.
        let idle = Duration::from_millis(self.timing.background_ms) / if more { WALKS_PER_PAUSE } else { 1 };
        let patience = if started == 0 { next_plan.max(began + idle) } else { next_plan };
        self.collect(patience, next_plan).await
    }

    /// Lists the copies that were under way, which would otherwise be orphans.
    async fn wind_down(&mut self) -> Result<Next, DfsError> {
        if self.under_way.is_empty() {
            return Ok(Next::Idle);
        }
        let until = Instant::now() + Duration::from_millis(self.timing.background_ms);
        self.collect(until, until).await
    }
}

/// Whether to wait, because the chunk has enough copies if the nodes come back that have just gone down, or are in
/// maintenance. Never if only one copy is left.
fn waits(deficit: &Deficit, table: &NodeTable, now: v1::Moment, delay_ms: u64) -> bool {
    let chunk = &deficit.chunk;
    // A maintenance lasts hours, which is too long for replicas that are all on one machine.
    let is_spread = || {
        let counting = chunk.copies.iter().filter(|copy| copy.counts());
        chunk.stripe.is_some() || counting.map(|copy| &copy.holder.domain).collect::<BTreeSet<_>>().len() > 1
    };
    // A shard costs k reads. With a third of the nodes down that loads the others most when they can take it least, and such an
    // outage is mostly a reboot. But it may be one dead machine of three, so the wait is only longer.
    let in_state = |state| table.iter().filter(|at| at.row.state() == state).count();
    let waits_longer =
        chunk.own_stripe().is_some() && is_outage(in_state(NodeState::Down), in_state(NodeState::Up));
    let delay_ms = delay_ms.saturating_mul(if waits_longer { OUTAGE_REPAIR_DELAYS } else { 1 });
    let back_soon = |copy: &CopyView| {
        let down = |at: &NodeAt| {
            let is_recent = now.cluster_ms < at.row.state_since_ms.saturating_add(delay_ms);
            at.row.state() == NodeState::Down
                && (is_recent || (query::is_in_maintenance(&at.row, now) && is_spread()))
        };
        !copy.doubted && table.holder(copy).is_some_and(down)
    };
    let hoped = chunk.copies_where(|_, copy| copy.counts() || back_soon(copy));
    chunk.present > 1 && hoped >= chunk.wanted
}

/// Asks a node how its copy of a chunk is, and acts on what it says. False if nothing was settled: the node does
/// not answer, or it has the copy and cannot touch it now because its disk is full or read-only. A doubted copy that is
/// absent is left to the inventory, which knows whether the loss waits for an operator.
///
/// # Errors
/// Only the metadata service's own. What one node answers is not an error, because that would end the work for the
/// chunks of all other nodes.
async fn settle(
    manager: &ReplicaManager,
    table: &NodeTable,
    at: &NodeAt,
    key: &ChunkKey,
    listed: Option<&CopyView>,
) -> Result<bool, DfsError> {
    match manager.probe(at, key).await {
        Ok(ProbeOutcome::Present) => {
            let view = manager.view()?;
            match manager.touch(table, at, key, &view).await {
                Ok(Some(change)) => {
                    let changes = vec![change];
                    let added = manager.propose(Kind::AddLocations(v1::AddLocations { changes })).await?;
                    // Below feature level 11, apply clears no doubt on a node that drains.
                    return Ok(added.count > 0 || !listed.is_some_and(|copy| copy.doubted));
                }
                // It went between the two questions.
                Ok(None) => return Ok(false),
                Err(error) => {
                    tracing::info!(node = %at.node, chunk = %key.chunk, code = %error.code, %error,
                        "the node has the copy and cannot confirm it now");
                    return Ok(false);
                }
            }
        }
        Ok(ProbeOutcome::Absent) if listed.is_some_and(|copy| copy.doubted) => return Ok(false),
        Ok(found @ (ProbeOutcome::Absent | ProbeOutcome::Quarantined)) => {
            let Some(&CopyView { epoch, .. }) = listed else { return Ok(true) };
            tracing::warn!(node = %at.node, chunk = %key.chunk, ?found, "the node has lost a copy, so it is not listed any more");
            let changes = vec![location_change(key, at, epoch)];
            manager.propose(Kind::StrikeLocations(v1::StrikeLocations { changes })).await?;
        }
        // The doubt stays; the chunk is copied as if this copy were gone.
        Ok(ProbeOutcome::Unknown) | Err(_) => return Ok(false),
    }
    Ok(true)
}

/// Looks at chunks that nodes have reported as missing or bad.
pub async fn settle_faults(manager: &ReplicaManager, timing: Timing) -> Result<Next, DfsError> {
    let faults = manager.registry.take_faults(FAULTS_AT_ONCE);
    let more = faults.len() == FAULTS_AT_ONCE;
    for (place, (node, key)) in faults.iter().enumerate() {
        if let Err(error) = settle_fault(manager, node, *key).await {
            // A node reports a fault once, so what was not looked at must not be forgotten.
            for (node, key) in &faults[place..] {
                manager.registry.report_fault(node, *key);
            }
            return Err(error);
        }
    }
    Ok(if more { Next::Now } else { timing.pause() })
}

async fn settle_fault(manager: &ReplicaManager, node: &NodeId, key: ChunkKey) -> Result<(), DfsError> {
    // A fresh view for each: it lists the location before the node is asked.
    let view = manager.view()?;
    let table = NodeTable::load(manager, &view)?;
    let Some(chunk) = query::chunk(&view, key)? else { return Ok(()) };
    let copy = chunk.copies.iter().find(|copy| table.holder(copy).is_some_and(|at| at.node == *node));
    let Some(at) = table.get(node) else { return Ok(()) };
    let Some(copy) = copy else {
        // The copy is not listed. If it is good, it may be the one that the chunk lacks.
        if chunk.present < chunk.wanted && (at.takes_chunks() || (chunk.present == 0 && at.is_leaving())) {
            settle(manager, &table, at, &key, None).await?;
        }
        return Ok(());
    };
    if !settle(manager, &table, at, &key, Some(copy)).await? && !copy.doubted {
        // Unclaimed as a doubt, the copy is asked about again until the node answers.
        doubt(manager, at, &[key]).await?;
    }
    Ok(())
}
