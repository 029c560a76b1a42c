//! Decides when cluster time is stored: with each tick while the state changes, and rarely while the cluster is idle, because a tick
//! is several flushes on every member. `metadata-server/raft/src/cluster_time.rs` keeps the time in between.

use std::time::Duration;

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::{DEFAULT_DEADLINE_MS, MAX_IDLE_TICK_MS, MAX_TICK_MS, TICK_MS};
use metadata_core::apply::{RELEASE_0_12, require_level};
use server_kit::{Next, Work};
use tokio::time::Instant;

use super::Timing;
use crate::pipeline::Operations;

/// So long the ticks go on after a change. Chunk servers put them behind that change as a margin.
const AWAKE_MS: u64 = 2 * MAX_TICK_MS;
/// An idle cluster makes one of so many ticks.
const IDLE_FACTOR: u64 = 120;
const _: () = assert!(IDLE_FACTOR * TICK_MS + MAX_TICK_MS < MAX_IDLE_TICK_MS);

pub struct Ticker {
    operations: Operations,
    timing: Timing,
    /// Those of the last tick. The use of a key that was revoked never gets into the state.
    key_uses: Vec<v1::KeyUse>,
    /// Cluster time stands still until a tick succeeds.
    has_failed: bool,
}

impl Ticker {
    pub fn new(operations: Operations, timing: Timing) -> Self {
        Self { operations, timing, key_uses: Vec::new(), has_failed: false }
    }

    fn may_rest(&self) -> Result<bool, DfsError> {
        let (consensus, Timing { tick_ms, replicas, .. }) = (&self.operations.parts.consensus, self.timing);
        let view = consensus.local_view()?;
        let idle_entries = view.position().log_index().saturating_sub(consensus.idle_since().log_index());
        // The epoch floor rises only to the position of a tick.
        let rest_ms = (IDLE_FACTOR * tick_ms.min(TICK_MS)).min(replicas.floor_lag_ms);
        Ok(idle_entries >= AWAKE_MS / tick_ms.min(TICK_MS)
            && consensus.unticked_ms() < rest_ms
            // Older members know only the stored time, and would accept keys after their end.
            && require_level(&view, RELEASE_0_12).is_ok())
    }
}

impl Work for Ticker {
    async fn step(&mut self) -> Result<Next, DfsError> {
        let may_rest = !self.has_failed && self.may_rest()?;
        let (audits, key_uses) = self.operations.notes_for_tick()?;
        let link_uses = self.operations.parts.sharing.link_uses.take();
        if !may_rest || !audits.is_empty() || !link_uses.is_empty() || key_uses != self.key_uses {
            self.key_uses.clone_from(&key_uses);
            let notes = v1::Tick { audits, key_uses, link_uses, ..Default::default() };
            let deadline = Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS);
            let ticked = self.operations.parts.consensus.tick(notes, deadline).await;
            self.has_failed = ticked.is_err();
            ticked?;
        }
        Ok(Next::After(Duration::from_millis(self.timing.tick_ms)))
    }
}
