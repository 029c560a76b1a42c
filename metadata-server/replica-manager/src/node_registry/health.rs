//! The health score of each chunk server, from the transfers that other nodes and gateways observe. It finds gray failures: a node
//! that sends heartbeats, but moves chunks slowly or not at all.
//!
//! An observer's *vote* on a node is that node's speed in percent of the median of the other nodes that it has observed, in
//! transfers of the same kind. So an observer that is slow itself votes against nobody, and neither does a cluster that is busy
//! everywhere. The *score* is the median vote of at least two observers, so one that lies condemns nobody. A node whose score stays
//! low is *degraded*. That only changes the order in which nodes are chosen.
//!
//! A node that reports a stalled write of its own needs no votes: it has the score 0 and is degraded for as long as that lasts.
//!
//! Pure: the time is passed in. It is memory of one leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dfs_proto::v1::{NodeAddress, ObservedTransfers, TransferKind};
use dfs_types::limits::{MAX_NODES, NODE_SUSPECT_MS};
use dfs_types::{MonotonicMillis, NodeId};

/// A node is degraded below the first score, and recovers from the second on.
const DEGRADED_BELOW: u32 = 25;
const RECOVERED_FROM: u32 = 50;
/// A transfer is fast enough if it takes this long, and a millisecond for so many bytes. Being faster earns nothing.
const FAST_MS: u64 = 100;
const FAST_BYTES_PER_MS: u64 = 16 * 1024;
/// For so long an observation counts.
const WINDOW_MS: u64 = 45_000;
/// Transfers that are reported at least this long after a score fell must confirm it. One hiccup degrades no node.
const CONFIRM_MS: u64 = 10_000;
/// A node that has just started or was silent is not observed for so long, because reports about its absence still come in.
const SETTLE_MS: u64 = 10_000;
/// A node stays degraded for at least this long. Probes do not show a slow disk, so such a node seems well once it gets no chunks.
/// The time doubles with each relapse within the longest one.
const FIRST_HOLD_MS: u64 = 30_000;
const LONGEST_HOLD_MS: u64 = 480_000;
const EVALUATE_EVERY_MS: u64 = 2_000;
const PROBE_EVERY_MS: u64 = 5_000;
/// A prime above the number of nodes, so that its multiples reach every offset in the ring.
const PROBE_STRIDE: u64 = 7_919;
const _: () = assert!(PROBE_STRIDE > MAX_NODES as u64);
const MAX_REPORTED: usize = 64;
/// Nodes of which one observer's transfers of one kind are kept. The oldest observation goes first.
const MAX_OBSERVED: usize = 32;
/// Three kinds for each node, and as many again for gateways.
const MAX_SERIES: usize = 6 * MAX_NODES;

/// By the name in its certificate. Gateways that share a certificate have one vote.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Observer {
    Node(NodeId),
    Gateway(String),
}

/// A node has become degraded, or has recovered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthChange {
    pub node: NodeId,
    pub degraded: bool,
    pub score: Option<u32>,
}

#[derive(Default)]
pub struct NodeHealth {
    nodes: BTreeMap<NodeId, ScoredNode>,
    /// The latest observation of each node, by observer and kind.
    series: BTreeMap<(Observer, TransferKind), BTreeMap<NodeId, Observation>>,
    /// The nodes that probe each other, in order.
    ring: Vec<NodeId>,
    degraded: Arc<BTreeSet<NodeId>>,
    evaluated: MonotonicMillis,
}

#[derive(Default)]
struct ScoredNode {
    address: String,
    /// A node of release 0.9 would refuse each probe, and count that for the audit log.
    answers_probes: bool,
    heard: MonotonicMillis,
    /// Earlier observations do not count.
    settled: MonotonicMillis,
    probe_round: u64,
    is_stalled: bool,
    score: Option<u32>,
    low_since: Option<MonotonicMillis>,
    /// Some while it is degraded by votes.
    held_until: Option<MonotonicMillis>,
    /// The last hold, and when the node recovered from it.
    hold_ms: u64,
    recovered: MonotonicMillis,
}

#[derive(Clone, Copy)]
struct Observation {
    at: MonotonicMillis,
    /// The time taken, in percent of a fast transfer's. At least 100.
    slowness: u64,
}

#[derive(Clone, Copy)]
struct Vote {
    kind: TransferKind,
    score: u32,
    at: MonotonicMillis,
}

impl NodeHealth {
    /// A heartbeat of a node at this address.
    pub fn heard(&mut self, node: &NodeId, address: &str, answers_probes: bool, now: MonotonicMillis) {
        let new = || ScoredNode { heard: now, settled: now + SETTLE_MS, ..ScoredNode::default() };
        let scored = self.nodes.entry(node.clone()).or_insert_with(new);
        // A saturated link delays heartbeats too, and that must not clear a degraded node.
        if !scored.is_alive(now) && scored.held_until.is_none() {
            scored.settled = now + SETTLE_MS;
        }
        (scored.heard, scored.answers_probes) = (now, answers_probes);
        address.clone_into(&mut scored.address);
    }

    /// A change makes the next evaluation due.
    pub fn set_stalled(&mut self, node: &NodeId, is_stalled: bool) {
        if let Some(scored) = self.nodes.get_mut(node).filter(|scored| scored.is_stalled != is_stalled) {
            (scored.is_stalled, self.evaluated) = (is_stalled, 0);
        }
    }

    pub fn forget(&mut self, node: &NodeId) {
        self.nodes.remove(node);
    }

    /// Takes one observer's report.
    pub fn observed(&mut self, observer: &Observer, report: &[ObservedTransfers], now: MonotonicMillis) {
        for sum in report.iter().take(MAX_REPORTED) {
            let Some(node) = self.subject(observer, sum) else { continue };
            let key = (observer.clone(), sum.kind());
            if self.series.len() >= MAX_SERIES && !self.series.contains_key(&key) {
                continue;
            }
            let fast_ms = u64::from(sum.transfers.max(1)) * FAST_MS + sum.bytes / FAST_BYTES_PER_MS;
            let slowness = (sum.millis.saturating_mul(100) / fast_ms).max(100);
            let series = self.series.entry(key).or_default();
            series.insert(node, Observation { at: now, slowness });
            if series.len() > MAX_OBSERVED
                && let Some(oldest) =
                    series.iter().min_by_key(|(_, seen)| seen.at).map(|(node, _)| node.clone())
            {
                series.remove(&oldest);
            }
        }
    }

    /// The node that `sum` is about. A client names the addresses to which its put is forwarded, and could name a slow proxy.
    fn subject(&self, observer: &Observer, sum: &ObservedTransfers) -> Option<NodeId> {
        let named = sum.node.as_ref()?;
        let node = NodeId::new(named.node_id.as_str()).ok()?;
        let is_own = matches!(observer, Observer::Node(own) if *own == node);
        (!is_own && self.nodes.get(&node)?.address == named.address).then_some(node)
    }

    /// The peer that this node is to probe now. In each round every node probes one other and is probed by one, so the cost for
    /// a node does not grow with the cluster. Two nodes cannot outvote each other, and do not probe.
    pub fn next_probe(&mut self, node: &NodeId, now: MonotonicMillis) -> Option<NodeAddress> {
        let (round, count) = (now / PROBE_EVERY_MS, self.ring.len() as u64);
        let own = self.ring.binary_search(node).ok().filter(|_| count > 2)? as u64;
        if std::mem::replace(&mut self.nodes.get_mut(node)?.probe_round, round) == round {
            return None;
        }
        let offset = 1 + round % (count - 1) * PROBE_STRIDE % (count - 1);
        let peer = &self.ring[((own + offset) % count) as usize];
        Some(NodeAddress { node_id: peer.to_string(), address: self.nodes.get(peer)?.address.clone() })
    }

    /// Computes the scores, if that is due.
    pub fn evaluate(&mut self, now: MonotonicMillis) -> Vec<HealthChange> {
        if now < self.evaluated + EVALUATE_EVERY_MS {
            return Vec::new();
        }
        self.evaluated = now;
        let nodes = &self.nodes;
        self.series.retain(|_, series| {
            series.retain(|node, seen| {
                let counts = |scored: &ScoredNode| seen.at >= scored.settled;
                now < seen.at + WINDOW_MS && nodes.get(node).is_some_and(counts)
            });
            !series.is_empty()
        });
        let mut votes: BTreeMap<&NodeId, Vec<Vote>> = BTreeMap::new();
        for ((_, kind), series) in &self.series {
            for (node, vote) in votes_of(*kind, series) {
                votes.entry(node).or_default().push(vote);
            }
        }
        let mut changes = Vec::new();
        for (node, scored) in &mut self.nodes {
            scored.update(votes.get(node).map(Vec::as_slice).unwrap_or_default(), now);
            let degraded = scored.is_degraded();
            if degraded != self.degraded.contains(node) {
                changes.push(HealthChange { node: node.clone(), degraded, score: scored.score });
            }
        }
        let ring = self.nodes.iter().filter(|(_, scored)| scored.can_be_probed(now));
        self.ring = ring.map(|(node, _)| node.clone()).collect();
        let degraded = self.nodes.iter().filter(|(_, scored)| scored.is_degraded());
        self.degraded = Arc::new(degraded.map(|(node, _)| node.clone()).collect());
        changes
    }

    /// From 0 to 100. None: fewer than two observers have a vote on the node.
    pub fn score(&self, node: &NodeId) -> Option<u32> {
        self.nodes.get(node)?.score
    }

    pub fn degraded(&self) -> Arc<BTreeSet<NodeId>> {
        Arc::clone(&self.degraded)
    }

    /// For a follower, which observes nothing and orders reads by the leader's word.
    pub fn follow(&mut self, degraded: BTreeSet<NodeId>) {
        self.degraded = Arc::new(degraded);
    }
}

impl ScoredNode {
    fn is_alive(&self, now: MonotonicMillis) -> bool {
        now < self.heard + NODE_SUSPECT_MS
    }

    fn is_degraded(&self) -> bool {
        self.is_stalled || self.held_until.is_some()
    }

    fn can_be_probed(&self, now: MonotonicMillis) -> bool {
        self.answers_probes && self.is_alive(now) && now >= self.settled
    }

    /// A silent node is neither degraded nor recovers: liveness has it.
    fn update(&mut self, votes: &[Vote], now: MonotonicMillis) {
        if !self.is_alive(now) {
            (self.score, self.low_since) = (None, None);
            return;
        }
        let is_low = |score: Option<u32>| score.is_some_and(|score| score < DEGRADED_BELOW);
        self.score = if self.is_stalled { Some(0) } else { score_of(votes, 0) };
        self.low_since = is_low(self.score).then_some(self.low_since.unwrap_or(now));
        match (self.held_until, self.low_since) {
            (None, Some(since)) if is_low(score_of(votes, since + CONFIRM_MS)) => {
                let is_relapse = self.hold_ms > 0 && now < self.recovered + LONGEST_HOLD_MS;
                self.hold_ms = if is_relapse { LONGEST_HOLD_MS.min(2 * self.hold_ms) } else { FIRST_HOLD_MS };
                self.held_until = Some(now + self.hold_ms);
            }
            (Some(until), _) if now >= until && self.score.is_none_or(|score| score >= RECOVERED_FROM) => {
                (self.held_until, self.recovered) = (None, now);
            }
            _ => {}
        }
    }
}

/// One observer's votes. With one node it has nothing to compare.
fn votes_of(kind: TransferKind, series: &BTreeMap<NodeId, Observation>) -> Vec<(&NodeId, Vote)> {
    if series.len() < 2 {
        return Vec::new();
    }
    let mut sorted: Vec<_> = series.iter().collect();
    sorted.sort_by_key(|(_, seen)| seen.slowness);
    let middle = (sorted.len() - 1) / 2;
    let mut votes = Vec::with_capacity(sorted.len());
    for (rank, (node, seen)) in sorted.iter().enumerate() {
        let others = sorted[middle + usize::from(rank <= middle)].1.slowness;
        let score = (u128::from(others) * 100 / u128::from(seen.slowness)).min(100) as u32;
        votes.push((*node, Vote { kind, score, at: seen.at }));
    }
    votes
}

/// The median of the votes from `since` on, in the kind in which it is lowest. A tie goes to the node.
fn score_of(votes: &[Vote], since: MonotonicMillis) -> Option<u32> {
    let median = |kind: TransferKind| {
        let counted = votes.iter().filter(|vote| vote.kind == kind && vote.at >= since);
        let mut scores: Vec<u32> = counted.map(|vote| vote.score).collect();
        scores.sort_unstable();
        (scores.len() >= 2).then(|| scores[scores.len() / 2])
    };
    [TransferKind::Probe, TransferKind::Put, TransferKind::Get].into_iter().filter_map(median).min()
}

#[cfg(test)]
mod tests;
