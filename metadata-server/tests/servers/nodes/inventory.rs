//! The leader compares the inventories of nodes with the state: orphans are deleted, lost replicas are rebuilt, and a
//! wrong disk is not believed.

use std::sync::atomic::Ordering;

use dfs_proto::v1;
use dfs_types::{ChunkId, ErrorCode, RealmId};

use super::{name, node, node_walks, quick, with_nodes};
use crate::support::uploads::{begin, commit, file_of_many_chunks, page, plan, seal_chunk, stored_file};
use crate::support::{TestServer, code, eventually, registration};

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
