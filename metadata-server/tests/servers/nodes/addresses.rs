//! Nodes learn the addresses of the members. A node may change its own address, but a server on a copy of its data
//! directory does not displace it.

use dfs_proto::v1;
use transport::Role;

use super::{name, node, quick};
use crate::support::{TestCluster, TestServer, eventually, registration};

/// Chunk servers and clients knew only the metadata servers in their settings, and lost the cluster when all of these were
/// replaced.
#[tokio::test(flavor = "multi_thread")]
async fn answers_to_heartbeats_and_clients_say_where_the_members_are() {
    let cluster = TestCluster::start(3).await;
    let mut n1 = cluster.servers[1].as_server(Role::ChunkServer, "n1");
    let beat = v1::HeartbeatRequest {
        node_id: "n1".into(),
        incarnation: registration("n1", "d1").incarnation,
        ..Default::default()
    };
    let mut members = n1.heartbeat(beat).await.unwrap().into_inner().members;
    let mut expected: Vec<_> = cluster.servers.iter().map(|server| server.address.clone()).collect();
    members.sort();
    expected.sort();
    assert_eq!(members, expected);

    let mut asked = tonic::Request::new(v1::WhoAmIRequest {});
    asked.metadata_mut().insert(dfs_proto::members::HEADER, "wanted".parse().unwrap());
    let answer = cluster.servers[2].admin().who_am_i(asked).await.unwrap();
    let named = answer.metadata().get(dfs_proto::members::HEADER).unwrap().to_str().unwrap();
    let mut named = dfs_proto::members::from_header(named);
    named.sort();
    assert_eq!(named, expected);
    let answer = cluster.servers[2].admin().who_am_i(v1::WhoAmIRequest {}).await.unwrap();
    assert!(answer.metadata().get(dfs_proto::members::HEADER).is_none(), "nobody has asked");
    for server in cluster.servers {
        server.stop().await;
    }
}

/// What a node says every second, from this address.
fn beat(of: &v1::RegisterNodeRequest, address: &str) -> v1::HeartbeatRequest {
    v1::HeartbeatRequest {
        node_id: of.node_id.clone(),
        incarnation: of.incarnation.clone(),
        address: address.into(),
        ..Default::default()
    }
}

/// Two servers ran on copies of one data directory. Each heartbeat of one made it register again and displaced the other,
/// for ever, and new chunks were split between them.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_node_does_not_displace_it() {
    let server = TestServer::start().await;
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let first = registration("n1", "d1");
    let copy = v1::RegisterNodeRequest { address: "copy.test:3001".into(), ..first.clone() };
    n1.register_node(first.clone()).await.unwrap();
    let refused = n1.register_node(copy.clone()).await.map(drop).unwrap_err();
    for address in [&first.address, &copy.address] {
        assert!(refused.message().contains(address.as_str()), "{refused}");
    }
    assert!(!n1.heartbeat(beat(&first, &first.address)).await.unwrap().into_inner().register_again);
    let info = node(&server, "n1").await;
    assert_eq!(info.address, first.address);
    assert!(info.waits_for.contains("copies of one data directory"), "{}", info.waits_for);
    server.stop().await;
}

/// A chunk server that was started again at another address was refused until the old address counted as silent, for five
/// seconds. A server on a copy of a data directory has to wait longer, or it would take the node's place whenever that is
/// started again.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_moved_is_taken_in_before_its_old_address_counts_as_silent() {
    const HEARTBEAT_MS: u64 = 500;
    let mut server = TestServer::start_with(|settings| {
        settings.node_heartbeat_ms = Some(HEARTBEAT_MS);
        settings.node_suspect_ms = Some(600_000);
        settings.node_down_ms = Some(700_000);
    })
    .await;
    let [moved, copy] = ["n1", "n2"].map(|name| v1::RegisterNodeRequest {
        address: "elsewhere.test:3001".into(),
        ..registration(name, name)
    });
    for name in ["n1", "n2"] {
        server.add_node(name, name).await;
    }
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let mut n2 = server.as_server(Role::ChunkServer, "n2");
    // n2 is heard before and after this, although the leader cannot reach it.
    server.fleet.unreachable.lock().unwrap().insert(name("n2"));
    n2.register_node(copy.clone()).await.map(drop).unwrap_err();
    n2.heartbeat(beat(&copy, &registration("n2", "n2").address)).await.unwrap();
    // n1 can be reached, although it is not heard. Silence is no event, so this has to wait.
    for n in 0..2 {
        server.silence(n);
    }
    server.wait_for(3 * HEARTBEAT_MS).await;
    n1.register_node(moved.clone()).await.map(drop).unwrap_err();

    server.fleet.unreachable.lock().unwrap().insert(name("n1"));
    n1.register_node(moved.clone()).await.unwrap();
    assert_eq!(node(&server, "n1").await.address, moved.address);
    n2.register_node(copy).await.map(drop).unwrap_err();
    server.stop().await;
}

/// A second server ran for two seconds on a copy of a data directory. Heartbeats had no address, so those of the first
/// server kept the node up at the second one's address, where nobody answered any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_copy_registered_registers_again() {
    let server = TestServer::start_with(quick).await;
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let first = registration("n1", "d1");
    let copy = v1::RegisterNodeRequest { address: "copy.test:3001".into(), ..first.clone() };
    let register = |request: &v1::RegisterNodeRequest| {
        let (mut client, request) = (server.as_server(Role::ChunkServer, "n1"), request.clone());
        async move { client.register_node(request).await.ok() }
    };
    n1.register_node(first.clone()).await.unwrap();
    eventually("the copy takes the place of the silent node", || register(&copy)).await;
    assert!(n1.heartbeat(beat(&first, &first.address)).await.unwrap().into_inner().register_again);
    eventually("the node has its place back", || register(&first)).await;
    assert!(!n1.heartbeat(beat(&first, &first.address)).await.unwrap().into_inner().register_again);
    assert_eq!(node(&server, "n1").await.address, first.address);
    // A chunk server of the release before does not say its address.
    assert!(!n1.heartbeat(beat(&first, "")).await.unwrap().into_inner().register_again);
    server.stop().await;
}
