//! What the nodes tell about a state that is older than their disks: whether the metadata went back in time, and whether an
//! open recovery has counted what they keep.

use dfs_proto::v1;
use dfs_types::{DfsError, ErrorCode, NodeId, Position};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::ReplicaManager;
use crate::node_registry::heartbeats::Verdict;
use crate::node_registry::nodes_ahead::LogMark;
use crate::workers::STRAY_SHARDS_WORKER;

/// Nodes that an error names.
const MAX_NAMED: usize = 16;

impl ReplicaManager {
    /// `confirmed` is the position of a linearizable view that was taken after the request came. So a leader that was merely
    /// replaced never gets here.
    pub(crate) fn compare_history(
        &self,
        node: &NodeId,
        request: &v1::RegisterNodeRequest,
        confirmed: Position,
    ) {
        let now = LogMark { term: self.log.term(), index: confirmed.log_index() };
        let seen = match request.founding_id.is_empty() {
            true => LogMark::default(),
            false => LogMark { term: request.seen_term, index: Position(request.seen_position).log_index() },
        };
        let is_known = self.ahead.contains(node);
        if self.ahead.registers(node, seen, now) && !is_known {
            tracing::warn!(%node, ?seen, ?now, "the node has heard of a later state of the metadata than this one");
        }
    }

    pub fn nodes_ahead(&self, nodes: &[query::NodeView]) -> Vec<String> {
        let is_ahead =
            |name: &String| NodeId::new(name.as_str()).is_ok_and(|node| self.ahead.contains(&node));
        nodes.iter().map(|node| node.row.node_id.clone()).filter(is_ahead).collect()
    }

    /// Some if the metadata went back in time: a log index that most nodes have heard of.
    pub fn reached_by_most_nodes(&self, kv: &dyn KvRead) -> Result<Option<u64>, DfsError> {
        let mut nodes = Vec::new();
        for found in query::nodes_in_cluster(kv)? {
            let at = self.node_at(found.row)?;
            let verdict = self.registry.verdict(&at.node, at.incarnation, self.liveness, self.now());
            nodes.push((at.node, verdict == Verdict::Down));
        }
        Ok(self.ahead.reached_by_most(&nodes))
    }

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
