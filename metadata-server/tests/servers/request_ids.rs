//! A retry gets its first response. Another request under a used id got it too, and did nothing; it is refused.

use std::collections::HashMap;

use dfs_proto::v1;
use dfs_types::ErrorCode;

use crate::support::uploads::{bucket, by_path};
use crate::support::{TestCluster, TestServer, code, eventually, mutation};

#[track_caller]
fn is_refused<T>(response: Result<T, tonic::Status>) {
    let status = response.err().expect("refused");
    assert!(status.message().contains("request id was already used"), "{status}");
    assert_eq!(code::<()>(Err(status)), ErrorCode::InvalidArgument);
}

/// Each call gives maps of another order.
fn put(mutation: &Option<v1::Mutation>) -> v1::PutInlineRequest {
    let map = || (0..10).map(|n| (format!("name{n}"), n.to_string())).collect::<HashMap<_, _>>();
    v1::PutInlineRequest {
        mutation: mutation.clone(),
        path: "/data/a".into(),
        content: "one".into(),
        user_metadata: map(),
        tags: map(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_operations_and_arguments_under_a_used_id_are_refused() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    bucket(&mut admin, "data").await;
    let used = mutation();
    let first = admin.put_inline(put(&used)).await.unwrap().into_inner();
    for other in [
        v1::PutInlineRequest { path: "/data/b".into(), ..put(&used) },
        v1::PutInlineRequest { content: "two".into(), ..put(&used) },
        v1::PutInlineRequest { if_version: Some(0), ..put(&used) },
        v1::PutInlineRequest { tags: HashMap::new(), ..put(&used) },
    ] {
        is_refused(admin.put_inline(other).await);
    }
    let delete = v1::DeleteRequest { mutation: used.clone(), file: by_path("/data/a"), ..Default::default() };
    is_refused(admin.delete(delete).await);
    // These respond to a retry without a command.
    let (from, to) = (by_path("/data/a"), "/data/b".to_owned());
    is_refused(admin.copy(v1::CopyRequest { mutation: used.clone(), from, to, ..Default::default() }).await);
    let remove = v1::RemovePrincipalRequest { mutation: used.clone(), name: "ann".into() };
    is_refused(admin.remove_principal(remove).await);

    // Requests that make a key are stored under another id.
    let key = |mutation| v1::CreateApiKeyRequest { mutation, ..Default::default() };
    is_refused(admin.create_api_key(key(used.clone())).await);
    let of_key = mutation();
    admin.create_api_key(key(of_key.clone())).await.unwrap();
    is_refused(admin.put_inline(put(&of_key)).await);

    // The same bytes, for another method.
    let (same, name) = (mutation(), "editors".to_owned());
    admin.create_group(v1::CreateGroupRequest { mutation: same.clone(), name: name.clone() }).await.unwrap();
    is_refused(admin.remove_principal(v1::RemovePrincipalRequest { mutation: same, name }).await);

    let later = used.map(|used| v1::Mutation { seen_position: first.position, ..used });
    assert_eq!(admin.put_inline(put(&later)).await.unwrap().into_inner(), first);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_password_under_a_used_id_is_refused() {
    let server = TestServer::start().await;
    server.principal("ann", v1::Role::User).await;
    let (mut admin, used) = (server.admin(), mutation());
    let set = |password: &str| v1::SetPasswordRequest {
        mutation: used.clone(),
        user: "ann".into(),
        password: password.into(),
        ..Default::default()
    };
    let first = admin.set_password(set("correct horse battery")).await.unwrap().into_inner();
    assert_eq!(admin.set_password(set("correct horse battery")).await.unwrap().into_inner(), first);
    is_refused(admin.set_password(set("another long password")).await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_tells_a_retry_from_another_request() {
    let mut cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    bucket(&mut admin, "data").await;
    let used = mutation();
    let first = admin.put_inline(put(&used)).await.unwrap().into_inner();
    let leader = admin.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner().leader;
    cluster.servers.remove(leader[1..].parse::<usize>().unwrap() - 1).stop().await;
    // One of them leads, and the other one passes the request on.
    for server in &cluster.servers {
        let again = eventually("a response", || async { server.admin().put_inline(put(&used)).await.ok() });
        assert_eq!(again.await.into_inner(), first);
        let other = v1::PutInlineRequest { content: "two".into(), ..put(&used) };
        is_refused(server.admin().put_inline(other).await);
    }
    for server in cluster.servers {
        server.stop().await;
    }
}
