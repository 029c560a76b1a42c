//! Backfills the name index with the heads from before feature level 12, once the cluster was raised to that level. The state
//! says how far that is, so the next leader goes on from there.

use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::query;
use server_kit::Next;

use super::{Timing, propose};
use crate::pipeline::Operations;

pub async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    let next_step = || query::names_to_index(&operations.parts.consensus.local_view()?);
    let Some(step) = next_step()? else { return Ok(timing.pause()) };
    propose(operations, Kind::IndexNames(step)).await?;
    if next_step()?.is_none() {
        tracing::info!("the name index is complete: lists skip deleted names");
    }
    Ok(Next::Now)
}
