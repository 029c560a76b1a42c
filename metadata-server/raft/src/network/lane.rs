//! An ordered way for AppendEntries to one member: requests leave without waiting for earlier responses, over one
//! `AppendStream`. A member of release 0.9 or older lacks that, and gets one unary call after the other.
//!
//! A stream takes requests for [`STREAM_AGE`], and then the next one does. So the member checks the caller's certificate
//! again, and does not wait long for a stream when it shuts down.
//!
//! Owner: one task per [`Lane`].

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use dfs_proto::v1::RaftMessage;
use dfs_proto::v1::raft_client::RaftClient;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Code, Status};
use transport::ChannelPool;

use super::client::Failed;
use super::peers::client_from;
use crate::types::Node;

pub const STREAM_AGE: Duration = Duration::from_secs(1);
/// Requests without a response on one stream. As many may wait behind them.
pub const MAX_IN_FLIGHT: usize = 16;
/// After so long, a member that lacks the stream is asked again: it may have been upgraded.
const PROBE_AGAIN: Duration = Duration::from_secs(30);

type Reply = oneshot::Sender<Result<RaftMessage, Failed>>;
type Call = (RaftMessage, Reply);

/// Dropping it ends what is in flight.
pub struct Lane {
    calls: mpsc::Sender<Call>,
    _task: AbortOnDropHandle<()>,
}

impl Lane {
    /// All that is in flight fails if the member sends no response for `patience`, and when `closed` is cancelled.
    pub fn start(pool: ChannelPool, node: Node, patience: Duration, closed: CancellationToken) -> Self {
        let (calls, queue) = mpsc::channel(MAX_IN_FLIGHT);
        let driver = Driver { pool, node, patience, queue, in_flight: VecDeque::new(), protocol: None };
        let task = tokio::spawn(async move {
            tokio::select! {
                () = driver.run() => {}
                () = closed.cancelled() => {}
            }
        });
        Self { calls, _task: AbortOnDropHandle::new(task) }
    }

    /// The request takes its place in the order now, and not when the future is polled.
    pub fn send(
        &self,
        message: RaftMessage,
    ) -> impl Future<Output = Result<RaftMessage, Failed>> + Send + use<> {
        let (reply, response) = oneshot::channel();
        let is_queued = self.calls.try_send((message, reply)).is_ok();
        async move {
            if !is_queued {
                return Err(Failed::new("the lane to this member is full or closed"));
            }
            response.await.map_err(Failed::new)?
        }
    }
}

#[derive(Clone, Copy)]
enum Protocol {
    Stream,
    Unary { until: Instant },
}

struct Driver {
    pool: ChannelPool,
    node: Node,
    patience: Duration,
    queue: mpsc::Receiver<Call>,
    /// Responses come in this order.
    in_flight: VecDeque<Reply>,
    /// None after a failure, because the member may come back as another release.
    protocol: Option<Protocol>,
}

impl Driver {
    async fn run(mut self) {
        while let Some((message, reply)) = self.queue.recv().await {
            if reply.is_closed() {
                continue;
            }
            self.in_flight.push_back(reply);
            if let Err(failed) = self.deliver(message).await {
                self.protocol = None;
                for reply in self.in_flight.drain(..) {
                    // A receiver that is gone has given up.
                    let _ = reply.send(Err(failed.clone()));
                }
            }
        }
    }

    async fn deliver(&mut self, message: RaftMessage) -> Result<(), Failed> {
        let mut client = client_from(&self.pool, &self.node.name, &self.node.address).map_err(Failed::new)?;
        let protocol = match self.protocol {
            Some(Protocol::Stream) => Protocol::Stream,
            Some(Protocol::Unary { until }) if Instant::now() < until => Protocol::Unary { until },
            _ => timeout(self.patience, probe(client.clone())).await.map_err(|_| self.silent())??,
        };
        self.protocol = Some(protocol);
        if matches!(protocol, Protocol::Stream) {
            return self.stream(client, message).await;
        }
        let response = timeout(self.patience, client.append_entries(message)).await;
        self.respond(response.map_err(|_| self.silent())?.map_err(Failed::new)?.into_inner())
    }

    /// Returns when all its requests have their responses, so the next stream cannot overtake it.
    async fn stream(&mut self, client: RaftClient<Channel>, first: RaftMessage) -> Result<(), Failed> {
        let (requests, outgoing) = mpsc::channel(MAX_IN_FLIGHT);
        requests.try_send(first).map_err(Failed::new)?;
        let mut responses = open(client, outgoing);
        let (mut aged, mut silence) = (pin!(sleep(STREAM_AGE)), pin!(sleep(self.patience)));
        let mut is_open = true;
        while is_open || !self.in_flight.is_empty() {
            tokio::select! {
                biased;
                response = responses.next() => {
                    let response = response.ok_or_else(|| Failed::new("the member ended the stream"))?;
                    self.respond(response.map_err(Failed::new)?)?;
                    silence.as_mut().reset(Instant::now() + self.patience);
                }
                () = &mut aged, if is_open => is_open = false,
                () = &mut silence, if !self.in_flight.is_empty() => return Err(self.silent()),
                call = self.queue.recv(), if is_open && self.in_flight.len() < MAX_IN_FLIGHT => {
                    let Some((message, reply)) = call else { return Ok(()) };
                    if self.in_flight.is_empty() {
                        silence.as_mut().reset(Instant::now() + self.patience);
                    }
                    self.in_flight.push_back(reply);
                    requests.try_send(message).map_err(Failed::new)?;
                }
            }
        }
        // It is read to its end, because h2 closes a connection on which many calls are cancelled.
        tokio::spawn(timeout(self.patience, responses.count()));
        Ok(())
    }

    fn respond(&mut self, response: RaftMessage) -> Result<(), Failed> {
        let reply = self.in_flight.pop_front().ok_or_else(|| Failed::new("a response without a request"))?;
        let _ = reply.send(Ok(response));
        Ok(())
    }

    fn silent(&self) -> Failed {
        Failed::new(format!("no response within {:?}", self.patience))
    }
}

/// Opens a stream without requests. A server may hold its refusal back until the requests have ended.
async fn probe(client: RaftClient<Channel>) -> Result<Protocol, Failed> {
    let (_, ended) = mpsc::channel(1);
    match open(client, ended).next().await {
        None | Some(Ok(_)) => Ok(Protocol::Stream),
        Some(Err(status)) if status.code() == Code::Unimplemented => {
            Ok(Protocol::Unary { until: Instant::now() + PROBE_AGAIN })
        }
        Some(Err(status)) => Err(Failed::new(status)),
    }
}

fn open(
    mut client: RaftClient<Channel>,
    requests: mpsc::Receiver<RaftMessage>,
) -> BoxStream<'static, Result<RaftMessage, Status>> {
    let requests = ReceiverStream::new(requests);
    let opening = async move { client.append_stream(requests).await.map(tonic::Response::into_inner) };
    stream::once(opening).try_flatten().boxed()
}
