//! An admin key for an operator who has the master key and the root's key, and for no one who lacks either.

use chunk_format::join::{admin_recovery_mac, approval_mac};
use chunk_format::keys::{Master, Masters};
use dfs_proto::v1;
use dfs_proto::v1::enrollment_client::EnrollmentClient;
use dfs_types::ErrorCode;
use dfs_types::ids::hex;
use tonic::Status;
use transport::ServerKey;

use crate::audit::read;
use crate::support::{TestServer, code, eventually, master_line, mutation};

const SECRET: [u8; 32] = [7; 32];

fn master(generation: u8) -> Master {
    Masters::parse(&master_line(generation)).unwrap().newest().clone()
}

fn root(server: &TestServer) -> ServerKey {
    ServerKey::from_pem(&server.authority.key_pem()).unwrap()
}

async fn challenge(server: &TestServer, root: &ServerKey) -> Result<v1::AdminChallenge, Status> {
    let request = v1::GetAdminChallengeRequest { root_key: root.public().0.to_vec().into() };
    let mut client = EnrollmentClient::new(server.channel(server.anonymous()));
    Ok(client.get_admin_challenge(request).await?.into_inner())
}

fn proved(challenge: &[u8], generation: u8, root: &ServerKey) -> v1::RecoverAdminRequest {
    let mut request = v1::RecoverAdminRequest {
        challenge: challenge.to_vec().into(),
        root_key: root.public().0.to_vec().into(),
        key_hash: blake3::hash(&SECRET).as_bytes().to_vec().into(),
        ..Default::default()
    };
    request.mac = admin_recovery_mac(&master(generation), &request.transcript()).to_vec().into();
    request.signature = root.sign(&request.transcript()).unwrap().into();
    request
}

async fn recover(
    server: &TestServer,
    request: v1::RecoverAdminRequest,
) -> Result<v1::RecoveredAdmin, Status> {
    let mut client = EnrollmentClient::new(server.channel(server.anonymous()));
    Ok(client.recover_admin(request).await?.into_inner())
}

async fn await_event(server: &TestServer, event: &str, details: &str) {
    let is_meant = |record: v1::AuditRecord| {
        record.event == event && record.asked.is_some_and(|asked| asked.details.contains(details))
    };
    eventually(event, || async {
        let filter = v1::AuditFilter { events: true, ..Default::default() };
        let entries = read(&mut server.admin(), "m1", filter).await;
        entries.into_iter().filter_map(|entry| entry.record).any(&is_meant).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn both_keys_make_an_admin_once_and_raise_an_alarm() {
    let server = TestServer::start().await;
    let given = challenge(&server, &root(&server)).await.unwrap();
    assert_eq!(given.master_key_id, master(1).id()[..]);
    let request = proved(&given.challenge, 1, &root(&server));
    let made = recover(&server, request.clone()).await.unwrap();
    assert_eq!(recover(&server, request.clone()).await.unwrap(), made, "a retry");
    let mut client = server.client_with(Some(&format!("dfs_{}_{}", hex(&made.principal_id), hex(&SECRET))));
    let user = client.who_am_i(v1::WhoAmIRequest {}).await.unwrap().into_inner();
    assert_eq!((user.role(), &user.name), (v1::Role::Admin, &made.name));
    await_event(&server, "admin_key_recovered", &made.name).await;

    let removal = v1::RemovePrincipalRequest { mutation: mutation(), name: made.name };
    server.admin().remove_principal(removal).await.unwrap();
    assert_eq!(code(recover(&server, request).await), ErrorCode::Unauthenticated);
    assert_eq!(code(client.who_am_i(v1::WhoAmIRequest {}).await), ErrorCode::Unauthenticated);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_key_or_a_changed_request_makes_no_admin() {
    let server = TestServer::start().await;
    let (root, other) = (root(&server), ServerKey::generate().unwrap());
    assert_eq!(code(challenge(&server, &other).await), ErrorCode::Unauthenticated);
    let given = challenge(&server, &root).await.unwrap().challenge;
    let next = challenge(&server, &root).await.unwrap().challenge;
    let good = proved(&given, 1, &root);
    let as_approval = approval_mac(&master(1), &good.transcript()).to_vec().into();
    for bad in [
        proved(&given, 2, &root),
        proved(&given, 1, &other),
        proved(&[0; 56], 1, &root),
        v1::RecoverAdminRequest { mac: as_approval, ..good.clone() },
        v1::RecoverAdminRequest { key_hash: vec![9; 32].into(), ..good.clone() },
        v1::RecoverAdminRequest { challenge: next, ..good },
        v1::RecoverAdminRequest::default(),
    ] {
        assert_eq!(code(recover(&server, bad).await), ErrorCode::Unauthenticated);
    }
    let users = server.admin().list_principals(v1::ListPrincipalsRequest::default()).await.unwrap();
    assert!(users.into_inner().principals.iter().all(|user| !user.name.starts_with("recovery-")));
    await_event(&server, "admin_key_refused", "master_key").await;
    await_event(&server, "admin_key_refused", "root_key").await;
    server.stop().await;
}
