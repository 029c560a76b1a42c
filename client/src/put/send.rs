//! Sends a sealed chunk to its first node, which passes it on to the next ones. If the node falls silent, stops taking
//! bytes or does not answer, the chunk is planned again without it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::put::{FIRST_ANSWER, Over};
use dfs_proto::status::{ERROR_TRAILER, from_status};
use dfs_proto::v1;
use dfs_types::limits::{DATA_MESSAGE_BYTES, FORWARD_STALL_MS};
use dfs_types::{ChunkId, DfsError, ErrorCode};
use futures::Stream;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::Client;
use crate::awake::Deadline;
use crate::meter::Meter;
use crate::outgoing::{new_call_id, outgoing};

/// How long a single node may take no byte, or give no answer after the last one. Nodes wait for each other in the same
/// way, longer if more nodes follow. So we wait in proportion to their number, and the node before the one that hangs
/// can name it.
const STALL: Duration = Duration::from_millis(FORWARD_STALL_MS);
const LEAST_STALL: Duration = Duration::from_secs(8);
const CHECK: Duration = Duration::from_millis(250);

/// Why sending to the first node failed.
pub(crate) enum SendError {
    /// It refuses our grant. The chunk is planned again, with the same nodes if need be.
    Grant(DfsError),
    /// It has too much to do. It is not broken, so it can be asked again later.
    Busy(DfsError),
    /// Another node should have the chunk.
    Node(DfsError),
}

/// A chunk with its destination.
pub(crate) struct Parcel<'a> {
    pub realm: &'a Bytes,
    pub id: ChunkId,
    pub bytes: &'a Bytes,
    /// Not empty; in forwarding order.
    pub nodes: &'a [v1::PlannedNode],
    /// The nodes probably have it, so that the header alone may be enough.
    pub known: bool,
    /// The one node is to store it as this stripe.
    pub stripe: Option<v1::StripePut>,
}

/// Sends and waits for receipts. `sent` grows by the bytes that went out.
pub(crate) async fn send(
    client: &Client,
    parcel: Parcel<'_>,
    deadline: &Deadline,
    sent: &mut u64,
) -> std::result::Result<v1::PutResponse, SendError> {
    let Some((first, behind)) = parcel.nodes.split_first() else {
        return Err(SendError::Node(DfsError::new(ErrorCode::NotEnoughNodes, "the plan names no node")));
    };
    let unnamed = v1::NodeAddress::default();
    let address = first.node.as_ref().unwrap_or(&unnamed);
    let request_id = new_call_id();
    let header = v1::PutHeader {
        realm_id: parcel.realm.clone(),
        chunk_id: parcel.id.to_vec().into(),
        sealed_length: parcel.bytes.len() as u64,
        grant: first.grant.clone(),
        forward: behind
            .iter()
            .map(|next| v1::ForwardTo { node: next.node.clone(), grant: next.grant.clone() })
            .collect(),
        request_id: request_id.clone(),
        // A chunk that fits into one message is sent with its header, because asking first would take longer.
        ask_first: parcel.known || parcel.bytes.len() > DATA_MESSAGE_BYTES,
        stripe: parcel.stripe,
    };
    let (node, _load) =
        client.inner.dials.node_channel(address, !header.ask_first).map_err(SendError::Node)?;
    let meter = Arc::new(Meter::new());
    let stop = CancellationToken::new();
    // When this call ends, the stream ends too, so an early answer saves the rest of the bytes.
    let _stop_at_end = stop.clone().drop_guard();
    let span = tracing::info_span!(
        "send",
        otel.kind = "client",
        request_id,
        chunk = %parcel.id,
        node = address.node_id
    );
    let go = CancellationToken::new();
    let body = body(header, parcel.bytes.clone(), go.clone(), Arc::clone(&meter), stop);
    let body = super::paced::body(client, parcel.bytes.len() as u64, body);
    let request = span.in_scope(|| outgoing(body, &request_id));
    let total = parcel.bytes.len() as u64;

    let stall = LEAST_STALL.max(STALL * parcel.nodes.len() as u32);
    let (nodes, id) = (&client.inner.dials.asking_nodes, &address.node_id);
    let answer = tokio::select! {
        answer = nodes.put(id, Over(node), request, sleep(FIRST_ANSWER), || go.cancel()).instrument(span) => Some(answer),
        () = late(&meter, total, stall, stall) => None,
        () = client.inner.dials.silent(address, || meter.idle()) => None,
        error = deadline.overrun(|| meter.moving()) => {
            *sent += meter.taken();
            return Err(SendError::Node(error.context(format!("chunk server {}", address.node_id))));
        }
    };
    let Some(answer) = answer else {
        *sent += meter.taken();
        client.inner.dials.node_failed(address, true);
        return Err(SendError::Node(DfsError::new(
            ErrorCode::Timeout,
            format!("chunk server {} at {} is late", address.node_id, address.address),
        )));
    };
    *sent += meter.taken();
    match answer {
        Ok(response) => {
            client.inner.dials.node_works(&address.node_id);
            Ok(response)
        }
        Err(status) => {
            let ours = status.metadata().get_bin(ERROR_TRAILER).is_some();
            let error = from_status(&status);
            tracing::debug!(node = address.node_id, request_id, code = %error.code, error = %error.message, "put failed");
            if ours && error.code == ErrorCode::GrantRefused {
                return Err(SendError::Grant(error));
            }
            if ours && error.code == ErrorCode::Overloaded {
                return Err(SendError::Busy(error));
            }
            client.inner.dials.node_failed(address, !ours);
            Err(SendError::Node(error.context(format!("chunk server {}", address.node_id))))
        }
    }
}

/// Returns when the node has taken no bytes for too long.
async fn late(meter: &Meter, total: u64, stall: Duration, answer: Duration) {
    loop {
        sleep(CHECK).await;
        let limit = if meter.taken() >= total { answer } else { stall };
        if meter.idle() > limit {
            return;
        }
    }
}

struct Body {
    header: Option<v1::PutHeader>,
    bytes: Bytes,
    go: Option<CancellationToken>,
    meter: Arc<Meter>,
    stop: CancellationToken,
}

/// Sends the header and then the bytes. If the header asks first, the bytes wait for `go`.
fn body(
    header: v1::PutHeader,
    bytes: Bytes,
    go: CancellationToken,
    meter: Arc<Meter>,
    stop: CancellationToken,
) -> impl Stream<Item = v1::PutRequest> + Send + 'static {
    let go = header.ask_first.then_some(go);
    let start = Body { header: Some(header), bytes, go, meter, stop };
    futures::stream::unfold(start, |mut body| async move {
        use v1::put_request::Part;
        if let Some(header) = body.header.take() {
            return Some((v1::PutRequest { part: Some(Part::Header(header)) }, body));
        }
        if let Some(go) = body.go.take() {
            tokio::select! {
                () = body.stop.cancelled() => return None,
                () = go.cancelled() => {}
            }
        }
        if body.bytes.is_empty() || body.stop.is_cancelled() {
            return None;
        }
        let slice = body.bytes.split_to(body.bytes.len().min(DATA_MESSAGE_BYTES));
        body.meter.take(slice.len() as u64);
        Some((v1::PutRequest { part: Some(Part::Data(slice)) }, body))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, StreamExt as _};

    #[tokio::test]
    async fn a_body_is_header_then_slices() {
        let bytes = Bytes::from(vec![7u8; DATA_MESSAGE_BYTES * 2 + 5]);
        let meter = Arc::new(Meter::new());
        let parts: Vec<_> = body(
            v1::PutHeader::default(),
            bytes,
            CancellationToken::new(),
            Arc::clone(&meter),
            CancellationToken::new(),
        )
        .collect()
        .await;
        let lengths: Vec<Option<usize>> = parts
            .iter()
            .map(|request| match request.part.as_ref().unwrap() {
                v1::put_request::Part::Header(_) => None,
                v1::put_request::Part::Data(data) => Some(data.len()),
            })
            .collect();
        assert_eq!(lengths, [None, Some(DATA_MESSAGE_BYTES), Some(DATA_MESSAGE_BYTES), Some(5)]);
        assert_eq!(meter.taken(), DATA_MESSAGE_BYTES as u64 * 2 + 5);
    }

    #[tokio::test]
    async fn bytes_wait_for_the_word_and_an_early_answer_keeps_them_here() {
        for answered in [false, true] {
            let (go, stop) = (CancellationToken::new(), CancellationToken::new());
            let meter = Arc::new(Meter::new());
            let header = v1::PutHeader { ask_first: true, ..Default::default() };
            let bytes = Bytes::from_static(b"abc");
            let mut body = std::pin::pin!(body(header, bytes, go.clone(), Arc::clone(&meter), stop.clone()));
            assert!(body.next().await.is_some());
            assert!(body.next().now_or_never().is_none(), "bytes were sent before the node's word");
            if answered {
                stop.cancel();
            } else {
                go.cancel();
            }
            assert_eq!(body.next().await.is_some(), !answered);
            assert_eq!(meter.taken(), if answered { 0 } else { 3 });
        }
    }

    #[tokio::test]
    async fn a_silent_node_is_late() {
        let meter = Meter::new();
        meter.take(10);
        late(&meter, 10, Duration::MAX, Duration::ZERO).await;
        meter.take(5);
        late(&meter, 16, Duration::ZERO, Duration::MAX).await;
    }
}
