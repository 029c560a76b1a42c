//! Rows of the metadata that contradict others, on the disks of real members.

use std::path::Path;

use crate::support::uploads::{data_on, stored_file};
use crate::support::{TestCluster, code, eventually, mutation, state_database};
use dfs_proto::v1;
use dfs_types::{ErrorCode, FileId};
use metadata_core::kv::{Space, WriteSet};
use metadata_core::rows::{self, ChunkKey, chunks::Chunks, files::Files};
use metadata_server::kv::{Compression, StateDb, StoreOptions};

fn put(path: &str, content: &'static str) -> v1::PutInlineRequest {
    v1::PutInlineRequest {
        mutation: mutation(),
        path: path.into(),
        content: content.into(),
        ..Default::default()
    }
}

/// Three members with the files "a" and "b". Then the row of file "a" is taken out of the state of the members named,
/// while all are stopped, as a fault of ours could have left it.
async fn cluster_without_a_row(damaged: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    let request =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(request).await.unwrap();
    let file = admin.put_inline(put("/photos/a", "one")).await.unwrap().into_inner();
    admin.put_inline(put("/photos/b", "one")).await.unwrap();
    let mut writes = WriteSet::default();
    writes.delete(Space::State, rows::key_bytes::<Files>(&FileId::from_slice(&file.file_id).unwrap()));

    let mut disks = Vec::new();
    for server in std::mem::take(&mut cluster.servers) {
        disks.push(server.stop_for_now().await);
    }
    for (name, disk) in ["m1", "m2", "m3"].into_iter().zip(disks) {
        if damaged.contains(&name) {
            change_state(disk.path(), &writes);
        }
        let server = cluster.start_again(name, disk).await;
        cluster.servers.push(server);
    }
    for server in &cluster.servers {
        server.health.until_ready().await;
    }
    cluster
}

fn change_state(disk: &Path, writes: &WriteSet) {
    let options = StoreOptions::new(Compression::Zstd, 1 << 20);
    let db = StateDb::open(&state_database(disk), &options, false).unwrap();
    db.commit(writes, &[]).unwrap();
    db.make_durable().unwrap();
}

/// Every member stopped at the first command that met such a row, and again at each start: one bad row, and no file of
/// the cluster could be read any more.
#[tokio::test(flavor = "multi_thread")]
async fn an_inconsistent_row_costs_no_other_file() {
    let cluster = cluster_without_a_row(&["m1", "m2", "m3"]).await;
    let mut admin = cluster.servers[0].admin();
    let refused = admin.put_inline(put("/photos/a", "two")).await;
    let other = admin.put_inline(put("/photos/b", "two")).await;
    assert!(other.is_ok(), "the other file: {other:?}");
    assert_eq!(code(refused), ErrorCode::Inconsistent);
    let status = admin.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.inconsistent_count, status.inconsistent.len()), (1, 1));
    let found = &status.inconsistent[0];
    assert!(found.row.starts_with("File ") && found.missing && found.commands == 1, "{found:?}");
    // The names of rows can have names of files in them.
    let ann = cluster.servers[0].principal("ann", v1::Role::User).await;
    let mut ann = cluster.servers[0].client_with(Some(&ann));
    let status = ann.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.inconsistent_count, status.inconsistent.len()), (1, 0));
    let checked = admin.check_copies(v1::CheckCopiesRequest::default()).await.unwrap().into_inner();
    assert_eq!((checked.files, checked.unchecked.len(), checked.next_cursor.as_str()), (1, 1, ""));
    for server in cluster.servers {
        server.stop().await;
    }
}

/// The pass over all chunks cannot meet a row that is missing.
#[tokio::test(flavor = "multi_thread")]
async fn the_inventory_sets_aside_a_copy_whose_chunk_has_no_row() {
    let mut cluster = TestCluster::start(1).await;
    let (mut server, nodes) = (cluster.servers.remove(0), ["n1", "n2", "n3"]);
    data_on(&mut server, &nodes).await;
    let file = stored_file(&server, "/data/a", b"content", &nodes).await;
    let mut writes = WriteSet::default();
    let key = ChunkKey { realm: file.realm, chunk: file.chunk.id };
    writes.delete(Space::State, rows::key_bytes::<Chunks>(&key));
    let disk = server.stop_for_now().await;
    change_state(disk.path(), &writes);

    let mut server = cluster.start_again("m1", disk).await;
    server.health.until_ready().await;
    for name in nodes {
        server.add_node(name, name).await;
    }
    eventually("the status lists the row", || {
        let mut admin = server.admin();
        async move {
            let status = admin.cluster_status(v1::ClusterStatusRequest {}).await.ok()?.into_inner();
            status
                .inconsistent
                .iter()
                .any(|found| found.row.starts_with("Chunk ") && found.missing)
                .then_some(())
        }
    })
    .await;
    server.stop().await;
}

/// If a row is wrong on one member only, that member must not decide alone. It stops, like a member whose
/// disk is damaged, and the cluster does what the majority decides.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_alone_meets_an_inconsistent_row_gives_itself_up() {
    let mut cluster = cluster_without_a_row(&["m1"]).await;
    let request = put("/photos/a", "two");
    // If m1 leads, it cannot say whether the command took effect. The next leader answers the repeated
    // request.
    eventually("the file is put", || {
        let (mut admin, request) = (cluster.servers[1].admin(), request.clone());
        async move { admin.put_inline(request).await.ok() }
    })
    .await;
    let why = cluster.servers.remove(0).ended().await;
    // The count of inconsistent rows or the state hash shows it, whichever is compared first.
    assert!(why.message.contains("the state has diverged"), "{why}");
    let mut admin = cluster.servers[0].admin();
    let status = admin.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.inconsistent_count, 0, "the others have no such row");
    for server in cluster.servers {
        server.stop().await;
    }
}
