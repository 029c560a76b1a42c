//! Asks every server for its failed workers, and puts the findings into the metrics. It proposes nothing.

use std::time::Duration;

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::limits::DEFAULT_DEADLINE_MS;
use metadata_core::query;
use server_kit::Next;
use tokio::time::Instant;

use super::Timing;
use crate::pipeline::Operations;
use crate::pipeline::session::Session;

/// A round costs a call to each server, and the bounded scans of one status.
const BETWEEN_ROUNDS: Duration = Duration::from_secs(10);

pub(super) async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    if query::cluster(&operations.parts.consensus.local_view()?)?.is_none() {
        return Ok(timing.pause());
    }
    let session =
        || Session::of_cluster(operations, Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS));
    // The leader remembers the failed ones for the status.
    session().list_workers(v1::ListWorkersRequest::default()).await?;
    let status = session().cluster_status(v1::ClusterStatusRequest {}).await?;
    crate::gauges::findings(&status.health.unwrap_or_default().findings);
    Ok(timing.pause_at_least(BETWEEN_ROUNDS))
}
