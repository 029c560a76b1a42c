//! Probes between chunk servers. The leader names a peer in a heartbeat's response, this node times an echo from it, and the
//! next heartbeat reports that. So a node has a health score also while it gets no chunks.

use std::time::Duration;

use bytes::Bytes;
use dfs_proto::status::from_status;
use dfs_proto::transfers::PROBE_BYTES;
use dfs_proto::v1::chunk_peer_client::ChunkPeerClient;
use dfs_proto::v1::chunk_peer_server::{ChunkPeer, ChunkPeerServer};
use dfs_proto::v1::{EchoMessage, TransferKind};
use dfs_types::DfsError;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::peers::{PeerNode, Peers, within};

/// Shorter than the interval of probes, so that one ends before the next begins.
const PROBE_DEADLINE: Duration = Duration::from_secs(4);
const MAX_ECHO_MESSAGE: usize = PROBE_BYTES + 16;

/// Times one echo from `node`, and records it.
pub(crate) async fn probe(peers: Peers, node: PeerNode) {
    let began = Instant::now();
    let (bytes, waited) = match within(PROBE_DEADLINE, "the probe", timed_echo(&peers, &node)).await {
        Ok(took) => (2 * PROBE_BYTES as u64, took),
        Err(error) => {
            tracing::debug!(node = %node.id, code = %error.code, error = %error.message, "a probe failed");
            (0, began.elapsed())
        }
    };
    peers.transfers().record(TransferKind::Probe, node.named(), bytes, waited);
}

/// On a connection of its own, so that it waits behind no chunk, and leaves no connection to each node of a large cluster.
async fn timed_echo(peers: &Peers, node: &PeerNode) -> Result<Duration, DfsError> {
    let mut client =
        ChunkPeerClient::new(peers.unshared_channel(node)?).max_decoding_message_size(MAX_ECHO_MESSAGE);
    // The handshake is not timed.
    client.echo(EchoMessage::default()).await.map_err(|status| from_status(&status))?;
    let (message, began) = (EchoMessage { payload: Bytes::from(vec![0; PROBE_BYTES]) }, Instant::now());
    client.echo(message).await.map_err(|status| from_status(&status))?;
    Ok(began.elapsed())
}

/// The service that answers probes. The router admits only chunk servers to it.
pub(crate) struct EchoService;

impl EchoService {
    pub(crate) fn server() -> ChunkPeerServer<Self> {
        ChunkPeerServer::new(Self).max_decoding_message_size(MAX_ECHO_MESSAGE)
    }
}

#[tonic::async_trait]
impl ChunkPeer for EchoService {
    async fn echo(&self, request: Request<EchoMessage>) -> Result<Response<EchoMessage>, Status> {
        Ok(Response::new(request.into_inner()))
    }
}
