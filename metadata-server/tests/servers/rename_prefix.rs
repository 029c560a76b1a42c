//! Renaming a folder through the service: retries, the feed, and REST with the folder's links.

use dfs_proto::v1::{self, FileChangeCause, FileChangeKind};
use dfs_types::{DfsError, ErrorCode};
use serde_json::json;

use crate::rest_calls::with;
use crate::support::{Client, TestServer, code, eventually, mutation};

async fn with_folder(server: &TestServer) -> Client {
    let mut admin = server.admin();
    let bucket = v1::CreateBucketRequest { mutation: mutation(), name: "data".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    for key in ["d/1", "d/sub/2"] {
        let put = v1::PutInlineRequest {
            mutation: mutation(),
            path: format!("/data/{key}"),
            content: key.into(),
            ..Default::default()
        };
        admin.put_inline(put).await.unwrap();
    }
    admin
}

fn request(from: &str, to: &str) -> v1::RenamePrefixRequest {
    v1::RenamePrefixRequest { mutation: mutation(), from: from.into(), to: to.into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_is_renamed_once_and_at_one_position_of_the_feed() {
    let server = TestServer::start().await;
    let mut admin = with_folder(&server).await;
    for (from, to) in [("/data/", "/data/e"), ("/data/d", "/other/d"), ("/data/d", "/data/d/e")] {
        assert_eq!(code(admin.rename_prefix(request(from, to)).await), ErrorCode::InvalidArgument, "{to}");
    }
    let rename = request("/data/d", "/data/e/");
    let moved = admin.rename_prefix(rename.clone()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(moved.renamed.iter().map(|file| file.key.as_str())), ["e/1", "e/sub/2"]);
    assert_eq!(admin.rename_prefix(rename).await.unwrap().into_inner(), moved, "a retry");
    assert_eq!(code(admin.rename_prefix(request("/data/d", "/data/f")).await), ErrorCode::NotFound);

    let after = Some(moved.position - 1);
    let feed = v1::ListChangesRequest { bucket: "data".into(), after, limit: 1, ..Default::default() };
    let changes = admin.list_changes(feed).await.unwrap().into_inner().changes;
    assert!(
        changes.iter().all(|one| (one.position, one.cause()) == (moved.position, FileChangeCause::Rename))
    );
    let (gone, put) = (FileChangeKind::Delete, FileChangeKind::Put);
    assert_eq!(
        Vec::from_iter(changes.iter().map(|one| (one.kind(), one.key.as_str()))),
        [(gone, "d/1"), (gone, "d/sub/2"), (put, "e/1"), (put, "e/sub/2")]
    );
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rest_renames_a_folder_and_ends_its_links() {
    let server = TestServer::start().await;
    with_folder(&server).await;
    let link = with(&server, "POST", "/links", &[], json!({"path": "/data/d/sub/"})).await;
    assert_eq!(link.status, 201, "{}", link.text);
    let rename = async |from: &str, to: &str| {
        with(&server, "POST", "/folders/rename", &[], json!({"from": from, "to": to})).await
    };
    let moved = rename("/data/d", "/data/e").await;
    assert_eq!(moved.json, json!({"files": 2, "ended_links": 1, "links_incomplete": false}));
    assert_eq!(rename("/data/d", "/data/f").await.status, 404);
    server.stop().await;
}

/// Apply cannot read tags, so the leader compares those of each file.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_moves_a_folder_file_by_file_under_a_policy_on_tags() {
    let server = TestServer::start().await;
    let mut admin = with_folder(&server).await;
    for (key, class) in [("d/1", "open"), ("d/sub/2", "open"), ("s/1", "open"), ("s/2", "secret")] {
        let tags = [("class".to_owned(), class.to_owned())].into();
        let put = v1::PutInlineRequest {
            mutation: mutation(),
            path: format!("/data/{key}"),
            tags,
            ..Default::default()
        };
        admin.put_inline(put).await.unwrap();
    }
    let policy = json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*",
        "Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}},
    }]});
    let set = v1::SetBucketAccessRequest {
        mutation: mutation(),
        name: "data".into(),
        setting: v1::AccessSetting::Policy.into(),
        policy: policy.to_string(),
        ..Default::default()
    };
    admin.set_bucket_access(set).await.unwrap();

    for (from, to, files, error) in [("d", "e", 2, None), ("s", "t", 1, Some(ErrorCode::PermissionDenied))] {
        let (from, to) = (format!("/data/{from}"), format!("/data/{to}"));
        let begin = v1::MoveFolderRequest { mutation: mutation(), from, to, ..Default::default() };
        let move_id = admin.move_folder(begin.clone()).await.unwrap().into_inner().move_id;
        assert_eq!(admin.move_folder(begin).await.unwrap().into_inner().move_id, move_id, "a retry");
        let ended = eventually("the end of the move", || async {
            let ask = v1::GetFolderMoveRequest { bucket: "data".into(), move_id };
            Some(server.admin().get_folder_move(ask).await.unwrap().into_inner()).filter(|state| state.ended)
        })
        .await;
        assert_eq!((ended.files, ended.error.map(|error| DfsError::from(error).code)), (files, error));
    }
    server.stop().await;
}
