//! Placement: which nodes get a chunk. It depends only on the candidates and a seed and calculates with
//! integers only, so that every server and every build decides alike.
//!
//! The method is weighted rendezvous hashing. Each node gets a random number that follows from the seed and the
//! node's id, and the node with the smallest -log(number) / free space wins. So a node gets chunks in
//! proportion to its free space, and when a node comes or goes, only its own share moves.

mod load;

use std::collections::BTreeSet;

use dfs_types::NodeId;

use crate::spread::Spread;
pub use load::{NodeOrder, WriteLoad};

/// A node that may get a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    pub node: NodeId,
    pub domain: String,
    pub zone: String,
    /// As in [`dfs_proto::v1::NodeRow::device`].
    pub device: u64,
    /// Bytes that it is willing to take. A node with zero is full and is never chosen.
    pub free: u64,
    /// Bytes it has in all.
    pub capacity: u64,
}

/// Free space counts in steps of 1 MiB.
const WEIGHT_UNIT: u64 = 1 << 20;

/// Up to `want` different nodes, the best first: each in a zone, a domain and a device of its own as long as there is one,
/// then in those that have the fewest. There are fewer nodes in the result if not enough are suitable. Nodes of
/// `exclude` and full ones are not chosen, and a node with less than 1/64 of its capacity free is chosen only
/// when nothing else is left.
pub fn place(candidates: &[Candidate], want: usize, exclude: &BTreeSet<NodeId>, seed: &[u8]) -> Vec<NodeId> {
    place_beside(candidates, want, exclude, &Spread::default(), seed)
}

/// The same for a chunk that has copies already. `used` says where they are.
pub fn place_beside(
    candidates: &[Candidate],
    want: usize,
    exclude: &BTreeSet<NodeId>,
    used: &Spread,
    seed: &[u8],
) -> Vec<NodeId> {
    place_healthy(candidates, want, exclude, used, &BTreeSet::new(), seed)
}

/// The same if some nodes are `degraded`. One of them is chosen only if no other node spreads the copies as well, so a low health
/// score costs neither a copy nor a domain.
pub fn place_healthy(
    candidates: &[Candidate],
    want: usize,
    exclude: &BTreeSet<NodeId>,
    used: &Spread,
    degraded: &BTreeSet<NodeId>,
    seed: &[u8],
) -> Vec<NodeId> {
    rank_and_take(candidates, want, exclude, used, degraded, NodeOrder::by_hash(seed))
}

/// The same for a new chunk, whose `order` may also know the nodes' load.
pub fn place_in_order(
    candidates: &[Candidate],
    want: usize,
    exclude: &BTreeSet<NodeId>,
    degraded: &BTreeSet<NodeId>,
    order: NodeOrder<'_>,
) -> Vec<NodeId> {
    rank_and_take(candidates, want, exclude, &Spread::default(), degraded, order)
}

fn rank_and_take(
    candidates: &[Candidate],
    want: usize,
    exclude: &BTreeSet<NodeId>,
    used: &Spread,
    degraded: &BTreeSet<NodeId>,
    order: NodeOrder<'_>,
) -> Vec<NodeId> {
    let suitable =
        candidates.iter().filter(|candidate| candidate.free > 0 && !exclude.contains(&candidate.node));
    let load_of = order.keys(suitable.clone());
    let mut ranked: Vec<Ranked<'_>> = Vec::with_capacity(candidates.len());
    ranked.extend(suitable.map(|candidate| Ranked {
        candidate,
        is_nearly_full: nearly_full(candidate),
        crowding: used.crowding(&candidate.domain, &candidate.zone),
        on_device: used.on_device(candidate.device),
        is_degraded: degraded.contains(&candidate.node),
        load: load_of(candidate),
        score: score(candidate, order.seed),
    }));
    ranked.sort_by_key(|&Ranked { is_nearly_full, load, score, candidate, .. }| {
        (is_nearly_full, load, score, &candidate.node)
    });
    ranked.dedup_by(|a, b| a.candidate.node == b.candidate.node);

    let mut chosen = Vec::with_capacity(want.min(ranked.len()));
    // Take the best node in the domains and zones with the fewest copies. Avoid nearly full nodes, even if
    // copies then share a domain.
    while chosen.len() < want
        && let Some(best) = (0..ranked.len()).min_by_key(|rank| {
            let node = &ranked[*rank];
            (node.is_nearly_full, node.crowding, node.on_device, node.is_degraded, *rank)
        })
    {
        let taken = ranked.remove(best).candidate;
        for node in &mut ranked {
            node.crowding.0 += usize::from(node.candidate.domain == taken.domain);
            node.crowding.1 += usize::from(node.candidate.zone == taken.zone);
            node.on_device += usize::from(taken.device != 0 && node.candidate.device == taken.device);
        }
        chosen.push(taken.node.clone());
    }
    chosen
}

/// A candidate that is not chosen yet.
struct Ranked<'a> {
    candidate: &'a Candidate,
    is_nearly_full: bool,
    /// These two as [`Spread`] gives them, with the nodes that are chosen so far.
    crowding: (usize, usize),
    on_device: usize,
    is_degraded: bool,
    /// As [`NodeOrder::keys`] gives it.
    load: (usize, u64),
    score: u128,
}

/// Such a node is chosen only when nothing else is left.
pub fn nearly_full(candidate: &Candidate) -> bool {
    candidate.free < candidate.capacity / 64
}

/// -log2(number) / weight, scaled. The smallest wins.
fn score(candidate: &Candidate, seed: &[u8]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"dfs placement v1\0");
    hasher.update(&(seed.len() as u64).to_be_bytes());
    hasher.update(seed);
    hasher.update(candidate.node.as_str().as_bytes());
    let mut draw = [0u8; 8];
    draw.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    let weight = (candidate.free / WEIGHT_UNIT).max(1);
    (u128::from(minus_log2(u64::from_be_bytes(draw))) << 64) / u128::from(weight)
}

/// -log2((draw + 1) / 2^64) in units of 2^-32, calculated with integers by repeated squaring.
fn minus_log2(draw: u64) -> u64 {
    let value = draw.saturating_add(1);
    let exponent = u64::from(63 - value.leading_zeros());
    // The mantissa in [1, 2) with 63 bits behind the point.
    let mut mantissa = u128::from(value) << (63 - exponent);
    let mut fraction = 0u64;
    for _ in 0..32 {
        mantissa = (mantissa * mantissa) >> 63;
        fraction <<= 1;
        if mantissa >= 1 << 64 {
            mantissa >>= 1;
            fraction |= 1;
        }
    }
    (64 << 32) - (exponent << 32) - fraction
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn candidate(name: &str, domain: &str, gib: u64) -> Candidate {
        let node = NodeId::new(name).unwrap();
        Candidate {
            node,
            domain: domain.into(),
            zone: String::new(),
            device: 0,
            free: gib << 30,
            capacity: 1000 << 30,
        }
    }

    fn names(nodes: &[NodeId]) -> Vec<&str> {
        nodes.iter().map(NodeId::as_str).collect()
    }

    fn cluster() -> Vec<Candidate> {
        vec![
            candidate("n1", "a", 100),
            candidate("n2", "a", 400),
            candidate("n3", "b", 100),
            candidate("n4", "b", 200),
            candidate("n5", "c", 200),
        ]
    }

    #[test]
    fn logarithms() {
        assert_eq!(minus_log2(u64::MAX), (64 << 32) - (63 << 32) - 0xffff_ffff);
        assert_eq!(minus_log2((1 << 63) - 1), 1 << 32);
        assert_eq!(minus_log2(0), 64 << 32);
        // -log2(3/4) = 0.41503749927884...
        assert_eq!(minus_log2(3 << 62), 1_782_572_487);
    }

    /// These results are fixed. If a build chose other nodes, the members of a cluster would disagree during
    /// an upgrade.
    #[test]
    fn golden_vectors() {
        let chosen = |seed: u8| names(&place(&cluster(), 3, &BTreeSet::new(), &[seed])).join(" ");
        let found: Vec<String> = (0..6).map(chosen).collect();
        assert_eq!(found.join(", "), "n3 n5 n2, n3 n2 n5, n3 n2 n5, n2 n5 n4, n2 n5 n4, n4 n2 n5");
    }

    #[test]
    fn full_and_excluded_nodes_are_left_out_and_nearly_full_ones_come_last() {
        let mut nodes = cluster();
        nodes[4].free = 0;
        let exclude = BTreeSet::from([nodes[0].node.clone()]);
        let chosen = place(&nodes, 9, &exclude, b"x");
        assert_eq!(chosen.len(), 3);
        assert!(!chosen.contains(&nodes[4].node) && !chosen.contains(&nodes[0].node));
        nodes[4].free = 1 << 30;
        let chosen = place(&nodes, 9, &exclude, b"x");
        assert_eq!(chosen.last(), Some(&nodes[4].node));
        assert_eq!(place(&nodes, 3, &BTreeSet::new(), b"x").len(), 3);
    }

    #[test]
    fn copies_that_exist_hold_their_domains() {
        let used = Spread::of([("a", ""), ("b", "")]);
        for seed in 0..50u8 {
            let chosen = place_beside(&cluster(), 1, &BTreeSet::new(), &used, &[seed]);
            assert_eq!(names(&chosen), ["n5"]);
        }
    }

    #[test]
    fn a_degraded_node_is_chosen_only_for_its_domain_or_for_lack_of_others() {
        let degraded = BTreeSet::from(["n2", "n5"].map(|name| NodeId::new(name).unwrap()));
        for seed in 0..50u8 {
            let chosen = |want| {
                let none = BTreeSet::new();
                let mut nodes =
                    place_healthy(&cluster(), want, &none, &Spread::default(), &degraded, &[seed]);
                nodes.retain(|node| degraded.contains(node));
                names(&nodes).join(" ")
            };
            assert_eq!([2, 3, 4, 5].map(chosen), ["", "n5", "n5", "n5 n2"]);
        }
    }

    #[test]
    fn nodes_that_share_a_device_take_copies_only_for_lack_of_devices() {
        let on = |(name, device)| Candidate { device, ..candidate(name, "a", 100) };
        let nodes = [("x1", 1), ("x2", 1), ("x3", 1), ("y1", 2), ("y2", 2), ("z1", 3)].map(on);
        for seed in 0..50u8 {
            let devices = |nodes: &[Candidate], want| {
                let mut chosen = place(nodes, want, &BTreeSet::new(), &[seed]);
                chosen.sort();
                chosen.iter().map(|node| &node.as_str()[..1]).collect::<String>()
            };
            assert_eq!(
                [devices(&nodes, 3), devices(&nodes, 5), devices(&nodes[..3], 3)],
                ["xyz", "xxyyz", "xxx"]
            );
        }
    }

    #[test]
    fn shares_follow_free_space() {
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        for seed in 0..10_000u32 {
            let first = place(&cluster(), 1, &BTreeSet::new(), &seed.to_be_bytes());
            *counts.entry(first[0].to_string()).or_default() += 1;
        }
        for (name, share) in [("n1", 1000), ("n2", 4000), ("n3", 1000), ("n4", 2000), ("n5", 2000)] {
            let found = counts[name];
            assert!(found.abs_diff(share) < share / 10 + 50, "{name}: {found}, expected about {share}");
        }
    }

    proptest! {
        /// Zones cost no domain: `AppendPage` refuses copies in fewer domains than there are.
        #[test]
        fn copies_are_in_as_many_zones_and_domains_as_possible(
            labels in prop::collection::vec((0u8..3, 0u8..3, 20u64..1000), 1..12), want in 1usize..7, seed: u64,
        ) {
            let nodes: Vec<Candidate> = labels.iter().enumerate().map(|(n, (zone, domain, gib))| {
                Candidate { zone: format!("z{zone}"), ..candidate(&format!("n{n}"), &format!("d{zone}{domain}"), *gib) }
            }).collect();
            let chosen = place(&nodes, want, &BTreeSet::new(), &seed.to_be_bytes());
            let all = Spread::of(nodes.iter().map(|node| (node.domain.as_str(), node.zone.as_str())));
            let placed = nodes.iter().filter(|node| chosen.contains(&node.node));
            let placed = Spread::of(placed.map(|node| (node.domain.as_str(), node.zone.as_str())));
            prop_assert_eq!((placed.zones(), placed.domains()), (all.zones().min(want), all.domains().min(want)));
        }

        /// When a node goes, only its own copies move. The copies are in different domains as long as there
        /// are enough domains.
        #[test]
        fn little_moves_and_domains_differ(
            sizes in prop::collection::vec((1u64..1000, 0u8..4), 3..9), gone in 0usize..9, seed: u64,
        ) {
            let nodes: Vec<Candidate> = sizes.iter().enumerate()
                .map(|(n, (gib, domain))| candidate(&format!("n{n}"), &format!("d{domain}"), 20 + gib)).collect();
            let seed = seed.to_be_bytes();
            let before = place(&nodes, 1, &BTreeSet::new(), &seed);
            let left: Vec<Candidate> = nodes.iter().filter(|node| node.node != nodes[gone % nodes.len()].node).cloned().collect();
            let after = place(&left, 1, &BTreeSet::new(), &seed);
            if before[0] != nodes[gone % nodes.len()].node {
                prop_assert_eq!(&before, &after);
            }
            let mut shuffled = nodes.clone();
            shuffled.reverse();
            let three = place(&nodes, 3, &BTreeSet::new(), &seed);
            prop_assert_eq!(&three, &place(&shuffled, 3, &BTreeSet::new(), &seed));
            let domain = |id: &NodeId| nodes.iter().find(|node| node.node == *id).unwrap().domain.clone();
            let domains: BTreeSet<String> = three.iter().map(domain).collect();
            let all: BTreeSet<String> = nodes.iter().map(|node| node.domain.clone()).collect();
            prop_assert_eq!(domains.len(), all.len().min(3));
        }
    }
}
