//! The registry's side of the health scores ([`super::health`]): heartbeats feed them, and planners ask for the degraded nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::{MonotonicMillis, NodeId};

use super::health::{HealthChange, Observer};
use super::registry::NodeRegistry;

impl NodeRegistry {
    /// Takes what a node has observed. Returns the peer that it is to probe now.
    pub fn node_observed(
        &self,
        node: &NodeId,
        heartbeat: &v1::HeartbeatRequest,
        now: MonotonicMillis,
    ) -> Option<v1::NodeAddress> {
        let (changes, probe) = {
            let health = &mut self.lock().health;
            health.heard(node, &heartbeat.address, heartbeat.answers_probes, now);
            health.set_stalled(node, heartbeat.write_stalled_ms > 0);
            health.observed(&Observer::Node(node.clone()), &heartbeat.transfers, now);
            (health.evaluate(now), health.next_probe(node, now))
        };
        for HealthChange { node, degraded, score } in changes {
            if degraded {
                tracing::warn!(%node, score,
                    "node is degraded: its transfers are slow or stall. Check its network link, its MTU and its disk");
            } else {
                tracing::info!(%node, score, "node has recovered");
            }
        }
        probe
    }

    /// `name` is from the gateway's certificate.
    pub fn gateway_observed(&self, name: &str, transfers: &[v1::ObservedTransfers], now: MonotonicMillis) {
        self.lock().health.observed(&Observer::Gateway(name.to_owned()), transfers, now);
    }

    /// From 0 to 100. None: too few have observed the node.
    pub fn health_score(&self, node: &NodeId) -> Option<u32> {
        self.lock().health.score(node)
    }

    /// The nodes that are to be used only where no other would do.
    pub fn degraded(&self) -> Arc<BTreeSet<NodeId>> {
        self.lock().health.degraded()
    }

    /// On a follower: the leader has named these.
    pub fn follow_degraded(&self, names: &[String]) {
        let nodes = names.iter().filter_map(|name| NodeId::new(name.as_str()).ok()).collect();
        self.lock().health.follow(nodes);
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::ChunkId;

    use super::*;
    use crate::node_registry::read_load::{ChunkToRead, ReadableCopy, ReaderLocation};

    #[test]
    fn a_degraded_node_is_read_after_healthy_ones_and_before_a_doubted_copy() {
        let registry = NodeRegistry::default();
        registry.follow_degraded(&["slow".to_owned()]);
        let nodes = ["slow", "doubted", "far"].map(|name| NodeId::new(name).unwrap());
        let copies = nodes.iter().zip([0, 4, 0]);
        let copies = copies.map(|(node, reluctance)| ReadableCopy {
            node,
            domain: node.as_str(),
            zone: "",
            reluctance,
        });
        let mut chunks = [ChunkToRead { chunk: ChunkId([0; 32]), bytes: 1, copies: copies.collect() }];
        registry.order_reads(&mut chunks, ReaderLocation { domain: "slow", zone: "" }, 0);
        let order: Vec<&str> = chunks[0].copies.iter().map(|copy| copy.node.as_str()).collect();
        assert_eq!(order, ["far", "slow", "doubted"]);
    }
}
