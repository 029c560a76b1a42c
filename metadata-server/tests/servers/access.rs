//! Who may call: keys, roles, other tenants, certificates.

use std::time::Duration;

use crate::support::uploads::begin;
use crate::support::{Client, TestCluster, TestServer, code, eventually, held_port, mutation};
use dfs_proto::v1;
use dfs_proto::v1::file_selector::By;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_KEY_QUESTIONS;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;
use transport::Role;

async fn bucket(client: &mut Client, name: &str) -> Result<tonic::Response<v1::Bucket>, tonic::Status> {
    client
        .create_bucket(v1::CreateBucketRequest {
            mutation: mutation(),
            name: name.into(),
            ..Default::default()
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_key_of_this_cluster_nothing_is_answered() {
    let server = TestServer::start().await;
    let key = &server.admin_key;
    let mut forged = key.clone().into_bytes();
    let last = forged.last_mut().unwrap();
    *last = if *last == b'0' { b'1' } else { b'0' };
    let forged = String::from_utf8(forged).unwrap();
    let stranger = format!("dfs_{}_{}", "00".repeat(16), "00".repeat(32));
    for bad in [
        None,
        Some(""),
        Some("admin"),
        Some(&key[..key.len() - 1]),
        Some(forged.as_str()),
        Some(stranger.as_str()),
    ] {
        let mut client = server.client_with(bad);
        let answer = client.who_am_i(v1::WhoAmIRequest {}).await;
        assert_eq!(code(answer), ErrorCode::Unauthenticated, "{bad:?}");
        assert_eq!(server.rest("GET", "/nodes", bad, "").await.status, 401, "{bad:?}");
        assert_eq!(server.rest("GET", "/metrics", bad, "").await.status, 401, "{bad:?}");
    }
    for open in ["/health", "/ready"] {
        assert_eq!(server.rest("GET", open, None, "").await.status, 200, "{open}");
    }
    assert_eq!(server.admin().who_am_i(v1::WhoAmIRequest {}).await.unwrap().into_inner().name, "admin");
    server.stop().await;
}

/// If a server does not know a key, the key may be newer than its state, so it asks the leader. Anybody can invent
/// keys. Each of them was a question to the leader, and without a leader each waited for ten seconds.
#[tokio::test(flavor = "multi_thread")]
async fn few_unknown_keys_are_looked_up_at_once() {
    const MORE: usize = 5;
    let mut cluster = TestCluster::start(2).await;
    cluster.servers.pop().unwrap().stop().await;
    let server = cluster.servers.pop().unwrap();
    let mut asking = tokio::task::JoinSet::new();
    for number in 0..MAX_KEY_QUESTIONS + MORE {
        let made_up = format!("dfs_{}_{number:064x}", "00".repeat(16));
        let mut client = server.client_with(Some(&made_up));
        asking.spawn(async move { code(client.who_am_i(v1::WhoAmIRequest {}).await) });
    }
    for _ in 0..MORE {
        assert_eq!(asking.join_next().await.unwrap().unwrap(), ErrorCode::Overloaded);
    }
    drop(asking);
    server.stop().await;
}

/// A leader that is cut off does not know that another one has revoked a key. It went on planning chunks for that key,
/// because a plan needs no majority.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_plans_no_chunks() {
    let mut cluster = TestCluster::start(3).await;
    let status = cluster.servers[0].admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap();
    let leader: usize = status.into_inner().leader.strip_prefix('m').unwrap().parse().unwrap();
    let leader = cluster.servers.remove(leader - 1);
    let mut admin = leader.admin();
    bucket(&mut admin, "data").await.unwrap();
    let upload_id = begin(&mut admin, "/data/a").await.upload_id;
    let plan = async || {
        let hashes = vec![v1::PlainChunk { index: 0, plain_hash: vec![1; 32].into() }];
        let plan = v1::PlanChunksRequest { upload_id: upload_id.clone(), hashes, ..Default::default() };
        let mut request = tonic::Request::new(plan);
        request.set_timeout(Duration::from_secs(1));
        admin.clone().plan_chunks(request).await
    };
    eventually("it plans", || async { plan().await.ok() }).await;
    for other in cluster.servers {
        other.stop().await;
    }
    eventually("it plans nothing more", || async { plan().await.err() }).await;
    leader.stop().await;
}

/// At the address that needs no credential, the gauges of Raft were 0 until somebody asked at the main port too. So
/// every leader looked like a follower there.
#[tokio::test(flavor = "multi_thread")]
async fn metrics_without_a_credential_are_the_same() {
    let port = held_port();
    let address = port.local_addr().unwrap().to_string();
    let server = TestServer::start_with(|settings| settings.metrics_listen = Some(address.clone())).await;
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        let request = b"GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
        stream.write_all(request).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let leads = |line: &str| line.starts_with("fs_raft_is_leader{") && line.ends_with(" 1");
        if answer.lines().any(leads) {
            break;
        }
        assert!(Instant::now() < deadline, "{answer}");
        tokio::task::yield_now().await;
    }
    server.stop().await;
}

/// Each server answers for its own metrics, without the leader, which refuses these callers everything.
#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_not_for_users_who_are_locked_out_nor_for_keys_for_files() {
    let server = TestServer::start().await;
    let ann = server.principal("ann", v1::Role::Readonly).await;
    let key = v1::CreateApiKeyRequest { mutation: mutation(), actions: 3, ..Default::default() };
    let restricted = server.client_with(Some(&ann)).create_api_key(key).await.unwrap().into_inner().api_key;
    let metrics = async |key: &str| server.rest("GET", "/metrics", Some(key), "").await.status;
    assert_eq!((metrics(&ann).await, metrics(&restricted).await), (200, 403));
    let request = v1::SetPrincipalRequest {
        mutation: mutation(),
        name: "ann".into(),
        disabled: Some(true),
        ..Default::default()
    };
    server.admin().set_principal(request).await.unwrap();
    assert_eq!(metrics(&ann).await, 403);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_and_tenants() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let mut users = Vec::new();
    for (name, role) in [("ann", v1::Role::User), ("bob", v1::Role::User), ("eve", v1::Role::Readonly)] {
        let key = server.principal(name, role).await;
        users.push(server.client_with(Some(&key)));
    }
    let [mut ann, mut bob, mut eve] = <[Client; 3]>::try_from(users).unwrap();
    bucket(&mut ann, "anns").await.unwrap();
    assert_eq!(code(bucket(&mut eve, "eves").await), ErrorCode::PermissionDenied);
    assert_eq!(code(bucket(&mut bob, "anns").await), ErrorCode::AlreadyExists);
    let put = v1::PutInlineRequest {
        mutation: mutation(),
        path: "/anns/x".into(),
        content: "hi".into(),
        ..Default::default()
    };
    ann.put_inline(put.clone()).await.unwrap();
    let file = Some(v1::FileSelector { by: Some(By::Path("/anns/x".into())), version: None });
    let info =
        ann.stat(v1::StatRequest { file: file.clone(), ..Default::default() }).await.unwrap().into_inner();
    let by_id = Some(v1::FileSelector { by: Some(By::FileId(info.file_id)), version: None });

    // For what belongs to another user, the answer is the same as if it did not exist.
    for client in [&mut bob, &mut eve] {
        let stat = client.stat(v1::StatRequest { file: file.clone(), ..Default::default() }).await;
        assert_eq!(code(stat), ErrorCode::BucketNotFound);
        let stat = client.stat(v1::StatRequest { file: by_id.clone(), ..Default::default() }).await;
        assert_eq!(code(stat), ErrorCode::NotFound);
        let read = client.open_read(v1::OpenReadRequest { file: by_id.clone(), ..Default::default() }).await;
        assert_eq!(code(read), ErrorCode::NotFound);
        let list = client.list(v1::ListRequest { bucket: "anns".into(), ..Default::default() }).await;
        assert_eq!(code(list), ErrorCode::BucketNotFound);
        let buckets = client.list_buckets(v1::ListBucketsRequest::default()).await.unwrap().into_inner();
        assert!(buckets.buckets.is_empty());
    }
    let stolen = v1::PutInlineRequest { mutation: mutation(), ..put };
    assert_eq!(code(bob.put_inline(stolen).await), ErrorCode::BucketNotFound);
    let delete = v1::DeleteBucketRequest { mutation: mutation(), name: "anns".into(), ..Default::default() };
    assert_eq!(code(bob.delete_bucket(delete).await), ErrorCode::BucketNotFound);

    // Operations that only an administrator may use.
    for client in [&mut ann, &mut eve] {
        let create = v1::CreatePrincipalRequest {
            mutation: mutation(),
            name: "x".into(),
            role: v1::Role::Admin.into(),
        };
        assert_eq!(code(client.create_principal(create).await), ErrorCode::PermissionDenied);
        let list = client.list_principals(v1::ListPrincipalsRequest::default()).await;
        assert_eq!(code(list.map(|_| ())), ErrorCode::PermissionDenied);
        let remove = v1::RemoveNodeRequest { mutation: mutation(), node_id: "n1".into() };
        assert_eq!(code(client.remove_node(remove).await), ErrorCode::PermissionDenied);
        let remove =
            v1::RemoveMemberRequest { mutation: mutation(), name: "m1".into(), discard_newer: false };
        assert_eq!(code(client.remove_member(remove).await), ErrorCode::PermissionDenied);
        client.list_nodes(v1::ListNodesRequest {}).await.unwrap();
    }
    let principals = admin.list_principals(v1::ListPrincipalsRequest::default()).await.unwrap().into_inner();
    assert_eq!(principals.principals.len(), 4);
    assert!(principals.principals.iter().all(|principal| principal.api_key.is_empty()));
    // A role that nobody knows was ignored, and the answer was that all went well.
    let role =
        v1::SetPrincipalRequest { mutation: mutation(), name: "ann".into(), role: 99, ..Default::default() };
    assert_eq!(code(admin.set_principal(role).await), ErrorCode::InvalidArgument);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_speak_for_themselves_alone() {
    let mut server = TestServer::start().await;
    server.add_node("n1", "a").await;
    let register = v1::RegisterNodeRequest {
        node_id: "n1".into(),
        incarnation: vec![9; 16].into(),
        address: "evil:1".into(),
        capacity: 1,
        ..Default::default()
    };
    for (mut client, expected) in [
        (server.as_nobody(), ErrorCode::Unauthenticated),
        (server.as_server(Role::ChunkServer, "n2"), ErrorCode::PermissionDenied),
        (server.as_server(Role::MetadataServer, "m2"), ErrorCode::PermissionDenied),
    ] {
        let answer = client.register_node(register.clone()).await;
        assert_eq!(code(answer.map(|_| ())), expected);
        let beat = v1::HeartbeatRequest {
            node_id: "n1".into(),
            incarnation: vec![9; 16].into(),
            ..Default::default()
        };
        assert_eq!(code(client.heartbeat(beat).await), expected);
    }
    let mut own = server.as_server(Role::ChunkServer, "n1");
    let foreign = v1::RegisterNodeRequest { cluster_id: vec![1; 16].into(), ..register };
    assert_eq!(code(own.register_node(foreign).await.map(|_| ())), ErrorCode::NodeConflict);
    // A leader that does not know an incarnation asks it to register.
    let beat =
        v1::HeartbeatRequest { node_id: "n1".into(), incarnation: vec![8; 16].into(), ..Default::default() };
    assert!(own.heartbeat(beat).await.unwrap().into_inner().register_again);
    server.stop().await;
}
