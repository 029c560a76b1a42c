//! Repair of coded chunks. A shard that can still be read is copied; one that cannot is rebuilt from k others.
//!
//! A plan orders one shard of a stripe. So every stripe without margin gets some before any gets all of it back.

use std::collections::BTreeSet;

use dfs_types::{ChunkId, ErasureCode, NodeId};

use super::{Lack, LiveNode, Planner, Present, most};
use crate::query::{ChunkView, CopyView, StripeView};
use crate::rows::ChunkKey;
use crate::stripes::fits;

/// A chunk with so many replicas waits for its stripe and gets no more. Otherwise a change from three copies to 16+4 would
/// first give every chunk five, and fill the disks.
const REPLICAS_WHILE_WAITING: u32 = 3;

/// Where the shards of a chunk can be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StripeSources {
    pub chunk: ChunkKey,
    /// Of the chunk.
    pub sealed_length: u64,
    pub code: ErasureCode,
    /// The index of the shard that is to be made. None: the chunk.
    pub make_shard: Option<usize>,
    /// One for each index, the best first.
    pub shards: Vec<ShardSource>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardSource {
    pub index: usize,
    pub id: ChunkId,
    pub node: NodeId,
}

impl StripeSources {
    /// To make what has the key `make`.
    pub(super) fn new(stripe: &StripeView, make: ChunkKey, shards: Vec<ShardSource>) -> Self {
        let make_shard = stripe.shards.iter().position(|shard| shard.key == make);
        Self {
            chunk: stripe.chunk,
            sealed_length: stripe.sealed_length,
            code: stripe.code,
            make_shard,
            shards,
        }
    }

    /// The shards that are read unless one of them fails.
    pub fn first_choice(&self) -> impl Iterator<Item = &ShardSource> {
        self.shards.iter().take(self.code.data_shards())
    }
}

impl<'n> Planner<'n> {
    /// Plans for a chunk that has a stripe or waits for one. False: it is to get replicas.
    pub(super) fn add_coded(&mut self, chunk: &ChunkView) -> bool {
        let Some(stripe) = chunk.own_stripe() else {
            let waits =
                chunk.present >= REPLICAS_WHILE_WAITING && chunk.erasure.is_some_and(|code| self.fits(code));
            if waits {
                self.plan.hopeless.push(chunk.key);
            }
            return waits;
        };
        // Doubted shards are tried only if there is no replica to copy.
        let has_replica = chunk.copies.iter().any(|copy| !copy.doubted && self.may_read(copy));
        // A draining node that is not readable may only be throttled. Without replicas, giving up on the stripe gains nothing.
        let may_read =
            |copy: &CopyView| self.may_read(copy) || (chunk.copies.is_empty() && copy.holder.is_read());
        if stripe.copies_where(|_, copy| may_read(copy) && !(copy.doubted && has_replica)) == 0 {
            return false;
        }
        let is_planned = neediest_shard(chunk).is_some_and(|shard| {
            let mut present = self.present(&shard);
            let failed = |node: &LiveNode| self.avoid.sources.contains(&(shard.key, node.node.clone()));
            let is_good = shard.copies.iter().all(|copy| !copy.doubted);
            present.sources.retain(|node| is_good && !failed(node));
            let possible =
                self.possible_targets(&Lack { chunk: &shard, missing: 1, new_domain: false }, &present);
            self.add_one(&shard, stripe, &present, &possible)
        });
        if !is_planned {
            self.plan.hopeless.push(chunk.key);
        }
        true
    }

    fn fits(&self, code: ErasureCode) -> bool {
        let nodes = || self.nodes.values().map(|budget| budget.node).filter(|node| node.free > 0);
        let domains: BTreeSet<&str> = nodes().map(|node| node.domain.as_str()).collect();
        fits(code, nodes().filter(|node| node.writable).map(|node| node.domain.as_str()), domains.len())
    }

    /// Orders one copy of a shard or a chunk: from a source that has it, or else decoded from the stripe. Orders nothing
    /// while the nodes are busy. False if waiting would not help.
    pub(super) fn add_one(
        &mut self,
        make: &ChunkView,
        stripe: &StripeView,
        present: &Present<'n>,
        possible: &[&LiveNode],
    ) -> bool {
        let decoded = present.sources.is_empty().then(|| self.shard_sources(stripe, make.key));
        let read: Vec<&NodeId> = match &decoded {
            Some(sources) if sources.shards.len() < stripe.code.data_shards() => return false,
            Some(sources) => sources.first_choice().map(|source| &source.node).collect(),
            None => vec![&present.sources[0].node],
        };
        if possible.is_empty() {
            return false;
        }
        if !read.iter().all(|node| self.can_read(node)) {
            return true;
        }
        let Some(target) = self.targets(make, present, possible, 1).pop() else { return true };
        self.order(make, &present.sources, target);
        if let Some(sources) = decoded {
            sources.first_choice().for_each(|source| self.count_read(&source.node));
            self.plan.orders.last_mut().expect("ordered above").stripe = Some(sources);
        }
        true
    }

    pub(super) fn can_read(&self, node: &NodeId) -> bool {
        self.nodes
            .get(node.as_str())
            .is_some_and(|budget| budget.reads < most(budget.node, self.limits.per_source))
    }

    pub(super) fn count_read(&mut self, node: &NodeId) {
        if let Some(budget) = self.nodes.get_mut(node.as_str()) {
            budget.reads += 1;
        }
    }

    fn shard_sources(&self, stripe: &StripeView, make: ChunkKey) -> StripeSources {
        let mut sources = Vec::new();
        for (index, shard) in stripe.shards.iter().enumerate().filter(|(_, shard)| shard.key != make) {
            let readable = shard.copies.iter().filter(|copy| copy.holder.current).filter_map(|copy| {
                let budget =
                    self.nodes.get(copy.holder.node_id.as_str()).filter(|budget| budget.node.readable)?;
                let degraded = self.avoid.degraded.contains(&budget.node.node);
                Some((copy.doubted, degraded, budget.reads, index, &budget.node.node))
            });
            sources.extend(readable.min());
        }
        sources.sort_unstable();
        let source = |(_, _, _, index, node): (bool, bool, usize, usize, &NodeId)| ShardSource {
            index,
            id: stripe.shards[index].key.chunk,
            node: node.clone(),
        };
        StripeSources::new(stripe, make, sources.into_iter().map(source).collect())
    }
}

/// The shard to place next: one that is nowhere, else one that is only on a node that drains, else one that shares its
/// node with another.
fn neediest_shard(chunk: &ChunkView) -> Option<ChunkView> {
    let shares_its_nodes = |shard: &ChunkView| {
        let taken = |number| shard.sibling_copies().any(|copy| copy.counts() && copy.holder.number == number);
        shard.copies.iter().filter(|copy| copy.counts()).all(|copy| taken(copy.holder.number))
    };
    chunk.shard_views().filter(shares_its_nodes).min_by_key(|shard| (shard.present, shard.leaving()))
}
