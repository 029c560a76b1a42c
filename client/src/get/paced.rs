//! Reading under a rate limit. A part waits for its turn before any deadline runs, and then comes at full speed. So no node
//! looks slow, and none is asked twice for that. Parts are short, so that the traffic is even.
//! A part of a gateway waits for the congestion window in the same way.

use std::time::Duration;

use admission::Reservation;
use dfs_proto::v1;
use dfs_types::ChunkId;
use dfs_types::limits::MIB;
use tokio::time::Instant;

use super::fetch::Reading;
use crate::congestion::{CongestionWindow, WindowPermit};
use crate::{Client, Result};

/// Each part costs a call, a proof and the chunk's tags.
const SHORTEST_PART: u64 = MIB;
/// After a longer wait the grants are asked for again. They may have been 40 of their 60 seconds old before.
const PLAN_KEEPS: Duration = Duration::from_secs(10);

/// The most that one request asks for: a second's worth.
pub(super) fn part_bytes(client: &Client) -> u64 {
    client.rate_limit.as_ref().map_or(u64::MAX, |limit| limit.bytes_per_second().max(SHORTEST_PART))
}

/// Waits until about `bytes` of this chunk may be fetched, and renews its plan if that took long.
pub(super) async fn wait_to_fetch(
    reading: &Reading,
    chunk: &mut v1::ReadChunk,
    bytes: u64,
) -> Result<Option<Reservation>> {
    let Some(limit) = &reading.client.rate_limit else { return Ok(None) };
    let start = Instant::now();
    let reservation = limit.reserve(bytes, Duration::ZERO).await;
    renew_plan(reading, chunk, start).await?;
    Ok(Some(reservation))
}

/// The same for the congestion window.
pub(super) async fn enter_window<'r>(
    reading: &'r Reading,
    chunk: &mut v1::ReadChunk,
    bytes: u64,
) -> Result<Option<WindowPermit<'r>>> {
    let dials = &reading.client.inner.dials;
    let Some(window) = dials.get_window.as_ref().filter(|_| CongestionWindow::counts(bytes)) else {
        return Ok(None);
    };
    window.spread_over(dials.get_load.busy_nodes());
    let start = Instant::now();
    let permit = window.enter(&reading.realm, bytes, reading.client.patience()).await;
    renew_plan(reading, chunk, start).await?;
    Ok(permit)
}

async fn renew_plan(reading: &Reading, chunk: &mut v1::ReadChunk, waits_since: Instant) -> Result<()> {
    if waits_since.elapsed() > PLAN_KEEPS {
        let id = ChunkId::from_slice(&chunk.chunk_id)?;
        // Boxed, so that reads without a limit have no larger future.
        let fresh = Box::pin(reading.pinned.chunk_at(&reading.client, chunk.offset, &id)).await?;
        *chunk = fresh;
    }
    Ok(())
}
