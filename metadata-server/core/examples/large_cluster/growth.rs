//! What a new machine costs. The real planner gives the shares, and plans one round of moves over sampled chunks. All
//! rounds are taken to be like that one.

use dfs_proto::v1::NodeState;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use dfs_types::{ChunkId, ChunkKey, Incarnation, RealmId};
use metadata_core::balance::{self, ChunkPage, NodeUsage, Pass};
use metadata_core::query::{ChunkView, CopyView, Holder};
use metadata_core::repair::LiveNode;
use metadata_core::traffic::repair_rate;

use crate::state::domain;
use crate::{Settings, name, time};

const COPIES: u64 = 3;
const SAMPLED_PER_NODE: u64 = 64;

pub fn report(settings: &Settings) {
    let usage = |number: u64| {
        let stored = if number < settings.nodes { settings.stored_bytes() } else { 0 };
        let (node, domain, capacity) =
            (name(number).to_string(), domain(settings, number), settings.capacity());
        NodeUsage { node, domain, capacity, stored, free: capacity - stored, draining: false }
    };
    let nodes: Vec<NodeUsage> = (0..settings.nodes + settings.disks).map(usage).collect();
    let plan = balance::plan(&nodes, settings.nodes * settings.stored_bytes() / COPIES);
    let live: Vec<LiveNode> = (0..).zip(&nodes).map(|(number, node)| live_node(number, node)).collect();
    let page = |(node, _): (&str, _)| {
        let number = nodes.iter().position(|usage| usage.node == node).unwrap_or_default() as u64;
        let chunks = (0..SAMPLED_PER_NODE).map(|index| chunk(settings, number, index)).collect();
        ChunkPage { node: node.to_owned(), chunks, is_last: false }
    };
    let pages: Vec<ChunkPage> = Pass::default().next_pages(&plan).into_iter().map(page).collect();
    let moves = balance::plan_round(&plan, &live, &pages).moves.len().max(1) as u64;

    let rounds = plan.bytes_to_move().div_ceil(moves * (settings.chunk_kib << 10));
    // A round lists the new copies, lists the touches of all that stay, and trims the old ones.
    let batches = |changes: u64| changes.div_ceil(MAX_CHUNKS_PER_BACKGROUND_COMMAND as u64);
    let commands = 2 * batches(moves) + batches(COPIES * moves);
    // A node that serves users takes one copy at a time, and then rests.
    let copy_ms = settings.latency_ms + settings.chunk_kib * 1000 / (settings.stream_mib << 10);
    let of_one_node = moves.div_ceil(settings.disks);
    let turns = if settings.busy == 1 {
        u64::from(1 + balance::BACKOFF_FACTOR) * of_one_node
    } else {
        of_one_node.div_ceil(settings.per_node)
    };
    let round_ms = settings.plan_ms + turns * copy_ms + commands * settings.command_ms;
    let rate = |node: &NodeUsage| repair_rate(settings.rate_mib.map(|mib| mib << 20), node.capacity);
    let millis = (rounds * round_ms).max(plan.seconds(rate).unwrap_or(0) * 1000);
    println!("\n{} new nodes on one machine", settings.disks);
    println!("  extrapolated from one round of {moves} moves");
    println!(
        "  {:.0} TB move in {}, with {} commands",
        plan.bytes_to_move() as f64 / 1e12,
        time(millis),
        rounds * commands
    );
}

fn live_node(number: u64, usage: &NodeUsage) -> LiveNode {
    LiveNode {
        node: name(number),
        domain: usage.domain.clone(),
        zone: String::new(),
        readable: true,
        writable: true,
        free: usage.free,
        capacity: usage.capacity,
        used: 0,
        busy: false,
        reads: 0,
        writes: 0,
        device: 0,
    }
}

/// A chunk on this node, and on one of each of the next two machines.
fn chunk(settings: &Settings, node: u64, index: u64) -> ChunkView {
    let copy = |place: u64| {
        let number = (node + place * settings.disks) % settings.nodes;
        let holder = Holder {
            number: number as u32,
            node_id: name(number).to_string(),
            incarnation: Incarnation::default(),
            address: String::new(),
            domain: domain(settings, number),
            zone: String::new(),
            state: NodeState::Up,
            current: true,
            since: 0,
            device: 0,
        };
        CopyView { holder, epoch: 0, doubted: false }
    };
    let id = ChunkId(*blake3::hash(format!("{node} {index}").as_bytes()).as_bytes());
    ChunkView {
        key: ChunkKey::new(RealmId::default(), id),
        sealed_length: settings.chunk_kib << 10,
        wanted: COPIES as u32,
        present: COPIES as u32,
        trash_since: 0,
        copies: (0..COPIES).map(copy).collect(),
        erasure: None,
        stripe: None,
    }
}
