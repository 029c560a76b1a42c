//! Certificates of servers: who may pass calls on, and what a stolen one is good for.

use dfs_proto::v1;
use dfs_proto::v1::cluster_client::ClusterClient;
use dfs_proto::v1::raft_client::RaftClient;
use dfs_types::ErrorCode;
use prost::Message as _;
use tonic::transport::Channel;
use transport::{Role, Tls};

use crate::support::{TestCluster, TestServer, code, eventually, mutation, registration};

pub fn certificate(tls: &Tls, server: &str) -> v1::ServerCertificate {
    let certificate = tls.certificate().unwrap();
    v1::ServerCertificate {
        fingerprint: certificate.fingerprint.to_vec().into(),
        server: server.into(),
        expires_unix_ms: certificate.expires_unix_ms,
    }
}

pub async fn revoke(server: &TestServer, certificate: v1::ServerCertificate) -> Result<(), tonic::Status> {
    let request = v1::RevokeCertificateRequest { mutation: mutation(), certificate: Some(certificate) };
    server.admin().revoke_certificate(request).await.map(drop)
}

async fn forward(server: &TestServer, from: &str, request: v1::ForwardRequest) -> v1::ForwardResponse {
    let channel = server.channel(server.tls(Role::MetadataServer, from));
    let request = v1::ForwardRequest { deadline_ms: 5_000, ..request };
    RaftClient::new(channel).forward(request).await.unwrap().into_inner()
}

/// A call that is passed on names any user. Anybody with a certificate of a metadata server that was taken out of the
/// cluster could call as the administrator.
#[tokio::test(flavor = "multi_thread")]
async fn only_members_pass_calls_on() {
    let server = TestServer::start().await;
    let as_admin = v1::ForwardRequest {
        method: "WhoAmI".into(),
        principal_id: vec![0xad; 16].into(),
        ..Default::default()
    };
    let answer = forward(&server, "m1", as_admin.clone()).await;
    assert_eq!(v1::PrincipalInfo::decode(answer.payload).unwrap().name, "admin");
    let refused = forward(&server, "m9", as_admin).await;
    assert!(refused.not_a_member && refused.payload.is_empty());
    assert_eq!(refused.error.unwrap().code, ErrorCode::Unavailable as u32);
    server.stop().await;
}

/// A server tells other members what it has recorded, also if it does not lead. Nobody else may ask.
#[tokio::test(flavor = "multi_thread")]
async fn only_members_read_the_audit_logs_of_members() {
    let cluster = TestCluster::start(3).await;
    for server in &cluster.servers {
        let question = v1::ForwardRequest { method: "member.ReadAudit".into(), ..Default::default() };
        let answer = forward(server, "m1", question.clone()).await;
        assert!(answer.error.is_none() && !answer.not_a_member);
        let refused = forward(server, "m9", question).await;
        assert!(refused.not_a_member && refused.payload.is_empty());
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_certificate_of_a_chunk_server_can_be_revoked() {
    let server = TestServer::start().await;
    let [stolen, renewed] = [(); 2].map(|()| server.tls(Role::ChunkServer, "n1"));
    let client = |tls: &Tls| ClusterClient::new(server.channel(tls.clone()));
    let register = async |mut client: ClusterClient<Channel>| {
        client.register_node(registration("n1", "a")).await.map(drop)
    };
    let open = client(&stolen);
    register(open.clone()).await.unwrap();
    register(client(&renewed)).await.unwrap();

    let list = async || {
        let request = v1::ListCertificatesRequest {};
        server.admin().list_certificates(request).await.unwrap().into_inner().certificates
    };
    let of_stolen = certificate(&stolen, "chunk-server/n1");
    let found = list().await.into_iter().find(|info| info.certificate.as_ref() == Some(&of_stolen)).unwrap();
    assert!(found.shown_unix_ms > 0 && found.revoked_unix_ms == 0, "{found:?}");
    revoke(&server, of_stolen.clone()).await.unwrap();
    // Neither the open connection nor a new one is good for anything.
    eventually("the open connection ends", || async { register(open.clone()).await.err().map(drop) }).await;
    assert!(register(client(&stolen)).await.is_err());
    register(client(&renewed)).await.unwrap();
    // Another member may not know it yet, and passes the call on.
    let pass_on = async |certificate: v1::ServerCertificate| {
        let request = v1::ForwardRequest {
            method: "RegisterNode".into(),
            payload: registration("n1", "a").encode_to_vec().into(),
            certificate: Some(certificate),
            ..Default::default()
        };
        forward(&server, "m1", request).await.error.map(|error| error.code)
    };
    assert_eq!(pass_on(of_stolen.clone()).await, Some(ErrorCode::Unauthenticated as u32));
    assert_eq!(pass_on(certificate(&renewed, "chunk-server/n1")).await, None);

    let revoked = list().await.into_iter().find(|info| info.revoked_unix_ms > 0).unwrap();
    assert_eq!((revoked.certificate.as_ref(), revoked.revoked_by.as_str()), (Some(&of_stolen), "admin"));
    let accept =
        v1::AcceptCertificateRequest { mutation: mutation(), fingerprint: of_stolen.fingerprint.clone() };
    server.admin().accept_certificate(accept).await.unwrap();
    register(client(&stolen)).await.unwrap();
    server.stop().await;
}

/// If a majority of the members lost their certificates, nobody could take that back.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_a_member_uses_is_not_revoked() {
    let server = TestServer::start().await;
    let list = server.admin().list_certificates(v1::ListCertificatesRequest {}).await.unwrap().into_inner();
    let own = list.certificates.into_iter().filter_map(|info| info.certificate);
    let own = own.into_iter().find(|certificate| certificate.server == "metadata-server/m1").unwrap();
    assert_eq!(code(revoke(&server, own).await), ErrorCode::FailedPrecondition);
    // Of a server that is no member, although it was shown just now.
    let other = server.tls(Role::MetadataServer, "m9");
    let hello = v1::HelloRequest { name: "m9".into(), ..Default::default() };
    RaftClient::new(server.channel(other.clone())).hello(hello).await.unwrap();
    revoke(&server, certificate(&other, "metadata-server/m9")).await.unwrap();
    server.stop().await;
}

/// The leader showed only the certificate that it uses now. So its old one could not be revoked after a renewal.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_remembers_its_old_certificate() {
    let server = TestServer::start().await;
    let old = certificate(&server.own_tls, "metadata-server/m1");
    server.renew_certificate();
    let new = certificate(&server.own_tls, "metadata-server/m1");
    assert_ne!(old, new);
    let list = server.admin().list_certificates(v1::ListCertificatesRequest {}).await.unwrap().into_inner();
    for wanted in [old, new] {
        assert!(list.certificates.iter().any(|info| info.certificate.as_ref() == Some(&wanted)), "{list:?}");
    }
    server.stop().await;
}
