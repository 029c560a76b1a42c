//! Chunk servers as operators and the leader's workers see them. This file has the helpers that the tests share.

mod addresses;
mod inventory;
mod lost_files;
mod removal;
mod repair;

use dfs_proto::v1;
use dfs_types::NodeId;
use metadata_server::config::Settings;

use crate::support::TestServer;
use crate::support::uploads::bucket;

fn name(text: &str) -> NodeId {
    NodeId::new(text).unwrap()
}

fn quick(settings: &mut Settings) {
    settings.node_heartbeat_ms = Some(50);
    settings.node_suspect_ms = Some(1_500);
    settings.node_down_ms = Some(2_500);
    settings.repair_delay_ms = Some(100);
    settings.inventory_interval_ms = Some(50);
}

async fn with_nodes(count: usize, change: impl FnOnce(&mut Settings)) -> TestServer {
    let mut server = TestServer::start_with(change).await;
    for n in 1..=count {
        server.add_node(&format!("n{n}"), &format!("d{n}")).await;
    }
    bucket(&mut server.admin(), "data").await;
    server
}

async fn node(server: &TestServer, name: &str) -> v1::NodeInfo {
    let request = v1::GetNodeRequest { node_id: name.into(), only_here_after: None };
    server.admin().get_node(request).await.unwrap().into_inner()
}

/// Inventories asked for until now.
async fn node_walks(server: &TestServer) -> usize {
    *server.fleet.inventories.lock().unwrap()
}
