//! Keeps chunks on the nodes: notices which nodes are gone, repairs, converts and moves replicas and shards, compares
//! inventories, and collects garbage. It runs on the leader, and reaches the world only through a [`Seam`]. OVERVIEW.md
//! explains it.
//!
//! - `seam`, `node_control`: what it needs. `settings`, `manager`: how it is made.
//! - `registration`, `heartbeat`: what nodes tell it. [`node_registry`]: what it remembers of that.
//! - `node_table`, `node_rows`, `grants`, `shard_receipts`, `probe`, `challenge`, `listed_copies`, `deduplication`: how it
//!   addresses nodes, and checks what they say. Puts and reads use these too.
//! - `workers`: the background work of one leadership.
//! - `status`, `fault_tolerance`, `coding_obstacles`, `rebalancing`, `recovery`, `removal`, `repair_events`: what it tells operators.

pub mod node_registry;

mod challenge;
mod coding_obstacles;
mod deduplication;
mod fault_tolerance;
mod grants;
mod heartbeat;
mod histories;
mod listed_copies;
mod manager;
mod node_control;
mod node_rows;
mod node_table;
mod probe;
mod rebalancing;
mod recovery;
mod registration;
mod removal;
mod repair_events;
mod seam;
mod settings;
mod shard_receipts;
mod silence;
mod status;
mod telemetry;
mod workers;

pub use challenge::ChunkEnd;
pub use grants::{GrantFor, VerifiedReceipt};
pub use listed_copies::Unconfirmed;
pub use manager::ReplicaManager;
pub use node_control::{NodeControl, NodeTarget, RangeResponse};
pub use node_registry::heartbeats::LivenessTimes;
pub use node_table::{NodeAt, NodeTable};
pub use rebalancing::RebalanceRun;
pub use removal::LossRisk;
pub use repair_events::RepairEvent;
pub use seam::{GroupStatus, MetadataLog, NodeSecrets, ScanMode, Seam, StateCheck, View};
pub use settings::{AUTO_DRAIN_MS, CHALLENGE_INTERVAL_MS, Settings, Timing};
pub use shard_receipts::ReceiptScope;
pub use telemetry::nodes_shown;
