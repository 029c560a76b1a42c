//! Placement that knows what is in flight. By the hash alone, some disks of a busy cluster have a queue while others idle.
//!
//! This is hashing with bounded loads. A node's share of the bytes in flight follows its free space. Nodes within their share
//! keep the order of the hash, and the others come behind them. So disks still fill in proportion to their free space. Load only
//! orders nodes that spread a chunk equally well.

use std::collections::BTreeMap;

use dfs_types::NodeId;

use super::Candidate;

/// What orders the nodes that spread one chunk equally well.
#[derive(Clone, Copy, Debug)]
pub struct NodeOrder<'a> {
    pub seed: &'a [u8],
    /// None: only the hash counts.
    pub load: Option<WriteLoad<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub struct WriteLoad<'a> {
    /// Bytes on their way to each node.
    pub in_flight: &'a BTreeMap<NodeId, u64>,
    /// The nodes to which this very chunk is on its way, in their order. They come first, so that it is stored once.
    pub same_chunk: &'a [NodeId],
    /// Of one replica or shard.
    pub piece_bytes: u64,
}

impl<'a> NodeOrder<'a> {
    pub fn by_hash(seed: &'a [u8]) -> Self {
        Self { seed, load: None }
    }

    /// A sort key for each of these candidates, which counts before the hash.
    pub(super) fn keys<'c>(
        self,
        candidates: impl Iterator<Item = &'c Candidate>,
    ) -> impl Fn(&Candidate) -> (usize, u64) {
        let (mut all_bytes, mut all_free) = (0u64, 0u128);
        if let Some(load) = self.load {
            for candidate in candidates {
                all_bytes = all_bytes.saturating_add(load.on(candidate));
                all_free += u128::from(candidate.free);
            }
        }
        move |candidate| {
            let Some(load) = self.load else { return (0, 0) };
            let share = (u128::from(all_bytes) * u128::from(candidate.free) / all_free.max(1)) as u64;
            // Pieces come whole. Without this slack, each second one would go to a small disk that is owed a tenth.
            let excess = load.on(candidate).saturating_sub(share).saturating_sub(load.piece_bytes / 2);
            let position = load.same_chunk.iter().position(|node| *node == candidate.node);
            (position.unwrap_or(usize::MAX), excess)
        }
    }
}

impl WriteLoad<'_> {
    fn on(&self, candidate: &Candidate) -> u64 {
        self.in_flight.get(&candidate.node).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, VecDeque};

    use super::*;
    use crate::placement::{place, place_in_order};

    const CHUNK: u64 = 4 << 20;

    /// Nodes n0, n1 and so on with so many TiB free, each in a domain of its own.
    fn cluster(tib: &[u64]) -> Vec<Candidate> {
        let node = |(number, tib): (usize, &u64)| Candidate {
            node: NodeId::new(format!("n{number}")).unwrap(),
            domain: format!("d{number}"),
            zone: String::new(),
            device: 0,
            free: tib << 40,
            capacity: tib << 40,
        };
        tib.iter().enumerate().map(node).collect()
    }

    fn three_of(
        nodes: &[Candidate],
        in_flight: &BTreeMap<NodeId, u64>,
        same_chunk: &[NodeId],
        seed: u32,
    ) -> Vec<NodeId> {
        let (none, load) = (BTreeSet::new(), Some(WriteLoad { in_flight, same_chunk, piece_bytes: CHUNK }));
        place_in_order(nodes, 3, &none, &none, NodeOrder { seed: &seed.to_be_bytes(), load })
    }

    fn by_hash(nodes: &[Candidate], seed: u32) -> Vec<NodeId> {
        place(nodes, 3, &BTreeSet::new(), &seed.to_be_bytes())
    }

    /// Places 600 chunks, of which the last `window` are in flight. Returns the longest queue in chunks, and each node's chunks.
    fn run(
        window: usize,
        choose: impl Fn(&BTreeMap<NodeId, u64>, u32) -> Vec<NodeId>,
    ) -> (u64, BTreeMap<String, u32>) {
        let (mut in_flight, mut plans) = (BTreeMap::<NodeId, u64>::new(), VecDeque::<Vec<NodeId>>::new());
        let (mut longest, mut totals) = (0, BTreeMap::<String, u32>::new());
        for seed in 0..600 {
            if plans.len() == window {
                for node in plans.pop_front().unwrap() {
                    *in_flight.get_mut(&node).unwrap() -= CHUNK;
                }
            }
            let nodes = choose(&in_flight, seed);
            for node in &nodes {
                let bytes = in_flight.entry(node.clone()).or_default();
                *bytes += CHUNK;
                longest = longest.max(*bytes / CHUNK);
                *totals.entry(node.to_string()).or_default() += 1;
            }
            plans.push_back(nodes);
        }
        (longest, totals)
    }

    #[test]
    fn equal_disks_have_queues_of_about_equal_length() {
        let nodes = cluster(&[20; 12]);
        // 20 chunks with three copies are five for each node.
        let (balanced, _) = run(20, |in_flight, seed| three_of(&nodes, in_flight, &[], seed));
        let (hashed, _) = run(20, |_, seed| by_hash(&nodes, seed));
        assert!(balanced <= 6 && hashed >= 9, "{balanced} with the load, {hashed} without");
    }

    #[test]
    fn load_does_not_fill_a_small_disk_sooner() {
        let nodes = cluster(&[2, 20, 20, 20]);
        let (_, hashed) = run(1, |_, seed| by_hash(&nodes, seed));
        for window in [1, 2, 4, 20] {
            let (_, balanced) = run(window, |in_flight, seed| three_of(&nodes, in_flight, &[], seed));
            assert!(balanced["n0"] <= hashed["n0"], "{window} at once: {balanced:?}, by hash {hashed:?}");
        }
    }

    #[test]
    fn an_idle_cluster_places_by_the_hash() {
        let nodes = cluster(&[4, 8, 20, 20, 20]);
        for seed in 0..50 {
            assert_eq!(three_of(&nodes, &BTreeMap::new(), &[], seed), by_hash(&nodes, seed));
        }
    }

    #[test]
    fn a_chunk_in_flight_keeps_its_nodes_although_it_loads_them() {
        let nodes = cluster(&[20; 12]);
        for seed in 0..50 {
            let first = by_hash(&nodes, seed + 1000);
            let in_flight = first.iter().map(|node| (node.clone(), CHUNK)).collect();
            assert_eq!(three_of(&nodes, &in_flight, &first, seed), first);
            assert!(three_of(&nodes, &in_flight, &[], seed).iter().all(|node| !first.contains(node)));
        }
    }

    #[test]
    fn load_costs_no_domain_and_no_device() {
        let (mut by_domain, mut by_device) = (cluster(&[20; 6]), cluster(&[20; 6]));
        by_domain[2..].iter_mut().for_each(|node| node.domain = "shared".into());
        for (number, node) in (1..).zip(&mut by_device) {
            (node.domain, node.device) = ("one".into(), u64::min(number, 3));
        }
        for nodes in [by_domain, by_device] {
            let in_flight: BTreeMap<_, _> =
                nodes[..2].iter().map(|busy| (busy.node.clone(), u64::MAX)).collect();
            let same_chunk: Vec<_> = nodes[3..].iter().map(|one| one.node.clone()).collect();
            for seed in 0..50 {
                let chosen = three_of(&nodes, &in_flight, &same_chunk, seed);
                assert!(in_flight.keys().all(|busy| chosen.contains(busy)), "{chosen:?}");
            }
        }
    }
}
