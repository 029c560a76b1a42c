//! What a restore uses: listings with earlier versions, and batches of copies.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};

use crate::support::uploads::bucket;
use crate::support::{Client, TestServer, code, mutation};

async fn put(client: &mut Client, path: &str) {
    let request = v1::PutInlineRequest { mutation: mutation(), path: path.into(), ..Default::default() };
    client.put_inline(request).await.unwrap();
}

fn copy(from: &str, to: &str, if_version: Option<u64>) -> v1::BatchedCopy {
    v1::BatchedCopy { from: from.into(), to: to.into(), if_version, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_copy_of_a_batch_has_its_own_error_and_record_and_is_made_once() {
    let server = TestServer::start().await;
    let (mut admin, key) = (server.admin(), server.principal("ann", v1::Role::User).await);
    let mut ann = server.client_with(Some(&key));
    bucket(&mut admin, "secret").await;
    bucket(&mut ann, "own").await;
    put(&mut admin, "/secret/x").await;
    put(&mut ann, "/own/x").await;
    let copies = vec![
        copy("/own/x", "/own/a", None),
        copy("/own/x", "/own/b", Some(0)),
        copy("/own/x", "/own/x", Some(0)),
        copy("/secret/x", "/own/stolen", None),
        copy("/own/x", "/secret/planted", None),
        copy("/own/x", "no path", None),
    ];
    let batch = v1::CopyBatchRequest { mutation: mutation(), copies: copies.clone() };
    let first = ann.copy_batch(batch.clone()).await.unwrap().into_inner().outcomes;
    assert!(first[..2].iter().all(|made| made.error.is_none() && made.version > 0), "{first:?}");

    let filter = Some(v1::AuditFilter { refused: true, ..Default::default() });
    let log =
        admin.read_audit(v1::ReadAuditRequest { member: "m1".into(), filter, ..Default::default() }).await;
    let asked = log.unwrap().into_inner().entries.into_iter().filter_map(|entry| entry.record?.asked);
    assert_eq!(asked.filter(|asked| asked.operation == "Copy").count(), 4);

    for (copy, outcome) in copies.iter().zip(&first).skip(2) {
        let alone = code(ann.copy(copy.clone().into_request(mutation().unwrap())).await);
        assert_eq!(outcome.error.clone().map(|error| DfsError::from(error).code), Some(alone), "{copy:?}");
    }
    assert_eq!(ann.copy_batch(batch).await.unwrap().into_inner().outcomes, first, "a retry");

    let copies = vec![copies[0].clone(); v1::BatchedCopy::MAX_PER_BATCH + 1];
    let too_many = ann.copy_batch(v1::CopyBatchRequest { mutation: mutation(), copies }).await;
    assert_eq!(code(too_many), ErrorCode::LimitExceeded);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_has_earlier_versions_only_for_callers_who_may_see_history() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    bucket(&mut admin, "docs").await;
    put(&mut admin, "/docs/x").await;
    let read_and_list = v1::CreateApiKeyRequest { mutation: mutation(), actions: 3, ..Default::default() };
    let key = admin.create_api_key(read_and_list).await.unwrap().into_inner().api_key;
    let restore_point = Some(v1::RestorePoint { as_of_unix_ms: Some(1), ..Default::default() });
    let request = v1::ListRequest { bucket: "docs".into(), restore_point, ..Default::default() };
    for (mut client, earlier) in [(admin, 1), (server.client_with(Some(&key)), 0)] {
        let page = client.list(request.clone()).await.unwrap().into_inner();
        assert_eq!((page.entries.len(), page.earlier.len()), (1, earlier));
    }
    server.stop().await;
}
