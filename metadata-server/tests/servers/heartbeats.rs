//! Heartbeats of chunk servers when the leader loses its quorum or is replaced.

use std::time::Duration;

use chunk_format::seal::sealed_length;
use dfs_proto::status::from_status;
use dfs_proto::v1;
use dfs_types::ErrorCode;
use metadata_server::config::Settings;
use transport::Role;

use crate::support::uploads::{begin, bucket};
use crate::support::{TestCluster, TestServer, eventually, registration};

const SUSPECT_MS: u64 = 300;

fn soon_suspect(settings: &mut Settings) {
    settings.node_heartbeat_ms = Some(50);
    settings.node_suspect_ms = Some(SUSPECT_MS);
    settings.node_down_ms = Some(600_000);
}

async fn take_leader(cluster: &mut TestCluster) -> TestServer {
    let status = cluster.servers[0].admin().cluster_status(v1::ClusterStatusRequest {}).await.unwrap();
    let number: usize = status.into_inner().leader.strip_prefix('m').unwrap().parse().unwrap();
    cluster.servers.remove(number - 1)
}

/// A leader that was cut off went on answering heartbeats, so its successor never heard a node: "0 are up".
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_quorum_sends_its_nodes_on() {
    let mut cluster = TestCluster::start(3).await;
    let leader = take_leader(&mut cluster).await;
    let register = registration("n1", "n1");
    let heartbeat = v1::HeartbeatRequest {
        node_id: "n1".into(),
        incarnation: register.incarnation.clone(),
        ..Default::default()
    };
    leader.as_server(Role::ChunkServer, "n1").register_node(register).await.unwrap();
    for follower in cluster.servers.drain(..) {
        follower.stop().await;
    }
    let refused = eventually("the heartbeat is refused", || async {
        leader.as_server(Role::ChunkServer, "n1").heartbeat(heartbeat.clone()).await.err()
    })
    .await;
    assert_eq!(from_status(&refused).code, ErrorCode::Unavailable);
    leader.stop().await;
}

/// Nodes that needed longer than the suspect interval to find a new leader made puts fail for good.
#[tokio::test(flavor = "multi_thread")]
async fn a_plan_waits_for_nodes_that_have_not_found_the_new_leader() {
    let mut cluster = TestCluster::start_with(3, soon_suspect).await;
    let mut admin = cluster.servers[0].admin();
    bucket(&mut admin, "data").await;
    let upload = begin(&mut admin, "/data/file").await;
    let mut old = take_leader(&mut cluster).await;
    for name in ["n1", "n2", "n3"] {
        old.add_node(name, name).await;
    }
    old.stop().await;
    eventually("the new leader suspects all nodes", || async {
        let nodes = cluster.servers[0].admin().list_nodes(v1::ListNodesRequest {}).await.ok()?.into_inner();
        nodes.nodes.iter().all(|node| node.state() == v1::NodeState::Suspect).then_some(())
    })
    .await;

    let sealed = v1::SealedChunk {
        chunk_id: vec![7; 32].into(),
        sealed_length: sealed_length(1000),
        ..Default::default()
    };
    let plan =
        v1::PlanChunksRequest { upload_id: upload.upload_id, sealed: vec![sealed], ..Default::default() };
    let mut impatient = tonic::Request::new(plan.clone());
    impatient.set_timeout(Duration::from_secs(1));
    let refused =
        from_status(&cluster.servers[0].admin().plan_chunks(impatient).await.map(drop).unwrap_err());
    assert_ne!(refused.code, ErrorCode::NotEnoughNodes, "{refused}");

    for name in ["n1", "n2", "n3"] {
        cluster.servers[0].add_node(name, name).await;
    }
    eventually("a plan", || async { cluster.servers[0].admin().plan_chunks(plan.clone()).await.ok() }).await;
    for server in cluster.servers {
        server.stop().await;
    }
}
