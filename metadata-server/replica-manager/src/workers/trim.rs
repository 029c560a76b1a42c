//! Takes away copies that are not needed: a surplus after a dead node came back, from the fullest node; and those on a draining
//! node once other nodes have all copies that are wanted. Before a copy goes, every copy that stays has just been
//! verified and touched by its node, and apply checks the number of copies and their domains once more.
//!
//! The copies on a node that is only down stay in the state. The node may come back, and its copies may turn out to be
//! the last ones. An operator who gives a node up drains it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use background_work::{Next, Work};
use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{DfsError, MonotonicMillis, NodeId};
use metadata_core::balance::FillLevels;
use metadata_core::query::{self, ChunkView, NodeView};
use metadata_core::repair::surplus_copy;
use metadata_core::rows::ChunkKey;

use super::confirm::confirm;
use super::marked_ranges::MarkedRanges;
use crate::probe::location_change;
use crate::{NodeTable, ReplicaManager, Timing};

/// Chunks looked at in one unit.
const ROUND: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

/// The chunks of the round that `rebalance.rs` is carrying out. Its plan says which copies go. If [`Trim`] chose others for a
/// part of them, some nodes would end below their shares, and more chunks would have to move. All clones share the set.
#[derive(Clone, Default)]
pub(super) struct MovingChunks(Arc<Mutex<BTreeSet<ChunkKey>>>);

impl MovingChunks {
    pub fn lock(&self) -> MutexGuard<'_, BTreeSet<ChunkKey>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes off the surplus copies that the pass over all chunks has marked (`census.rs`). Walks over the chunks of draining nodes
/// until they have none.
pub struct Trim {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    surplus: MarkedRanges,
    moving: MovingChunks,
    /// When the next walk over a node that drains may begin.
    drains: BTreeMap<NodeId, MonotonicMillis>,
    walk: Option<DrainWalk>,
}

struct DrainWalk {
    node: NodeId,
    began: MonotonicMillis,
    number: u32,
    after: Option<ChunkKey>,
    trimmed: u64,
}

impl Trim {
    pub(super) fn new(
        manager: Arc<ReplicaManager>,
        timing: Timing,
        surplus: MarkedRanges,
        moving: MovingChunks,
    ) -> Self {
        Self { manager, timing, surplus, moving, drains: BTreeMap::new(), walk: None }
    }

    /// The next node that drains and is due.
    fn next_walk(&mut self, nodes: Vec<NodeView>) -> Result<Option<DrainWalk>, DfsError> {
        let now = self.manager.now();
        let mut next: Option<DrainWalk> = None;
        for found in nodes {
            let node = NodeId::new(found.row.node_id.as_str())?;
            if found.row.state() != v1::NodeState::Draining {
                self.drains.remove(&node);
                continue;
            }
            let is_due = self.drains.get(&node).is_none_or(|due| *due <= now);
            // While the node is being rechecked, the numbers of copies are still changing.
            if next.is_none() && is_due && found.incarnation.chunks > 0 && !found.incarnation.recheck {
                let number = found.row.incarnation_number;
                next = Some(DrainWalk { node, began: now, number, after: None, trimmed: 0 });
            }
        }
        Ok(next)
    }

    /// One page of a node that drains. False: none is due.
    async fn drain_page(&mut self) -> Result<bool, DfsError> {
        let view = self.manager.view()?;
        let mut walk = match self.walk.take() {
            Some(walk) => walk,
            None => match self.next_walk(query::nodes(&view)?)? {
                Some(walk) => walk,
                None => return Ok(false),
            },
        };
        let page = query::chunks_of_node(&view, walk.number, walk.after, self.manager.page(ROUND))?;
        drop(view);
        // The copy on a draining node is not counted in `present`.
        let replaced = page.iter().filter(|chunk| chunk.present >= chunk.wanted);
        let replaced: Vec<_> = replaced.map(|chunk| (chunk.key, walk.number)).collect();
        walk.trimmed += shed(&self.manager, &replaced).await?;
        match page.last() {
            Some(last) if page.len() == self.manager.page(ROUND) => {
                walk.after = Some(last.key);
                self.walk = Some(walk);
            }
            _ => {
                // After a long walk that took nothing away comes a rest.
                let now = self.manager.now();
                let rest = self.timing.background_ms.max(if walk.trimmed > 0 { 0 } else { now - walk.began });
                self.drains.insert(walk.node, now + rest);
            }
        }
        Ok(true)
    }

    /// One page of the marked chunks. False: there is none, or they must wait.
    async fn surplus_page(&mut self) -> Result<bool, DfsError> {
        if self.surplus.is_empty() {
            return Ok(false);
        }
        let view = self.manager.view()?;
        // While a node that came back is being rechecked, the numbers of copies are still changing.
        let is_rechecked =
            |found: &NodeView| found.row.state() == v1::NodeState::Up && found.incarnation.recheck;
        if query::nodes(&view)?.iter().any(is_rechecked) {
            return Ok(false);
        }
        let mut page = self.surplus.take_page(&view)?;
        drop(view);
        // A pass that has marked a surplus is repeated, so it finds what a round leaves behind.
        page.retain(|chunk| has_surplus(chunk) && !self.moving.lock().contains(&chunk.key));
        let keys: Vec<ChunkKey> = page.iter().map(|chunk| chunk.key).collect();
        shed_surplus(&self.manager, &keys).await.inspect_err(|_| self.surplus.mark(&page))?;
        Ok(true)
    }
}

impl Work for Trim {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (drained, trimmed) = (self.drain_page().await, self.surplus_page().await);
        Ok(self.timing.again_if(drained? | trimmed?))
    }
}

pub(super) fn has_surplus(chunk: &ChunkView) -> bool {
    chunk.wanted > 0 && chunk.present > chunk.wanted
}

/// Takes copies off these chunks, from the fullest nodes, until none has more than are wanted. One whose nodes cannot be asked
/// now is left to a later pass over all chunks.
pub(super) async fn shed_surplus(manager: &ReplicaManager, chunks: &[ChunkKey]) -> Result<(), DfsError> {
    if chunks.is_empty() {
        return Ok(());
    }
    loop {
        let view = manager.view()?;
        let mut fill = FillLevels::of(&query::nodes(&view)?);
        let mut surplus = Vec::new();
        for key in chunks {
            let Some(chunk) = query::chunk(&view, *key)? else { continue };
            if let Some(number) = surplus_copy(&chunk, &fill).map(|copy| copy.holder.number) {
                fill.remove(number, chunk.sealed_length);
                surplus.push((*key, number));
            }
        }
        drop(view);
        if shed(manager, &surplus).await? == 0 {
            return Ok(());
        }
    }
}

/// Takes one copy away from each of these chunks, the one at the given node, after as many others as are wanted have
/// been confirmed. Answers how many were taken away. The others stay until a later walk looks at them.
pub(super) async fn shed(manager: &ReplicaManager, chunks: &[(ChunkKey, u32)]) -> Result<u64, DfsError> {
    let mut trimmed = 0;
    // One request to a node, and one command, takes no more chunks than this.
    for chunks in chunks.chunks(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
        trimmed += shed_batch(manager, chunks).await?;
    }
    Ok(trimmed)
}

async fn shed_batch(manager: &ReplicaManager, copies: &[(ChunkKey, u32)]) -> Result<u64, DfsError> {
    let view = manager.view()?;
    // The rows come from the view that gives the touches their epoch. So a touch never revives a copy that another worker has
    // just trimmed.
    let mut chunks: Vec<(ChunkView, u32)> = Vec::new();
    for (key, number) in copies {
        let can_spare = |chunk: &ChunkView| {
            let others = chunk.copies.iter().filter(|copy| copy.counts() && copy.holder.number != *number);
            others.count() >= chunk.wanted as usize
        };
        chunks.extend(query::chunk(&view, *key)?.filter(can_spare).map(|chunk| (chunk, *number)));
    }
    let table = NodeTable::load(manager, &view)?;
    let mut staying = Vec::new();
    // A chunk in trash is not wanted, so no copy has to stay.
    for (chunk, number) in chunks.iter().filter(|(chunk, _)| chunk.wanted > 0) {
        let others = chunk.copies.iter().filter(|copy| copy.holder.number != *number);
        staying.extend(others.map(|copy| (chunk.key, copy)));
    }
    let confirmed = confirm(manager, view, staying).await?;
    let safe = chunks.iter().filter(|(chunk, _)| {
        chunk.copies.iter().filter(|copy| confirmed.has(chunk.key, copy)).count() >= chunk.wanted as usize
    });
    let trims: Vec<v1::LocationChange> = safe
        .filter_map(|(chunk, number)| {
            let own = chunk.copies.iter().find(|copy| copy.holder.number == *number)?;
            Some(location_change(&chunk.key, table.holder(own)?, confirmed.epoch))
        })
        .collect();
    if trims.is_empty() {
        return Ok(0);
    }
    // Apply decides. It keeps the copy if the others are in too few domains, or if one of them has gone meanwhile.
    let trimmed = manager.propose(Kind::TrimLocations(v1::TrimLocations { changes: trims })).await?.count;
    crate::telemetry::copies_trimmed(trimmed);
    Ok(trimmed)
}

/// The pause between two looks at a long list in which there is rarely something to do: nine times as long as the last
/// look.
pub(super) fn slow_pause(timing: Timing, took: Duration) -> Next {
    Next::After((9 * took).min(Duration::from_millis(timing.background_ms / 10)))
}
