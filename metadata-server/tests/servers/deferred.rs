//! Uploads that come into the state with their first page, or with their commit.

use std::sync::atomic::Ordering;

use chunk_format::seal::{plain_hash, seal, sealed_length};
use dfs_proto::v1;
use dfs_types::{ErrorCode, NodeId, RealmId, Secret};

use crate::support::uploads::{Sealed, bucket, by_path, commit, data_on, page};
use crate::support::{Client, TestServer, code, mutation, registration};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const CONTENT: &[u8] = b"deferred";

/// A deferred upload whose only chunk is on all nodes.
struct Sent {
    upload: v1::InitUploadResponse,
    chunk: Sealed,
    page: v1::AppendPageRequest,
}

fn plan_of_content() -> v1::PlanChunksRequest {
    let sealed_length = sealed_length(CONTENT.len() as u64);
    v1::PlanChunksRequest {
        hashes: vec![v1::PlainChunk { index: 0, plain_hash: plain_hash(CONTENT).to_vec().into() }],
        unsealed: vec![v1::SealedChunk { sealed_length, ..Default::default() }],
        ..Default::default()
    }
}

fn begin(path: &str) -> v1::InitUploadRequest {
    v1::InitUploadRequest {
        mutation: mutation(),
        path: path.into(),
        may_defer: true,
        first_plan: Some(plan_of_content()),
        ..Default::default()
    }
}

impl Sent {
    async fn new(server: &TestServer, client: &mut Client, request: v1::InitUploadRequest) -> Self {
        let upload = client.init_upload(request).await.unwrap().into_inner();
        assert!(!upload.deferral.is_empty());
        let plan = upload.first_plan.clone().unwrap();
        assert_eq!(plan.plans[0].nodes.len(), 3);
        let secret = Secret::from_slice(&plan.secrets[0].secret).unwrap();
        let sealed = seal(&secret, CONTENT).unwrap();
        let chunk = Sealed { id: sealed.id, secret, bytes: sealed.bytes, plain: CONTENT.to_vec() };
        let mut sent = Self { page: Default::default(), upload, chunk };
        sent.store(server, plan.position);
        sent
    }

    fn store(&mut self, server: &TestServer, epoch: u64) {
        let realm = RealmId::from_slice(&self.upload.realm_id).unwrap();
        let scope: [u8; 16] = self.upload.upload_id.as_ref().try_into().unwrap();
        let (id, length) = (self.chunk.id, self.chunk.bytes.len() as u64);
        let receipts = NODES.map(|node| server.fleet.receipt(node, realm, scope, epoch, id, length));
        let deferral = self.upload.deferral.clone();
        self.page = v1::AppendPageRequest { deferral, ..page(&self.upload, &self.chunk, receipts.to_vec()) };
    }

    fn content(&self) -> Option<v1::DeferredContent> {
        Some(v1::DeferredContent { deferral: self.upload.deferral.clone(), chunks: self.page.chunks.clone() })
    }

    fn commit(&self) -> v1::CommitUploadRequest {
        v1::CommitUploadRequest { deferred: self.content(), ..commit(&self.upload, CONTENT.len() as u64) }
    }

    fn plan(&self) -> v1::PlanChunksRequest {
        let (upload_id, deferral) = (self.upload.upload_id.clone(), self.upload.deferral.clone());
        v1::PlanChunksRequest { upload_id, deferral, ..plan_of_content() }
    }

    fn abort(&self) -> v1::AbortUploadRequest {
        let (upload_id, deferral) = (self.upload.upload_id.clone(), self.upload.deferral.clone());
        v1::AbortUploadRequest { mutation: mutation(), upload_id, deferral, ..Default::default() }
    }

    async fn is_in_state(&self, client: &mut Client) -> bool {
        client
            .get_upload(v1::GetUploadRequest {
                upload_id: self.upload.upload_id.clone(),
                ..Default::default()
            })
            .await
            .is_ok()
    }

    /// The file has this chunk, with the secret that opens it.
    async fn is_file(&self, client: &mut Client, path: &str) -> bool {
        let request = v1::OpenReadRequest { file: by_path(path), ..Default::default() };
        let Ok(opened) = client.open_read(request).await else { return false };
        let chunks = opened.into_inner().chunks;
        chunks.len() == 1 && chunks[0].secret[..] == self.chunk.secret.expose()[..]
    }
}

/// The operations in the log of changes (""), or in that of a member.
async fn recorded(client: &mut Client, member: &str) -> Vec<String> {
    let request = v1::ReadAuditRequest { member: member.into(), ..Default::default() };
    let entries = client.read_audit(request).await.unwrap().into_inner().entries;
    let asked = entries.into_iter().filter_map(|entry| entry.record?.asked);
    asked.filter(|asked| asked.path == "/data/a").map(|asked| asked.operation).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commit_is_the_only_change_and_may_be_repeated() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let sent = Sent::new(&server, &mut admin, begin("/data/a")).await;
    assert!(!sent.is_in_state(&mut admin).await);
    let request = sent.commit();
    let first = admin.commit_upload(request.clone()).await.unwrap().into_inner();
    assert_eq!(first.copies, 3);
    assert_eq!(recorded(&mut admin, "").await, ["CommitUpload"]);
    assert_eq!(recorded(&mut admin, "m1").await, ["InitUpload"]);
    for again in [request, sent.commit()] {
        assert_eq!(admin.commit_upload(again).await.unwrap().into_inner().version, first.version);
    }
    assert!(sent.is_file(&mut admin, "/data/a").await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_brings_it_into_the_state_and_an_abort_ends_it_for_good() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let dropped = Sent::new(&server, &mut admin, begin("/data/a")).await;
    admin.abort_upload(dropped.abort()).await.unwrap();
    assert_eq!(recorded(&mut admin, "m1").await, ["InitUpload", "AbortUpload"]);
    admin.append_page(dropped.page.clone()).await.unwrap();
    assert!(dropped.is_in_state(&mut admin).await);
    admin.abort_upload(dropped.abort()).await.unwrap();
    assert_eq!(code(admin.commit_upload(dropped.commit()).await), ErrorCode::UploadNotFound);

    let kept = Sent::new(&server, &mut admin, begin("/data/a")).await;
    admin.append_page(kept.page.clone()).await.unwrap();
    admin.commit_upload(commit(&kept.upload, CONTENT.len() as u64)).await.unwrap();
    assert!(kept.is_file(&mut admin, "/data/a").await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferral_serves_only_its_user_and_its_upload() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let key = server.principal("ann", v1::Role::User).await;
    let mut ann = server.client_with(Some(&key));
    bucket(&mut ann, "anns").await;
    let sent = Sent::new(&server, &mut ann, begin("/anns/a")).await;
    let other = Sent::new(&server, &mut ann, begin("/anns/b")).await;
    ann.plan_chunks(sent.plan()).await.unwrap();
    assert_eq!(code(admin.plan_chunks(sent.plan()).await), ErrorCode::UploadNotFound);
    let mut flipped = sent.upload.deferral.to_vec();
    flipped[30] ^= 1;
    for deferral in [flipped.into(), sent.upload.deferral.slice(..9), other.upload.deferral] {
        let request = v1::PlanChunksRequest { deferral, ..sent.plan() };
        assert_eq!(code(ann.plan_chunks(request).await), ErrorCode::UploadNotFound);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_refuses_at_the_beginning_and_again_at_the_commit() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let sent = Sent::new(&server, &mut admin, begin("/data/a")).await;
    let quota = v1::SetQuotaRequest {
        mutation: mutation(),
        bucket: "data".into(),
        limits: Some(v1::Quota { bytes: Some(3), files: None }),
        ..Default::default()
    };
    admin.set_quota(quota).await.unwrap();
    let late = v1::InitUploadRequest { expected_size: 8, ..begin("/data/b") };
    assert_eq!(code(admin.init_upload(late).await), ErrorCode::QuotaExceeded);
    assert_eq!(code(admin.commit_upload(sent.commit()).await), ErrorCode::QuotaExceeded);
    assert!(!sent.is_in_state(&mut admin).await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_deduplication_each_upload_has_one_secret_of_its_own() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let realm = v1::RealmKind::None.into();
    let alone =
        v1::CreateBucketRequest { mutation: mutation(), name: "alone".into(), realm, ..Default::default() };
    admin.create_bucket(alone).await.unwrap();
    let one = Sent::new(&server, &mut admin, begin("/alone/a")).await;
    let two = Sent::new(&server, &mut admin, begin("/alone/a")).await;
    assert_ne!(one.chunk.id, two.chunk.id);
    for _ in ["deferred", "in the state"] {
        let secrets = admin.plan_chunks(one.plan()).await.unwrap().into_inner().secrets;
        assert!(secrets[0].secret[..] == one.chunk.secret.expose()[..]);
        admin.append_page(one.page.clone()).await.unwrap();
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_takes_one_change() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &NODES).await;
    let whole = v1::InitUploadRequest { multipart: true, first_plan: None, ..begin("/data/a") };
    let whole = admin.init_upload(whole).await.unwrap().into_inner();
    assert!(whole.deferral.is_empty());
    let part = v1::InitUploadRequest { part_of: whole.upload_id.clone(), ..begin("/data/a") };
    let sent = Sent::new(&server, &mut admin, part).await;
    let etag = v1::EntityTag { digest: vec![1; 16].into(), parts: 0 };
    let request = v1::PutPartRequest {
        mutation: mutation(),
        upload_id: sent.upload.upload_id.clone(),
        number: 1,
        chunks: 1,
        size: CONTENT.len() as u64,
        etag: Some(etag.clone()),
        checksum: None,
        deferred: sent.content(),
    };
    admin.put_part(request).await.unwrap();
    assert_eq!(recorded(&mut admin, "").await, ["InitUpload", "PutPart"]);
    let parts = vec![v1::ChosenPart { number: 1, digest: etag.digest }];
    let complete = v1::CompleteMultipartRequest {
        mutation: mutation(),
        upload_id: whole.upload_id,
        parts,
        ..Default::default()
    };
    assert_ne!(admin.complete_multipart(complete).await.unwrap().into_inner().version, 0);
    assert!(sent.is_file(&mut admin, "/data/a").await);
    server.stop().await;
}

/// The nodes come back with older data directories between their receipts and the commit.
#[tokio::test(flavor = "multi_thread")]
async fn copies_that_may_be_gone_are_confirmed_before_the_one_change() {
    let mut server = TestServer::start().await;
    server.fleet.without_inventories.store(true, Ordering::Relaxed);
    let mut admin = data_on(&mut server, &NODES).await;
    let mut sent = Sent::new(&server, &mut admin, begin("/data/a")).await;
    // So that the registrations come at a later position than the receipts.
    bucket(&mut admin, "later").await;
    for name in NODES {
        server.fleet.nodes.lock().unwrap().get_mut(&NodeId::new(name).unwrap()).unwrap().chunks.clear();
        server.start_node(registration(name, name), 1 << 39).await.unwrap();
    }
    assert_eq!(code(admin.commit_upload(sent.commit()).await), ErrorCode::ChunksMissing);
    assert!(!sent.is_file(&mut admin, "/data/a").await);
    let epoch = admin.plan_chunks(sent.plan()).await.unwrap().into_inner().position;
    sent.store(&server, epoch);
    admin.commit_upload(sent.commit()).await.unwrap();
    assert_eq!(recorded(&mut admin, "").await, ["CommitUpload"]);
    server.stop().await;
}

/// The nodes of the chunks with these numbers, in one plan of a new deferred upload.
async fn placed(client: &mut Client, numbers: &[u8]) -> Vec<Vec<String>> {
    let request = v1::InitUploadRequest { first_plan: None, ..begin("/data/a") };
    let v1::InitUploadResponse { upload_id, deferral, .. } =
        client.init_upload(request).await.unwrap().into_inner();
    let chunk = |(index, number): (u32, &u8)| v1::SealedChunk {
        index,
        chunk_id: vec![*number; 32].into(),
        sealed_length: sealed_length(1 << 20),
        ..Default::default()
    };
    let sealed = (0..).zip(numbers).map(chunk).collect();
    let request = v1::PlanChunksRequest { upload_id, deferral, sealed, ..Default::default() };
    let plans = client.plan_chunks(request).await.unwrap().into_inner().plans;
    let name = |planned: v1::PlannedNode| planned.node.unwrap().node_id;
    plans.into_iter().map(|plan| plan.nodes.into_iter().map(name).collect()).collect()
}

/// By the hash alone, some disks of a busy cluster had twice the work of others.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_in_flight_spread_evenly_and_equal_ones_share_their_nodes() {
    let nodes = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8", "n9"];
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &nodes).await;
    let mut plans = Vec::new();
    for upload in 0..15 {
        plans.extend(placed(&mut admin, &[2 * upload, 2 * upload + 1]).await);
        let counts = nodes.map(|node| plans.iter().flatten().filter(|name| *name == node).count());
        let share = 3 * plans.len() / nodes.len();
        assert!(counts.iter().all(|count| *count <= share + 2), "{counts:?}");
    }
    assert_eq!(placed(&mut admin, &[7, 8]).await, plans[7..9]);
    let repeated = placed(&mut admin, &[100, 100, 100]).await;
    assert!(repeated.iter().all(|nodes| *nodes == repeated[0]), "{repeated:?}");
    server.stop().await;
}
