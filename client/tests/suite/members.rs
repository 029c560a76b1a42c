//! Changes to the membership of the metadata service.

use dfs_client::ErrorCode;
use fake_cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_whose_answer_is_lost_succeeds_and_an_unknown_member_is_refused() {
    let cluster = Cluster::start(1).await;
    cluster.world.lock().metadata.member_names = ["m1", "m2"].map(String::from).into();
    cluster.world.lock().metadata.forget_answers = 1;
    let left = cluster.client.remove_member("m1").await.unwrap().members;
    assert_eq!(left.iter().map(|member| &member.name).collect::<Vec<_>>(), ["m2"]);
    assert_eq!(cluster.client.remove_member("m1").await.unwrap_err().code, ErrorCode::NotFound);
}
