//! Sharing with `Jonas` failed where `jonas` worked, although no name has a capital.

use dfs_proto::v1;
use dfs_types::ErrorCode;

use crate::support::{TestServer, code, mutation};

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_found_in_any_case_but_nothing_becomes_public_on_a_guess() {
    let server = TestServer::start().await;
    let mut admin = server.admin();
    server.principal("jonas", v1::Role::User).await;
    let bucket =
        v1::CreateBucketRequest { mutation: mutation(), name: "photos".into(), ..Default::default() };
    admin.create_bucket(bucket).await.unwrap();
    let share = |with: &str| v1::ShareBucketRequest {
        mutation: mutation(),
        bucket: "photos".into(),
        with: with.into(),
        actions: 3,
    };
    for with in ["Everyone", "Authenticated", "Jona"] {
        assert_eq!(code(admin.share_bucket(share(with)).await), ErrorCode::PrincipalNotFound, "{with}");
    }
    let permissions = admin.share_bucket(share("Jonas")).await.unwrap().into_inner().permissions;
    assert_eq!(Vec::from_iter(permissions.iter().map(|one| one.name.as_str())), ["jonas"]);
    server.stop().await;
}
