//! Repair: which chunks to copy where. It turns the list of chunks that lack copies and the nodes that are alive into a
//! bounded list of orders. Apply checks every result again (AddLocations), so an order that came too late can make one
//! surplus copy, but never loses a chunk.

mod recode;
mod shards;

use std::collections::{BTreeMap, BTreeSet};

use dfs_proto::v1::NodeState;
use dfs_types::NodeId;

use crate::balance::FillLevels;
use crate::placement::{Candidate, place_healthy};
use crate::query::{ChunkView, CopyView, Deficit};
use crate::rows::ChunkKey;
use crate::spread::{Spread, can_spare, crowding_of_shard, evens_devices, widens};

pub use recode::{RecodePlan, SplitOrder, plan_recode, room_for_decoding};
pub use shards::{ShardSource, StripeSources};

/// A node as the leader sees it now, from its row in the state and its last heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LiveNode {
    pub node: NodeId,
    pub domain: String,
    pub zone: String,
    /// As in [`dfs_proto::v1::NodeRow::device`].
    pub device: u64,
    /// Copies can be read from it, because it answers.
    pub readable: bool,
    /// It may take copies, because it is up and does not drain.
    pub writable: bool,
    /// Bytes it is willing to take.
    pub free: u64,
    /// Bytes that its store takes. Other files on the disk are not counted.
    pub used: u64,
    pub capacity: u64,
    /// It serves users now, so repair asks less of it.
    pub busy: bool,
    /// Chunks that copies under way are reading from it and writing to it.
    pub reads: usize,
    pub writes: usize,
}

impl LiveNode {
    fn candidate(&self, free: u64) -> Candidate {
        let (node, domain, zone) = (self.node.clone(), self.domain.clone(), self.zone.clone());
        Candidate { node, domain, zone, device: self.device, free, capacity: self.capacity }
    }
}

/// Copy one chunk from any of the sources to the target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RepairOrder {
    pub chunk: ChunkKey,
    pub sealed_length: u64,
    /// Nodes to read from, in the order to try them. Those with a doubted copy come last. None: the target decodes it
    /// from `stripe`.
    pub sources: Vec<NodeId>,
    pub target: NodeId,
    /// For a shard, and for a chunk that is decoded.
    pub stripe: Option<StripeSources>,
}

impl RepairOrder {
    /// The chunk for whose sake this is done.
    pub fn owner(&self) -> ChunkKey {
        self.stripe.as_ref().map_or(self.chunk, |stripe| stripe.chunk)
    }
}

/// What bounds a plan.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Orders in all.
    pub orders: usize,
    /// Chunks that may be written to one node at once, those under way included. While the node serves users,
    /// it is one.
    pub per_target: usize,
    /// Chunks that may be read from one node at once, if it is the first source. While the node serves users,
    /// it is one.
    pub per_source: usize,
}

/// Copies that failed lately, as pairs of chunk and node. A target that refused is taken only if there is no
/// other, and a source that failed is tried last.
#[derive(Clone, Default, Debug)]
pub struct Avoid {
    pub targets: BTreeSet<(ChunkKey, NodeId)>,
    pub sources: BTreeSet<(ChunkKey, NodeId)>,
    /// Nodes with a low health score, for all chunks. They are read last, and are targets only where no other node would do.
    pub degraded: BTreeSet<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Plan {
    pub orders: Vec<RepairOrder>,
    /// Chunks that have no source or no possible target, so that waiting for other copies to end would not
    /// help.
    pub hopeless: Vec<ChunkKey>,
}

/// A chunk that lacks copies.
struct Lack<'c> {
    chunk: &'c ChunkView,
    missing: usize,
    /// The new copy must add a domain, a zone or a device.
    new_domain: bool,
}

/// Orders for these chunks, in their order. A copy goes to a domain that has none, as long as there is one.
pub fn plan(deficits: &[Deficit], nodes: &[LiveNode], avoid: &Avoid, limits: Limits) -> Plan {
    let lacks = deficits.iter().map(|deficit| Lack {
        chunk: &deficit.chunk,
        missing: deficit.chunk.wanted.saturating_sub(deficit.chunk.present) as usize,
        new_domain: false,
    });
    plan_lacks(lacks, nodes, avoid, limits)
}

/// Orders for chunks that have enough copies, but in too few domains: one copy in a new domain for each. Of a stripe only one shard
/// moves at a time, because all would choose the same domain, and the stripe would be as crowded there.
pub fn plan_domain_balance(chunks: &[ChunkView], nodes: &[LiveNode], avoid: &Avoid, limits: Limits) -> Plan {
    let lacks = chunks.iter().map(|chunk| Lack { chunk, missing: 1, new_domain: true });
    plan_lacks(lacks, nodes, avoid, limits)
}

fn plan_lacks<'c>(
    lacks: impl Iterator<Item = Lack<'c>>,
    nodes: &[LiveNode],
    avoid: &Avoid,
    limits: Limits,
) -> Plan {
    let mut planner = Planner::new(nodes, avoid, limits);
    for lack in lacks {
        if planner.plan.orders.len() >= limits.orders {
            break;
        }
        let is_moving = |stripe: &ChunkKey| planner.plan.orders.iter().any(|order| order.owner() == *stripe);
        if lack.new_domain && lack.chunk.parent_stripe().is_some_and(|stripe| is_moving(&stripe.chunk)) {
            continue;
        }
        if !planner.add_coded(lack.chunk) {
            planner.add(&lack);
        }
    }
    planner.plan
}

/// A plan that is being made.
struct Planner<'n> {
    nodes: BTreeMap<&'n str, Budget<'n>>,
    avoid: &'n Avoid,
    limits: Limits,
    plan: Plan,
}

/// A node, with its free space and load as they are once the orders so far are carried out.
struct Budget<'n> {
    node: &'n LiveNode,
    free: u64,
    reads: usize,
    writes: usize,
}

/// Where a chunk is now.
struct Present<'n> {
    /// Nodes that can be read from, the best one first.
    sources: Vec<&'n LiveNode>,
    /// Nodes that are no target, because a node keeps one copy of a chunk. A doubted copy does not keep its node from being
    /// one: in a small cluster there is no other.
    holders: BTreeSet<NodeId>,
    /// Where the copies are that count.
    spread: Spread,
}

/// A source behind its rank: whether its copy is doubted, whether it has failed and is degraded, its reads, and its name.
type RankedSource<'n> = (bool, (bool, bool), usize, &'n NodeId, &'n LiveNode);

impl<'n> Planner<'n> {
    fn new(nodes: &'n [LiveNode], avoid: &'n Avoid, limits: Limits) -> Self {
        let budget = |node| Budget { node, free: node.free, reads: node.reads, writes: node.writes };
        let nodes = nodes.iter().map(|node| (node.node.as_str(), budget(node))).collect();
        Self { nodes, avoid, limits, plan: Plan::default() }
    }

    /// Orders copies of one chunk, as many as are missing and possible now.
    fn add(&mut self, lack: &Lack<'_>) {
        let chunk = lack.chunk;
        let present = self.present(chunk);
        let possible = self.possible_targets(lack, &present);
        let Some(first) = present.sources.first().filter(|_| !possible.is_empty()) else {
            self.plan.hopeless.push(chunk.key);
            return;
        };
        if self.nodes[first.node.as_str()].reads >= most(first, self.limits.per_source) {
            return;
        }
        let want = lack.missing.min(self.limits.orders - self.plan.orders.len());
        for target in self.targets(chunk, &present, &possible, want) {
            self.order(chunk, &present.sources, target);
        }
    }

    /// Up to `want` of the possible targets that can take a copy now.
    fn targets(
        &self,
        chunk: &ChunkView,
        present: &Present<'_>,
        possible: &[&LiveNode],
        want: usize,
    ) -> Vec<NodeId> {
        let possible = self.without_needless_sharing(chunk, possible, &present.spread);
        let possible = self.without_needless_degraded(chunk, &possible, &present.spread, want);
        let (degraded, seed) = (&self.avoid.degraded, chunk.key.chunk.as_bytes());
        let place = |want: usize, refused: bool| {
            let candidates = self.candidates(chunk, &possible, refused);
            place_healthy(&candidates, want, &present.holders, &present.spread, degraded, seed)
        };
        let mut targets = place(want, false);
        if targets.len() < want {
            targets.extend(place(want - targets.len(), true));
        }
        targets
    }

    /// Leaves out the nodes whose device has more of the chunk than another one in their domain. Otherwise they would be chosen
    /// whenever that one is busy.
    fn without_needless_sharing<'p>(
        &self,
        chunk: &ChunkView,
        possible: &[&'p LiveNode],
        spread: &Spread,
    ) -> Vec<&'p LiveNode> {
        let is_kept = |node: &&LiveNode| {
            let shared = spread.on_device(node.device);
            let is_better = |other: &&LiveNode| {
                other.domain == node.domain
                    && spread.on_device(other.device) < shared
                    && !self.avoid.targets.contains(&(chunk.key, other.node.clone()))
            };
            shared == 0 || !possible.iter().any(is_better)
        };
        possible.iter().copied().filter(is_kept).collect()
    }

    /// Leaves out the degraded nodes that would not be chosen if all nodes were idle. Waiting for a healthy node that is busy
    /// takes less time than a copy to a degraded one.
    fn without_needless_degraded<'p>(
        &self,
        chunk: &ChunkView,
        possible: &[&'p LiveNode],
        spread: &Spread,
        want: usize,
    ) -> Vec<&'p LiveNode> {
        let degraded = &self.avoid.degraded;
        if degraded.is_empty() {
            return possible.to_vec();
        }
        let is_willing = |node: &&&LiveNode| {
            degraded.contains(&node.node) || !self.avoid.targets.contains(&(chunk.key, node.node.clone()))
        };
        let idle: Vec<_> = possible.iter().filter(is_willing).map(|node| node.candidate(node.free)).collect();
        let needed =
            place_healthy(&idle, want, &BTreeSet::new(), spread, degraded, chunk.key.chunk.as_bytes());
        let is_kept = |node: &&LiveNode| !degraded.contains(&node.node) || needed.contains(&node.node);
        possible.iter().copied().filter(is_kept).collect()
    }

    /// Whether a copy may be read. A node that drains keeps that state when it dies, so only its heartbeats tell.
    fn may_read(&self, copy: &CopyView) -> bool {
        let responds =
            || self.nodes.get(copy.holder.node_id.as_str()).is_some_and(|budget| budget.node.readable);
        copy.holder.counts() || (copy.holder.leaves() && responds())
    }

    fn present(&self, chunk: &ChunkView) -> Present<'n> {
        let mut sources: Vec<RankedSource<'n>> = Vec::new();
        let (mut holders, mut spread) = (BTreeSet::new(), Spread::default());
        for copy in chunk.copies.iter().filter(|copy| copy.holder.current) {
            let Some(budget) = self.nodes.get(copy.holder.node_id.as_str()) else { continue };
            let node = budget.node;
            if !copy.doubted {
                holders.insert(node.node.clone());
            }
            if copy.counts() {
                spread.add_on(&node.domain, &node.zone, node.device);
            }
            if node.readable {
                let failed = self.avoid.sources.contains(&(chunk.key, node.node.clone()));
                let degraded = self.avoid.degraded.contains(&node.node);
                sources.push((copy.doubted, (failed, degraded), budget.reads, &node.node, node));
            }
        }
        let is_usable = |_, copy: &CopyView| !copy.doubted && self.may_read(copy);
        if chunk.stripe.as_ref().is_some_and(|stripe| stripe.copies_where(is_usable) > 0) {
            sources.retain(|(doubted, ..)| !doubted);
        } else if sources.iter().all(|(doubted, ..)| *doubted) {
            // Doubted copies are all that can be read, so they are sources only.
            holders.extend(sources.iter().map(|(.., node)| node.node.clone()));
        }
        // A node takes one shard of a stripe, and the stripe is spread as a whole.
        for copy in chunk.sibling_copies().filter(|copy| copy.holder.current && !copy.doubted) {
            let Some(Budget { node, .. }) = self.nodes.get(copy.holder.node_id.as_str()) else { continue };
            holders.insert(node.node.clone());
            if copy.counts() {
                spread.add_on(&node.domain, &node.zone, node.device);
            }
        }
        sources.sort_by_key(|(doubted, avoided, reads, name, _)| (*doubted, *avoided, *reads, *name));
        let sources = sources.into_iter().map(|(_, _, _, _, node)| node).collect();
        Present { sources, holders, spread }
    }

    /// Nodes that could take a copy if none were under way.
    fn possible_targets(&self, lack: &Lack<'_>, present: &Present<'_>) -> Vec<&'n LiveNode> {
        let fits = |node: &&LiveNode| {
            node.writable
                && node.free > lack.chunk.sealed_length
                && !present.holders.contains(&node.node)
                && (!lack.new_domain
                    || widens(lack.chunk, &present.spread, &node.domain, &node.zone)
                    || evens_devices(lack.chunk, &present.spread, &node.domain, node.device))
        };
        self.nodes.values().map(|budget| budget.node).filter(fits).collect()
    }

    /// Those of the possible targets that can take a copy now. `refused`: those that refused this chunk lately or
    /// have a doubted copy, or else the others.
    fn candidates(&self, chunk: &ChunkView, possible: &[&LiveNode], refused: bool) -> Vec<Candidate> {
        let is_second_choice = |node: &NodeId| {
            let mut copies = chunk.copies.iter().chain(chunk.sibling_copies());
            copies.any(|copy| copy.doubted && copy.holder.current && copy.holder.node_id == node.as_str())
                || self.avoid.targets.contains(&(chunk.key, node.clone()))
        };
        let budgets = possible.iter().map(|node| &self.nodes[node.node.as_str()]);
        budgets
            .filter(|budget| budget.free > chunk.sealed_length)
            .filter(|budget| budget.writes < most(budget.node, self.limits.per_target))
            .filter(|budget| is_second_choice(&budget.node.node) == refused)
            .map(|budget| budget.node.candidate(budget.free))
            .collect()
    }

    fn order(&mut self, chunk: &ChunkView, sources: &[&LiveNode], target: NodeId) {
        if let Some(budget) = self.nodes.get_mut(target.as_str()) {
            budget.writes += 1;
            budget.free -= chunk.sealed_length;
        }
        if let Some(budget) = sources.first().and_then(|first| self.nodes.get_mut(first.node.as_str())) {
            budget.reads += 1;
        }
        self.plan.orders.push(RepairOrder {
            chunk: chunk.key,
            sealed_length: chunk.sealed_length,
            sources: sources.iter().map(|node| node.node.clone()).filter(|node| *node != target).collect(),
            target,
            stripe: chunk.parent_stripe().map(|stripe| StripeSources::new(stripe, chunk.key, Vec::new())),
        });
    }
}

/// A node that serves users takes part in one copy at a time.
fn most(node: &LiveNode, limit: usize) -> usize {
    if node.busy { limit.min(1) } else { limit }
}

/// How many copies that count a chunk has in each domain.
fn domains(chunk: &ChunkView) -> BTreeMap<&str, usize> {
    let mut domains = BTreeMap::new();
    for copy in chunk.copies.iter().filter(|copy| copy.counts()) {
        *domains.entry(copy.holder.domain.as_str()).or_default() += 1;
    }
    domains
}

/// Whether a chunk has enough copies, but in fewer domains than it could. `eligible` is the number of domains
/// that have nodes for new copies.
pub fn crowded(chunk: &ChunkView, eligible: usize) -> bool {
    if let Some((in_domain, _, shards)) = crowding_of_shard(chunk) {
        return in_domain > shards.div_ceil(eligible.max(1));
    }
    chunk.wanted > 0
        && chunk.stripe.is_none()
        && chunk.present >= chunk.wanted
        && domains(chunk).len() < eligible.min(chunk.wanted as usize)
}

/// The copy to take away from a chunk that has too many: one that shares its domain and its device with another, preferably on a
/// node that is suspect, and else on the fullest. None: no copy can go without harm, or the chunk is in trash.
pub fn surplus_copy<'c>(chunk: &'c ChunkView, fill: &FillLevels) -> Option<&'c CopyView> {
    if chunk.wanted == 0 || chunk.present <= chunk.wanted {
        return None;
    }
    let (domains, spread) = (domains(chunk), Spread::of_chunk(chunk));
    let shares = |copy: &CopyView| domains.get(copy.holder.domain.as_str()).is_some_and(|count| *count > 1);
    // Among equal copies the chunk's id decides. Otherwise one node would lose its copy of every chunk.
    let lot = |copy: &CopyView| chunk.key.chunk.0[copy.holder.number as usize % 32];
    let rank = |copy: &&CopyView| {
        let number = copy.holder.number;
        (
            shares(copy),
            spread.on_device(copy.holder.device).max(1),
            copy.holder.state == NodeState::Suspect,
            fill.level(number),
            lot(copy),
            number,
        )
    };
    let counting = chunk.copies.iter().filter(|copy| copy.counts());
    counting.filter(|copy| can_spare(chunk, copy)).max_by_key(rank)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query;
    use crate::testing::{World, bucket};
    use dfs_proto::v1;

    fn live(name: &str, domain: &str) -> LiveNode {
        LiveNode {
            node: NodeId::new(name).unwrap(),
            domain: domain.into(),
            zone: String::new(),
            device: 0,
            readable: true,
            writable: true,
            free: 1 << 40,
            capacity: 1 << 40,
            used: 0,
            busy: false,
            reads: 0,
            writes: 0,
        }
    }

    const LIMITS: Limits = Limits { orders: 64, per_target: 64, per_source: 64 };

    fn orders(deficits: &[Deficit], nodes: &[LiveNode], avoid: &Avoid, limits: Limits) -> Vec<RepairOrder> {
        plan(deficits, nodes, avoid, limits).orders
    }

    #[test]
    fn last_copies_come_first_and_domains_are_honoured() {
        let mut world = World::new();
        let names = [("n1", "a"), ("n2", "b"), ("n3", "c"), ("n4", "a"), ("n5", "c")];
        for (name, domain) in names {
            world.node(name, domain);
        }
        let ann = world.user("ann");
        let bucket = world.ok(ann, bucket("photos", 3, 0)).created_id;
        world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
        world.file(ann, &bucket, "b", &[2], &["n2", "n3"]);
        world.set_state("n3", v1::NodeState::Down);
        world.recheck_all();
        let deficits = query::deficits_page(&world.kv, None, 100).unwrap();
        assert_eq!(deficits.iter().map(|deficit| deficit.priority).collect::<Vec<_>>(), [1, 2]);

        let mut nodes: Vec<LiveNode> = names.iter().map(|(name, domain)| live(name, domain)).collect();
        nodes[2].readable = false;
        nodes[2].writable = false;
        let first = orders(&deficits, &nodes, &Avoid::default(), LIMITS);
        let shown: Vec<(u8, Vec<&str>, &str)> = first
            .iter()
            .map(|order| {
                let sources = order.sources.iter().map(NodeId::as_str).collect();
                (order.chunk.chunk.0[0], sources, order.target.as_str())
            })
            .collect();
        assert_eq!(shown.len(), 3);
        assert_eq!((shown[0].0, shown[1].0, &shown[0].1), (2, 2, &vec!["n2"]));
        // Domain c has no counting copy of either: n5 gets one of both.
        assert!(shown[..2].iter().any(|order| order.2 == "n5"));
        assert_eq!(shown[2], (1, vec!["n1", "n2"], "n5"));
        assert_eq!(first, orders(&deficits, &nodes, &Avoid::default(), LIMITS));
        let narrow = Limits { orders: 2, per_target: 1, per_source: 64 };
        assert_eq!(orders(&deficits, &nodes, &Avoid::default(), narrow).len(), 2);
        // A node with a doubted copy is not a target while there are others, and is asked last for its copy.
        let doubt = crate::testing::change(world.chunk_key(ann, 1), world.at("n1"));
        let doubt = v1::DoubtLocations { changes: vec![doubt] };
        world.ok(crate::testing::CLUSTER, v1::command::Kind::DoubtLocations(doubt));
        let deficits = query::deficits_page(&world.kv, None, 100).unwrap();
        let again = orders(&deficits, &nodes, &Avoid::default(), LIMITS);
        let of_one: Vec<&RepairOrder> = again.iter().filter(|order| order.chunk.chunk.0[0] == 1).collect();
        assert_eq!(of_one.len(), 2);
        for order in of_one {
            assert_eq!(order.sources.iter().map(NodeId::as_str).collect::<Vec<_>>(), ["n2", "n1"]);
            assert!(["n4", "n5"].contains(&order.target.as_str()));
        }
        // Without free space there is no order.
        for node in &mut nodes {
            node.free = 1000;
        }
        let none = plan(&deficits, &nodes, &Avoid::default(), LIMITS);
        assert_eq!((none.orders.len(), none.hopeless.len()), (0, 2));
    }

    #[test]
    fn a_lost_chunk_has_no_order() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c"], 3);
        world.file(ann, &bucket, "a", &[1], &["n1", "n2"]);
        world.set_state("n1", v1::NodeState::Down);
        world.set_state("n2", v1::NodeState::Down);
        world.recheck_all();
        let deficits = query::deficits_page(&world.kv, None, 100).unwrap();
        assert_eq!(deficits[0].priority, crate::rows::deficits::LOST);
        let nodes = [live("n3", "c")];
        let none = plan(&deficits, &nodes, &Avoid::default(), LIMITS);
        assert_eq!((none.orders.len(), none.hopeless.len()), (0, 1));
        // The search for lost chunks once looked at the head of the list only, and missed them when there were
        // many others.
        world.node("n4", "d");
        world.file(ann, &bucket, "b", &[2], &["n3", "n4"]);
        assert_eq!(query::deficits_page(&world.kv, None, 1).unwrap()[0].priority, 2);
        let lost = query::lost_page(&world.kv, None, 9).unwrap();
        assert_eq!(lost.iter().map(|chunk| chunk.key).collect::<Vec<_>>(), [world.chunk_key(ann, 1)]);
        assert_eq!(query::lost_page(&world.kv, Some(lost[0].key), 9).unwrap(), []);
    }

    /// Four chunks on n1 and n2, a third copy wanted of each; n3 and n4 can take them.
    fn lacking() -> (World, Vec<Deficit>, Vec<LiveNode>) {
        let mut world = World::new();
        let names = [("n1", "a"), ("n2", "b"), ("n3", "c"), ("n4", "d")];
        for (name, domain) in names {
            world.node(name, domain);
        }
        let ann = world.user("ann");
        let bucket = world.ok(ann, bucket("photos", 3, 0)).created_id;
        world.file(ann, &bucket, "a", &[1, 2, 3, 4], &["n1", "n2"]);
        let deficits = query::deficits_page(&world.kv, None, 100).unwrap();
        let nodes = names.iter().map(|(name, domain)| live(name, domain)).collect();
        (world, deficits, nodes)
    }

    /// A target that refused was planned again and again, because the choice is deterministic.
    #[test]
    fn who_refused_is_asked_last_and_who_failed_is_read_last() {
        let (_world, deficits, nodes) = lacking();
        let before = orders(&deficits, &nodes, &Avoid::default(), LIMITS);
        let (key, target) = (before[0].chunk, before[0].target.clone());
        let other = if target.as_str() == "n3" { "n4" } else { "n3" };
        let mut avoid = Avoid::default();
        avoid.targets.insert((key, target.clone()));
        avoid.sources.insert((key, before[0].sources[0].clone()));
        let after = orders(&deficits, &nodes, &avoid, LIMITS);
        assert_eq!((after[0].chunk, after[0].target.as_str()), (key, other));
        assert_eq!(after[0].sources, [before[0].sources[1].clone(), before[0].sources[0].clone()]);
        // The plan for the other chunks is the same, except for the load on their sources.
        let targets =
            |orders: &[RepairOrder]| orders[1..].iter().map(|o| o.target.clone()).collect::<Vec<_>>();
        assert_eq!(targets(&after), targets(&before));
        // If there is no other node, the one that refused is asked again.
        avoid.targets.insert((key, NodeId::new(other).unwrap()));
        assert_eq!(orders(&deficits, &nodes, &avoid, LIMITS)[0].target, target);
    }

    #[test]
    fn a_degraded_node_is_read_last_and_is_a_target_only_if_no_other_can_be() {
        let (_world, deficits, mut nodes) = lacking();
        let degraded = ["n1", "n3"].map(|name| NodeId::new(name).unwrap()).into();
        let avoid = Avoid { degraded, ..Avoid::default() };
        let routes = |nodes: &[LiveNode], limits| {
            let orders = orders(&deficits, nodes, &avoid, limits);
            orders.iter().map(|order| format!("{} {}", order.sources[0], order.target)).collect::<Vec<_>>()
        };
        assert_eq!(routes(&nodes, LIMITS), ["n2 n4"; 4]);
        assert_eq!(routes(&nodes, Limits { per_target: 1, ..LIMITS }), ["n2 n4"], "the others wait for n4");
        (nodes[1].readable, nodes[3].writable) = (false, false);
        assert_eq!(routes(&nodes, LIMITS), ["n1 n3"; 4]);
    }

    #[test]
    fn nodes_are_spared_and_what_waits_for_them_is_not_hopeless() {
        let (_world, deficits, mut nodes) = lacking();
        let narrow = Limits { orders: 64, per_target: 64, per_source: 1 };
        let few = plan(&deficits, &nodes, &Avoid::default(), narrow);
        let sources: BTreeSet<&str> = few.orders.iter().map(|order| order.sources[0].as_str()).collect();
        assert_eq!((few.orders.len(), sources.len(), few.hopeless.len()), (2, 2, 0));
        nodes[0].reads = 1;
        let fewer = plan(&deficits, &nodes, &Avoid::default(), narrow);
        assert_eq!((fewer.orders.len(), fewer.hopeless.len()), (1, 0), "n1 gives one already");
        nodes[0].reads = 0;
        for node in &mut nodes {
            node.busy = true;
        }
        let spared = plan(&deficits, &nodes, &Avoid::default(), LIMITS);
        assert_eq!((spared.orders.len(), spared.hopeless.len()), (2, 0), "one on each, not none");
    }

    #[test]
    fn a_surplus_copy_leaves_the_fullest_node() {
        for fullest in ["n1", "n2", "n3", "n4"] {
            let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "c", "d"], 3);
            world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3", "n4"]);
            let mut nodes = query::nodes(&world.kv).unwrap();
            for node in &mut nodes {
                node.row.capacity = if node.row.node_id == fullest { 1 << 20 } else { 1 << 30 };
            }
            let chunk = world.chunk(ann, 1).unwrap();
            assert_eq!(surplus_copy(&chunk, &FillLevels::of(&nodes)).unwrap().holder.node_id, fullest);
        }
    }

    #[test]
    fn a_crowded_chunk_gets_a_copy_in_a_new_domain_and_loses_one_of_the_crowd() {
        let (mut world, ann, bucket) = World::with_nodes(&["a", "b", "b"], 3);
        world.file(ann, &bucket, "a", &[1], &["n1", "n2", "n3"]);
        let chunk = world.chunk(ann, 1).unwrap();
        assert!(!crowded(&chunk, 2), "as spread as it can be");
        assert_eq!(surplus_copy(&chunk, &FillLevels::default()), None);
        world.node("n4", "c");
        world.node("n5", "a");
        assert!(crowded(&chunk, 3));
        let names = [("n1", "a"), ("n2", "b"), ("n3", "b"), ("n4", "c"), ("n5", "a")];
        let mut nodes: Vec<LiveNode> = names.iter().map(|(name, domain)| live(name, domain)).collect();
        let chunks = [chunk];
        let planned = plan_domain_balance(&chunks, &nodes, &Avoid::default(), LIMITS);
        assert_eq!(planned.orders.iter().map(|order| order.target.as_str()).collect::<Vec<_>>(), ["n4"]);
        nodes[3].writable = false;
        let nowhere = plan_domain_balance(&chunks, &nodes, &Avoid::default(), LIMITS);
        assert_eq!((nowhere.orders.len(), nowhere.hopeless.len()), (0, 1), "n5 would not help");

        let added = crate::testing::change(world.chunk_key(ann, 1), world.at("n4"));
        let add = v1::AddLocations { changes: vec![added] };
        world.ok(crate::testing::CLUSTER, v1::command::Kind::AddLocations(add));
        let chunk = world.chunk(ann, 1).unwrap();
        assert!(!crowded(&chunk, 3));
        let surplus = surplus_copy(&chunk, &FillLevels::default()).unwrap().holder.node_id.clone();
        assert_eq!(surplus, "n3");
        let change = crate::testing::change(world.chunk_key(ann, 1), world.at(&surplus));
        let trim = v1::TrimLocations { changes: vec![change] };
        let trimmed = world.ok(crate::testing::CLUSTER, v1::command::Kind::TrimLocations(trim));
        assert_eq!(trimmed.count, 1, "apply agrees");
    }
}
