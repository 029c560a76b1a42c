//! The end of a recovery: an operator gives up what chunk servers keep for a history that the cluster has lost.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode};
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn end_recovery(
        &self,
        request: v1::EndRecoveryRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let view = self.view().await?;
        let (open, position) = (query::open_recovery(&view)?, view.position().0);
        let ends_open = open.as_ref().is_some_and(|open| open.position == request.position);
        if ends_open && !request.open_first {
            self.replicas().may_end_recovery(&view)?;
        }
        drop(view);
        self.must_have_no_newer_member().await?;
        if request.open_first {
            self.replicas().ahead.believe_any();
            return Ok(v1::CommitPosition { position });
        }
        let is_told = |node: &v1::NodeAhead| {
            request.told.as_ref().is_none_or(|told| told.node_ids.contains(&node.node_id))
        };
        if open.is_none() && request.position == 0 && request.told.is_some() {
            // These nodes have missed the end of a recovery. For the others one must open first.
            self.parts().consensus.ensure_no_rollback()?;
            self.give_up_histories(|node| is_told(node) && !node.went_back).await?;
            tracing::warn!(nodes = ?request.told, "an operator gave up the chunks that these nodes kept");
            return Ok(v1::CommitPosition { position });
        }
        let kind = Kind::EndRecovery(v1::EndRecovery { position: request.position });
        let result = self.propose(&request.mutation, kind).await?;
        if ends_open {
            self.give_up_histories(is_told).await?;
            tracing::warn!(
                "an operator ended the recovery: from now on, chunks that no file refers to are deleted"
            );
        }
        Ok(v1::CommitPosition { position: result.position })
    }

    async fn give_up_histories(&self, is_told: impl Fn(&v1::NodeAhead) -> bool) -> Result<(), DfsError> {
        let members = self.replicas().unknown_members().into_keys().collect();
        self.replicas().give_up_histories(&self.local()?, is_told)?;
        self.parts().consensus.give_up_unknown(members).await;
        Ok(())
    }

    /// A member that joined after the older state is in no list here, but the chunk servers know it.
    async fn must_have_no_newer_member(&self) -> Result<(), DfsError> {
        let newer = self.parts().consensus.have_newer_metadata(&self.replicas().unknown_members()).await;
        if newer.is_empty() {
            return Ok(());
        }
        let why = format!(
            "the chunk servers keep their chunks, because newer metadata runs on {}",
            newer.join(", ")
        );
        let (remedy, steps) = cluster_health::rollback::way_to_newer(&newer);
        Err(DfsError::new(ErrorCode::FailedPrecondition, why)
            .with_reason("member_ahead")
            .with_remedy(format!(": {remedy}"), steps))
    }
}
