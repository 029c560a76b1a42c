//! The static websites of buckets. Those who manage a bucket read and set its website, and gateways ask for it to serve visitors.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketName, DfsError};
use metadata_core::authz::{BucketChange, Target, require_not_denied};
use metadata_core::query;

use crate::pipeline::Operations;
use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn get_website(
        &self,
        request: v1::GetWebsiteRequest,
    ) -> Result<v1::BucketWebsite, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let view = self.view().await?;
        let bucket = query::managed_bucket(&view, self.viewer()?, name.as_str(), "s3:GetBucketWebsite")?;
        Ok(v1::BucketWebsite { website: query::website(&view, bucket.id()?)?, position: view.position().0 })
    }

    pub(crate) async fn set_website(
        &self,
        request: v1::SetWebsiteRequest,
    ) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let (bucket, view) = self.bucket_to_change(&name, &[BucketChange::Website]).await?;
        if request.website.is_none() {
            require_not_denied(&view, self.viewer()?, Target::of(&bucket), "s3:DeleteBucketWebsite")?;
        }
        drop(view);
        let kind = Kind::SetWebsite(v1::SetWebsite { name: name.to_string(), website: request.website });
        Ok(v1::CommitPosition { position: self.propose(&request.mutation, kind).await?.position })
    }
}

impl Operations {
    /// From this member's state, which may be behind. Each read of a file is authorized by itself.
    pub(crate) fn find_website(&self, bucket: &str) -> Result<v1::BucketWebsite, DfsError> {
        let view = self.parts.consensus.local_view()?;
        Ok(v1::BucketWebsite { website: query::served_website(&view, bucket)?, position: view.position().0 })
    }
}
