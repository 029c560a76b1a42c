//! One get: sends a range of whole groups, with the proof that they belong to the chunk. The reader checks that proof.

use bytes::Bytes;
use chunk_format::range::{sent_groups, tail_first_group};
use chunk_format::tree::{GROUP_BYTES, group_count, proof};
use dfs_proto::status::to_status;
use dfs_proto::v1::{GetHeader, GetRequest, GetResponse, get_response::Part};
use dfs_types::limits::DATA_MESSAGE_BYTES;
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use futures::{Stream, StreamExt as _, stream};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::Extensions;
use tracing::Instrument;
use transport::Caller;

use super::order::{request_id_or, stream_deadline};
use super::prefetch::Prefetch;
use super::reading::ChunkBytes;
use super::untaken::Untaken;
use super::{DataPlane, IDLE, log_refusal, recalled};
use crate::node::UserStream;
use crate::peers::within;
use crate::store::{ChunkKey, ChunkStore};
use crate::telemetry::{self, Call};

/// Messages that may wait for the reader's window.
const QUEUE_MESSAGES: usize = 4;

type Item = Result<GetResponse, tonic::Status>;

/// A get that was checked and planned. Of a good copy, the first bytes have been read.
struct Planned {
    header: GetHeader,
    bytes: ChunkBytes,
    length: u64,
    /// Has the place of this get.
    untaken: Untaken,
    _user: Option<UserStream>,
}

impl DataPlane {
    pub(super) async fn serve_get(
        &self,
        extensions: &Extensions,
        request: GetRequest,
    ) -> Result<impl Stream<Item = Item> + use<>, DfsError> {
        let started = Instant::now();
        let request_id = request_id_or(&request.request_id, server_kit::request_id::current());
        let key = ChunkKey::from_slices(&request.realm_id, &request.chunk_id);
        let span =
            tracing::info_span!("get", %request_id, chunk = key.as_ref().ok().map(tracing::field::display));
        let planning = async { self.plan_get(extensions, key?, request).await };
        let mut planned = match planning.instrument(span.clone()).await {
            Ok(planned) => planned,
            Err(error) => {
                telemetry::call_finished(Call::Get, started, 0, Some(error.code));
                span.in_scope(|| log_refusal("get", &error));
                return Err(error);
            }
        };
        let (caller, untaken) = (Caller::of(extensions), planned.untaken.clone());
        if planned.bytes.is_read() {
            // Nothing can fail any more, and the whole response leaves with its head.
            let slices = std::iter::from_fn(|| planned.bytes.next_in_memory(DATA_MESSAGE_BYTES));
            let data = slices.map(|slice| Part::Data(untaken.count(slice)));
            let parts = std::iter::once(Part::Header(planned.header)).chain(data);
            let items: Vec<Item> = parts.map(|part| Ok(GetResponse { part: Some(part) })).collect();
            telemetry::call_finished(Call::Get, started, planned.length, None);
            span.in_scope(|| tracing::debug!(bytes = planned.length, "get"));
            tokio::spawn(watch_reader(untaken, caller).instrument(span));
            return Ok(stream::iter(items).left_stream());
        }
        let (sender, items) = mpsc::channel(QUEUE_MESSAGES);
        let (end, ended) = oneshot::channel();
        let this = self.clone();
        // In a task of its own, so that a reader that stops reading keeps its place only for IDLE.
        let task = async move {
            this.run_get(planned, started, sender, end).await;
            watch_reader(untaken, caller).await;
        };
        tokio::spawn(task.instrument(span));
        Ok(whole(items, ended).right_stream())
    }

    /// Queues all messages. If that fails, the reader gets the error behind those that were queued. This takes all by value,
    /// because the answer ends when `sender` and `end` are dropped, and the store may be closed after that.
    async fn run_get(
        self,
        planned: Planned,
        started: Instant,
        sender: mpsc::Sender<Item>,
        end: oneshot::Sender<DfsError>,
    ) {
        let (key, length) = (planned.bytes.key(), planned.length);
        let sent = within(stream_deadline(length), "the get", send(planned, &sender)).await;
        let code = sent.as_ref().err().map(|error| error.code);
        telemetry::call_finished(Call::Get, started, length, code);
        match sent {
            Ok(()) => tracing::debug!(bytes = length, "get"),
            Err(error) => {
                tracing::info!(code = %error.code, error = %error.message, "the get ended early");
                self.note_fault(key, &error);
                // This fails if the reader went away.
                let _ = end.send(error);
            }
        }
    }

    async fn plan_get(
        &self,
        extensions: &Extensions,
        key: ChunkKey,
        request: GetRequest,
    ) -> Result<Planned, DfsError> {
        let store = self.node.store()?;
        let grant = self.grants.admit_get(&request.grant, key.realm, key.chunk)?;
        transport::admit_user(extensions, grant.principal);
        // Background copies wait while users are served. A get for such a copy is not a user's.
        let user = (grant.principal != PrincipalId::default()).then(|| self.node.serves_user());
        let untaken = Untaken::new(self.reserve_read(grant.principal).await?);
        if request.damaged {
            return self.plan_quarantined(&request, key, store, untaken).await;
        }
        let (first, count) = (request.first_group, request.group_count);
        let (reading, pool, prefetch) = (store, self.pool.clone(), Prefetch::new(&self.read_latency));
        let planned = self.pool.run(move || {
            let Some(meta) = reading.get(&key)? else {
                return Err(DfsError::new(ErrorCode::ChunkNotFound, format!("this node has no chunk {key}")));
            };
            if meta.quarantined {
                return Err(DfsError::new(
                    ErrorCode::Integrity,
                    format!("this node's copy of chunk {key} is quarantined"),
                ));
            }
            let sent = sent_groups(meta.sealed_length, first, count)?;
            let whole = sent.iter().map(|range| range.len()).sum::<usize>()
                == group_count(meta.sealed_length) as usize;
            let proof = if whole { Vec::new() } else { proof(&reading.groups(&key)?, &sent) };
            let header = GetHeader {
                sealed_length: meta.sealed_length,
                proof: Bytes::from(proof.concat()),
                tail_first_group: tail_first_group(meta.sealed_length)?,
                groups: Bytes::new(),
            };
            let ranges = sent.map(|groups| byte_range(meta.sealed_length, &groups));
            let length: u64 = ranges.iter().map(|range| range.end - range.start).sum();
            let mut bytes = ChunkBytes::of_ranges(reading, pool, key, ranges).with_prefetch(prefetch);
            // This saves a turn on the pool.
            bytes.read_first()?;
            Ok((header, bytes, length))
        });
        let (header, bytes, length) = planned.await.inspect_err(|error| self.note_fault(key, error))?;
        Ok(Planned { header, bytes, length, untaken, _user: user })
    }

    /// Another node puts a good chunk together from the good groups of bad copies. No fault is reported here, because the
    /// copy is quarantined already, or it is good.
    async fn plan_quarantined(
        &self,
        request: &GetRequest,
        key: ChunkKey,
        store: Arc<dyn ChunkStore>,
        untaken: Untaken,
    ) -> Result<Planned, DfsError> {
        let (first, count) = (request.first_group, request.group_count);
        let reading = store.clone();
        let planned = self.pool.run(move || {
            let Some(meta) = reading.get(&key)? else {
                return Err(DfsError::new(ErrorCode::ChunkNotFound, format!("this node has no chunk {key}")));
            };
            let total = group_count(meta.sealed_length);
            let end = first.checked_add(count).filter(|end| count > 0 && *end <= total).ok_or_else(|| {
                DfsError::new(
                    ErrorCode::InvalidArgument,
                    format!("the chunk has {total} groups, and {count} from {first} on were asked for"),
                )
            })?;
            let header = GetHeader {
                sealed_length: meta.sealed_length,
                proof: Bytes::new(),
                tail_first_group: tail_first_group(meta.sealed_length)?,
                groups: reading.groups(&key).map_or_else(|_| Bytes::new(), |groups| groups.concat().into()),
            };
            Ok((header, first..end))
        });
        let (header, groups) = planned.await?;
        let range = byte_range(header.sealed_length, &groups);
        let bytes = ChunkBytes::of_quarantined(store, self.pool.clone(), key, header.sealed_length, groups);
        Ok(Planned { header, bytes, length: range.end - range.start, untaken, _user: None })
    }

    /// Reports a chunk that is missing or damaged with the next heartbeat. The leader then asks about it.
    fn note_fault(&self, key: ChunkKey, error: &DfsError) {
        let damaged = matches!(error.code, ErrorCode::Integrity | ErrorCode::Io);
        if damaged || error.code == ErrorCode::ChunkNotFound {
            telemetry::fault_found(damaged);
            self.node.faults.report(key, damaged);
        }
    }
}

/// Disconnects a reader that leaves the last bytes of a get in our buffers.
async fn watch_reader(untaken: Untaken, caller: Caller) {
    if !untaken.all_taken().await {
        tracing::info!("the reader does not take the rest");
        caller.disconnect();
    }
}

fn byte_range(sealed_length: u64, groups: &Range<u32>) -> Range<u64> {
    let end = (u64::from(groups.end) * GROUP_BYTES).min(sealed_length);
    (u64::from(groups.start) * GROUP_BYTES).min(end)..end
}

async fn send(planned: Planned, sender: &mpsc::Sender<Item>) -> Result<(), DfsError> {
    let Planned { header, mut bytes, untaken, _user, .. } = planned;
    let sending = async {
        offer(sender, Part::Header(header)).await?;
        while let Some(slice) = bytes.next(DATA_MESSAGE_BYTES).await? {
            offer(sender, Part::Data(untaken.count(slice))).await?;
        }
        Ok::<_, DfsError>(())
    };
    tokio::select! {
        biased;
        sent = sending => sent,
        () = untaken.recalled() => Err(recalled()),
    }
}

async fn offer(sender: &mpsc::Sender<Item>, part: Part) -> Result<(), DfsError> {
    match tokio::time::timeout(IDLE, sender.send(Ok(GetResponse { part: Some(part) }))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(DfsError::new(ErrorCode::Unavailable, "the reader went away")),
        Err(_) => Err(DfsError::new(
            ErrorCode::Timeout,
            format!("the reader took nothing for {} ms", IDLE.as_millis()),
        )),
    }
}

/// The queue as a stream. It ends without an error only if the task did, so that a reader never takes a short stream for a
/// whole one.
fn whole(mut items: mpsc::Receiver<Item>, end: oneshot::Receiver<DfsError>) -> impl Stream<Item = Item> {
    async_stream::stream! {
        while let Some(item) = items.recv().await {
            yield item;
        }
        if let Ok(error) = end.await {
            yield Err(to_status(&error));
        }
    }
}
