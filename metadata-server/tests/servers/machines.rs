//! A maintenance holds repair and automatic drains, and nodes on one device are one disk.

use dfs_proto::v1;
use dfs_types::NodeId;

use crate::support::uploads::{bucket, data_on, stored_file};
use crate::support::{TestServer, eventually, mutation, registration};

const HOUR_MS: u64 = 3_600_000;
const FIRST_THREE: [&str; 3] = ["n1", "n2", "n3"];

async fn five_nodes() -> TestServer {
    let mut server = TestServer::start_with(|settings| {
        settings.node_heartbeat_ms = Some(50);
        settings.node_suspect_ms = Some(4_000);
        settings.node_down_ms = Some(8_000);
        settings.repair_delay_ms = Some(100);
        settings.auto_drain_ms = Some(50);
    })
    .await;
    data_on(&mut server, &["n1", "n2", "n3", "n4", "n5"]).await;
    server
}

async fn maintain(server: &TestServer, nodes: &[&str], lifetime_ms: u64) {
    let node_ids = nodes.iter().map(ToString::to_string).collect();
    let request = v1::SetMaintenanceRequest {
        mutation: mutation(),
        name: "a".into(),
        node_ids,
        lifetime_ms,
        ..Default::default()
    };
    server.admin().set_maintenance(request).await.unwrap();
}

async fn status(server: &TestServer) -> v1::ClusterStatusResponse {
    server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_maintenance_holds_repair_but_not_of_a_last_copy() {
    let server = five_nodes().await;
    let held = stored_file(&server, "/data/held", b"held", &["n1", "n3", "n4"]).await;
    let last = stored_file(&server, "/data/last", b"last", &FIRST_THREE).await;
    maintain(&server, &["n1", "n2"], HOUR_MS).await;
    server.silence(0);
    server.silence(1);
    eventually("the last copy is copied", || async {
        (last.is_at(&server, "n4") || last.is_at(&server, "n5")).then_some(())
    })
    .await;
    server.wait_for(1_000).await;
    assert!(!held.is_at(&server, "n5"));
    assert!(status(&server).await.nodes[0].maintenance_until_unix_ms > 0);
    maintain(&server, &["n1", "n2"], 1).await;
    eventually("repair after the end", || async { held.is_at(&server, "n5").then_some(()) }).await;
    assert_eq!(status(&server).await.nodes[0].maintenance_until_unix_ms, 0);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_in_maintenance_is_not_drained() {
    let server = five_nodes().await;
    stored_file(&server, "/data/a", b"content", &FIRST_THREE).await;
    maintain(&server, &["n1"], HOUR_MS).await;
    server.fleet.disk_states.lock().unwrap().insert(NodeId::new("n1").unwrap(), v1::DiskState::ReadOnly);
    let drains = || async { status(&server).await.nodes[0].state() == v1::NodeState::Draining };
    server.wait_for(1_000).await;
    assert!(!drains().await);
    maintain(&server, &["n1"], 0).await;
    eventually("the drain", || async { drains().await.then_some(()) }).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_without_another_copy_are_counted_behind_a_cursor() {
    let mut server = TestServer::start().await;
    server.add_node("n1", "a").await;
    let policy = Some(v1::Policy { target: 1, min_ack: 1, ..Default::default() });
    let narrow =
        v1::CreateBucketRequest { mutation: mutation(), name: "narrow".into(), policy, ..Default::default() };
    server.admin().create_bucket(narrow).await.unwrap();
    stored_file(&server, "/narrow/only", b"only", &["n1"]).await;
    for (after, count) in
        [(vec![], Some(1)), (vec![0; 48], Some(1)), (vec![0xff; 48], Some(0)), (vec![1], None)]
    {
        let request = v1::GetNodeRequest { node_id: "n1".into(), only_here_after: Some(after.into()) };
        let page = server.admin().get_node(request).await.ok().map(tonic::Response::into_inner);
        assert!(page.iter().all(|page| page.only_here_next.as_ref().is_some_and(|next| next.is_empty())));
        assert_eq!(page.map(|page| page.chunks_only_here), count);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_on_one_device_survive_no_disk() {
    let mut server = TestServer::start().await;
    bucket(&mut server.admin(), "data").await;
    for name in FIRST_THREE {
        let register = v1::RegisterNodeRequest { device: "sda".into(), ..registration(name, name) };
        server.start_node(register, 1 << 39).await.unwrap();
    }
    stored_file(&server, "/data/a", b"content", &FIRST_THREE).await;
    let may_fail = eventually("all three count", || async {
        status(&server).await.fault_tolerance.filter(|may| may.nodes == Some(2))
    });
    assert_eq!(may_fail.await.disks, 0);
    server.stop().await;
}
