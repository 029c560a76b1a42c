//! Data directories of chunk servers that are missing for a while or for good: a disk that is not mounted, one that is
//! mounted again, one that is lost.

use crate::support::uploads::{begin, data_on, plan, seal_chunk, stored_file};
use crate::support::{self, TestServer, eventually, mutation, registration};
use dfs_proto::v1;
use metadata_server::config::Settings;
use transport::Role;

const FREE: u64 = 1 << 39;

fn quick(settings: &mut Settings) {
    settings.node_heartbeat_ms = Some(50);
    settings.node_suspect_ms = Some(1_500);
    settings.node_down_ms = Some(2_500);
    settings.repair_delay_ms = Some(100);
    settings.inventory_interval_ms = Some(50);
}

/// The registration of a node with its second, empty disk.
fn second_disk(name: &str) -> v1::RegisterNodeRequest {
    let first = registration(name, name);
    let incarnation = first.incarnation.iter().rev().copied().collect();
    v1::RegisterNodeRequest { incarnation, ..first }
}

async fn with_disks(nodes: &[&str]) -> TestServer {
    let mut server = TestServer::start_with(quick).await;
    data_on(&mut server, nodes).await;
    server
}

async fn node(server: &TestServer, name: &str) -> v1::NodeInfo {
    let request = v1::GetNodeRequest { node_id: name.into(), only_here_after: None };
    server.admin().get_node(request).await.unwrap().into_inner()
}

/// A node started once without its disk, on the empty mount point, and then with the disk again. When the disk
/// registered the second time, the node got a new secret. The metadata service went on with the old one, and refused
/// every receipt ("the MAC is wrong") until it was restarted.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_mounted_again_serves_again() {
    let mut server = TestServer::start_with(quick).await;
    let mut admin = data_on(&mut server, &["n1", "n2", "n3"]).await;
    // Grants for n1 are made: its first secret has been used.
    let upload = begin(&mut admin, "/data/before").await;
    let chunk = seal_chunk(&mut admin, &upload, b"before").await;
    plan(&mut admin, &upload, &chunk).await.unwrap();

    server.silence(0);
    server.start_node(second_disk("n1"), FREE).await.unwrap();
    server.silence(3);
    // Refused until the leader has cleared away what was known of the disk.
    eventually("the disk has its place back", || async {
        server.as_server(Role::ChunkServer, "n1").register_node(registration("n1", "n1")).await.ok()
    })
    .await;
    server.start_node(registration("n1", "n1"), FREE).await.unwrap();

    let file = stored_file(&server, "/data/after", b"after", &["n1", "n2", "n3"]).await;
    assert_eq!(file.copies(&server).await.present, 3);
    server.stop().await;
}

/// Every node was started once without its disk. Each empty mount point took the place of a disk, and no chunk had a
/// copy any more. Now a disk with chunks keeps its place, also when it is down, until an operator gives it up.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_takes_no_place_without_an_operators_word() {
    let mut server = with_disks(&["n1", "n2", "n3"]).await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    let down = |name: &'static str| {
        let server = &server;
        async move { (node(server, name).await.state() == v1::NodeState::Down).then_some(()) }
    };
    for n in 0..3 {
        server.silence(n);
    }
    for name in ["n1", "n2", "n3"] {
        eventually("the node is down", || down(name)).await;
    }
    let replace = || v1::ReplaceNodeRequest { mutation: mutation(), node_id: "n1".into() };
    let early = server.admin().replace_node(replace()).await.unwrap_err();
    assert!(early.message().contains("no server waits to take the place of node n1"), "{early}");
    for name in ["n1", "n2", "n3"] {
        let refused = server.start_node(second_disk(name), FREE).await.unwrap_err();
        assert!(refused.message().contains(&format!("dfsctl node replace {name}")), "{refused}");
        assert!(node(&server, name).await.waits_for.contains("1 chunks on another data directory"));
    }
    // n2 and n3 get their disks back, and have what they had. That of n1 is lost.
    for name in ["n2", "n3"] {
        server.start_node(registration(name, name), FREE).await.unwrap();
        assert_eq!(node(&server, name).await.waits_for, "");
    }
    eventually("two copies are there", || async { (file.copies(&server).await.present == 2).then_some(()) })
        .await;
    server.start_node(second_disk("n1"), FREE).await.unwrap_err();
    server.admin().replace_node(replace()).await.unwrap();
    server.start_node(second_disk("n1"), FREE).await.unwrap();
    eventually("three copies again", || async {
        (file.copies(&server).await.present == 3 && file.is_at(&server, "n1")).then_some(())
    })
    .await;
    server.stop().await;
}

/// The answers to a server whose data directory is empty, so that it has no incarnation yet.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_data_directory_is_formatted_for_a_new_node_only() {
    let server = with_disks(&["n1", "n2", "n3", "n4"]).await;
    stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    let ask = |name: &'static str, format: Option<bool>| {
        let mut client = server.as_server(Role::ChunkServer, name);
        let request = v1::RegisterNodeRequest {
            node_id: name.into(),
            address: format!("{name}.test:3001"),
            empty_directory: Some(v1::EmptyDirectory {
                format: format == Some(true),
                by_default: format.is_none(),
                ..Default::default()
            }),
            ..Default::default()
        };
        async move { client.register_node(request).await.map(drop).map_err(|status| status.message().to_owned()) }
    };
    for format in [None, Some(false), Some(true)] {
        assert!(ask("n1", format).await.unwrap_err().contains("dfsctl node replace n1"));
    }
    for name in ["n4", "n5"] {
        assert!(ask(name, Some(false)).await.unwrap_err().contains("--format-empty"));
    }
    let list = server.admin().list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner().nodes;
    let waiting: Vec<_> = list.iter().filter(|node| !node.waits_for.is_empty()).collect();
    assert_eq!(waiting.iter().map(|node| node.node_id.as_str()).collect::<Vec<_>>(), ["n1", "n4", "n5"]);
    for name in ["n4", "n5"] {
        ask(name, Some(true)).await.unwrap();
        ask(name, None).await.unwrap();
    }
    server.stop().await;
}

/// Metadata servers that all start without their disks make the cluster a second time, under the same id. It knew none
/// of the chunks that the nodes have, took the nodes in, and would have collected the chunks as orphans.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_chunks_does_not_join_a_cluster_that_was_made_again() {
    let server = TestServer::start().await;
    let mut client = server.as_server(Role::ChunkServer, "n1");
    let cluster_id = support::CLUSTER.to_vec().into();
    let request = v1::RegisterNodeRequest { cluster_id, ..registration("n1", "n1") };
    let joined = client.register_node(request.clone()).await.unwrap().into_inner();
    assert!(joined.founding_id.is_empty(), "a cluster without buckets may still be restored from a backup");
    let bucket = v1::CreateBucketRequest {
        mutation: support::mutation(),
        name: "photos".into(),
        ..Default::default()
    };
    server.admin().create_bucket(bucket).await.unwrap();
    // The node need not register again to hear it.
    let (node_id, incarnation) = (request.node_id.clone(), request.incarnation.clone());
    let beat = v1::HeartbeatRequest { node_id, incarnation, ..Default::default() };
    let told = client.heartbeat(beat).await.unwrap().into_inner();
    let joined = client.register_node(request.clone()).await.unwrap().into_inner();
    assert!(!joined.founding_id.is_empty() && told.founding_id == joined.founding_id);
    let again = v1::RegisterNodeRequest { founding_id: joined.founding_id, ..request.clone() };
    client.register_node(again).await.unwrap();
    let other = v1::RegisterNodeRequest { founding_id: vec![2; 16].into(), ..request };
    let refused = client.register_node(other).await.map(drop).unwrap_err();
    assert!(refused.message().contains("an earlier cluster of the same id"), "{refused}");
    server.stop().await;
}

/// In such a cluster users made buckets and stored small files, which need no chunk server. All of that was gone when the disks
/// of the metadata servers were mounted.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_was_made_again_takes_no_data() {
    let mut server = TestServer::start().await;
    // The id of a founding begins with its time.
    let older =
        |name| v1::RegisterNodeRequest { founding_id: vec![0; 16].into(), ..registration(name, name) };
    for name in ["n1", "n2"] {
        server.as_server(Role::ChunkServer, name).register_node(older(name)).await.map(drop).unwrap_err();
    }
    let create = |name: &str| v1::CreateBucketRequest {
        mutation: mutation(),
        name: name.into(),
        ..Default::default()
    };
    for new in ["n3", "n4"] {
        let refused = server.admin().create_bucket(create("photos")).await.map(drop).unwrap_err();
        assert!(refused.message().contains("(n1, n2)"), "{refused}");
        server.add_node(new, new).await;
    }
    // Now it has as many chunk servers of its own.
    server.admin().create_bucket(create("photos")).await.unwrap();
    // From now on it is in use, and somebody who adds the disks of an old cluster does not stop it.
    for name in ["n1", "n2", "n5"] {
        server.as_server(Role::ChunkServer, name).register_node(older(name)).await.map(drop).unwrap_err();
    }
    server.admin().create_bucket(create("music")).await.unwrap();
    server.stop().await;
}
