//! What the console's dashboard asks for: the last day, machines, and why repair stands still.

use dfs_proto::v1;
use dfs_types::{ErrorCode, NodeId};

use crate::support::uploads::{bucket, data_on, stored_file};
use crate::support::{TestCluster, TestServer, code, eventually};

async fn samples(server: &TestServer) -> Option<Vec<v1::HistorySample>> {
    Some(server.admin().get_history(v1::GetHistoryRequest::default()).await.ok()?.into_inner().samples)
}

async fn gateway_requests(server: &TestServer) -> u64 {
    let samples = eventually("the history", || samples(server)).await;
    samples.into_iter().filter_map(|sample| sample.gateways).map(|traffic| traffic.requests).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_capacity_are_sampled() {
    let mut server = TestServer::start().await;
    server.fleet.disk_states.lock().unwrap().insert(NodeId::new("n1").unwrap(), v1::DiskState::Ok);
    server.add_node("n1", "a").await;
    samples(&server).await.unwrap();
    bucket(&mut server.admin(), "photos").await;
    let missing = v1::GetBucketRequest { name: "missing".into() };
    assert_eq!(code(server.admin().get_bucket(missing).await), ErrorCode::BucketNotFound);
    eventually("both calls and the disk", || async {
        let all = samples(&server).await?;
        assert!(all.iter().all(|sample| sample.gateways.is_none()), "no gateway has reported");
        let calls = all.iter().filter_map(|sample| sample.metadata.as_ref());
        let sum = calls.fold(v1::Traffic::default(), |sum, calls| sum.plus(calls));
        let has_disk = all.last()?.capacity?.capacity == 1 << 40;
        (has_disk && sum.requests >= 2 && sum.client_errors == 1).then_some(())
    })
    .await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_outlives_a_restart_of_each_member() {
    let mut cluster = TestCluster::start(3).await;
    assert_eq!(gateway_requests(&cluster.servers[0]).await, 0);
    let status = cluster.servers[0].admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap();
    let leader_name = status.into_inner().leader;
    let traffic = Some(v1::Traffic { requests: 5, ..Default::default() });
    let traffic = Some(Box::new(v1::TrafficTotals { run: 7, uptime_ms: 1, traffic }));
    let heartbeat = Some(v1::GatewayHeartbeat { traffic, ..Default::default() });
    cluster.servers[0].wait_for(100).await;
    for server in &cluster.servers {
        server.admit(v1::AdmitRequest { heartbeat: heartbeat.clone(), ..Default::default() }).await;
    }
    assert_eq!(gateway_requests(&cluster.servers[0]).await, 5, "a repeated heartbeat counts once");

    let (mut leader, mut followers) = (None, Vec::new());
    for (server, name) in std::mem::take(&mut cluster.servers).into_iter().zip(["m1", "m2", "m3"]) {
        if name == leader_name {
            leader = Some(server);
        } else {
            followers.push(cluster.start_again(name, server.stop_for_now().await).await);
        }
    }
    eventually("two rounds of each member", || async {
        let request = v1::ListWorkersRequest { server: String::new(), name: "history".into() };
        let servers = followers[0].admin().list_workers(request).await.ok()?.into_inner().servers;
        let sampled = servers.iter().flat_map(|server| &server.workers).filter(|worker| worker.runs >= 2);
        (sampled.count() == 3).then_some(())
    })
    .await;
    leader.unwrap().stop().await;
    assert_eq!(gateway_requests(&followers[0]).await, 5);
    for server in followers {
        server.stop().await;
    }
}

/// The console showed a number of chunks to repair that stood still, and no reason.
#[tokio::test(flavor = "multi_thread")]
async fn repair_without_a_target_says_so() {
    let mut server = TestServer::start().await;
    data_on(&mut server, &["n1", "n2"]).await;
    stored_file(&server, "/data/file", b"content", &["n1", "n2"]).await;
    eventually("the reason", || async {
        let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.ok()?.into_inner();
        status.health?.repair.into_iter().find(|reason| reason.code == "repair_no_target")
    })
    .await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_has_its_disks_and_says_why_it_must_not_stop() {
    let mut server = TestServer::start().await;
    data_on(&mut server, &["b-disk1", "b-disk2"]).await;
    let ask = |stopping: &str| v1::ListMachinesRequest { stopping: stopping.into() };
    let listed = server.admin().list_machines(ask("b")).await.unwrap().into_inner();
    let machine = listed.machines.iter().find(|machine| machine.name == "b").unwrap();
    assert_eq!(machine.node_ids, ["b-disk1", "b-disk2"]);
    assert!(listed.stop_obstacles.iter().any(|one| one.code == "stop_blocks_writes"), "{listed:?}");
    assert_eq!(code(server.admin().list_machines(ask("c")).await), ErrorCode::NotFound);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_picker_has_each_operation_of_the_audit_log_once() {
    let server = TestServer::start().await;
    bucket(&mut server.admin(), "photos").await;
    let request = v1::ListAuditOperationsRequest {};
    let names = server.admin().list_audit_operations(request).await.unwrap().into_inner().operations;
    assert!(names.windows(2).all(|pair| pair[0] < pair[1]), "{names:?}");
    assert!(["CreateBucket", "Login"].iter().all(|name| names.iter().any(|listed| listed == name)));
    server.stop().await;
}
