//! Shares: the bytes that each node holds when all are equally full, as far as failure domains and free space allow.
//!
//! The method is water filling. One level, a fraction of the capacity, rises on all nodes until the stored bytes have room. A
//! node or a domain that reaches its limit stays there.

use std::collections::BTreeMap;

use crate::query::NodeView;

/// Deviations are in basis points of a node's capacity. A run starts by itself above the first, and ends at the second.
pub const START_DEVIATION: u32 = 500;
pub const STOP_DEVIATION: u32 = 100;
/// The level of a full node.
const FULL: u64 = 1 << 48;
/// This fraction of a node's capacity stays free, because placement avoids a node that has less.
const HEADROOM_DIVISOR: u64 = 64;

/// What the planner knows about a node.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct NodeUsage {
    pub node: String,
    pub domain: String,
    pub capacity: u64,
    /// Sealed bytes of the copies that the state lists there.
    pub stored: u64,
    /// Bytes that it can still take. Other files on its disk make this less than the rest of its capacity.
    pub free: u64,
    /// Its share is zero.
    pub draining: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeShare {
    pub usage: NodeUsage,
    pub share: u64,
}

impl NodeShare {
    pub fn excess(&self) -> u64 {
        self.usage.stored.saturating_sub(self.share)
    }

    pub fn shortfall(&self) -> u64 {
        self.share.saturating_sub(self.usage.stored)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalancePlan {
    /// In the order in which they were given.
    pub nodes: Vec<NodeShare>,
    /// Stored bytes for which no node has room, or none that lacks the chunk.
    pub unplaced: u64,
}

impl BalancePlan {
    /// The least that must move for every node to have its share, drains included.
    pub fn bytes_to_move(&self) -> u64 {
        sum(self.nodes.iter().map(NodeShare::shortfall))
    }

    /// The largest distance of a node from its share. Nodes that drain are left to repair.
    pub fn deviation(&self) -> u32 {
        let staying = self.nodes.iter().filter(|node| !node.usage.draining && node.usage.capacity > 0);
        let deviation = |node: &NodeShare| {
            u128::from(node.usage.stored.abs_diff(node.share)) * 10_000 / u128::from(node.usage.capacity)
        };
        u32::try_from(staying.map(deviation).max().unwrap_or(0)).unwrap_or(u32::MAX)
    }

    /// The least time for the moves, if each node reads and writes `rate` bytes a second together. None: a rate is 0, which
    /// is no limit. Any holder of a chunk can be its source, so the reads are shared.
    pub fn seconds(&self, rate: impl Fn(&NodeUsage) -> u64) -> Option<u64> {
        let rates: Vec<u64> = self.nodes.iter().map(|node| rate(&node.usage)).collect();
        if rates.contains(&0) {
            return None;
        }
        let writes = self.nodes.iter().zip(&rates).map(|(node, rate)| node.shortfall().div_ceil(*rate));
        let all = self.bytes_to_move().saturating_mul(2).div_ceil(sum(rates.iter().copied()).max(1));
        Some(writes.fold(all, u64::max))
    }
}

/// Estimates the bytes of one copy of each of `chunks` chunks: the state counts bytes only by node. It is exact if all
/// chunks have the same number of copies.
pub fn unique_bytes(nodes: &[NodeView], chunks: u64) -> u64 {
    let bytes = sum(nodes.iter().map(|node| node.incarnation.bytes));
    let copies = sum(nodes.iter().map(|node| node.incarnation.chunks));
    (u128::from(bytes) * u128::from(chunks.min(copies)) / u128::from(copies.max(1))) as u64
}

/// The shares of these nodes. `unique_bytes` is the size of one copy of every chunk. No node can hold more, and no domain may,
/// unless the domains are too few or too small for all copies: then each holds at least as much.
pub fn plan(nodes: &[NodeUsage], unique_bytes: u64) -> BalancePlan {
    let total = sum(nodes.iter().map(|node| node.stored));
    let unique = nodes.iter().map(|node| node.stored).fold(unique_bytes, u64::max);
    let of_node = |node: &NodeUsage, level: u64| {
        let room = node.free.saturating_sub(node.capacity / HEADROOM_DIVISOR);
        let at_level = (u128::from(node.capacity) * u128::from(level) / u128::from(FULL)) as u64;
        at_level.min(node.stored.saturating_add(room)).min(unique)
    };
    let of_nodes = |members: &[usize], level| sum(members.iter().map(|at| of_node(&nodes[*at], level)));

    let mut domains: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, node) in nodes.iter().enumerate().filter(|(_, node)| !node.draining) {
        domains.entry(&node.domain).or_default().push(at);
    }
    // Each domain with the bytes of one copy of everything, or what it can hold of them.
    let domains: Vec<(u64, Vec<usize>)> =
        domains.into_values().map(|members| (of_nodes(&members, FULL).min(unique), members)).collect();
    // Less than a byte for each domain may be lost in the rounding of `unique_bytes`.
    let one_copy_each = sum(domains.iter().map(|(one_copy, _)| one_copy.saturating_add(1))) >= total;
    let of_domain = |(one_copy, members): &(u64, Vec<usize>), level| match one_copy_each {
        true => of_nodes(members, level).min(*one_copy),
        false => of_nodes(members, level).max(*one_copy),
    };

    let level = lowest_level(total, |level| sum(domains.iter().map(|domain| of_domain(domain, level))));
    let mut shares: Vec<NodeShare> =
        nodes.iter().map(|usage| NodeShare { usage: usage.clone(), share: 0 }).collect();
    for domain in &domains {
        let own_level = lowest_level(of_domain(domain, level), |level| of_nodes(&domain.1, level));
        for at in &domain.1 {
            shares[*at].share = of_node(&nodes[*at], own_level);
        }
    }
    let missing = total.saturating_sub(sum(shares.iter().map(|node| node.share)));
    BalancePlan { nodes: shares, unplaced: if missing > nodes.len() as u64 { missing } else { 0 } }
}

/// The lowest level at which `held` reaches `bytes`, or [`FULL`].
fn lowest_level(bytes: u64, held: impl Fn(u64) -> u64) -> u64 {
    let (mut low, mut high) = (0, FULL);
    while low < high {
        let middle = low.midpoint(high);
        if held(middle) >= bytes { high = middle } else { low = middle + 1 }
    }
    low
}

/// Capacities come from outside, so their sum may be anything.
fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;

    /// Nodes as (domain, capacity, stored), in GB.
    fn nodes(sizes: &[(&str, u64, u64)]) -> Vec<NodeUsage> {
        let node = |(n, (domain, capacity, stored)): (usize, &(&str, u64, u64))| NodeUsage {
            node: format!("n{n}"),
            domain: (*domain).to_owned(),
            capacity: capacity * GB,
            stored: stored * GB,
            free: (capacity - stored) * GB,
            draining: false,
        };
        sizes.iter().enumerate().map(node).collect()
    }

    fn shares(nodes: &[NodeUsage], unique_gb: u64) -> Vec<u64> {
        plan(nodes, unique_gb * GB).nodes.iter().map(|node| (node.share + GB / 2) / GB).collect()
    }

    #[test]
    fn one_more_equal_node_gets_its_part_of_all_bytes() {
        let four = nodes(&[("a", 1000, 800), ("b", 1000, 800), ("c", 1000, 800), ("d", 1000, 0)]);
        let planned = plan(&four, 800 * GB);
        assert_eq!(shares(&four, 800), [600; 4]);
        assert_eq!((planned.bytes_to_move(), planned.deviation(), planned.unplaced), (600 * GB, 6000, 0));
        assert_eq!((planned.seconds(|_| GB), planned.seconds(|_| 0)), (Some(600), None));
    }

    #[test]
    fn shares_follow_capacity_within_the_limits_of_domains() {
        let unequal = nodes(&[("a", 1000, 600), ("b", 2000, 0), ("c", 3000, 0)]);
        assert_eq!(shares(&unequal, 600), [100, 200, 300]);
        // Three copies in three domains: only the new node's own domain is relieved.
        let same = nodes(&[("a", 1000, 900), ("b", 1000, 900), ("c", 1000, 900), ("c", 2000, 0)]);
        assert_eq!(shares(&same, 900), [900, 900, 300, 600]);
        let huge = nodes(&[("a", 1000, 900), ("b", 1000, 900), ("c", 1000, 900), ("d", 90_000, 0)]);
        assert_eq!(shares(&huge, 900), [600, 600, 600, 900]);
        // Three copies in two domains: the small one keeps a copy of everything.
        let two = nodes(&[("a", 1000, 900), ("b", 1000, 900), ("b", 1000, 900), ("b", 1000, 0)]);
        assert_eq!(shares(&two, 900), [900, 600, 600, 600]);
        let stuck = nodes(&[("a", 1000, 900), ("b", 5000, 900), ("c", 9000, 900)]);
        assert_eq!(plan(&stuck, 900 * GB).deviation(), 0);
    }

    #[test]
    fn a_node_gets_no_more_than_its_disk_has_free() {
        let mut shared = nodes(&[("a", 6400, 3000), ("b", 6400, 0), ("c", 6400, 0)]);
        shared[2].free = 300 * GB;
        assert_eq!(shares(&shared, 3000), [1400, 1400, 200]);
    }

    #[test]
    fn a_drain_is_shared_out_or_does_not_fit() {
        let mut four = nodes(&[("a", 1000, 600), ("b", 1000, 600), ("c", 1000, 600), ("d", 1000, 600)]);
        four[3].draining = true;
        assert_eq!(shares(&four, 800), [800, 800, 800, 0]);
        four[2].draining = true;
        assert_eq!(plan(&four, 800 * GB).unplaced, 800 * GB, "two nodes cannot hold three copies");
    }

    #[test]
    fn no_nodes_and_absurd_sizes_are_planned() {
        assert_eq!(plan(&[], 0), BalancePlan { nodes: Vec::new(), unplaced: 0 });
        let mut absurd = nodes(&[("a", 0, 0), ("b", 1, 1), ("c", 1, 0), ("d", 1, 0)]);
        for node in &mut absurd[2..] {
            (node.capacity, node.free) = (u64::MAX, u64::MAX);
        }
        let planned = plan(&absurd, GB);
        assert_eq!((planned.nodes[1].share, planned.unplaced, planned.deviation()), (0, 0, 10_000));
    }
}
