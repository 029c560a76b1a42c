//! A put would wait in vain for a node whose disk hangs, so it goes without that copy, as if the node were down. No put is refused
//! for that, because under heavy load all disks may be late at once.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::NodeId;
use replica_manager::{NodeAt, NodeTable};

use crate::pipeline::session::Session;

impl Session {
    /// Adds the stalled nodes to `exclude`, if the others are enough for a commit.
    pub(super) fn exclude_stalled(
        &self,
        table: &NodeTable,
        policy: &v1::Policy,
        exclude: &mut BTreeSet<NodeId>,
    ) {
        let registry = &self.parts().registry;
        let is_stalled = |node: &&NodeId| registry.life(node).is_some_and(|life| life.write_stalled_ms > 0);
        let stalled: Vec<NodeId> = registry.degraded().iter().filter(is_stalled).cloned().collect();
        if stalled.is_empty() {
            return;
        }
        let is_writable = |at: &&NodeAt| {
            at.takes_chunks()
                && !stalled.contains(&at.node)
                && !exclude.contains(&at.node)
                && registry.life(&at.node).is_some_and(|life| life.disk_state == v1::DiskState::Ok)
        };
        let min_ack = policy.min_ack.max(1) as usize;
        let (needed_domains, mut domains) = (min_ack.min(table.widest_spread().domains()), BTreeSet::new());
        let are_enough = table.iter().filter(is_writable).zip(1..).any(|(at, nodes): (_, usize)| {
            domains.insert(&at.row.domain);
            nodes >= min_ack && domains.len() >= needed_domains
        });
        if are_enough {
            exclude.extend(stalled);
        }
    }
}
