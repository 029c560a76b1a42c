//! Which background workers a cluster has, which of them an operator may pause, and those that run in this server.
//! docs/operations/workers.md says what each does. The calls are in `handlers/cluster/workers.rs`.

use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::query::REBALANCE_WORKER;
use server_kit::Workers;

pub(crate) const FOLDER_MOVES: &str = "folder-moves";

/// The workers of one kind of server.
pub struct WorkerSet {
    /// Their pause delays work, which is done after it.
    pub pausable: &'static [&'static str],
    /// Requests, or the safety of the data, depend on these.
    pub essential: &'static [&'static str],
}

pub const LEADER: WorkerSet = WorkerSet {
    pausable: &[
        "auto-drain",
        "convert",
        "domain-balance",
        "lifecycle",
        "name-index",
        "notifications",
        REBALANCE_WORKER,
        "recode",
        "repair",
        "state-scrub",
        "tickets",
        "trash",
        "trim",
        "versions",
    ],
    essential: &[
        "census",
        "changes",
        "faults",
        "feeds",
        "floor",
        FOLDER_MOVES,
        "gauges",
        "health",
        "inventory",
        "leases",
        "liveness",
        "lost-chunks",
        "master-key",
        "rebuild",
        "recheck",
        "release",
        "reservations",
        "results",
        "revocations",
        "signing-keys",
        "stray-shards",
        "tick",
        "uploads",
        "usage",
    ],
};
/// Of every metadata server, also of the leader.
pub const MEMBER: WorkerSet =
    WorkerSet { pausable: &[], essential: &["audit-sync", "history", "key-reload", "metrics"] };
pub const CHUNK_SERVER: WorkerSet =
    WorkerSet { pausable: &["compaction", "scrub"], essential: &["heartbeat", "metrics"] };

impl WorkerSet {
    pub fn has(&self, name: &str) -> bool {
        self.pausable.contains(&name) || self.essential.contains(&name)
    }
}

pub fn is_pausable(name: &str) -> bool {
    LEADER.pausable.contains(&name) || CHUNK_SERVER.pausable.contains(&name)
}

/// # Errors
/// `not_found`, with the names that there are.
pub fn must_exist(name: &str) -> Result<(), DfsError> {
    let sets = [LEADER, MEMBER, CHUNK_SERVER];
    if sets.iter().any(|set| set.has(name)) {
        return Ok(());
    }
    let mut essential = sets.map(|set| set.essential).concat();
    essential.sort_unstable();
    essential.dedup();
    let name = &name[..name.floor_char_boundary(64)];
    let message =
        format!("there is no worker {name:?}. {}. These cannot: {}", pausable_names(), essential.join(", "));
    Err(DfsError::new(ErrorCode::NotFound, message))
}

/// # Errors
/// As [`must_exist`], and `failed_precondition` for an essential worker.
pub fn must_be_pausable(name: &str) -> Result<(), DfsError> {
    must_exist(name)?;
    if is_pausable(name) {
        return Ok(());
    }
    let message = format!("{name} cannot be paused, because the cluster depends on it. {}", pausable_names());
    Err(DfsError::new(ErrorCode::FailedPrecondition, message))
}

fn pausable_names() -> String {
    format!("These can be paused: {}", [LEADER.pausable, CHUNK_SERVER.pausable].concat().join(", "))
}

/// The workers that run in this server.
pub struct LocalWorkers {
    pub member: Workers,
    /// While it leads.
    leader: Mutex<Option<Workers>>,
}

impl LocalWorkers {
    pub fn new(member: Workers) -> Self {
        Self { member, leader: Mutex::default() }
    }

    pub fn leader(&self) -> MutexGuard<'_, Option<Workers>> {
        self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn report(&self) -> v1::WorkerReport {
        let mut all = self.member.statuses();
        all.extend(self.leader().iter().flat_map(Workers::statuses));
        all.sort_by(|one, other| one.name.cmp(&other.name));
        let workers = all.into_iter().map(|status| v1::WorkerInfo {
            name: status.name,
            state: status.state.as_str().to_owned(),
            runs: status.runs,
            last_run_unix_ms: status.last_run_unix_ms,
            errors: status.errors,
            last_error: status.last_error,
            last_error_unix_ms: status.last_error_unix_ms,
            ..Default::default()
        });
        v1::WorkerReport { workers: workers.collect(), quick_build: dfs_types::build::IS_QUICK }
    }
}
