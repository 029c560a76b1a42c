//! Walks over all chunks to find how many disks, machines and zones may fail. It proposes nothing, and takes a tenth of
//! one core at most.

use std::sync::Arc;

use background_work::{Next, Work};
use dfs_types::{DfsError, MonotonicMillis};
use metadata_core::query;
use metadata_core::rows::ChunkKey;
use metadata_core::tolerance::ReadableDisks;
use tokio::time::Instant;

use crate::node_registry::census::Census;
use crate::{NodeAt, NodeTable, ReplicaManager, Timing};

/// The rest after a page or a walk, as a multiple of its duration.
const REST_FACTOR: u32 = 9;
/// Between two walks an idle worker pauses at least so often: a minute by default.
const PAUSES_BETWEEN_WALKS: u64 = 60;

pub struct CensusWalk {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    /// The disks at the beginning of the last walk. When they are others, the next one is due at once.
    disks: ReadableDisks,
    due: MonotonicMillis,
    walk: Option<(Census, ChunkKey)>,
}

impl CensusWalk {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing) -> Self {
        Self { manager, timing, disks: ReadableDisks::new(), due: 0, walk: None }
    }
}

impl Work for CensusWalk {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (registry, began, now) = (&self.manager.registry, Instant::now(), self.manager.now());
        let view = self.manager.view()?;
        // The status looks at so few by itself.
        if query::counters(&view)?.chunks <= query::TOLERANCE_PAGE as u64 {
            registry.set_census(None);
            (self.walk, self.due) = (None, 0);
            return Ok(self.timing.pause());
        }
        let table = NodeTable::load(&self.manager, &view)?;
        let disks = self.manager.readable_disks(&table);
        // A new leader learns the machine of a node when that registers.
        let is_awaited =
            |at: &NodeAt| at.alive && registry.life(&at.node).is_some_and(|life| life.heard.is_none());
        let (mut census, after) = match self.walk.take() {
            Some((census, after)) => (census, Some(after)),
            None if (now < self.due && disks == self.disks) || table.iter().any(is_awaited) => {
                return Ok(self.timing.pause());
            }
            None => {
                self.disks.clone_from(&disks);
                (Census::new(now), None)
            }
        };
        let page = query::tolerance_page(&view, &disks, after)?;
        census.add(page.least, &disks);
        match page.next {
            Some(next) => self.walk = Some((census, next)),
            None => {
                let rest =
                    (u64::from(REST_FACTOR) * (now - census.began)).min(self.timing.inventory_interval_ms);
                self.due = now + rest.max(self.timing.background_ms.saturating_mul(PAUSES_BETWEEN_WALKS));
                registry.set_census(Some(census));
            }
        }
        Ok(Next::After(began.elapsed() * REST_FACTOR))
    }
}
