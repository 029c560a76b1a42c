//! An open recovery: how far the chunk servers are counted, and its end.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::DfsError;
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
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
