//! What a restart, a lost disk and a lost machine cost. The loop stands in for the leader's workers `recheck` and
//! `repair`, around their real planners.
//!
//! The state of 10 PB does not fit into memory. So each event runs with two samples of the failed nodes' chunks, and
//! each figure is extrapolated along the line through both results. A figure that is equal in both stays as it is.

use std::collections::BTreeMap;

use dfs_proto::v1;
use dfs_proto::v1::NodeState;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use dfs_types::limits::{
    MAX_CHUNKS_PER_BACKGROUND_COMMAND, MAX_COPIES_UNDER_WAY, NODE_DOWN_MS, REPAIR_DELAY_MS, TICK_MS,
};
use metadata_core::query;
use metadata_core::recheck::{RecheckPlanner, RecheckStep, THROTTLE_MS};
use metadata_core::repair::{Avoid, Limits, LiveNode, RepairOrder, plan};
use metadata_core::rows::ChunkKey;
use metadata_core::traffic::{Traffic, repair_rate};

use crate::state::{SimulatedState, domain, incarnation, registration, stored_at};
use crate::{Settings, name, time};

/// As in the leader's workers: the pause between two plans of repair, and that of a worker without work.
const PLAN_PAUSE_MS: u64 = 20;
const IDLE_MS: u64 = 1_000;
/// How long a node that restarts is silent.
const RESTART_MS: u64 = 30_000;

struct NodeEvent {
    name: &'static str,
    /// The first so many nodes fall silent at time 0.
    nodes: u64,
    returns: bool,
}

#[derive(Default)]
struct EventCost {
    /// From the silence until no chunk lacks a copy and no recheck is open.
    millis: u64,
    /// Commands for the states of nodes, for the list of deficits, and for copies that were made. Ticks do not count.
    states: u64,
    deficits: u64,
    copies: u64,
    /// Chunks that the rechecks read during the repair delay, in their search for last copies.
    searched: u64,
}

pub fn report(settings: &Settings) -> Result<(), DfsError> {
    let rate = match repair_rate(settings.rate_mib.map(|mib| mib << 20), settings.capacity()) {
        0 => "without a limit".to_owned(),
        rate => format!("at up to {} MiB/s on each node", rate >> 20),
    };
    let (half, sample) = (settings.sample / 2, settings.sample);
    println!("\nnode events, repair {rate}");
    println!("  extrapolated from runs with {half} and {sample} chunks on the failed nodes");
    let row = |cells: [String; 6]| {
        let [event, time, search, states, deficits, copies] = cells;
        println!("  {event:<15}{time:>12}{search:>24}{states:>23}{deficits:>10}{copies:>9}");
    };
    row(["event", "time", "search for last copies", "commands: node states", "deficits", "copies"]
        .map(String::from));
    for event in [
        NodeEvent { name: "restart (30 s)", nodes: 1, returns: true },
        NodeEvent { name: "lost disk", nodes: 1, returns: false },
        NodeEvent { name: "lost machine", nodes: settings.disks, returns: false },
    ] {
        let (small, large) = (simulate(settings, &event, half)?, simulate(settings, &event, sample)?);
        let beyond = ((event.nodes * settings.chunks) as f64 - sample as f64) / (sample - half) as f64;
        let full = |of: fn(&EventCost) -> u64| {
            (of(&large) as f64 + (of(&large) as f64 - of(&small) as f64) * beyond).round() as u64
        };
        let mut search_ms = full(|cost| cost.searched) * settings.row_us / 1000;
        if event.returns {
            // The return ends the search, which only a sample is small enough to finish before.
            search_ms = search_ms.min(RESTART_MS - NODE_DOWN_MS);
        }
        row([
            event.name.to_owned(),
            time(full(|cost| cost.millis)),
            time(search_ms),
            full(|cost| cost.states).to_string(),
            full(|cost| cost.deficits).to_string(),
            full(|cost| cost.copies).to_string(),
        ]);
    }
    Ok(())
}

fn simulate(settings: &Settings, event: &NodeEvent, chunks: u64) -> Result<EventCost, DfsError> {
    let mut leader = SimulatedLeader {
        settings,
        state: SimulatedState::new(settings, event.nodes, chunks)?,
        down: event.nodes,
        planner: RecheckPlanner::new(REPAIR_DELAY_MS),
        traffic: Traffic::new(settings.rate_mib.map(|mib| mib << 20)),
        under_way: BTreeMap::new(),
        cost: EventCost::default(),
    };
    for number in 0..event.nodes {
        for state in [NodeState::Suspect, NodeState::Down] {
            let node_id = name(number).to_string();
            let incarnation = incarnation(&node_id);
            leader.state.apply(Kind::SetNodeState(v1::SetNodeState {
                node_id,
                incarnation,
                state: state.into(),
            }))?;
            leader.cost.states += 1;
        }
    }
    let (mut next_tick, mut next_recheck, mut next_repair) =
        (NODE_DOWN_MS + TICK_MS, NODE_DOWN_MS, NODE_DOWN_MS);
    loop {
        let now = next_tick.min(next_recheck).min(next_repair);
        if event.returns && leader.down > 0 && now >= RESTART_MS {
            for number in 0..std::mem::take(&mut leader.down) {
                leader.state.apply(registration(settings, number))?;
                leader.cost.states += 1;
            }
            next_recheck = now;
        }
        if now == next_tick {
            leader.state.apply(Kind::Tick(v1::Tick { millis: TICK_MS, ..Default::default() }))?;
            next_tick += TICK_MS;
        } else if now == next_recheck {
            next_recheck += leader.recheck(now)?;
        } else {
            next_repair += leader.repair(now)?;
        }
        if query::counters(&leader.state)?.deficits == 0 && query::nodes_to_recheck(&leader.state)?.is_empty()
        {
            return Ok(EventCost { millis: now, ..leader.cost });
        }
    }
}

struct SimulatedLeader<'s> {
    settings: &'s Settings,
    state: SimulatedState,
    /// The first so many nodes are down.
    down: u64,
    planner: RecheckPlanner,
    traffic: Traffic,
    /// Copies, each with the time at which it ends.
    under_way: BTreeMap<ChunkKey, (u64, RepairOrder)>,
    cost: EventCost,
}

impl SimulatedLeader<'_> {
    /// One step of the worker. Returns the time until its next one.
    fn recheck(&mut self, now: u64) -> Result<u64, DfsError> {
        self.state.chunk_reads.set(0);
        let step = self.planner.step(&self.state, now)?;
        let reads = self.state.chunk_reads.get();
        if now < NODE_DOWN_MS + REPAIR_DELAY_MS {
            self.cost.searched += reads;
        }
        let pause = match step {
            RecheckStep::Propose(kind) => {
                self.planner.applied(self.state.apply(*kind)?);
                self.cost.deficits += 1;
                self.settings.command_ms
            }
            RecheckStep::Scanned => 0,
            RecheckStep::Throttled => THROTTLE_MS,
            RecheckStep::Idle => IDLE_MS,
        };
        Ok(pause + reads * self.settings.row_us / 1000)
    }

    /// One step of the worker: commits the copies that have ended, and orders more. Returns the time until its next one.
    fn repair(&mut self, now: u64) -> Result<u64, DfsError> {
        let settings = self.settings;
        let committed = self.commit_copies(now)?;
        let round = (settings.nodes as usize * 8).clamp(64, 1024);
        let mut due = query::deficits_page(&self.state, None, 2 * round)?;
        if due.is_empty() {
            return Ok(IDLE_MS);
        }
        due.retain(|deficit| !self.under_way.contains_key(&deficit.chunk.key));
        let live: Vec<LiveNode> = (0..settings.nodes).map(|number| self.live_node(number, now)).collect();
        self.traffic.set_capacities(&live);
        let per_node = settings.per_node as usize;
        let orders = MAX_COPIES_UNDER_WAY - self.under_way.len();
        let limits = Limits { orders, per_target: per_node, per_source: per_node };
        for order in plan(&due, &live, &Avoid::default(), limits).orders {
            self.traffic.begin(order.sources.first(), Some(&order.target), order.sealed_length, now);
            let length = settings.latency_ms + order.sealed_length * 1000 / (settings.stream_mib << 20);
            self.under_way.insert(order.chunk, (now + length, order));
        }
        Ok(PLAN_PAUSE_MS + settings.plan_ms + if committed { settings.command_ms } else { 0 })
    }

    fn commit_copies(&mut self, now: u64) -> Result<bool, DfsError> {
        let epoch = query::applied(&self.state)?.0;
        let ended = self.under_way.extract_if(.., |_, (end, _)| *end <= now);
        let mut changes = Vec::new();
        for (chunk, (_, order)) in ended.take(MAX_CHUNKS_PER_BACKGROUND_COMMAND) {
            self.traffic.end(order.sources.first(), Some(&order.target));
            let stored = Some(stored_at(order.target.as_str(), epoch));
            changes.push(v1::LocationChange { chunk: Some(chunk.into()), stored });
        }
        if changes.is_empty() {
            return Ok(false);
        }
        self.state.apply(Kind::AddLocations(v1::AddLocations { changes }))?;
        self.cost.copies += 1;
        Ok(true)
    }

    fn live_node(&self, number: u64, now: u64) -> LiveNode {
        let (settings, node) = (self.settings, name(number));
        let (reads, writes) = self.traffic.under_way(&node);
        let may = number >= self.down && self.traffic.has_rate_left(&node, now);
        LiveNode {
            node,
            domain: domain(settings, number),
            zone: String::new(),
            readable: may,
            writable: may,
            free: (settings.capacity() - settings.stored_bytes()).max(1 << 40),
            capacity: settings.capacity(),
            used: 0,
            busy: settings.busy == 1,
            reads,
            writes,
            device: 0,
        }
    }
}
