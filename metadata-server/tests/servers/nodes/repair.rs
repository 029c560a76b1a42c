//! Repair goes on past nodes that refuse, spreads replicas over failure domains, follows the policy of the bucket, and
//! scales with the number of nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_proto::v1;
use tokio::sync::Barrier;
use transport::Role;

use super::{name, node_walks, quick, with_nodes};
use crate::support::uploads::{Stored, bucket, stored_file};
use crate::support::{TestServer, eventually, mutation};

/// Placement is deterministic, so a target that refused a copy was asked again and again.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_copy_goes_to_another_node() {
    let server = with_nodes(5, quick).await;
    for node in ["n4", "n5"] {
        server.fleet.refusing.lock().unwrap().insert(name(node), 0);
    }
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2"]).await;
    // Below target from the start: n3, n4 or n5 get the third copy, and two of them refuse.
    eventually("the copy is on n3", || async { file.is_at(&server, "n3").then_some(()) }).await;
    assert!(server.fleet.refusing.lock().unwrap().values().all(|count| *count <= 1), "each was asked once");
    server.stop().await;
}

/// A file was written while two domains were up. When a third one comes, each domain gets a copy.
#[tokio::test(flavor = "multi_thread")]
async fn crowded_copies_are_spread_when_a_domain_joins() {
    let mut server = TestServer::start_with(quick).await;
    for (node, domain) in [("n1", "a"), ("n2", "b"), ("n3", "b")] {
        server.add_node(node, domain).await;
    }
    bucket(&mut server.admin(), "data").await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    server.add_node("n4", "c").await;
    eventually("three copies in three domains", || async {
        let copies = file.copies(&server).await;
        let domains: std::collections::BTreeSet<_> = copies.locations.iter().map(|at| &at.domain).collect();
        (copies.present == 3 && copies.locations.len() == 3 && domains.len() == 3).then_some(())
    })
    .await;
    assert!(file.is_at(&server, "n4") && file.is_at(&server, "n1"));
    server.stop().await;
}

async fn report_missing(server: &TestServer, file: &Stored, node: &str) {
    let report = v1::ReportReplicaRequest {
        realm_id: file.realm.to_vec().into(),
        chunk_id: file.chunk.id.to_vec().into(),
        node_id: node.into(),
        problem: v1::report_replica_request::Problem::Missing.into(),
    };
    server.admin().report_replica(report).await.unwrap();
}

/// A node whose disk had become read-only had a copy that was in doubt. It answered the probe and refused to touch
/// the copy, which ended the round of repair, every time: no chunk of the whole cluster was copied any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_refuses_writes_does_not_stop_the_repair_of_others() {
    let server = with_nodes(5, quick).await;
    let doubted = stored_file(&server, "/data/doubted", b"doubted", &["n1", "n2", "n3"]).await;
    server.fleet.read_only.lock().unwrap().insert(name("n1"));
    // The reader could not get it, and the node could not be asked just then.
    server.fleet.unreachable.lock().unwrap().insert(name("n1"));
    report_missing(&server, &doubted, "n1").await;
    server.fleet.unreachable.lock().unwrap().clear();
    let lacking = stored_file(&server, "/data/lacking", b"lacking", &["n2", "n3"]).await;
    for file in [&lacking, &doubted] {
        eventually("three copies that count", || async {
            (file.copies(&server).await.present == 3).then_some(())
        })
        .await;
    }
    server.stop().await;
}

/// The same refusal lost the faults that were looked at together with it: a node says once that a chunk is gone, so
/// the state went on counting a copy that was not there.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_touch_loses_no_other_fault_of_the_same_report() {
    let server = with_nodes(4, quick).await;
    // Only the node's own report can tell the leader.
    server.fleet.without_inventories.store(true, Ordering::Relaxed);
    let mut files = Vec::new();
    for n in 0..2 {
        let path = format!("/data/{n}");
        files.push(stored_file(&server, &path, path.as_bytes(), &["n1", "n2", "n3"]).await);
    }
    // Faults are settled in the order of chunk ids.
    files.sort_by_key(|file| file.chunk.id);
    let (refused, gone) = (&files[0], &files[1]);
    server.fleet.read_only.lock().unwrap().insert(name("n1"));
    let incarnation = {
        let mut nodes = server.fleet.nodes.lock().unwrap();
        let n1 = nodes.get_mut(&name("n1")).unwrap();
        n1.chunks.remove(&(gone.realm, gone.chunk.id)).expect("it was there");
        n1.incarnation
    };
    let fault = |file: &Stored| v1::ChunkFault {
        realm_id: file.realm.to_vec().into(),
        chunk_id: file.chunk.id.to_vec().into(),
        ..Default::default()
    };
    let report = v1::HeartbeatRequest {
        node_id: "n1".into(),
        incarnation: incarnation.to_vec().into(),
        capacity: 1 << 40,
        free: 1 << 39,
        faults: vec![fault(refused), fault(gone)],
        ..Default::default()
    };
    server.as_server(Role::ChunkServer, "n1").heartbeat(report).await.unwrap();
    eventually("the copy that is gone is made again elsewhere", || async {
        let copies = gone.copies(&server).await;
        (copies.present == 3 && copies.locations.iter().all(|at| at.node_id != "n1")).then_some(())
    })
    .await;
    server.stop().await;
}

async fn set_copies(server: &TestServer, target: u32) -> v1::Bucket {
    let request = v1::SetBucketRequest {
        mutation: mutation(),
        name: "data".into(),
        policy: Some(v1::Policy { target, min_ack: 1, ..Default::default() }),
        ..Default::default()
    };
    server.admin().set_bucket(request).await.unwrap().into_inner()
}

async fn converted(server: &TestServer) {
    eventually("the stored files are converted", || async {
        let request = v1::GetBucketRequest { name: "data".into() };
        let bucket = server.admin().get_bucket(request).await.unwrap().into_inner();
        bucket.conversion.is_none().then_some(())
    })
    .await;
}

/// `bucket set --copies 3` left stored files at two copies, and `stat` and `cluster fsck` called that enough.
#[tokio::test(flavor = "multi_thread")]
async fn stored_files_follow_their_buckets_number_of_copies() {
    let mut server = with_nodes(2, quick).await;
    set_copies(&server, 2).await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2"]).await;
    let counts = |found: v1::ChunkLocations| (found.present, found.wanted);
    assert_eq!(counts(file.copies(&server).await), (2, 2));

    // There is no third node yet. What is missing counts from the moment the bucket was set.
    let bucket = set_copies(&server, 3).await;
    assert_eq!(counts(file.copies(&server).await), (2, 3));
    assert!(bucket.conversion.is_some(), "{bucket:?}");
    converted(&server).await;
    assert_eq!(counts(file.copies(&server).await), (2, 3));
    server.add_node("n3", "d3").await;
    eventually("a third copy", || async { (counts(file.copies(&server).await) == (3, 3)).then_some(()) })
        .await;

    set_copies(&server, 2).await;
    eventually("two copies are left", || async {
        let held = ["n1", "n2", "n3"].iter().filter(|node| file.is_at(&server, node)).count();
        assert!(held >= 2, "fewer copies than before and after");
        (held == 2).then_some(())
    })
    .await;
    assert_eq!(counts(file.copies(&server).await), (2, 2));
    server.stop().await;
}

/// Four copies were made at a time, and one node's inventory was looked at, whatever the number of nodes: a walk over a
/// hundred large nodes would have taken weeks. What bounds the work now is each node.
#[tokio::test(flavor = "multi_thread")]
async fn background_work_grows_with_the_number_of_nodes() {
    const NODES: usize = 12;
    let server = with_nodes(NODES, quick).await;
    *server.fleet.inventories_together.lock().unwrap() = Some(Arc::new(Barrier::new(NODES)));
    let before = node_walks(&server).await;
    eventually("all inventories at once", || async {
        (node_walks(&server).await >= before + NODES).then_some(())
    })
    .await;
    // Copies of 16 files end only when 16 are being made.
    *server.fleet.copies_together.lock().unwrap() = Some(Arc::new(Barrier::new(16)));
    let mut files = Vec::new();
    for n in 0..16 {
        let (path, at) =
            (format!("/data/{n}"), [n % NODES + 1, (n + 1) % NODES + 1].map(|n| format!("n{n}")));
        files.push(stored_file(&server, &path, path.as_bytes(), &[&at[0], &at[1]]).await);
    }
    for file in &files {
        eventually("three copies", || async { (file.copies(&server).await.present == 3).then_some(()) })
            .await;
    }
    server.stop().await;
}
