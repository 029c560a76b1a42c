//! openraft's calls to other members. AppendEntries is in `append.rs`.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::AppendResult;
use tonic::Request;

use super::append::{Appender, Follower};
use super::peers::Peers;
use crate::members::divergence::HashStatus;
use crate::members::hand_off::Order;
use crate::members::rollback_guard::{Acknowledged, AcknowledgedByOthers};
use crate::storage::snapshot::SnapshotHandle;
use crate::transfer::sender::{SnapshotSender, Stores};
use crate::types::{
    AppendRequest, LogId, Node, Snapshot, SnapshotResponse, TypeConfig, Vote, VoteRequest, VoteResponse,
    decode, encode,
};

/// Time between two attempts to reach a peer.
const BACKOFF: Duration = Duration::from_millis(200);

/// A request for a vote, with what the candidate remembers of the voter, and the vote of the leader that
/// asked it to take over.
pub struct AskVote {
    pub remembered: Option<Acknowledged>,
    pub handed_by: Option<Vote>,
    pub request: VoteRequest,
}

/// A peer that cannot be used now.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failed(pub String);

impl Failed {
    pub fn new(why: impl ToString) -> Self {
        Self(why.to_string())
    }
}

/// A call to the raft id `target`.
fn message(target: u64, payload: Vec<u8>, deadline: Duration) -> Request<v1::RaftMessage> {
    let target_raft_id = target.to_be_bytes().to_vec().into();
    let mut request =
        Request::new(v1::RaftMessage { target_raft_id, payload: payload.into(), ..Default::default() });
    request.set_timeout(deadline);
    request
}

type CallError = RPCError<TypeConfig>;
type AppendResults<'a> = BoxStream<'a, Result<AppendResult<TypeConfig>, CallError>>;

fn unreachable(error: Failed) -> CallError {
    RPCError::Unreachable(Unreachable::new(&error))
}

#[derive(Clone)]
pub struct Network {
    pub peers: Peers,
    pub hash_status: HashStatus,
    pub order: Order,
    pub others: Arc<AcknowledgedByOthers>,
    pub stores: Stores,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &Node) -> Client {
        let (peers, peer) = (self.peers.clone(), self.peers.peer(target));
        let snapshots = SnapshotSender::new(self.stores.clone(), peers.clone(), target, node.clone());
        let follower = Follower { peers, peer, target, node: node.clone() };
        Client {
            appender: Appender::new(follower.clone()),
            follower,
            is_for_heartbeats: false,
            hash_status: self.hash_status.clone(),
            order: self.order.clone(),
            others: Arc::clone(&self.others),
            snapshots,
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Client {
        Client { is_for_heartbeats: true, ..self.new_client(target, node).await }
    }
}

/// Calls to one raft id.
pub struct Client {
    appender: Appender,
    follower: Follower,
    is_for_heartbeats: bool,
    hash_status: HashStatus,
    order: Order,
    others: Arc<AcknowledgedByOthers>,
    snapshots: SnapshotSender,
}

impl Client {
    async fn ask_vote(&self, request: VoteRequest, deadline: Duration) -> Result<VoteResponse, Failed> {
        let Follower { peers, peer, target, node } = &self.follower;
        peer.usable()?;
        let handed_by = self.order.for_request(&request);
        let ask = AskVote { remembered: self.others.of(*target), handed_by, request };
        let message = message(*target, encode(&ask), deadline);
        let mut client = peers.client(&node.name, &node.address).map_err(Failed::new)?;
        // The deadline of gRPC does not cover connecting, and openraft does not end the call.
        let answer = tokio::time::timeout(deadline, client.vote(message)).await.map_err(Failed::new)?;
        decode(&answer.map_err(Failed::new)?.into_inner().payload).map_err(Failed::new)
    }

    async fn send_snapshot(&mut self, vote: Vote, upto: Option<LogId>) -> Result<Vote, Failed> {
        self.follower.peer.usable()?;
        self.hash_status.ensure_undisputed().map_err(Failed::new)?;
        let upto = upto.ok_or_else(|| Failed::new("the snapshot is empty"))?;
        self.snapshots.attempt(&mut self.appender, vote, upto).await
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotHandle;

    /// Only heartbeats come this way.
    async fn append_entries(
        &mut self,
        request: AppendRequest,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        self.follower.heartbeat(request).await.map_err(unreachable)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, CallError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        if self.is_for_heartbeats {
            return stream_append_sequential::<TypeConfig, Self, S>(self, requests, option);
        }
        let results = self.appender.pipeline(requests.boxed()).map_err(unreachable).boxed();
        Box::pin(std::future::ready(Ok(results)))
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> Result<VoteResponse, CallError> {
        self.ask_vote(request, option.hard_ttl()).await.map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse, StreamingError<TypeConfig>> {
        let sent = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot.meta.last_log_id) => sent,
        };
        sent.map(SnapshotResponse::new).map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}
