//! Whether an open recovery has counted what the nodes keep.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::ReplicaManager;
use crate::node_registry::heartbeats::Verdict;
use crate::workers::STRAY_SHARDS_WORKER;

/// Nodes that an error names.
const MAX_NAMED: usize = 16;

impl ReplicaManager {
    /// The states of nodes in the rows are as old as the recovered state, so their silence decides.
    pub fn recovery_progress(&self, kv: &dyn KvRead) -> Result<v1::RecoveryProgress, DfsError> {
        let now = self.now();
        let listening = !self.registry.has_listened(self.liveness, now);
        let mut progress = v1::RecoveryProgress { listening, ..Default::default() };
        for found in query::nodes_in_cluster(kv)? {
            let at = self.node_at(found.row)?;
            if self.unclaimed.is_counted(&at.node) {
                continue;
            }
            match self.registry.verdict(&at.node, at.incarnation, self.liveness, now) {
                Verdict::Down => progress.down.push(at.row.node_id),
                Verdict::Up | Verdict::Suspect => progress.counting.push(at.row.node_id),
            }
        }
        let is_paused = query::paused_workers(kv)?.iter().any(|pause| pause.name == STRAY_SHARDS_WORKER);
        if progress.counting.is_empty() && !is_paused {
            progress.counting.extend(self.strays.awaited_nodes().iter().map(NodeId::to_string));
        }
        Ok(progress)
    }

    /// Only during a recovery are the copies that have moved or gone struck off without an operator, so it lasts until all
    /// nodes that run are counted.
    pub fn may_end_recovery(&self, kv: &dyn KvRead) -> Result<(), DfsError> {
        let v1::RecoveryProgress { listening, mut counting, .. } = self.recovery_progress(kv)?;
        if listening || !counting.is_empty() {
            counting.truncate(MAX_NAMED);
            let why = match counting.is_empty() {
                true => "chunk servers may still register with the new leader".to_owned(),
                false => format!("the chunks of {} are not counted yet", counting.join(", ")),
            };
            let message = format!("the recovery stays open, because {why}: retry later");
            return Err(DfsError::new(ErrorCode::Unavailable, message));
        }
        Ok(())
    }
}
