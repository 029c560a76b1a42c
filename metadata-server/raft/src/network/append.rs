//! AppendEntries to one follower, also over a slow or long link.
//!
//! Entries are pipelined on a [`Lane`] with a connection of its own, because heartbeats must not queue behind them. What is in
//! flight is about as much as the link carries in [`BATCH_TIME`].
//!
//! openraft sends each new commit index at once, which would double the messages. Such a request is held back here: the next
//! entry carries the index, unless a read or [`COMMIT_LINGER`] comes first.
//!
//! A response that contradicts what the follower acknowledged before is not given to openraft, which would go on counting the
//! lost entries. Instead the follower is quarantined. Each request also tells the follower what it acknowledged, so that it
//! can stop itself before it votes (`service.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_proto::v1;
use dfs_types::limits::{BODY_DEADLINE_MS, MAX_GRPC_MESSAGE_BYTES};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesOrdered};
use openraft::raft::{AppendError, AppendResult};
use tokio::time::{Instant, sleep_until, timeout};

use super::client::Failed;
use super::lane::{Lane, MAX_IN_FLIGHT};
use super::peers::{Peer, Peers};
use crate::types::{
    AppendRequest, AppendResponse, Entry, LogId, Node, TypeConfig, decode, encode, payload_bytes,
};

/// How long a batch should take. Well below the time after which a leader without progress gives way (`stuck.rs`).
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The batch limit before the link is measured, and after a failure. A larger entry travels alone.
const MIN_BATCH_BYTES: usize = 64 * 1024;
/// The longest time for one batch.
pub const TRANSFER_DEADLINE: Duration = Duration::from_millis(BODY_DEADLINE_MS);
/// How long a commit index waits for an entry to carry it.
const COMMIT_LINGER: Duration = Duration::from_millis(20);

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

/// Sends entries. Dropping it ends what is in flight.
pub struct Appender {
    follower: Follower,
    /// Started by the first request.
    lane: Option<Lane>,
    batch_bytes: usize,
}

/// A request that has its response, or has failed.
struct Transfer {
    prev: Option<LogId>,
    upto: Option<LogId>,
    bytes: usize,
    took: Duration,
    outcome: Result<AppendResponse, Failed>,
}

impl Appender {
    pub fn new(follower: Follower) -> Self {
        Self { follower, lane: None, batch_bytes: MIN_BATCH_BYTES }
    }

    /// Sends the first batch of these entries.
    pub async fn append(&mut self, mut request: AppendRequest) -> Result<AppendResult<TypeConfig>, Failed> {
        self.cut(&mut request);
        let transfer = self.start(request).await;
        self.finish(transfer)
    }

    /// The results in the order of the requests. They end with the first one that is not a success for a whole request.
    pub fn pipeline(
        &mut self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'_, Result<AppendResult<TypeConfig>, Failed>> {
        let in_flight = FuturesOrdered::new();
        let pipeline =
            Pipeline { appender: self, requests, has_ended: false, held: None, in_flight, bytes: 0 };
        let results = stream::unfold(Some(pipeline), |pipeline| async move {
            let mut pipeline = pipeline?;
            let transfer = pipeline.next().await?;
            let upto = transfer.upto;
            let result = pipeline.appender.finish(transfer);
            let goes_on = matches!(&result, Ok(Ok(matching)) if *matching == upto);
            Some((result, goes_on.then_some(pipeline)))
        });
        Box::pin(results)
    }

    /// Leaves one batch of the entries. Returns whether there were more.
    fn cut(&self, request: &mut AppendRequest) -> bool {
        let (all, batch) = (request.entries.len(), batch_length(&request.entries, self.batch_bytes));
        request.entries.truncate(batch);
        batch < all
    }

    fn start(&mut self, request: AppendRequest) -> BoxFuture<'static, Transfer> {
        let (prev, upto, bytes) = (request.prev_log_id, request.last_log_id(), request_bytes(&request));
        let follower = &self.follower;
        let lane = self.lane.get_or_insert_with(|| follower.peers.entries_lane(&follower.node));
        let (began, response) = (Instant::now(), follower.call(lane, request, false));
        Box::pin(async move {
            let outcome = response.await.map(|(response, _)| response);
            Transfer { prev, upto, bytes, took: began.elapsed(), outcome }
        })
    }

    fn finish(&mut self, transfer: Transfer) -> Result<AppendResult<TypeConfig>, Failed> {
        self.batch_bytes = match transfer.outcome {
            Ok(_) => next_batch_bytes(self.batch_bytes, transfer.bytes, transfer.took),
            Err(_) => MIN_BATCH_BYTES,
        };
        result_of(transfer.outcome?, transfer.prev, transfer.upto)
    }
}

/// One replication session of openraft.
struct Pipeline<'a> {
    appender: &'a mut Appender,
    requests: BoxStream<'static, AppendRequest>,
    /// No more requests are taken. After one that was cut, openraft begins again with what is missing.
    has_ended: bool,
    /// A request without entries, and when it must leave.
    held: Option<(AppendRequest, Instant)>,
    in_flight: FuturesOrdered<BoxFuture<'static, Transfer>>,
    /// Of the entries in flight.
    bytes: usize,
}

impl Pipeline<'_> {
    /// Sends requests until the oldest one has its outcome. None: there are no more.
    async fn next(&mut self) -> Option<Transfer> {
        let peer = Arc::clone(&self.appender.follower.peer);
        loop {
            let has_room = self.in_flight.len() < MAX_IN_FLIGHT && self.bytes < self.appender.batch_bytes;
            let due = self.held.as_ref().map(|(_, due)| *due);
            let (may_release, has_ended) = (has_room && due.is_some(), self.has_ended);
            let released = async {
                if let Some(due) = due.filter(|_| !has_ended) {
                    tokio::select! {
                        () = sleep_until(due) => {}
                        () = peer.commit_wanted.notified() => {}
                    }
                }
            };
            tokio::select! {
                biased;
                Some(transfer) = self.in_flight.next() => {
                    self.bytes -= transfer.bytes;
                    return Some(transfer);
                }
                request = self.requests.next(), if has_room && !has_ended => self.take(request),
                () = released, if may_release => {
                    if let Some((request, _)) = self.held.take() {
                        self.send(request);
                    }
                }
                else => return None,
            }
        }
    }

    /// A later request says all that a held one does, so it takes its place.
    fn take(&mut self, request: Option<AppendRequest>) {
        match request {
            None => self.has_ended = true,
            Some(request) if request.entries.is_empty() => {
                let due = self.held.take().map_or_else(|| Instant::now() + COMMIT_LINGER, |(_, due)| due);
                self.held = Some((request, due));
            }
            Some(mut request) => {
                self.held = None;
                self.has_ended = self.appender.cut(&mut request);
                self.send(request);
            }
        }
    }

    fn send(&mut self, request: AppendRequest) {
        self.bytes += request_bytes(&request);
        self.in_flight.push_back(self.appender.start(request));
    }
}

impl Follower {
    /// For openraft, which waits for the result however long it takes.
    pub async fn heartbeat(&self, request: AppendRequest) -> Result<AppendResult<TypeConfig>, Failed> {
        let (prev, upto) = (request.prev_log_id, request.last_log_id());
        let lane = self.peers.heartbeat_lane(&self.peer, &self.node);
        result_of(self.call(&lane, request, false).await?.0, prev, upto)
    }

    /// Also gives the time for which the follower promises a lease, if one is wanted.
    pub async fn heartbeat_for_reads(
        &self,
        request: AppendRequest,
        deadline: Duration,
        wants_lease: bool,
    ) -> Result<(AppendResponse, Duration), Failed> {
        let lane = self.peers.heartbeat_lane(&self.peer, &self.node);
        timeout(deadline, self.call(&lane, request, wants_lease)).await.map_err(Failed::new)?
    }

    fn call(
        &self,
        lane: &Lane,
        request: AppendRequest,
        wants_lease: bool,
    ) -> impl Future<Output = Result<(AppendResponse, Duration), Failed>> + Send + use<> {
        let (vote, prev, upto) = (request.vote, request.prev_log_id, request.last_log_id());
        // Read before the request leaves. What is acknowledged later does not contradict its response.
        let acknowledged = self.peer.acknowledged(vote);
        let known_span = self.peer.known_span.load(Ordering::Relaxed);
        let lineage = self.peers.lineage.get().map(|own| own.lock().message(known_span));
        let message = v1::RaftMessage {
            target_raft_id: self.target.to_be_bytes().to_vec().into(),
            payload: encode(&Append { acknowledged, request }).into(),
            wants_lease,
            lineage,
            ..Default::default()
        };
        let sent = self.peer.usable().map(|()| lane.send(message));
        let (peer, raft_id, node) = (Arc::clone(&self.peer), self.target, self.node.clone());
        async move {
            let answer = sent?.await;
            peer.known_span.store(answer.as_ref().map_or(0, |answer| answer.known_span), Ordering::Relaxed);
            let answer = answer?;
            let response: AppendResponse = decode(&answer.payload).map_err(Failed::new)?;
            match response {
                AppendResponse::Success => peer.acknowledge(vote, upto),
                AppendResponse::PartialSuccess(upto) => peer.acknowledge(vote, upto),
                AppendResponse::Conflict if prev.is_some() && acknowledged >= prev => {
                    if peer.quarantine() {
                        tracing::error!(
                            member = node.name.as_str(),
                            raft_id,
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
}

/// What a response means for a request with the entries behind `prev` up to `upto`.
fn result_of(
    response: AppendResponse,
    prev: Option<LogId>,
    upto: Option<LogId>,
) -> Result<AppendResult<TypeConfig>, Failed> {
    Ok(match response {
        AppendResponse::Success => Ok(upto),
        AppendResponse::PartialSuccess(matching) => Ok(matching),
        AppendResponse::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        AppendResponse::Conflict => {
            let log_id = prev.ok_or_else(|| Failed::new("a conflict before the first entry"))?;
            Err(AppendError::Conflict { log_id, hint: None })
        }
    })
}

fn request_bytes(request: &AppendRequest) -> usize {
    request.entries.iter().map(payload_bytes).sum()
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
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{EntryData, log_id};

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
            log_id: log_id(1, 1, 1),
            payload: EntryPayload::Normal(EntryData { bytes: vec![0; bytes].into(), reached_log: None }),
        });
        assert_eq!([10, 89, 90, 110].map(|limit| batch_length(&entries, limit)), [1, 1, 2, 3]);
    }
}
