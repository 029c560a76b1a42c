//! Share links over the wire: a user makes one, and a gateway opens it for somebody without an account.

use chunk_format::link::LinkSecret;
use dfs_proto::v1;
use dfs_proto::v1::LinkRefusal;
use dfs_proto::v1::gateway_client::GatewayClient;
use dfs_proto::v1::metadata_client::MetadataClient;
use dfs_types::{ErrorCode, OsEntropy};
use serde_json::json;
use transport::Role;

use crate::support::uploads::{begin, by_path};
use crate::support::{Bearer, Client, TestCluster, TestServer, code, eventually, mutation};

async fn put(client: &mut Client, path: &str) {
    let put = v1::PutInlineRequest {
        mutation: mutation(),
        path: path.into(),
        content: "hi".into(),
        ..Default::default()
    };
    client.put_inline(put).await.unwrap();
}

/// Ann with her bucket photos.
async fn ann(server: &TestServer) -> Client {
    let key = server.principal("ann", v1::Role::User).await;
    let mut ann = server.client_with(Some(&key));
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    ann.create_bucket(bucket).await.unwrap();
    for key in ["a", "sub/b", "sub/deep/c"] {
        put(&mut ann, &format!("/photos/{key}")).await;
    }
    ann
}

async fn share(client: &mut Client, request: v1::CreateLinkRequest) -> (LinkSecret, v1::LinkInfo) {
    let secret = LinkSecret::draw(&OsEntropy);
    let link_id = secret.id().to_vec().into();
    let request = v1::CreateLinkRequest { mutation: mutation(), link_id, ..request };
    (secret, client.create_link(request).await.unwrap().into_inner())
}

fn of(path: &str) -> v1::CreateLinkRequest {
    v1::CreateLinkRequest { path: path.into(), ..Default::default() }
}

async fn open(server: &TestServer, secret: &LinkSecret, password: &str) -> v1::OpenLinkResponse {
    let request = v1::OpenLinkRequest {
        secret: secret.expose().to_vec().into(),
        password: password.into(),
        client_address: vec![10, 0, 0, 7].into(),
        knows_upload_links: true,
        ..Default::default()
    };
    // Right after the beginning of a cluster, its key for tickets is still being made.
    eventually("an answer", || async {
        let mut gateway = GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")));
        gateway.open_link(request.clone()).await.ok().map(tonic::Response::into_inner)
    })
    .await
}

/// A gateway that acts for somebody who has opened the link.
async fn visitor(server: &TestServer, secret: &LinkSecret) -> Client {
    let answer = open(server, secret, "").await;
    assert_eq!(answer.refusal(), LinkRefusal::Unspecified);
    let channel = server.channel(server.tls(Role::Gateway, "g1"));
    MetadataClient::with_interceptor(channel, Bearer(Some(answer.ticket)))
}

async fn stat(client: &mut Client, path: &str) -> Result<(), ErrorCode> {
    let answer = client.stat(v1::StatRequest { file: by_path(path), ..Default::default() }).await;
    answer.map(drop).map_err(|status| code::<()>(Err(status)))
}

fn names(prefix: &str) -> v1::ListRequest {
    v1::ListRequest { bucket: "photos".into(), prefix: prefix.into(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_opens_one_folder_until_it_is_taken_back() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let (secret, link) = share(&mut ann, of("/photos/sub/")).await;
    assert_eq!((link.path.as_str(), link.user.as_str(), link.ended), ("/photos/sub/", "ann", false));
    let mut visitor = visitor(&server, &secret).await;
    assert_eq!(stat(&mut visitor, "/photos/sub/b").await, Ok(()));
    assert_eq!(stat(&mut visitor, "/photos/a").await, Err(ErrorCode::NotFound));
    let read = v1::OpenReadRequest { file: by_path("/photos/sub/b"), ..Default::default() };
    assert!(!visitor.open_read(read).await.unwrap().into_inner().inline_sealed.is_empty());
    assert_eq!(visitor.list(names("sub/")).await.unwrap().into_inner().entries.len(), 2);
    assert_eq!(code(visitor.list(names("")).await), ErrorCode::PermissionDenied);
    let deleted = v1::ListRequest { include_deleted: true, ..names("sub/") };
    assert_eq!(code(visitor.list(deleted).await), ErrorCode::PermissionDenied);
    assert_eq!(code(visitor.who_am_i(v1::WhoAmIRequest {}).await), ErrorCode::PermissionDenied);
    let more = v1::CreateLinkRequest { mutation: mutation(), ..of("/photos/sub/") };
    assert_eq!(code(visitor.create_link(more).await), ErrorCode::PermissionDenied);

    visitor.use_link(v1::UseLinkRequest { mutation: mutation(), later_part: true }).await.unwrap();
    // The next tick counts it, because it is the first use.
    let list = v1::ListLinksRequest { user: "ann".into(), ..Default::default() };
    let used = eventually("a use", || {
        let (mut admin, list) = (server.admin(), list.clone());
        async move {
            let links = admin.list_links(list).await.unwrap().into_inner().links;
            links.into_iter().find(|link| link.uses > 0)
        }
    })
    .await;
    assert_eq!((used.uses, used.link_id.clone()), (1, link.link_id.clone()));

    let remove = v1::RemoveLinkRequest { mutation: mutation(), link_id: link.link_id.clone() };
    ann.remove_link(remove).await.unwrap();
    let again = v1::CreateLinkRequest { mutation: mutation(), link_id: link.link_id, ..of("/photos/a") };
    assert_eq!(code(server.admin().create_link(again).await), ErrorCode::AlreadyExists);
    assert_eq!(stat(&mut visitor, "/photos/sub/b").await, Err(ErrorCode::Unauthenticated));
    assert_eq!(open(&server, &secret, "").await.refusal(), LinkRefusal::Unknown);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_tells_its_expiry_only_to_those_who_open_it() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let (lasting, _) = share(&mut ann, of("/photos/a")).await;
    assert_eq!(open(&server, &lasting, "").await.expires_unix_ms, 0);
    let wanted =
        v1::CreateLinkRequest { password: "sesame".into(), lifetime_ms: 3_600_000, ..of("/photos/sub/") };
    let (secret, link) = share(&mut ann, wanted).await;
    assert_eq!(open(&server, &secret, "").await.expires_unix_ms, 0);
    let told = open(&server, &secret, "sesame").await.expires_unix_ms;
    assert!(told != 0 && told.abs_diff(link.expires_unix_ms) < 60_000, "{told} {link:?}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_and_limits_hold() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let wanted = v1::CreateLinkRequest { password: "sesame".into(), max_uses: 1, ..of("/photos/a") };
    let (secret, link) = share(&mut ann, wanted).await;
    assert!(link.has_password && link.max_uses == 1);
    // Bob has the link without its password. He asked for a link with its id, under the id of a request that had succeeded,
    // and the answer said who had shared which file.
    let key = server.principal("bob", v1::Role::User).await;
    let (mut bob, used) = (server.client_with(Some(&key)), mutation());
    let own = v1::CreateBucketRequest { mutation: used.clone(), name: "notes".into(), ..Default::default() };
    bob.create_bucket(own).await.unwrap();
    let same = v1::CreateLinkRequest { mutation: used, link_id: link.link_id, ..of("/notes/") };
    assert_eq!(code(bob.create_link(same).await), ErrorCode::InvalidArgument);
    for (password, refusal) in [
        ("", LinkRefusal::NeedsPassword),
        ("Sesame", LinkRefusal::WrongPassword),
        ("sesame", Default::default()),
    ] {
        assert_eq!(open(&server, &secret, password).await.refusal(), refusal, "{password:?}");
    }
    let answer = open(&server, &secret, "sesame").await;
    assert_eq!((answer.key.as_str(), answer.folder, answer.limited), ("a", false, true));
    let channel = server.channel(server.tls(Role::Gateway, "g1"));
    let mut visitor = MetadataClient::with_interceptor(channel, Bearer(Some(answer.ticket)));
    visitor.use_link(v1::UseLinkRequest { mutation: mutation(), later_part: false }).await.unwrap();
    let again = visitor.use_link(v1::UseLinkRequest { mutation: mutation(), later_part: false }).await;
    assert_eq!(code(again), ErrorCode::LimitExceeded);
    // Content that is being read can be read to its end.
    assert_eq!(stat(&mut visitor, "/photos/a").await, Ok(()));
    assert_eq!(open(&server, &secret, "sesame").await.refusal(), LinkRefusal::UsedUp);
    // Guesses have to wait, and this address is one that guesses.
    let guess = || v1::OpenLinkRequest {
        secret: secret.expose().to_vec().into(),
        password: "guess".into(),
        client_address: vec![10, 0, 0, 8].into(),
        ..Default::default()
    };
    let mut gateway = GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")));
    let mut refused = None;
    for _ in 0..20 {
        if let Err(status) = gateway.open_link(guess()).await {
            refused = Some(code::<()>(Err(status)));
            break;
        }
    }
    assert_eq!(refused, Some(ErrorCode::Overloaded));
    server.stop().await;
}

/// A member that has not applied the link yet knows it a moment later. Gateways ask a second time.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_link_is_soon_known_to_each_member() {
    // A stall must not depose the leader: a write under way would end with an unknown outcome.
    let cluster = TestCluster::start_with(3, |settings| {
        settings.election_min_ms = Some(5_000);
        settings.election_max_ms = Some(6_000);
    })
    .await;
    let mut ann = ann(&cluster.servers[0]).await;
    let (secret, _) = share(&mut ann, of("/photos/")).await;
    for server in &cluster.servers {
        eventually("the link", || async {
            (open(server, &secret, "").await.refusal() == LinkRefusal::Unspecified).then_some(())
        })
        .await;
        // Followers pass the call on, and the leader knows that it came with a link.
        let mut visitor = visitor(server, &secret).await;
        assert_eq!(stat(&mut visitor, "/photos/a").await, Ok(()));
        assert_eq!(code(visitor.who_am_i(v1::WhoAmIRequest {}).await), ErrorCode::PermissionDenied);
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rest_makes_lists_and_removes_links() {
    let server = TestServer::start().await;
    ann(&server).await;
    let key = Some(server.admin_key.as_str());
    let wanted = json!({"path": "/photos/a", "lifetime_ms": 3_600_000, "max_downloads": 3}).to_string();
    let made = server.rest("POST", "/links", key, wanted).await;
    assert_eq!(
        (made.status, made.headers["cache-control"].as_bytes()),
        (201, &b"no-store"[..]),
        "{}",
        made.text
    );
    let secret = made.json["url_path"].as_str().and_then(|path| path.strip_prefix("/s/")).unwrap();
    let secret = LinkSecret::parse(secret).unwrap();
    let answer = open(&server, &secret, "").await;
    assert_eq!((answer.bucket.as_str(), answer.key.as_str()), ("photos", "a"));
    let listed = server.rest("GET", "/links", key, "").await;
    let links = listed.json["links"].as_array().unwrap();
    assert_eq!((links.len(), &links[0]["max_downloads"], &links[0]["downloads"]), (1, &json!(3), &json!(0)));
    assert!(!listed.text.contains(secret.to_text().as_str()), "the secret is kept");
    let id = links[0]["link_id"].as_str().unwrap().to_owned();
    assert_eq!(server.rest("DELETE", &format!("/links/{id}"), key, "").await.status, 200);
    assert_eq!(server.rest("DELETE", &format!("/links/{id}"), key, "").await.status, 404);
    assert_eq!(open(&server, &secret, "").await.refusal(), LinkRefusal::Unknown);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_link_takes_files_and_shows_none() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let secret = LinkSecret::draw(&OsEntropy);
    let request = v1::CreateUploadLinkRequest {
        mutation: mutation(),
        link_id: secret.id().to_vec().into(),
        path: "/photos/sub/".into(),
        upload: Some(v1::UploadLimits { max_bytes: 10, max_files: 2 }),
        ..Default::default()
    };
    ann.create_upload_link(request).await.unwrap();
    let mut visitor = visitor(&server, &secret).await;
    assert_eq!(stat(&mut visitor, "/photos/sub/b").await, Err(ErrorCode::PermissionDenied));
    assert_eq!(code(visitor.list(names("sub/")).await), ErrorCode::PermissionDenied);

    let of_released_gateway =
        v1::OpenLinkRequest { secret: secret.expose().to_vec().into(), ..Default::default() };
    let mut gateway = GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")));
    let refused = gateway.open_link(of_released_gateway).await.unwrap().into_inner();
    assert_eq!((refused.refusal(), refused.ticket.as_str()), (LinkRefusal::Unknown, ""));

    let (theirs, own) = (begin(&mut visitor, "/photos/sub/b").await, begin(&mut ann, "/photos/sub/b").await);
    assert_eq!(theirs.realm_id, theirs.upload_id, "nothing is deduplicated");
    assert_ne!(theirs.file_id, own.file_id);

    put(&mut visitor, "/photos/sub/b").await;
    let sent = v1::StatRequest { file: by_path("/photos/sub/b (2)"), ..Default::default() };
    assert!(ann.stat(sent).await.unwrap().into_inner().by_link);
    let filter = Some(v1::AuditFilter { operation: "PutInline".into(), ..Default::default() });
    let puts =
        server.admin().read_audit(v1::ReadAuditRequest { filter, ..Default::default() }).await.unwrap();
    let by_link: Vec<_> = puts.into_inner().entries.iter().map(|entry| entry.by_link).collect();
    assert_eq!(by_link, [false, false, false, true]);
    let left = v1::UploadAllowance {
        bytes_left: 8,
        files_left: 1,
        expires_unix_ms: 0,
        readers: v1::UploadReaders::ChosenUsers.into(),
    };
    assert_eq!(open(&server, &secret, "").await.upload, Some(left));
    put(&mut visitor, "/photos/sub/c").await;
    assert_eq!(open(&server, &secret, "").await.refusal(), LinkRefusal::UsedUp);
    let listed = ann.list_links(v1::ListLinksRequest::default()).await.unwrap().into_inner().links.remove(0);
    let uploads = v1::LinkUploads { max_bytes: 10, max_files: 2, bytes: 4, files: 2 };
    assert_eq!((listed.upload, listed.ended), (Some(uploads), true));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_follows_its_folder_under_the_same_url_and_ends_with_it() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let details = v1::LinkDetails {
        label: "for Eve".into(),
        title: "Plans".into(),
        shows_maker: true,
        asks_name: false,
    };
    let (secret, _) =
        share(&mut ann, v1::CreateLinkRequest { details: Some(details), ..of("/photos/sub/") }).await;
    let (from, to) = ("/photos/sub".into(), "/photos/new".into());
    let rename =
        v1::RenamePrefixRequest { mutation: mutation(), from, to, keep_links: true, ..Default::default() };
    assert_eq!(ann.rename_prefix(rename).await.unwrap().into_inner().ended_shares, None);
    let opened = open(&server, &secret, "").await;
    assert_eq!([opened.key, opened.title, opened.shared_by], ["new/", "Plans", "ann"]);
    let trash = v1::ListRequest { include_deleted: true, only_deleted: true, ..names("new/deep/") };
    let former = ann.list(trash).await.unwrap().into_inner().former_folders.remove(0);
    assert_eq!([former.path, former.user], ["/photos/sub/deep/", "ann"]);

    share(&mut ann, of("/photos/new/b")).await;
    let (from, to) = ("/photos/new/b".into(), "/photos/b".into());
    let rename = v1::RenameRequest { mutation: mutation(), from, to, ..Default::default() };
    let ended = ann.rename(rename).await.unwrap().into_inner().ended_shares.unwrap();
    assert_eq!(ended.links[0].path, "/photos/new/b");
    let last =
        v1::DeleteRequest { mutation: mutation(), file: by_path("/photos/new/deep/c"), ..Default::default() };
    assert_eq!(
        ann.delete(last).await.unwrap().into_inner().ended_shares.unwrap().links[0].path,
        "/photos/new/"
    );
    assert_eq!(open(&server, &secret, "").await.refusal(), LinkRefusal::Unknown);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_policy_is_shown_recorded_and_holds_for_a_new_expiry() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let link_policy = Some(v1::LinkPolicy { max_lifetime_ms: 3_600_000, ..Default::default() });
    let set = v1::SetLinkPolicyRequest { mutation: mutation(), bucket: "photos".into(), link_policy };
    ann.set_link_policy(set).await.unwrap();
    let bucket = ann.get_bucket(v1::GetBucketRequest { name: "photos".into() }).await.unwrap().into_inner();
    let terms = v1::ListLinksRequest { path: "/photos/a".into(), ..Default::default() };
    let terms = ann.list_links(terms).await.unwrap().into_inner().new_links.unwrap();
    assert_eq!([bucket.link_policy, terms.policy], [link_policy; 2]);

    let (_, link) = share(&mut ann, v1::CreateLinkRequest { lifetime_ms: 60_000, ..of("/photos/a") }).await;
    let change = |lifetime_ms| v1::SetLinkRequest {
        mutation: mutation(),
        link_id: link.link_id.clone(),
        label: Some("x".into()),
        lifetime_ms: Some(lifetime_ms),
    };
    assert_eq!(code(ann.set_link(change(0)).await), ErrorCode::InvalidArgument);
    let longer = ann.set_link(change(3_600_000)).await.unwrap().into_inner();
    assert!(longer.expires_unix_ms > link.expires_unix_ms && longer.details.unwrap().label == "x");

    let (path, with) = ("/photos/sub/".into(), "authenticated".into());
    ann.share_folder(v1::ShareFolderRequest { mutation: mutation(), path, with, actions: 79 }).await.unwrap();
    let changes = server.admin().read_audit(v1::ReadAuditRequest::default()).await.unwrap().into_inner();
    let details: Vec<_> =
        changes.entries.into_iter().filter_map(|entry| Some(entry.record?.asked?.details)).collect();
    for expected in ["makers=readers max_lifetime_ms=3600000", "actions=79 access=edit"] {
        assert!(details.iter().any(|said| said.ends_with(expected)), "{expected} in {details:?}");
    }
    server.stop().await;
}

/// A browser kept the password itself in its cookie, and each thumbnail was an attempt: somebody who guessed at the same address
/// locked the visitor out, and had his failures forgiven.
#[tokio::test(flavor = "multi_thread")]
async fn an_unlock_token_stands_for_the_password_of_one_link() {
    let server = TestServer::start().await;
    let mut ann = ann(&server).await;
    let locked = || v1::CreateLinkRequest { password: "sesame".into(), ..of("/photos/") };
    let ((secret, link), (other, _)) = (share(&mut ann, locked()).await, share(&mut ann, locked()).await);
    let token = open(&server, &secret, "sesame").await.unlock_token;
    let mut gateway = GatewayClient::new(server.channel(server.tls(Role::Gateway, "g1")));
    let mut show = async |secret: &LinkSecret, token: &[u8], password: &str| {
        let request = v1::OpenLinkRequest {
            secret: secret.expose().to_vec().into(),
            password: password.into(),
            unlock_token: token.to_vec().into(),
            ..Default::default()
        };
        gateway.open_link(request).await.map(tonic::Response::into_inner).ok()
    };
    assert_eq!(show(&other, &token, "").await.unwrap().refusal(), LinkRefusal::NeedsPassword);
    while show(&secret, &[], "guess").await.is_some() {}
    let opened = show(&secret, &token, "of another link").await.unwrap();
    assert!(!opened.ticket.is_empty() && opened.unlock_token.is_empty(), "a token does not renew itself");

    ann.remove_link(v1::RemoveLinkRequest { mutation: mutation(), link_id: link.link_id }).await.unwrap();
    assert_eq!(show(&secret, &token, "").await.unwrap().refusal(), LinkRefusal::Unknown);
    server.stop().await;
}
