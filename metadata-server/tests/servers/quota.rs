//! Quotas through real servers: many clients at once, a change of leader, and the answers that callers get.

use dfs_proto::v1;
use dfs_types::ErrorCode;
use serde_json::json;
use tokio::task::JoinSet;

use crate::support::uploads::{begin, bucket, by_path, stored_file};
use crate::support::{Client, TestCluster, TestServer, code, mutation};

fn put(path: &str, content: &'static str) -> v1::PutInlineRequest {
    v1::PutInlineRequest {
        mutation: mutation(),
        path: path.into(),
        content: content.into(),
        ..Default::default()
    }
}

async fn limit(admin: &mut Client, bucket: &str, user: &str, limits: v1::Quota) -> v1::Usage {
    let request = v1::SetQuotaRequest {
        mutation: mutation(),
        bucket: bucket.into(),
        user: user.into(),
        limits: Some(limits),
        clear: false,
    };
    admin.set_quota(request).await.unwrap().into_inner().usage.unwrap()
}

async fn stored(client: &mut Client, bucket: &str) -> v1::Amount {
    let bucket = client.get_bucket(v1::GetBucketRequest { name: bucket.into() }).await.unwrap().into_inner();
    bucket.usage.unwrap().stored.unwrap()
}

/// A hundred clients at three servers put a file into a bucket that may have one more, and the leader stops.
#[tokio::test(flavor = "multi_thread")]
async fn one_of_many_gets_the_last_place_while_the_leader_changes() {
    let mut cluster = TestCluster::start(3).await;
    let mut admin = cluster.servers[0].admin();
    bucket(&mut admin, "edge").await;
    admin.put_inline(put("/edge/first", "12345")).await.unwrap();
    limit(&mut admin, "edge", "", v1::Quota { bytes: None, files: Some(2) }).await;
    let status = admin.cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    let leader: usize = status.leader.strip_prefix('m').unwrap().parse::<usize>().unwrap() - 1;
    let gone = cluster.servers.remove(leader);
    let mut puts = JoinSet::new();
    for number in 0..100 {
        let mut client = cluster.servers[number % 2].admin();
        puts.spawn(async move {
            let request = put(&format!("/edge/{number}"), "123");
            // The same request again, as a client does that got no answer.
            let first = client.put_inline(request.clone()).await;
            let second = client.put_inline(request).await;
            (first, second)
        });
    }
    gone.stop().await;
    let mut won = 0;
    while let Some(answers) = puts.join_next().await {
        let (first, second) = answers.unwrap();
        match second {
            Ok(_) => won += 1,
            refused => {
                assert_eq!(code(refused), ErrorCode::QuotaExceeded);
                assert!(first.is_err(), "the first answer was another one");
            }
        }
    }
    assert_eq!(won, 1);
    let mut admin = cluster.servers[0].admin();
    assert_eq!(stored(&mut admin, "edge").await, v1::Amount { bytes: 8, files: 2 });
    for server in cluster.servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_takes_its_place_with_the_commit() {
    let mut server = TestServer::start().await;
    for name in ["n1", "n2", "n3"] {
        server.add_node(name, name).await;
    }
    let mut admin = server.admin();
    bucket(&mut admin, "data").await;
    limit(&mut admin, "data", "", v1::Quota { bytes: Some(10), files: None }).await;
    stored_file(&server, "/data/a", b"123456", &["n1", "n2"]).await;
    let large = v1::InitUploadRequest {
        mutation: mutation(),
        path: "/data/b".into(),
        expected_size: 5,
        ..Default::default()
    };
    assert_eq!(code(admin.init_upload(large).await), ErrorCode::QuotaExceeded);
    let open = begin(&mut admin, "/data/b").await;
    let usage =
        admin.get_bucket(v1::GetBucketRequest { name: "data".into() }).await.unwrap().into_inner().usage;
    let usage = usage.unwrap();
    assert_eq!(usage.stored, Some(v1::Amount { bytes: 6, files: 1 }));
    assert_eq!(usage.uploads, Some(v1::Amount { bytes: 0, files: 1 }));
    let abort =
        v1::AbortUploadRequest { mutation: mutation(), upload_id: open.upload_id, ..Default::default() };
    admin.abort_upload(abort).await.unwrap();
    let delete = v1::DeleteRequest {
        mutation: mutation(),
        file: by_path("/data/a"),
        purge: true,
        ..Default::default()
    };
    admin.delete(delete).await.unwrap();
    assert_eq!(stored(&mut admin, "data").await, v1::Amount::default());
    server.stop().await;
}

/// Owners see what they have, guests do not, and only administrators set limits.
#[tokio::test(flavor = "multi_thread")]
async fn who_sees_usage_and_who_limits_it() {
    let server = TestServer::start().await;
    let (ann_key, bob_key) =
        (server.principal("ann", v1::Role::User).await, server.principal("bob", v1::Role::User).await);
    let (mut admin, mut ann) = (server.admin(), server.client_with(Some(&ann_key)));
    bucket(&mut ann, "photos").await;
    ann.put_inline(put("/photos/a", "12345")).await.unwrap();
    let share = v1::ShareBucketRequest {
        mutation: mutation(),
        bucket: "photos".into(),
        with: "bob".into(),
        actions: 15,
    };
    ann.share_bucket(share).await.unwrap();
    limit(&mut admin, "", "ann", v1::Quota { bytes: Some(7), files: None }).await;

    let shown = server.rest("GET", "/buckets/photos", Some(&ann_key), "").await;
    assert_eq!((&shown.json["usage"]["bytes"], &shown.json["usage"]["files"]), (&json!(5), &json!(1)));
    let shown = server.rest("GET", "/users/ann", Some(&ann_key), "").await;
    assert_eq!(shown.json["usage"]["max_bytes"], 7, "{}", shown.text);
    let shown = server.rest("GET", "/buckets/photos", Some(&bob_key), "").await;
    assert!(shown.status == 200 && shown.json["usage"].is_null(), "{}", shown.text);

    let mut bob = server.client_with(Some(&bob_key));
    let refused = bob.put_inline(put("/photos/b", "123")).await.unwrap_err();
    assert!(!refused.message().contains('7'), "a guest learns the quota of the owner: {refused}");
    assert_eq!(code(Err::<(), _>(refused)), ErrorCode::QuotaExceeded);

    let at = "/buckets/photos/quota";
    assert_eq!(server.rest("PUT", at, Some(&ann_key), r#"{"max_files":9}"#).await.status, 403);
    let set = server.rest("PUT", at, Some(&server.admin_key), r#"{"max_files":1}"#).await;
    assert_eq!((set.status, &set.json["max_files"]), (200, &json!(1)), "{}", set.text);
    let refused = server.rest("POST", "/files", Some(&ann_key), r#"{"path":"/photos/b"}"#).await;
    assert_eq!((refused.status, &refused.json["code"]), (403, &json!("quota_exceeded")), "{}", refused.text);
    assert!(refused.json["detail"].as_str().unwrap().contains("may have 1 file, has 1"), "{}", refused.text);
    let cleared = server.rest("PUT", at, Some(&server.admin_key), "{}").await;
    assert!(cleared.json["max_files"].is_null(), "{}", cleared.text);
    let user = server.rest("PUT", "/users/ann/quota", Some(&server.admin_key), r#"{"max_bytes":6}"#).await;
    assert_eq!((&user.json["bytes"], &user.json["max_bytes"]), (&json!(5), &json!(6)), "{}", user.text);
    server.stop().await;
}
