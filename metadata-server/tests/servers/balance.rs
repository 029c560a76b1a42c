//! Rebalancing over fake nodes: the operator's controls, what it yields to, and what a failure leaves behind.

use std::collections::BTreeMap;
use std::sync::Arc;

use chunk_format::seal::sealed_length;
use dfs_proto::v1::{self, BalanceState};
use dfs_types::{ErrorCode, NodeId};
use metadata_server::config::Settings;
use tokio::sync::Barrier;

use crate::support::uploads::{bucket, file_of_many_chunks, stored_file};
use crate::support::{TestServer, code, eventually, mutation, registration};

const CHUNKS: usize = 40;
const OLD: [&str; 3] = ["n1", "n2", "n3"];

fn name(text: &str) -> NodeId {
    NodeId::new(text).unwrap()
}

/// A node that the chunks of [`filled`] fill to half.
async fn add(server: &mut TestServer, node: &str, domain: &str) {
    let capacity = 80 * sealed_length(1);
    server
        .start_node(v1::RegisterNodeRequest { capacity, ..registration(node, domain) }, 1 << 30)
        .await
        .unwrap();
}

async fn filled(domains: [&str; 3], change: impl FnOnce(&mut Settings)) -> TestServer {
    let mut server = TestServer::start_with(change).await;
    for (node, domain) in OLD.into_iter().zip(domains) {
        add(&mut server, node, domain).await;
    }
    bucket(&mut server.admin(), "data").await;
    file_of_many_chunks(&server, "/data/a", CHUNKS, &OLD).await;
    server
}

async fn set(server: &TestServer, paused: Option<bool>, start_now: bool) -> Result<(), tonic::Status> {
    server
        .admin()
        .set_balance(v1::SetBalanceRequest { mutation: mutation(), paused, start_now })
        .await
        .map(drop)
}

async fn report_with(server: &TestServer, wanted: impl Fn(&v1::BalanceReport) -> bool) -> v1::BalanceReport {
    eventually("the report", || async {
        let report = server.admin().get_balance(v1::GetBalanceRequest::default()).await.unwrap().into_inner();
        wanted(&report).then_some(report)
    })
    .await
}

async fn until_on_disks(server: &TestServer, counts: &[usize]) {
    eventually("the chunks on each disk", || async {
        let nodes = server.fleet.nodes.lock().unwrap();
        nodes.values().map(|node| node.chunks.len()).eq(counts.iter().copied()).then_some(())
    })
    .await;
}

fn copies_made(server: &TestServer) -> usize {
    server.fleet.copies.lock().unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_is_filled_after_the_delay_unless_rebalancing_is_paused() {
    let mut server = filled(OLD, |settings| settings.rebalance_delay_ms = Some(50)).await;
    set(&server, Some(true), false).await.unwrap();
    add(&mut server, "n4", "n4").await;
    assert_eq!(code(set(&server, None, true).await), ErrorCode::FailedPrecondition);
    assert_eq!(code(set(&server, Some(true), true).await), ErrorCode::InvalidArgument);
    server.wait_for(500).await;
    let paused = report_with(&server, |report| report.state() == BalanceState::Paused).await;
    assert_eq!((paused.bytes_to_move, copies_made(&server)), (30 * sealed_length(1), 0));

    set(&server, Some(false), false).await.unwrap();
    until_on_disks(&server, &[30; 4]).await;
    let done = report_with(&server, |report| report.state() == BalanceState::Balanced).await;
    assert_eq!((done.moved_bytes, copies_made(&server)), (paused.bytes_to_move, 30));
    let mut copies = BTreeMap::new();
    for key in server.fleet.nodes.lock().unwrap().values().flat_map(|node| node.chunks.keys()) {
        *copies.entry(*key).or_insert(0) += 1;
    }
    assert_eq!(copies.into_values().collect::<Vec<_>>(), [3; CHUNKS]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_plans_with_nodes_that_come_and_go() {
    let server = filled(OLD, |_| {}).await;
    let chunk = sealed_length(1);
    let plan = async |add: &[(u64, &str)], drain: &[&str]| {
        let add = add.iter().map(|(chunks, domain)| v1::HypotheticalNode {
            capacity: chunks * chunk,
            domain: (*domain).into(),
        });
        let request = v1::GetBalanceRequest {
            add: add.collect(),
            drain: drain.iter().map(|node| (*node).into()).collect(),
        };
        server.admin().get_balance(request).await.map(tonic::Response::into_inner)
    };
    let shares = |report: v1::BalanceReport| -> Vec<u64> {
        assert_eq!(report.state(), BalanceState::Balanced, "the cluster itself has not changed");
        report.nodes.iter().map(|node| node.share_bytes / chunk).collect()
    };
    assert_eq!(shares(plan(&[(80, "new")], &[]).await.unwrap()), [30; 4]);
    assert_eq!(shares(plan(&[(80, "n1")], &[]).await.unwrap()), [20, 40, 40, 20]);
    assert_eq!(shares(plan(&[(80, "new")], &["n2"]).await.unwrap()), [40, 0, 40, 40]);
    assert_eq!(plan(&[], &["n2"]).await.unwrap().unplaced_bytes, 40 * chunk);
    assert_eq!(code(plan(&[], &["n9"]).await), ErrorCode::NodeNotFound);
    for bad in [&[(0, "new")][..], &[(1, "")], &[(1, "new"); 1025]] {
        assert_eq!(code(plan(bad, &[]).await), ErrorCode::InvalidArgument);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_fails_at_any_step_keeps_the_old_copy_and_is_finished_later() {
    let mut server = filled(OLD, |_| {}).await;
    add(&mut server, "n4", "n4").await;
    report_with(&server, |report| report.state() == BalanceState::Scheduled).await;
    server.fleet.refusing.lock().unwrap().insert(name("n4"), 0);
    set(&server, None, true).await.unwrap();
    report_with(&server, |report| report.last_error.contains("no room for copies")).await;

    // The new copies are made, but their node does not confirm them.
    server.fleet.unreachable.lock().unwrap().insert(name("n4"));
    server.fleet.refusing.lock().unwrap().clear();
    eventually("a second try to trim", || async {
        let asked = server.fleet.verifications.lock().unwrap();
        (asked.iter().filter(|node| node.as_str() == "n4").count() > 1).then_some(())
    })
    .await;
    assert!(server.fleet.deletes.lock().unwrap().iter().all(|(node, _)| node.as_str() == "n4"));

    server.fleet.unreachable.lock().unwrap().clear();
    until_on_disks(&server, &[30; 4]).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_wait_for_a_repair_that_can_be_done() {
    let mut server = filled(OLD, |_| {}).await;
    add(&mut server, "n4", "n4").await;
    let held = Arc::new(Barrier::new(2));
    *server.fleet.copies_together.lock().unwrap() = Some(held.clone());
    stored_file(&server, "/data/lacking", b"x", &["n1", "n2"]).await;
    set(&server, None, true).await.unwrap();
    let yielding = report_with(&server, |report| report.state() == BalanceState::Yielding).await;
    assert_eq!((yielding.moved_bytes, copies_made(&server)), (0, 0));
    *server.fleet.copies_together.lock().unwrap() = None;
    tokio::spawn(async move { held.wait().await });
    let done = report_with(&server, |report| report.state() == BalanceState::Balanced).await;
    assert!(done.moved_bytes > 0);
    server.stop().await;
}

/// In a full cluster, a missing copy may wait for the space that only a move can free.
#[tokio::test(flavor = "multi_thread")]
async fn moves_do_not_wait_for_a_repair_that_cannot_be_done() {
    let mut server = filled(OLD, |_| {}).await;
    add(&mut server, "n4", "n4").await;
    let policy = Some(v1::Policy { target: 5, min_ack: 2, ..Default::default() });
    let five =
        v1::CreateBucketRequest { mutation: mutation(), name: "five".into(), policy, ..Default::default() };
    server.admin().create_bucket(five).await.unwrap();
    stored_file(&server, "/five/lacking", b"x", &["n1", "n2", "n3", "n4"]).await;
    set(&server, None, true).await.unwrap();
    until_on_disks(&server, &[31; 4]).await;
    let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.deficits, 1);
    server.stop().await;
}

/// A walk planned four copies for a node from each page, and left the other chunks for the next walk, an hour later.
#[tokio::test(flavor = "multi_thread")]
async fn one_walk_spreads_all_crowded_chunks() {
    let mut server = filled(["a", "b", "b"], |_| {}).await;
    // The fleet must know the node before the leader finds the new domain.
    add(&mut server, "n4", "b").await;
    add(&mut server, "n4", "c").await;
    until_on_disks(&server, &[40, 20, 20, 40]).await;
    server.stop().await;
}
