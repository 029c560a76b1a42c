//! Attributes and edits through a real server, which has the keys of the sealed roots.

use std::collections::HashMap;

use dfs_proto::v1::{self, FileChangeCause, ObjectEventKind};
use dfs_types::{Action, Actions, ErrorCode, RealmId};
use tokio::task::JoinSet;

use crate::support::uploads::{begin, bucket, by_path, commit, data_on, page, plan, seal_chunk, stored_file};
use crate::support::{Client, TestServer, code, mutation};

fn map(all: &[(&str, &str)]) -> HashMap<String, String> {
    all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn put(key: &str, metadata: &[(&str, &str)]) -> v1::PutInlineRequest {
    let (path, user_metadata) = (format!("/data/{key}"), map(metadata));
    v1::PutInlineRequest {
        mutation: mutation(),
        path,
        content: "hi".into(),
        user_metadata,
        ..Default::default()
    }
}

fn set(key: &str, attributes: &[(&str, &str)]) -> v1::SetAttributesRequest {
    let (path, attributes) = (format!("/data/{key}"), map(attributes));
    v1::SetAttributesRequest { mutation: mutation(), path, attributes, if_version: None }
}

async fn stat(client: &mut Client, key: &str) -> v1::FileInfo {
    let request = v1::StatRequest { file: by_path(&format!("/data/{key}")), ..Default::default() };
    v1::FileInfo { position: 0, ..client.stat(request).await.unwrap().into_inner() }
}

async fn guest(server: &TestServer, name: &str, actions: Actions) -> Client {
    let key = server.principal(name, v1::Role::User).await;
    let share = v1::ShareBucketRequest {
        mutation: mutation(),
        bucket: "data".into(),
        with: name.into(),
        actions: actions.bits(),
    };
    server.admin().share_bucket(share).await.unwrap();
    server.client_with(Some(&key))
}

#[tokio::test(flavor = "multi_thread")]
async fn attributes_change_in_place_and_concurrent_changes_all_hold() {
    let mut server = TestServer::start().await;
    let nodes = ["n1", "n2", "n3"];
    let mut admin = data_on(&mut server, &nodes).await;
    admin.put_inline(put("small", &[("by", "ann"), (":appends-to", "1")])).await.unwrap();
    stored_file(&server, "/data/large", b"chunk", &nodes).await;
    let all = [("mode", "100755"), ("uid", "7"), ("gid", "8"), ("mtime", "-1.500000000")];
    for key in ["small", "large"] {
        let mut wanted = stat(&mut admin, key).await;
        let mut calls = JoinSet::new();
        for entry in all {
            let mut client = server.admin();
            calls.spawn(async move {
                client.set_attributes(set(key, &[entry])).await.unwrap().into_inner().position
            });
        }
        wanted.attributes_position = calls.join_all().await.into_iter().max().unwrap();
        wanted.user_metadata.extend(map(&all));
        assert_eq!(stat(&mut admin, key).await, wanted);
        let read = v1::OpenReadRequest { file: by_path(&wanted.path), ..Default::default() };
        admin.open_read(read).await.unwrap();
    }

    assert_eq!(admin.set_attributes(set("none", &[])).await.unwrap().into_inner().version, 0, "only a check");
    let request = set("small", &[("uid", "9")]);
    let first = admin.set_attributes(request.clone()).await.unwrap().into_inner();
    let after = Some(first.position - 1);
    let feed =
        v1::ListChangesRequest { bucket: "data".into(), after, with_events: true, ..Default::default() };
    let page = admin.list_changes(feed).await.unwrap().into_inner();
    assert_eq!(page.changes[0].cause(), FileChangeCause::Attributes);
    assert!(page.events.iter().all(|event| event.kind() == ObjectEventKind::Unspecified));
    let delete =
        v1::DeleteRequest { mutation: mutation(), file: by_path("/data/small"), ..Default::default() };
    admin.delete(delete).await.unwrap();
    assert_eq!(admin.set_attributes(request).await.unwrap().into_inner(), first, "a retry");
    assert_eq!(code(admin.set_attributes(set("small", &[("uid", "9")])).await), ErrorCode::NotFound);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_attributes_of_the_same_file_type_change_in_place() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    bucket(&mut admin, "data").await;
    for (key, mode) in [("file", "644"), ("link", "120777"), ("folder/", "40755")] {
        admin.put_inline(put(key, &[("mode", mode)])).await.unwrap();
    }
    for wrong in
        [("by", "bob"), (":customer-key", "1"), ("mode", "40755"), ("uid", "-1"), ("mtime", "1.000000000\n")]
    {
        assert_eq!(
            code(admin.set_attributes(set("file", &[wrong])).await),
            ErrorCode::InvalidArgument,
            "{wrong:?}"
        );
    }
    for (key, mode) in [("file", "120777"), ("link", "100644"), ("link", "644")] {
        assert_eq!(
            code(admin.set_attributes(set(key, &[("mode", mode)])).await),
            ErrorCode::FailedPrecondition
        );
    }
    for (key, mode) in [("file", "100600"), ("link", "120700"), ("folder/", "40700")] {
        admin.set_attributes(set(key, &[("mode", mode)])).await.unwrap();
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_keeps_what_the_name_has_and_a_new_file_gets_a_type() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    bucket(&mut admin, "data").await;
    let old = [
        ("by", "ann"),
        ("md5", "old"),
        (":content-encoding", "gzip"),
        (":appends-to", "1"),
        ("mode", "100600"),
        ("mtime", "1"),
    ];
    let (own, edit) = ([("mode", "100644")], Some(v1::Edit::default()));
    let labelled = |key, kind: &str, metadata| v1::PutInlineRequest {
        content_type: kind.into(),
        tags: map(&[("kind", kind)]),
        ..put(key, metadata)
    };
    for way in ["put", "commit", "copy", "rename"] {
        admin.put_inline(labelled("b.css", "target", &old[..])).await.unwrap();
        admin.put_inline(labelled("a.html", "source", &own[..])).await.unwrap();
        let (to, edit) = ("/data/b.css".to_owned(), edit.clone());
        match way {
            "put" => admin
                .put_inline(v1::PutInlineRequest { edit, ..labelled("b.css", "source", &own[..]) })
                .await
                .map(drop),
            "commit" => {
                let (upload_id, user_metadata) = (begin(&mut admin, &to).await.upload_id, map(&own));
                let commit = v1::CommitUploadRequest {
                    mutation: mutation(),
                    upload_id,
                    user_metadata,
                    edit,
                    ..Default::default()
                };
                admin.commit_upload(commit).await.map(drop)
            }
            "copy" => {
                let from = by_path("/data/a.html");
                admin
                    .copy(v1::CopyRequest { mutation: mutation(), from, to, edit, ..Default::default() })
                    .await
                    .map(drop)
            }
            _ => {
                let from = "/data/a.html".into();
                admin
                    .rename(v1::RenameRequest { mutation: mutation(), from, to, edit, ..Default::default() })
                    .await
                    .map(drop)
            }
        }
        .unwrap();
        let file = stat(&mut admin, "b.css").await;
        assert_eq!((file.content_type.as_str(), file.tags), ("target", map(&[("kind", "target")])), "{way}");
        assert_eq!(file.user_metadata, map(&[("by", "ann"), own[0]]), "{way}");
    }

    admin.set_attributes(set("b.css", &[("mode", "100700")])).await.unwrap();
    let keeps = Some(v1::Edit { keeps_attributes: true, ..Default::default() });
    admin.put_inline(v1::PutInlineRequest { edit: keeps, ..put("b.css", &own) }).await.unwrap();
    assert_eq!(stat(&mut admin, "b.css").await.user_metadata["mode"], "100700");

    let mut blind = guest(&server, "bob", Actions::NONE.with(Action::Write)).await;
    blind.put_inline(v1::PutInlineRequest { edit: edit.clone(), ..put("b.css", &[]) }).await.unwrap();
    let file = stat(&mut admin, "b.css").await;
    assert!(
        file.tags.is_empty() && file.user_metadata.is_empty() && file.content_type.starts_with("text/css")
    );

    // As rsync does it.
    admin.put_inline(put(".index.html.x1", &[])).await.unwrap();
    let (from, to) = ("/data/.index.html.x1".into(), "/data/index.html".into());
    let attributes = [("mtime".to_owned(), "7".to_owned())].into();
    let rename = v1::RenameRequest { mutation: mutation(), from, to, edit, attributes, ..Default::default() };
    let plain = v1::RenameRequest { mutation: mutation(), edit: None, ..rename.clone() };
    assert_eq!(code(admin.rename(plain).await), ErrorCode::FailedPrecondition);
    for _ in ["first", "retry"] {
        let renamed = admin.rename(rename.clone()).await.unwrap().into_inner();
        assert!(renamed.content_type.starts_with("text/html"));
        assert_eq!(renamed.user_metadata["mtime"], "7");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_sees_the_space_of_a_bucket_and_a_reader_does_not() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    bucket(&mut admin, "data").await;
    admin.put_inline(put("a", &[])).await.unwrap();
    let guests = [
        ("ann", Actions::WRITE, Some(2)),
        ("bob", Actions::READ, None),
        ("cy", Actions::NONE.with(Action::Write), None),
    ];
    for (name, actions, bytes) in guests {
        let request = v1::GetBucketRequest { name: "data".into() };
        let bucket = guest(&server, name, actions).await.get_bucket(request).await.unwrap().into_inner();
        assert_eq!(
            (bucket.space.and_then(|space| space.stored).map(|stored| stored.bytes), bucket.usage),
            (bytes, None)
        );
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_finds_the_chunks_that_an_edit_shares() {
    const BYTES: u64 = 10_000;
    let mut server = TestServer::start().await;
    let nodes = ["n1", "n2", "n3"];
    let mut admin = data_on(&mut server, &nodes).await;
    stored_file(&server, "/data/log", &[1; BYTES as usize], &nodes).await;
    // A version that shares all still counts 4 KiB for its chunk.
    for (byte, may_defer, kept) in [(1, false, 4096), (1, true, 2 * 4096), (2, false, 2 * 4096 + BYTES)] {
        let request =
            v1::InitUploadRequest { mutation: mutation(), path: "/data/log".into(), ..Default::default() };
        let open = begin(&mut admin, "/data/log").await;
        let chunk = seal_chunk(&mut admin, &open, &[byte; BYTES as usize]).await;
        let position = plan(&mut admin, &open, &chunk).await.unwrap().position;
        let upload = admin
            .init_upload(v1::InitUploadRequest { may_defer, edit: true, ..request })
            .await
            .unwrap()
            .into_inner();
        let (realm, scope) =
            (RealmId::from_slice(&upload.realm_id).unwrap(), upload.upload_id[..].try_into().unwrap());
        let length = chunk.bytes.len() as u64;
        let receipts = nodes.map(|node| server.fleet.receipt(node, realm, scope, position, chunk.id, length));
        let page = page(&upload, &chunk, receipts.to_vec());
        let mut commit =
            v1::CommitUploadRequest { edit: Some(v1::Edit::default()), ..commit(&upload, BYTES) };
        if may_defer {
            commit.deferred = Some(v1::DeferredContent { deferral: upload.deferral, chunks: page.chunks });
        } else {
            admin.append_page(page).await.unwrap();
        }
        admin.commit_upload(commit).await.unwrap();
        let bucket =
            admin.get_bucket(v1::GetBucketRequest { name: "data".into() }).await.unwrap().into_inner();
        assert_eq!(bucket.usage.unwrap().kept.unwrap().bytes, kept);
    }
    server.stop().await;
}
