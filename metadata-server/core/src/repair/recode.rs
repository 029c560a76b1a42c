//! The next step for each chunk that is not in the form that its references want.
//!
//! | it has | it wants | step |
//! |---|---|---|
//! | replicas | a code | split |
//! | both, and the stripe is sound | that code | drop the replicas |
//! | both, and enough replicas | anything else | drop the stripe |
//! | a stripe, and too few replicas | another form | make a replica |
//!
//! So a code is changed by way of replicas, and a chunk never has two stripes.

use std::collections::BTreeSet;

use dfs_types::{ErasureCode, NodeId};

use super::{Avoid, Lack, Limits, LiveNode, Planner, RepairOrder};
use crate::query::{ChunkView, CopyView, StripeView};
use crate::rows::ChunkKey;
use crate::spread::Spread;
use crate::stripes::{Form, fits, place_healthy_stripe, shard_bytes};

/// The bytes that a node may take for replicas that replace a stripe. They need more space, so this ends at 90 % of
/// what the node can hold. On a disk that it shares with other files, that is less than its capacity.
pub fn room_for_decoding(free: u64, used: u64) -> u64 {
    free.saturating_sub(free.saturating_add(used) / 10)
}

/// Encode a replica, and store its shards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SplitOrder {
    pub chunk: ChunkKey,
    pub sealed_length: u64,
    pub code: ErasureCode,
    /// Has a replica, and sends the shards.
    pub encoder: NodeId,
    /// Computes the shard ids a second time.
    pub witness: NodeId,
    /// If not, the witness reads the encoder's.
    pub witness_has_replica: bool,
    /// By index.
    pub targets: Vec<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RecodePlan {
    pub splits: Vec<SplitOrder>,
    pub replicas: Vec<RepairOrder>,
    /// Forms that can go once the other one is confirmed.
    pub drops: Vec<(ChunkKey, Form)>,
    /// Chunks for which nothing can be done, also when the nodes have less work.
    pub hopeless: Vec<ChunkKey>,
}

pub fn plan_recode(
    chunks: &[ChunkView],
    nodes: &[LiveNode],
    domains_in_cluster: usize,
    avoid: &Avoid,
    limits: Limits,
) -> RecodePlan {
    let mut planner = Planner::new(nodes, avoid, limits);
    let mut plan = RecodePlan::default();
    let counts = |_, copy: &CopyView| copy.counts();
    for chunk in chunks {
        if let Some(form) = [Form::Replicas, Form::Stripe]
            .into_iter()
            .find(|form| chunk.can_spare(*form, domains_in_cluster, counts))
        {
            plan.drops.push((chunk.key, form));
            continue;
        }
        if plan.splits.len() + planner.plan.orders.len() >= limits.orders {
            continue;
        }
        let has_hope = match (chunk.own_stripe(), chunk.erasure) {
            (None, Some(code)) => planner.split(chunk, code, domains_in_cluster, &mut plan.splits),
            (Some(stripe), code) if code != Some(stripe.code) => {
                planner.replicate(chunk, stripe, domains_in_cluster)
            }
            // Neither form is complete, so repair has the chunk.
            _ => false,
        };
        if !has_hope {
            plan.hopeless.push(chunk.key);
        }
    }
    plan.replicas = planner.plan.orders;
    plan
}

impl Planner<'_> {
    /// False if waiting would not help.
    fn split(
        &mut self,
        chunk: &ChunkView,
        code: ErasureCode,
        domains_in_cluster: usize,
        orders: &mut Vec<SplitOrder>,
    ) -> bool {
        let sources = self.present(chunk).sources;
        let shard = ChunkView { sealed_length: shard_bytes(code, chunk.sealed_length), ..chunk.clone() };
        let has_room = |node: &&LiveNode| node.writable && node.free > shard.sealed_length;
        let possible: Vec<&LiveNode> =
            self.nodes.values().map(|budget| budget.node).filter(has_room).collect();
        let Some(encoder) = sources.first().map(|node| node.node.clone()) else { return false };
        if !fits(code, possible.iter().map(|node| node.domain.as_str()), domains_in_cluster) {
            return false;
        }
        let mut healthy =
            self.without_needless_degraded(&shard, &possible, &Spread::default(), code.shards());
        if !fits(code, healthy.iter().map(|node| node.domain.as_str()), domains_in_cluster) {
            healthy = possible;
        }
        let (degraded, seed) = (&self.avoid.degraded, chunk.key.chunk.as_bytes());
        let place = |candidates: &[_]| {
            place_healthy_stripe(code, candidates, &BTreeSet::new(), degraded, domains_in_cluster, seed)
        };
        let mut candidates = self.candidates(&shard, &healthy, false);
        let targets = place(&candidates).or_else(|| {
            candidates.extend(self.candidates(&shard, &healthy, true));
            place(&candidates)
        });
        let Some(targets) = targets.filter(|_| self.can_read(&encoder)) else { return true };
        let second = sources.get(1).map(|node| &node.node);
        let witness = second.or_else(|| targets.iter().find(|node| **node != encoder));
        let witness = witness.expect("a stripe has three nodes").clone();
        self.count_read(&encoder);
        for target in &targets {
            let budget = self.nodes.get_mut(target.as_str()).expect("it was a candidate");
            budget.writes += 1;
            budget.free -= shard.sealed_length;
        }
        orders.push(SplitOrder {
            chunk: chunk.key,
            sealed_length: chunk.sealed_length,
            code,
            encoder,
            witness,
            witness_has_replica: second.is_some(),
            targets,
        });
        true
    }

    /// False if waiting would not help.
    fn replicate(&mut self, chunk: &ChunkView, stripe: &StripeView, domains_in_cluster: usize) -> bool {
        let mut present = self.present(chunk);
        present.sources.retain(|node| !self.avoid.sources.contains(&(chunk.key, node.node.clone())));
        let (copies, _) = chunk.replicas_to_replace_stripe(domains_in_cluster);
        // If there are enough, they are in too few domains.
        let new_domain = chunk.copies.iter().filter(|copy| copy.counts()).count() >= copies as usize;
        let mut possible = self.possible_targets(&Lack { chunk, missing: 1, new_domain }, &present);
        possible.retain(|node| room_for_decoding(node.free, node.used) > chunk.sealed_length);
        self.add_one(chunk, stripe, &present, &possible)
    }
}
