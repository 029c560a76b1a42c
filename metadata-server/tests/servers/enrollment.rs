//! What the metadata service checks itself in joins and renewals, whatever dfsctl would have sent.

use chunk_format::join::{approval_mac, claim_fingerprint, issuer_key_id, issuer_mac, secret_hash};
use chunk_format::keys::{self, Master, Masters, WrapKind};
use dfs_proto::v1::enrollment_client::EnrollmentClient;
use dfs_proto::v1::{self, ServerRole};
use dfs_types::{Clock as _, ErrorCode, NodeId, OsEntropy, SystemClock};
use tonic::Status;
use transport::{Authority, Certificate, ChainSummary, Identity, IssuingCa, Role, ServerKey};

use crate::support::{CLUSTER, TestServer, code, eventually, master_line, mutation};

const SECRET: &[u8] = &[7; 32];

fn master(generation: u8) -> Master {
    Masters::parse(&master_line(generation)).unwrap().newest().clone()
}

fn with_mac(request: v1::SetIssuerRequest, generation: u8) -> v1::SetIssuerRequest {
    let mac = issuer_mac(&master(generation), &request.transcript()).to_vec().into();
    v1::SetIssuerRequest { mac, ..request }
}

fn new_issuer(root: &Authority, generation: u8) -> (IssuingCa, v1::SetIssuerRequest) {
    let (issuer, key) = IssuingCa::create(root, &SystemClock::new()).unwrap();
    let id = issuer_key_id(&ChainSummary::read(issuer.cert_pem()).unwrap().key.fingerprint().0);
    let request = v1::SetIssuerRequest {
        mutation: mutation(),
        certificate_pem: issuer.cert_pem().into(),
        wrapped_key: keys::wrap(&master(generation), WrapKind::IssuerKey, &id, &key, &OsEntropy).into(),
        root_pem: root.cert_pem().into(),
        ..Default::default()
    };
    (issuer, with_mac(request, generation))
}

async fn set_issuer(server: &TestServer, root: &Authority, generation: u8) -> Result<IssuingCa, Status> {
    let (issuer, request) = new_issuer(root, generation);
    server.admin().set_issuer(request).await.map(|_| issuer)
}

async fn join(
    server: &TestServer,
    secret: &'static [u8],
    key: &ServerKey,
    signer: &ServerKey,
) -> Result<v1::JoinResponse, Status> {
    let mut request =
        v1::JoinRequest { secret: secret.into(), keys: Vec::new(), envelope_key: vec![9; 32].into() };
    let signature = signer.sign(&request.transcript()).unwrap().into();
    request.keys.push(v1::JoinKey {
        role: ServerRole::Metadata.into(),
        public_key: key.public().0.to_vec().into(),
        signature,
        ..Default::default()
    });
    Ok(EnrollmentClient::new(server.channel(server.anonymous())).join(request).await?.into_inner())
}

async fn renew(server: &TestServer, chain: &str, signer: &ServerKey) -> Result<String, Status> {
    let mut request = v1::RenewCertificateRequest { chain_pem: chain.into(), ..Default::default() };
    request.signature = signer.sign(&request.transcript()).unwrap().into();
    Ok(EnrollmentClient::new(server.channel(server.anonymous()))
        .renew_certificate(request)
        .await?
        .into_inner()
        .chain_pem)
}

fn chain(issuer: &IssuingCa, role: Role, name: &str, key: &ServerKey, age_days: u64) -> String {
    let identity = Identity::new(CLUSTER, role, NodeId::new(name).unwrap());
    let signed_ms = SystemClock::new().unix_millis() - age_days * 86_400_000;
    issuer.sign(&identity, &[format!("{role}.example")], &key.public(), signed_ms).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_key_alone_gets_no_metadata_server_and_no_issuer() {
    let server = TestServer::start_with(|settings| settings.state_compression = Some("none".into())).await;
    let foreign = Authority::create(CLUSTER, &SystemClock::new()).unwrap();
    assert_eq!(code(set_issuer(&server, &foreign, 1).await), ErrorCode::InvalidArgument);
    assert_eq!(code(set_issuer(&server, &server.authority, 2).await), ErrorCode::PermissionDenied);
    set_issuer(&server, &server.authority, 1).await.unwrap();

    let offer = v1::JoinOffer {
        machine: "b".into(),
        host: "b.example".into(),
        domain: "b".into(),
        metadata_port: 8080,
        ..Default::default()
    };
    let token = v1::CreateJoinTokenRequest {
        mutation: mutation(),
        secret_hash: secret_hash(SECRET).to_vec().into(),
        join_offer: Some(offer),
        lifetime_ms: 3_600_000,
    };
    server.admin().create_join_token(token).await.unwrap();
    let [key, other] = [(); 2].map(|()| ServerKey::generate().unwrap());
    assert_eq!(code(join(&server, SECRET, &key, &other).await), ErrorCode::Unauthenticated);
    let claim = join(&server, SECRET, &key, &key).await.unwrap().claim.unwrap();

    let envelope = "an envelope that no disk may have";
    let approval = |generation| {
        let fingerprint = claim_fingerprint(&claim.transcript()).to_vec().into();
        let request = v1::ApproveJoinRequest {
            mutation: mutation(),
            fingerprint,
            envelope: envelope.into(),
            ..Default::default()
        };
        v1::ApproveJoinRequest {
            mac: approval_mac(&master(generation), &request.transcript()).to_vec().into(),
            ..request
        }
    };
    for forged in [approval(2), v1::ApproveJoinRequest { envelope: "another".into(), ..approval(1) }] {
        assert_eq!(code(server.admin().approve_join(forged).await), ErrorCode::PermissionDenied);
    }
    let waiting = join(&server, SECRET, &key, &key).await.unwrap();
    assert!(waiting.certificates.is_empty() && waiting.envelope.is_empty());
    server.admin().approve_join(approval(1)).await.unwrap();
    let admitted = join(&server, SECRET, &key, &key).await.unwrap();
    assert_eq!(admitted.envelope, envelope);
    assert_eq!(
        server.own_tls.verify_chain(admitted.certificates[0].as_bytes()).unwrap().id.as_str(),
        "b-meta"
    );
    assert_eq!(
        code(renew(&server, &admitted.certificates[0], &key).await),
        ErrorCode::PermissionDenied,
        "it is no member"
    );

    let folder = server.stop_for_now().await;
    let is_on_disk = |text| {
        std::process::Command::new("grep").args(["-rqF", text]).arg(folder.path()).status().unwrap().success()
    };
    assert!(is_on_disk("b.example") && !is_on_disk(envelope));
}

/// Every backup has the issuing CA's certificate and its wrapped key.
#[tokio::test(flavor = "multi_thread")]
async fn the_wrapped_key_of_a_backup_adds_no_root() {
    let server = TestServer::start().await;
    let (_, good) = new_issuer(&server.authority, 1);
    server.admin().set_issuer(good.clone()).await.unwrap();
    let again = || v1::SetIssuerRequest { mutation: mutation(), ..good.clone() };
    let foreign = Authority::create(CLUSTER, &SystemClock::new()).unwrap();
    let adding = |pem: &str| v1::SetIssuerRequest { root_pem: format!("{}{pem}", good.root_pem), ..again() };
    let two_roots = || adding(foreign.cert_pem());
    let as_approval = approval_mac(&master(1), &good.transcript()).to_vec().into();
    for unproven in [
        v1::SetIssuerRequest { mac: Default::default(), ..two_roots() },
        v1::SetIssuerRequest { mac: Default::default(), ..again() },
        v1::SetIssuerRequest { mac: as_approval, ..again() },
        two_roots(),
        with_mac(two_roots(), 2),
    ] {
        assert_eq!(code(server.admin().set_issuer(unproven).await), ErrorCode::PermissionDenied);
    }
    let certificate_pem = format!("{}{}", good.certificate_pem, foreign.cert_pem());
    for too_much in [
        two_roots(),
        adding(&foreign.cert_pem().replace("CERTIFICATE", "TRUSTED CERTIFICATE")),
        v1::SetIssuerRequest { certificate_pem, ..again() },
    ] {
        assert_eq!(code(server.admin().set_issuer(with_mac(too_much, 1)).await), ErrorCode::InvalidArgument);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_goes_by_the_enrolled_key() {
    let server = TestServer::start().await;
    let first = set_issuer(&server, &server.authority, 1).await.unwrap();
    let [key, thief] = [(); 2].map(|()| ServerKey::generate().unwrap());
    let [fresh, expired] = [0, 400].map(|age| chain(&first, Role::ChunkServer, "n1", &key, age));
    assert_eq!(
        code(renew(&server, &expired, &key).await),
        ErrorCode::Unauthenticated,
        "it is not enrolled yet"
    );
    assert_eq!(renew(&server, &fresh, &key).await.unwrap(), "");
    assert_eq!(code(renew(&server, &expired, &thief).await), ErrorCode::Unauthenticated);
    server.own_tls.verify_chain(renew(&server, &expired, &key).await.unwrap().as_bytes()).unwrap();

    // What a former issuer signs gains neither an enrollment, nor a role or a host name.
    let second = set_issuer(&server, &server.authority, 1).await.unwrap();
    let forged = chain(&first, Role::Gateway, "g9", &thief, 0);
    let disguised = forged.replace(first.cert_pem(), second.cert_pem());
    for shown in [format!("{disguised}{}", first.cert_pem()), disguised, forged] {
        assert_eq!(code(renew(&server, &shown, &thief).await), ErrorCode::Unauthenticated);
    }
    let renewed = renew(&server, &chain(&first, Role::Gateway, "n1", &key, 0), &key).await.unwrap();
    assert_eq!(Certificate::read(renewed.as_bytes()).unwrap().0.role, Role::ChunkServer);
    assert_eq!(transport::ca::host_names(renewed.as_bytes()).unwrap(), ["chunk-server.example"]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_issuing_key_follows_a_rotation_of_the_master_key() {
    let server = TestServer::start().await;
    let issuer = set_issuer(&server, &server.authority, 1).await.unwrap();
    server.write_master_keys(&[1, 2]);
    eventually("the rotation begins", || async {
        let request = v1::RotateMasterKeyRequest {
            mutation: mutation(),
            generation: 2,
            key_id: master(2).id().to_vec().into(),
        };
        server.admin().rotate_master_key(request).await.ok()
    })
    .await;
    server.write_master_keys(&[2]);
    eventually("the old key is forgotten", || async {
        let info = server.admin().get_master_key(v1::GetMasterKeyRequest {}).await.ok()?.into_inner();
        (info.members[0].keys.as_ref()?.masters.len() == 1).then_some(())
    })
    .await;
    let key = ServerKey::generate().unwrap();
    let renewed = renew(&server, &chain(&issuer, Role::Gateway, "g1", &key, 40), &key).await.unwrap();
    server.own_tls.verify_chain(renewed.as_bytes()).unwrap();
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guessing_tokens_is_slowed_down() {
    let server = TestServer::start().await;
    let key = ServerKey::generate().unwrap();
    let mut codes = Vec::new();
    while codes.len() < 40 && codes.last() != Some(&ErrorCode::Overloaded) {
        codes.push(code(join(&server, SECRET, &key, &key).await));
    }
    assert_eq!((codes[0], codes.last()), (ErrorCode::Unauthenticated, Some(&ErrorCode::Overloaded)));
    server.stop().await;
}
