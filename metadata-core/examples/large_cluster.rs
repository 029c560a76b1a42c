//! How long background work takes in a large cluster: the real planners of inventories and repair, run over simulated
//! nodes in simulated time. Nothing here waits, and no figure is a measurement of a disk or a network.
//!
//! ```text
//! cargo run -p metadata-core --example large_cluster                   100 nodes of 10 million chunks
//! cargo run -p metadata-core --example large_cluster -- nodes=20 chunk_kib=64
//! ```
//!
//! The leader's work is real: what planning takes is measured here, and what comparing one entry of an inventory takes
//! is `row_us`, to be measured on a real state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Instant;

use dfs_proto::v1::NodeState;
use dfs_types::limits::{MAX_COPIES_UNDER_WAY, MAX_INVENTORY_ENTRIES, REPAIR_BYTES_PER_SECOND};
use dfs_types::{ChunkId, Incarnation, NodeId, RealmId};
use metadata_core::query::{ChunkView, CopyView, Deficit, Holder};
use metadata_core::repair::{Avoid, Limits, LiveNode, RepairOrder, plan};
use metadata_core::rows::ChunkKey;
use metadata_core::traffic::Traffic;
use metadata_core::walks::{PageCost, Walks};

/// What the simulated cluster is like; each can be given as `name=value`.
struct Settings {
    nodes: u64,
    /// On each node.
    chunks: u64,
    chunk_kib: u64,
    /// 1: all nodes serve users all the time.
    busy: u64,
    /// Copies to and from one node at once.
    per_node: u64,
    rate_mib: u64,
    /// What one stream of a copy gets of disks and network.
    stream_mib: u64,
    /// A copy of nothing: calls and fsync.
    latency_ms: u64,
    /// For a node to list one chunk of its inventory, and for the leader to look it up.
    list_us: u64,
    row_us: u64,
    /// Copies that are simulated; the rest takes as long for each.
    sample: u64,
}

impl Settings {
    fn read() -> Result<Self, String> {
        let mut settings = Self {
            nodes: 100,
            chunks: 10_000_000,
            chunk_kib: 4096,
            busy: 1,
            per_node: 4,
            rate_mib: REPAIR_BYTES_PER_SECOND >> 20,
            stream_mib: 100,
            latency_ms: 15,
            list_us: 2,
            row_us: 10,
            sample: 100_000,
        };
        for argument in std::env::args().skip(1) {
            let (name, value) = argument.split_once('=').ok_or(format!("{argument}: not NAME=NUMBER"))?;
            let field = match name {
                "nodes" => &mut settings.nodes,
                "chunks" => &mut settings.chunks,
                "chunk_kib" => &mut settings.chunk_kib,
                "busy" => &mut settings.busy,
                "per_node" => &mut settings.per_node,
                "rate_mib" => &mut settings.rate_mib,
                "stream_mib" => &mut settings.stream_mib,
                "latency_ms" => &mut settings.latency_ms,
                "list_us" => &mut settings.list_us,
                "row_us" => &mut settings.row_us,
                "sample" => &mut settings.sample,
                _ => return Err(format!("there is no setting {name}")),
            };
            *field = value.parse().map_err(|error| format!("{argument}: {error}"))?;
        }
        if settings.nodes < 4 || settings.chunks == 0 || settings.sample == 0 || settings.stream_mib == 0 {
            return Err("at least 4 nodes, and nothing may be 0 but rates and times".to_owned());
        }
        Ok(settings)
    }
}

fn main() -> Result<(), String> {
    let settings = Settings::read()?;
    println!(
        "{} nodes, {} chunks of {} KiB on each, {}",
        settings.nodes,
        settings.chunks,
        settings.chunk_kib,
        if settings.busy == 1 { "all serving users" } else { "idle" }
    );
    inventory(&settings);
    repair(&settings);
    Ok(())
}

fn name(number: u64) -> NodeId {
    NodeId::new(format!("n{number:04}")).expect("a valid name")
}

fn time(millis: u64) -> String {
    let seconds = millis / 1000;
    format!("{}h{:02}m{:02}s", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// One walk over all nodes, as the leader's worker does it.
fn inventory(settings: &Settings) {
    let page = u64::from(MAX_INVENTORY_ENTRIES);
    let pages = settings.chunks.div_ceil(page);
    let cost =
        PageCost { node_micros: 1_000 + page * settings.list_us, leader_micros: page * settings.row_us };
    let mut walks = Walks::new(u64::MAX / 2000);
    let mut left: BTreeMap<NodeId, u64> = (0..settings.nodes).map(|n| (name(n), pages)).collect();
    left.keys().for_each(|node| walks.able(node, Incarnation([1; 16]), false));
    let mut answers = BinaryHeap::new();
    let (mut now, mut most) = (0, 0);
    while !left.is_empty() {
        while let Some((node, _)) = walks.next(now) {
            answers.push(Reverse((now + (cost.node_micros + cost.leader_micros).div_ceil(1000), node)));
        }
        most = most.max(answers.len());
        let answered = answers.peek().map(|Reverse((at, _))| *at);
        let due = walks.wait(now).map(|wait| now + wait.max(1));
        now = answered.into_iter().chain(due).min().expect("a walk goes on");
        while let Some(Reverse((at, node))) = answers.peek().cloned()
            && at <= now
        {
            answers.pop();
            let pages = left.get_mut(&node).expect("it is walked over");
            *pages -= 1;
            if *pages == 0 {
                left.remove(&node);
                walks.walk_done(&node, cost, now);
            } else {
                walks.page_done(&node, cost, settings.busy == 1, now);
            }
        }
    }
    let node_rest = if settings.busy == 1 { 10 } else { 2 };
    let alone = pages * cost.node_micros * node_rest / 1000;
    let leader = settings.nodes * pages * cost.leader_micros / 1000;
    println!("\ninventory of all nodes: {}", time(now));
    println!("  one node alone, with its rests         {}", time(alone));
    println!("  the leader's work, half of one core    {}", time(2 * leader));
    println!("  bound by {}", if 2 * leader > alone { "the leader" } else { "the nodes' rests" });
    println!("  at most {most} pages under way");
}

/// A copy that ends.
type End = Reverse<(u64, u64)>;

/// The chunks of a lost node are copied from the others, as the leader's worker does it.
fn repair(settings: &Settings) {
    let bytes = settings.chunk_kib << 10;
    let nodes: Vec<NodeId> = (1..settings.nodes).map(name).collect();
    let sample = settings.sample.min(settings.chunks);
    let mut traffic = Traffic::new(Some(settings.rate_mib << 20));
    let per_node = settings.per_node as usize;
    let round = (nodes.len() * 8).clamp(64, 1024);
    let mut waiting: BTreeMap<ChunkKey, Deficit> = BTreeMap::new();
    let mut under_way: BTreeMap<u64, RepairOrder> = BTreeMap::new();
    let mut ends: BinaryHeap<End> = BinaryHeap::new();
    let (mut now, mut made, mut begun, mut ordered, mut planning) = (0, 0, 0, 0u64, 0u64);
    let (mut slots, mut rate, mut looks, mut plans) = (0u64, 0u64, 0u64, 0u64);
    while made < sample {
        // As the list of deficits, from its top.
        while waiting.len() < 2 * round && begun < sample {
            let deficit = lacking(begun, bytes, &nodes);
            waiting.insert(deficit.chunk.key, deficit);
            begun += 1;
        }
        let live: Vec<LiveNode> = nodes
            .iter()
            .map(|node| {
                let (reads, writes) = traffic.under_way(node);
                let may = traffic.has_rate_left(node, now);
                looks += 1;
                rate += u64::from(!may);
                LiveNode {
                    node: node.clone(),
                    domain: node.to_string(),
                    readable: may,
                    writable: may,
                    free: 1 << 44,
                    capacity: 1 << 45,
                    busy: settings.busy == 1,
                    reads,
                    writes,
                }
            })
            .collect();
        let due: Vec<Deficit> = waiting.values().cloned().collect();
        let limits = Limits {
            orders: MAX_COPIES_UNDER_WAY - under_way.len(),
            per_target: per_node,
            per_source: per_node,
        };
        let began = Instant::now();
        let planned = plan(&due, &live, &Avoid::default(), limits);
        let took = began.elapsed().as_micros() as u64;
        planning += took;
        for order in planned.orders {
            waiting.remove(&order.chunk);
            traffic.begin(order.sources.first(), Some(&order.target), bytes, now);
            let length = settings.latency_ms + bytes * 1000 / (settings.stream_mib << 20);
            ends.push(Reverse((now + length.max(1), ordered)));
            under_way.insert(ordered, order);
            ordered += 1;
        }
        let most = if settings.busy == 1 { 1 } else { per_node };
        slots += nodes.iter().filter(|node| traffic.under_way(node).1 >= most).count() as u64;
        plans += 1;
        // The leader plans again after a pause, which is at least as long as the plan took.
        now += 20 + 2 * took / 1000;
        while let Some(Reverse((at, id))) = ends.peek().copied()
            && at <= now
        {
            ends.pop();
            if let Some(order) = under_way.remove(&id) {
                traffic.end(order.sources.first(), Some(&order.target));
                made += 1;
            }
        }
    }
    let whole = (u128::from(now) * u128::from(settings.chunks) / u128::from(sample)) as u64;
    let moved = settings.chunks as u128 * u128::from(bytes);
    println!("\nrepair of a lost node: {}, {} TiB copied", time(whole), moved >> 40);
    println!("  {} copies simulated in {}, {} a second", sample, time(now), sample * 1000 / now.max(1));
    let (rate, slots) = (100 * rate / looks, 100 * slots / looks);
    println!("  nodes that have used up their {} MiB/s   {rate} % of the time", settings.rate_mib);
    println!("  nodes with all copies they may have    {slots} %");
    println!("  a plan every                           {} ms", now / plans.max(1));
    println!("  planning, of one core                  {} %", planning / 10 / now.max(1));
    let bound = match (rate > 50, slots > 50) {
        (true, _) => "the bytes a second of each node",
        (_, true) => "the copies that each node takes at once",
        _ => "the leader's plans",
    };
    println!("  bound by {bound}");
}

/// A chunk that had three copies, one of them on the lost node.
fn lacking(number: u64, bytes: u64, nodes: &[NodeId]) -> Deficit {
    let mut id = [0; 32];
    id[..8].copy_from_slice(&number.to_be_bytes());
    id[8..16].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    let draw = u64::from_be_bytes(id[8..16].try_into().expect("8 bytes"));
    let mut at = BTreeSet::from([(draw % nodes.len() as u64) as usize]);
    at.insert(((draw >> 20) % nodes.len() as u64) as usize);
    if at.len() == 1 {
        at.insert((at.first().expect("one") + 1) % nodes.len());
    }
    let copies: Vec<CopyView> = at
        .into_iter()
        .map(|place| CopyView { holder: holder(place, &nodes[place]), epoch: 1, doubted: false })
        .collect();
    let key = ChunkKey { realm: RealmId([0; 16]), chunk: ChunkId(id) };
    let present = copies.len() as u32;
    let chunk = ChunkView {
        key,
        sealed_length: bytes,
        wanted: 3,
        present,
        trash_since: 0,
        copies,
        erasure: None,
        stripe: None,
    };
    Deficit { priority: 2, chunk }
}

fn holder(place: usize, node: &NodeId) -> Holder {
    Holder {
        number: place as u32 + 1,
        node_id: node.to_string(),
        incarnation: Incarnation([1; 16]),
        domain: node.to_string(),
        address: String::new(),
        state: NodeState::Up,
        current: true,
        since: 1,
    }
}
