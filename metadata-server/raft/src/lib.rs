//! Consensus: the replicated log, its storage, its network and its membership. All openraft types
//! stay inside this crate; the metadata server sees [`Consensus`] and plain data.
//!
//! What it promises: a command answered with a result is on a majority of disks; a read begun after
//! that answer sees it; a member that lost what it acknowledged never votes again under its old id.
//!
//! - [`consensus`]: the one handle to all of it, with [`for_operators`], [`own_state`] and [`ending`]; [`api`] has the plain
//!   data
//! - [`start`]: opens the data directory and starts everything; [`background`]: what runs beside Raft
//! - [`proposer`] (many commands in one entry) and [`reader`] (reads that are up to date), with [`lease`]
//! - [`storage`]: the log, the state, and opening them after a crash
//! - [`kv`]: how the two RocksDB databases are set up; [`space`]: the reserve of free space on their disks
//! - [`format`](mod@format): the bytes of what is stored and sent
//! - [`network`]: calls to the other members, and theirs
//! - [`transfer`]: snapshots on their way to a member; [`retention`]: keeps the log for it
//! - [`reclaim`]: frees the space of what was deleted
//! - [`members`]: who the members are, who may lead, and who has lost something
//! - [`recovery`]: a new group out of an old state, and backups
//! - [`idle`]: since when only time has passed; [`cluster_time`]: the time between two ticks
//! - [`read_only`]: reads from a member that is alone and whose disk takes no writes
//! - [`lone_state`]: a state alone, for measurements
//!
//! `OVERVIEW.md` tells how they work together.

mod api;
mod background;
mod cluster_time;
mod consensus;
mod ending;
mod for_operators;
mod format;
mod handle;
mod idle;
pub mod kv;
mod lead;
mod lease;
mod lone_state;
mod members;
mod network;
mod own_state;
mod proposer;
mod read_index;
mod read_only;
mod reader;
mod reclaim;
mod recovery;
mod retention;
pub mod space;
mod start;
mod storage;
#[cfg(test)]
mod tests;
mod transfer;
mod types;

pub use api::{
    Formation, ForwardHandler, HELLO_TIMEOUT, KeyReporter, Leadership, Member, MemberStatus,
    RaftMetricsSnapshot, RaftSettings, SNAPSHOT_LOG_BYTES,
};
pub use consensus::Consensus;
pub use idle::ChangeWatch;
pub use kv::StateView;
pub use lone_state::LoneState;
pub use network::service::RaftService;
pub use network::state_files::{PARTS_IN_FLIGHT, next as next_part};
pub use own_state::Unreadable;
pub use recovery::backup::{ReceivedBackup, StateCopy};
pub use recovery::lost_majority::{Recovered, Survey, Surveyed};
pub use start::StartError;
pub use storage::files::replace as replace_file;
pub use storage::identity::DirectoryLock;
pub use storage::machine::{Machine, MetadataMachine};
pub use storage::open::{OpenError, check_directory};
pub use storage::state_store::{StateError, current_database};
pub use storage::stopped::state_of_stopped_member;
