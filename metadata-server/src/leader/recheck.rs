//! Runs the rechecks of nodes that went down, came back, drain or were replaced, so that the list of deficits has what
//! repair needs next. `metadata_core::recheck` decides what to read and what to propose.

use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};
use metadata_core::recheck::{RecheckPlanner, RecheckStep, THROTTLE_MS};
use server_kit::{Next, Work};

use super::{Timing, propose};
use crate::pipeline::Operations;

pub struct Recheck {
    operations: Operations,
    timing: Timing,
    planner: RecheckPlanner,
}

impl Recheck {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        Self { operations, timing, planner: RecheckPlanner::new(timing.repair_delay_ms) }
    }
}

impl Work for Recheck {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let (view, now) = (self.operations.parts.consensus.local_view()?, self.operations.now());
        let mut planner =
            std::mem::replace(&mut self.planner, RecheckPlanner::new(self.timing.repair_delay_ms));
        // A step reads a thousand rows, so it does not run on a thread that other tasks wait for.
        let scanning = tokio::task::spawn_blocking(move || {
            let step = planner.step(&view, now);
            (planner, step)
        });
        let (planner, step) = scanning
            .await
            .map_err(|error| DfsError::new(ErrorCode::Internal, format!("rechecking a node: {error}")))?;
        self.planner = planner;
        Ok(match step? {
            RecheckStep::Propose(kind) => {
                let result = propose(&self.operations, *kind).await?;
                self.planner.applied(result.position);
                Next::Now
            }
            RecheckStep::Scanned => Next::Now,
            RecheckStep::Throttled => Next::After(Duration::from_millis(THROTTLE_MS)),
            RecheckStep::Idle => self.timing.pause(),
        })
    }
}
