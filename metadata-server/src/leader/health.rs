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

/// Between two rounds, as a multiple of an idle worker's pause: 10 s by default.
const PAUSES_BETWEEN_ROUNDS: u64 = 10;
const LEAST_PAUSE_MS: u64 = 1_000;

pub(super) async fn step(operations: &Operations, timing: Timing) -> Result<Next, DfsError> {
    if query::cluster(&operations.parts.consensus.local_view()?)?.is_none() {
        return Ok(timing.pause());
    }
    let session =
        || Session::of_cluster(operations, Instant::now() + Duration::from_millis(DEFAULT_DEADLINE_MS));
    operations.note_failed_workers(session().list_workers(v1::ListWorkersRequest::default()).await?.servers);
    let status = session().cluster_status(v1::ClusterStatusRequest {}).await?;
    crate::gauges::findings(&status.health.unwrap_or_default().findings);
    let pause_ms = timing.background_ms.saturating_mul(PAUSES_BETWEEN_ROUNDS).max(LEAST_PAUSE_MS);
    Ok(Next::After(Duration::from_millis(pause_ms)))
}
