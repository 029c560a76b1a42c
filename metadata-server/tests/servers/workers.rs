//! Listing, pausing and resuming background workers.

use std::collections::BTreeSet;
use std::sync::Arc;

use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_server::workers::{CHUNK_SERVER, LEADER, MEMBER};
use serde_json::json;
use tokio::sync::Barrier;
use transport::Role;

use crate::support::uploads::{data_on, file_of_many_chunks, stored_file};
use crate::support::{TestCluster, TestServer, code, eventually, mutation, registration};

async fn set(server: &TestServer, name: &str, node: &str, paused: bool) -> Result<(), DfsError> {
    let request =
        v1::SetWorkerRequest { mutation: mutation(), name: name.into(), node_id: node.into(), paused };
    server.admin().set_worker(request).await.map(drop).map_err(|status| from_status(&status))
}

async fn list(server: &TestServer, of: &str, name: &str) -> Result<v1::ListWorkersResponse, tonic::Status> {
    let request = v1::ListWorkersRequest { server: of.into(), name: name.into() };
    server.admin().list_workers(request).await.map(tonic::Response::into_inner)
}

/// The leader's worker of this name, once it is in this state.
async fn until_state(server: &TestServer, name: &str, state: &str) -> v1::WorkerInfo {
    eventually(&format!("{name} is {state}"), || async {
        let servers = list(server, "", name).await.ok()?.servers;
        servers.into_iter().flat_map(|server| server.workers).find(|worker| worker.state == state)
    })
    .await
}

fn names(server: &v1::ServerWorkers) -> BTreeSet<&str> {
    server.workers.iter().map(|worker| worker.name.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_repair_lists_the_copy_under_way_and_begins_no_other() {
    let mut server = TestServer::start().await;
    data_on(&mut server, &["n1", "n2", "n3"]).await;
    let held = Arc::new(Barrier::new(2));
    *server.fleet.copies_together.lock().unwrap() = Some(held.clone());
    let first = stored_file(&server, "/data/first", b"first", &["n1", "n2"]).await;
    // A copy that waits at the barrier has a third reference to it.
    eventually("a copy is under way", || async { (Arc::strong_count(&held) > 2).then_some(()) }).await;
    set(&server, "repair", "", true).await.unwrap();
    until_state(&server, "repair", "pausing").await;
    held.wait().await;
    *server.fleet.copies_together.lock().unwrap() = None;
    let paused = until_state(&server, "repair", "paused").await;
    assert_eq!(first.copies(&server).await.locations.len(), 3);

    let second = stored_file(&server, "/data/second", b"second", &["n1", "n2"]).await;
    server.wait_for(500).await;
    assert!(!second.is_at(&server, "n3"));
    assert_eq!(until_state(&server, "repair", "paused").await.runs, paused.runs);
    set(&server, "repair", "", false).await.unwrap();
    eventually("the third copy", || async { second.is_at(&server, "n3").then_some(()) }).await;
    server.stop().await;
}

/// The pass over all chunks goes on during the pause, and has more than one page.
#[tokio::test(flavor = "multi_thread")]
async fn every_surplus_copy_waits_for_a_paused_trim_and_then_goes() {
    const CHUNKS: usize = 1_100;
    let nodes = ["n1", "n2", "n3", "n4"];
    let mut server = TestServer::start_with(|settings| {
        (settings.inventory_interval_ms, settings.challenge_interval_ms) = (Some(500), Some(0));
    })
    .await;
    data_on(&mut server, &nodes).await;
    set(&server, "trim", "", true).await.unwrap();
    until_state(&server, "trim", "paused").await;
    file_of_many_chunks(&server, "/data/many", CHUNKS, &nodes).await;
    let copies = || server.fleet.nodes.lock().unwrap().values().map(|node| node.chunks.len()).sum::<usize>();
    server.wait_for(1_000).await;
    assert_eq!(copies(), 4 * CHUNKS);
    set(&server, "trim", "", false).await.unwrap();
    eventually("three copies of each", || async { (copies() == 3 * CHUNKS).then_some(()) }).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_is_listed_and_the_next_leader_keeps_a_pause() {
    let mut cluster = TestCluster::start(3).await;
    let of_members: BTreeSet<&str> = MEMBER.essential.iter().copied().collect();
    let of_leader: BTreeSet<&str> =
        [LEADER.pausable, LEADER.essential, MEMBER.essential].concat().into_iter().collect();
    let servers = eventually("the workers of all members", || async {
        let servers = list(&cluster.servers[0], "", "").await.ok()?.servers;
        (servers.iter().all(|server| server.status == "ok") && names(&servers[0]).contains("tick"))
            .then_some(servers)
    })
    .await;
    let found: Vec<_> = servers.iter().map(|server| (server.role.as_str(), names(server))).collect();
    assert_eq!(found, [("leader", of_leader), ("follower", of_members.clone()), ("follower", of_members)]);

    set(&cluster.servers[0], "trash", "", true).await.unwrap();
    let leader = list(&cluster.servers[0], "", "trash").await.unwrap().servers.remove(0).server;
    let place = leader.strip_prefix('m').unwrap().parse::<usize>().unwrap() - 1;
    cluster.servers.remove(place).stop().await;
    let left = &cluster.servers[0];
    assert_eq!(until_state(left, "trash", "paused").await.runs, 0, "the new leader never ran it");
    let gone = list(left, &leader, "").await.unwrap().servers;
    assert_eq!((gone.len(), gone[0].status.as_str(), gone[0].workers.len()), (1, "unreachable", 0));
    set(left, "trash", "", false).await.unwrap();
    assert!(until_state(left, "trash", "waiting").await.runs > 0);
    for server in cluster.servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_servers_get_their_pauses_and_those_without_a_report_do_not_fail_the_list() {
    let mut server = TestServer::start().await;
    data_on(&mut server, &["n1", "n2", "n3"]).await;
    let scrub = v1::WorkerInfo { name: "scrub".into(), state: "waiting".into(), ..Default::default() };
    server
        .fleet
        .workers
        .lock()
        .unwrap()
        .insert(NodeId::new("n1").unwrap(), v1::WorkerReport { workers: vec![scrub], ..Default::default() });
    server.fleet.unreachable.lock().unwrap().insert(NodeId::new("n3").unwrap());
    set(&server, "scrub", "n1", true).await.unwrap();
    set(&server, "compaction", "", true).await.unwrap();

    let servers = eventually("the report of each node", || async {
        let servers = list(&server, "", "scrub").await.unwrap().servers;
        servers.iter().map(|node| &node.status).eq(["ok", "unsupported", "unreachable"]).then_some(servers)
    })
    .await;
    assert_eq!((servers[0].workers[0].state.as_str(), servers[0].workers[0].pausable), ("pausing", true));
    for (node, paused) in [("n1", &["scrub", "compaction"][..]), ("n2", &["compaction"][..])] {
        let incarnation = registration(node, node).incarnation;
        let beat = v1::HeartbeatRequest { node_id: node.into(), incarnation, ..Default::default() };
        let response = server.as_server(Role::ChunkServer, node).heartbeat(beat).await.unwrap().into_inner();
        assert_eq!(response.paused_workers, paused);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_paused_is_refused_with_the_reason() {
    let mut server = TestServer::start().await;
    server.add_node("n1", "n1").await;
    for (name, node, refusal, says) in [
        ("tick", "", ErrorCode::FailedPrecondition, "depends on it"),
        ("audit-sync", "", ErrorCode::FailedPrecondition, "depends on it"),
        ("heartbeat", "n1", ErrorCode::FailedPrecondition, "depends on it"),
        ("repiar", "", ErrorCode::NotFound, "recode, repair"),
        ("", "", ErrorCode::InvalidArgument, "name a worker"),
        ("repair", "m1", ErrorCode::InvalidArgument, "name no server"),
        ("scrub", "n9", ErrorCode::NodeNotFound, "n9"),
    ] {
        let error = set(&server, name, node, true).await.unwrap_err();
        assert!(error.code == refusal && error.message.contains(says), "{name} on {node}: {error:?}");
    }
    assert_eq!(code(list(&server, "n9", "").await), ErrorCode::NodeNotFound);
    assert_eq!(code(list(&server, "", "repiar").await), ErrorCode::NotFound);
    assert_eq!(list(&server, "", "").await.unwrap().paused, []);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalancing_has_one_pause_under_both_commands() {
    let server = TestServer::start().await;
    let balance =
        async || server.admin().get_balance(v1::GetBalanceRequest::default()).await.unwrap().into_inner();
    set(&server, "rebalance", "", true).await.unwrap();
    assert_eq!(balance().await.state(), v1::BalanceState::Paused);
    until_state(&server, "rebalance", "paused").await;
    for paused in [false, true] {
        let request = v1::SetBalanceRequest { mutation: mutation(), paused: Some(paused), start_now: false };
        server.admin().set_balance(request).await.unwrap();
        until_state(&server, "rebalance", if paused { "paused" } else { "waiting" }).await;
    }
    set(&server, "rebalance", "", false).await.unwrap();
    assert_ne!(balance().await.state(), v1::BalanceState::Paused);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_over_rest_is_in_the_status_and_in_the_audit_log() {
    let server = TestServer::start().await;
    let key = Some(server.admin_key.as_str());
    let put = server.rest("PUT", "/cluster/workers/lifecycle", key, r#"{"paused":true}"#).await;
    assert_eq!(put.status, 200, "{}", put.text);
    until_state(&server, "lifecycle", "paused").await;
    let listed = server.rest("GET", "/cluster/workers?server=m1&name=lifecycle", key, "").await.json;
    assert_eq!(listed["paused"], json!([{"name": "lifecycle", "node_id": null}]));
    assert_eq!(listed["servers"][0]["workers"][0]["state"], "paused", "{listed}");
    let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.paused_workers, [v1::WorkerPause { name: "lifecycle".into(), node_id: String::new() }]);
    let changes = server.admin().read_audit(v1::ReadAuditRequest::default()).await.unwrap().into_inner();
    let mut asked = changes.entries.into_iter().filter_map(|entry| entry.record?.asked);
    let details = asked.find(|asked| asked.operation == "SetWorker").unwrap().details;
    assert!(details.contains("lifecycle") && details.contains("paused"), "{details}");
    server.stop().await;
}

#[test]
fn the_manual_names_every_worker() {
    let manual = include_str!("../../../docs/operations/workers.md");
    let (pausable, essential) = manual.split_once("## Workers that cannot be paused").unwrap();
    for set in [LEADER, MEMBER, CHUNK_SERVER] {
        for (names, part) in [(set.pausable, pausable), (set.essential, essential)] {
            let missing: Vec<_> = names.iter().filter(|name| !part.contains(&format!("`{name}`"))).collect();
            assert!(missing.is_empty(), "{missing:?}");
        }
    }
}
