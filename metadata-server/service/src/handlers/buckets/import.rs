//! OpenImport and FinishImport. Their rules are in `rules/imports.rs` of metadata-core. Only the client contacts the source.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketName, DfsError};
use metadata_core::apply::{RELEASE_0_9, RELEASE_0_13, require_level};
use metadata_core::authz::BucketChange;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn open_import(
        &self,
        request: v1::OpenImportRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        self.bucket_to_change(&name, &[BucketChange::Native]).await?;
        let open = v1::OpenImport {
            name: name.to_string(),
            source: request.import_source,
            take_over: request.take_over,
            reopen: request.reopen,
            drops_slashes: request.drops_slashes && require_level(&self.local()?, RELEASE_0_13).is_ok(),
        };
        let result = self.propose(&request.mutation, Kind::OpenImport(open)).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    pub(crate) async fn finish_import(
        &self,
        request: v1::FinishImportRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        self.bucket_to_change(&name, &[BucketChange::Native]).await?;
        let kind = Kind::FinishImport(v1::FinishImport { name: name.to_string() });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }

    /// The origin for a command. Refused below feature level 9, where older members would apply a write that newer ones refuse.
    pub(crate) fn permitted_origin(
        &self,
        origin: Option<v1::Origin>,
    ) -> Result<Option<v1::Origin>, DfsError> {
        if origin.is_some() {
            require_level(&self.local()?, RELEASE_0_9)?;
        }
        Ok(origin)
    }
}
