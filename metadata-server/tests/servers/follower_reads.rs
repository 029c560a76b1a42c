//! Followers serve batches of reads, and give the same answers as the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_proto::v1::file_selector::By;
use dfs_proto::{signed as along, v1};
use dfs_types::{ErrorCode, SystemClock};
use metadata_server::server::Doors;
use prost::Message as _;
use transport::Role;

use crate::audit::{Skipping, put_empty, read};
use crate::gateway::{new_key, read_batch, signed};
use crate::support::uploads::bucket;
use crate::support::{Client, TestCluster, TestServer, eventually, mutation};

const PATH: &str = "/photos/a";

/// A cluster with the file [`PATH`] and an S3 key. The leader is the first of its servers.
async fn prepared(mut cluster: TestCluster) -> (TestCluster, Client, v1::S3KeyInfo) {
    let mut admin = cluster.servers[0].admin();
    bucket(&mut admin, "photos").await;
    put_empty(&mut admin, PATH).await;
    let key = new_key(&mut admin).await;
    for server in &cluster.servers {
        server.admit(signed(&key, "GET", PATH)).await;
    }
    let members = admin.list_members(v1::ListMembersRequest::default()).await.unwrap().into_inner().members;
    let leader = members.into_iter().find(|member| member.leader).unwrap();
    cluster.servers.sort_by_key(|server| server.address != leader.address);
    let admin = cluster.servers[0].admin();
    (cluster, admin, key)
}

fn name(server: &TestServer) -> String {
    server.own_tls.identity().unwrap().id.to_string()
}

fn by_key(key: &v1::S3KeyInfo) -> String {
    along::to_credential(&signed(key, "GET", PATH)).unwrap()
}

/// Opens the file so many times in one batch.
async fn open(server: &TestServer, shown: &str, times: usize) -> Result<v1::BatchedOutcome, ErrorCode> {
    let file = Some(v1::FileSelector { by: Some(By::Path(PATH.into())), version: None });
    let read = v1::BatchedRead {
        method: "OpenRead".into(),
        request: v1::OpenReadRequest { file, ..Default::default() }.encode_to_vec().into(),
        authorization: format!("Bearer {shown}"),
        request_id: "batched".into(),
        plain_http: false,
    };
    Ok(read_batch(server, server.tls(Role::Gateway, "g1"), vec![read; times]).await?.remove(0))
}

/// A busy machine may keep a follower from catching up in time.
async fn served(server: &TestServer, shown: &str, times: usize) -> v1::BatchedOutcome {
    eventually("a batch is served", || async { open(server, shown, times).await.ok() }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_serves_what_was_acknowledged_and_refuses_what_was_revoked() {
    let (mut cluster, mut admin, key) = prepared(TestCluster::start(3).await).await;
    for size in 1..=18 {
        let content = vec![7; size].into();
        let put =
            v1::PutInlineRequest { mutation: mutation(), path: PATH.into(), content, ..Default::default() };
        admin.put_inline(put).await.unwrap();
        let outcome = served(&cluster.servers[1 + size % 2], &by_key(&key), 1).await;
        let info = v1::OpenReadResponse::decode(outcome.response).unwrap().info.unwrap();
        assert_eq!(info.size, size as u64);
    }
    let follower = &cluster.servers[1];
    let filter = v1::AuditFilter { request_id: "batched".into(), ..Default::default() };
    assert_eq!(read(&mut admin, &name(follower), filter).await.len(), 9, "the follower has the records");
    assert!(served(follower, &follower.admin_key, 1).await.send_alone, "the leader watches API keys");

    let doomed = new_key(&mut admin).await;
    let ticket = follower.admit(signed(&doomed, "GET", PATH)).await.ticket;
    let credential_id = doomed.credential_id.clone();
    admin.revoke_api_key(v1::RevokeApiKeyRequest { mutation: mutation(), credential_id }).await.unwrap();
    for shown in [by_key(&doomed), ticket] {
        let outcome = served(follower, &shown, 1).await;
        assert!(outcome.response.is_empty() && (outcome.error.is_some() || outcome.send_alone));
    }

    let alone = cluster.servers.pop().unwrap();
    for server in cluster.servers.drain(..).rev() {
        server.stop().await;
    }
    assert_eq!(open(&alone, &by_key(&key), 1).await.err(), Some(ErrorCode::Unavailable));
    alone.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_at_all_members_add_up_to_an_alarm() {
    let clock = Arc::new(Skipping { machine: SystemClock::new(), skipped_ms: AtomicU64::new(0) });
    let doors = || Doors { clock: clock.clone(), ..Doors::default() };
    let started =
        TestCluster::start_with_doors(3, |settings| settings.alarms = vec!["unusual_reads=25".into()], doors);
    let (cluster, admin, key) = prepared(started.await).await;
    clock.skipped_ms.store(20 * 60_000, Ordering::SeqCst);
    for server in &cluster.servers {
        // A follower reports the reads of one batch with the next.
        for times in [12, 1] {
            assert!(!served(server, &by_key(&key), times).await.response.is_empty());
        }
    }
    let leader = name(&cluster.servers[0]);
    let event = eventually("the alarm", || async {
        read(&mut admin.clone(), &leader, v1::AuditFilter { events: true, ..Default::default() }).await.pop()
    });
    assert_eq!(event.await.record.unwrap().event, "unusual_reads");
    for server in cluster.servers {
        server.stop().await;
    }
}
