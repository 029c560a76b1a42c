//! Cluster time, and what the state forgets as it passes: old results of requests, and old changes of the audit log.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_TICK_MS, REQUEST_WINDOW};
use dfs_types::{DfsError, MonotonicMillis, Position};
use metadata_core::query;
use server_kit::{Next, Work};

use super::{Timing, propose};
use crate::pipeline::Operations;

const BATCH: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

/// Advances cluster time by this leader's own clock. Time in which no member led does not count.
pub struct Ticker {
    operations: Operations,
    timing: Timing,
    last: MonotonicMillis,
}

impl Ticker {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        let last = operations.now();
        Self { operations, timing, last }
    }
}

impl Work for Ticker {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let now = self.operations.now();
        let millis = (now - self.last).min(MAX_TICK_MS);
        if millis > 0 {
            // It counts as passed before the proposal has succeeded. So some time may be lost, and none is counted
            // twice.
            self.last = now;
            let unix_ms = self.operations.parts.consensus.median_unix_ms().unwrap_or(0);
            let (audits, key_uses) = self.operations.notes_for_tick()?;
            let link_uses = self.operations.parts.sharing.link_uses.take();
            let tick = v1::Tick { millis, unix_ms, audits, key_uses, link_uses };
            propose(&self.operations, Kind::Tick(tick)).await?;
        }
        Ok(Next::After(Duration::from_millis(self.timing.tick_ms)))
    }
}

/// Forgets the oldest changes of the audit log when it takes more room than it may.
pub async fn forget_changes(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let view = operations.parts.consensus.local_view()?;
    let Some(oldest) = query::changes_to_forget(&view, operations.parts.audit.most_bytes())? else {
        return Ok(timing.pause());
    };
    drop(view);
    propose(operations, Kind::ForgetChanges(oldest)).await?;
    Ok(Next::Now)
}

/// Forgets request results that have left the at-most-once window.
pub async fn forget_results(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let view = operations.parts.consensus.local_view()?;
    let due = match query::oldest_request(&view)? {
        Some(oldest) => Position(oldest).log_index() + REQUEST_WINDOW < query::applied(&view)?.log_index(),
        None => false,
    };
    drop(view);
    if !due {
        return Ok(timing.pause());
    }
    let result = propose(operations, Kind::ForgetResults(v1::ForgetResults { count: BATCH as u32 })).await?;
    Ok(timing.replicas.again_if(result.count > 0))
}
