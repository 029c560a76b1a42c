//! How long background work takes in a large cluster, and how many commands it adds to the log: the real planners and
//! the real `apply`, over simulated nodes in simulated time. Nothing here waits or measures: the costs of disks,
//! network and the leader's work are settings, so every run prints the same figures.
//!
//! ```text
//! cargo run -p metadata-core --example large_cluster                   100 nodes of 100 TB on 10 machines
//! cargo run -p metadata-core --example large_cluster -- nodes=20 disks=1 chunk_kib=64
//! ```

mod events;
mod growth;
mod inventory;
mod state;

use dfs_types::NodeId;
use dfs_types::limits::MAX_CHUNK_BYTES;

/// What the simulated cluster is like; each can be given as `name=value`.
struct Settings {
    nodes: u64,
    /// Nodes of one machine, which is their failure domain.
    disks: u64,
    /// On each node. Its disk has room for a quarter more.
    chunks: u64,
    chunk_kib: u64,
    /// 1: all nodes serve users all the time.
    busy: u64,
    /// Copies to and from one node at once.
    per_node: u64,
    /// The setting `repair_bytes_per_second`, in MiB.
    rate_mib: Option<u64>,
    /// What one stream of a copy gets of disks and network.
    stream_mib: u64,
    /// A copy of nothing: calls and fsync.
    latency_ms: u64,
    /// For a node to list one chunk of its inventory, and for the leader to look it up.
    list_us: u64,
    row_us: u64,
    /// From the proposal of a command to its result, and for one plan of repair.
    command_ms: u64,
    plan_ms: u64,
    /// Chunks of the failed nodes in the larger of two runs, from which the figures are extrapolated.
    sample: u64,
}

impl Settings {
    fn read() -> Result<Self, String> {
        let mut settings = Self {
            nodes: 100,
            disks: 10,
            chunks: 24_000_000,
            chunk_kib: 4096,
            busy: 1,
            per_node: 4,
            rate_mib: None,
            stream_mib: 100,
            latency_ms: 15,
            list_us: 2,
            row_us: 10,
            command_ms: 5,
            plan_ms: 5,
            sample: 10_240,
        };
        for argument in std::env::args().skip(1) {
            let (name, value) = argument.split_once('=').ok_or(format!("{argument}: not NAME=NUMBER"))?;
            let field = match name {
                "nodes" => &mut settings.nodes,
                "disks" => &mut settings.disks,
                "chunks" => &mut settings.chunks,
                "chunk_kib" => &mut settings.chunk_kib,
                "busy" => &mut settings.busy,
                "per_node" => &mut settings.per_node,
                "rate_mib" => settings.rate_mib.insert(0),
                "stream_mib" => &mut settings.stream_mib,
                "latency_ms" => &mut settings.latency_ms,
                "list_us" => &mut settings.list_us,
                "row_us" => &mut settings.row_us,
                "command_ms" => &mut settings.command_ms,
                "plan_ms" => &mut settings.plan_ms,
                "sample" => &mut settings.sample,
                _ => return Err(format!("there is no setting {name}")),
            };
            *field = value.parse().map_err(|error| format!("{argument}: {error}"))?;
        }
        let Self { disks, chunks, chunk_kib, per_node, stream_mib, .. } = settings;
        if [disks, chunks, chunk_kib, per_node, stream_mib].contains(&0) || settings.sample < 2 {
            return Err("only rate_mib, busy and times may be 0, and sample is at least 2".to_owned());
        }
        if !settings.nodes.is_multiple_of(disks) || settings.nodes / disks < 4 {
            return Err(format!("nodes must be a multiple of disks ({disks}), for at least 4 machines"));
        }
        if chunk_kib > MAX_CHUNK_BYTES >> 10 {
            return Err(format!("chunk_kib is at most {}", MAX_CHUNK_BYTES >> 10));
        }
        Ok(settings)
    }

    fn stored_bytes(&self) -> u64 {
        self.chunks * (self.chunk_kib << 10)
    }

    fn capacity(&self) -> u64 {
        self.stored_bytes() / 4 * 5
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let settings = Settings::read()?;
    println!(
        "{} nodes on {} machines, {} chunks of {} KiB on each, {:.1} PB on disk with 3 copies, {}",
        settings.nodes,
        settings.nodes / settings.disks,
        settings.chunks,
        settings.chunk_kib,
        settings.nodes as f64 * settings.stored_bytes() as f64 / 1e15,
        if settings.busy == 1 { "all serving users" } else { "idle" }
    );
    inventory::inventory(&settings);
    events::report(&settings)?;
    growth::report(&settings);
    Ok(())
}

fn name(number: u64) -> NodeId {
    NodeId::new(format!("n{number:04}")).expect("a valid name")
}

fn time(millis: u64) -> String {
    let seconds = millis / 1000;
    format!("{}h{:02}m{:02}s", seconds / 3600, seconds / 60 % 60, seconds % 60)
}
