//! Deleting a bucket, and listing, restoring and purging deleted ones.
//!
//! No bucket is looked up before a command is proposed, because a repeated call must get the stored answer although it is gone.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::limits::MAX_ERASE_POSTPONEMENT_MS;
use dfs_types::{BucketId, BucketName, DfsError};
use metadata_core::authz::{BucketChange, ScopeRequest};
use metadata_core::query;

use crate::pipeline::session::{Session, cluster_row};

/// From this feature level on, members erase the keys of deleted buckets from their logs and older files.
const ERASES_SINCE_LEVEL: u32 = 3;
/// Erasing may take so long once it is due.
const ERASING_TAKES_MS: u64 = 60_000;

impl Session {
    pub async fn delete_bucket(
        &self,
        request: v1::DeleteBucketRequest,
    ) -> Result<v1::DeleteBucketResponse, DfsError> {
        let name = BucketName::new(request.name.as_str())?;
        self.require_scope(ScopeRequest::ChangeBucket(name.as_str(), BucketChange::Delete))?;
        // S3 does not show the trash, so no request of it means to purge that.
        let purge_trash = request.purge_trash && !self.viewer()?.has_ticket();
        let command =
            v1::DropBucket { name: name.to_string(), purge_trash, unchanged_since: request.unchanged_since };
        let result = self.propose(&request.mutation, Kind::DropBucket(command)).await?;
        self.deletion_response(&result)
    }

    pub async fn list_deleted_buckets(
        &self,
        request: v1::ListDeletedBucketsRequest,
    ) -> Result<v1::ListDeletedBucketsResponse, DfsError> {
        let after =
            (!request.cursor.is_empty()).then(|| BucketId::from_slice(&request.cursor)).transpose()?;
        let view = self.view().await?;
        let position = view.position().0;
        let (buckets, next) =
            self.scan(move |session| query::deleted_buckets_page(&view, session.viewer()?, after)).await?;
        let next_cursor = next.map(|id| id.to_vec()).unwrap_or_default().into();
        Ok(v1::ListDeletedBucketsResponse { buckets, next_cursor, position })
    }

    pub async fn restore_bucket(&self, request: v1::RestoreBucketRequest) -> Result<v1::Bucket, DfsError> {
        let to = if request.to.is_empty() { &request.bucket } else { &request.to };
        let to = BucketName::new(to.as_str())?;
        let command =
            v1::RestoreBucket { bucket_id: request.bucket_id, name: request.bucket, to: to.to_string() };
        let result = self.propose(&request.mutation, Kind::RestoreBucket(command)).await?;
        self.bucket_after(&to, result.position)
    }

    pub async fn purge_bucket(
        &self,
        request: v1::PurgeBucketRequest,
    ) -> Result<v1::DeleteBucketResponse, DfsError> {
        let command = v1::PurgeBucket { bucket_id: request.bucket_id, name: request.bucket };
        let result = self.propose(&request.mutation, Kind::PurgeBucket(command)).await?;
        self.deletion_response(&result)
    }

    fn deletion_response(&self, result: &v1::CommandResult) -> Result<v1::DeleteBucketResponse, DfsError> {
        let erased = result.count == 0 && cluster_row(&self.local()?)?.feature_level >= ERASES_SINCE_LEVEL;
        let parts = self.parts();
        let postponed_ms = if parts.consensus.postpones_erasure() { MAX_ERASE_POSTPONEMENT_MS } else { 0 };
        let by = parts.clock.unix_millis() + parts.erase_delay_ms + postponed_ms + ERASING_TAKES_MS;
        Ok(v1::DeleteBucketResponse {
            position: result.position,
            erased_unix_ms: if erased { by } else { 0 },
            kept_versions: result.count,
        })
    }
}
