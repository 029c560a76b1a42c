//! What operators hear about coded chunks: which depend on a node, why coding stands still, and what a failed split leaves.

use std::sync::atomic::Ordering;

use dfs_proto::v1;
use dfs_types::{ErrorCode, NodeId};

use crate::support::uploads::{bucket, data_on, stored_file};
use crate::support::{TestServer, code, eventually, mutation};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
static CONTENT: [u8; 2 << 20] = [7; 2 << 20];

async fn start() -> TestServer {
    TestServer::start_with(|settings| {
        settings.node_heartbeat_ms = Some(50);
        settings.node_suspect_ms = Some(3_000);
        settings.node_down_ms = Some(4_000);
    })
    .await
}

async fn set_code(server: &TestServer, name: &str, code: &str) -> Result<v1::Bucket, tonic::Status> {
    let policy = Some(v1::Policy::coded(code.parse().unwrap()));
    let set = v1::SetBucketRequest { mutation: mutation(), name: name.into(), policy, ..Default::default() };
    server.admin().set_bucket(set).await.map(tonic::Response::into_inner)
}

async fn status(server: &TestServer) -> v1::ClusterStatusResponse {
    server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner()
}

async fn node(server: &TestServer, name: &str) -> v1::NodeInfo {
    server
        .admin()
        .get_node(v1::GetNodeRequest { node_id: name.into(), only_here_after: None })
        .await
        .unwrap()
        .into_inner()
}

async fn take_down(server: &TestServer, place: usize) {
    server.silence(place);
    eventually("the node is down", || async {
        (node(server, NODES[place]).await.state() == v1::NodeState::Down).then_some(())
    })
    .await;
}

/// Until the conversion has ended: the stripe is there before the replicas go.
async fn until_coded(server: &TestServer) {
    eventually("a stripe", || async { (status(server).await.coded_chunks == 1).then_some(()) }).await;
    eventually("no replica", || async { (waiting_in(server, "data").await.0 == Some(0)).then_some(()) })
        .await;
}

async fn until_obstacle(server: &TestServer, code: &str) -> v1::CodingObstacle {
    eventually(code, || async {
        status(server).await.coding_obstacles.into_iter().find(|one| one.code == code)
    })
    .await
}

async fn waiting_in(server: &TestServer, bucket: &str) -> (Option<u64>, usize) {
    let request = v1::CheckCopiesRequest { buckets: vec![bucket.into()], ..Default::default() };
    let part = server.admin().check_copies(request).await.unwrap().into_inner();
    (part.chunks_to_recode, part.coding_obstacles.len())
}

/// Every shard was counted as having no other copy, and the refusal advised deleting the files.
#[tokio::test(flavor = "multi_thread")]
async fn a_shard_is_only_here_if_the_other_nodes_cannot_give_its_chunk() {
    let mut server = start().await;
    let admin = data_on(&mut server, &NODES).await;
    stored_file(&server, "/data/f", &CONTENT, &NODES).await;
    set_code(&server, "data", "2+1").await.unwrap();
    until_coded(&server).await;
    let refusal = || async {
        let remove = v1::RemoveNodeRequest { mutation: mutation(), node_id: "n1".into() };
        admin.clone().remove_node(remove).await.unwrap_err().message().to_owned()
    };
    take_down(&server, 0).await;
    let info = node(&server, "n1").await;
    assert_eq!((info.chunks, info.chunks_only_here), (1, 0));
    assert!(!refusal().await.contains("no other copy"));
    assert_eq!(node(&server, "n2").await.chunks_only_here, 1, "the stripe has no shard to spare");

    admin
        .clone()
        .drain_node(v1::DrainNodeRequest { mutation: mutation(), node_id: "n2".into() })
        .await
        .unwrap();
    assert_eq!(node(&server, "n1").await.chunks_only_here, 0, "a node that drains can be read");
    take_down(&server, 2).await;
    let refused = refusal().await;
    assert!(refused.contains("1 of them with no other copy") && !refused.contains("delete"), "{refused}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_machine_stops_coding_with_a_reason_and_only_its_bucket_waits() {
    let mut server = start().await;
    let mut admin = server.admin();
    for name in NODES {
        server.add_node(name, "first").await;
    }
    for name in ["data", "other"] {
        bucket(&mut admin, name).await;
    }
    assert_eq!(set_code(&server, "data", "2+1").await.unwrap().coding_obstacles, []);
    server.add_node("n4", "second").await;
    let obstacle = until_obstacle(&server, "too_few_nodes").await;
    assert!(obstacle.message.contains("in the 2 domains"), "{obstacle:?}");
    let shown = admin.get_bucket(v1::GetBucketRequest { name: "data".into() }).await.unwrap().into_inner();
    assert_eq!(shown.coding_obstacles, [obstacle]);

    stored_file(&server, "/data/f", &CONTENT, &["n1", "n4"]).await;
    stored_file(&server, "/other/f", &CONTENT[1..], &["n1", "n2", "n4"]).await;
    assert_eq!(
        (waiting_in(&server, "data").await, waiting_in(&server, "other").await),
        ((Some(1), 1), (Some(0), 0))
    );
    server.add_node("n5", "third").await;
    until_coded(&server).await;
    eventually("no obstacle", || async { status(&server).await.coding_obstacles.is_empty().then_some(()) })
        .await;
    assert_eq!(waiting_in(&server, "data").await, (Some(0), 0));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_down_is_named_as_the_reason() {
    let mut server = start().await;
    data_on(&mut server, &NODES).await;
    take_down(&server, 1).await;
    let warnings = set_code(&server, "data", "2+1").await.unwrap().estimate.unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("n2 is down")), "{warnings:?}");
    assert!(until_obstacle(&server, "nodes_unavailable").await.message.contains("n2 is down"));
    server.stop().await;
}

/// The code would save space in the end, so it was accepted. But no shard could be written.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_cluster_refuses_a_code_for_stored_files() {
    let mut server = start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    bucket(&mut admin, "empty").await;
    stored_file(&server, "/data/f", &CONTENT, &NODES).await;
    server.silence(2);
    server.fleet.disk_states.lock().unwrap().insert(NodeId::new("n3").unwrap(), v1::DiskState::Full);
    server.add_node_with_room("n3", "n3", 1_000).await;
    eventually("n3 is full", || async { (node(&server, "n3").await.free == Some(1_000)).then_some(()) })
        .await;
    let refused = set_code(&server, "data", "2+1").await.unwrap_err();
    assert!(refused.message().contains("n3 is full"), "{refused}");
    assert_eq!(code(Err::<(), _>(refused)), ErrorCode::NoSpace);
    assert_eq!(set_code(&server, "empty", "2+1").await.unwrap().coding_obstacles[0].code, "no_space");
    server.stop().await;
}

/// They stayed until the epoch floor had passed them, for a day.
#[tokio::test(flavor = "multi_thread")]
async fn the_shards_of_a_failed_split_are_deleted_and_the_failure_is_shown() {
    let mut server = start().await;
    data_on(&mut server, &NODES).await;
    let file = stored_file(&server, "/data/f", &CONTENT, &NODES).await;
    server.fleet.encoders_lie.store(true, Ordering::Relaxed);
    set_code(&server, "data", "2+1").await.unwrap();
    assert!(until_obstacle(&server, "conversion_fails").await.message.contains("different shards"));
    assert!(NODES.iter().filter(|node| file.is_at(&server, node)).count() >= 2);
    server.fleet.encoders_lie.store(false, Ordering::Relaxed);
    until_coded(&server).await;
    eventually("one shard on each node, and nothing else", || async {
        let nodes = server.fleet.nodes.lock().unwrap();
        NODES.iter().all(|name| nodes[&NodeId::new(*name).unwrap()].chunks.len() == 1).then_some(())
    })
    .await;
    assert_eq!(file.copies(&server).await.present, 2);
    server.stop().await;
}

async fn set_default(server: &TestServer, code: Option<&str>) -> Result<Vec<String>, tonic::Status> {
    let policy = code.map(|code| v1::Policy::coded(code.parse().unwrap()));
    let set = v1::SetDefaultRedundancyRequest { mutation: mutation(), policy };
    server.admin().set_default_redundancy(set).await.map(|done| done.into_inner().warnings)
}

async fn unnamed_bucket(server: &TestServer, name: &str) -> v1::Bucket {
    let request = v1::CreateBucketRequest { mutation: mutation(), name: name.into(), ..Default::default() };
    server.admin().create_bucket(request).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_default_code_is_checked_when_it_is_set_and_never_refuses_a_bucket() {
    let mut server = start().await;
    assert!(set_default(&server, Some("2+1")).await.unwrap()[0].contains("not checked"));
    for name in NODES {
        server.add_node(name, "first").await;
    }
    let coded = unnamed_bucket(&server, "coded").await;
    assert_eq!((coded.policy.unwrap().erasure(), coded.default_policy), ("2+1".parse().ok(), false));

    let refused = set_default(&server, Some("4+2")).await.unwrap_err();
    assert_eq!(refused.message(), set_code(&server, "coded", "4+2").await.unwrap_err().message());
    let shown = status(&server).await;
    assert_eq!((shown.default_redundancy, shown.default_redundancy_chosen), (coded.policy, true));

    server.add_node("n4", "second").await;
    let waiting = unnamed_bucket(&server, "waiting").await;
    assert_eq!((waiting.policy, waiting.coding_obstacles[0].code.as_str()), (coded.policy, "too_few_nodes"));

    set_default(&server, None).await.unwrap();
    let copied = unnamed_bucket(&server, "copied").await.policy.unwrap();
    assert_eq!((copied.erasure(), copied.target), (None, 3));
    assert!(!status(&server).await.default_redundancy_chosen);
    server.stop().await;
}
