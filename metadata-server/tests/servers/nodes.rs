//! Chunk servers as operators and the leader's workers see them: orphans are deleted, a wrong disk is not believed,
//! nodes are drained and removed, also dead ones, refused copies go to other nodes, and copies get domains of their
//! own.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::support::uploads::{
    Stored, begin, bucket, by_path, commit, file_of_many_chunks, page, plan, seal_chunk, stored_file,
};
use crate::support::{TestCluster, TestServer, code, eventually, mutation, registration};
use dfs_proto::v1;
use dfs_types::{ChunkId, ErrorCode, NodeId, RealmId};
use metadata_server::config::Settings;
use tokio::sync::Barrier;
use transport::Role;

fn name(text: &str) -> NodeId {
    NodeId::new(text).unwrap()
}

fn quick(settings: &mut Settings) {
    settings.node_heartbeat_ms = Some(50);
    settings.node_suspect_ms = Some(1_500);
    settings.node_down_ms = Some(2_500);
    settings.repair_delay_ms = Some(100);
    settings.inventory_interval_ms = Some(50);
}

async fn with_nodes(count: usize, change: impl FnOnce(&mut Settings)) -> TestServer {
    let mut server = TestServer::start_with(change).await;
    for n in 1..=count {
        server.add_node(&format!("n{n}"), &format!("d{n}")).await;
    }
    bucket(&mut server.admin(), "data").await;
    server
}

async fn node(server: &TestServer, name: &str) -> v1::NodeInfo {
    let request = v1::GetNodeRequest { node_id: name.into(), only_here_after: None };
    server.admin().get_node(request).await.unwrap().into_inner()
}

async fn remove(server: &TestServer, name: &str) -> Result<(), tonic::Status> {
    let request = v1::RemoveNodeRequest { mutation: mutation(), node_id: name.into() };
    server.admin().remove_node(request).await.map(drop)
}

async fn drain(server: &TestServer, name: &str) -> v1::NodeInfo {
    let request = v1::DrainNodeRequest { mutation: mutation(), node_id: name.into() };
    server.admin().drain_node(request).await.unwrap().into_inner()
}

/// An upload pauses until the epoch floor has passed it. Its bytes are collected as orphans, and listed chunks stay.
/// When the upload goes on, its receipts are refused and it sends the chunk again. This time the chunk stays.
#[tokio::test(flavor = "multi_thread")]
async fn bytes_nobody_refers_to_are_deleted_and_a_late_upload_sends_again() {
    let server = with_nodes(3, |settings| {
        quick(settings);
        settings.floor_lag_ms = Some(2_000);
    })
    .await;
    let kept = stored_file(&server, "/data/kept", b"kept", &["n1", "n2", "n3"]).await;
    let mut admin = server.admin();
    let upload = begin(&mut admin, "/data/late").await;
    let chunk = seal_chunk(&mut admin, &upload, b"late").await;
    let realm = RealmId::from_slice(&upload.realm_id).unwrap();
    let scope: [u8; 16] = upload.upload_id.as_ref().try_into().unwrap();
    let receipts = |epoch: u64| {
        ["n1", "n2", "n3"]
            .map(|node| server.fleet.receipt(node, realm, scope, epoch, chunk.id, chunk.bytes.len() as u64))
            .to_vec()
    };
    let planned = plan(&mut admin, &upload, &chunk).await.unwrap();
    let old = receipts(planned.position);
    let on_disks = |id: ChunkId| {
        let nodes = server.fleet.nodes.lock().unwrap();
        nodes.values().filter(|node| node.chunks.contains_key(&(realm, id))).count()
    };
    assert_eq!(on_disks(chunk.id), 3);
    eventually("the orphans are gone from three nodes", || async { (on_disks(chunk.id) == 0).then_some(()) })
        .await;
    assert_eq!(on_disks(kept.chunk.id), 3, "what is listed is older than the floor as well, and stays");
    assert_eq!(code(admin.append_page(page(&upload, &chunk, old)).await), ErrorCode::ChunksMissing);
    let planned = plan(&mut admin, &upload, &chunk).await.unwrap();
    admin.append_page(page(&upload, &chunk, receipts(planned.position))).await.unwrap();
    admin.commit_upload(commit(&upload, 4)).await.unwrap();
    // The floor passes it again; it is listed now.
    let floor = |mut admin: crate::support::Client| async move {
        admin.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner().epoch_floor
    };
    eventually("the floor is above its epoch", || async {
        (floor(server.admin()).await > planned.position).then_some(())
    })
    .await;
    let deletes = server.fleet.deletes.lock().unwrap().len();
    let passes = node_walks(&server).await;
    eventually("more walks", || async { (node_walks(&server).await > passes + 3).then_some(()) }).await;
    assert_eq!((on_disks(chunk.id), server.fleet.deletes.lock().unwrap().len()), (3, deletes));
    server.stop().await;
}

/// Inventories asked for until now.
async fn node_walks(server: &TestServer) -> usize {
    *server.fleet.inventories.lock().unwrap()
}

/// A node that lost everything at once most likely has the wrong disk. Nothing is struck off before an operator accepts
/// the loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_misses_too_much_is_not_believed_until_an_operator_accepts_it() {
    let server = with_nodes(3, quick).await;
    let mut files = Vec::new();
    for n in 0..4 {
        let content = format!("content {n}");
        files
            .push(stored_file(&server, &format!("/data/{n}"), content.as_bytes(), &["n1", "n2", "n3"]).await);
    }
    // Otherwise repair would end the loss before the operator sees it.
    server.fleet.refusing.lock().unwrap().extend([(name("n2"), 0), (name("n3"), 0)]);
    let saved = std::mem::take(&mut server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks);
    let held = |info: v1::NodeInfo| (info.absence_held && info.absent_chunks == 4).then_some(());
    eventually("the loss is held", || async { held(node(&server, "n2").await) }).await;
    // A reader's report does not get around it.
    let report = v1::ReportReplicaRequest {
        realm_id: files[0].realm.to_vec().into(),
        chunk_id: files[0].chunk.id.to_vec().into(),
        node_id: "n2".into(),
        problem: v1::report_replica_request::Problem::Missing.into(),
    };
    server.admin().report_replica(report).await.unwrap();
    assert_eq!(files[0].copies(&server).await.locations.len(), 3, "doubted, and listed");
    let user = server.principal("ann", v1::Role::User).await;
    let confirm = || v1::ConfirmLossRequest { node_id: "n2".into() };
    assert_eq!(
        code(server.client_with(Some(&user)).confirm_loss(confirm()).await),
        ErrorCode::PermissionDenied
    );
    // The right disk is mounted again.
    server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks = saved;
    eventually("all is well again", || async {
        let info = node(&server, "n2").await;
        let present = files[0].copies(&server).await.present;
        (!info.absence_held && info.absent_chunks == 0 && present == 3).then_some(())
    })
    .await;
    assert_eq!(code(server.admin().confirm_loss(confirm()).await), ErrorCode::FailedPrecondition);

    // Lost for good this time: accepted, struck off, made again. It is another node, because questions about the copies
    // of n2 may still be queued, and each would strike off its copy before a walk has counted the loss.
    server.fleet.nodes.lock().unwrap().get_mut(&name("n3")).unwrap().chunks.clear();
    eventually("the second loss is held", || async { held(node(&server, "n3").await) }).await;
    server.admin().confirm_loss(v1::ConfirmLossRequest { node_id: "n3".into() }).await.unwrap();
    eventually("they are struck off", || async { (node(&server, "n3").await.chunks == 0).then_some(()) })
        .await;
    server.fleet.refusing.lock().unwrap().clear();
    for file in &files {
        eventually("three copies again", || async {
            let copies = file.copies(&server).await;
            (copies.present == 3 && file.is_at(&server, "n3")).then_some(())
        })
        .await;
    }
    server.stop().await;
}

/// A walk over a node's inventory struck off 4,096 chunks at most, and the next walk came a day later: a node that had
/// lost 100,000 chunks was mended after weeks.
#[tokio::test(flavor = "multi_thread")]
async fn all_that_a_node_lost_is_struck_off_in_one_walk() {
    const CHUNKS: usize = 4_300;
    let mut server = with_nodes(3, |settings| {
        quick(settings);
        settings.inventory_interval_ms = Some(3_600_000);
    })
    .await;
    file_of_many_chunks(&server, "/data/large", CHUNKS, &["n1", "n2", "n3"]).await;
    server.fleet.refusing.lock().unwrap().insert(name("n2"), 0);
    server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks.clear();
    // A node that registers is looked at.
    server.start_node(registration("n2", "d2"), 1 << 39).await.unwrap();
    eventually("the loss is held", || async {
        let info = node(&server, "n2").await;
        (info.absence_held && info.absent_chunks == CHUNKS as u64).then_some(())
    })
    .await;
    server.admin().confirm_loss(v1::ConfirmLossRequest { node_id: "n2".into() }).await.unwrap();
    // In steps, because a busy machine needs some time for all of them.
    for left in [3_000, 2_000, 1_000, 0] {
        eventually("fewer chunks are listed that are not there", || async {
            let listed = node(&server, "n2").await.chunks;
            let held = server.fleet.nodes.lock().unwrap()[&name("n2")].chunks.len() as u64;
            (listed <= held + left).then_some(())
        })
        .await;
    }
    server.stop().await;
}

/// All chunk servers were started with older data directories. A put of content that had been put before was acknowledged
/// although nobody had it, because the state still listed the copies.
#[tokio::test(flavor = "multi_thread")]
async fn what_nodes_may_have_lost_is_not_called_stored_before_they_confirm_it() {
    let mut server = with_nodes(3, quick).await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    // The leader learns nothing from inventories.
    server.fleet.without_inventories.store(true, Ordering::Relaxed);
    let mut admin = server.admin();
    let (upload, later) = (begin(&mut admin, "/data/b").await, begin(&mut admin, "/data/c").await);
    start_again(&mut server).await;
    assert!(plan(&mut admin, &upload, &file.chunk).await.unwrap().plans[0].stored);
    admin.append_page(page(&upload, &file.chunk, vec![])).await.unwrap();

    server.fleet.nodes.lock().unwrap().values_mut().for_each(|node| node.chunks.clear());
    start_again(&mut server).await;
    let planned = plan(&mut admin, &later, &file.chunk).await.unwrap();
    assert_eq!((planned.plans[0].stored, planned.plans[0].nodes.len()), (false, 3));
    assert_eq!(code(admin.commit_upload(commit(&upload, 7)).await), ErrorCode::ChunksMissing);
    server.stop().await;
}

async fn start_again(server: &mut TestServer) {
    for n in 1..=3 {
        server.start_node(registration(&format!("n{n}"), &format!("d{n}")), 1 << 39).await.unwrap();
    }
}

/// If a node has lost one chunk, the leader finds this out by itself and has the copy made again.
#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_that_vanished_is_found_by_inventory_and_made_again() {
    let server = with_nodes(3, quick).await;
    let file = stored_file(&server, "/data/a", b"content", &["n1", "n2", "n3"]).await;
    server.fleet.nodes.lock().unwrap().get_mut(&name("n3")).unwrap().chunks.clear();
    eventually("it is there again", || async {
        (file.is_at(&server, "n3") && file.copies(&server).await.present == 3).then_some(())
    })
    .await;
    server.stop().await;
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

/// Chunk servers and clients knew only the metadata servers in their settings, and lost the cluster when all of these were
/// replaced.
#[tokio::test(flavor = "multi_thread")]
async fn answers_to_heartbeats_and_clients_say_where_the_members_are() {
    let cluster = TestCluster::start(3).await;
    let mut n1 = cluster.servers[1].as_server(Role::ChunkServer, "n1");
    let beat = v1::HeartbeatRequest {
        node_id: "n1".into(),
        incarnation: registration("n1", "d1").incarnation,
        ..Default::default()
    };
    let mut members = n1.heartbeat(beat).await.unwrap().into_inner().members;
    let mut expected: Vec<_> = cluster.servers.iter().map(|server| server.address.clone()).collect();
    members.sort();
    expected.sort();
    assert_eq!(members, expected);

    let mut asked = tonic::Request::new(v1::WhoAmIRequest {});
    asked.metadata_mut().insert(dfs_proto::members::HEADER, "wanted".parse().unwrap());
    let answer = cluster.servers[2].admin().who_am_i(asked).await.unwrap();
    let named = answer.metadata().get(dfs_proto::members::HEADER).unwrap().to_str().unwrap();
    let mut named = dfs_proto::members::from_header(named);
    named.sort();
    assert_eq!(named, expected);
    let answer = cluster.servers[2].admin().who_am_i(v1::WhoAmIRequest {}).await.unwrap();
    assert!(answer.metadata().get(dfs_proto::members::HEADER).is_none(), "nobody has asked");
    for server in cluster.servers {
        server.stop().await;
    }
}

/// What a node says every second, from this address.
fn beat(of: &v1::RegisterNodeRequest, address: &str) -> v1::HeartbeatRequest {
    v1::HeartbeatRequest {
        node_id: of.node_id.clone(),
        incarnation: of.incarnation.clone(),
        address: address.into(),
        ..Default::default()
    }
}

/// Two servers ran on copies of one data directory. Each heartbeat of one made it register again and displaced the other,
/// for ever, and new chunks were split between them.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_node_does_not_displace_it() {
    let server = TestServer::start().await;
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let first = registration("n1", "d1");
    let copy = v1::RegisterNodeRequest { address: "copy.test:3001".into(), ..first.clone() };
    n1.register_node(first.clone()).await.unwrap();
    let refused = n1.register_node(copy.clone()).await.map(drop).unwrap_err();
    for address in [&first.address, &copy.address] {
        assert!(refused.message().contains(address.as_str()), "{refused}");
    }
    assert!(!n1.heartbeat(beat(&first, &first.address)).await.unwrap().into_inner().register_again);
    let info = node(&server, "n1").await;
    assert_eq!(info.address, first.address);
    assert!(info.waits_for.contains("copies of one data directory"), "{}", info.waits_for);
    server.stop().await;
}

/// A chunk server that was started again at another address was refused until the old address counted as silent, for five
/// seconds. A server on a copy of a data directory has to wait longer, or it would take the node's place whenever that is
/// started again.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_moved_is_taken_in_before_its_old_address_counts_as_silent() {
    const HEARTBEAT_MS: u64 = 500;
    let mut server = TestServer::start_with(|settings| {
        settings.node_heartbeat_ms = Some(HEARTBEAT_MS);
        settings.node_suspect_ms = Some(600_000);
        settings.node_down_ms = Some(700_000);
    })
    .await;
    let [moved, copy] = ["n1", "n2"].map(|name| v1::RegisterNodeRequest {
        address: "elsewhere.test:3001".into(),
        ..registration(name, name)
    });
    for name in ["n1", "n2"] {
        server.add_node(name, name).await;
    }
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let mut n2 = server.as_server(Role::ChunkServer, "n2");
    // n2 is heard before and after this, although the leader cannot reach it.
    server.fleet.unreachable.lock().unwrap().insert(name("n2"));
    n2.register_node(copy.clone()).await.map(drop).unwrap_err();
    n2.heartbeat(beat(&copy, &registration("n2", "n2").address)).await.unwrap();
    // n1 can be reached, although it is not heard. Silence is no event, so this has to wait.
    for n in 0..2 {
        server.silence(n);
    }
    server.wait_for(3 * HEARTBEAT_MS).await;
    n1.register_node(moved.clone()).await.map(drop).unwrap_err();

    server.fleet.unreachable.lock().unwrap().insert(name("n1"));
    n1.register_node(moved.clone()).await.unwrap();
    assert_eq!(node(&server, "n1").await.address, moved.address);
    n2.register_node(copy).await.map(drop).unwrap_err();
    server.stop().await;
}

/// A second server ran for two seconds on a copy of a data directory. Heartbeats had no address, so those of the first
/// server kept the node up at the second one's address, where nobody answered any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_copy_registered_registers_again() {
    let server = TestServer::start_with(quick).await;
    let mut n1 = server.as_server(Role::ChunkServer, "n1");
    let first = registration("n1", "d1");
    let copy = v1::RegisterNodeRequest { address: "copy.test:3001".into(), ..first.clone() };
    let register = |request: &v1::RegisterNodeRequest| {
        let (mut client, request) = (server.as_server(Role::ChunkServer, "n1"), request.clone());
        async move { client.register_node(request).await.ok() }
    };
    n1.register_node(first.clone()).await.unwrap();
    eventually("the copy takes the place of the silent node", || register(&copy)).await;
    assert!(n1.heartbeat(beat(&first, &first.address)).await.unwrap().into_inner().register_again);
    eventually("the node has its place back", || register(&first)).await;
    assert!(!n1.heartbeat(beat(&first, &first.address)).await.unwrap().into_inner().register_again);
    assert_eq!(node(&server, "n1").await.address, first.address);
    // A chunk server of the release before does not say its address.
    assert!(!n1.heartbeat(beat(&first, "")).await.unwrap().into_inner().register_again);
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

/// A copy of a file whose chunks were lost was made, and could never be read. As an older version of the same file, it took the
/// place of good content.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_which_a_part_is_lost_is_not_copied() {
    let mut server = with_nodes(3, quick).await;
    stored_file(&server, "/data/a", b"content", &["n1", "n2"]).await;
    let copy = || v1::CopyRequest {
        mutation: mutation(),
        from: by_path("/data/a"),
        to: "/data/b".into(),
        ..Default::default()
    };
    server.admin().copy(copy()).await.unwrap();
    for n in 0..3 {
        server.silence(n);
    }
    let refused = eventually("it is refused when the nodes are down", || async {
        server.admin().copy(copy()).await.map(drop).err()
    })
    .await;
    assert!(refused.message().contains("no live node has chunk 0 of /data/a"), "{refused}");
    // Nobody tries this again until the deadline, as after `unavailable`.
    assert_eq!(code::<()>(Err(refused)), ErrorCode::NotEnoughNodes);
    server.start_node(registration("n1", "d1"), 1 << 39).await.unwrap();
    eventually("it is copied when one of them is back", || async {
        server.admin().copy(copy()).await.ok().map(drop)
    })
    .await;
    server.stop().await;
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
