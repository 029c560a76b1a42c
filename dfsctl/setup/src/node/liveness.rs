//! Chunk servers that the state counts on without evidence. A new leader takes each for what the state says until its silence
//! has lasted long enough, and after a restore that state is as old as the backup.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_health::text;
use dfs_client::Client;
use dfs_client::v1::{self, NodeState};

use crate::Output;

/// With the default settings, a silent node is down within half of this.
const WAIT_LIMIT: Duration = Duration::from_secs(30);
/// After an election the nodes are heard sooner.
const QUIET_WAIT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(500);

/// Whether the leader has yet to hear this node, or to call it down.
pub(crate) fn is_unheard(node: &v1::NodeInfo) -> bool {
    let is_undecided = match node.state() {
        NodeState::Up | NodeState::Suspect => true,
        // It keeps its state when it stops.
        NodeState::Draining => node.is_alive,
        _ => false,
    };
    is_undecided && node.last_heartbeat_unix_ms == 0
}

/// Nodes whose listed copies count although they may be gone: those that are silent and not down, and those whose inventory an
/// open recovery has yet to compare with the state. The copies of a node that drains never count.
pub(crate) fn unconfirmed(status: &v1::ClusterStatusResponse) -> Vec<&str> {
    let counting: BTreeSet<&String> = status.recovery_progress.iter().flat_map(|all| &all.counting).collect();
    let nodes = status.nodes.iter().filter(|node| {
        node.chunks > 0
            && matches!(node.state(), NodeState::Up | NodeState::Suspect)
            && (!node.is_alive || is_unheard(node) || counting.contains(&node.node_id))
    });
    nodes.map(|node| node.node_id.as_str()).collect()
}

/// Nodes that count as alive, and have sent no heartbeat since the status `before`. A node counts as alive for seconds after it
/// was killed, so only a later heartbeat shows that it ran at the time of `before`.
pub(crate) fn silent_since<'s>(
    before: &v1::ClusterStatusResponse,
    status: &'s v1::ClusterStatusResponse,
) -> impl Iterator<Item = &'s v1::NodeInfo> {
    let heard: BTreeSet<_> =
        before.nodes.iter().map(|node| (&node.node_id, node.last_heartbeat_unix_ms)).collect();
    status.nodes.iter().filter(move |node| {
        node.is_alive && (is_unheard(node) || heard.contains(&(&node.node_id, node.last_heartbeat_unix_ms)))
    })
}

/// A status in which each node that is alive has been heard since this call began, or the last one before the limit.
pub(crate) async fn fresh_status(
    client: &Client,
    output: Output,
) -> dfs_client::Result<v1::ClusterStatusResponse> {
    let before = client.status().await?;
    settled_status(
        client,
        |status| silent_since(&before, status).map(|node| node.node_id.as_str()).collect(),
        output,
    )
    .await
}

/// The first status in which `awaited` names no node, or the last one before the limit.
pub(crate) async fn settled_status(
    client: &Client,
    awaited: impl Fn(&v1::ClusterStatusResponse) -> Vec<&str>,
    output: Output,
) -> dfs_client::Result<v1::ClusterStatusResponse> {
    let (began, mut is_told) = (Instant::now(), false);
    loop {
        let status = client.status().await?;
        let names = awaited(&status);
        // After a rollback the leader takes no writes, so no node changes its state.
        if names.is_empty() || status.rollback.is_some() || began.elapsed() > WAIT_LIMIT {
            return Ok(status);
        }
        if began.elapsed() > QUIET_WAIT && !std::mem::replace(&mut is_told, true) {
            output.note(format!(
                "waiting up to {} s until these chunk servers have reported or are down: {}",
                WAIT_LIMIT.as_secs(),
                text::names(&names)
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_has_reported_to_this_leader_confirms_its_copies() {
        use NodeState::{Down, Draining, Suspect, Up};
        // The state, whether it is alive, was heard, and awaits its inventory; then whether it is unheard, and unconfirmed.
        for (state, is_alive, was_heard, is_counting, expected) in [
            (Up, true, true, false, (false, false)),
            (Up, true, false, false, (true, true)),
            (Up, true, true, true, (false, true)),
            (Suspect, false, false, false, (true, true)),
            (Suspect, false, true, false, (false, true)),
            (Draining, true, false, false, (true, false)),
            (Draining, false, false, false, (false, false)),
            (Down, false, false, true, (false, false)),
        ] {
            let node = v1::NodeInfo {
                node_id: "n1".into(),
                state: state.into(),
                is_alive,
                last_heartbeat_unix_ms: was_heard.into(),
                chunks: 1,
                ..Default::default()
            };
            let progress = v1::RecoveryProgress { counting: vec!["n1".into()], ..Default::default() };
            let mut status = v1::ClusterStatusResponse {
                nodes: vec![node.clone()],
                recovery_progress: is_counting.then_some(progress),
                ..Default::default()
            };
            assert_eq!((is_unheard(&node), unconfirmed(&status) == ["n1"]), expected, "{node:?}");
            status.nodes[0].chunks = 0;
            assert!(unconfirmed(&status).is_empty());
        }
    }
}
