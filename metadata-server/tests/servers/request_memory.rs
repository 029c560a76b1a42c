//! The memory for requests that come in. A dozen users could take all of it, and no administrator could disable them.

use axum::body::Body;
use dfs_proto::v1;
use dfs_types::ErrorCode;
use dfs_types::limits::REQUEST_BYTES;
use futures::stream;
use metadata_server::server::Doors;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::support::{Client, TestServer, code, eventually, mutation};

/// Begins a call whose message never comes.
fn stall(server: &TestServer, key: &str, calls: &mut JoinSet<()>) {
    let endless = Body::from_stream(stream::pending::<std::io::Result<Vec<u8>>>());
    let request = http::Request::post("/dfs.v1.Metadata/PutInline")
        .header("content-type", "application/grpc")
        .header("authorization", format!("Bearer {key}"))
        .body(tonic::body::Body::new(endless));
    let call = server.channel(server.anonymous()).oneshot(request.unwrap());
    calls.spawn(async move { drop(call.await) });
}

async fn is_overloaded(mut client: Client) -> bool {
    let response = client.who_am_i(v1::WhoAmIRequest {}).await;
    response.is_err() && code(response) == ErrorCode::Overloaded
}

#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_disables_users_who_hold_all_request_memory() {
    // Two stalled requests leave too little for a third one.
    let doors = Doors { body_bytes: 4 * REQUEST_BYTES, ..Doors::default() };
    let server = TestServer::start_with_doors(|_| {}, doors).await;
    let mut keys = Vec::new();
    for name in ["ann", "bob", "carol"] {
        keys.push(server.principal(name, v1::Role::User).await);
    }
    let mut admin = server.admin();
    let only_reads = v1::CreateApiKeyRequest { mutation: mutation(), actions: 1, ..Default::default() };
    let restricted = admin.create_api_key(only_reads).await.unwrap().into_inner().api_key;
    // Stalled requests are given up after a while, so they begin again until the memory is seen to be full.
    let mut stalled = JoinSet::new();
    for refused in [&keys[2], &restricted] {
        eventually("no memory for users", || {
            keys[..2].iter().for_each(|key| stall(&server, key, &mut stalled));
            let client = server.client_with(Some(refused));
            async move { is_overloaded(client).await.then_some(()) }
        })
        .await;
    }
    let (name, disabled) = ("ann".to_owned(), Some(true));
    let disable = v1::SetPrincipalRequest { mutation: mutation(), name, disabled, ..Default::default() };
    admin.set_principal(disable).await.unwrap();
    let removed = server.rest("DELETE", "/users/bob", Some(&server.admin_key), "").await;
    assert_eq!(removed.status, 200, "{}", removed.text);
    drop(stalled);
    server.stop().await;
}
