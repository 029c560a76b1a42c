//! How much background work each node does at the moment: how many chunks are read and written there, and how
//! much of the node's rate is used up.
//!
//! All planners share one of these. The bounds hold for each node, not for the cluster. So a larger cluster
//! does more background work at once, and no node has more of it than in a small cluster.

use std::collections::BTreeMap;

use dfs_types::limits::REPAIR_BYTES_PER_SECOND;
use dfs_types::{MonotonicMillis, NodeId};

use crate::repair::LiveNode;

/// How far a node may be ahead of its rate. Otherwise small chunks would have to go one by one.
const BURST_MICROS: u64 = 1_000_000;
/// By default a node may move its whole capacity in this time. That is about half of what a hard disk of 20 TB streams.
const CAPACITY_SECONDS: u64 = 48 * 3600;

/// Bytes a second that background work may read and write at a node, together; 0: no limit. An explicit setting wins.
pub fn repair_rate(setting: Option<u64>, capacity: u64) -> u64 {
    setting.unwrap_or((capacity / CAPACITY_SECONDS).max(REPAIR_BYTES_PER_SECOND))
}

#[derive(Debug)]
pub struct Traffic {
    /// The setting for [`repair_rate`].
    bytes_per_second: Option<u64>,
    capacities: BTreeMap<NodeId, u64>,
    /// Nodes that have work, or are ahead of their rate.
    nodes: BTreeMap<NodeId, Load>,
}

#[derive(Clone, Copy, Default, Debug)]
struct Load {
    reads: usize,
    writes: usize,
    /// The time until which the bytes already moved use up the rate.
    spent_micros: u64,
}

impl Traffic {
    pub fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, capacities: BTreeMap::new(), nodes: BTreeMap::new() }
    }

    /// Replaces the capacities of all nodes. A node without one gets the rate of a small disk.
    pub fn set_capacities(&mut self, nodes: &[LiveNode]) {
        self.capacities = nodes.iter().map(|node| (node.node.clone(), node.capacity)).collect();
    }

    /// A chunk of `bytes` begins to be read from one node, written to another, or both.
    pub fn begin(
        &mut self,
        source: Option<&NodeId>,
        target: Option<&NodeId>,
        bytes: u64,
        now: MonotonicMillis,
    ) {
        let now_micros = now * 1000;
        self.nodes.retain(|_, load| load.reads + load.writes > 0 || load.spent_micros > now_micros);
        for (node, writes) in source.map(|node| (node, 0)).into_iter().chain(target.map(|node| (node, 1))) {
            let capacity = self.capacities.get(node).copied().unwrap_or(0);
            let micros = match repair_rate(self.bytes_per_second, capacity) {
                0 => 0,
                rate => (u128::from(bytes) * 1_000_000 / u128::from(rate)) as u64,
            };
            let load = self.nodes.entry(node.clone()).or_default();
            load.reads += 1 - writes;
            load.writes += writes;
            load.spent_micros = load.spent_micros.max(now_micros).saturating_add(micros);
        }
    }

    /// The copy is over, whether it succeeded or not. Its bytes stay counted.
    pub fn end(&mut self, source: Option<&NodeId>, target: Option<&NodeId>) {
        if let Some(load) = source.and_then(|node| self.nodes.get_mut(node)) {
            load.reads = load.reads.saturating_sub(1);
        }
        if let Some(load) = target.and_then(|node| self.nodes.get_mut(node)) {
            load.writes = load.writes.saturating_sub(1);
        }
    }

    /// Whether the node's rate allows another chunk now.
    pub fn has_rate_left(&self, node: &NodeId, now: MonotonicMillis) -> bool {
        self.nodes.get(node).is_none_or(|load| load.spent_micros <= now * 1000 + BURST_MICROS)
    }

    /// Chunks that are being read from the node, and written to it.
    pub fn under_way(&self, node: &NodeId) -> (usize, usize) {
        self.nodes.get(node).map_or((0, 0), |load| (load.reads, load.writes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn name(text: &str) -> NodeId {
        NodeId::new(text).unwrap()
    }

    /// In whole milliseconds, chunks of less than 64 KiB cost nothing, however many there were.
    #[test]
    fn a_node_keeps_to_its_rate_over_any_while_with_chunks_of_any_size() {
        for bytes in [4 * MIB, 5_000] {
            let (mut traffic, node) = (Traffic::new(Some(10 * MIB)), name("n1"));
            let (mut now, mut sent) = (0, 0);
            while now < 100_000 {
                while traffic.has_rate_left(&node, now) {
                    traffic.begin(Some(&node), None, bytes, now);
                    traffic.end(Some(&node), None);
                    sent += bytes;
                }
                now += 10;
            }
            assert!((990 * MIB..=1030 * MIB).contains(&sent), "{sent} in chunks of {bytes}");
            assert!(traffic.has_rate_left(&name("n2"), now));
        }
        let mut free = Traffic::new(Some(0));
        free.begin(Some(&name("n1")), None, u64::MAX, 0);
        assert!(free.has_rate_left(&name("n1"), 0));
    }

    #[test]
    fn the_default_rate_follows_each_disk_and_a_setting_wins() {
        let disk = |node: &str, capacity| LiveNode {
            zone: String::new(),
            node: name(node),
            domain: node.into(),
            readable: true,
            writable: true,
            free: capacity,
            capacity,
            used: 0,
            busy: false,
            reads: 0,
            writes: 0,
            device: 0,
        };
        let (small, large) = (disk("small", 1 << 40), disk("large", 256 * MIB * 48 * 3600));
        for (setting, expected) in [(None, [16, 4]), (Some(32 * MIB), [32, 32])] {
            let mut traffic = Traffic::new(setting);
            traffic.set_capacities(&[small.clone(), large.clone()]);
            traffic.begin(Some(&small.node), Some(&large.node), 1024 * MIB, 0);
            // The seconds that a GiB uses up, of which one is the burst.
            let seconds = |node: &LiveNode| (1..).find(|s| traffic.has_rate_left(&node.node, (s - 1) * 1000));
            assert_eq!([seconds(&small), seconds(&large)], expected.map(Some), "{setting:?}");
        }
    }

    #[test]
    fn work_is_counted_at_both_ends_until_it_is_over() {
        let mut traffic = Traffic::new(Some(0));
        let (a, b) = (name("a"), name("b"));
        traffic.begin(Some(&a), Some(&b), 1, 0);
        traffic.begin(Some(&a), None, 1, 0);
        assert_eq!((traffic.under_way(&a), traffic.under_way(&b)), ((2, 0), (0, 1)));
        traffic.end(Some(&a), Some(&b));
        traffic.end(Some(&a), None);
        traffic.end(Some(&a), None);
        assert_eq!((traffic.under_way(&a), traffic.under_way(&b)), ((0, 0), (0, 0)));
        traffic.begin(None, Some(&name("c")), 1, 5);
        assert_eq!(traffic.nodes.len(), 1, "nodes without work are forgotten");
    }
}
