//! A node lacks so many copies that the loss waits for an operator. They stay listed, do not count, and are repaired.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::{ErrorCode, NodeId};
use tokio::sync::Barrier;

use crate::support::uploads::{
    Stored, begin, by_path, commit, data_on, file_of_many_chunks, page, plan, stored_file,
};
use crate::support::{TestServer, code, eventually, mutation};

const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];

fn name(text: &str) -> NodeId {
    NodeId::new(text).unwrap()
}

/// Three files on the first three nodes. No node takes a copy from repair.
async fn cluster(nodes: &[&str]) -> (TestServer, Vec<Stored>) {
    let mut server = TestServer::start_with(|settings| settings.inventory_interval_ms = Some(50)).await;
    data_on(&mut server, nodes).await;
    let mut files = Vec::new();
    for path in ["/data/a", "/data/b", "/data/c"] {
        files.push(stored_file(&server, path, path.as_bytes(), &NODES[..3]).await);
    }
    server.fleet.refusing.lock().unwrap().extend(nodes.iter().map(|node| (name(node), 0)));
    (server, files)
}

async fn held(server: &TestServer, node: &str) -> v1::NodeInfo {
    eventually("the loss is held", || async {
        let info = server
            .admin()
            .get_node(v1::GetNodeRequest { node_id: node.into(), only_here_after: None })
            .await
            .unwrap();
        Some(info.into_inner()).filter(|info| info.absence_held && info.absent_chunks == 3)
    })
    .await
}

fn hold_next_inventory(server: &TestServer) -> Arc<Barrier> {
    let barrier = Arc::new(Barrier::new(2));
    *server.fleet.held_inventory.lock().unwrap() = Some((name("n2"), Arc::clone(&barrier)));
    barrier
}

async fn each_has(server: &TestServer, files: &[Stored], holds: impl Fn(&v1::ChunkLocations) -> bool) {
    for file in files {
        eventually("the copies are as expected", || async {
            holds(&file.copies(server).await).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn held_copies_do_not_count_are_made_elsewhere_and_count_again_with_the_right_disk() {
    let (server, files) = cluster(&NODES).await;
    server.fleet.refusing.lock().unwrap().remove(&name("n4"));
    let disk = std::mem::take(&mut server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks);
    held(&server, "n2").await;
    each_has(&server, &files, |copies| copies.present == 3).await;
    assert!(files.iter().all(|file| file.is_at(&server, "n4")));
    assert_eq!(held(&server, "n2").await.chunks, 3);

    server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks = disk;
    each_has(&server, &files, |copies| copies.locations.iter().all(|at| !at.doubted)).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_copies_are_made_again_on_their_node_if_there_is_no_other() {
    let (server, files) = cluster(&NODES[..3]).await;
    server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks.clear();
    held(&server, "n2").await;
    assert_eq!(files[0].copies(&server).await.present, 2);
    eventually("one disk may fail", || async {
        let status = server.admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
        status.fault_tolerance.filter(|may| may.disks == 1)
    })
    .await;
    server.fleet.refusing.lock().unwrap().clear();
    each_has(&server, &files, |copies| copies.present == 3).await;
    assert!(files.iter().all(|file| file.is_at(&server, "n2")));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_upload_does_not_commit_on_held_copies() {
    let (server, files) = cluster(&NODES[..3]).await;
    let mut admin = server.admin();
    let upload = begin(&mut admin, "/data/same").await;
    assert!(plan(&mut admin, &upload, &files[0].chunk).await.unwrap().plans[0].stored);
    admin.append_page(page(&upload, &files[0].chunk, Vec::new())).await.unwrap();
    server.fleet.nodes.lock().unwrap().values_mut().for_each(|node| node.chunks.clear());
    each_has(&server, &files, |copies| (copies.present, copies.locations.len()) == (0, 3)).await;
    let size = files[0].chunk.plain.len() as u64;
    assert_eq!(code(admin.commit_upload(commit(&upload, size)).await), ErrorCode::ChunksMissing);
    server.stop().await;
}

/// Chunks that were purged while the leader waited for an inventory counted as absent, and it advised `confirm-loss`.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_that_are_purged_during_an_inventory_are_no_loss() {
    let mut server = TestServer::start_with(|settings| {
        (settings.inventory_interval_ms, settings.trash_period_ms) = (Some(50), Some(100));
    })
    .await;
    let mut admin = data_on(&mut server, &NODES[..3]).await;
    let paths = ["/data/a", "/data/b", "/data/c"];
    for path in paths {
        stored_file(&server, path, path.as_bytes(), &NODES[..3]).await;
    }
    let during = hold_next_inventory(&server);
    during.wait().await;
    for path in paths {
        let file = by_path(path);
        let purge = v1::DeleteRequest { mutation: mutation(), file, purge: true, ..Default::default() };
        admin.delete(purge).await.unwrap();
    }
    eventually("the node has deleted them", || async {
        server.fleet.nodes.lock().unwrap()[&name("n2")].chunks.is_empty().then_some(())
    })
    .await;
    // The next walk would clear the alarm.
    let next = hold_next_inventory(&server);
    during.wait().await;
    next.wait().await;
    let request = v1::GetNodeRequest { node_id: "n2".into(), only_here_after: None };
    let info = admin.get_node(request).await.unwrap().into_inner();
    next.wait().await;
    assert_eq!((info.absence_held, info.absent_chunks), (false, 0));
    server.stop().await;
}

/// The purged chunks counted as listed. So the loss of all others looked small, and was struck off without an operator.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_that_are_purged_during_an_inventory_hide_no_loss() {
    let mut server = TestServer::start_with(|settings| {
        (settings.inventory_interval_ms, settings.trash_period_ms) = (Some(50), Some(100));
    })
    .await;
    let mut admin = data_on(&mut server, &NODES[..3]).await;
    for path in ["/data/a", "/data/b", "/data/c"] {
        stored_file(&server, path, path.as_bytes(), &NODES[..3]).await;
    }
    file_of_many_chunks(&server, "/data/many", 300, &NODES[..3]).await;
    let during = hold_next_inventory(&server);
    during.wait().await;
    let file = by_path("/data/many");
    let purge = v1::DeleteRequest { mutation: mutation(), file, purge: true, ..Default::default() };
    admin.delete(purge).await.unwrap();
    eventually("the node has deleted them", || async {
        (server.fleet.nodes.lock().unwrap()[&name("n2")].chunks.len() == 3).then_some(())
    })
    .await;
    server.fleet.nodes.lock().unwrap().get_mut(&name("n2")).unwrap().chunks.clear();
    during.wait().await;
    assert_eq!(held(&server, "n2").await.chunks, 3);
    server.stop().await;
}
