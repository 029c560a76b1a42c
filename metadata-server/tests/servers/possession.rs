//! Proofs of possession: which failures count against a node, and what its word is worth afterwards.

use dfs_proto::v1;
use dfs_types::{ChunkId, ErrorCode, NodeId};

use crate::support::fleet::ReadFault;
use crate::support::uploads::{Stored, begin, data_on, plan, seal_chunk, stored_file};
use crate::support::{TestServer, code, eventually, mutation};

const HOLDERS: [&str; 3] = ["n1", "n2", "n3"];

/// Four nodes, three of which have a copy of each of four files.
async fn cluster(challenge_interval_ms: u64) -> (TestServer, Vec<Stored>) {
    let mut server = TestServer::start_with(|settings| {
        settings.inventory_interval_ms = Some(50);
        settings.challenge_interval_ms = Some(challenge_interval_ms);
        settings.tick_ms = Some(50);
    })
    .await;
    data_on(&mut server, &["n1", "n2", "n3", "n4"]).await;
    let mut files = Vec::new();
    for (n, length) in [1_200_000, 1, 65_536, 70_000].into_iter().enumerate() {
        let file = stored_file(&server, &format!("/data/{n}"), &vec![7; length], &HOLDERS).await;
        server.fleet.contents.lock().unwrap().insert(file.chunk.id, file.chunk.bytes.clone());
        files.push(file);
    }
    (server, files)
}

fn copy(node: &str, file: &Stored) -> (NodeId, ChunkId) {
    (NodeId::new(node).unwrap(), file.chunk.id)
}

fn lie(server: &TestServer, node: &str, files: &[Stored], fault: ReadFault) {
    server.fleet.lies.lock().unwrap().extend(files.iter().map(|file| (copy(node, file), fault)));
}

async fn node_where(server: &TestServer, name: &str, holds: impl Fn(&v1::NodeInfo) -> bool) -> v1::NodeInfo {
    eventually("the node is as expected", || async {
        let request = v1::GetNodeRequest { node_id: name.into(), only_here_after: None };
        Some(server.admin().get_node(request).await.unwrap().into_inner()).filter(&holds)
    })
    .await
}

/// Waits until the node has completed rounds that began after this call.
async fn after_rounds(server: &TestServer, name: &str) -> v1::NodeInfo {
    let mut last = node_where(server, name, |_| true).await;
    for _ in 0..3 {
        last = node_where(server, name, |now| now.proved_unix_ms > last.proved_unix_ms).await;
    }
    last
}

async fn listed_on(server: &TestServer, file: &Stored, nodes: &[&str]) {
    eventually("the copies are where they should be", || async {
        let listed = file.copies(server).await.locations;
        listed.iter().map(|location| location.node_id.as_str()).eq(nodes.iter().copied()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_bytes_with_a_true_proof_are_held_and_then_repaired_on_another_node() {
    let (server, files) = cluster(50).await;
    lie(&server, "n1", &files[..2], ReadFault::WrongBytes);
    let caught = node_where(&server, "n1", |node| node.absence_held).await;
    assert_eq!((caught.distrusted, caught.absent_chunks, caught.chunks), (true, 2, 4));
    let mut admin = server.admin();
    let trust = || v1::TrustNodeRequest { mutation: mutation(), node_id: "n1".into() };
    assert_eq!(code(admin.trust_node(trust()).await), ErrorCode::FailedPrecondition);

    admin.confirm_loss(v1::ConfirmLossRequest { node_id: "n1".into() }).await.unwrap();
    for file in &files[..2] {
        listed_on(&server, file, &["n2", "n3", "n4"]).await;
    }
    let audited = after_rounds(&server, "n1").await;
    assert_eq!((audited.distrusted, audited.chunks), (true, 2));
    assert!(!admin.trust_node(trust()).await.unwrap().into_inner().distrusted);
}

#[tokio::test(flavor = "multi_thread")]
async fn time_outs_accuse_no_node_drop_no_copy_and_complete_no_round() {
    let (server, files) = cluster(50).await;
    after_rounds(&server, "n1").await;
    lie(&server, "n1", &files, ReadFault::Error(ErrorCode::Timeout));
    after_rounds(&server, "n2").await;
    let before = node_where(&server, "n1", |_| true).await.proved_unix_ms;
    after_rounds(&server, "n2").await;
    let silent = node_where(&server, "n1", |_| true).await;
    assert_eq!((silent.distrusted, silent.chunks, silent.proved_unix_ms), (false, 4, before));
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_that_a_node_admits_are_repaired_and_do_not_count_against_it() {
    let (server, files) = cluster(50).await;
    server.fleet.read_only.lock().unwrap().extend(["n1", "n2"].map(|name| NodeId::new(name).unwrap()));
    server.fleet.damaged.lock().unwrap().insert(copy("n1", &files[0]));
    listed_on(&server, &files[0], &["n2", "n3", "n4"]).await;
    assert!(!after_rounds(&server, "n1").await.distrusted);

    server.fleet.damaged.lock().unwrap().extend(files.iter().map(|file| copy("n2", file)));
    node_where(&server, "n2", |node| node.chunks == 0 || node.distrusted).await;
    assert!(!after_rounds(&server, "n2").await.distrusted);
    for file in &files[1..] {
        listed_on(&server, file, &["n1", "n3", "n4"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distrusted_node_gets_a_missing_copy_that_no_other_can_take_and_must_prove_it() {
    let (server, files) = cluster(50).await;
    let drain = v1::DrainNodeRequest { mutation: mutation(), node_id: "n4".into() };
    server.admin().drain_node(drain).await.unwrap();
    lie(&server, "n1", &files[..1], ReadFault::WrongBytes);
    node_where(&server, "n1", |node| node.distrusted).await;
    let tries =
        || server.fleet.copies.lock().unwrap().iter().filter(|made| **made == copy("n1", &files[0])).count();
    eventually("a second try", || async { (tries() >= 2).then_some(()) }).await;
    listed_on(&server, &files[0], &["n2", "n3"]).await;

    server.fleet.lies.lock().unwrap().clear();
    listed_on(&server, &files[0], &HOLDERS).await;
    assert!(node_where(&server, "n1", |_| true).await.distrusted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_last_copy_stays_listed_and_counts_again_only_after_a_verified_read() {
    let (server, files) = cluster(50).await;
    let file = &files[0];
    for name in ["n2", "n3", "n4"].map(|name| NodeId::new(name).unwrap()) {
        server.fleet.refusing.lock().unwrap().insert(name.clone(), 0);
        server
            .fleet
            .nodes
            .lock()
            .unwrap()
            .get_mut(&name)
            .unwrap()
            .chunks
            .remove(&(file.realm, file.chunk.id));
    }
    listed_on(&server, file, &["n1"]).await;
    lie(&server, "n1", &files[..1], ReadFault::WrongBytes);
    node_where(&server, "n1", |node| node.distrusted).await;
    after_rounds(&server, "n1").await;
    let copies = file.copies(&server).await;
    assert_eq!((copies.present, copies.locations.len()), (0, 1));
    let vouch = v1::PutChunkLocationRequest {
        mutation: mutation(),
        chunk_id: file.chunk.id.to_vec().into(),
        node_id: "n1".into(),
        file: None,
    };
    assert_eq!(code(server.admin().put_chunk_location(vouch).await), ErrorCode::NodeConflict);

    server.fleet.lies.lock().unwrap().clear();
    eventually("the copy counts", || async { (file.copies(&server).await.present == 1).then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_readers_report_is_checked_and_no_upload_counts_on_a_distrusted_node() {
    let (server, files) = cluster(0).await;
    let mut admin = server.admin();
    for name in ["n1", "n2"] {
        lie(&server, name, &files[..1], ReadFault::Error(ErrorCode::ChunkNotFound));
    }
    for name in HOLDERS {
        let report = v1::ReportReplicaRequest {
            realm_id: files[0].realm.to_vec().into(),
            chunk_id: files[0].chunk.id.to_vec().into(),
            node_id: name.into(),
            problem: v1::report_replica_request::Problem::Missing.into(),
        };
        admin.report_replica(report).await.unwrap();
        assert_eq!(node_where(&server, name, |_| true).await.distrusted, name != "n3", "{name}");
    }
    let upload = begin(&mut admin, "/data/same").await;
    let same = seal_chunk(&mut admin, &upload, &files[1].chunk.plain).await;
    assert_eq!(same.id, files[1].chunk.id);
    let planned = plan(&mut admin, &upload, &same).await.unwrap();
    let mut targets: Vec<_> =
        planned.plans[0].nodes.iter().map(|planned| &planned.node.as_ref().unwrap().node_id).collect();
    targets.sort();
    assert_eq!(targets, ["n3", "n4"]);
}
