//! Servers that were removed from the cluster with `dfsctl node remove` or `dfsctl cluster members remove`. These
//! commands do not change the folder of a dev cluster, so `dev` asks the cluster. Removed servers never become ready.

use std::time::Duration;

use dfs_client::{Client, Config, DfsError, ErrorCode, v1};

use super::layout::Layout;
use super::plan::{Plan, Role, Server};

/// If the cluster takes longer to answer, it is asked again later.
const PATIENCE: Duration = Duration::from_secs(2);

/// Which of these servers were removed from the cluster. Empty if the cluster does not answer now.
pub(super) async fn removed(layout: &Layout, plan: &Plan, ids: &[String]) -> Vec<String> {
    let servers = plan.servers.iter().filter(|server| ids.contains(&server.id));
    // A removed member looks for a leader for a long time before it answers, so it is not asked itself.
    let others = plan.of(Role::MetadataServer).filter(|server| !ids.contains(&server.id));
    let others: Vec<String> = others.map(Server::address).collect();
    if others.is_empty() {
        return Vec::new();
    }
    let ask = async {
        let config = Config { metadata: others, ..Config::from_file(layout.config())? };
        let client = Client::connect(config).await?;
        let members = client.members().await?.members;
        let mut removed = Vec::new();
        for server in servers {
            if is_removed(&client, &members, server).await? {
                removed.push(server.id.clone());
            }
        }
        Ok::<_, DfsError>(removed)
    };
    tokio::time::timeout(PATIENCE, ask).await.ok().and_then(Result::ok).unwrap_or_default()
}

async fn is_removed(client: &Client, members: &[v1::Member], server: &Server) -> Result<bool, DfsError> {
    match server.role {
        Role::MetadataServer => Ok(!members.iter().any(|member| member.name == server.id)),
        Role::ChunkServer => match client.node(&server.id).await {
            Ok(node) => Ok(node.state() == v1::NodeState::Removed),
            Err(error) if error.code == ErrorCode::NodeNotFound => Ok(false),
            Err(error) => Err(error),
        },
        // The cluster has no list of them.
        Role::Gateway | Role::IpfsBridge => Ok(false),
    }
}
