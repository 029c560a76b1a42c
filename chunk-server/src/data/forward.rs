//! Sends a put on to the next node, slice by slice while they arrive, through a bounded queue. If the next node fails, that
//! is an entry in the answer, and this node still stores the chunk.
//!
//! Dropping a [`Forward`] ends the call, so that the next node keeps nothing either.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_proto::put::{AskingNodes, FIRST_ANSWER, Over};
use dfs_proto::status::from_status;
use dfs_proto::v1::{PutFailure, PutHeader, PutRequest, PutResponse, TransferKind, put_request::Part};
use dfs_types::{DfsError, ErrorCode, NodeId};
use futures::StreamExt as _;
use server_kit::request_id;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use transport::{CallLoad, MultiplexedChannel};

use super::FORWARD_QUEUE_MESSAGES;
use super::order::{NextNode, stream_deadline};
use crate::peers::{PeerNode, Peers, within};
use crate::telemetry;

/// One put on its way to the next node.
pub struct Forward {
    queue: Option<mpsc::Sender<Bytes>>,
    call: Option<AbortOnDropHandle<Result<PutResponse, DfsError>>>,
    _load: Option<CallLoad>,
    failed: Option<DfsError>,
    stall: Duration,
    node: PeerNode,
    behind: Vec<NodeId>,
    peers: Peers,
    sealed_length: u64,
    /// For how long the next node has held this one up. The time in which bytes did not come from the caller is not in it.
    waited: Duration,
}

/// What the nodes behind this one answered.
#[derive(Default)]
pub struct Forwarded {
    pub receipts: Vec<Bytes>,
    pub failures: Vec<PutFailure>,
}

impl Forward {
    /// Starts the call to the next node. The bytes follow with [`Self::send`].
    pub fn start(peers: &Peers, next: NextNode) -> Self {
        let (queue, slices) = mpsc::channel(FORWARD_QUEUE_MESSAGES);
        let (nodes, id) = (peers.asking_nodes(), next.node.id.clone());
        Self::spawn(peers, next, Some(queue), |channel, header| {
            put_streamed(nodes, id, channel, header, slices)
        })
    }

    /// The same for a chunk that is one message.
    pub fn of_whole(peers: &Peers, next: NextNode, bytes: Bytes) -> Self {
        Self::spawn(peers, next, None, |channel, header| put_whole(channel, header, bytes))
    }

    fn spawn<F>(
        peers: &Peers,
        next: NextNode,
        queue: Option<mpsc::Sender<Bytes>>,
        put: impl FnOnce(Over<MultiplexedChannel>, PutHeader) -> F,
    ) -> Self
    where
        F: Future<Output = Result<PutResponse, DfsError>> + Send + 'static,
    {
        let stall = next.stall();
        let NextNode { node, header, behind } = next;
        let sealed_length = header.sealed_length;
        // Only a chunk that is not small asks first.
        let (call, load, failed) = match peers.channel(&node, !header.ask_first) {
            Ok((channel, load)) => {
                let call = put(Over(channel), header);
                (Some(AbortOnDropHandle::new(tokio::spawn(request_id::carry(call)))), Some(load), None)
            }
            Err(error) => (None, None, Some(error)),
        };
        Self {
            queue,
            call,
            _load: load,
            failed,
            stall,
            node,
            behind,
            peers: peers.clone(),
            sealed_length,
            waited: Duration::ZERO,
        }
    }

    /// Sends a slice. Waits while the queue is full, but not longer than the next node may stall, and not for one that
    /// fell silent. False if the next node has answered already or failed, so that it needs no more slices.
    pub async fn send(&mut self, slice: Bytes) -> bool {
        let Some(queue) = &self.queue else { return false };
        let start = Instant::now();
        let sent = tokio::select! {
            biased;
            sent = timeout(self.stall, queue.send(slice)) => sent.ok(),
            () = self.peers.silent(&self.node, start) => None,
        };
        self.waited += start.elapsed();
        match sent {
            Some(Ok(())) => true,
            // The call has ended. Its answer says whether it failed.
            Some(Err(_)) => {
                self.queue = None;
                false
            }
            None => {
                self.give_up("took no bytes", start);
                false
            }
        }
    }

    /// All bytes were sent: the next node can finish while this one does.
    pub fn end(&mut self) {
        self.queue = None;
    }

    /// The answer of the next node. Waits for as long as that may stall, unless it falls silent.
    pub async fn outcome(mut self) -> Forwarded {
        self.end();
        if let Some(call) = &mut self.call {
            let start = Instant::now();
            let answer = tokio::select! {
                biased;
                answer = timeout(self.stall, call) => answer.ok(),
                () = self.peers.silent(&self.node, start) => None,
            };
            self.waited += start.elapsed();
            match answer {
                Some(Ok(Ok(response))) => {
                    self.observed(self.sealed_length);
                    return Forwarded { receipts: response.receipts, failures: response.failures };
                }
                Some(Ok(Err(error))) => self.failed = Some(error),
                Some(Err(_)) => {
                    self.failed = Some(DfsError::new(ErrorCode::Internal, "forwarding failed: see the log"));
                }
                None => self.give_up("did not answer", start),
            }
        }
        self.observed(0);
        self.failures()
    }

    /// In a longer chain, nobody can tell here which node was slow. The node before the last one can.
    fn observed(&self, bytes: u64) {
        if self.behind.len() == 1 {
            self.peers.transfers().record(TransferKind::Put, self.node.named(), bytes, self.waited);
        }
    }

    fn give_up(&mut self, what: &str, since: Instant) {
        self.queue = None;
        self.call = None;
        self.peers.discard(&self.node);
        self.failed = Some(DfsError::new(
            ErrorCode::Timeout,
            format!("node {} {what} for {} ms", self.node.id, since.elapsed().as_millis()),
        ));
    }

    /// The next node is listed with its error, and those behind it as not reached.
    fn failures(self) -> Forwarded {
        let error = self.failed.expect("a forward without an answer has failed");
        telemetry::forward_failed(&error);
        tracing::warn!(node = %self.node.id, code = %error.code, error = %error.message, "forwarding failed");
        let failures = self
            .behind
            .iter()
            .enumerate()
            .map(|(place, node)| PutFailure {
                node_id: node.to_string(),
                code: if place == 0 { error.code } else { ErrorCode::Unavailable } as u32,
                message: if place == 0 {
                    message_for_caller(&error, &self.node.id)
                } else {
                    format!("not reached: node {} before it failed", self.node.id)
                },
            })
            .collect();
        Forwarded { receipts: Vec::new(), failures }
    }
}

/// The message for the caller. It does not say how a connection failed, because the caller chose the address and could
/// explore the operator's network like this.
fn message_for_caller(error: &DfsError, node: &NodeId) -> String {
    match error.code {
        ErrorCode::Unavailable => format!("node {node} cannot be reached or is not ready"),
        _ => error.message.clone(),
    }
}

async fn put_whole(
    channel: Over<MultiplexedChannel>,
    header: PutHeader,
    bytes: Bytes,
) -> Result<PutResponse, DfsError> {
    let messages = [Part::Header(header), Part::Data(bytes)].map(|part| PutRequest { part: Some(part) });
    let mut request = tonic::Request::new(futures::stream::iter(messages));
    request_id::propagate(request.metadata_mut().as_mut());
    let answer = dfs_proto::put::put(channel, request, std::future::pending(), || {}).await;
    answer.map_err(|status| from_status(&status))
}

async fn put_streamed(
    nodes: Arc<AskingNodes>,
    id: NodeId,
    channel: Over<MultiplexedChannel>,
    header: PutHeader,
    mut slices: mpsc::Receiver<Bytes>,
) -> Result<PutResponse, DfsError> {
    let limit = stream_deadline(header.sealed_length);
    let go = CancellationToken::new();
    if !header.ask_first {
        go.cancel();
    }
    let wanted = go.clone();
    // When this call ends or is given up, the stream ends too. Otherwise the next node would go on waiting for it.
    let (_open, ended) = oneshot::channel::<()>();
    let messages = async_stream::stream! {
        yield PutRequest { part: Some(Part::Header(header)) };
        wanted.cancelled().await;
        while let Some(slice) = slices.recv().await {
            yield PutRequest { part: Some(Part::Data(slice)) };
        }
    };
    let messages = messages.take_until(ended);
    within(limit, "forwarding to the next node", async {
        let mut request = tonic::Request::new(messages);
        request_id::propagate(request.metadata_mut().as_mut());
        let too_late = tokio::time::sleep(FIRST_ANSWER);
        nodes
            .put(id.as_str(), channel, request, too_late, || go.cancel())
            .await
            .map_err(|status| from_status(&status))
    })
    .await
}
