//! An open recovery: how far the chunk servers are counted, and its end.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
    pub(super) fn recovery_info(&self, open: &v1::RecoveryRow) -> v1::OpenRecovery {
        let (nodes_counted, unclaimed) = self.replicas().unclaimed.sum();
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

    pub(crate) async fn end_recovery(
        &self,
        request: v1::EndRecoveryRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let view = self.view().await?;
        if query::open_recovery(&view)?.is_some_and(|open| open.position == request.position) {
            self.replicas().may_end_recovery(&view)?;
        }
        drop(view);
        let kind = Kind::EndRecovery(v1::EndRecovery { position: request.position });
        let result = self.propose(&request.mutation, kind).await?;
        self.replicas().unclaimed.forget();
        tracing::warn!(
            "an operator ended the recovery: from now on, chunks that no file refers to are deleted"
        );
        Ok(v1::CommitPosition { position: result.position })
    }
}
