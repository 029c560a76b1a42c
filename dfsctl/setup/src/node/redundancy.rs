//! Whether the old disk of a node can be given up without losing a chunk.

use std::time::Duration;

use dfs_client::Client;
use dfs_client::v1::{self, NodeState};

use super::liveness::{is_unheard, silent_since};
use crate::{CliError, Exit, Output};

const POLL: Duration = Duration::from_secs(1);
const POLLS: u32 = 120;

pub(crate) async fn must_be_redundant(client: &Client, name: &str, output: Output) -> Result<(), CliError> {
    let refusal = |why: String, first: &str| {
        let error = CliError::failed(format!("{why}: the old disk of {name} is not given up"));
        CliError { exit: Exit::Conflict, ..error }.with_hint(format!(
            "{first}. Only if the old disk is lost for good: `dfsctl node replace {name}`"
        ))
    };
    let before = client.status().await?;
    for poll in 0..POLLS {
        let status = client.status().await?;
        if status.recovery.is_some() {
            let why = "a recovery is open, so the cluster may not know where the only copies are";
            return Err(refusal(why.to_owned(), "mount the old disk again"));
        }
        if let Some(lost @ 1..) = status.unreadable_chunks
            && status.nodes.iter().any(|node| node.node_id == name && node.may_have_last_copies)
        {
            let why =
                format!("{lost} chunks cannot be read from the other nodes, and it may have copies of them");
            return Err(refusal(
                why,
                "mount the old disk again, or start the other chunk servers that are down",
            ));
        }
        let is_settled = is_settled(&status, name) && all_answer(&before, &status, name);
        if poll == 0 || is_settled {
            match client.chunks_only_on(name).await? {
                Some(0) if is_settled => return Ok(()),
                Some(0) => output.note("waiting until the cluster knows which nodes are down"),
                Some(count) => {
                    let first = "mount the old disk again, or start the other chunk servers that are down. `dfsctl cluster \
                                 fsck` names the files";
                    return Err(refusal(
                        format!("{count} chunks cannot be read from the other nodes"),
                        first,
                    ));
                }
                None => {
                    let why = "metadata servers of release 0.9 cannot tell whether so many chunks all have another copy";
                    return Err(refusal(
                        why.to_owned(),
                        "see that `dfsctl cluster fsck` finds no unreadable file",
                    ));
                }
            }
        }
        tokio::time::sleep(POLL).await;
    }
    Err(refusal(
        "a node is neither up nor down, or its disk hangs".to_owned(),
        "see `dfsctl node ls`, and give the same command again",
    ))
}

/// The copies of a node count until it is down. So disks that were taken out together would vouch for each other, also
/// before a new leader.
fn is_settled(status: &v1::ClusterStatusResponse, name: &str) -> bool {
    let has_chunks = status.nodes.iter().any(|node| node.node_id == name && node.chunks > 0);
    let is_going_down = |node: &v1::NodeInfo| {
        match node.state() {
            NodeState::Up | NodeState::Suspect => !node.is_alive || !node.waits_for.is_empty(),
            // Its copies count for as long as it seems alive.
            NodeState::Draining => node.is_alive && !node.waits_for.is_empty(),
            _ => false,
        }
    };
    !has_chunks || !status.nodes.iter().any(|node| is_unheard(node) || is_going_down(node))
}

/// Whether each other node whose copies count has shown since `before` that it serves them.
fn all_answer(before: &v1::ClusterStatusResponse, status: &v1::ClusterStatusResponse, name: &str) -> bool {
    let is_stuck = |node: &&v1::NodeInfo| node.is_alive && (node.free.is_none() || node.write_stalled_ms > 0);
    let mut doubtful = silent_since(before, status).chain(status.nodes.iter().filter(is_stuck));
    status.nodes.iter().all(|node| node.node_id != name || node.chunks == 0)
        || doubtful.all(|node| node.node_id == name || node.chunks == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_going_down_vouches_for_nothing() {
        let heard_at = |last_heartbeat_unix_ms, state: NodeState, is_alive, waits_for: &str| {
            let old = v1::NodeInfo {
                node_id: "n1".into(),
                state: NodeState::Down.into(),
                chunks: 1,
                ..Default::default()
            };
            let other = v1::NodeInfo {
                state: state.into(),
                is_alive,
                last_heartbeat_unix_ms,
                waits_for: waits_for.into(),
                ..Default::default()
            };
            is_settled(&v1::ClusterStatusResponse { nodes: vec![old, other], ..Default::default() }, "n1")
        };
        assert!(!heard_at(0, NodeState::Up, true, "") && heard_at(0, NodeState::Down, false, ""));
        let with = |state, is_alive, waits_for: &str| heard_at(1, state, is_alive, waits_for);
        assert!(with(NodeState::Up, true, "") && with(NodeState::Down, false, "its directory is empty"));
        assert!(!with(NodeState::Suspect, false, "") && !with(NodeState::Up, true, "its directory is empty"));
        assert!(with(NodeState::Draining, true, "") && with(NodeState::Draining, false, "it is empty"));
        assert!(!with(NodeState::Draining, true, "it is empty"));
    }
}
