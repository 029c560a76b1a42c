//! What the state forgets as time passes: old results of requests, and old changes of the audit log.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::{MAX_CHUNKS_PER_BACKGROUND_COMMAND, REQUEST_WINDOW};
use dfs_types::{DfsError, Position};
use metadata_core::query;
use server_kit::Next;

use super::{Timing, propose};
use crate::pipeline::Operations;

const BATCH: usize = MAX_CHUNKS_PER_BACKGROUND_COMMAND;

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
