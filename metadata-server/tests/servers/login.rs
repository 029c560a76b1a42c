//! Logins over gRPC and REST: sessions begin, are renewed and end, on all members at once.

use dfs_proto::v1;
use dfs_proto::v1::login_client::LoginClient;
use dfs_types::ErrorCode;
use dfs_types::limits::MAX_LOGIN_BYTES;
use serde_json::json;

use crate::support::{Answer, TestCluster, TestServer, code, eventually, mutation};

const PASSWORD: &str = "correct horse battery";

impl TestServer {
    async fn set_password(&self, user: &str, password: &str) {
        let request = v1::SetPasswordRequest {
            mutation: mutation(),
            user: user.into(),
            password: password.into(),
            ..Default::default()
        };
        self.admin().set_password(request).await.unwrap();
    }

    async fn log_in(&self, user: &str, password: &str) -> Answer {
        let body = json!({"user": user, "password": password}).to_string();
        self.rest("POST", "/login", None, body).await
    }

    /// The name of the user who calls with this token.
    async fn who_am_i(&self, token: &str) -> Result<String, ErrorCode> {
        let answer = self.client_with(Some(token)).who_am_i(v1::WhoAmIRequest {}).await;
        let who = answer.map_err(|status| code::<()>(Err(status)))?.into_inner();
        assert!(who.by_login && who.credential_expires_unix_ms > 0);
        Ok(who.name)
    }

    /// The user ann, who is logged in: the access token and the refresh token.
    async fn ann(&self) -> (String, String) {
        self.principal("ann", v1::Role::User).await;
        self.set_password("ann", PASSWORD).await;
        self.tokens("ann", PASSWORD).await
    }

    async fn tokens(&self, user: &str, password: &str) -> (String, String) {
        // Right after the beginning of a cluster, its key for tokens is still being made.
        let answer = eventually("a login", || async {
            let answer = self.log_in(user, password).await;
            (answer.status != 503).then_some(answer)
        })
        .await;
        tokens(&answer)
    }
}

fn tokens(answer: &Answer) -> (String, String) {
    assert_eq!(answer.status, 200, "{}", answer.text);
    let text = |field: &str| answer.json[field].as_str().unwrap().to_owned();
    (text("access_token"), text("refresh_token"))
}

/// The console's zips ran on the access token, and broke when that expired.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_ticket_reads_one_bucket_until_its_session_ends() {
    let server = TestServer::start().await;
    let (access, _) = server.ann().await;
    let mut ann = server.client_with(Some(&access));
    let put = |bucket: &str| v1::PutInlineRequest {
        mutation: mutation(),
        path: format!("/{bucket}/a"),
        content: "hi".into(),
        ..Default::default()
    };
    for name in ["photos", "letters"] {
        let bucket =
            v1::CreateBucketRequest { mutation: mutation(), name: name.into(), ..Default::default() };
        ann.create_bucket(bucket).await.unwrap();
        ann.put_inline(put(name)).await.unwrap();
    }
    let channel = server.channel(server.tls(transport::Role::Gateway, "g1"));
    let mut gateway = v1::gateway_client::GatewayClient::new(channel.clone());
    let request = |credential: &str, bucket: &str| v1::IssueReadTicketRequest {
        credential: credential.into(),
        bucket: bucket.into(),
    };
    let ticket = gateway.issue_read_ticket(request(&access, "photos")).await.unwrap().into_inner().ticket;
    assert_eq!(code(gateway.issue_read_ticket(request(&ticket, "photos")).await), ErrorCode::Unauthenticated);
    assert!(gateway.issue_read_ticket(request(&access, "")).await.is_err());

    let bearer = crate::support::Bearer(Some(ticket));
    let mut zip = v1::metadata_client::MetadataClient::with_interceptor(channel, bearer);
    let read = |path: &str| v1::OpenReadRequest {
        file: crate::support::uploads::by_path(path),
        ..Default::default()
    };
    let list = v1::ListRequest { bucket: "photos".into(), ..Default::default() };
    assert_eq!(zip.list(list).await.unwrap().into_inner().entries.len(), 1);
    assert!(zip.open_read(read("/photos/a")).await.is_ok());
    assert!(zip.open_read(read("/letters/a")).await.is_err());
    let version = zip.open_read(read("/photos/a")).await.unwrap().into_inner().info.unwrap().version;
    ann.put_inline(v1::PutInlineRequest { content: "newer".into(), ..put("photos") }).await.unwrap();
    let mut older = read("/photos/a");
    older.file.as_mut().unwrap().version = Some(version);
    assert_eq!(zip.open_read(older).await.unwrap().into_inner().info.unwrap().size, 2);
    assert_eq!(code(zip.put_inline(put("photos")).await), ErrorCode::PermissionDenied);

    ann.logout(v1::LogoutRequest { mutation: mutation(), everywhere: false }).await.unwrap();
    assert_eq!(code(zip.open_read(read("/photos/a")).await), ErrorCode::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_from_its_beginning_to_its_end() {
    let server = TestServer::start().await;
    let (access, refresh) = server.ann().await;
    assert_eq!(server.who_am_i(&access).await.unwrap(), "ann");
    assert_eq!(server.rest("GET", "/whoami", Some(&access), "").await.json["name"], "ann");
    assert_eq!(server.rest("GET", "/users", Some(&access), "").await.status, 403, "ann is no administrator");

    let renewal = |token: &str| json!({"refresh_token": token}).to_string();
    let renewed = server.rest("POST", "/token", None, renewal(&refresh)).await;
    assert_eq!(renewed.headers["cache-control"], "no-store");
    let (second, next) = tokens(&renewed);
    let again = tokens(&server.rest("POST", "/token", None, renewal(&refresh)).await);
    assert_eq!(again.1, next, "two processes get the same successor");
    server.who_am_i(&second).await.unwrap();
    // gRPC does the same.
    let mut login = LoginClient::new(server.channel(server.anonymous()));
    let third = login.refresh(v1::RefreshRequest { refresh_token: next }).await.unwrap().into_inner();
    server.who_am_i(&third.access_token).await.unwrap();

    // One kind of token is not good for the other purpose.
    for (path, body) in
        [("/token", renewal(&access)), ("/token", renewal("dfsr_00")), ("/token", renewal(""))]
    {
        assert_eq!(server.rest("POST", path, None, body).await.status, 401);
    }
    assert_eq!(server.who_am_i(&refresh).await, Err(ErrorCode::Unauthenticated));

    // Somebody shows the first refresh token again: the session ends for all.
    assert_eq!(server.rest("POST", "/token", None, renewal(&refresh)).await.status, 401);
    assert_eq!(server.who_am_i(&third.access_token).await, Err(ErrorCode::Unauthenticated));
    assert_eq!(server.rest("POST", "/token", None, renewal(&third.refresh_token)).await.status, 401);

    // Other programs find the key of a token by its id.
    let keys = server.rest("GET", "/.well-known/jwks.json", None, "").await;
    assert_eq!((keys.status, keys.json["keys"].as_array().unwrap().len()), (200, 1), "{}", keys.text);
    assert_eq!(keys.json["keys"][0]["alg"], "RS256");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_are_changed_by_those_who_know_them() {
    let server = TestServer::start().await;
    let (access, _) = server.ann().await;
    let (other, _) = server.tokens("ann", PASSWORD).await;
    let change = async |token: &str, body: serde_json::Value| {
        server.rest("PUT", "/users/ann/password", Some(token), body.to_string()).await.status
    };
    let new = "staple of my own";
    assert_eq!(change(&access, json!({"password": new})).await, 403);
    assert_eq!(change(&access, json!({"password": new, "current_password": "a guess at it"})).await, 403);
    assert_eq!(change(&access, json!({"password": "short", "current_password": PASSWORD})).await, 400);
    assert_eq!(
        change(&access, json!({"password": new, "current_password": PASSWORD, "role": "admin"})).await,
        400
    );
    assert_eq!(
        server
            .rest("PUT", "/users/admin/password", Some(&access), json!({"password": new}).to_string())
            .await
            .status,
        403
    );
    assert_eq!(change(&access, json!({"password": new, "current_password": PASSWORD})).await, 200);
    server.who_am_i(&access).await.unwrap();
    assert_eq!(server.who_am_i(&other).await, Err(ErrorCode::Unauthenticated), "other sessions end");
    assert_eq!(server.log_in("ann", PASSWORD).await.status, 401);
    server.tokens("ann", new).await;
    server.stop().await;
}

/// Somebody who found an open session made an API key with it, which stayed when the session had ended.
#[tokio::test(flavor = "multi_thread")]
async fn an_api_key_needs_the_password_too() {
    let server = TestServer::start().await;
    let (access, _) = server.ann().await;
    let make =
        async |body: serde_json::Value| server.rest("POST", "/keys", Some(&access), body.to_string()).await;
    assert_eq!(make(json!({"label": "ci"})).await.status, 403);
    assert_eq!(make(json!({"label": "ci", "current_password": "a guess at it"})).await.status, 403);
    let made = make(json!({"label": "ci", "current_password": PASSWORD})).await;
    assert_eq!(made.status, 201, "{}", made.text);
    assert_eq!(made.headers["cache-control"], "no-store");
    let key = made.json["api_key"].as_str().unwrap();
    let who = server.rest("GET", "/whoami", Some(key), "").await;
    assert_eq!(who.json["name"], "ann");
    // Guessing gets slow here too, whatever credential of the user is shown.
    let mut guesses = 0;
    while make(json!({"label": "ci", "current_password": "a guess at it"})).await.status == 403 {
        guesses += 1;
        assert!(guesses < 8);
    }
    let body = json!({"password": "staple of my own", "current_password": "a guess at it"}).to_string();
    // The wait may just be over. With a count of its own, this route would allow five guesses.
    let mut statuses = Vec::new();
    for _ in 0..4 {
        statuses.push(server.rest("PUT", "/users/ann/password", Some(key), body.clone()).await.status);
    }
    assert!(statuses.contains(&429), "{statuses:?}");
    server.stop().await;
}

/// The answers for wrong passwords, unknown names and groups are the same, and who tries often has to wait. Headers that
/// anybody can write change nothing.
#[tokio::test(flavor = "multi_thread")]
async fn guessing_gets_slow_and_tells_nothing() {
    let server = TestServer::start().await;
    server.ann().await;
    server.principal("bob", v1::Role::User).await;
    let body = |answer: &Answer| {
        let mut json = answer.json.clone();
        for field in ["request_id", "instance"] {
            json.as_object_mut().unwrap().remove(field);
        }
        (answer.status, json)
    };
    let wrong = body(&server.log_in("ann", "correct horse batter").await);
    assert_eq!(wrong.0, 401);
    for (user, password) in [
        ("nobody", PASSWORD),
        ("bob", PASSWORD),
        ("", ""),
        ("authenticated", "x"),
        ("Ann", PASSWORD),
        ("a\0", "\n"),
    ] {
        assert_eq!(body(&server.log_in(user, password).await), wrong, "{user:?}");
    }
    // Each failure makes the next wait longer, so on a slow machine only the first few can be over too early.
    for header in ["x-other", "x-forwarded-for", "forwarded", "x-real-ip"] {
        let mut guesses = 0;
        loop {
            let request = http::Request::post("/login").header(header, format!("203.0.113.{guesses}"));
            let body = axum::body::Body::from(json!({"user": "ann", "password": "a guess"}).to_string());
            let answer = server.send(request.body(tonic::body::Body::new(body)).unwrap()).await;
            if answer.status == 429 {
                break;
            }
            guesses += 1;
            assert!(answer.status == 401 && guesses < 8, "{header}: {}", answer.text);
        }
    }
    // Another account waits for nothing.
    server.set_password("bob", PASSWORD).await;
    server.tokens("bob", PASSWORD).await;
    server.stop().await;
}

/// Strangers send little, and only what is asked for.
#[tokio::test(flavor = "multi_thread")]
async fn requests_of_strangers_are_small_and_strict() {
    let server = TestServer::start().await;
    for (body, status) in [
        (json!({"user": "ann"}).to_string(), 400),
        (json!({"user": "ann", "password": PASSWORD, "role": "admin"}).to_string(), 400),
        (json!({"user": ["ann"], "password": {"$ne": ""}}).to_string(), 400),
        (format!("{}{}", "[".repeat(4000), "]".repeat(4000)), 400),
        (json!({"user": "ann", "password": "x".repeat(MAX_LOGIN_BYTES)}).to_string(), 413),
    ] {
        let answer = server.rest("POST", "/login", None, body).await;
        assert_eq!(answer.status, status, "{}", answer.text);
    }
    assert_eq!(server.rest("POST", "/login?user=ann", None, "{}").await.status, 400);
    let mut login = LoginClient::new(server.channel(server.anonymous()));
    let large = v1::RefreshRequest { refresh_token: "x".repeat(MAX_LOGIN_BYTES + 1) };
    assert!(login.refresh(large).await.is_err());
    for path in ["/logout", "/users/admin/password"] {
        let method = if path == "/logout" { "POST" } else { "PUT" };
        assert_eq!(server.rest(method, path, None, "{}").await.status, 401, "{path}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_refuses_an_ended_session_at_the_next_call() {
    let mut cluster = TestCluster::start(3).await;
    cluster.servers[0].ann().await;
    let set = async |server: &TestServer, role: v1::Role, disabled| {
        let name = "ann".into();
        let role = role.into();
        let request = v1::SetPrincipalRequest { mutation: mutation(), name, role, disabled };
        server.admin().set_principal(request).await.unwrap();
    };
    let bucket = async |server: &TestServer, token: &str, name: &str| {
        let request =
            v1::CreateBucketRequest { mutation: mutation(), name: name.into(), ..Default::default() };
        server
            .client_with(Some(token))
            .create_bucket(request)
            .await
            .map(drop)
            .map_err(|error| code::<()>(Err(error)))
    };
    for place in 0..3 {
        let (access, refresh) = cluster.servers[place].tokens("ann", PASSWORD).await;
        for server in &cluster.servers {
            server.who_am_i(&access).await.unwrap();
        }
        // Rights come from the state, not from the token.
        let changing = &cluster.servers[(place + 1) % 3];
        set(changing, v1::Role::Readonly, None).await;
        for server in &cluster.servers {
            assert_eq!(bucket(server, &access, "refused").await, Err(ErrorCode::PermissionDenied));
        }
        set(changing, v1::Role::User, Some(true)).await;
        for server in &cluster.servers {
            assert_eq!(server.who_am_i(&access).await, Err(ErrorCode::PermissionDenied));
            let body = json!({"refresh_token": refresh}).to_string();
            assert_eq!(server.rest("POST", "/token", None, body).await.status, 403);
            assert_eq!(
                server.log_in("ann", PASSWORD).await.status,
                403,
                "the password is right, and the user is disabled"
            );
        }
        set(changing, v1::Role::Unspecified, Some(false)).await;
        bucket(&cluster.servers[place], &access, &format!("bucket{place}")).await.unwrap();
        let logout = v1::LogoutRequest { mutation: mutation(), everywhere: false };
        changing.client_with(Some(&access)).logout(logout).await.unwrap();
        for server in &cluster.servers {
            assert_eq!(server.who_am_i(&access).await, Err(ErrorCode::Unauthenticated));
        }
    }
    // Right after a change of leader.
    let (ended, _) = cluster.servers[0].tokens("ann", PASSWORD).await;
    let (access, refresh) = cluster.servers[1].tokens("ann", PASSWORD).await;
    let status = cluster.servers[0].admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap();
    let leader: usize = status.into_inner().leader.strip_prefix('m').unwrap().parse().unwrap();
    let logout = v1::LogoutRequest { mutation: mutation(), everywhere: false };
    cluster.servers[2].client_with(Some(&ended)).logout(logout).await.unwrap();
    cluster.servers.remove(leader - 1).stop().await;
    for server in &cluster.servers {
        assert_eq!(server.who_am_i(&ended).await, Err(ErrorCode::Unauthenticated));
        server.who_am_i(&access).await.unwrap();
        tokens(&server.rest("POST", "/token", None, json!({"refresh_token": refresh}).to_string()).await);
    }
    for server in cluster.servers {
        server.stop().await;
    }
}
