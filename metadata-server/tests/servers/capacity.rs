//! What operators and clients learn about the space on chunk servers, and about how many of them may fail.

use crate::support::uploads::{begin, bucket, data_on, file_of_many_chunks, plan, seal_chunk, stored_file};
use crate::support::{TestServer, eventually, registration};
use dfs_proto::status::from_status;
use dfs_proto::v1::{self, DiskState};
use dfs_types::{DfsError, ErrorCode, NodeId};

async fn status(server: &TestServer) -> v1::ClusterStatusResponse {
    server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner()
}

async fn until_disks_are(server: &TestServer, states: &[DiskState]) {
    eventually("the disks' states", || async {
        let nodes = status(server).await.nodes;
        nodes.iter().map(v1::NodeInfo::disk_state).eq(states.iter().copied()).then_some(())
    })
    .await;
}

async fn refused_put(server: &TestServer) -> DfsError {
    let mut admin = server.admin();
    let upload = begin(&mut admin, "/data/more").await;
    let chunk = seal_chunk(&mut admin, &upload, b"more").await;
    from_status(&plan(&mut admin, &upload, &chunk).await.expect_err("refused"))
}

/// The put got `not_enough_nodes`, and all nodes were listed as `up` and nearly empty.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_into_a_full_cluster_names_the_full_nodes() {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    for (name, free) in [("n1", 0), ("n2", 10), ("n3", 1 << 30)] {
        server.add_node_with_room(name, name, free).await;
    }
    until_disks_are(&server, &[DiskState::Full, DiskState::Full, DiskState::Ok]).await;
    let refused = refused_put(&server).await;
    assert_eq!(refused.code, ErrorCode::NoSpace, "{refused}");
    assert!(refused.message.contains("(full: n1, n2)"), "{refused}");
    let steps = refused.advice().steps;
    assert!(steps.iter().any(|step| step.action == "add_disk"), "{refused}");
    let fewer = steps.iter().find(|step| step.action == "lower_copies").expect("the other choice");
    assert_eq!((fewer.targets[0].as_str(), fewer.condition.as_str()), ("2", "fewer_copies_suffice"));
    let status = server.rest("GET", "/cluster", Some(server.admin_key.as_str()), String::new()).await.json;
    assert_eq!(status["storable"]["bytes"], 0);
    assert_eq!(status["default_redundancy"]["target"], 3);
    let listed = server.rest("GET", "/nodes", Some(server.admin_key.as_str()), String::new()).await.json;
    assert_eq!(listed["nodes"][1]["state"], "up");
    assert_eq!(listed["nodes"][1]["disk_state"], "full");
    assert_eq!(listed["nodes"][1]["free"], 10);
    server.stop().await;
}

/// The chunk went to two disks of one machine, and the commit failed with `chunks_missing`.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_is_refused_if_only_one_of_two_machines_has_space() {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    for (name, domain, free) in [("n1", "a", 1 << 30), ("n2", "a", 1 << 30), ("n3", "b", 10)] {
        server.add_node_with_room(name, domain, free).await;
    }
    until_disks_are(&server, &[DiskState::Ok, DiskState::Ok, DiskState::Full]).await;
    let refused = refused_put(&server).await;
    assert_eq!(refused.code, ErrorCode::NoSpace, "{refused}");
    assert!(refused.message.contains("in 2 failure domains and finds it in 1 (full: n3)"), "{refused}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_disk_is_not_called_full() {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    server.fleet.disk_states.lock().unwrap().insert(NodeId::new("n1").unwrap(), DiskState::ReadOnly);
    server.add_node_with_room("n1", "n1", 0).await;
    server.add_node("n2", "n2").await;
    until_disks_are(&server, &[DiskState::ReadOnly, DiskState::Ok]).await;
    assert_eq!(refused_put(&server).await.code, ErrorCode::NotEnoughNodes);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_counts_what_retention_keeps() {
    let mut server = TestServer::start().await;
    let nodes = ["n1", "n2", "n3"];
    data_on(&mut server, &nodes).await;
    stored_file(&server, "/data/a", b"first", &nodes).await;
    assert_eq!(status(&server).await.kept_bytes, Some(0));
    stored_file(&server, "/data/a", b"the second", &nodes).await;
    assert_eq!(status(&server).await.kept_bytes, Some(5));
    server.stop().await;
}

async fn may_fail(server: &TestServer) -> Option<[u32; 3]> {
    status(server).await.fault_tolerance.map(|may| [may.disks, may.machines, may.zones])
}

/// Each node has a domain of its own, and yet n1 and n2 are on one machine.
async fn on_three_machines() -> TestServer {
    let mut server = TestServer::start_with(|settings| {
        settings.node_heartbeat_ms = Some(50);
        settings.node_suspect_ms = Some(1_500);
    })
    .await;
    bucket(&mut server.admin(), "data").await;
    for (name, machine) in [("n1", "a"), ("n2", "a"), ("n3", "b"), ("n4", "c")] {
        let register = v1::RegisterNodeRequest { machine: machine.into(), ..registration(name, name) };
        server.start_node(register, 1 << 39).await.unwrap();
    }
    server
}

async fn until_may_fail(server: &TestServer, expected: [u32; 3]) {
    eventually(&format!("{expected:?} may fail"), || async {
        (may_fail(server).await? == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_may_fail_follows_the_worst_chunk_and_the_live_nodes() {
    let server = on_three_machines().await;
    assert_eq!(may_fail(&server).await, None);
    stored_file(&server, "/data/a", b"spread", &["n1", "n3", "n4"]).await;
    until_may_fail(&server, [2, 2, 0]).await;
    stored_file(&server, "/data/b", b"crowded", &["n1", "n2", "n3"]).await;
    until_may_fail(&server, [2, 1, 0]).await;
    server.silence(2);
    until_may_fail(&server, [1, 0, 0]).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_chunks_than_one_page_are_counted_in_the_background() {
    let server = on_three_machines().await;
    let chunks = metadata_core::query::TOLERANCE_PAGE + 1;
    file_of_many_chunks(&server, "/data/many", chunks, &["n1", "n3", "n4"]).await;
    until_may_fail(&server, [2, 2, 0]).await;
    stored_file(&server, "/data/b", b"crowded", &["n1", "n2", "n3"]).await;
    until_may_fail(&server, [2, 1, 0]).await;
    server.stop().await;
}
