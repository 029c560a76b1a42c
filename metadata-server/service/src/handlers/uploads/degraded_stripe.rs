//! A put whose stripe needs a degraded node would wait for that node. It writes replicas instead, which are converted later, when
//! nobody waits.

use dfs_proto::v1;
use dfs_types::NodeId;
use metadata_core::repair::room_for_decoding;
use metadata_core::spread::Spread;
use replica_manager::NodeTable;

use crate::pipeline::session::Session;

impl Session {
    pub(super) fn are_healthy(&self, nodes: &[NodeId]) -> bool {
        let degraded = self.parts().registry.degraded();
        nodes.iter().all(|node| !degraded.contains(node))
    }

    /// Whether these replicas are quicker than the stripe, and as safe. They need more space, so they must leave a reserve.
    pub(super) fn may_stand_in(
        &self,
        table: &NodeTable,
        policy: &v1::Policy,
        sealed_length: u64,
        stripe: &[NodeId],
        replicas: &[NodeId],
    ) -> bool {
        let spread = |nodes: &[NodeId]| {
            let mut spread = Spread::default();
            for at in nodes.iter().filter_map(|node| table.get(node)) {
                spread.add(&at.row.domain, &at.row.zone);
            }
            spread
        };
        let has_room = |node: &NodeId| {
            let life = self.parts().registry.life(node);
            life.is_some_and(|life| room_for_decoding(life.free, life.used) >= sealed_length)
        };
        self.are_healthy(replicas)
            && replicas.iter().all(has_room)
            && are_as_safe(policy, replicas.len(), &spread(replicas), &spread(stripe))
    }
}

/// A commit demands a spare shard of every stripe, and of replicas only `min_ack`.
fn are_as_safe(policy: &v1::Policy, copies: usize, replicas: &Spread, stripe: &Spread) -> bool {
    policy.min_ack >= 2 && copies >= policy.target as usize && replicas.is_as_wide_as(stripe, policy.target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_stand_in_only_with_all_copies_and_domains_and_a_spare_one_at_the_commit() {
        let spread = |domains: &[&'static str]| Spread::of(domains.iter().map(|domain| (*domain, "")));
        let safe = |min_ack: u32, domains: &[&'static str]| {
            let policy = v1::Policy { target: 3, min_ack, data_shards: 3, parity_shards: 2 };
            are_as_safe(&policy, domains.len(), &spread(domains), &spread(&["a", "b", "c", "d", "e"]))
        };
        assert!(safe(2, &["a", "b", "c"]));
        assert!(!safe(1, &["a", "b", "c"]));
        assert!(!safe(2, &["a", "b"]));
        assert!(!safe(2, &["a", "b", "b"]));
    }
}
