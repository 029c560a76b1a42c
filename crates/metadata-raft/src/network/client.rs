//! openraft's calls to other members. AppendEntries is in `append.rs`.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use dfs_proto::v1;
use openraft::error::{
    Fatal, InstallSnapshotError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{InstallSnapshotRequest, InstallSnapshotResponse};
use openraft::{OptionalSend, Snapshot};
use tonic::Request;

use super::append::{Appender, Follower};
use super::peers::{Peer, Peers};
use crate::members::divergence::HashStatus;
use crate::members::hand_off::{Leaving, Order};
use crate::members::rollback_guard::{Acknowledged, AcknowledgedByOthers};
use crate::transfer::sender::{SnapshotSender, Stores};
use crate::types::{
    AppendRequest, AppendResponse, Node, SnapshotResponse, TypeConfig, Vote, VoteRequest, VoteResponse,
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
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failed(pub String);

impl Failed {
    pub fn new(why: impl ToString) -> Self {
        Self(why.to_string())
    }
}

/// A call to the raft id `target`.
pub fn message(target: u64, payload: Vec<u8>, deadline: Duration) -> Request<v1::RaftMessage> {
    let target_raft_id = target.to_be_bytes().to_vec().into();
    let mut request =
        Request::new(v1::RaftMessage { target_raft_id, payload: payload.into(), ..Default::default() });
    request.set_timeout(deadline);
    request
}

type CallError = RPCError<u64, Node, RaftError<u64>>;

fn unreachable(error: Failed) -> CallError {
    RPCError::Unreachable(Unreachable::new(&error))
}

#[derive(Clone)]
pub struct Network {
    pub peers: Peers,
    pub hash_status: HashStatus,
    pub order: Order,
    pub leaving: Leaving,
    pub others: Arc<AcknowledgedByOthers>,
    pub stores: Stores,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &Node) -> Client {
        let (peers, others) = (self.peers.clone(), Arc::clone(&self.others));
        let snapshots = SnapshotSender::new(self.stores.clone(), peers.clone(), target, node.clone());
        let (peer, order) = (self.peers.peer(target), self.order.clone());
        let follower = Follower { peers: peers.clone(), peer: Arc::clone(&peer), target, node: node.clone() };
        let appender = Appender::new(follower, self.leaving.clone());
        let hash_status = self.hash_status.clone();
        Client { appender, peers, hash_status, order, others, snapshots, peer, target, node: node.clone() }
    }
}

/// Calls to one raft id.
pub struct Client {
    appender: Appender,
    peers: Peers,
    hash_status: HashStatus,
    order: Order,
    others: Arc<AcknowledgedByOthers>,
    snapshots: SnapshotSender,
    peer: Arc<Peer>,
    target: u64,
    node: Node,
}

impl Client {
    fn usable(&self) -> Result<(), Failed> {
        match self.peer.is_quarantined() {
            true => Err(Failed::new("quarantined: it lost entries it had acknowledged")),
            false => Ok(()),
        }
    }

    async fn append(&mut self, request: AppendRequest, deadline: Duration) -> Result<AppendResponse, Failed> {
        self.usable()?;
        self.appender.append(request, deadline).await
    }

    async fn ask_vote(&self, request: VoteRequest, deadline: Duration) -> Result<VoteResponse, Failed> {
        self.usable()?;
        let handed_by = self.order.for_request(&request);
        let ask = AskVote { remembered: self.others.of(self.target), handed_by, request };
        let message = message(self.target, encode(&ask), deadline);
        let mut client = self.peers.client(&self.node.name, &self.node.address).map_err(Failed::new)?;
        let answer = client.vote(message).await.map_err(Failed::new)?.into_inner();
        decode(&answer.payload).map_err(Failed::new)
    }
}

impl RaftNetwork<TypeConfig> for Client {
    async fn append_entries(
        &mut self,
        request: AppendRequest,
        option: RPCOption,
    ) -> Result<AppendResponse, CallError> {
        self.append(request, option.hard_ttl()).await.map_err(unreachable)
    }

    /// openraft's own transfer in pieces. It is not used here, see `full_snapshot`.
    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RPCError<u64, Node, RaftError<u64, InstallSnapshotError>>> {
        Err(RPCError::Unreachable(Unreachable::new(&Failed::new("snapshots go as files"))))
    }

    async fn vote(&mut self, request: VoteRequest, option: RPCOption) -> Result<VoteResponse, CallError> {
        self.ask_vote(request, option.hard_ttl()).await.map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse, StreamingError<TypeConfig, Fatal<u64>>> {
        let upto = snapshot.meta.last_log_id;
        let mut sender = self.snapshots.clone();
        let attempt = async {
            self.usable()?;
            self.hash_status.ensure_undisputed().map_err(Failed::new)?;
            sender.attempt(&mut *self, vote, upto.ok_or_else(|| Failed::new("the snapshot is empty"))?).await
        };
        let sent = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = attempt => sent,
        };
        self.snapshots = sender;
        sent.map(SnapshotResponse::new).map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}
