//! A member that is left goes on alone, even if the caller who asked for it hangs up. A backup replaces only what is new.

use std::time::Duration;

use dfs_proto::v1;
use dfs_proto::v1::recovery_client::RecoveryClient;
use dfs_proto::v1::{backup_part, snapshot_part};
use dfs_types::ErrorCode;
use futures::StreamExt as _;
use futures::stream;
use metadata_server::server::Doors;
use tokio::sync::oneshot;

use crate::support::uploads::bucket;
use crate::support::{Bearer, TestCluster, TestServer, code, eventually, mutation};

fn client(
    server: &TestServer,
    key: &str,
) -> RecoveryClient<tonic::service::interceptor::InterceptedService<tonic::transport::Channel, Bearer>> {
    RecoveryClient::with_interceptor(server.channel(server.anonymous()), Bearer(Some(key.to_owned())))
}

/// The caller hung up while the new group was being made. The group was made and took effect only at some later
/// restart, when the other members could be back: it would then have taken their place.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_whose_caller_hangs_up_takes_effect_at_once() {
    let mut cluster = TestCluster::start(3).await;
    let user = cluster.servers[0].principal("ann", v1::Role::User).await;
    let left = cluster.servers.remove(0);
    let mut silent = Vec::new();
    for server in cluster.servers {
        let address = server.address.clone();
        server.stop().await;
        // Nobody answers there, and the question has to wait. A closed port would answer at once.
        silent.push(std::net::TcpListener::bind(address).unwrap());
    }
    let request = v1::RecoverRequest { lost: vec!["m2".into(), "m3".into()] };
    assert_eq!(code(client(&left, &user).recover(request.clone()).await), ErrorCode::PermissionDenied);
    let key = left.admin_key.clone();
    let mut admin = client(&left, &key);
    // Silent members are asked for three seconds before anything is made.
    let call = tokio::time::timeout(Duration::from_millis(1_500), admin.recover(request)).await;
    assert!(call.is_err(), "it was too fast to hang up: {call:?}");
    drop(admin);
    eventually("the server ends, to start again in the new group", || {
        let closed = std::net::TcpStream::connect(&left.address).is_err();
        async move { closed.then_some(()) }
    })
    .await;
    left.stop().await;
}

/// Backups come from the state of the server that is asked. One that did not know yet that an API key was revoked gave
/// everything away.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_key_gets_no_backup_from_any_member() {
    let cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    for round in 0..5 {
        let request =
            v1::CreateApiKeyRequest { mutation: mutation(), label: format!("{round}"), ..Default::default() };
        let key = admin.create_api_key(request).await.unwrap().into_inner();
        let mut clients: Vec<_> = cluster.servers.iter().map(|server| client(server, &key.api_key)).collect();
        for client in &mut clients {
            let mut parts = client.backup(v1::BackupRequest::default()).await.unwrap().into_inner();
            while parts.message().await.unwrap().is_some() {}
        }
        let revoke = v1::RevokeApiKeyRequest { mutation: mutation(), credential_id: key.credential_id };
        admin.revoke_api_key(revoke).await.unwrap();
        for client in &mut clients {
            let answer = client.backup(v1::BackupRequest::default()).await.map(drop);
            assert_eq!(code(answer), ErrorCode::Unauthenticated);
        }
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

/// The right was checked when the message was there, and the message had no bound. So any user could make a server keep
/// megabytes for each of many calls, for any length of time.
#[tokio::test(flavor = "multi_thread")]
async fn calls_for_recovery_are_read_only_from_admins_and_within_bounds() {
    let body_bytes = 256 * 1024;
    let server = TestServer::start_with_doors(|_| {}, Doors { body_bytes, ..Doors::default() }).await;
    let user = server.principal("ann", v1::Role::User).await;
    for method in ["Survey", "Recover", "Backup", "Restore"] {
        let endless = axum::body::Body::from_stream(stream::pending::<std::io::Result<Vec<u8>>>());
        let request = http::Request::post(format!("/dfs.v1.Recovery/{method}"))
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {user}"))
            .body(tonic::body::Body::new(endless));
        let answer = tokio::time::timeout(Duration::from_secs(60), server.send(request.unwrap())).await;
        assert_eq!(answer.expect("the server waits for the message").headers["grpc-status"], "7", "{method}");
    }
    let long = v1::BackupRequest { have: vec![vec![0u8; body_bytes / 2].into()], ..Default::default() };
    assert_eq!(code(client(&server, &server.admin_key).backup(long).await), ErrorCode::Overloaded);
    server.stop().await;
}

/// A backup folder with more than 65,536 files could not be brought up to date.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_leaves_out_files_that_are_named_among_250_000() {
    let server = TestServer::start().await;
    let backup = async |request: v1::BackupRequest| {
        // The first backup ends a moment after its last part.
        let begin = || async { client(&server, &server.admin_key).backup(request.clone()).await.ok() };
        let mut parts = eventually("a backup begins", begin).await.into_inner();
        let mut files = Vec::new();
        while let Some(part) = parts.message().await.unwrap() {
            if let Some(backup_part::Part::File(file)) = part.part {
                files.push(file);
            }
        }
        files
    };
    let first = backup(v1::BackupRequest::default()).await;
    let mut prefixes: Vec<u8> = (0..250_000u64).flat_map(u64::to_be_bytes).collect();
    prefixes.extend(first.iter().flat_map(|file| &file.blake3[..8]));
    let second = backup(v1::BackupRequest { have_prefixes: prefixes.into(), ..Default::default() }).await;
    for file in &second {
        assert_eq!(file.omitted, first.iter().any(|known| known.blake3 == file.blake3), "{}", file.name);
    }
    assert!(second.iter().any(|file| file.omitted));
    server.stop().await;
}

/// A backup takes minutes to arrive. What was written into the new cluster meanwhile was acknowledged, and then gone.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_does_not_replace_what_was_written_while_it_came() {
    let server = TestServer::start().await;
    let (mut admin, mut recovery) = (server.admin(), client(&server, &server.admin_key));
    let mut parts = recovery.backup(v1::BackupRequest::default()).await.unwrap().into_inner();
    let mut backup = Vec::new();
    while let Some(part) = parts.message().await.unwrap() {
        let part = match part.part.unwrap() {
            backup_part::Part::Head(head) => snapshot_part::Part::Head(v1::SnapshotHead {
                total_bytes: head.total_bytes,
                ..Default::default()
            }),
            backup_part::Part::File(file) => snapshot_part::Part::File(v1::SnapshotFile {
                name: file.name,
                length: file.length,
                blake3: file.blake3,
            }),
            backup_part::Part::Data(bytes) => snapshot_part::Part::Data(bytes),
        };
        backup.push(v1::SnapshotPart { part: Some(part) });
    }
    let last = backup.pop().unwrap();
    let (go_on, wait) = oneshot::channel::<()>();
    let end = stream::once(async move {
        wait.await.unwrap();
        last
    });
    let restoring = tokio::spawn(async move { recovery.restore(stream::iter(backup).chain(end)).await });
    eventually("the backup is on its way", || async { server.hello().await.state_transfer }).await;
    bucket(&mut admin, "early").await;
    go_on.send(()).unwrap();
    assert_eq!(code(restoring.await.unwrap()), ErrorCode::FailedPrecondition);
    // The server goes on with what it has.
    bucket(&mut admin, "late").await;
    server.stop().await;
}
