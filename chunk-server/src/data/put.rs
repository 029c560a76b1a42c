//! One put, from its header to its answer. The order of the steps matters: first the grant is checked and memory
//! reserved, then the bytes are taken, then their hash is compared, then they are synced, and only then is a receipt
//! signed.

use std::net::SocketAddr;
use std::pin::pin;

use admission::Permit;
use axum::extract::ConnectInfo;
use bytes::Bytes;
use chunk_format::grant::Grant;
use dfs_proto::status::{from_status, to_status};
use dfs_proto::take::PutMessages;
use dfs_proto::v1::{PutHeader, PutRequest, PutResponse, put_request::Part};
use dfs_types::limits::DATA_MESSAGE_BYTES;
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use server_kit::request_id;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::{Extensions, Status};
use tracing::Instrument;

use super::forward::{Forward, Forwarded};
use super::ingest::{Ingest, Target};
use super::order::{NextNode, PutOrder, stream_deadline};
use super::reading::ChunkBytes;
use super::{DataPlane, IDLE, log_refusal, recalled};
use crate::peers::within;
use crate::telemetry::{self, Call};

impl DataPlane {
    /// Serves one put. If the caller asks first, it gets an empty answer when it may send the bytes. The result follows.
    /// `extensions` are those of the request.
    pub(super) async fn serve_put(
        &self,
        extensions: Extensions,
        stream: PutMessages,
    ) -> Result<BoxStream<'static, Result<PutResponse, Status>>, DfsError> {
        let mut stream = Messages { stream, early: None, behind_early: None };
        let order = PutOrder::parse(stream.header().await?, &self.node.id)?;
        let (admitted, wanted) = oneshot::channel();
        if !order.ask_first {
            let answer = self.take_put(order, extensions, stream, admitted).await?;
            return Ok(futures::stream::once(async { Ok(answer) }).boxed());
        }
        let this = self.clone();
        let work = request_id::carry(async move { this.take_put(order, extensions, stream, admitted).await });
        let answers = async_stream::stream! {
            let mut work = pin!(work);
            let early = tokio::select! {
                biased;
                Ok(()) = wanted => None,
                result = &mut work => Some(result),
            };
            let result = match early {
                Some(result) => result,
                None => {
                    yield Ok(PutResponse::default());
                    work.await
                }
            };
            yield result.map_err(|error| to_status(&error));
        };
        Ok(answers.boxed())
    }

    async fn take_put(
        &self,
        mut order: PutOrder,
        extensions: Extensions,
        stream: Messages,
        admitted: oneshot::Sender<()>,
    ) -> Result<PutResponse, DfsError> {
        let started = Instant::now();
        let span = tracing::info_span!("put", request_id = %order.request_id, chunk = %order.key);
        let limit = stream_deadline(order.sealed_length);
        let next = order.next.take();
        let result = within(limit, "the put", self.put(&order, next, &extensions, stream, admitted))
            .instrument(span.clone())
            .await;
        telemetry::call_finished(
            Call::Put,
            started,
            order.sealed_length,
            result.as_ref().err().map(|e| e.code),
        );
        // The router counts what the head of an answer refuses. But a caller who asks first has a good head by now, and the
        // router takes bytes that do not fit their id for a failure of this server.
        if let Err(error) = &result
            && (error.code == ErrorCode::Integrity || (order.ask_first && error.code.http_status() < 500))
        {
            let from = extensions.get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip());
            self.node.refusals.of_request(from, error.code);
        }
        span.in_scope(|| match &result {
            Ok(answer) => tracing::debug!(
                bytes = order.sealed_length,
                already_had = answer.already_had,
                copies = answer.receipts.len(),
                milliseconds = started.elapsed().as_millis() as u64,
                "put"
            ),
            Err(error) => log_refusal("put", error),
        });
        result
    }

    async fn put(
        &self,
        order: &PutOrder,
        next: Option<NextNode>,
        extensions: &Extensions,
        mut stream: Messages,
        admitted: oneshot::Sender<()>,
    ) -> Result<PutResponse, DfsError> {
        if let Some(stripe) = &order.stripe {
            // Boxed, so that the future of every other put is smaller.
            return Box::pin(self.put_stripe(order, stripe, extensions, stream, admitted)).await;
        }
        let store = self.node.store()?;
        let PutOrder { key, sealed_length, .. } = *order;
        let grant = self.grants.admit_put(&order.grant, key.realm, key.chunk, sealed_length)?;
        transport::admit_user(extensions, grant.principal);
        // Shards of a conversion come with a grant of the cluster itself.
        let _stream = (grant.principal != PrincipalId::default()).then(|| self.node.serves_user());

        let behind = next.as_ref().map_or(0, |next| next.behind.len());
        let reserving = self.reserve_memory(grant.principal, sealed_length, behind);
        let early = || self.count_early(grant.principal, sealed_length);
        let memory = unless_crowded(reserving, &mut stream, early).await?;
        let target = Target { store, key, sealed_length, epoch: grant.epoch };
        let moving = async {
            match stream.take_if_whole(sealed_length) {
                Some(bytes) => self.put_whole(target, next, bytes).await,
                None => Box::pin(self.put_streamed(target, next, stream, admitted)).await,
            }
        };
        let (held, forwarded) = tokio::select! {
            biased;
            moved = moving => moved?,
            () = memory.recalled() => return Err(recalled()),
        };
        self.answer(order, &grant, held, forwarded)
    }

    /// A chunk that came with its header. Nothing is saved by looking for it first, so it goes on at once, and the store is
    /// asked in one turn on the pool. Says whether the store had it.
    async fn put_whole(
        &self,
        target: Target,
        next: Option<NextNode>,
        bytes: Bytes,
    ) -> Result<(bool, Forwarded), DfsError> {
        let forward = next.map(|next| Forward::of_whole(&self.peers, next, bytes.clone()));
        let node = self.node.clone();
        let storing = move || {
            let held = target.touch_if_held(&node.faults)?;
            if !held {
                target.store(bytes)?;
            }
            Ok::<_, DfsError>(held)
        };
        let held = self.pool.run(storing).await?;
        Ok((held, outcome(forward).await))
    }

    /// A chunk whose bytes are still to come. Says whether the store had it.
    async fn put_streamed(
        &self,
        target: Target,
        next: Option<NextNode>,
        stream: Messages,
        admitted: oneshot::Sender<()>,
    ) -> Result<(bool, Forwarded), DfsError> {
        let (touched, node) = (target.clone(), self.node.clone());
        let held = self.pool.run(move || touched.touch_if_held(&node.faults)).await?;
        let forward = next.map(|next| Forward::start(&self.peers, next));
        if held {
            // The next nodes get the stored copy, so the caller need not send the bytes.
            drop(stream);
            let bytes = ChunkBytes::new(target.store, self.pool.clone(), target.key, 0..target.sealed_length);
            return Ok((true, self.forward_held(forward, bytes).await));
        }
        // This fails if the caller did not ask, because then nobody listens.
        let _ = admitted.send(());
        Ok((false, self.receive(stream, Ingest::new(self.pool.clone(), target), forward).await?))
    }

    /// Receives the bytes, and sends each slice to the next node before it is stored here. An error drops `forward`, which
    /// ends the call to the next node.
    async fn receive(
        &self,
        mut stream: Messages,
        mut ingest: Ingest,
        mut forward: Option<Forward>,
    ) -> Result<Forwarded, DfsError> {
        while let Some(slice) = stream.slice().await? {
            if let Some(next) = &mut forward {
                next.send(slice.clone()).await;
            }
            ingest.push(slice).await?;
        }
        if let Some(next) = &mut forward {
            next.end();
        }
        ingest.finish().await?;
        Ok(outcome(forward).await)
    }

    async fn forward_held(&self, forward: Option<Forward>, mut bytes: ChunkBytes) -> Forwarded {
        let Some(mut next) = forward else { return Forwarded::default() };
        loop {
            match bytes.next(DATA_MESSAGE_BYTES).await {
                Ok(Some(slice)) => {
                    if !next.send(slice).await {
                        break;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    // The next node gets too few bytes, and keeps nothing.
                    tracing::warn!(code = %error.code, error = %error.message, "own copy is not readable");
                    break;
                }
            }
        }
        next.outcome().await
    }

    fn answer(
        &self,
        order: &PutOrder,
        grant: &Grant,
        already_had: bool,
        forwarded: Forwarded,
    ) -> Result<PutResponse, DfsError> {
        let key = order.key;
        let own = self.node.receipt(key.realm, grant.scope, grant.epoch, key.chunk, order.sealed_length)?;
        let Forwarded { mut receipts, failures } = forwarded;
        receipts.insert(0, own.into());
        Ok(PutResponse { receipts, failures, already_had, witness: Bytes::new() })
    }
}

/// Call this when the chunk is durable here. From then on the next node has to answer in time.
async fn outcome(forward: Option<Forward>) -> Forwarded {
    let Some(next) = forward else { return Forwarded::default() };
    let done = Instant::now();
    let forwarded = next.outcome().await;
    telemetry::forwarded(done.elapsed());
    forwarded
}

/// Waits until a put is `ready` for its bytes. If they come before, HTTP/2 keeps them. Few may wait like that, and
/// `count` counts them.
pub(super) async fn unless_crowded<T>(
    ready: impl Future<Output = Result<T, DfsError>>,
    stream: &mut Messages,
    count: impl FnOnce() -> Result<Permit, DfsError>,
) -> Result<T, DfsError> {
    let mut ready = pin!(ready);
    tokio::select! {
        biased;
        ready = &mut ready => return ready,
        () = stream.bytes_came() => {}
    }
    let _early = count()?;
    ready.await
}

/// What the caller sends.
pub(super) struct Messages {
    stream: PutMessages,
    /// What came before it was wanted: a message, the end, or an error.
    early: Option<Result<Option<PutRequest>, Status>>,
    behind_early: Option<Result<Option<PutRequest>, Status>>,
}

impl Messages {
    async fn header(&mut self) -> Result<PutHeader, DfsError> {
        match self.next().await? {
            Some(Part::Header(header)) => Ok(header),
            Some(Part::Data(_)) | None => {
                Err(DfsError::new(ErrorCode::InvalidArgument, "a put begins with its header"))
            }
        }
    }

    /// Returns when a message has come, which is kept. If the stream has ended or failed, the next one who reads
    /// it will see that.
    async fn bytes_came(&mut self) {
        if self.early.is_none() {
            self.early = Some(self.stream.message().await);
        }
        if !matches!(self.early, Some(Ok(Some(_)))) {
            std::future::pending().await
        }
    }

    /// All bytes of the chunk, if they are one message, and it and the end of the stream are here. Otherwise nothing is taken.
    fn take_if_whole(&mut self, sealed_length: u64) -> Option<Bytes> {
        if self.early.is_none() {
            self.early = self.stream.message().now_or_never();
        }
        let Some(Ok(Some(PutRequest { part: Some(Part::Data(bytes)) }))) = &self.early else { return None };
        if bytes.len() as u64 != sealed_length {
            return None;
        }
        self.behind_early = self.stream.message().now_or_never();
        matches!(self.behind_early, Some(Ok(None))).then(|| bytes.clone())
    }

    pub(super) async fn slice(&mut self) -> Result<Option<Bytes>, DfsError> {
        match self.next().await? {
            None => Ok(None),
            // With empty messages a stream could go on for ever without a byte.
            Some(Part::Data(slice)) if slice.is_empty() => Err(DfsError::new(
                ErrorCode::InvalidArgument,
                format!("a message has 0 bytes of data, 1 to {DATA_MESSAGE_BYTES} are allowed"),
            )),
            Some(Part::Data(slice)) => Ok(Some(slice)),
            Some(Part::Header(_)) => Err(DfsError::new(ErrorCode::InvalidArgument, "a put has one header")),
        }
    }

    async fn next(&mut self) -> Result<Option<Part>, DfsError> {
        let message = match self.early.take().or_else(|| self.behind_early.take()) {
            Some(message) => message,
            None => {
                let waited = async { Ok(self.stream.message().await) };
                within(IDLE, "the next message of the put", waited).await?
            }
        };
        match message {
            Ok(None) => Ok(None),
            Ok(Some(PutRequest { part: Some(part) })) => Ok(Some(part)),
            Ok(Some(PutRequest { part: None })) => {
                Err(DfsError::new(ErrorCode::InvalidArgument, "a message of the put is empty"))
            }
            Err(status) => Err(from_status(&status).context("the put ended early")),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream::{iter, pending};

    use super::*;

    /// A put behind its header: these messages are here, and then its end, or nothing more.
    fn arrived(slices: &[&[u8]], ends: bool) -> Messages {
        let encoded = |slice: &&[u8]| {
            let length = slice.len() as u8;
            Ok::<_, Status>([&[0, 0, 0, 0, length + 2, 0x12, length][..], *slice].concat())
        };
        let frames =
            iter(slices.iter().map(encoded).collect::<Vec<_>>()).chain(pending().take(usize::from(!ends)));
        let body = tonic::body::Body::new(axum::body::Body::from_stream(frames));
        Messages { stream: PutMessages::new(body), early: None, behind_early: None }
    }

    #[tokio::test]
    async fn a_chunk_is_whole_only_with_its_length_and_the_end_of_the_stream() {
        assert_eq!(arrived(&[b"abc"], true).take_if_whole(3).unwrap(), "abc");
        let others: [(&[&[u8]], bool); 6] = [
            (&[], true),
            (&[], false),
            (&[b"abc"], false),
            (&[b"abc", b"more"], true),
            (&[b"ab", b"c"], true),
            (&[b"abcd"], true),
        ];
        for (slices, ends) in others {
            let mut stream = arrived(slices, ends);
            assert_eq!(stream.take_if_whole(3), None, "{slices:?}");
            for slice in slices {
                assert_eq!(stream.slice().await.unwrap().unwrap(), *slice, "a message was lost");
            }
            assert_eq!(stream.slice().now_or_never(), ends.then_some(Ok(None)));
        }
    }
}
