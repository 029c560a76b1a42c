//! Why erasure coding stands still: what the nodes lack (`metadata_core::coding_obstacles`), and what only the leader knows.

use std::sync::{Mutex, PoisonError};

use dfs_proto::v1;
use dfs_types::{DfsError, MonotonicMillis};
use metadata_core::coding_obstacles::{CodingNode, RecodeDemand, obstacle};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::{NodeAt, NodeTable, ReplicaManager};

/// Longer than the longest backoff of a chunk, so that a failure is shown for as long as it repeats.
const FAILURE_SHOWN_MS: u64 = 45_000;

/// The last error of a chunk whose conversion has failed several times.
#[derive(Default)]
pub(crate) struct RecodeFailure(Mutex<Option<(MonotonicMillis, String)>>);

impl RecodeFailure {
    pub fn note(&self, message: &str, now: MonotonicMillis) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((now, message.to_owned()));
    }

    fn recent(&self, now: MonotonicMillis) -> Option<String> {
        let (at, message) = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        (now < at + FAILURE_SHOWN_MS).then_some(message)
    }
}

impl ReplicaManager {
    pub fn coding_nodes(&self, kv: &dyn KvRead) -> Result<Vec<CodingNode>, DfsError> {
        let stays =
            |at: &&NodeAt| !matches!(at.row.state(), v1::NodeState::Draining | v1::NodeState::Removed);
        let node = |at: &NodeAt| {
            let life = self.registry.life(&at.node);
            let unavailable = match &life {
                _ if at.row.state() == v1::NodeState::Down => Some("down"),
                _ if at.alive && at.row.distrusted => Some("distrusted"),
                Some(life) if at.takes_chunks() => match life.disk_state {
                    _ if life.index_rebuilding => Some("starting"),
                    v1::DiskState::Full => None,
                    v1::DiskState::ReadOnly => Some("read-only"),
                    _ => (life.free == 0).then_some("not taking chunks"),
                },
                _ => Some("not responding"),
            };
            let (free, used) = life.map_or((0, 0), |life| (life.free, life.used));
            CodingNode { name: at.node.to_string(), domain: at.row.domain.clone(), unavailable, free, used }
        };
        Ok(NodeTable::load(self, kv)?.iter().filter(stays).map(node).collect())
    }

    /// What is in the way of this demand. `has_files_left`: stored files wait for their bucket's policy.
    pub fn coding_obstacles(
        &self,
        kv: &dyn KvRead,
        demand: &RecodeDemand,
        has_files_left: bool,
    ) -> Result<Vec<v1::CodingObstacle>, DfsError> {
        let mut found =
            if demand.is_empty() { Vec::new() } else { demand.obstacles(&self.coding_nodes(kv)?) };
        for (worker, is_needed) in [("convert", has_files_left), ("recode", demand.chunks > 0)] {
            if is_needed && query::paused_workers(kv)?.iter().any(|pause| pause.name == worker) {
                let remedy = format!("`dfsctl cluster workers resume {worker}`");
                found.push(obstacle("worker_paused", format!("the worker {worker} is paused"), remedy));
            }
        }
        if demand.chunks == 0 {
            return Ok(found);
        }
        if query::open_recovery(kv)?.is_some() {
            let remedy =
                "coding goes on after the recovery, and `dfsctl cluster check` says when that can end";
            found.push(obstacle("recovery_open", "no chunk is converted while a recovery is open", remedy));
        }
        if let Some(member) = self.log.status().member_out_of_space {
            let message = format!("the disk of metadata server {member} is down to its reserve");
            found.push(obstacle("member_disk_full", message, "free some space on it"));
        }
        if let Some(error) = self.recode_failure.recent(self.now()).filter(|_| found.is_empty()) {
            let remedy = "remove the cause; the leader tries again, and its log names the chunks";
            found.push(obstacle("conversion_fails", format!("conversions fail repeatedly: {error}"), remedy));
        }
        Ok(found)
    }
}
