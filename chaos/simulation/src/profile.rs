//! What a seed decides before its run begins. Each kind of fault is on in half of the seeds (swarm testing), because with all
//! of them at once the frequent ones would hide the others.

use dfs_proto::v1;
use dfs_types::limits::{NODE_DOWN_MS, NODE_HEARTBEAT_MS, NODE_SUSPECT_MS};
use metadata_core::policy;
use model_check::CLUSTER;
use replica_manager::{LivenessTimes, Settings, Timing};

use crate::catalog::code;
use crate::node::Trouble;
use crate::random::Random;

/// A cluster begins with at least so many nodes: one more than the widest stripe has shards.
pub const LEAST_NODES: usize = 5;
pub const FLOOR_LAG_MS: u64 = 30_000;

/// Something that happens to the cluster. Not all of it is a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// It passes by itself.
    Node(Trouble),
    Rot,
    /// The server comes back with an empty one.
    LostDisk,
    LostMachine,
    RolledBackDisk,
    Join,
    Drain,
    /// It is undone after a backup.
    WrongDrain,
    Maintenance,
    Rebalance,
    PolicyChange,
    NewLeader,
    Restore,
}

const FAULTS: [Fault; 20] = [
    Fault::Node(Trouble::Down),
    Fault::Node(Trouble::CutFromLeader),
    Fault::Node(Trouble::CutFromPeers),
    Fault::Node(Trouble::Slow),
    Fault::Node(Trouble::BlackHole),
    Fault::Node(Trouble::Full),
    Fault::Node(Trouble::ReadOnly),
    Fault::Node(Trouble::Hung),
    Fault::Rot,
    Fault::LostDisk,
    Fault::LostMachine,
    Fault::RolledBackDisk,
    Fault::Join,
    Fault::Drain,
    Fault::WrongDrain,
    Fault::Maintenance,
    Fault::Rebalance,
    Fault::PolicyChange,
    Fault::NewLeader,
    Fault::Restore,
];

#[derive(Clone, Debug)]
pub struct Profile {
    pub nodes: usize,
    pub domains: usize,
    /// 0: nodes name none.
    pub zones: usize,
    /// Failures that every policy of this run survives.
    pub tolerated: usize,
    pub faults: Vec<Fault>,
    /// How many of a hundred messages between leader and nodes are lost or late.
    pub bad_messages: u64,
    /// The same for proposals.
    pub bad_proposals: u64,
    pub storm_ms: u64,
    /// Between two looks of the operator while there are faults.
    pub operator_ms: u64,
    pub scrub_ms: u64,
    pub ends_with_gray_failure: bool,
    pub repair_per_node: usize,
    challenges: bool,
    pub max_page_rows: usize,
}

impl Profile {
    pub fn draw(random: &mut Random) -> Self {
        let nodes = LEAST_NODES + random.index(3);
        Self {
            nodes,
            domains: 3 + random.index(nodes - 2),
            tolerated: if random.percent(35) { 2 } else { 1 },
            faults: FAULTS.into_iter().filter(|_| random.percent(50)).collect(),
            bad_messages: if random.percent(50) { random.within(1..=5) } else { 0 },
            bad_proposals: if random.percent(50) { random.within(2..=15) } else { 0 },
            storm_ms: random.within(60_000..=180_000),
            operator_ms: random.within(3_000..=60_000),
            scrub_ms: random.within(20_000..=70_000),
            ends_with_gray_failure: random.percent(25),
            repair_per_node: 1 + random.index(4),
            challenges: random.percent(50),
            zones: if random.percent(40) { 2 + random.index(2) } else { 0 },
            max_page_rows: if random.percent(50) { 2 + random.index(7) } else { usize::MAX },
        }
    }

    /// The policies that buckets may have.
    pub fn policies(&self) -> Vec<v1::Policy> {
        let replicas = [2, 3].map(|target| v1::Policy { target, ..Default::default() });
        let codes = [(2, 1), (2, 2), (3, 1)].map(|numbers| v1::Policy::coded(code(numbers)));
        let all = replicas.into_iter().chain(codes).map(complete);
        all.filter(|policy| policy.target as usize > self.tolerated).collect()
    }

    /// Liveness has its defaults. Periods of hours and days are seconds here, so that a run meets each of them often.
    pub fn settings(&self) -> Settings {
        let timing = Timing {
            background_ms: 1_000,
            repair_delay_ms: 10_000,
            rebalance_delay_ms: 15_000,
            trash_period_ms: 10_000,
            auto_drain_ms: 30_000,
            floor_lag_ms: FLOOR_LAG_MS,
            upload_expiry_ms: FLOOR_LAG_MS + 15_000,
            repair_parallel: 64,
            repair_per_node: self.repair_per_node,
            repair_bytes_per_second: None,
            inventory_interval_ms: 12_000,
            challenge_interval_ms: if self.challenges { 60_000 } else { 0 },
            max_page_rows: self.max_page_rows,
        };
        let liveness = LivenessTimes { suspect_ms: NODE_SUSPECT_MS, down_ms: NODE_DOWN_MS };
        Settings { cluster: CLUSTER, timing, liveness, heartbeat_ms: NODE_HEARTBEAT_MS }
    }
}

pub fn complete(asked: v1::Policy) -> v1::Policy {
    policy::complete(Some(&asked), &policy::DEFAULT).expect("a valid policy")
}
