use std::time::Duration;

use dfs_proto::v1::ReportWorkersRequest;

use super::cluster::TestCluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_follows_the_pauses_in_heartbeats_but_never_stops_those() {
    let cluster = TestCluster::start().await;
    let node = cluster.node("n1").await;
    let until_paused = async |names: &[&str]| loop {
        let report =
            cluster.control(&node).report_workers(ReportWorkersRequest {}).await.unwrap().into_inner();
        let paused = report.workers.iter().filter(|worker| worker.state == "paused");
        if paused.map(|worker| worker.name.as_str()).eq(names.iter().copied()) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    };
    let changes = async {
        cluster.metadata.pause_workers(&["heartbeat", "scrub", "unknown"]);
        until_paused(&["scrub"]).await;
        cluster.metadata.pause_workers(&["compaction"]);
        until_paused(&["compaction"]).await;
        cluster.metadata.pause_workers(&[]);
        until_paused(&[]).await;
    };
    tokio::time::timeout(Duration::from_secs(60), changes).await.unwrap();
}
