//! What gateways ask, over TLS and with their certificate: tickets for what their callers have signed. No gateway runs here.

use std::convert::Infallible;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use axum::body::Body;
use bytes::Bytes;
use dfs_proto::signed as along;
use dfs_proto::v1;
use dfs_proto::v1::AdmitRefusal;
use dfs_proto::v1::admit_request::Shown;
use dfs_proto::v1::file_selector::By;
use dfs_proto::v1::gateway_client::GatewayClient;
use dfs_proto::v1::metadata_client::MetadataClient;
use dfs_types::ids::hex;
use dfs_types::limits::{MAX_BATCHED_READS, MAX_LOGIN_BYTES, REQUEST_BYTES, STRANGER_ROOM_PARTS};
use dfs_types::{Clock as _, ErrorCode, PrincipalId, SystemClock};
use futures::stream::{self, FuturesUnordered, StreamExt as _};
use metadata_server::server::Doors;
use prost::Message as _;
use s3_protocol::dates::iso as rfc3339;
use s3_protocol::sigv4::signature;
use tower::{Service as _, ServiceExt as _};
use transport::{Role, Tls};

use crate::support::{Bearer, Client, TestCluster, TestServer, code, eventually, mutation};

/// A request that was signed with this key now.
pub(crate) fn signed(key: &v1::S3KeyInfo, method: &str, path: &str) -> v1::AdmitRequest {
    with_query(key, method, path, "")
}

/// The same for a path with a query.
fn with_query(key: &v1::S3KeyInfo, method: &str, path: &str, query: &str) -> v1::AdmitRequest {
    let now = rfc3339(SystemClock::new().unix_millis()).replace(['-', ':'], "");
    let mut shown = v1::SignatureV4 {
        access_key: key.access_key.clone(),
        time: format!("{}Z", &now[..15]),
        scope: format!("{}/us-east-1/s3/aws4_request", &now[..8]),
        request: format!("{method}\n{path}\n{query}\nhost:here\n\nhost\nUNSIGNED-PAYLOAD").into(),
        ..Default::default()
    };
    shown.signature = signature(&shown, &key.secret_key).unwrap().as_ref().to_vec().into();
    v1::AdmitRequest { shown: Some(Shown::V4(shown)), ..Default::default() }
}

/// The same request if nobody has signed it.
fn unsigned(method: &str, target: &str) -> v1::AdmitRequest {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let request = format!("{method}\n{path}\n{query}\nhost:here\n\nhost\nUNSIGNED-PAYLOAD").into();
    v1::AdmitRequest { shown: Some(Shown::Unsigned(v1::Unsigned { request })), ..Default::default() }
}

pub(crate) async fn new_key(client: &mut Client) -> v1::S3KeyInfo {
    let request = v1::CreateS3KeyRequest { mutation: mutation(), label: "test".into(), ..Default::default() };
    client.create_s3_key(request).await.unwrap().into_inner()
}

async fn ask(
    server: &TestServer,
    tls: Tls,
    request: v1::AdmitRequest,
) -> Result<v1::AdmitResponse, tonic::Status> {
    GatewayClient::new(server.channel(tls)).admit(request).await.map(tonic::Response::into_inner)
}

impl TestServer {
    /// What a gateway gets for a request.
    pub(crate) async fn admit(&self, request: v1::AdmitRequest) -> v1::AdmitResponse {
        // Right after the beginning of a cluster, its key for tickets is still being made.
        eventually("an answer", || async {
            ask(self, self.tls(Role::Gateway, "g1"), request.clone()).await.ok()
        })
        .await
    }

    /// A gateway that has this ticket.
    pub(crate) fn gateway_with(&self, ticket: &str) -> Client {
        let channel = self.channel(self.tls(Role::Gateway, "g1"));
        MetadataClient::with_interceptor(channel, Bearer(Some(ticket.to_owned())))
    }
}

async fn stat(client: &mut Client, path: &str) -> Result<(), ErrorCode> {
    let file = Some(v1::FileSelector { by: Some(By::Path(path.into())), version: None });
    let answer = client.stat(v1::StatRequest { file, ..Default::default() }).await;
    answer.map(drop).map_err(|status| code::<()>(Err(status)))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_gateways_may_ask_for_tickets() {
    let server = TestServer::start().await;
    for (tls, why) in [
        (server.anonymous(), ErrorCode::Unauthenticated),
        (server.tls(Role::ChunkServer, "n1"), ErrorCode::PermissionDenied),
        (server.tls(Role::MetadataServer, "m2"), ErrorCode::PermissionDenied),
    ] {
        assert_eq!(code(ask(&server, tls, v1::AdmitRequest::default()).await), why);
    }
    let answer = server.admit(v1::AdmitRequest::default()).await;
    assert_eq!((answer.refusal(), answer.ticket.as_str()), (AdmitRefusal::Malformed, ""));
    // A gateway has no right to anything else.
    let mut other = server.as_server(Role::Gateway, "g1");
    assert_eq!(code(other.heartbeat(v1::HeartbeatRequest::default()).await), ErrorCode::PermissionDenied);
    server.stop().await;
}

/// The beginning of the longest message for a login. The rest never comes.
fn endless_login() -> http::Request<tonic::body::Body> {
    let mut begun = vec![0];
    begun.extend((MAX_LOGIN_BYTES as u32).to_be_bytes());
    begun.resize(MAX_LOGIN_BYTES, 0);
    let message = stream::iter([Ok::<_, Infallible>(Bytes::from(begun))]).chain(stream::pending());
    http::Request::post("/dfs.v1.Login/Login")
        .header("content-type", "application/grpc")
        .body(tonic::body::Body::new(Body::from_stream(message)))
        .unwrap()
}

/// Logins that never ended took all the room for messages of callers without a credential. Gateways were counted among
/// them, and nobody could use S3.
#[tokio::test(flavor = "multi_thread")]
async fn slow_logins_do_not_stop_gateways() {
    // With all the room of a real server, the first logins would be given up before the last begin.
    let doors = Doors { body_bytes: STRANGER_ROOM_PARTS * 8 * REQUEST_BYTES, ..Doors::default() };
    let server = TestServer::start_with_doors(|_| {}, doors).await;
    let channel = server.channel(server.anonymous());
    // One network gets a small part of the room, which is too little for eight of them.
    let mut logins: FuturesUnordered<_> = (0..8)
        .map(|_| {
            let mut channel = channel.clone();
            async move { channel.ready().await.unwrap().call(endless_login()).await }
        })
        .collect();
    let refused = logins.next().await.unwrap().unwrap();
    assert_eq!(refused.headers()["grpc-status"], "8", "there is no room left: {refused:?}");
    // It needs more than what may be left.
    let shown = v1::SignatureV4 { request: vec![b'a'; 2 * MAX_LOGIN_BYTES].into(), ..Default::default() };
    let request = v1::AdmitRequest { shown: Some(Shown::V4(shown)), ..Default::default() };
    let answer = ask(&server, server.tls(Role::Gateway, "g1"), request).await.unwrap();
    assert_eq!(answer.refusal(), AdmitRefusal::UnknownKey);
    drop(logins);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_opens_one_file_until_its_key_is_revoked() {
    let server = TestServer::start().await;
    let ann = server.principal("ann", v1::Role::User).await;
    let mut ann = server.client_with(Some(&ann));
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    ann.create_bucket(bucket).await.unwrap();
    for path in ["/photos/a", "/photos/b"] {
        let put = v1::PutInlineRequest {
            mutation: mutation(),
            path: path.into(),
            content: "hi".into(),
            ..Default::default()
        };
        ann.put_inline(put).await.unwrap();
    }
    let key = new_key(&mut ann).await;
    let answer = server.admit(signed(&key, "GET", "/photos/a")).await;
    assert_eq!((answer.refusal(), answer.user.as_str()), (AdmitRefusal::Unspecified, "ann"));
    let mut thief = server.client_with(Some(&answer.ticket));
    assert_eq!(stat(&mut thief, "/photos/a").await, Err(ErrorCode::Unauthenticated));
    assert_eq!(server.rest("GET", "/buckets", Some(&answer.ticket), "").await.status, 401);
    let mut reader = server.gateway_with(&answer.ticket);
    assert_eq!(stat(&mut reader, "/photos/a").await, Ok(()));
    assert_eq!(stat(&mut reader, "/photos/b").await, Err(ErrorCode::NotFound));
    let file = Some(v1::FileSelector { by: Some(By::Path("/photos/a".into())), version: None });
    let delete = v1::DeleteRequest { mutation: mutation(), file, ..Default::default() };
    assert_eq!(code(reader.delete(delete).await), ErrorCode::PermissionDenied);
    let more = v1::CreateS3KeyRequest { mutation: mutation(), ..Default::default() };
    assert_eq!(code(reader.create_s3_key(more).await), ErrorCode::PermissionDenied);
    // A read may look at older versions, and a list with deleted files needs the same right.
    let all = v1::ListRequest { bucket: "photos".into(), include_deleted: true, ..Default::default() };
    assert_eq!(code(reader.list(all.clone()).await), ErrorCode::PermissionDenied);
    let answer = server.admit(signed(&key, "GET", "/")).await;
    let mut lister = server.gateway_with(&answer.ticket);
    let buckets = lister.list_buckets(v1::ListBucketsRequest::default()).await.unwrap().into_inner().buckets;
    assert_eq!(buckets.len(), 1);
    let tags = v1::GetBucketTagsRequest { bucket: "photos".into() };
    assert_eq!(code(lister.get_bucket_tags(tags).await), ErrorCode::PermissionDenied);
    let current = v1::ListRequest { include_deleted: false, ..all };
    assert_eq!(code(lister.list(current.clone()).await), ErrorCode::PermissionDenied);
    let answer = server.admit(signed(&key, "GET", "/photos")).await;
    let mut lister = server.gateway_with(&answer.ticket);
    assert_eq!(lister.list(current).await.unwrap().into_inner().entries.len(), 2);

    let wrong = v1::S3KeyInfo { secret_key: "00".repeat(32), ..key.clone() };
    let answer = server.admit(signed(&wrong, "GET", "/photos/a")).await;
    assert_eq!((answer.refusal(), answer.ticket.as_str()), (AdmitRefusal::WrongSignature, ""));

    let credential_id = key.credential_id.clone();
    ann.revoke_api_key(v1::RevokeApiKeyRequest { mutation: mutation(), credential_id }).await.unwrap();
    assert_eq!(stat(&mut reader, "/photos/a").await, Err(ErrorCode::Unauthenticated));
    let answer = server.admit(signed(&key, "GET", "/photos/a")).await;
    assert_eq!(answer.refusal(), AdmitRefusal::UnknownKey);
    server.stop().await;
}

/// What a server says of a signature that came along with a call.
fn admitted(headers: &tonic::metadata::MetadataMap) -> v1::AdmitResponse {
    let text = headers.get(along::HEADER).expect("it says something").to_str().unwrap();
    along::from_header(text).unwrap()
}

pub(crate) async fn read_batch(
    server: &TestServer,
    tls: Tls,
    reads: Vec<v1::BatchedRead>,
) -> Result<Vec<v1::BatchedOutcome>, ErrorCode> {
    let answer = GatewayClient::new(server.channel(tls)).read_batch(v1::ReadBatchRequest { reads }).await;
    answer.map(|answer| answer.into_inner().outcomes).map_err(|status| code::<()>(Err(status)))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_read_of_a_batch_has_its_own_credential_error_and_record() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    for path in ["/photos/a", "/photos/b"] {
        let put = v1::PutInlineRequest { mutation: mutation(), path: path.into(), ..Default::default() };
        admin.put_inline(put).await.unwrap();
    }
    let key = new_key(&mut admin).await;
    let ticket = server.admit(signed(&key, "GET", "/photos/b")).await.ticket;
    let for_a = along::to_credential(&signed(&key, "GET", "/photos/a")).unwrap();
    let wrong = v1::S3KeyInfo { secret_key: "00".repeat(32), ..key.clone() };
    let wrong = along::to_credential(&signed(&wrong, "GET", "/photos/a")).unwrap();
    let file = |path: &str| Some(v1::FileSelector { by: Some(By::Path(path.into())), version: None });
    let stat = |path, with_copies| v1::StatRequest { file: file(path), with_copies, ..Default::default() };
    let open = v1::OpenReadRequest { file: file("/photos/b"), ..Default::default() };
    let delete = v1::DeleteRequest { mutation: mutation(), file: file("/photos/a"), ..Default::default() };
    let reads = [
        ("Stat", stat("/photos/a", false).encode_to_vec(), for_a.as_str()),
        ("OpenRead", open.encode_to_vec(), &ticket),
        ("Stat", stat("/photos/b", false).encode_to_vec(), &for_a),
        ("Stat", stat("/photos/a", false).encode_to_vec(), &wrong),
        ("Stat", stat("/photos/a", false).encode_to_vec(), ""),
        ("Stat", stat("/photos/a", true).encode_to_vec(), &for_a),
        ("Delete", delete.encode_to_vec(), &for_a),
        ("Stat", vec![0xff], &for_a),
    ];
    let reads = reads.into_iter().enumerate().map(|(number, (method, request, shown))| v1::BatchedRead {
        method: method.into(),
        request: request.into(),
        authorization: format!("Bearer {shown}"),
        request_id: format!("read-{number}"),
        plain_http: false,
    });
    let reads: Vec<_> = reads.collect();
    let gateway = || server.tls(Role::Gateway, "g1");
    let error = |outcome: &v1::BatchedOutcome| ErrorCode::from_number(outcome.error.as_ref()?.code);

    let outcomes = read_batch(&server, gateway(), reads.clone()).await.unwrap();
    let refusals = [ErrorCode::NotFound, ErrorCode::PermissionDenied, ErrorCode::Unauthenticated].map(Some);
    assert_eq!(
        outcomes.iter().map(error).collect::<Vec<_>>(),
        [&[None; 2][..], &refusals, &[None; 3]].concat()
    );
    let alone: Vec<_> = outcomes.iter().map(|outcome| outcome.send_alone).collect();
    assert_eq!(alone, [false, false, false, false, false, true, true, true]);
    assert!(outcomes[2..].iter().all(|outcome| outcome.response.is_empty()));
    assert_eq!(v1::FileInfo::decode(outcomes[0].response.clone()).unwrap().path, "/photos/a");
    let opened = v1::OpenReadResponse::decode(outcomes[1].response.clone()).unwrap();
    assert_eq!(opened.info.unwrap().path, "/photos/b");
    assert_eq!(outcomes[0].admitted.as_ref().unwrap().user, "admin");
    assert_eq!(outcomes[3].admitted.as_ref().unwrap().refusal(), AdmitRefusal::WrongSignature);

    let recorded = [
        ("Stat", "/photos/a", 0),
        ("OpenRead", "/photos/b", 0),
        ("Stat", "/photos/b", ErrorCode::NotFound as u32),
    ];
    for (read, expected) in reads.iter().zip(recorded) {
        let filter = Some(v1::AuditFilter { request_id: read.request_id.clone(), ..Default::default() });
        let request = v1::ReadAuditRequest { member: "m1".into(), filter, ..Default::default() };
        let entries = admin.read_audit(request).await.unwrap().into_inner().entries;
        assert_eq!(entries.len(), 1, "{}", read.request_id);
        let record = entries[0].record.clone().unwrap();
        let asked = record.asked.unwrap();
        assert_eq!((asked.operation.as_str(), asked.path.as_str(), record.error), expected);
    }

    let without_certificate = read_batch(&server, server.anonymous(), reads.clone()).await;
    assert_eq!(without_certificate.err(), Some(ErrorCode::Unauthenticated));
    let too_many = vec![reads[0].clone(); MAX_BATCHED_READS + 1];
    assert_eq!(read_batch(&server, gateway(), too_many).await.err(), Some(ErrorCode::LimitExceeded));

    let credential_id = key.credential_id;
    admin.revoke_api_key(v1::RevokeApiKeyRequest { mutation: mutation(), credential_id }).await.unwrap();
    let outcomes = read_batch(&server, gateway(), reads[..2].to_vec()).await.unwrap();
    assert_eq!(outcomes.iter().map(error).collect::<Vec<_>>(), refusals[1..]);
    server.stop().await;
}

/// So a gateway need not ask for a ticket first.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_signed_can_come_along_with_the_first_call() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    for path in ["/photos/a", "/photos/b"] {
        let put = v1::PutInlineRequest { mutation: mutation(), path: path.into(), ..Default::default() };
        admin.put_inline(put).await.unwrap();
    }
    let key = new_key(&mut admin).await;
    // This also waits until there can be tickets.
    server.admit(signed(&key, "GET", "/photos/a")).await;
    let shown = along::to_credential(&signed(&key, "GET", "/photos/a")).unwrap();
    let file = Some(v1::FileSelector { by: Some(By::Path("/photos/a".into())), version: None });
    let question = v1::StatRequest { file, ..Default::default() };
    let mut gateway = server.gateway_with(&shown);
    let answer = gateway.stat(question.clone()).await.unwrap();
    assert_eq!(stat(&mut gateway, "/photos/b").await, Err(ErrorCode::NotFound), "it was signed for a");
    // The ticket is good for the same.
    let mut gateway = server.gateway_with(&admitted(answer.metadata()).ticket);
    assert_eq!(stat(&mut gateway, "/photos/a").await, Ok(()));
    assert_eq!(stat(&mut gateway, "/photos/b").await, Err(ErrorCode::NotFound));
    // Without the certificate of a gateway it is good for nothing.
    assert_eq!(
        stat(&mut server.client_with(Some(&shown)), "/photos/a").await,
        Err(ErrorCode::Unauthenticated)
    );
    assert_eq!(server.rest("GET", "/buckets", Some(&shown), "").await.status, 401);

    let wrong = v1::S3KeyInfo { secret_key: "00".repeat(32), ..key };
    let shown = along::to_credential(&signed(&wrong, "GET", "/photos/a")).unwrap();
    let refused = server.gateway_with(&shown).stat(question).await.unwrap_err();
    let answer = admitted(refused.metadata());
    assert_eq!((answer.refusal(), answer.ticket.as_str()), (AdmitRefusal::WrongSignature, ""));
    assert_eq!(code::<()>(Err(refused)), ErrorCode::PermissionDenied);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_signed_nothing_gets_what_everybody_may_have() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    let put = v1::PutInlineRequest {
        mutation: mutation(),
        path: "/photos/a".into(),
        content: "hi".into(),
        ..Default::default()
    };
    admin.put_inline(put.clone()).await.unwrap();
    let answer = server.admit(unsigned("GET", "/photos/a")).await;
    let mut stranger = server.gateway_with(&answer.ticket);
    assert_eq!(stat(&mut stranger, "/photos/a").await, Err(ErrorCode::PermissionDenied));

    let share = v1::ShareBucketRequest {
        mutation: mutation(),
        bucket: "photos".into(),
        with: "everyone".into(),
        actions: 3,
    };
    assert!(admin.share_bucket(share).await.unwrap().into_inner().public);
    assert_eq!(stat(&mut stranger, "/photos/a").await, Ok(()));
    assert_eq!(stat(&mut stranger, "/photos/b").await, Err(ErrorCode::NotFound), "the ticket is for a");
    let mut thief = server.client_with(Some(&answer.ticket));
    assert_eq!(stat(&mut thief, "/photos/a").await, Err(ErrorCode::Unauthenticated));
    let answer = server.admit(unsigned("PUT", "/photos/a")).await;
    let mut writer = server.gateway_with(&answer.ticket);
    let again = v1::PutInlineRequest { mutation: mutation(), ..put };
    assert_eq!(code(writer.put_inline(again).await), ErrorCode::PermissionDenied);
    let upload =
        v1::InitUploadRequest { mutation: mutation(), path: "/photos/a".into(), ..Default::default() };
    assert_eq!(code(writer.init_upload(upload).await), ErrorCode::PermissionDenied);

    access_lists_show_no_names_to_strangers(&server).await;
    let forbid = v1::ForbidStrangersRequest { mutation: mutation(), forbidden: true };
    admin.forbid_strangers(forbid).await.unwrap();
    assert_eq!(stat(&mut stranger, "/photos/a").await, Err(ErrorCode::PermissionDenied));
    assert_eq!(server.admit(unsigned("GET", "/photos/a")).await.refusal(), AdmitRefusal::Unsigned);
    server.stop().await;
}

/// Everybody may look at the access list of the bucket photos, if its owner says so.
async fn access_lists_show_no_names_to_strangers(server: &TestServer) {
    let answer = server.admit(unsigned("GET", "/photos?acl=")).await;
    let mut stranger = server.gateway_with(&answer.ticket);
    let ask = |setting: v1::AccessSetting| v1::GetBucketAccessRequest {
        name: "photos".into(),
        setting: setting.into(),
    };
    let (list, policy) = (v1::AccessSetting::List, v1::AccessSetting::Policy);
    assert_eq!(code(stranger.get_bucket_access(ask(list)).await), ErrorCode::PermissionDenied);
    let everybody = v1::ListedGrant {
        grantee: PrincipalId::EVERYONE.to_vec().into(),
        right: v1::ListedRight::ReadList.into(),
        ..Default::default()
    };
    let open = v1::SetBucketAccessRequest {
        mutation: mutation(),
        name: "photos".into(),
        setting: list.into(),
        list: Some(v1::AccessList { grants: vec![everybody], ..Default::default() }),
        ..Default::default()
    };
    server.admin().set_bucket_access(open).await.unwrap();
    assert_eq!(code(stranger.get_bucket_access(ask(list)).await), ErrorCode::PermissionDenied);
    let allow = v1::SetPublicAclsRequest { mutation: mutation(), bucket: "photos".into(), allowed: true };
    server.admin().set_public_acls(allow).await.unwrap();
    let seen = stranger.get_bucket_access(ask(list)).await.unwrap().into_inner();
    let grants = seen.list.unwrap().grants;
    assert!(grants.len() == 1 && grants[0].name.is_empty() && seen.owner_name.is_empty(), "{grants:?}");
    assert_eq!(code(stranger.get_bucket_access(ask(policy)).await), ErrorCode::PermissionDenied);
}

/// The words of a request say which setting it changes, and the service takes them only from what was signed.
#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_for_a_setting_changes_that_setting_alone() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    for name in ["photos", "other"] {
        let bucket =
            v1::CreateBucketRequest { mutation: mutation(), name: name.into(), ..Default::default() };
        admin.create_bucket(bucket).await.unwrap();
    }
    let key = new_key(&mut admin).await;
    let answer = server.admit(with_query(&key, "PUT", "/photos", "policy=")).await;
    let mut gateway = server.gateway_with(&answer.ticket);
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket",
        "Resource": "arn:aws:s3:::photos"}}"#;
    let set = |name: &str, setting: v1::AccessSetting| v1::SetBucketAccessRequest {
        mutation: mutation(),
        name: name.into(),
        setting: setting.into(),
        policy: policy.into(),
        ..Default::default()
    };
    for (name, setting) in [
        ("photos", v1::AccessSetting::List),
        ("photos", v1::AccessSetting::PublicAccessBlock),
        ("other", v1::AccessSetting::Policy),
    ] {
        let refused = gateway.set_bucket_access(set(name, setting)).await;
        assert_eq!(code(refused), ErrorCode::PermissionDenied, "{name} {setting:?}");
    }
    gateway.set_bucket_access(set("photos", v1::AccessSetting::Policy)).await.unwrap();
    let asked =
        v1::GetBucketAccessRequest { name: "photos".into(), setting: v1::AccessSetting::PolicyStatus.into() };
    assert!(admin.get_bucket_access(asked).await.unwrap().into_inner().public);
    server.stop().await;
}

/// Somebody who has taken over a gateway saw how web pages were allowed to use a bucket, and could let all its files expire.
#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_for_one_change_of_a_bucket_is_good_for_no_other() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let name = || "photos".to_owned();
    let create = || v1::CreateBucketRequest { mutation: mutation(), name: name(), ..Default::default() };
    admin.create_bucket(create()).await.unwrap();
    let tags = [("team".to_owned(), "web".to_owned())].into();
    admin
        .set_bucket_tags(v1::SetBucketTagsRequest { mutation: mutation(), bucket: name(), tags })
        .await
        .unwrap();
    let key = new_key(&mut admin).await;
    for (query, changes_cors) in [("", false), ("cors=", true)] {
        let answer = server.admit(with_query(&key, "PUT", "/photos", query)).await;
        let mut gateway = server.gateway_with(&answer.ticket);
        let cors = v1::SetCorsRequest { mutation: mutation(), bucket: name(), rules: Vec::new() };
        assert_eq!(gateway.set_cors(cors).await.is_ok(), changes_cors, "{query:?}");
        let rule = v1::LifecycleRule { id: "all".into(), expire_days: 1, ..Default::default() };
        let expire = v1::SetLifecycleRequest { mutation: mutation(), bucket: name(), rules: vec![rule] };
        assert_eq!(code(gateway.set_lifecycle(expire).await), ErrorCode::PermissionDenied);
        let tags = v1::SetBucketTagsRequest { mutation: mutation(), bucket: name(), ..Default::default() };
        assert_eq!(code(gateway.set_bucket_tags(tags).await), ErrorCode::PermissionDenied);
        let versioning = v1::Versioning::Suspended.into();
        let suspend =
            v1::SetBucketRequest { mutation: mutation(), name: name(), versioning, ..Default::default() };
        assert_eq!(code(gateway.set_bucket(suspend).await), ErrorCode::PermissionDenied);
        let delete = v1::DeleteBucketRequest { mutation: mutation(), name: name(), ..Default::default() };
        assert_eq!(code(gateway.delete_bucket(delete).await), ErrorCode::PermissionDenied);
    }
    server.stop().await;
}

/// Nobody can delete what is locked, for up to 200 years. A gateway that somebody has taken over could lock what was only to be
/// written, and so could everybody who had a URL of version 2 for an upload.
#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_for_writing_a_file_does_not_lock_it() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    let key = new_key(&mut admin).await;
    let put = |lock| v1::PutInlineRequest {
        mutation: mutation(),
        path: "/photos/a".into(),
        content: "hi".into(),
        lock,
        ..Default::default()
    };
    let hold = Some(v1::Lock { retention: None, legal_hold: true });
    let answer = server.admit(signed(&key, "PUT", "/photos/a")).await;
    let mut gateway = server.gateway_with(&answer.ticket);
    gateway.put_inline(put(None)).await.unwrap();
    assert_eq!(code(gateway.put_inline(put(hold)).await), ErrorCode::PermissionDenied);
    let file = Some(v1::FileSelector { by: Some(By::Path("/photos/a".into())), version: None });
    let legal_hold = Some(true);
    let lock = v1::SetLockRequest { mutation: mutation(), file, legal_hold, ..Default::default() };
    assert_eq!(code(gateway.set_lock(lock).await), ErrorCode::PermissionDenied);

    let asks = "x-amz-object-lock-legal-hold=ON";
    let answer = server.admit(with_query(&key, "PUT", "/photos/a", asks)).await;
    let mut gateway = server.gateway_with(&answer.ticket);
    let refused = code(gateway.put_inline(put(hold)).await);
    assert_eq!(refused, ErrorCode::FailedPrecondition, "the bucket has no object lock");
    server.stop().await;
}

/// A member that has not applied the key yet asks the leader, and waits for its own state.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_was_made_a_moment_ago_is_good_at_each_member() {
    let cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    for _ in 0..5 {
        for server in &cluster.servers {
            let key = new_key(&mut admin).await;
            let answer = server.admit(signed(&key, "GET", "/")).await;
            assert_eq!((answer.refusal(), answer.user.as_str()), (AdmitRefusal::Unspecified, "admin"));
            let mut client = server.gateway_with(&answer.ticket);
            client.list_buckets(v1::ListBucketsRequest::default()).await.unwrap();
        }
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

/// Some clients sign each piece of a body. The gateway has the hashes, and the metadata service the key.
#[tokio::test(flavor = "multi_thread")]
async fn signed_pieces_are_checked_until_the_key_is_revoked() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let key = new_key(&mut admin).await;
    let (time, steps) = ("20260102T030405Z", ["20260102", "x", "s3", "aws4_request"]);
    let secret = format!("AWS4{}", key.secret_key).into_bytes();
    let signing_key = steps.iter().fold(secret, |key, step| mac(&key, step));
    let (scope, nothing) = (steps.join("/"), hex(digest(&SHA256, b"").as_ref()));
    let (mut before, mut pieces) = (vec![0; 32], Vec::new());
    for number in 1..=3 {
        let hash = vec![number; 32];
        let text = format!("{time}\n{scope}\n{}\n{nothing}\n{}", hex(&before), hex(&hash));
        before = mac(&signing_key, &format!("AWS4-HMAC-SHA256-PAYLOAD\n{text}"));
        pieces.push(v1::SignedPiece { hash: hash.into(), signature: before.clone().into(), trailer: false });
    }
    let question = v1::CheckPiecesRequest {
        access_key: key.access_key.clone(),
        time: time.into(),
        scope,
        before: vec![0; 32].into(),
        pieces,
    };
    let mut gateway = GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")));
    let mut are_good = async |question: &v1::CheckPiecesRequest| {
        gateway.check_pieces(question.clone()).await.unwrap().into_inner().good
    };
    assert!(are_good(&question).await);
    let mut swapped = question.clone();
    swapped.pieces.swap(1, 2);
    assert!(!are_good(&swapped).await);
    let credential_id = key.credential_id;
    admin.revoke_api_key(v1::RevokeApiKeyRequest { mutation: mutation(), credential_id }).await.unwrap();
    assert!(!are_good(&question).await);
    server.stop().await;
}

/// Browsers ask before anybody has signed anything. A gateway answers them, and has no ticket then.
#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_finds_the_cors_rules_of_every_bucket() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    let (origins, methods) = (vec!["https://*.example".to_owned()], vec!["GET".to_owned()]);
    let rules = vec![v1::CorsRule { origins, methods, ..Default::default() }];
    let set = |rules| v1::SetCorsRequest { mutation: mutation(), bucket: "photos".into(), rules };
    admin.set_cors(set(rules.clone())).await.unwrap();
    let wrong = vec![v1::CorsRule { methods: vec!["BREW".to_owned()], ..rules[0].clone() }];
    assert_eq!(code(admin.set_cors(set(wrong)).await), ErrorCode::InvalidArgument);
    let get = v1::GetCorsRequest { bucket: "photos".into() };
    assert_eq!(admin.get_cors(get).await.unwrap().into_inner().rules, rules);

    let mut gateway = GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")));
    for (bucket, want) in [("photos", rules), ("others", Vec::new())] {
        let question = v1::FindCorsRequest { bucket: bucket.into() };
        assert_eq!(gateway.find_cors(question).await.unwrap().into_inner().rules, want, "{bucket}");
    }
    server.stop().await;
}
