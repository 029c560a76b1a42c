//! Fills seeded clusters chunk by chunk with the real placement, and compares what they took with the health model's estimate.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::{CHUNK_BYTES_FIRST, MIB};
use dfs_types::{ErasureCode, NodeId};
use metadata_core::placement::{Candidate, place};
use metadata_core::policy;
use metadata_core::stripes::place_stripe;

use super::spread_over_domains;

const POLICIES: [&str; 8] = ["1", "2", "3", "3", "2+1", "2+2", "4+2", "8+3"];

struct Draws(blake3::OutputReader);

impl Draws {
    fn new(seed: u64) -> Self {
        Self(blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof())
    }

    fn below(&mut self, bound: u64) -> u64 {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        u64::from_be_bytes(bytes) % bound
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }
}

fn policy(text: &str) -> v1::Policy {
    let asked = match text.parse::<ErasureCode>() {
        Ok(code) => v1::Policy::coded(code),
        Err(_) => v1::Policy { target: text.parse().unwrap(), ..Default::default() },
    };
    policy::complete(Some(&asked), &policy::DEFAULT).unwrap()
}

/// On a device and a file system of its own, which are named by its number.
fn node(number: u64, chunks: u64) -> v1::NodeInfo {
    let free = chunks * CHUNK_BYTES_FIRST;
    v1::NodeInfo {
        node_id: format!("n{number}"),
        device: number.to_string(),
        file_system: number.to_string(),
        state: v1::NodeState::Up.into(),
        capacity: free,
        free: Some(free),
        ..Default::default()
    }
}

/// Unequal and partly filled disks in domains and zones. Some are folders of one file system, and some are down or drain.
fn any_nodes(draws: &mut Draws) -> Vec<v1::NodeInfo> {
    let (domains, zones) = (draws.one_of(&[1, 1, 2, 3, 5, 12]), draws.one_of(&[1, 1, 2, 3]));
    let mut nodes: Vec<v1::NodeInfo> = Vec::new();
    for number in 0..=draws.below(12) {
        let (least, range) = draws.one_of(&[(0, 30), (60, 60), (60, 140)]);
        let (mut new, domain) = (node(number, least + draws.below(range)), draws.below(domains));
        (new.domain, new.zone) = (format!("d{domain}"), format!("z{}", domain % zones));
        new.capacity *= draws.one_of(&[1, 1, 2, 2, 10, 100]);
        if let Some(last) = nodes.last().filter(|_| draws.below(6) == 0) {
            new = v1::NodeInfo { node_id: new.node_id, ..last.clone() };
        }
        new.set_state(match draws.below(16) {
            0 => v1::NodeState::Down,
            1 => v1::NodeState::Draining,
            _ => v1::NodeState::Up,
        });
        nodes.push(new);
    }
    nodes
}

/// The bytes of the chunks that get all their pieces, as `Session::plan_for` places them.
fn really_stored(nodes: &[v1::NodeInfo], policy: v1::Policy, seed: u64) -> u64 {
    let domains = |left_out: &[v1::NodeState]| {
        let counted = nodes.iter().filter(|node| !left_out.contains(&node.state()));
        counted.map(|node| &node.domain).collect::<BTreeSet<_>>().len()
    };
    let in_cluster = domains(&[v1::NodeState::Draining]);
    let spread = domains(&[v1::NodeState::Draining, v1::NodeState::Down]).min(policy.min_ack as usize);
    let candidate = |node: &v1::NodeInfo| Candidate {
        node: NodeId::new(node.node_id.as_str()).unwrap(),
        domain: node.domain.clone(),
        zone: node.zone.clone(),
        device: node.device.parse::<u64>().unwrap() + 1,
        free: node.free(),
        capacity: node.capacity,
    };
    let mut all: Vec<_> =
        nodes.iter().filter(|node| node.state() == v1::NodeState::Up).map(candidate).collect();
    let (none, mut chunks) = (BTreeSet::new(), 0_u64);
    loop {
        let seed = [seed.to_be_bytes(), chunks.to_be_bytes()].concat();
        let with = |bytes: u64| all.iter().filter(|one| one.free >= bytes).cloned().collect::<Vec<_>>();
        let stripe = policy.erasure().and_then(|code| {
            let bytes = CHUNK_BYTES_FIRST / code.data_shards() as u64;
            Some((place_stripe(code, &with(bytes), &none, in_cluster, &seed)?, bytes))
        });
        let replicas = || {
            let roomy = with(CHUNK_BYTES_FIRST);
            let mut chosen = place(&roomy, policy.target as usize, &none, &seed);
            let fits = chosen.len() == policy.target as usize
                && spread_over_domains(&mut chosen, &roomy, spread, &none, &seed);
            fits.then_some((chosen, CHUNK_BYTES_FIRST))
        };
        let Some((chosen, bytes)) = stripe.or_else(replicas) else { return chunks * CHUNK_BYTES_FIRST };
        let devices: Vec<u64> =
            all.iter().filter(|one| chosen.contains(&one.node)).map(|one| one.device).collect();
        for one in &mut all {
            let pieces = devices.iter().filter(|device| **device == one.device).count() as u64;
            one.free = one.free.saturating_sub(pieces * bytes);
        }
        chunks += 1;
    }
}

/// What the status says and what the nodes take, in MiB.
fn said_and_stored(nodes: Vec<v1::NodeInfo>, policy: v1::Policy, seed: u64) -> (u64, u64) {
    let status = v1::ClusterStatusResponse { nodes, default_redundancy: Some(policy), ..Default::default() };
    let said = cluster_health::report_of(&status).storable.map_or(0, |space| space.bytes);
    (said / MIB, really_stored(&status.nodes, policy, seed) / MIB)
}

#[test]
fn the_estimate_is_never_more_than_placement_stores() {
    let (mut all_said, mut all_stored) = (0, 0);
    for seed in 0..200 {
        let mut draws = Draws::new(seed);
        let (nodes, text) = (any_nodes(&mut draws), draws.one_of(&POLICIES));
        let (said, stored) = said_and_stored(nodes, policy(text), seed);
        assert!(said <= stored, "seed {seed}, policy {text}: {said} MiB were said, and {stored} stored");
        (all_said, all_stored) = (all_said + said, all_stored + stored);
    }
    assert!(all_said * 10 >= all_stored * 7, "{all_said} MiB were said, and {all_stored} stored");
}

#[test]
fn on_equal_disks_the_estimate_is_within_a_tenth() {
    for (seed, text) in (0..).zip(POLICIES) {
        for disks in [5, 12] {
            let nodes = (0..disks).map(|number| node(number, 100)).collect();
            let (said, stored) = said_and_stored(nodes, policy(text), seed);
            assert!((stored * 9 / 10..=stored).contains(&said), "{disks} disks, {text}: {said} of {stored}");
        }
    }
}
