//! Multipart uploads and ETags through real servers. Nodes are fakes, and this test has the sealed bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chunk_format::seal::{open, sealed_length};
use dfs_proto::v1;
use dfs_proto::v1::list_entry::Kind;
use dfs_types::limits::MAX_PAGE_CHUNKS;
use dfs_types::{ChunkId, ErrorCode, RealmId, Secret};

use crate::support::uploads::{self, by_path, commit, data_on, page, plan, seal_chunk};
use crate::support::{Client, Fleet, TestCluster, TestServer, code, eventually, mutation};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn etag(of: &[u8], parts: u32) -> v1::EntityTag {
    v1::EntityTag { digest: Bytes::copy_from_slice(&blake3::hash(of).as_bytes()[..16]), parts }
}

/// A multipart upload, and the sealed chunks of its parts.
struct Upload {
    fleet: Arc<Fleet>,
    path: String,
    id: Bytes,
    sealed: BTreeMap<Bytes, Bytes>,
}

impl Upload {
    /// `server` has the nodes.
    async fn begin(server: &TestServer, client: &mut Client, path: &str) -> Self {
        let request = v1::InitUploadRequest {
            mutation: mutation(),
            path: path.into(),
            multipart: true,
            content_type: "text/plain".into(),
            user_metadata: [("colour".to_owned(), "green".to_owned())].into(),
            tags: [("kind".to_owned(), "film".to_owned())].into(),
            ..Default::default()
        };
        let id = client.init_upload(request).await.unwrap().into_inner().upload_id;
        Self { fleet: Arc::clone(&server.fleet), path: path.into(), id, sealed: BTreeMap::new() }
    }

    async fn begin_part(&self, client: &mut Client) -> Result<v1::InitUploadResponse, tonic::Status> {
        let request = v1::InitUploadRequest {
            mutation: mutation(),
            path: self.path.clone(),
            part_of: self.id.clone(),
            ..Default::default()
        };
        client.init_upload(request).await.map(tonic::Response::into_inner)
    }

    fn receipts(&self, part: &v1::InitUploadResponse, at: u64, chunk: ChunkId, sealed: u64) -> Vec<Vec<u8>> {
        let realm = RealmId::from_slice(&part.realm_id).unwrap();
        let scope: [u8; 16] = part.upload_id.as_ref().try_into().unwrap();
        NODES[..2].iter().map(|node| self.fleet.receipt(node, realm, scope, at, chunk, sealed)).collect()
    }

    /// Puts a part of one chunk. Returns how a completion names it.
    async fn put(&mut self, client: &mut Client, number: u32, content: &[u8]) -> v1::ChosenPart {
        let part = self.begin_part(client).await.unwrap();
        let chunk = seal_chunk(client, &part, content).await;
        let planned = plan(client, &part, &chunk).await.unwrap();
        let receipts = self.receipts(&part, planned.position, chunk.id, chunk.bytes.len() as u64);
        client.append_page(page(&part, &chunk, receipts)).await.unwrap();
        self.sealed.insert(chunk.id.to_vec().into(), chunk.bytes.clone());
        keep(client, &part, number, 1, content).await
    }

    /// Puts a part of so many chunks of one byte each. They need no content, because nobody opens them.
    async fn put_long(&self, client: &mut Client, number: u32, count: usize) -> v1::ChosenPart {
        let part = self.begin_part(client).await.unwrap();
        let at = client.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner().position;
        let chunk = |place: usize| {
            let id = ChunkId(*blake3::hash(format!("{number} {place}").as_bytes()).as_bytes());
            let receipts = self.receipts(&part, at, id, sealed_length(1));
            v1::PageChunk {
                chunk_id: id.to_vec().into(),
                size: 1,
                secret: vec![1; 32].into(),
                receipts: receipts.into_iter().map(Into::into).collect(),
                ..Default::default()
            }
        };
        let request = v1::AppendPageRequest {
            upload_id: part.upload_id.clone(),
            first_index: 0,
            chunks: (0..count).map(chunk).collect(),
            mutation: mutation(),
            ..Default::default()
        };
        client.append_page(request).await.unwrap();
        keep(client, &part, number, count, &vec![0; count]).await
    }

    async fn complete(
        &self,
        client: &mut Client,
        parts: &[v1::ChosenPart],
    ) -> Result<v1::CompleteMultipartResponse, tonic::Status> {
        loop {
            let request = v1::CompleteMultipartRequest {
                mutation: mutation(),
                upload_id: self.id.clone(),
                parts: parts.to_vec(),
                etag: Some(etag(b"whole", parts.len() as u32)),
                user_metadata: [("size".to_owned(), "small".to_owned())].into(),
                ..Default::default()
            };
            let answer = client.complete_multipart(request).await?.into_inner();
            if answer.version != 0 {
                return Ok(answer);
            }
        }
    }

    async fn abort(&self, client: &mut Client) -> Result<(), tonic::Status> {
        let request =
            v1::AbortUploadRequest { mutation: mutation(), upload_id: self.id.clone(), ..Default::default() };
        client.abort_upload(request).await.map(drop)
    }

    async fn list(
        &self,
        client: &mut Client,
        after: u32,
        limit: u32,
    ) -> Result<v1::ListPartsResponse, tonic::Status> {
        let request = v1::ListPartsRequest { upload_id: self.id.clone(), after, limit };
        client.list_parts(request).await.map(tonic::Response::into_inner)
    }

    /// The content of the file, opened as a client does it.
    async fn content(&self, client: &mut Client) -> Vec<u8> {
        let request = v1::OpenReadRequest { file: by_path(&self.path), ..Default::default() };
        let read = client.open_read(request).await.unwrap().into_inner();
        let mut all = Vec::new();
        for chunk in &read.chunks {
            let secret = Secret::from_slice(&chunk.secret).unwrap();
            let id = ChunkId::from_slice(&chunk.chunk_id).unwrap();
            all.extend_from_slice(&open(&secret, chunk.size, &id, &self.sealed[&chunk.chunk_id]).unwrap());
        }
        all
    }
}

/// Makes an upload with all its chunks a part.
async fn keep(
    client: &mut Client,
    part: &v1::InitUploadResponse,
    number: u32,
    chunks: usize,
    content: &[u8],
) -> v1::ChosenPart {
    let etag = etag(content, 0);
    let request = v1::PutPartRequest {
        mutation: mutation(),
        upload_id: part.upload_id.clone(),
        number,
        chunks: chunks as u32,
        size: content.len() as u64,
        etag: Some(etag.clone()),
        checksum: Some(v1::Checksum { kind: v1::checksum::Kind::Crc32.into(), value: vec![7; 4].into() }),
        ..Default::default()
    };
    client.put_part(request).await.unwrap();
    v1::ChosenPart { number, digest: etag.digest }
}

async fn stat(client: &mut Client, path: &str) -> v1::FileInfo {
    let request = v1::StatRequest { file: by_path(path), ..Default::default() };
    client.stat(request).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_come_in_any_order_through_any_member() {
    let mut cluster = TestCluster::start(3).await;
    let mut one = data_on(&mut cluster.servers[0], &NODES).await;
    let mut two = cluster.servers[1].admin();
    let mut upload = Upload::begin(&cluster.servers[0], &mut one, "/data/film").await;
    let third = upload.put(&mut two, 3, b"three").await;
    let old = upload.put(&mut one, 1, b"old").await;
    let second = upload.put(&mut two, 2, b"two").await;
    let first = upload.put(&mut one, 1, b"one").await;

    let open = v1::ListMultipartsRequest { bucket: "data".into(), ..Default::default() };
    let open = two.list_multiparts(open).await.unwrap().into_inner();
    assert!(!open.more && open.uploads.len() == 1 && open.uploads[0].upload_id == upload.id);
    assert_eq!((open.uploads[0].path.as_str(), open.uploads[0].owner_name.as_str()), ("/data/film", "admin"));
    let begins = upload.list(&mut two, 0, 2).await.unwrap();
    let numbers =
        |page: &v1::ListPartsResponse| page.parts.iter().map(|part| part.number).collect::<Vec<_>>();
    assert_eq!((numbers(&begins), begins.more), (vec![1, 2], true));
    assert_eq!((begins.parts[0].size, &begins.parts[0].etag), (3, &Some(etag(b"one", 0))));
    assert_eq!(begins.parts[0].checksum.as_ref().unwrap().value[..], [7; 4]);
    let ends = upload.list(&mut one, 2, 2).await.unwrap();
    assert_eq!((numbers(&ends), ends.more), (vec![3], false));

    for wrong in [
        vec![],
        vec![old, second.clone(), third.clone()],
        vec![second.clone(), first.clone()],
        vec![first.clone(), v1::ChosenPart { number: 4, ..third.clone() }],
    ] {
        assert_eq!(code(upload.complete(&mut two, &wrong).await), ErrorCode::InvalidArgument, "{wrong:?}");
    }
    let parts = [first, second, third];
    let done = upload.complete(&mut two, &parts).await.unwrap();
    assert_eq!((done.size, done.chunks_done), (11, 3));
    let again = upload.complete(&mut one, &parts).await.unwrap();
    assert_eq!((again.version, again.size), (done.version, 11));
    assert_eq!(code(upload.complete(&mut one, &parts[..2]).await), ErrorCode::UploadNotFound);
    assert_eq!(upload.content(&mut one).await, b"onetwothree");
    let info = stat(&mut two, "/data/film").await;
    assert_eq!((info.content_type.as_str(), info.etag), ("text/plain", Some(etag(b"whole", 3))));
    assert_eq!(
        (info.user_metadata["colour"].as_str(), info.user_metadata["size"].as_str()),
        ("green", "small")
    );
    assert_eq!(info.tags["kind"], "film");

    assert_eq!(code(upload.list(&mut one, 0, 0).await), ErrorCode::UploadNotFound);
    assert_eq!(code(upload.begin_part(&mut one).await), ErrorCode::UploadNotFound);
    for server in cluster.servers {
        server.stop().await;
    }
}

/// The chunks of a part become chunks of the whole. So they are sealed with the same secrets, also where each upload has
/// secrets of its own.
#[tokio::test(flavor = "multi_thread")]
async fn parts_become_a_file_in_buckets_of_all_realms() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    for (name, realm) in [
        ("private", v1::RealmKind::Private),
        ("shared", v1::RealmKind::Shared),
        ("none", v1::RealmKind::None),
    ] {
        let request = v1::CreateBucketRequest {
            mutation: mutation(),
            name: name.into(),
            realm: realm.into(),
            ..Default::default()
        };
        admin.create_bucket(request).await.unwrap();
        let mut upload = Upload::begin(&server, &mut admin, &format!("/{name}/f")).await;
        let mut parts = Vec::new();
        for (number, content) in [(1, "same"), (2, "other"), (3, "same")] {
            parts.push(upload.put(&mut admin, number, content.as_bytes()).await);
        }
        assert_eq!(upload.sealed.len(), 2, "equal parts are stored once");
        upload.complete(&mut admin, &parts).await.unwrap();
        assert_eq!(upload.content(&mut admin).await, b"sameothersame", "{name}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_owner_and_administrators_add_parts() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let (ann, bob) =
        (server.principal("ann", v1::Role::User).await, server.principal("bob", v1::Role::User).await);
    let (mut ann, mut bob) = (server.client_with(Some(&ann)), server.client_with(Some(&bob)));
    for user in ["ann", "bob"] {
        let share = v1::ShareBucketRequest {
            mutation: mutation(),
            bucket: "data".into(),
            with: user.into(),
            actions: 15,
        };
        admin.share_bucket(share).await.unwrap();
    }
    let mut upload = Upload::begin(&server, &mut ann, "/data/hers").await;
    let first = upload.put(&mut ann, 1, b"one").await;
    assert_eq!(code(upload.begin_part(&mut bob).await), ErrorCode::UploadNotFound);
    assert_eq!(code(upload.list(&mut bob, 0, 0).await), ErrorCode::UploadNotFound);
    assert_eq!(
        code(upload.complete(&mut bob, std::slice::from_ref(&first)).await),
        ErrorCode::UploadNotFound
    );
    assert_eq!(code(upload.abort(&mut bob).await), ErrorCode::UploadNotFound);
    // Who manages the bucket can end the upload, and not look for chunks in the realm of ann.
    let carol = server.principal("carol", v1::Role::User).await;
    let mut carol = server.client_with(Some(&carol));
    let share = v1::ShareBucketRequest {
        mutation: mutation(),
        bucket: "data".into(),
        with: "carol".into(),
        actions: 63,
    };
    admin.share_bucket(share).await.unwrap();
    assert_eq!(upload.list(&mut carol, 0, 0).await.unwrap().parts.len(), 1);
    assert_eq!(code(upload.begin_part(&mut carol).await), ErrorCode::UploadNotFound);
    let hashes = vec![v1::PlainChunk { index: 0, plain_hash: vec![1; 32].into() }];
    let plan = v1::PlanChunksRequest { upload_id: upload.id.clone(), hashes, ..Default::default() };
    assert_eq!(code(carol.plan_chunks(plan).await), ErrorCode::UploadNotFound);
    // The chunks of the administrator's part are in the realm of ann too.
    let second = upload.put(&mut admin, 2, b"two").await;
    upload.complete(&mut ann, &[first, second]).await.unwrap();
    assert_eq!(upload.content(&mut ann).await, b"onetwo");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_count_for_the_quota_until_the_upload_is_aborted() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let limits = Some(v1::Quota { bytes: Some(10), files: None });
    let quota =
        v1::SetQuotaRequest { mutation: mutation(), bucket: "data".into(), limits, ..Default::default() };
    admin.set_quota(quota).await.unwrap();
    let mut upload = Upload::begin(&server, &mut admin, "/data/f").await;
    upload.put(&mut admin, 1, b"123456").await;
    upload.put(&mut admin, 2, b"12").await;
    let usage = |mut admin: Client| async move {
        let request = v1::GetBucketRequest { name: "data".into() };
        let usage = admin.get_bucket(request).await.unwrap().into_inner().usage;
        usage.unwrap_or_default().uploads.unwrap_or_default()
    };
    assert_eq!(usage(admin.clone()).await, v1::Amount { bytes: 8, files: 2 });

    // Pages of one's own would be counted nowhere.
    let whole = v1::InitUploadResponse { upload_id: upload.id.clone(), ..Default::default() };
    let chunk = seal_chunk(&mut admin, &whole, b"uncounted").await;
    assert_eq!(code(admin.append_page(page(&whole, &chunk, vec![])).await), ErrorCode::FailedPrecondition);
    assert_eq!(code(admin.commit_upload(commit(&whole, 9)).await), ErrorCode::FailedPrecondition);

    upload.abort(&mut admin).await.unwrap();
    eventually("the parts are gone", || {
        let usage = usage(admin.clone());
        async move { (usage.await == v1::Amount::default()).then_some(()) }
    })
    .await;
    server.stop().await;
}

/// The second caller believed that the file had his part.
#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_became_an_empty_file_is_not_completed_with_another_list() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let mut upload = Upload::begin(&server, &mut admin, "/data/empty").await;
    let full = [upload.put(&mut admin, 1, b"content").await];
    let part = upload.begin_part(&mut admin).await.unwrap();
    let empty = [keep(&mut admin, &part, 2, 0, b"").await];
    let first = upload.complete(&mut admin, &empty).await.unwrap();
    assert_eq!(code(upload.complete(&mut admin, &full).await), ErrorCode::UploadNotFound);
    assert_eq!(upload.complete(&mut admin, &empty).await.unwrap().version, first.version);
    server.stop().await;
}

/// Two clients complete the upload with different lists. The file is that of one of them.
#[tokio::test(flavor = "multi_thread")]
async fn two_completions_at_once_do_not_mix() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let upload = Upload::begin(&server, &mut admin, "/data/long").await;
    let count = 700;
    let parts = [upload.put_long(&mut admin, 1, count).await, upload.put_long(&mut admin, 2, count).await];
    assert!(2 * count > MAX_PAGE_CHUNKS, "one page would do");
    let (mut one, mut two) = (server.admin(), server.admin());
    let answers = tokio::join!(upload.complete(&mut one, &parts), upload.complete(&mut two, &parts[1..]));
    let chunks = match answers {
        (Ok(both), Err(_)) => (both.chunks_done, 2 * count as u32),
        (Err(_), Ok(second)) => (second.chunks_done, count as u32),
        (one, two) => panic!("{one:?} and {two:?}"),
    };
    assert_eq!(chunks.0, chunks.1);
    assert_eq!(stat(&mut admin, "/data/long").await.chunks, chunks.1);
    // The last chunk is that of part 2, whichever list it was.
    let request = v1::OpenReadRequest {
        file: by_path("/data/long"),
        offset: u64::from(chunks.1) - 1,
        ..Default::default()
    };
    let read = admin.open_read(request).await.unwrap().into_inner();
    let last = blake3::hash(format!("2 {}", count - 1).as_bytes());
    assert_eq!((read.chunks.len(), &read.chunks[0].chunk_id[..]), (1, &last.as_bytes()[..]));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etags_are_shown_wherever_a_file_is() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let small = |etag| v1::PutInlineRequest {
        mutation: mutation(),
        path: "/data/small".into(),
        content: "x".into(),
        content_type: "text/plain".into(),
        etag,
        ..Default::default()
    };
    let short = v1::EntityTag { digest: vec![1; 15].into(), parts: 0 };
    assert_eq!(code(admin.put_inline(small(Some(short))).await), ErrorCode::InvalidArgument);
    admin.put_inline(small(None)).await.unwrap();
    assert_eq!(stat(&mut admin, "/data/small").await.etag, None);
    admin.put_inline(small(Some(etag(b"x", 0)))).await.unwrap();
    let upload = uploads::begin(&mut admin, "/data/large").await;
    let chunk = seal_chunk(&mut admin, &upload, b"large").await;
    let at = plan(&mut admin, &upload, &chunk).await.unwrap().position;
    let (realm, scope) = (RealmId::from_slice(&upload.realm_id).unwrap(), upload.upload_id.as_ref());
    let receipt = |node: &&str| {
        server.fleet.receipt(node, realm, scope.try_into().unwrap(), at, chunk.id, chunk.bytes.len() as u64)
    };
    admin.append_page(page(&upload, &chunk, NODES.iter().map(receipt).collect())).await.unwrap();
    let request = v1::CommitUploadRequest { etag: Some(etag(b"large", 1)), ..commit(&upload, 5) };
    admin.commit_upload(request).await.unwrap();

    let rename = v1::RenameRequest {
        mutation: mutation(),
        from: "/data/small".into(),
        to: "/data/moved".into(),
        ..Default::default()
    };
    assert_eq!(admin.rename(rename).await.unwrap().into_inner().etag, Some(etag(b"x", 0)));
    // Another bucket has another key.
    uploads::bucket(&mut admin, "other").await;
    let copy = v1::CopyRequest {
        mutation: mutation(),
        from: by_path("/data/moved"),
        to: "/other/copy".into(),
        replace_metadata: true,
        content_type: "image/png".into(),
        ..Default::default()
    };
    let copied = admin.copy(copy).await.unwrap().into_inner();
    assert_eq!((copied.etag, copied.content_type.as_str()), (Some(etag(b"x", 0)), "image/png"));

    for (bucket, expected) in [
        ("data", vec![("/data/large", etag(b"large", 1)), ("/data/moved", etag(b"x", 0))]),
        ("other", vec![("/other/copy", etag(b"x", 0))]),
    ] {
        let list = v1::ListRequest { bucket: bucket.into(), ..Default::default() };
        let entries = admin.list(list).await.unwrap().into_inner().entries;
        let found: Vec<_> = entries
            .iter()
            .filter_map(|entry| match &entry.kind {
                Some(Kind::File(file)) => Some((file.path.as_str(), file.etag.clone()?)),
                _ => None,
            })
            .collect();
        assert_eq!(found, expected);
    }
    let versions = v1::ListVersionsRequest { file: by_path("/data/moved"), cursor: String::new(), limit: 0 };
    let versions = admin.list_versions(versions).await.unwrap().into_inner().versions;
    let etags: Vec<_> = versions.into_iter().map(|version| version.etag).collect();
    assert_eq!(etags, [Some(etag(b"x", 0)), None]);
    server.stop().await;
}
