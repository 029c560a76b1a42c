//! Adds a member again that gave up a diverged state (`metadata-raft/src/members/rebuild.rs`), as `dfsctl cluster members add` would.

use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};
use metadata_core::query;
use server_kit::Next;
use tokio::time::Instant;

use super::Timing;
use crate::pipeline::Operations;

/// Other changes of the members wait during one try. The next try goes on where it stopped.
const TRY_LIMIT: Duration = Duration::from_secs(5);

pub async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let consensus = &operations.parts.consensus;
    // The member gets a copy of this leader's state.
    if consensus.is_damaged() || !consensus.is_state_confirmed() {
        return Ok(timing.pause());
    }
    let Some(member) = consensus.member_to_rebuild().await else { return Ok(timing.pause()) };
    let level = query::cluster(&consensus.local_view()?)?.unwrap_or_default().feature_level;
    match consensus.add_member(&member.name, &member.address, level, Instant::now() + TRY_LIMIT).await {
        Ok(()) => tracing::warn!(
            member = member.name,
            "a member whose state had diverged is rebuilt, and votes again"
        ),
        // A large state takes many tries to arrive.
        Err(error) if error.code == ErrorCode::UnknownOutcome => {}
        Err(error) => return Err(error),
    }
    Ok(timing.pause())
}
