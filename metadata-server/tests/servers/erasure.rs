//! Stripes of clients and of encoders, as the leader checks them, and readers that know no shards.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use chunk_format::erasure::Stripe;
use dfs_proto::v1;
use dfs_types::{ChunkId, ErasureCode, ErrorCode, RealmId};

use crate::support::uploads::{begin, by_path, commit, data_on, page, plan, seal_chunk, stored_file};
use crate::support::{TestServer, code, eventually, mutation};

#[tokio::test(flavor = "multi_thread")]
async fn a_stripe_counts_only_with_a_witness_of_its_shard_ids() {
    let mut server = TestServer::start().await;
    let mut admin = data_on(&mut server, &["n1", "n2", "n3"]).await;
    let erasure: ErasureCode = "2+1".parse().unwrap();
    let policy = Some(v1::Policy::coded(erasure));
    let set =
        v1::SetBucketRequest { mutation: mutation(), name: "data".into(), policy, ..Default::default() };
    admin.set_bucket(set).await.unwrap();
    let shared = v1::CreateBucketRequest {
        mutation: mutation(),
        name: "shared".into(),
        policy,
        realm: v1::RealmKind::Shared.into(),
        ..Default::default()
    };
    admin.create_bucket(shared).await.unwrap();

    let ids = [1, 2, 3].map(|n| ChunkId([n; 32]));
    for (path, witnessed, refusal) in [
        ("/shared/f", ids, Some(ErrorCode::InvalidArgument)),
        ("/data/f", [ids[0], ids[1], ChunkId([4; 32])], Some(ErrorCode::ReceiptRefused)),
        ("/data/f", ids, None),
    ] {
        let upload = begin(&mut admin, path).await;
        let chunk = seal_chunk(&mut admin, &upload, &vec![7; 1 << 20]).await;
        let epoch = plan(&mut admin, &upload, &chunk).await.unwrap().position;
        let stripe = Stripe::new(chunk.id, 1 << 20, erasure).unwrap();
        let realm = RealmId::from_slice(&upload.realm_id).unwrap().of_shards();
        let scope: [u8; 16] = upload.upload_id.as_ref().try_into().unwrap();
        let receipt =
            |node, id, length| Bytes::from(server.fleet.receipt(node, realm, scope, epoch, id, length));
        let shard = |(index, node)| receipt(node, ids[index], stripe.shard_length(index).unwrap());
        let mut request = page(&upload, &chunk, Vec::new());
        request.chunks[0].stripe = Some(v1::PageStripe {
            shape: Some(v1::StripeShape::new(erasure, ids)),
            receipts: ["n1", "n2", "n3"].into_iter().enumerate().map(shard).collect(),
            witness: receipt("n1", stripe.digest(witnessed), chunk.bytes.len() as u64),
        });
        let appended = admin.append_page(request).await;
        if let Some(refusal) = refusal {
            assert_eq!(code(appended), refusal, "{path}");
        } else {
            appended.unwrap();
            admin.commit_upload(commit(&upload, 1 << 20)).await.unwrap();
        }
    }

    let read = v1::OpenReadRequest { file: by_path("/data/f"), ..Default::default() };
    assert_eq!(code(admin.open_read(read.clone()).await), ErrorCode::FailedPrecondition);
    let read =
        admin.open_read(v1::OpenReadRequest { reads_stripes: true, ..read }).await.unwrap().into_inner();
    assert_eq!((read.chunks[0].nodes.len(), read.chunks[0].stripe.as_ref().unwrap().shards.len()), (0, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_keeps_its_replicas_while_its_encoder_lies() {
    let mut server = TestServer::start().await;
    let nodes = ["n1", "n2", "n3"];
    let mut admin = data_on(&mut server, &nodes).await;
    let file = stored_file(&server, "/data/f", &vec![7; 1 << 20], &nodes).await;
    server.fleet.encoders_lie.store(true, Ordering::Relaxed);
    let policy = Some(v1::Policy::coded("2+1".parse().unwrap()));
    let set =
        v1::SetBucketRequest { mutation: mutation(), name: "data".into(), policy, ..Default::default() };
    admin.set_bucket(set).await.unwrap();
    let replicas = || nodes.iter().filter(|node| file.is_at(&server, node)).count();
    eventually("a second attempt", || async {
        // 2+1 survives the loss of one node, as two replicas do.
        assert!(replicas() >= 2, "the replicas went for wrong parity");
        (*server.fleet.splits.lock().unwrap() >= 2).then_some(())
    })
    .await;
    server.fleet.encoders_lie.store(false, Ordering::Relaxed);
    eventually("the replicas to go", || async { (replicas() == 0).then_some(()) }).await;
    server.stop().await;
}
