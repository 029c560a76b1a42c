//! Folder grants, upload links and invitations over REST.

use serde_json::{Value, json};

use crate::rest_calls::with;
use crate::support::{Answer, TestServer};

async fn send(server: &TestServer, method: &str, path: &str, body: Value, status: u16) -> Answer {
    let answer = with(server, method, path, &[], body).await;
    assert_eq!(answer.status, status, "{method} {path}: {}", answer.text);
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_grant_is_set_listed_and_ended() {
    let server = TestServer::start().await;
    send(&server, "POST", "/buckets", json!({"name": "data"}), 201).await;
    send(&server, "POST", "/users", json!({"name": "ann"}), 201).await;
    let grant = |access: Option<&str>| json!({"path": "/data/d/", "with": "ann", "access": access});
    send(&server, "PUT", "/folders/grants", grant(Some("manage")), 400).await;
    send(&server, "PUT", "/folders/grants", grant(Some("edit")), 200).await;
    let listed = server.rest("GET", "/folders/grants?path=/data/", Some(server.admin_key.as_str()), "").await;
    let fields = ["path", "name", "access"].map(|field| listed.json["grants"][0][field].as_str());
    assert_eq!(fields, [Some("/data/d/"), Some("ann"), Some("edit")], "{}", listed.text);
    for changed in [true, false] {
        assert_eq!(send(&server, "PUT", "/folders/grants", grant(None), 200).await.json["changed"], changed);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_link_has_its_limits() {
    let server = TestServer::start().await;
    send(&server, "POST", "/buckets", json!({"name": "data"}), 201).await;
    let link = |max_files: u64| json!({"path": "/data/inbox/", "max_bytes": 9, "max_files": max_files});
    send(&server, "POST", "/upload_links", link(0), 400).await;
    send(&server, "POST", "/upload_links", link(1 << 63), 400).await;
    let made = send(&server, "POST", "/upload_links", link(2), 201).await;
    let limits = ["max_upload_bytes", "max_upload_files"].map(|field| made.json["link"][field].as_u64());
    assert_eq!(limits, [Some(9), Some(2)]);
    assert_eq!(made.headers["cache-control"], "no-store");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_makes_a_user_only_with_a_role() {
    let server = TestServer::start().await;
    send(&server, "POST", "/invitations", json!({"user": "ann"}), 404).await;
    let new = json!({"user": "ann", "role": "user", "home_bucket": true});
    let made = send(&server, "POST", "/invitations", new, 201).await;
    assert!(made.json["url_path"].as_str().unwrap().starts_with("/#invite="), "{}", made.text);
    assert_eq!(made.json["home_bucket"], "ann");
    assert_eq!(made.headers["cache-control"], "no-store");
    server.stop().await;
}
