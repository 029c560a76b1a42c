//! Paces the scrub of the state, in which every member hashes all its rows, one slice per command
//! (`metadata-server/core/src/ops/scrub_state.rs`).

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::query;
use server_kit::Next;

use super::{Timing, propose};
use crate::pipeline::Operations;

/// So many slices are read in the time for which an idle worker pauses: by default 8,192 rows or 2 MiB a second.
const SLICES_PER_PAUSE: u64 = 4;
/// Each slice is a write on every member. So while nothing changes, each pause between passes is four times the last, up to so many
/// intervals: by default an hour.
const IDLE_FACTOR: u64 = 60;

pub async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let consensus = &operations.parts.consensus;
    let view = consensus.local_view()?;
    let scrub = query::scrub(&view)?;
    let since_ms = query::clock(&view)?.cluster_ms.saturating_sub(scrub.finished_ms);
    let interval_ms = timing.state_scrub_interval_ms;
    let pause_ms = (consensus.idle_ms() / 4 * 3).clamp(interval_ms, interval_ms.saturating_mul(IDLE_FACTOR));
    let is_due = !scrub.next.is_empty() || since_ms >= pause_ms;
    if !is_due || !consensus.compares_state(&view)? {
        return Ok(timing.pause());
    }
    drop(view);
    propose(operations, Kind::ScrubState(v1::ScrubState {})).await?;
    Ok(Next::After(Duration::from_millis(timing.replicas.background_ms / SLICES_PER_PAUSE)))
}
