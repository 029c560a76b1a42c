//! One round of moves. A move copies a chunk to a node below its share, and then trims it from a node above its share.
//!
//! Each move brings both nodes nearer to their shares, and both domains too if they differ. So no byte moves twice, and a run
//! ends.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::limits::{MAX_LOCATIONS_PER_CHUNK, MIB};

use super::fill::level;
use super::shares::{BalancePlan, NodeShare};
use crate::query::{ChunkView, CopyView};
use crate::repair::{LiveNode, RepairOrder};
use crate::rows::ChunkKey;

const MAX_MOVES: usize = 1024;
/// A node gets no further chunk in a round once it has got this much.
const ROUND_BYTES_PER_TARGET: u64 = 64 * MIB;

/// The next chunks of a node above its share.
#[derive(Clone, Debug)]
pub struct ChunkPage {
    pub node: String,
    pub chunks: Vec<ChunkView>,
    /// The node has no chunks behind these.
    pub is_last: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkMove {
    pub order: RepairOrder,
    /// The incarnation number of the node that loses its copy.
    pub from: u32,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Round {
    pub moves: Vec<ChunkMove>,
    /// For each page, how many chunks from its beginning are dealt with. The others are for the next round.
    pub examined: Vec<usize>,
}

/// The pages take turns, so that all full nodes get free space at once.
pub fn plan_round(plan: &BalancePlan, live: &[LiveNode], pages: &[ChunkPage]) -> Round {
    let mut planner = MovePlanner::new(plan, live);
    let mut examined = vec![0; pages.len()];
    let mut turns: Vec<usize> = (0..pages.len()).collect();
    while !turns.is_empty() {
        turns.retain(|at| {
            let page = &pages[*at];
            while let Some(chunk) = page.chunks.get(examined[*at]) {
                let verdict = planner.consider(chunk, &page.node);
                examined[*at] += usize::from(verdict != Verdict::NextRound);
                if verdict != Verdict::Stays {
                    return verdict == Verdict::Moves;
                }
            }
            false
        });
    }
    Round { moves: planner.moves, examined }
}

/// Whether the copy `from` may be replaced by one on `target`: the chunk then survives the loss of any device, domain or zone as well as before,
/// and apply will accept the trim.
fn may_take(chunk: &ChunkView, from: &CopyView, target: &LiveNode) -> bool {
    let all = || chunk.copies.iter().chain(chunk.sibling_copies());
    if all().any(|copy| copy.holder.current && copy.holder.node_id == target.node.as_str()) {
        return false;
    }
    let counting = || all().filter(|copy| copy.counts());
    let in_zone = |zone: &str| counting().filter(|copy| copy.holder.zone == zone).count();
    if from.holder.zone != target.zone && in_zone(&target.zone) >= in_zone(&from.holder.zone) {
        return false;
    }
    let on_device =
        |device: u64| counting().filter(|copy| device != 0 && copy.holder.device == device).count();
    if from.holder.device != target.device && on_device(target.device) >= on_device(from.holder.device).max(1)
    {
        return false;
    }
    let copies_in = |domain: &str| counting().filter(|copy| copy.holder.domain == domain).count();
    match (copies_in(&from.holder.domain), copies_in(&target.domain)) {
        _ if from.holder.domain == target.domain => true,
        // If two other copies share a domain, one of those must go to the new domain.
        (1, 0) if chunk.stripe.is_none() => counting().all(|copy| copies_in(&copy.holder.domain) == 1),
        (left, joined) => joined < left,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Moves,
    Stays,
    NextRound,
}

/// A node as it is once the moves so far are carried out.
struct NodeBudget<'a> {
    planned: &'a NodeShare,
    live: &'a LiveNode,
    stored: u64,
    written: u64,
    read: u64,
}

impl NodeBudget<'_> {
    fn excess(&self) -> i128 {
        i128::from(self.stored) - i128::from(self.planned.share)
    }

    fn level(&self) -> u128 {
        level(self.stored, self.planned.usage.capacity)
    }
}

struct MovePlanner<'a> {
    nodes: BTreeMap<&'a str, NodeBudget<'a>>,
    /// Writable nodes that were below their shares when the round began.
    targets: Vec<&'a str>,
    /// Bytes by which each domain is above its share.
    domain_excess: BTreeMap<&'a str, i128>,
    moving: BTreeSet<ChunkKey>,
    moves: Vec<ChunkMove>,
}

impl<'a> MovePlanner<'a> {
    fn new(plan: &'a BalancePlan, live: &'a [LiveNode]) -> Self {
        let live: BTreeMap<&str, &LiveNode> = live.iter().map(|node| (node.node.as_str(), node)).collect();
        let (mut nodes, mut targets) = (BTreeMap::new(), Vec::new());
        let mut domain_excess: BTreeMap<&str, i128> = BTreeMap::new();
        for planned in plan.nodes.iter().filter(|node| !node.usage.draining) {
            let name = planned.usage.node.as_str();
            let Some(live) = live.get(name).copied() else { continue };
            let budget = NodeBudget { planned, live, stored: planned.usage.stored, written: 0, read: 0 };
            *domain_excess.entry(live.domain.as_str()).or_default() += budget.excess();
            if live.writable && budget.excess() < 0 {
                targets.push(name);
            }
            nodes.insert(name, budget);
        }
        Self { nodes, targets, domain_excess, moving: BTreeSet::new(), moves: Vec::new() }
    }

    /// The nodes with a copy, if the chunk has exactly the copies that it wants and all of them can be confirmed.
    fn healthy_holders(&self, chunk: &ChunkView) -> Option<Vec<&NodeBudget<'a>>> {
        let settled = chunk.wanted > 0
            && chunk.present == chunk.wanted
            // Beside a stripe, replicas are about to go or to multiply.
            && chunk.own_stripe().is_none()
            && chunk.copies.len() < MAX_LOCATIONS_PER_CHUNK
            && !chunk.copies.iter().any(|copy| copy.doubted);
        if !settled {
            return None;
        }
        let holder =
            |copy: &CopyView| self.nodes.get(copy.holder.node_id.as_str()).filter(|node| node.live.readable);
        chunk.copies.iter().filter(|copy| copy.counts()).map(holder).collect()
    }

    fn consider(&mut self, chunk: &ChunkView, node: &str) -> Verdict {
        if self.moves.len() >= MAX_MOVES {
            return Verdict::NextRound;
        }
        let own = chunk.copies.iter().find(|copy| copy.counts() && copy.holder.node_id == node);
        let (Some(own), Some(from), Some(mut holders)) =
            (own, self.nodes.get(node), self.healthy_holders(chunk))
        else {
            return Verdict::Stays;
        };
        let bytes = chunk.sealed_length;
        let gets_nearer = |distance: i128| 2 * distance > i128::from(bytes);
        // Two shards of one stripe could otherwise go to the same node.
        let whole = chunk.parent_stripe().map_or(chunk.key, |stripe| stripe.chunk);
        if !gets_nearer(from.excess()) || self.moving.contains(&whole) {
            return Verdict::Stays;
        }
        let domain_excess = |node: &NodeBudget<'_>| self.domain_excess[node.live.domain.as_str()];
        let suits = |to: &&NodeBudget<'a>| {
            gets_nearer(-to.excess())
                && (to.live.domain == from.live.domain
                    || gets_nearer(domain_excess(from)) && gets_nearer(-domain_excess(to)))
                // Shares rest on an estimate. Even if it is wrong, nothing moves to a fuller node.
                && to.level() < from.level()
                && to.live.free.saturating_sub(to.written) > bytes
                && may_take(chunk, own, to.live)
        };
        let is_served = |to: &NodeBudget<'_>| to.written >= ROUND_BYTES_PER_TARGET;
        let suitable = self.targets.iter().map(|name| &self.nodes[name]).filter(suits);
        let Some(to) = suitable.min_by_key(|to| (is_served(to), to.excess())) else { return Verdict::Stays };
        if is_served(to) {
            return Verdict::NextRound;
        }
        holders.sort_by_key(|holder| holder.read);
        let order = RepairOrder {
            chunk: chunk.key,
            sealed_length: bytes,
            sources: holders.iter().map(|holder| holder.live.node.clone()).collect(),
            target: to.live.node.clone(),
            stripe: None,
        };
        let (from, to, source) = (from.live, to.live, holders[0].live);
        self.book(from, to, source, bytes);
        self.moving.insert(whole);
        self.moves.push(ChunkMove { order, from: own.holder.number });
        Verdict::Moves
    }

    fn book(&mut self, from: &'a LiveNode, to: &'a LiveNode, source: &'a LiveNode, bytes: u64) {
        self.nodes
            .entry(from.node.as_str())
            .and_modify(|node| node.stored = node.stored.saturating_sub(bytes));
        self.nodes.entry(source.node.as_str()).and_modify(|node| node.read += bytes);
        self.nodes.entry(to.node.as_str()).and_modify(|node| {
            node.stored += bytes;
            node.written += bytes;
        });
        *self.domain_excess.entry(&from.domain).or_default() -= i128::from(bytes);
        *self.domain_excess.entry(&to.domain).or_default() += i128::from(bytes);
    }
}
