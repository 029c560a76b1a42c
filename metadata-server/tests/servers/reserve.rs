//! Policies, lifecycle rules, links and keys were stored although the disk was down to its reserve.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use crate::support::uploads::bucket;
use crate::support::{TestCluster, code, eventually, mutation};

fn policy(statements: usize) -> v1::SetBucketAccessRequest {
    let statement =
        r#"{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::data/x"}"#;
    let all = vec![statement; statements].join(",");
    v1::SetBucketAccessRequest {
        mutation: mutation(),
        name: "data".into(),
        setting: v1::AccessSetting::Policy.into(),
        policy: if all.is_empty() {
            all
        } else {
            format!(r#"{{"Version":"2012-10-17","Statement":[{all}]}}"#)
        },
        ..Default::default()
    }
}

fn lifecycle(rules: usize) -> v1::SetLifecycleRequest {
    let rule = |n| v1::LifecycleRule { id: format!("r{n}"), expire_days: 9, ..Default::default() };
    v1::SetLifecycleRequest {
        mutation: mutation(),
        bucket: "data".into(),
        rules: (0..rules).map(rule).collect(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn below_the_reserve_settings_and_keys_can_shrink_and_not_grow() {
    let mut cluster = TestCluster::start(1).await;
    let server = cluster.servers.remove(0);
    let mut admin = server.admin();
    let key = || v1::CreateApiKeyRequest { mutation: mutation(), ..Default::default() };
    bucket(&mut admin, "data").await;
    admin.set_bucket_access(policy(2)).await.unwrap();
    admin.set_lifecycle(lifecycle(2)).await.unwrap();
    let credential_id = admin.create_api_key(key()).await.unwrap().into_inner().credential_id;

    let disk = server.stop_for_now().await;
    let server =
        cluster.start_again_with("m1", disk, |settings| settings.reserve_bytes = Some(u64::MAX)).await;
    let mut admin = server.admin();
    eventually("a leader", || async { server.admin().set_lifecycle(lifecycle(2)).await.ok() }).await;
    let link = v1::CreateLinkRequest {
        mutation: mutation(),
        link_id: vec![1; 16].into(),
        path: "/data/folder/".into(),
        ..Default::default()
    };
    let s3_key = v1::CreateS3KeyRequest { mutation: mutation(), ..Default::default() };
    let refusals = [
        code(admin.set_bucket_access(policy(3)).await),
        code(admin.set_lifecycle(lifecycle(3)).await),
        code(admin.create_link(link).await),
        code(admin.create_api_key(key()).await),
        code(admin.create_s3_key(s3_key).await),
    ];
    assert_eq!(refusals, [ErrorCode::NoSpace; 5]);
    for size in [1, 0] {
        admin.set_bucket_access(policy(size)).await.unwrap();
        admin.set_lifecycle(lifecycle(size)).await.unwrap();
    }
    admin.revoke_api_key(v1::RevokeApiKeyRequest { mutation: mutation(), credential_id }).await.unwrap();
    server.stop().await;
}
