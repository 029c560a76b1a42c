//! Failing disks are drained without an operator: one at a time, and only if their chunks fit elsewhere.

use std::sync::Arc;

use crate::support::uploads::{Stored, data_on, stored_file};
use crate::support::{TestServer, eventually, registration};
use dfs_proto::v1;
use dfs_types::NodeId;
use tokio::sync::Barrier;
use transport::Role;

const PERIOD_MS: u64 = 50;

/// A file on n1, n2 and n3.
async fn cluster(nodes: &[&str], period_ms: u64) -> (TestServer, Stored) {
    let mut server = TestServer::start_with(|settings| settings.auto_drain_ms = Some(period_ms)).await;
    data_on(&mut server, nodes).await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    (server, file)
}

fn make_read_only(server: &TestServer, name: &str) {
    let node = NodeId::new(name).unwrap();
    server.fleet.read_only.lock().unwrap().insert(node.clone());
    server.fleet.disk_states.lock().unwrap().insert(node, v1::DiskState::ReadOnly);
}

async fn draining(server: &TestServer) -> Vec<String> {
    let nodes = server.admin().list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner().nodes;
    nodes
        .into_iter()
        .filter(|node| node.state() == v1::NodeState::Draining)
        .map(|node| node.node_id)
        .collect()
}

async fn until_only_on(server: &TestServer, file: &Stored, nodes: [&str; 3]) {
    eventually("the copies have moved", || async {
        let locations = file.copies(server).await.locations;
        locations.iter().map(|at| at.node_id.as_str()).eq(nodes).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_disk_is_drained_once_its_chunks_fit_elsewhere() {
    let (mut server, file) = cluster(&["n1", "n2", "n3"], PERIOD_MS).await;
    make_read_only(&server, "n1");
    server.wait_for(20 * PERIOD_MS).await;
    assert_eq!(draining(&server).await, [""; 0]);
    server.add_node("n4", "n4").await;
    until_only_on(&server, &file, ["n2", "n3", "n4"]).await;
    assert_eq!(draining(&server).await, ["n1"]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_failing_disks_are_drained_one_after_the_other() {
    let (server, file) = cluster(&["n1", "n2", "n3", "n4", "n5"], PERIOD_MS).await;
    let held = Arc::new(Barrier::new(2));
    *server.fleet.copies_together.lock().unwrap() = Some(held.clone());
    make_read_only(&server, "n1");
    make_read_only(&server, "n2");
    eventually("a drain", || async { draining(&server).await.pop() }).await;
    server.wait_for(20 * PERIOD_MS).await;
    assert_eq!(draining(&server).await.len(), 1);
    *server.fleet.copies_together.lock().unwrap() = None;
    // The first copy may not have reached the barrier on a slow machine.
    let release = tokio::spawn(async move { held.wait().await });
    until_only_on(&server, &file, ["n3", "n4", "n5"]).await;
    release.abort();
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_keeps_damaging_chunks_is_drained() {
    let (server, file) = cluster(&["n1", "n2", "n3", "n4"], 4 * PERIOD_MS).await;
    let mut reports = 0u64;
    eventually("a drain", || {
        reports += 1;
        let chunk_id = blake3::hash(&reports.to_be_bytes()).as_bytes().to_vec().into();
        let beat = v1::HeartbeatRequest {
            node_id: "n1".into(),
            incarnation: registration("n1", "n1").incarnation,
            free: 1 << 39,
            faults: vec![v1::ChunkFault { realm_id: file.realm.to_vec().into(), chunk_id, corrupt: true }],
            ..Default::default()
        };
        async {
            server.as_server(Role::ChunkServer, "n1").heartbeat(beat).await.unwrap();
            draining(&server).await.pop()
        }
    })
    .await;
    until_only_on(&server, &file, ["n2", "n3", "n4"]).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_period_of_zero_turns_it_off() {
    let (server, _) = cluster(&["n1", "n2", "n3", "n4"], 0).await;
    make_read_only(&server, "n1");
    server.wait_for(20 * PERIOD_MS).await;
    assert_eq!(draining(&server).await, [""; 0]);
    server.stop().await;
}
