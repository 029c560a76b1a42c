//! Whole runs over chunks in memory: shares, passes and rounds together.

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1::NodeState;
use dfs_types::limits::MIB;
use dfs_types::{ChunkId, Incarnation, NodeId, RealmId};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::placement::{Candidate, place};
use crate::query::{ChunkView, CopyView, Holder};
use crate::repair::LiveNode;
use crate::rows::ChunkKey;

const PAGE: usize = 64;

#[derive(Default)]
struct ModelCluster {
    nodes: Vec<LiveNode>,
    chunks: BTreeMap<ChunkKey, ChunkView>,
}

impl ModelCluster {
    fn of(domains: &[&str], capacity: u64) -> Self {
        let mut cluster = Self::default();
        domains.iter().for_each(|domain| cluster.add_node(domain, capacity));
        cluster
    }

    fn add_node(&mut self, domain: &str, capacity: u64) {
        self.nodes.push(LiveNode {
            node: NodeId::new(format!("n{}", self.nodes.len())).unwrap(),
            domain: domain.to_owned(),
            readable: true,
            zone: String::new(),
            writable: true,
            free: capacity,
            capacity,
            used: 0,
            busy: false,
            reads: 0,
            writes: 0,
            device: 0,
        });
    }

    fn copy_on(&self, node: &NodeId) -> CopyView {
        let number = self.nodes.iter().position(|known| known.node == *node).unwrap();
        let holder = Holder {
            zone: String::new(),
            number: number as u32,
            node_id: node.to_string(),
            incarnation: Incarnation([number as u8; 16]),
            address: String::new(),
            domain: self.nodes[number].domain.clone(),
            state: NodeState::Up,
            current: true,
            since: 0,
            device: self.nodes[number].device,
        };
        CopyView { holder, epoch: 1, doubted: false }
    }

    /// Places chunks as puts do.
    fn put(&mut self, count: usize, sealed_length: u64, wanted: u32) {
        let candidate = |node: &LiveNode| Candidate {
            zone: String::new(),
            node: node.node.clone(),
            domain: node.domain.clone(),
            free: node.free,
            capacity: node.capacity,
            device: node.device,
        };
        let candidates: Vec<Candidate> = self.nodes.iter().map(candidate).collect();
        for _ in 0..count {
            let id = *blake3::hash(&self.chunks.len().to_be_bytes()).as_bytes();
            let key = ChunkKey { realm: RealmId([1; 16]), chunk: ChunkId(id) };
            let nodes = place(&candidates, wanted as usize, &BTreeSet::new(), &id);
            let copies = nodes.iter().map(|node| self.copy_on(node)).collect();
            let chunk = ChunkView {
                key,
                sealed_length,
                wanted,
                present: wanted,
                trash_since: 0,
                copies,
                erasure: None,
                stripe: None,
            };
            self.chunks.insert(key, chunk);
        }
    }

    fn chunks_of<'c>(&'c self, node: &'c str) -> impl Iterator<Item = &'c ChunkView> {
        self.chunks.values().filter(move |chunk| chunk.copies.iter().any(|copy| copy.holder.node_id == node))
    }

    fn plan(&self) -> BalancePlan {
        let usage = |node: &LiveNode| {
            let stored = self.chunks_of(node.node.as_str()).map(|chunk| chunk.sealed_length).sum();
            NodeUsage {
                node: node.node.to_string(),
                domain: node.domain.clone(),
                capacity: node.capacity,
                stored,
                free: node.capacity.saturating_sub(stored),
                draining: false,
            }
        };
        let nodes: Vec<NodeUsage> = self.nodes.iter().map(usage).collect();
        plan(&nodes, self.chunks.values().map(|chunk| chunk.sealed_length).sum())
    }

    fn round(&self, pass: &mut Pass) -> Option<Round> {
        let plan = self.plan();
        let page = |(node, after): (&str, Option<ChunkKey>)| {
            let behind = self.chunks_of(node).filter(|chunk| Some(chunk.key) > after);
            let chunks: Vec<ChunkView> = behind.take(PAGE).cloned().collect();
            ChunkPage { node: node.to_owned(), is_last: chunks.len() < PAGE, chunks }
        };
        let pages: Vec<ChunkPage> = pass.next_pages(&plan).into_iter().map(page).collect();
        let round = plan_round(&plan, &self.nodes, &pages);
        pass.advance(&pages, &round);
        (!pages.is_empty()).then_some(round)
    }

    /// Makes passes until one finds nothing, and checks each move. Returns the bytes moved.
    fn run(&mut self) -> u64 {
        let (mut pass, mut moved) = (Pass::default(), 0);
        for _ in 0..10_000 {
            match self.round(&mut pass) {
                Some(round) => {
                    moved += round.moves.iter().map(|planned| self.carry_out(planned)).sum::<u64>()
                }
                None if pass.repeat => pass = Pass::default(),
                None => return moved,
            }
        }
        panic!("the run does not end");
    }

    fn carry_out(&mut self, planned: &ChunkMove) -> u64 {
        let new = self.copy_on(&planned.order.target);
        let chunk = self.chunks.get_mut(&planned.order.chunk).unwrap();
        let (_, most_before) = spread(chunk);
        chunk.copies.push(new);
        let (domains_with_both, _) = spread(chunk);
        chunk.copies.retain(|copy| copy.holder.number != planned.from);
        let holders: BTreeSet<u32> = chunk.copies.iter().map(|copy| copy.holder.number).collect();
        assert_eq!((holders.len(), chunk.copies.len()), (chunk.wanted as usize, chunk.wanted as usize));
        let (domains, most) = spread(chunk);
        assert!(domains >= domains_with_both.min(chunk.wanted as usize), "apply would refuse {planned:?}");
        assert!(most <= most_before, "{planned:?} crowds a domain");
        chunk.sealed_length
    }
}

/// In how many domains the copies are, and the most in one of them.
fn spread(chunk: &ChunkView) -> (usize, usize) {
    let mut domains: BTreeMap<&str, usize> = BTreeMap::new();
    chunk.copies.iter().for_each(|copy| *domains.entry(&copy.holder.domain).or_default() += 1);
    (domains.len(), domains.into_values().max().unwrap_or(0))
}

#[test]
fn no_move_brings_two_copies_onto_one_device() {
    let mut cluster = ModelCluster::of(&["a", "a", "a"], 2000 * MIB);
    cluster.put(100, 4 * MIB, 3);
    cluster.add_node("a", 2000 * MIB);
    let devices = [1, 2, 3, 1];
    cluster.nodes.iter_mut().zip(devices).for_each(|(node, device)| node.device = device);
    for copy in cluster.chunks.values_mut().flat_map(|chunk| &mut chunk.copies) {
        copy.holder.device = devices[copy.holder.number as usize];
    }
    assert!(cluster.run() > 0);
    assert_eq!(["n1", "n2"].map(|node| cluster.chunks_of(node).count()), [100; 2]);
}

#[test]
fn new_nodes_are_filled_with_the_least_bytes() {
    let cases: [(&[&str], &[&str]); 6] = [
        (&["a", "b", "c"], &["d"]),
        (&["a", "b", "c"], &["d", "e", "f"]),
        (&["a", "b", "c"], &["a"]),
        (&["a", "a", "a"], &["a"]),
        (&["a", "b", "b"], &["a", "b"]),
        (&["a", "a", "b", "b", "c", "c", "d", "d"], &["a", "a", "e"]),
    ];
    for (old, new) in cases {
        let mut cluster = ModelCluster::of(old, 2000 * MIB);
        cluster.put(400, 4 * MIB, 3);
        cluster.put(100, MIB / 8, 3);
        new.iter().for_each(|domain| cluster.add_node(domain, 2000 * MIB));
        let least = cluster.plan().bytes_to_move();
        let moved = cluster.run();
        assert!(least > 0 && moved <= least + least / 50, "{old:?} + {new:?}: {moved} for {least}");
        // In the last case domain a must get every chunk. The last ones that it lacks are on nodes that have reached their
        // shares, and no chunk moves twice.
        let allowed =
            if new.contains(&"e") && new.contains(&"a") { 2 * STOP_DEVIATION } else { STOP_DEVIATION };
        assert!(cluster.plan().deviation() <= allowed, "{old:?} + {new:?}: {:?}", cluster.plan());
    }
}

#[test]
fn the_first_round_relieves_every_full_node_and_is_bounded() {
    let mut cluster = ModelCluster::of(&["a", "b", "c"], 2000 * MIB);
    cluster.put(400, 4 * MIB, 3);
    cluster.add_node("d", 2000 * MIB);
    let round = cluster.round(&mut Pass::default()).unwrap();
    let given = |number| round.moves.iter().filter(|planned| planned.from == number).count();
    assert_eq!([given(0), given(1), given(2)], [6, 5, 5]);
}

#[test]
fn only_healthy_chunks_move_and_only_to_nodes_that_can_take_them() {
    let moved_after = |change: fn(&mut ModelCluster)| {
        let mut cluster = ModelCluster::of(&["a", "b", "c"], 100 * MIB);
        cluster.put(40, MIB, 3);
        cluster.add_node("d", 100 * MIB);
        change(&mut cluster);
        cluster.run() / MIB
    };
    assert_eq!(moved_after(|_| {}), 30);
    let obstacles: [fn(&mut ModelCluster); 7] = [
        |cluster| cluster.nodes[3].writable = false,
        |cluster| cluster.nodes[3].free = MIB,
        |cluster| cluster.nodes[0].readable = false,
        |cluster| cluster.chunks.values_mut().for_each(|chunk| chunk.wanted = 0),
        |cluster| cluster.chunks.values_mut().for_each(|chunk| chunk.wanted = 2),
        |cluster| cluster.chunks.values_mut().for_each(|chunk| chunk.wanted = 4),
        |cluster| cluster.chunks.values_mut().for_each(|chunk| chunk.copies[0].doubted = true),
    ];
    for (case, obstacle) in obstacles.into_iter().enumerate() {
        assert_eq!(moved_after(obstacle), 0, "case {case}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(23), ..Default::default() })]

    /// `carry_out` checks the copies and the spread after each move.
    #[test]
    fn any_run_ends_keeps_the_spread_and_moves_little(
        old in prop::collection::vec((0u8..4, 300u64..900), 4..8),
        new in prop::collection::vec((0u8..6, 100u64..2000), 1..4),
        wanted in prop::collection::vec(1u32..5, 1..3),
    ) {
        let mut cluster = ModelCluster::default();
        old.iter().for_each(|(domain, mib)| cluster.add_node(&domain.to_string(), mib * MIB));
        wanted.iter().for_each(|copies| cluster.put(100, MIB, *copies));
        new.iter().for_each(|(domain, mib)| cluster.add_node(&domain.to_string(), mib * MIB));
        let before = cluster.plan();
        let moved = cluster.run();
        prop_assert!(moved <= before.bytes_to_move() + new.len().max(old.len()) as u64 * MIB);
        prop_assert!(cluster.plan().bytes_to_move() <= before.bytes_to_move() + 64);
    }
}
