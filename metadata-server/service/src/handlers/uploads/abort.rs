//! AbortUpload: ends an upload without a file, and passes the chunks that it has stored to garbage collection.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{DfsError, ErrorCode, RealmId, UploadId};
use metadata_core::apply::{RELEASE_0_13, require_level};
use metadata_core::rows::ChunkKey;
use replica_manager::NodeTable;

use super::pages::ReceiptCheck;
use crate::pipeline::session::Session;

/// So many stripes of 16+4 fit one command.
const MAX_UNPAGED: usize = 64;

impl Session {
    pub async fn abort_upload(
        &self,
        request: v1::AbortUploadRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let id = UploadId::from_slice(&request.upload_id)?;
        let ended = self.end_upload(id, &request).await;
        // Also after a refusal: a put may have failed because its bucket, its multipart upload or its caller's right is gone.
        self.discard(id, &request).await?;
        ended
    }

    async fn end_upload(
        &self,
        id: UploadId,
        request: &v1::AbortUploadRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        if !request.deferral.is_empty() {
            // Another leader may have appended its first page.
            self.view().await?;
        }
        let target = self.upload_target(id, &request.deferral).await?;
        if target.deferred.is_some() {
            self.parts().registry.upload_over(id);
            return Ok(v1::CommitPosition { position: target.view.position().0 });
        }
        self.require_not_denied(&target.view, &target.row, "s3:AbortMultipartUpload")?;
        let kind = Kind::EndUpload(v1::EndUpload {
            upload_ids: vec![id.to_vec().into()],
            expired: false,
            ..Default::default()
        });
        let result = self.propose(&request.mutation, kind).await?;
        self.parts().registry.upload_over(id);
        Ok(v1::CommitPosition { position: result.position })
    }

    /// The receipts are all the authority that this needs: they name the upload and the realm, and the command only lists copies
    /// that exist. Below feature level 13 the chunks stay orphans.
    async fn discard(&self, id: UploadId, request: &v1::AbortUploadRequest) -> Result<(), DfsError> {
        if request.unpaged.is_empty() {
            return Ok(());
        }
        if request.unpaged.len() > MAX_UNPAGED {
            let message = format!("an abort names at most {MAX_UNPAGED} chunks: repeat it for the others");
            return Err(DfsError::new(ErrorCode::LimitExceeded, message));
        }
        let (view, realm) = (self.local()?, RealmId::from_slice(&request.realm_id)?);
        if require_level(&view, RELEASE_0_13).is_err() {
            return Ok(());
        }
        let mut check =
            ReceiptCheck::new(&self.operations, NodeTable::load(self.replicas(), &view)?, id, realm);
        let mut chunks = Vec::new();
        for chunk in &request.unpaged {
            // Nodes give receipts for shards only with a grant that a plan has made for shards.
            check.code =
                chunk.stripe.as_ref().and_then(|stripe| Some(stripe.shape.as_ref()?.parse().ok()?.0));
            let (entry, locations) = check.locations(chunk)?;
            if !locations.stored.is_empty() || locations.stripe.is_some() {
                chunks.push(v1::DiscardedChunk {
                    chunk: Some(ChunkKey { realm, chunk: entry.chunk }.into()),
                    sealed_length: entry.sealed_length(),
                    locations: Some(locations),
                });
            }
        }
        if !chunks.is_empty() {
            self.propose_as_cluster(Kind::DiscardChunks(v1::DiscardChunks { chunks })).await?;
        }
        Ok(())
    }
}
