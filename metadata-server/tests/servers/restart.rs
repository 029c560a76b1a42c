//! What the restart of a chunk server costs in the log, with all workers of the leader running.

use std::cell::Cell;

use dfs_proto::v1;
use dfs_types::Position;
use dfs_types::limits::MAX_TICK_MS;

use crate::support::uploads::{data_on, file_of_many_chunks};
use crate::support::{TestServer, eventually};

/// The log entries, without ticks, from the silence of a node with so many chunks to its inventory after the return.
async fn entries_of_a_restart(chunks: usize) -> u64 {
    let mut server = TestServer::start_with(|settings| {
        settings.node_heartbeat_ms = Some(50);
        settings.node_suspect_ms = Some(1_500);
        settings.node_down_ms = Some(2_500);
        settings.repair_delay_ms = Some(3_600_000);
        settings.state_scrub_interval_ms = Some(3_600_000);
        settings.tick_ms = Some(MAX_TICK_MS);
    })
    .await;
    let admin = data_on(&mut server, &["n1", "n2", "n3", "n4"]).await;
    file_of_many_chunks(&server, "/data/large", chunks, &["n1", "n2", "n3"]).await;
    let first = admin.clone().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
    // Ticks are seconds apart, so they show as steps of cluster time.
    let (ticks, time) = (Cell::new(0), Cell::new(first.cluster_time_ms));
    let status = || async {
        let status = admin.clone().cluster_status(v1::ClusterStatusRequest {}).await.unwrap().into_inner();
        let passed = status.cluster_time_ms - time.replace(status.cluster_time_ms);
        ticks.set(ticks.get() + passed.div_ceil(MAX_TICK_MS));
        status
    };

    server.silence(0);
    eventually("the status says that every chunk lacks a copy", || async {
        (status().await.deficits == chunks as u64).then_some(())
    })
    .await;
    let inventories = *server.fleet.inventories.lock().unwrap();
    server.add_node("n1", "n1").await;
    eventually("the node is asked for its inventory, and nothing lacks a copy", || async {
        let asked = *server.fleet.inventories.lock().unwrap() > inventories;
        (status().await.deficits == 0 && asked).then_some(())
    })
    .await;
    // That no further command comes is no event, so this has to wait.
    server.wait_for(500).await;
    let last = status().await;
    assert_eq!(server.fleet.copies.lock().unwrap().len(), 0);
    server.stop().await;
    Position(last.position).log_index() - Position(first.position).log_index() - ticks.get()
}

/// A node's silence cost one command for every 256 of its chunks, and its return as many again.
#[tokio::test(flavor = "multi_thread")]
async fn a_restart_costs_the_same_few_commands_at_any_size() {
    let (small, large) = tokio::join!(entries_of_a_restart(300), entries_of_a_restart(2_000));
    // Suspect, down, the registration, the end of the recheck, and perhaps the cluster's first signing key.
    assert!(small <= 5 && large <= 5, "{small} and {large} entries");
}
