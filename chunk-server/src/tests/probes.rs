//! What a node observes of its peers, and who may probe it.

use dfs_proto::transfers::PROBE_BYTES;
use dfs_proto::v1::chunk_peer_client::ChunkPeerClient;
use dfs_proto::v1::{EchoMessage, TransferKind};
use transport::{Dialer, Role};

use super::cluster::TestCluster;
use crate::peers::{PeerNode, Peers};
use crate::probes::probe;

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_is_recorded_and_only_chunk_servers_get_an_echo() {
    let cluster = TestCluster::start().await;
    let node = cluster.node("n1").await;
    let peers = Peers::new(Dialer::new(cluster.tls(Role::ChunkServer, "n2")), cluster.sizing.connections());
    probe(peers.clone(), PeerNode::parse(Some(&node.named())).unwrap()).await;
    let observed = peers.transfers().take();
    assert_eq!(observed.len(), 1);
    assert_eq!((observed[0].kind(), observed[0].node.clone()), (TransferKind::Probe, Some(node.named())));

    let echo = |tls, bytes: usize| {
        let mut client = ChunkPeerClient::new(cluster.channel(tls, &node));
        let message = EchoMessage { payload: vec![7; bytes].into() };
        async move { client.echo(message).await.ok().map(|echoed| echoed.into_inner().payload.len()) }
    };
    assert_eq!(echo(cluster.tls(Role::ChunkServer, "n2"), PROBE_BYTES).await, Some(PROBE_BYTES));
    assert_eq!(echo(cluster.tls(Role::ChunkServer, "n2"), 2 * PROBE_BYTES).await, None);
    assert_eq!(echo(cluster.tls(Role::Gateway, "g1"), 1).await, None);
    assert_eq!(echo(cluster.client_tls(), 1).await, None);
}
