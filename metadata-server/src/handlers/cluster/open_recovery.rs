//! An open recovery: how far the chunk servers are counted, and its end.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::node_registry::heartbeats::Verdict;
use crate::pipeline::session::Session;

/// Nodes that an error names.
const MAX_NAMED: usize = 16;

impl Session {
    pub(super) fn recovery_info(&self, open: &v1::RecoveryRow) -> v1::OpenRecovery {
        let (nodes_counted, unclaimed) = self.parts().nodes.unclaimed.sum();
        v1::OpenRecovery {
            position: open.position,
            from_position: open.from_position,
            from_backup: open.from_backup,
            unix_ms: open.unix_ms,
            kept_copies: unclaimed.copies,
            kept_bytes: unclaimed.bytes,
            nodes_counted,
        }
    }

    /// The states of nodes in the rows are as old as the recovered state, so their silence decides.
    pub(super) fn recovery_progress(&self, kv: &dyn KvRead) -> Result<v1::RecoveryProgress, DfsError> {
        let (parts, now) = (self.parts(), self.operations.now());
        let listening = !parts.registry.has_listened(parts.nodes.liveness, now);
        let mut progress = v1::RecoveryProgress { listening, ..Default::default() };
        for found in query::nodes_in_cluster(kv)? {
            let at = self.operations.node_at(found.row)?;
            if parts.nodes.unclaimed.is_counted(&at.node) {
                continue;
            }
            match parts.registry.verdict(&at.node, at.incarnation, parts.nodes.liveness, now) {
                Verdict::Down => progress.down.push(at.row.node_id),
                Verdict::Up | Verdict::Suspect => progress.counting.push(at.row.node_id),
            }
        }
        Ok(progress)
    }

    /// Only during a recovery are the copies that have moved or gone struck off without an operator, so it lasts until all
    /// nodes that run are counted.
    pub(crate) async fn end_recovery(
        &self,
        request: v1::EndRecoveryRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let view = self.view().await?;
        if query::open_recovery(&view)?.is_some_and(|open| open.position == request.position) {
            let v1::RecoveryProgress { listening, mut counting, .. } = self.recovery_progress(&view)?;
            if listening || !counting.is_empty() {
                counting.truncate(MAX_NAMED);
                let why = match counting.is_empty() {
                    true => "chunk servers may still register with the new leader".to_owned(),
                    false => format!("the chunks of {} are not counted yet", counting.join(", ")),
                };
                let message = format!("the recovery stays open, because {why}: retry later");
                return Err(DfsError::new(ErrorCode::Unavailable, message));
            }
        }
        drop(view);
        let kind = Kind::EndRecovery(v1::EndRecovery { position: request.position });
        let result = self.propose(&request.mutation, kind).await?;
        self.parts().nodes.unclaimed.forget();
        tracing::warn!(
            "an operator ended the recovery: from now on, chunks that no file refers to are deleted"
        );
        Ok(v1::CommitPosition { position: result.position })
    }
}
