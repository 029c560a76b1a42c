//! Nodes are drained and removed, also dead ones, but never with the last replica of a chunk.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use transport::Role;

use super::{node, quick, with_nodes};
use crate::support::uploads::stored_file;
use crate::support::{TestServer, code, eventually, mutation, registration};

async fn remove(server: &TestServer, name: &str) -> Result<(), tonic::Status> {
    let request = v1::RemoveNodeRequest { mutation: mutation(), node_id: name.into() };
    server.admin().remove_node(request).await.map(drop)
}

async fn drain(server: &TestServer, name: &str) -> v1::NodeInfo {
    let request = v1::DrainNodeRequest { mutation: mutation(), node_id: name.into() };
    server.admin().drain_node(request).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_drained_resumed_and_removed() {
    let server = with_nodes(4, quick).await;
    let mut files = Vec::new();
    for n in 0..3 {
        files.push(
            stored_file(&server, &format!("/data/{n}"), format!("c{n}").as_bytes(), &["n1", "n2", "n3"])
                .await,
        );
    }
    let status = remove(&server, "n2").await.unwrap_err();
    assert!(status.message().contains("node n2 still holds 3 chunks; empty it first"), "{status}");
    let status = remove(&server, "n4").await.unwrap_err();
    assert!(status.message().contains("node n4 still takes chunks; empty it first"), "{status}");
    let user = server.principal("ann", v1::Role::User).await;
    let ask = v1::DrainNodeRequest { mutation: mutation(), node_id: "n2".into() };
    assert_eq!(code(server.client_with(Some(&user)).drain_node(ask).await), ErrorCode::PermissionDenied);

    assert_eq!(drain(&server, "n2").await.state(), v1::NodeState::Draining);
    let shown = server.rest("GET", "/nodes/n2", Some(&server.admin_key), "").await;
    assert_eq!(shown.json["state"], "draining", "{}", shown.text);
    eventually("n2 holds nothing", || async { (node(&server, "n2").await.chunks == 0).then_some(()) }).await;
    for file in &files {
        let copies = file.copies(&server).await;
        assert_eq!((copies.present, copies.locations.len()), (3, 3));
        assert!(file.is_at(&server, "n4"));
        eventually("the bytes are gone", || async { (!file.is_at(&server, "n2")).then_some(()) }).await;
    }
    // Back in, and out for good.
    let resume = v1::ResumeNodeRequest { mutation: mutation(), node_id: "n2".into() };
    let resumed = server.admin().resume_node(resume).await.unwrap().into_inner();
    assert_eq!((resumed.state(), resumed.is_alive), (v1::NodeState::Up, true));
    drain(&server, "n2").await;
    let capacity = || async {
        let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
        (status.nodes.len(), status.nodes.iter().map(|node| node.capacity).sum::<u64>())
    };
    assert_eq!(capacity().await, (4, 4 << 40));
    remove(&server, "n2").await.unwrap();
    assert_eq!(code(remove(&server, "n2").await), ErrorCode::NodeNotFound);

    // Its server still runs, or is started again. It used to stay in lists and in the cluster's capacity for ever.
    let mut server = server;
    let refused = server.start_node(registration("n2", "d2"), 1 << 39).await.unwrap_err();
    assert!(refused.message().contains("node n2 was removed from the cluster"), "{refused}");
    let list = server.admin().list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner().nodes;
    assert_eq!(list.iter().map(|node| node.node_id.as_str()).collect::<Vec<_>>(), ["n1", "n3", "n4"]);
    let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.nodes.iter().map(|node| node.capacity).sum::<u64>(), 3 << 40);
    // With a new disk it may come back, if an operator allows it.
    let again = v1::RegisterNodeRequest { incarnation: vec![2; 16].into(), ..registration("n2", "d2") };
    let refused = server.start_node(again.clone(), 1 << 39).await.unwrap_err();
    assert!(refused.message().contains("`dfsctl node allow n2`"), "{refused}");
    let empty = v1::RegisterNodeRequest {
        empty_directory: Some(v1::EmptyDirectory { format: true, ..Default::default() }),
        incarnation: Default::default(),
        ..again.clone()
    };
    let mut n2 = server.as_server(Role::ChunkServer, "n2");
    assert_eq!(code(n2.register_node(empty.clone()).await.map(drop)), ErrorCode::NodeConflict);
    assert!(node(&server, "n2").await.waits_for.contains("dfsctl node allow"));
    let allow = v1::AllowNodeRequest { mutation: mutation(), node_id: "n2".into() };
    server.admin().allow_node(allow).await.unwrap();
    n2.register_node(empty).await.unwrap();
    server.start_node(again, 1 << 39).await.unwrap();
    eventually("n2 is up", || async {
        (node(&server, "n2").await.state() == v1::NodeState::Up).then_some(())
    })
    .await;
    server.stop().await;
}

/// A dead node kept its rows for ever, and could not be removed because it had some.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_removed_once_its_chunks_are_elsewhere() {
    let server = with_nodes(4, quick).await;
    let wide = stored_file(&server, "/data/wide", b"wide", &["n1", "n2", "n3"]).await;
    server.silence(1);
    eventually("n2 is down and its chunk copied", || async {
        let down = node(&server, "n2").await.state() == v1::NodeState::Down;
        (down && wide.is_at(&server, "n4")).then_some(())
    })
    .await;
    let info = node(&server, "n2").await;
    assert_eq!((info.chunks, info.chunks_only_here), (1, 0), "kept: it may come back");
    drain(&server, "n2").await;
    eventually("n2 can be removed", || async { remove(&server, "n2").await.ok() }).await;
    assert_eq!(node(&server, "n2").await.state(), v1::NodeState::Removed);
    assert_eq!(wide.copies(&server).await.present, 3);
    let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.deficits, 0);
    server.stop().await;
}

/// A dead node cannot be removed while it has the only copy of a chunk, and the answer says so.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_with_the_last_copy_stays() {
    let server = with_nodes(2, quick).await;
    let narrow = v1::CreateBucketRequest {
        mutation: mutation(),
        name: "narrow".into(),
        policy: Some(v1::Policy { target: 1, min_ack: 1, ..Default::default() }),
        ..Default::default()
    };
    server.admin().create_bucket(narrow).await.unwrap();
    let only = stored_file(&server, "/narrow/only", b"only", &["n1"]).await;
    // An operator may ask before the cluster calls the node down.
    assert_eq!(node(&server, "n1").await.chunks_only_here, 1);
    server.silence(0);
    eventually("n1 is down", || async {
        (node(&server, "n1").await.state() == v1::NodeState::Down).then_some(())
    })
    .await;
    drain(&server, "n1").await;
    let info = node(&server, "n1").await;
    assert_eq!((info.chunks, info.chunks_only_here), (1, 1));
    let refused = remove(&server, "n1").await.unwrap_err();
    let expected = "node n1 still holds 1 chunks, 1 of them with no other copy; start n1";
    assert!(refused.message().contains(expected), "{refused}");
    let resume = v1::ResumeNodeRequest { mutation: mutation(), node_id: "n1".into() };
    assert_eq!(code(server.admin().resume_node(resume).await), ErrorCode::NodeConflict);
    assert_eq!(only.copies(&server).await.locations.len(), 1);
    server.stop().await;
}
