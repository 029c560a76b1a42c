//! GetLifecycle and SetLifecycle: by which rules a bucket deletes things by itself. `leader/lifecycle.rs` carries them out.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketId, BucketName, DfsError, FileId};
use metadata_core::authz::BucketChange;
use metadata_core::kv::KvRead;
use metadata_core::query::{self, FileView};

use crate::pipeline::session::Session;

impl Session {
    /// When a rule will delete this version. Only S3 shows that, so other callers do not pay for the look-up.
    pub(crate) fn expiration(
        &self,
        kv: &dyn KvRead,
        found: &FileView,
    ) -> Result<Option<v1::Expiration>, DfsError> {
        match &found.row {
            Some(row) if found.current && self.viewer()?.has_ticket() => {
                query::expiration(kv, self.parts(), &found.bucket, &found.file.key, row)
            }
            _ => Ok(None),
        }
    }

    /// The same for the version that a command has just made. It is committed, so a failed look-up is no error.
    pub(crate) fn new_expiration(
        &self,
        bucket: &[u8],
        key: &str,
        file: &[u8],
        version: u64,
    ) -> Option<v1::Expiration> {
        self.viewer().ok().filter(|viewer| viewer.has_ticket())?;
        let (view, bucket) = (self.local().ok()?, BucketId::from_slice(bucket).ok()?);
        if !query::system::has_lifecycle(&view, bucket).ok()? {
            return None;
        }
        let row = query::system::version(&view, FileId::from_slice(file).ok()?, version).ok()??;
        let bucket = query::system::bucket_by_id(&view, bucket).ok()??;
        query::expiration(&view, self.parts(), &bucket, key, &row).ok()?
    }

    pub(crate) async fn get_lifecycle(
        &self,
        request: v1::GetLifecycleRequest,
    ) -> Result<v1::Lifecycle, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let view = self.view().await?;
        let bucket =
            query::managed_bucket(&view, self.viewer()?, name.as_str(), "s3:GetLifecycleConfiguration")?;
        let row = query::lifecycle(&view, bucket.id()?)?;
        let rules = row.map_or_else(Vec::new, |row| row.rules);
        Ok(v1::Lifecycle { rules, position: view.position().0 })
    }

    pub(crate) async fn set_lifecycle(
        &self,
        request: v1::SetLifecycleRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        self.bucket_to_change(&name, &[BucketChange::Lifecycle]).await?;
        let kind = Kind::SetLifecycle(v1::SetLifecycle { name: name.to_string(), rules: request.rules });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }
}
