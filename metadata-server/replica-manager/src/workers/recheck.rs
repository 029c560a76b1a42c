//! Runs the rechecks of nodes that went down, came back, drain or were replaced, so that the list of deficits has what
//! repair needs next. `metadata_core::recheck` decides what to read and what to propose.

use std::sync::Arc;
use std::time::Duration;

use background_work::{Next, Work};
use dfs_types::DfsError;
use metadata_core::recheck::{RecheckPlanner, RecheckStep, THROTTLE_MS};

use crate::{ReplicaManager, Timing};

pub struct Recheck {
    manager: Arc<ReplicaManager>,
    timing: Timing,
    planner: RecheckPlanner,
}

impl Recheck {
    pub fn new(manager: Arc<ReplicaManager>, timing: Timing) -> Self {
        Self { manager, timing, planner: planner(timing) }
    }
}

fn planner(timing: Timing) -> RecheckPlanner {
    RecheckPlanner::with_max_rows(timing.repair_delay_ms, timing.max_page_rows)
}

impl Work for Recheck {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (view, now) = (self.manager.view()?, self.manager.now());
        let mut planner = std::mem::replace(&mut self.planner, planner(self.timing));
        let scanning = self.manager.scan("rechecking a node", move || {
            let step = planner.step(&view, now);
            (planner, step)
        });
        let (planner, step) = scanning.await?;
        self.planner = planner;
        Ok(match step? {
            RecheckStep::Propose(kind) => {
                let result = self.manager.propose(*kind).await?;
                self.planner.applied(result.position);
                Next::Now
            }
            RecheckStep::Scanned => Next::Now,
            RecheckStep::Throttled => Next::After(Duration::from_millis(THROTTLE_MS)),
            RecheckStep::Idle => self.timing.pause(),
        })
    }
}
