//! AppendEntries to one follower, also over a slow or long link.
//!
//! openraft gives each call one heartbeat interval, then drops it and calls again. A batch that needs longer would never
//! arrive. So entries travel in a task of their own, a [`Transfer`], and each call for the same entries waits for that
//! task. Meanwhile a heartbeat answers the call with "no progress", so that both sides know that the other is there.
//! Entries have their own connection, because heartbeats must not queue behind them, and because h2 closes a connection on
//! which many calls are cancelled. A batch is as large as the link carries in [`BATCH_TIME`].
//!
//! A response that contradicts what the follower acknowledged before is not given to openraft, because openraft 0.9 has
//! only a debug assertion against it, and would compute nonsense in a release build. Instead the follower is quarantined.
//! Each request also tells the follower what it acknowledged, so that it can stop itself before it votes (`service.rs`).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::limits::{BODY_DEADLINE_MS, MAX_GRPC_MESSAGE_BYTES};
use openraft::EntryPayload;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

use super::client::{Failed, message};
use super::peers::{Peer, Peers};
use crate::members::hand_off::Leaving;
use crate::types::{AppendRequest, AppendResponse, Entry, LogId, Node, Vote, decode, encode};

/// How long a batch should take. Well below the time after which a leader without progress gives way (`stuck.rs`).
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The batch limit before the link is measured, and after a failure. A larger entry travels alone.
const MIN_BATCH_BYTES: usize = 64 * 1024;
/// The follower reads a body no longer than this.
const TRANSFER_DEADLINE: Duration = Duration::from_millis(BODY_DEADLINE_MS);
/// openraft takes a response as proof that the follower accepted this leader when the present call began. So a response to
/// a request that is older by more heartbeat intervals than this is confirmed first. With the default times this is the
/// margin between the leader's trust in its quorum and the followers' lease.
const FRESH_INTERVALS: u32 = 5;

/// AppendEntries, and what the follower acknowledged before.
pub struct Append {
    /// What the target acknowledged to this leader before.
    pub acknowledged: Option<LogId>,
    pub request: AppendRequest,
}

/// The raft id that is called.
#[derive(Clone)]
pub struct Follower {
    pub peers: Peers,
    pub peer: Arc<Peer>,
    pub target: u64,
    pub node: Node,
}

/// Sends one request with entries at a time. Dropping it ends the transfer.
pub struct Appender {
    follower: Follower,
    leaving: Leaving,
    batch_bytes: usize,
    transfer: Option<Transfer>,
}

/// A request that outlives the call of openraft that began it.
struct Transfer {
    /// The vote and `prev_log_id` of the calls that it serves.
    serves: (Vote, Option<LogId>),
    /// What the follower has if it succeeds.
    upto: Option<LogId>,
    bytes: usize,
    began: Instant,
    /// Gives the outcome, and how long it took.
    task: AbortOnDropHandle<(Result<AppendResponse, Failed>, Duration)>,
}

impl Appender {
    pub fn new(follower: Follower, leaving: Leaving) -> Self {
        Self { follower, leaving, batch_bytes: MIN_BATCH_BYTES, transfer: None }
    }

    /// openraft drops this future after `interval`. The transfer goes on.
    pub async fn append(
        &mut self,
        mut request: AppendRequest,
        interval: Duration,
    ) -> Result<AppendResponse, Failed> {
        let Some(last) = request.entries.last().map(|entry| entry.log_id) else {
            return self.follower.heartbeat(request, interval).await;
        };
        let called = Instant::now();
        let (vote, prev, leader_commit) = (request.vote, request.prev_log_id, request.leader_commit);
        let empty = |prev_log_id| AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit };
        request.entries.truncate(batch_length(&request.entries, self.batch_bytes));
        self.transfer.take_if(|transfer| transfer.serves != (vote, prev));
        loop {
            let follower = &self.follower;
            let transfer =
                self.transfer.get_or_insert_with(|| Transfer::start(follower, (vote, prev), request));
            let ended = tokio::select! {
                biased;
                ended = &mut transfer.task => ended,
                response = keep_alive(follower, &self.leaving, empty(prev), interval) => return Ok(response),
            };
            let (upto, bytes, began) = (transfer.upto, transfer.bytes, transfer.began);
            self.transfer = None;
            let (outcome, took) = ended.map_err(Failed::new)?;
            self.batch_bytes = match outcome {
                Ok(_) => next_batch_bytes(self.batch_bytes, bytes, took),
                Err(_) => MIN_BATCH_BYTES,
            };
            let is_fresh = called.saturating_duration_since(began) <= interval * FRESH_INTERVALS;
            request = match outcome? {
                AppendResponse::Success if !is_fresh => empty(upto),
                AppendResponse::Conflict if !is_fresh => empty(prev),
                AppendResponse::Success if upto < Some(last) => {
                    return Ok(AppendResponse::PartialSuccess(upto));
                }
                response => return Ok(response),
            };
        }
    }
}

/// The response for a call whose entries are still on their way after half its time. Never returns if there is none.
async fn keep_alive(
    follower: &Follower,
    leaving: &Leaving,
    heartbeat: AppendRequest,
    interval: Duration,
) -> AppendResponse {
    sleep(interval / 2).await;
    let prev = heartbeat.prev_log_id;
    // openraft takes no partial success that matches nothing.
    if prev.is_none() || leaving.is_silent() {
        return pending().await;
    }
    match follower.heartbeat(heartbeat, interval).await {
        Ok(AppendResponse::Success) => AppendResponse::PartialSuccess(prev),
        Ok(response) => response,
        Err(_) => pending().await,
    }
}

impl Transfer {
    fn start(follower: &Follower, serves: (Vote, Option<LogId>), request: AppendRequest) -> Self {
        let (upto, bytes) = (end_of(&request), request.entries.iter().map(payload_bytes).sum());
        let (follower, began) = (follower.clone(), Instant::now());
        let task = tokio::spawn(async move { (follower.transfer(request).await, began.elapsed()) });
        Self { serves, upto, bytes, began, task: AbortOnDropHandle::new(task) }
    }
}

impl Follower {
    pub async fn heartbeat(
        &self,
        request: AppendRequest,
        deadline: Duration,
    ) -> Result<AppendResponse, Failed> {
        Ok(self.heartbeat_for_reads(request, deadline, false).await?.0)
    }

    /// Also gives the time for which the follower promises a lease, if one is wanted.
    pub async fn heartbeat_for_reads(
        &self,
        request: AppendRequest,
        deadline: Duration,
        wants_lease: bool,
    ) -> Result<(AppendResponse, Duration), Failed> {
        let client = self.peers.client(&self.node.name, &self.node.address).map_err(Failed::new)?;
        self.call(client, request, deadline, wants_lease).await
    }

    async fn transfer(&self, request: AppendRequest) -> Result<AppendResponse, Failed> {
        let client = self.peers.entries_client(&self.node.name, &self.node.address).map_err(Failed::new)?;
        // The deadline of gRPC does not cover connecting, nor the body of the response.
        let outcome = timeout(TRANSFER_DEADLINE, self.call(client, request, TRANSFER_DEADLINE, false)).await;
        Ok(outcome.map_err(|_| Failed::new(format!("no response within {TRANSFER_DEADLINE:?}")))??.0)
    }

    async fn call(
        &self,
        mut client: RaftClient<Channel>,
        request: AppendRequest,
        deadline: Duration,
        wants_lease: bool,
    ) -> Result<(AppendResponse, Duration), Failed> {
        let (vote, prev, upto) = (request.vote, request.prev_log_id, end_of(&request));
        // Read before the request leaves. What is acknowledged later does not contradict its response.
        let acknowledged = self.peer.acknowledged(vote);
        let mut message = message(self.target, encode(&Append { acknowledged, request }), deadline);
        message.get_mut().wants_lease = wants_lease;
        let answer = client.append_entries(message).await.map_err(Failed::new)?.into_inner();
        let response: AppendResponse = decode(&answer.payload).map_err(Failed::new)?;
        match &response {
            AppendResponse::Success => self.peer.acknowledge(vote, upto),
            AppendResponse::PartialSuccess(upto) => self.peer.acknowledge(vote, *upto),
            AppendResponse::Conflict if prev.is_some() && acknowledged >= prev => {
                if self.peer.quarantine() {
                    tracing::error!(
                        member = self.node.name,
                        raft_id = self.target,
                        ?acknowledged,
                        "a member lost entries it had acknowledged: quarantined; wipe it and add it again"
                    );
                }
                return Err(Failed::new("lost entries it had acknowledged"));
            }
            AppendResponse::Conflict | AppendResponse::HigherVote(_) => {}
        }
        Ok((response, Duration::from_millis(answer.lease_ms)))
    }
}

fn end_of(request: &AppendRequest) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(data) => data.bytes.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// How many of the first entries fit into `limit` bytes; at least one.
fn batch_length(entries: &[Entry], limit: usize) -> usize {
    let totals = entries.iter().scan(0, |total, entry| {
        *total += payload_bytes(entry);
        Some(*total)
    });
    totals.take_while(|total| *total <= limit).count().max(1)
}

/// The batch limit after `bytes` were acknowledged in `took`. A quick batch never lowers it, because the time of a small
/// one is mostly latency.
fn next_batch_bytes(limit: usize, bytes: usize, took: Duration) -> usize {
    let carried = bytes as u128 * BATCH_TIME.as_micros() / took.as_micros().max(1);
    let carried = carried.clamp(MIN_BATCH_BYTES as u128, MAX_GRPC_MESSAGE_BYTES as u128) as usize;
    if took > BATCH_TIME { carried } else { carried.max(limit) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::EntryData;

    #[test]
    fn the_batch_limit_follows_the_link() {
        let next = |limit, bytes, millis| next_batch_bytes(limit, bytes, Duration::from_millis(millis));
        assert_eq!(next(MIN_BATCH_BYTES, 60_000, 100), 600_000);
        assert_eq!(next(600_000, 600_000, 4_000), 150_000);
        assert_eq!(next(600_000, 100, 5), 600_000);
        assert_eq!(next(600_000, 100, 5_000), MIN_BATCH_BYTES);
        assert_eq!(next(600_000, 600_000, 0), MAX_GRPC_MESSAGE_BYTES);
    }

    #[test]
    fn a_batch_has_what_fits_and_at_least_one_entry() {
        let entries = [40, 50, 20].map(|bytes| Entry {
            log_id: LogId::default(),
            payload: EntryPayload::Normal(EntryData { bytes: vec![0; bytes].into(), reached_log: None }),
        });
        assert_eq!([10, 89, 90, 110].map(|limit| batch_length(&entries, limit)), [1, 1, 2, 3]);
    }
}
