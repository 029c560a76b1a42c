//! Gets one chunk, or a part of one, from the first node that sends the right bytes.
//!
//! One node is asked (`node_load.rs` says which). When it fails, the next one is asked at once; when it is late, another is asked
//! as well (`pace.rs` says when, and how often). Bytes that do not verify are reported and never returned. A chunk that has no
//! replica is read from its shards (`shards.rs`).

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chunk_format::range::{RangePlan, open_range};
use chunk_format::seal::{open_in_place, sealed_length};
use chunk_format::tree::{GROUP_BYTES, proof_from_bytes};
use dfs_proto::v1;
use dfs_types::{ChunkKey, DfsError, ErrorCode, Secret};
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;

use super::compressed::fetch_expanded;
use super::receive::{Asked, Failed, is_local, name_of, receive, report};
use super::shards::read_stripe;
use super::window::{Part, PinnedVersion};
use crate::awake::Deadline;
use crate::meter::Meter;
use crate::put::blocking;
use crate::{Client, Result};

/// A chunk is expected to come at least this fast, once its node has begun.
const SLOW_BYTES_PER_SECOND: u32 = 16 << 20;
/// Nodes asked for one chunk at the same time.
const MAX_ASKED: usize = 2;
/// How often the locations of a chunk are asked for again when no node gave it, within the client's patience. Nodes
/// that have too much to do are asked until it ends.
pub(super) const MAX_REFRESHES: u32 = 2;
/// So many sealed bytes are checked and opened without a thread of their own, because waking one would cost about as much. Any
/// range of one group's length fits, with the tags.
const OPEN_IN_TASK_BYTES: u64 = 3 * GROUP_BYTES;

/// What the chunks of one read share.
pub(crate) struct Reading {
    pub client: Client,
    pub realm: Bytes,
    pub pinned: PinnedVersion,
    /// Of the file.
    pub size: u64,
    pub customer_key: Option<crate::CustomerKey>,
}

impl Reading {
    /// The secret that opens the chunk. Under a customer's key it is not the one in the file's pages.
    pub(super) fn secret_of(&self, chunk: &v1::ReadChunk) -> Result<Secret<32>> {
        let stored = Secret::from_slice(&chunk.secret)
            .ok_or_else(|| DfsError::new(ErrorCode::Internal, "a chunk's secret has a wrong length"))?;
        Ok(self.customer_key.as_ref().map(|key| key.chunk_secret(&stored)).unwrap_or(stored))
    }
}

/// The part of a chunk that is wanted, with what is needed to check and open it.
pub(super) struct Wanted {
    pub key: ChunkKey,
    pub secret: Secret<32>,
    /// Of what was sealed.
    pub size: u64,
    /// `None`: all of the chunk.
    range: Option<RangePlan>,
}

impl Wanted {
    /// How many sealed bytes a node sends for it.
    fn sent_bytes(&self) -> u64 {
        self.range.as_ref().map_or(sealed_length(self.size), RangePlan::sent_bytes)
    }
}

/// No node gave the chunk.
pub(super) struct Nobody {
    pub error: DfsError,
    /// At least one of them was busy.
    pub busy: bool,
}

impl Nobody {
    pub fn note(&mut self, failed: Failed) {
        self.busy |= failed.busy;
        // An error about wrong bytes tells the user more than one about the network.
        if self.error.code != ErrorCode::Integrity {
            self.error = failed.error;
        }
    }
}

/// How long so many bytes usually take. A large part takes its time even from a good node.
pub(super) fn usual_time(client: &Client, bytes: u64) -> Duration {
    client.inner.config.hedge_delay + Duration::from_secs(bytes) / SLOW_BYTES_PER_SECOND
}

/// The verified content of a part.
pub(crate) async fn fetch(reading: &Reading, part: Part) -> Result<Bytes> {
    let range = part.range();
    match part.chunk.block_index()? {
        None => fetch_stored(reading, part.chunk, range).await,
        // Boxed, so that the future of every other read does not grow.
        Some(index) => Box::pin(fetch_expanded(reading, part, index)).await,
    }
}

/// A verified range of the bytes that were sealed. They are the content, unless the chunk is compressed.
pub(super) async fn fetch_stored(
    reading: &Reading,
    mut chunk: v1::ReadChunk,
    range: Range<u64>,
) -> Result<Bytes> {
    let (size, offset, length) = (chunk.stored_size(), range.start, range.end - range.start);
    let key = ChunkKey::from_slices(&reading.realm, &chunk.chunk_id)?;
    let secret = reading.secret_of(&chunk)?;
    let range = match (offset, length == size) {
        (0, true) => None,
        _ => Some(RangePlan::new(size, offset, length)?),
    };
    let wanted = Wanted { key, secret, size, range };
    let _reservation = super::paced::wait_to_fetch(reading, &mut chunk, wanted.sent_bytes()).await?;
    let permit = super::paced::enter_window(reading, &mut chunk, wanted.sent_bytes()).await?;
    let _timing = reading.client.inner.longest.time();
    let patience = reading.client.inner.awake.deadline(reading.client.patience());
    let mut refreshes = 0;
    loop {
        let dials = &reading.client.inner.dials;
        let healthy = chunk.nodes.get_mut(..chunk.healthy_nodes as usize).unwrap_or_default();
        let stays_near = !reading.client.inner.config.domain.is_empty();
        dials.get_load.order(healthy, |node| is_local(&reading.client, node), stays_near);
        let nodes = preferred(std::mem::take(&mut chunk.nodes), &dials.shunned());
        let read = match &chunk.stripe {
            None => race(reading, &wanted, nodes, &patience).await,
            Some(stripe) => {
                // Boxed, so that the future of every other read is smaller.
                let shards =
                    || Box::pin(read_stripe(&reading.client, &wanted, stripe, (offset, length), &patience));
                match nodes.is_empty() {
                    true => shards().await,
                    false => race(reading, &wanted, nodes, &patience).or_else(|_| shards()).await,
                }
            }
        };
        let Nobody { error, busy } = match read {
            Ok(bytes) => {
                if let Some(permit) = permit {
                    permit.succeeded(true);
                }
                return Ok(bytes);
            }
            Err(nobody) => nobody,
        };
        if patience.remaining().is_zero() || (refreshes >= MAX_REFRESHES && !busy) {
            return Err(error.context(format!("chunk {} of the file", chunk.index)));
        }
        // The chunk may have moved, or our grants may be too old. So we ask for the same version again, which
        // brings new nodes and grants. Before the second time we wait, because a node may be about to come back.
        if refreshes > 0 {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        refreshes += 1;
        let fresh = reading.pinned.plan(&reading.client, chunk.offset, 1);
        let fresh = patience.bound(fresh).await?;
        let same = fresh.into_iter().find(|fresh| fresh.chunk_id == chunk.chunk_id);
        chunk = same.ok_or(error)?;
    }
}

/// The nodes in their order, but those that failed lately come last.
pub(super) fn preferred(mut nodes: Vec<v1::PlannedNode>, shunned: &[String]) -> VecDeque<v1::PlannedNode> {
    nodes.sort_by_key(|node| shunned.iter().any(|shunned| shunned == name_of(node)));
    nodes.into()
}

/// Asks the nodes until one of them has sent the right bytes. When one is late, the next one is asked as
/// well.
async fn race(
    reading: &Reading,
    wanted: &Wanted,
    mut nodes: VecDeque<v1::PlannedNode>,
    deadline: &Deadline,
) -> std::result::Result<Bytes, Nobody> {
    let (pace, dials) = (&reading.client.inner.pace, &reading.client.inner.dials);
    let expected = wanted.sent_bytes();
    let usual = usual_time(&reading.client, expected);
    pace.chunk_asked();
    let received = Meter::new();
    let mut received_before = 0;
    let mut asked = FuturesUnordered::new();
    let mut waiting_for: Vec<String> = Vec::new();
    let mut nobody =
        Nobody { error: DfsError::new(ErrorCode::Unavailable, "no live node has the chunk"), busy: false };
    let ask_next = |nodes: &mut VecDeque<v1::PlannedNode>, waiting_for: &mut Vec<String>| {
        let planned = nodes.pop_front()?;
        waiting_for.push(name_of(&planned).to_owned());
        Some(ask(reading, wanted, planned, &received))
    };
    loop {
        if asked.is_empty() {
            match ask_next(&mut nodes, &mut waiting_for) {
                Some(request) => asked.push(request),
                None => return Err(nobody),
            }
        }
        let late_at = Instant::now() + pace.late_after(usual);
        tokio::select! {
            Some(Answer { node, took, result }) = asked.next() => {
                waiting_for.retain(|waiting| *waiting != node);
                match result {
                    Ok(bytes) => {
                        pace.chunk_came(took, usual);
                        // Nodes that were asked earlier and are still silent are asked last for a while.
                        waiting_for.iter().for_each(|node| dials.node_late(node));
                        return Ok(bytes);
                    }
                    Err(failed) => {
                        report(&reading.client, wanted.key, &node, &failed);
                        nobody.note(failed);
                        asked.extend(ask_next(&mut nodes, &mut waiting_for));
                    }
                }
            },
            error = deadline.overrun(|| received.moving()) => {
                if nobody.error.code != ErrorCode::Integrity {
                    nobody.error = error.context(format!("chunk server {}", waiting_for.join(" and ")));
                }
                return Err(nobody);
            }
            () = sleep_until(late_at), if asked.len() < MAX_ASKED && !nodes.is_empty() => {
                // If bytes keep coming, the rest arrives before another node could send all of them.
                let now = received.taken();
                let comes = now - received_before >= expected / 4;
                received_before = now;
                if !comes && pace.take_second_request() {
                    asked.extend(ask_next(&mut nodes, &mut waiting_for));
                }
            }
        }
    }
}

struct Answer {
    node: String,
    took: Duration,
    result: std::result::Result<Bytes, Failed>,
}

async fn ask(reading: &Reading, wanted: &Wanted, planned: v1::PlannedNode, received: &Meter) -> Answer {
    let started = Instant::now();
    let node = name_of(&planned).to_owned();
    let span = tracing::info_span!("receive", otel.kind = "client", chunk = %wanted.key.chunk, node);
    let result = receive_and_open(reading, wanted, &node, planned, received).instrument(span).await;
    let result = result.map_err(|failed| {
        let error = failed.error.context(format!("chunk server {node}"));
        tracing::debug!(node, code = %error.code, error = %error.message, "get failed");
        Failed { error, ..failed }
    });
    Answer { node, took: started.elapsed(), result }
}

async fn receive_and_open(
    reading: &Reading,
    wanted: &Wanted,
    node: &str,
    planned: v1::PlannedNode,
    received: &Meter,
) -> std::result::Result<Bytes, Failed> {
    let asked = Asked {
        key: wanted.key,
        sealed_length: sealed_length(wanted.size),
        first_group: wanted.range.as_ref().map_or(0, |plan| plan.first_group),
        group_count: wanted.range.as_ref().map_or(0, |plan| plan.group_count),
        sent_bytes: wanted.sent_bytes(),
    };
    let (sealed, proof) = receive(&reading.client, &asked, planned, received).await?;
    let (secret, size, id, range) =
        (wanted.secret.clone(), wanted.size, wanted.key.chunk, wanted.range.clone());
    let is_short = sealed.len() as u64 <= OPEN_IN_TASK_BYTES;
    let open = move || match range {
        None => open_in_place(&secret, size, &id, sealed),
        Some(plan) => open_range(&secret, &plan, &id, sealed, &proof_from_bytes(&proof)?),
    };
    let opened = if is_short { Ok(open()) } else { blocking(open).await };
    match opened {
        Ok(Ok(bytes)) => {
            reading.client.inner.dials.node_works(node);
            Ok(bytes)
        }
        Ok(Err(error)) => Err(Failed::corrupt(error.into())),
        Err(error) => Err(Failed::here(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_failed_lately_come_last() {
        let node = |name: &str| v1::PlannedNode {
            node: Some(v1::NodeAddress { node_id: name.into(), address: String::new() }),
            grant: Bytes::new(),
        };
        let order = preferred(vec![node("n1"), node("n2"), node("n3")], &["n1".to_owned()]);
        let names: Vec<&str> =
            order.iter().map(|node| node.node.as_ref().unwrap().node_id.as_str()).collect();
        assert_eq!(names, ["n2", "n3", "n1"]);
    }
}
