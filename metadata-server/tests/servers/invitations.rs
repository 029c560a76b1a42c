//! Invitations over gRPC: from a new user to a session, and what a token is not good for.

use dfs_proto::v1;
use dfs_proto::v1::login_client::LoginClient;
use dfs_types::ErrorCode;

use crate::support::{TestCluster, TestServer, code, eventually, mutation};

const PASSWORD: &str = "correct horse battery";

fn new_user(name: &str) -> v1::InviteUserRequest {
    v1::InviteUserRequest {
        mutation: mutation(),
        user: name.into(),
        role: v1::Role::User.into(),
        home_bucket: true,
        ..Default::default()
    }
}

async fn invite(server: &TestServer, request: v1::InviteUserRequest) -> v1::Invitation {
    server.admin().invite_user(request).await.unwrap().into_inner()
}

/// The access token. A new cluster is unavailable until it has a signing key, so this also repeats logins as clients do.
async fn accept(server: &TestServer, user: &str, token: &str, password: &str) -> Result<String, ErrorCode> {
    eventually("a login", || async {
        let request = v1::LoginRequest {
            user: user.into(),
            password: password.into(),
            invitation: token.into(),
            ..Default::default()
        };
        let response = LoginClient::new(server.channel(server.anonymous())).login(request).await;
        let outcome =
            response.map(|tokens| tokens.into_inner().access_token).map_err(|status| code::<()>(Err(status)));
        (outcome != Err(ErrorCode::Unavailable)).then_some(outcome)
    })
    .await
}

async fn user(server: &TestServer, name: &str) -> v1::PrincipalInfo {
    server.admin().get_principal(v1::GetPrincipalRequest { name: name.into() }).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invited_user_chooses_a_password_once_at_any_member() {
    let cluster = TestCluster::start(3).await;
    // All three names give the same bucket name.
    for (place, (name, home)) in
        [("ann", "ann"), ("ann@a.example", "ann-2"), ("ann+", "ann-3")].into_iter().enumerate()
    {
        let (inviting, server) = (&cluster.servers[(place + 1) % 3], &cluster.servers[place]);
        let request = new_user(name);
        let made = invite(inviting, request.clone()).await;
        assert!(invite(inviting, request).await == made, "a repeated request gets the same response");
        assert_eq!(made.home_bucket, home);
        assert_eq!(made.url_path, format!("/#invite={}&user={}", made.token, name.replace('+', "%2B")));
        let pending = user(server, name).await.invitation.unwrap();
        assert_eq!((pending.credential_id, pending.token), (made.credential_id, String::new()));

        assert_eq!(accept(server, name, &made.token, "short").await, Err(ErrorCode::InvalidArgument));
        let access = accept(server, name, &made.token, PASSWORD).await.unwrap();
        let bucket =
            server.client_with(Some(&access)).get_bucket(v1::GetBucketRequest { name: home.into() }).await;
        assert_eq!(bucket.unwrap().into_inner().owner_name, name);
        assert_eq!(
            accept(server, name, &made.token, "another long one").await,
            Err(ErrorCode::Unauthenticated)
        );
        let after = user(server, name).await;
        assert!(after.has_password && after.invitation.is_none());
    }
    for server in cluster.servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_no_api_key_and_is_for_one_user() {
    let server = TestServer::start().await;
    let boss = v1::InviteUserRequest { role: v1::Role::Admin.into(), ..new_user("boss") };
    let token = invite(&server, boss).await.token;
    for shown in [token.clone(), token.replacen("dfsi_", "dfs_", 1)] {
        let request =
            v1::SetPasswordRequest { mutation: mutation(), password: PASSWORD.into(), ..Default::default() };
        assert_eq!(
            code(server.client_with(Some(&shown)).set_password(request).await),
            ErrorCode::Unauthenticated
        );
    }
    let key_as_token = server.admin_key.replacen("dfs_", "dfsi_", 1);
    for (name, shown) in [("admin", &token), ("", &token), ("admin", &key_as_token)] {
        assert_eq!(accept(&server, name, shown, PASSWORD).await, Err(ErrorCode::Unauthenticated));
    }
    accept(&server, "boss", &token, PASSWORD).await.unwrap();

    let filter = Some(v1::AuditFilter::default());
    let request = v1::ReadAuditRequest { filter, ..Default::default() };
    let entries = server.admin().read_audit(request).await.unwrap().into_inner().entries;
    assert!(!format!("{entries:?}").contains(&token[token.len() - 64..]));
    let recorded = |user: &str, operation: &str, path: &str| {
        let of_user = entries.iter().filter(|entry| entry.user == user);
        let mut asked = of_user.filter_map(|entry| entry.record.as_ref()?.asked.as_ref());
        asked.any(|asked| asked.operation == operation && asked.path == path)
    };
    assert!(recorded("admin", "InviteUser", "/boss/") && recorded("boss", "SetPassword", ""), "{entries:?}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_tokens_are_throttled() {
    let server = TestServer::start().await;
    let token = invite(&server, new_user("ann")).await.token;
    let wrong = format!("{}{}", &token[..token.len() - 64], "0".repeat(64));
    let mut outcomes = Vec::new();
    for _ in 0..10 {
        outcomes.push(accept(&server, "ann", &wrong, PASSWORD).await.unwrap_err());
    }
    assert_eq!(outcomes[..5], [ErrorCode::Unauthenticated; 5]);
    assert!(outcomes.contains(&ErrorCode::Overloaded), "{outcomes:?}");
    assert!(!user(&server, "ann").await.has_password);
    server.stop().await;
}
