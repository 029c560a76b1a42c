//! How long a node has been silent, at least. A machine that reboots may take the leader with it, and all that it has heard.

use dfs_proto::v1;
use dfs_types::{DfsError, NodeId};
use metadata_core::query;

use crate::ReplicaManager;

/// A restored state lists its nodes as up. Those that were lost are down within this time.
const NOTICED_WITHIN_MS: u64 = 120_000;

#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct Silence {
    pub ms: u64,
    pub since_recovery: bool,
}

impl Silence {
    /// `unheard_ms`: for how long this leader has listened in vain. `recovery_unix_ms`: None if it has ever heard the node.
    fn of(row: &v1::NodeRow, unheard_ms: u64, recovery_unix_ms: Option<u64>, now: v1::Moment) -> Self {
        // A node that drains keeps its state when it stops, so that state's age says nothing.
        let is_down = row.state() == v1::NodeState::Down;
        let ms = unheard_ms.max(if is_down { now.cluster_ms.saturating_sub(row.state_since_ms) } else { 0 });
        let began_with =
            |recovery: u64| now.unix_ms.saturating_sub(ms) <= recovery.saturating_add(NOTICED_WITHIN_MS);
        Self { ms, since_recovery: recovery_unix_ms.is_some_and(began_with) }
    }
}

impl ReplicaManager {
    /// Of a node that is not alive.
    pub(crate) fn silence(&self, node: &NodeId, row: &v1::NodeRow) -> Result<Silence, DfsError> {
        let (view, heard) = (self.view()?, self.registry.life(node).and_then(|life| life.heard));
        let unheard_ms = self.now().saturating_sub(heard.unwrap_or(0).max(self.registry.listening_since()));
        let recovery = query::last_recovery(&view)?.filter(|_| heard.is_none()).map(|row| row.unix_ms);
        Ok(Silence::of(row, unheard_ms, recovery, self.moment(&view)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_trusts_only_the_age_of_the_state_down() {
        use v1::NodeState::{Down, Draining};
        const NOW: u64 = 100_000_000;
        let silence = |state: v1::NodeState, age_ms: u64, recovery_age_ms: u64| {
            let row = v1::NodeRow { state: state.into(), state_since_ms: NOW - age_ms, ..Default::default() };
            let now = v1::Moment { cluster_ms: NOW, unix_ms: NOW };
            let found = Silence::of(&row, 17_000, Some(NOW - recovery_age_ms), now);
            (found.ms, found.since_recovery)
        };
        assert_eq!(silence(Down, 2000, 20_000), (17_000, true));
        assert_eq!(silence(Down, 2000, 600_000), (17_000, false));
        assert_eq!(silence(Down, 9_000_000, 600_000), (9_000_000, true));
        assert_eq!(silence(Draining, 9_000_000, 600_000), (17_000, false));
    }
}
