//! What a read token is good for, and what it is not.

use bytes::Bytes;
use dfs_proto::v1;
use dfs_proto::v1::file_selector::By;
use dfs_types::ErrorCode;

use crate::support::uploads::{by_path, data_on, stored_file};
use crate::support::{Client, TestServer, code, mutation};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

/// With a key that may read and list.
async fn reader(server: &TestServer, label: &str) -> Client {
    let request = v1::CreateApiKeyRequest {
        mutation: mutation(),
        label: label.into(),
        actions: 3,
        ..Default::default()
    };
    server.client_with(Some(&server.admin().create_api_key(request).await.unwrap().into_inner().api_key))
}

/// The request that goes on with a new read of this path.
async fn begin(client: &mut Client, path: &str) -> v1::OpenReadRequest {
    let request = v1::OpenReadRequest { file: by_path(path), ..Default::default() };
    let first = client.open_read(request).await.unwrap().into_inner();
    let info = first.info.unwrap();
    let file = Some(v1::FileSelector { by: Some(By::FileId(info.file_id)), version: Some(info.version) });
    v1::OpenReadRequest { file, read_token: first.read_token, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_token_is_good_for_one_version_and_one_credential() {
    let mut server = TestServer::start().await;
    data_on(&mut server, &NODES).await;
    let (mut ann, mut bob) = (reader(&server, "ann").await, reader(&server, "bob").await);
    let one = stored_file(&server, "/data/a", b"one", &NODES).await;
    let first = begin(&mut ann, "/data/a").await;
    stored_file(&server, "/data/a", b"two", &NODES).await;
    let second = begin(&mut ann, "/data/a").await;
    stored_file(&server, "/data/a", b"three", &NODES).await;

    let plan = ann.open_read(first.clone()).await.unwrap().into_inner();
    assert_eq!(plan.chunks[0].chunk_id, one.chunk.id.to_vec());
    assert_eq!(code(bob.open_read(first.clone()).await), ErrorCode::PermissionDenied);
    let mut changed = first.read_token.to_vec();
    changed[3] ^= 1;
    for read_token in [Bytes::new(), "short".into(), changed.into(), second.read_token] {
        let request = v1::OpenReadRequest { read_token, ..first.clone() };
        assert_eq!(code(ann.open_read(request).await), ErrorCode::PermissionDenied);
    }
    let stat = v1::StatRequest { file: first.file, ..Default::default() };
    assert_eq!(code(ann.stat(stat).await), ErrorCode::PermissionDenied);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_follows_its_version_through_renames_until_it_is_purged() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let mut ann = reader(&server, "ann").await;
    let stored = stored_file(&server, "/data/a", b"one", &NODES).await;
    for path in ["/data/b", "/data/c", "/data/d"] {
        stored_file(&server, path, path.as_bytes(), &NODES).await;
    }
    let mut request = begin(&mut ann, "/data/a").await;
    for renames in [&[("a", "b"), ("b", "free"), ("free", "c")][..], &[("c", "d")][..]] {
        for (from, to) in renames {
            let (from, to) = (format!("/data/{from}"), format!("/data/{to}"));
            admin
                .rename(v1::RenameRequest { mutation: mutation(), from, to, ..Default::default() })
                .await
                .unwrap();
        }
        let plan = ann.open_read(request.clone()).await.unwrap().into_inner();
        assert_eq!(plan.chunks[0].chunk_id, stored.chunk.id.to_vec());
        request.read_token = plan.read_token;
    }
    let purge = v1::DeleteRequest {
        mutation: mutation(),
        file: by_path("/data/d"),
        purge: true,
        ..Default::default()
    };
    admin.delete(purge).await.unwrap();
    assert_eq!(code(ann.open_read(request).await), ErrorCode::NotFound);
    server.stop().await;
}
