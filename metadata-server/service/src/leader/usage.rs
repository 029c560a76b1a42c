//! Counts what buckets and users have in versions from before feature level 3, and in buckets from before level 9, once the
//! cluster was raised to that level. The state says how far that is, so the next leader goes on from there.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use metadata_core::query;
use server_kit::Next;

use super::{Timing, propose};
use crate::pipeline::Operations;

pub async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    if !query::usage_to_count(&operations.parts.consensus.local_view()?)? {
        return Ok(timing.pause());
    }
    let count = MAX_CHUNKS_PER_BACKGROUND_COMMAND as u32;
    propose(operations, Kind::CountUsage(v1::CountUsage { count })).await?;
    if !query::usage_to_count(&operations.parts.consensus.local_view()?)? {
        tracing::info!("what buckets and users have is counted: all quotas hold");
    }
    Ok(Next::Now)
}
