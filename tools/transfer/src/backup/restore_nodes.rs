//! Between the metadata and the chunks of a restore: the restored state knows the old disks, and refuses servers that
//! come under the same names with new ones.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use dfs_client::{Client, ErrorCode, v1};

use tool_kit::{CliError, Exit, Reporter};

/// After that, chunks go to the servers that are there.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(500);

/// Waits until each node is alive or has stayed away. `replace` gives up the old disks of servers that wait with new ones.
pub async fn await_chunk_servers(
    client: &Client,
    replace: bool,
    reporter: &dyn Reporter,
) -> Result<(), CliError> {
    reporter.note(&format!(
        "the metadata is restored; waiting up to {} s for the chunk servers",
        WAIT_LIMIT.as_secs()
    ));
    let (began, mut replaced) = (Instant::now(), BTreeSet::new());
    loop {
        let mut absent = client.nodes().await?.nodes;
        // A new leader calls nodes alive that it has not heard yet. Only a heartbeat tells their free space.
        let is_ready =
            |node: &v1::NodeInfo| node.is_alive && node.last_heartbeat_unix_ms > 0 && node.free.is_some();
        absent.retain(|node| !is_ready(node) && node.state() != v1::NodeState::Removed);
        for node in absent.iter().filter(|node| !node.waits_for.is_empty() && !node.incarnation.is_empty()) {
            let name = &node.node_id;
            if !replace {
                let message = format!(
                    "the metadata is restored, but chunk server {name} is not accepted: {}",
                    node.waits_for
                );
                return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
                    .with_hint("if the old disks are lost, and not just unmounted, repeat the command with --replace-nodes"));
            }
            if replaced.contains(name) {
                continue;
            }
            match client.replace_node(name).await {
                Ok(_) => reporter.note(&format!("gave up the old disk of {name}")),
                // It has registered meanwhile, or a new leader has not heard it yet.
                Err(error) if error.code == ErrorCode::NodeConflict => continue,
                Err(error) => return Err(error.into()),
            }
            replaced.insert(name.clone());
        }
        if absent.is_empty() || began.elapsed() > WAIT_LIMIT {
            for node in &absent {
                let why = if node.waits_for.is_empty() { "it does not respond" } else { &node.waits_for };
                reporter.warning(&format!("restoring without chunk server {}: {why}", node.node_id));
            }
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}
