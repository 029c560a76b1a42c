//! A dry run of a drain: whether the other nodes have space for every chunk of a node, in as many domains and zones.

use std::collections::BTreeSet;

use dfs_types::NodeId;

use crate::placement::{Candidate, place_beside};
use crate::query::ChunkView;
use crate::spread::Spread;

pub struct DrainTrial {
    /// The incarnation number of the node that would be drained.
    leaving: u32,
    /// With the space that the chunks so far have left.
    targets: Vec<Candidate>,
}

impl DrainTrial {
    pub fn new(leaving: u32, targets: Vec<Candidate>) -> Self {
        Self { leaving, targets }
    }

    /// Places the copies that the chunk would lack, as repair does. False if they do not fit.
    pub fn place(&mut self, chunk: &ChunkView) -> bool {
        let staying = chunk.copies.iter().filter(|copy| copy.counts() && copy.holder.number != self.leaving);
        let missing = (chunk.wanted as usize).saturating_sub(staying.clone().count());
        let mut spread =
            Spread::of_copies(staying.chain(chunk.sibling_copies().filter(|copy| copy.counts())));
        let holds = |node: &NodeId| {
            let mut copies = chunk.copies.iter().chain(chunk.sibling_copies());
            copies.any(|copy| copy.holder.current && copy.holder.node_id == node.as_str())
        };
        let unfit =
            self.targets.iter().filter(|target| target.free <= chunk.sealed_length || holds(&target.node));
        let unfit: BTreeSet<NodeId> = unfit.map(|target| target.node.clone()).collect();
        let chosen = place_beside(&self.targets, missing, &unfit, &spread, chunk.key.chunk.as_bytes());
        for target in self.targets.iter_mut().filter(|target| chosen.contains(&target.node)) {
            target.free -= chunk.sealed_length;
            spread.add(&target.domain, &target.zone);
        }
        let pieces = chunk.wanted * chunk.parent_stripe().map_or(1, |stripe| stripe.code.shards() as u32);
        chosen.len() == missing && spread.is_as_wide_as(&Spread::of_chunk(chunk), pieces)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    #[test]
    fn every_chunk_needs_space_on_a_node_without_it_and_keeps_its_domains() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.file(ann, &bucket, "a", &[1, 2], &["n1", "n2", "n3"]);
        let chunks = [1, 2].map(|n| world.chunk(ann, n).unwrap());
        let (n1, length) = (chunks[0].copies[0].holder.number, chunks[0].sealed_length);
        for (name, domain, free, expected) in [
            ("n4", "a", 3 * length, [true, true]),
            ("n4", "d", 3 * length, [true, true]),
            ("n4", "a", length + 1, [true, false]),
            ("n4", "b", 3 * length, [false, false]),
            ("n2", "b", 3 * length, [false, false]),
        ] {
            let node = NodeId::new(name).unwrap();
            let target = Candidate {
                node,
                domain: domain.into(),
                zone: String::new(),
                device: 0,
                free,
                capacity: free,
            };
            let mut trial = DrainTrial::new(n1, vec![target]);
            assert_eq!(
                chunks.each_ref().map(|chunk| trial.place(chunk)),
                expected,
                "{name} in {domain}, {free} free"
            );
        }
    }
}
