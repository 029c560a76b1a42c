//! Decides which nodes are up, suspect or down, and proposes a state when it changes. [`super::recheck`] then finds out
//! what that means for their chunks.

use std::time::Duration;

use background_work::Next;
use dfs_proto::v1;
use dfs_proto::v1::NodeState;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, Incarnation, NodeId};
use metadata_core::query;

use crate::node_registry::heartbeats::Verdict;
use crate::{ReplicaManager, Timing};

/// Nodes are looked at so many times in the period after which silence makes them suspect.
const LOOKS_PER_SUSPICION: u64 = 10;

/// The state that a node should have. None if it has that state already.
///
/// `heard`: this leader has had a heartbeat from it. Without one, no node is called up.
fn changed_state(now: NodeState, verdict: Verdict, heard: bool) -> Option<NodeState> {
    let should = match (now, verdict) {
        // An operator decided this, and only an operator changes it.
        (NodeState::Draining | NodeState::Removed | NodeState::Unspecified, _) => return None,
        (_, Verdict::Up) if !heard => return None,
        (_, Verdict::Up) => NodeState::Up,
        // A node that is down stays down until it sends a heartbeat.
        (NodeState::Down, Verdict::Suspect) => return None,
        (_, Verdict::Suspect) => NodeState::Suspect,
        (_, Verdict::Down) => NodeState::Down,
    };
    (should != now).then_some(should)
}

/// Looks at every node once.
pub async fn step(manager: &ReplicaManager, _timing: Timing) -> Result<Next, DfsError> {
    let nodes = query::nodes(&manager.view()?)?;
    let (registry, times) = (&manager.registry, manager.liveness);
    if !manager.log.status().has_quorum {
        registry.restart_listening(manager.now());
    }
    for found in nodes {
        let row = found.row;
        let node = NodeId::new(row.node_id.as_str())?;
        let incarnation = Incarnation::from_slice(&row.incarnation)?;
        let verdict = registry.verdict(&node, incarnation, times, manager.now());
        let heard = registry.was_heard(&node, incarnation);
        if let Some(state) = changed_state(row.state(), verdict, heard) {
            tracing::warn!(node = %node, from = row.state().as_str_name(), to = state.as_str_name(), "node changes state");
            let kind = Kind::SetNodeState(v1::SetNodeState {
                node_id: row.node_id,
                incarnation: row.incarnation,
                state: state.into(),
            });
            match manager.propose(kind).await {
                // The node was removed meanwhile, or has another data directory. The other nodes are still to be looked
                // at.
                Err(error) if !error.is_retryable() => {
                    tracing::info!(%node, code = %error.code, %error, "the node's state stays");
                }
                result => drop(result?),
            }
        }
    }
    Ok(Next::After(Duration::from_millis((times.suspect_ms / LOOKS_PER_SUSPICION).clamp(10, 1000))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_follow_heartbeats_and_operators() {
        use NodeState as S;
        for (now, verdict, heard, expected) in [
            (S::Up, Verdict::Up, true, None),
            (S::Up, Verdict::Suspect, true, Some(S::Suspect)),
            (S::Up, Verdict::Suspect, false, Some(S::Suspect)),
            (S::Up, Verdict::Down, false, Some(S::Down)),
            (S::Suspect, Verdict::Up, true, Some(S::Up)),
            (S::Suspect, Verdict::Up, false, None),
            (S::Suspect, Verdict::Down, true, Some(S::Down)),
            (S::Down, Verdict::Up, true, Some(S::Up)),
            (S::Down, Verdict::Up, false, None),
            (S::Down, Verdict::Suspect, true, None),
            (S::Down, Verdict::Down, true, None),
            (S::Draining, Verdict::Down, false, None),
            (S::Removed, Verdict::Up, true, None),
        ] {
            assert_eq!(changed_state(now, verdict, heard), expected, "{now:?} {verdict:?} {heard}");
        }
    }
}
