//! What `dfsctl machine restart` gets with the certificate of a server.

use dfs_proto::v1;
use dfs_proto::v1::restarts_client::RestartsClient;
use tonic::Code;
use transport::Role;

use crate::support::{TestServer, eventually, registration};

#[tokio::test(flavor = "multi_thread")]
async fn any_server_gets_the_status_and_one_at_a_time_the_lease() {
    let mut server = TestServer::start().await;
    server.start_node(registration("n1", "a"), 1 << 39).await.unwrap();
    let as_server = |role, name: &str| RestartsClient::new(server.channel(server.tls(role, name)));
    let (mut node, mut gateway) = (as_server(Role::ChunkServer, "n1"), as_server(Role::Gateway, "g1"));
    let lease = |holder, release| v1::SetRestartLeaseRequest { holder, release };

    let status = eventually("the status", || async {
        node.clone().get_restart_status(v1::GetRestartStatusRequest {}).await.ok()?.into_inner().status
    })
    .await;
    assert_eq!(status.members[0].version, env!("CARGO_PKG_VERSION"));
    assert_eq!(status.nodes[0].node_id, "n1");

    assert_eq!(node.set_restart_lease(lease(1, false)).await.unwrap().get_ref().held_by, "");
    let refused = gateway.set_restart_lease(lease(2, false)).await.unwrap();
    assert_eq!(refused.get_ref().held_by, "chunk-server/n1");
    node.set_restart_lease(lease(1, true)).await.unwrap();
    assert_eq!(gateway.set_restart_lease(lease(2, false)).await.unwrap().get_ref().held_by, "");

    let mut anonymous = RestartsClient::new(server.channel(server.anonymous()));
    assert_eq!(anonymous.set_restart_lease(lease(3, false)).await.unwrap_err().code(), Code::Unauthenticated);
    server.stop().await;
}
