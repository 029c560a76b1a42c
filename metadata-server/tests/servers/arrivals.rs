//! What a caller needs in order to delete only what it has seen: a purge that names a delete marker, and the position at which
//! a name got an older version.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use crate::support::uploads::by_path;
use crate::support::{Client, TestServer, code, mutation};

async fn with_bucket(server: &TestServer) -> Client {
    let mut admin = server.admin();
    let bucket = v1::CreateBucketRequest { mutation: mutation(), name: "data".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    admin
}

async fn put(client: &mut Client, path: &str) -> u64 {
    let put = v1::PutInlineRequest {
        mutation: mutation(),
        path: path.into(),
        content: "content".into(),
        ..Default::default()
    };
    client.put_inline(put).await.unwrap().into_inner().version
}

async fn put_and_delete(client: &mut Client, path: &str) -> u64 {
    put(client, path).await;
    let delete = v1::DeleteRequest { mutation: mutation(), file: by_path(path), ..Default::default() };
    client.delete(delete).await.unwrap().into_inner().version
}

/// The only file of the bucket.
async fn listed(client: &mut Client) -> v1::FileInfo {
    let list = v1::ListRequest { bucket: "data".into(), include_deleted: true, ..Default::default() };
    match client.list(list).await.unwrap().into_inner().entries.remove(0).kind {
        Some(v1::list_entry::Kind::File(info)) => info,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_was_written_and_deleted_after_the_list_is_not_purged() {
    let server = TestServer::start().await;
    let mut admin = with_bucket(&server).await;
    let purge = |version| v1::PurgeDeletedRequest {
        mutation: mutation(),
        path: "/data/a".into(),
        version,
        with_moved: false,
    };
    put_and_delete(&mut admin, "/data/a").await;
    let seen = listed(&mut admin).await.version;
    let later = put_and_delete(&mut admin, "/data/a").await;
    for version in [seen, 0] {
        assert_eq!(code(admin.purge_deleted(purge(version)).await), ErrorCode::VersionMismatch);
    }
    let request = purge(later);
    admin.purge_deleted(request.clone()).await.unwrap();
    admin.purge_deleted(request).await.expect("a retry");
    assert_eq!(code(admin.purge_deleted(purge(later)).await), ErrorCode::NotFound);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_renamed_or_current_again_shows_when_it_arrived() {
    let server = TestServer::start().await;
    let mut admin = with_bucket(&server).await;
    let first = put(&mut admin, "/data/a").await;
    let before = listed(&mut admin).await;
    assert_eq!(before.arrived_position, 0);

    let (from, to) = ("/data/a".into(), "/data/b".into());
    admin.rename(v1::RenameRequest { mutation: mutation(), from, to, ..Default::default() }).await.unwrap();
    let renamed = listed(&mut admin).await;
    assert!(renamed.version == first && renamed.arrived_position > before.position, "{renamed:?}");
    let stat = v1::StatRequest { file: by_path("/data/b"), ..Default::default() };
    assert_eq!(admin.stat(stat).await.unwrap().into_inner().arrived_position, renamed.arrived_position);

    let version = Some(put(&mut admin, "/data/b").await);
    let file = by_path("/data/b").map(|file| v1::FileSelector { version, ..file });
    let delete = v1::DeleteRequest { mutation: mutation(), file, ..Default::default() };
    let position = admin.delete(delete).await.unwrap().into_inner().position;
    let revived = listed(&mut admin).await;
    assert_eq!((revived.version, revived.arrived_position), (first, position));
    server.stop().await;
}
