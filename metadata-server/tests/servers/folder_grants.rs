//! Folder grants through the service: a holder who tries everything outside the folder, S3, rights in lists, and names.

use dfs_proto::v1;
use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{ErrorCode, RealmId};
use test_requests::{Need, Things, is_refusal};

use crate::gateway::{new_key, signed};
use crate::matrix::{OPERATIONS, try_one};
use crate::support::uploads::{begin, by_path, commit, page, plan, seal_chunk};
use crate::support::{Client, TestServer, code, mutation};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const READ: u32 = 3;
const EDIT: u32 = 79;

fn share(path: &str, with: &str, actions: u32) -> v1::ShareFolderRequest {
    v1::ShareFolderRequest { mutation: mutation(), path: path.into(), with: with.into(), actions }
}

fn put(key: &str) -> v1::PutInlineRequest {
    let path = format!("/photos/{key}");
    v1::PutInlineRequest { mutation: mutation(), path, content: "one".into(), ..Default::default() }
}

fn list(prefix: &str) -> v1::ListRequest {
    v1::ListRequest { bucket: "photos".into(), prefix: prefix.into(), ..Default::default() }
}

/// Ann, and Jonas, who may edit `mine/` of her bucket.
async fn with_holder(server: &TestServer) -> (Client, Client, Things) {
    let mut ann = server.client_with(Some(&server.principal("ann", v1::Role::User).await));
    let jonas = server.client_with(Some(&server.principal("jonas", v1::Role::User).await));
    server.principal("bob", v1::Role::User).await;
    let things = Things::make(&mut server.admin(), &mut ann, "photos", &[]).await.unwrap();
    ann.share_folder(share("/photos/mine/", "jonas", EDIT)).await.unwrap();
    (ann, jonas, things)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_is_refused_every_operation_outside_the_folder() {
    let server = TestServer::start().await;
    let (mut ann, mut jonas, things) = with_holder(&server).await;
    for (operation, need) in OPERATIONS {
        let is_tried_below = ["GetBucket", "NewReaders"].contains(operation);
        if !is_tried_below && ![Need::Anything, Need::Whole, Need::User].contains(&need(&things)) {
            let answer = try_one(&mut jonas, &things, operation).await;
            assert!(answer.is_some_and(is_refusal), "{operation}: {answer:?}");
        }
    }

    // No program takes it for a grant of the bucket.
    let get = || v1::GetBucketRequest { name: "photos".into() };
    assert_eq!(ann.get_bucket(get()).await.unwrap().into_inner().permissions, []);
    assert_eq!(jonas.get_bucket(get()).await.unwrap().into_inner().usage, None);
    assert_eq!(jonas.list_buckets(v1::ListBucketsRequest::default()).await.unwrap().into_inner().buckets, []);

    // A move that the holder could not carry out tells nothing of who would read the file.
    ann.share_folder(share("/photos/other/", "bob", READ)).await.unwrap();
    let arrival =
        v1::Arrival { from: "/photos/x".into(), to: "/photos/other/y".into(), ..Default::default() };
    let readers = || v1::NewReadersRequest { arrivals: vec![arrival.clone()], ..Default::default() };
    for (client, count) in [(&mut ann, 1), (&mut jonas, 0)] {
        let page = client.new_readers(readers()).await.unwrap().into_inner();
        assert_eq!((page.readers.len(), page.more, page.next_cursor.as_str()), (count, 0, ""));
    }

    // A rename into the folder does not tell the old name, and no cursor leaves the folder.
    let (from, to) = ("/photos/x".into(), "/photos/mine/y".into());
    let rename = v1::RenameRequest { mutation: mutation(), from, to, ..Default::default() };
    let after = Some(ann.rename(rename).await.unwrap().into_inner().position - 1);
    let feed = v1::ListChangesRequest {
        bucket: "photos".into(),
        prefix: "mine/".into(),
        after,
        ..Default::default()
    };
    let changes = jonas.list_changes(feed).await.unwrap().into_inner().changes;
    assert_eq!(Vec::from_iter(changes.iter().map(|change| change.key.as_str())), ["mine/y"]);
    let trash = v1::ListRequest { include_deleted: true, start_after: "a".into(), ..list("mine/") };
    assert_eq!(jonas.list(trash).await.unwrap().into_inner().entries.len(), 1);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_uploads_links_and_uses_s3_in_the_folder() {
    let server = TestServer::start().await;
    let (mut ann, mut jonas, _) = with_holder(&server).await;
    let upload_id = begin(&mut jonas, "/photos/mine/big").await.upload_id;
    jonas
        .abort_upload(v1::AbortUploadRequest { mutation: mutation(), upload_id, ..Default::default() })
        .await
        .unwrap();
    let (link_id, path) = (vec![7; 16].into(), "/photos/mine/".into());
    let link = v1::CreateLinkRequest { mutation: mutation(), link_id, path, ..Default::default() };
    jonas.create_link(link).await.unwrap();

    let key = new_key(&mut jonas).await;
    let by_s3 = async |method: &str, path: &str| {
        server.gateway_with(&server.admit(signed(&key, method, path)).await.ticket)
    };
    by_s3("PUT", "/photos/mine/a").await.put_inline(put("mine/a")).await.unwrap();
    assert_eq!(code(by_s3("PUT", "/photos/a").await.put_inline(put("a")).await), ErrorCode::PermissionDenied);
    let mut lister = by_s3("GET", "/photos").await;
    assert_eq!(lister.list(list("mine/")).await.unwrap().into_inner().entries.len(), 1);
    for prefix in ["", "mine", "folder/"] {
        assert_eq!(code(lister.list(list(prefix)).await), ErrorCode::PermissionDenied, "{prefix}");
    }
    assert!(ann.share_folder(share("/photos/mine/", "jonas", 0)).await.unwrap().into_inner().changed);
    assert_eq!(code(lister.list(list("mine/")).await), ErrorCode::PermissionDenied);
    server.stop().await;
}

/// Sends one chunk of a new upload, and returns the commit that would end it.
async fn send_chunk(server: &TestServer, client: &mut Client, path: &str) -> v1::CommitUploadRequest {
    let upload = begin(client, path).await;
    let chunk = seal_chunk(client, &upload, path.as_bytes()).await;
    let epoch = plan(client, &upload, &chunk).await.unwrap().position;
    let realm = RealmId::from_slice(&upload.realm_id).unwrap();
    let scope: [u8; 16] = upload.upload_id.as_ref().try_into().unwrap();
    let length = chunk.bytes.len() as u64;
    let receipts = NODES.map(|node| server.fleet.receipt(node, realm, scope, epoch, chunk.id, length));
    client.append_page(page(&upload, &chunk, receipts.to_vec())).await.unwrap();
    commit(&upload, path.len() as u64)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_commits_a_large_upload_only_while_the_grant_holds() {
    let mut server = TestServer::start().await;
    for node in NODES {
        server.add_node(node, node).await;
    }
    let (mut ann, mut jonas, _) = with_holder(&server).await;
    let request = send_chunk(&server, &mut jonas, "/photos/mine/big").await;
    let first = jonas.commit_upload(request.clone()).await.unwrap().into_inner();
    // The row of the upload has lost its key by now.
    let again = v1::CommitUploadRequest { mutation: mutation(), ..request };
    assert_eq!(jonas.commit_upload(again).await.unwrap().into_inner().version, first.version);
    let read = v1::OpenReadRequest { file: by_path("/photos/mine/big"), ..Default::default() };
    assert_eq!(jonas.open_read(read).await.unwrap().into_inner().chunks.len(), 1);

    // A grant of another folder does not keep the upload alive.
    let late = send_chunk(&server, &mut jonas, "/photos/mine/late").await;
    ann.share_folder(share("/photos/other/", "jonas", EDIT)).await.unwrap();
    ann.share_folder(share("/photos/mine/", "jonas", 0)).await.unwrap();
    assert_eq!(code(jonas.commit_upload(late).await), ErrorCode::PermissionDenied);
    server.stop().await;
}

/// A cursor names the last row that its page examined, so no page may end among deleted files. The name index skips them.
/// `find.rs` and `published.rs` test the sealed cursors of the calls that do end there.
#[tokio::test(flavor = "multi_thread")]
async fn the_cursor_of_a_list_does_not_name_a_deleted_file() {
    const FILES: u32 = 500;
    const RENAMES: u32 = MAX_LIST_ROWS_EXAMINED / FILES;
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let mut reader = server.client_with(Some(&server.principal("jonas", v1::Role::User).await));
    let (name, versioning) = ("photos".into(), v1::Versioning::On.into());
    let bucket = v1::CreateBucketRequest { mutation: mutation(), name, versioning, ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    admin.share_folder(share("/photos/mine/", "jonas", READ)).await.unwrap();
    for number in 0..FILES {
        admin.put_inline(put(&format!("mine/00/dismissal {number}"))).await.unwrap();
    }
    // Each rename leaves a delete marker for each file.
    for round in 0..RENAMES {
        let [from, to] = [round, round + 1].map(|folder| format!("/photos/mine/{folder:02}/"));
        let rename = v1::RenamePrefixRequest { mutation: mutation(), from, to, ..Default::default() };
        admin.rename_prefix(rename).await.unwrap();
    }
    let first = reader.list(list("mine/")).await.unwrap().into_inner();
    assert_eq!((first.entries.len(), first.next_cursor.as_str()), (FILES as usize, ""));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_has_the_rights_of_its_caller() {
    let server = TestServer::start().await;
    let (mut ann, mut jonas, _) = with_holder(&server).await;
    ann.share_folder(share("/photos/folder/", "authenticated", READ)).await.unwrap();
    let reader = v1::Rights { read: true, link: true, ..Default::default() };
    let editor = v1::Rights { write: true, delete: true, versions: true, ..reader };
    let owner = v1::Rights { purge: true, share: true, publish: true, manage: true, ..editor };
    assert_eq!(ann.list(list("")).await.unwrap().into_inner().rights, Some(owner));
    assert_eq!(jonas.list(list("mine/")).await.unwrap().into_inner().rights, Some(editor));
    let shared =
        jonas.list_shared_folders(v1::ListSharedFoldersRequest::default()).await.unwrap().into_inner();
    assert_eq!(
        Vec::from_iter(shared.folders.iter().map(|folder| (folder.path.as_str(), folder.rights))),
        [("/photos/folder/", Some(reader)), ("/photos/mine/", Some(editor))]
    );
    for (path, with, actions) in [
        ("/photos/", "bob", READ),
        ("/photos/mine", "bob", READ),
        ("/photos/mine/", "bob", 63),
        ("/photos/mine/", "everyone", READ),
    ] {
        let refused = ann.share_folder(share(path, with, actions)).await;
        assert_eq!(code(refused), ErrorCode::InvalidArgument, "{path} {with} {actions}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_administrators_are_offered_names_that_they_do_not_know() {
    let server = TestServer::start().await;
    let (ann, ..) = with_holder(&server).await;
    let offered = async |mut client: Client, prefix: &str| {
        let request = v1::ListGranteesRequest { bucket: "photos".into(), prefix: prefix.into() };
        let found = client.list_grantees(request).await.unwrap().into_inner().grantees;
        Vec::from_iter(found.into_iter().map(|grantee| grantee.name))
    };
    assert_eq!(offered(ann.clone(), "").await, ["jonas"]);
    assert!(offered(ann.clone(), "bo").await.is_empty());
    assert_eq!(offered(ann, "Bob").await, ["bob"]);
    assert_eq!(offered(server.admin(), "bo").await, ["bob"]);
    server.stop().await;
}
