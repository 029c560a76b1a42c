//! Connections to the other servers of the cluster. Calls share them, and the certificate shows that the right server
//! answers.

use std::sync::Arc;
use std::time::Duration;

use dfs_proto::put::AskingNodes;
use dfs_proto::status::{ERROR_TRAILER, from_status};
use dfs_proto::transfers::TransferLog;
use dfs_proto::v1::NodeAddress;
use dfs_proto::v1::chunk_data_client::ChunkDataClient;
use dfs_proto::v1::cluster_client::ClusterClient;
use dfs_types::limits::{DATA_MESSAGE_BYTES, MAX_ADDRESS_BYTES};
use dfs_types::{DfsError, ErrorCode, NodeId};
use futures::FutureExt as _;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Response, Status};
use transport::{CallLoad, ChannelPool, Dialer, Expect, MultiplexedChannel, PoolLimits, Role, Silence};

/// A message of data with room for its envelope.
const MAX_DATA_MESSAGE: usize = DATA_MESSAGE_BYTES + 64 * 1024;

/// Few, so that a heartbeat stays small enough for a path on which large packets vanish.
const OBSERVED_PER_HEARTBEAT: usize = 8;

#[derive(Clone)]
pub struct Peers {
    to_nodes: ChannelPool,
    to_metadata: ChannelPool,
    silence: Silence,
    asking_nodes: Arc<AskingNodes>,
    transfers: TransferLog,
}

/// A chunk server that a client or the leader named: its address, and the id that its certificate must show.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerNode {
    pub id: NodeId,
    pub address: String,
}

impl PeerNode {
    pub fn parse(node: Option<&NodeAddress>) -> Result<Self, DfsError> {
        let node = node.ok_or_else(|| DfsError::new(ErrorCode::InvalidArgument, "a node is missing"))?;
        if node.address.len() > MAX_ADDRESS_BYTES {
            return Err(DfsError::new(
                ErrorCode::InvalidArgument,
                format!(
                    "an address has {} bytes, at most {MAX_ADDRESS_BYTES} are allowed",
                    node.address.len()
                ),
            ));
        }
        Ok(Self { id: node.node_id.parse()?, address: node.address.clone() })
    }

    pub fn named(&self) -> NodeAddress {
        NodeAddress { node_id: self.id.as_str().to_owned(), address: self.address.clone() }
    }
}

impl Peers {
    pub fn new(dialer: Dialer, limits: PoolLimits) -> Self {
        Self {
            to_nodes: ChannelPool::with_limits(dialer.clone(), limits),
            silence: Silence::new(dialer.clone()),
            to_metadata: ChannelPool::new(dialer),
            asking_nodes: Arc::default(),
            transfers: TransferLog::new(OBSERVED_PER_HEARTBEAT),
        }
    }

    /// What this node has observed of others since its last heartbeat.
    pub fn transfers(&self) -> &TransferLog {
        &self.transfers
    }

    /// A connection that closes when the channel is dropped.
    pub fn unshared_channel(&self, node: &PeerNode) -> Result<Channel, DfsError> {
        Ok(self.to_metadata.dialer().channel(&node.address, expect_node(node))?)
    }

    /// For one call. `is_small` is that of [`MultiplexedChannel::for_call`].
    pub fn channel(
        &self,
        node: &PeerNode,
        is_small: bool,
    ) -> Result<(MultiplexedChannel, CallLoad), DfsError> {
        let (channel, load) = self.to_nodes.least_busy(&node.address, &expect_node(node), is_small)?;
        Ok((channel.for_call(is_small), load))
    }

    pub fn chunk_data(&self, node: &PeerNode) -> Result<(ChunkDataClient<Channel>, CallLoad), DfsError> {
        let (channel, load) = self.channel(node, false)?;
        Ok((ChunkDataClient::new(channel.channel()).max_decoding_message_size(MAX_DATA_MESSAGE), load))
    }

    pub fn asking_nodes(&self) -> Arc<AskingNodes> {
        Arc::clone(&self.asking_nodes)
    }

    /// Drops the shared connections to a node that took a call and never answered, so that the next call makes a new one.
    pub fn discard(&self, node: &PeerNode) {
        self.to_nodes.discard(&node.address, &expect_node(node));
        self.asking_nodes.forget(node.id.as_str());
    }

    /// Returns when a node for which we have waited since `start` says nothing any more.
    pub async fn silent(&self, node: &PeerNode, start: Instant) {
        self.silence.of(&node.address, &expect_node(node), || start.elapsed()).await;
    }

    /// Any metadata server: `address` is from this node's own settings.
    pub fn cluster(&self, address: &str) -> Result<ClusterClient<Channel>, DfsError> {
        Ok(ClusterClient::new(self.to_metadata.get(address, &Expect::any(Role::MetadataServer))?))
    }

    /// Awaits the answer to a call to the metadata server at `address`.
    ///
    /// # Errors
    /// The server's own error, or `unauthenticated` if it takes no call because it refuses this node's certificate.
    pub async fn answer<T>(
        &self,
        address: &str,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, DfsError> {
        let status = match call.await {
            Ok(answer) => return Ok(answer.into_inner()),
            Err(status) => status,
        };
        if status.metadata().get_bin(ERROR_TRAILER).is_none() {
            let dialer = self.to_metadata.dialer();
            if let Some(reason) = dialer.refusal(address, &Expect::any(Role::MetadataServer)).await {
                return Err(DfsError::new(
                    ErrorCode::Unauthenticated,
                    format!(
                        "the metadata servers refuse this server's certificate ({reason}): make a new one with \
                         `dfsctl pki issue --renew`, copy it to this server, and send it SIGHUP"
                    ),
                ));
            }
        }
        Err(from_status(&status))
    }

    pub fn discard_cluster(&self, address: &str) {
        self.to_metadata.discard(address, &Expect::any(Role::MetadataServer));
    }
}

fn expect_node(node: &PeerNode) -> Expect {
    Expect::server(Role::ChunkServer, node.id.clone())
}

/// Awaits `call` for at most `limit` from now; `what` names it in the error. Not an `async fn`, whose future would hold `call`
/// twice.
///
/// # Errors
/// `timeout` when the time is over, else the call's.
pub fn within<T>(
    limit: Duration,
    what: &'static str,
    call: impl Future<Output = Result<T, DfsError>>,
) -> impl Future<Output = Result<T, DfsError>> {
    tokio::time::timeout(limit, call).map(move |ended| {
        ended.unwrap_or_else(|_| {
            Err(DfsError::new(
                ErrorCode::Timeout,
                format!("{what} did not finish within {} ms", limit.as_millis()),
            ))
        })
    })
}
