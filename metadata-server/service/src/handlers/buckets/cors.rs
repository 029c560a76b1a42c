//! CORS rules of buckets. Those who manage a bucket read and set them, and gateways ask for them to answer browsers.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketName, DfsError, ErrorCode};
use metadata_core::authz::{BucketChange, Target, require_not_denied};
use metadata_core::query;
use s3_protocol::cors_rules::check_patterns;

use crate::pipeline::Operations;
use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn get_cors(&self, request: v1::GetCorsRequest) -> Result<v1::CorsRules, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let view = self.view().await?;
        let bucket = query::managed_bucket(&view, self.viewer()?, name.as_str(), "s3:GetBucketCORS")?;
        let rules = query::cors(&view, bucket.id()?)?;
        Ok(v1::CorsRules { rules, position: view.position().0 })
    }

    pub(crate) async fn set_cors(&self, request: v1::SetCorsRequest) -> Result<v1::CommitPosition, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let (bucket, view) = self.bucket_to_change(&name, &[BucketChange::Cors]).await?;
        if request.rules.is_empty() {
            require_not_denied(&view, self.viewer()?, Target::of(&bucket), "s3:DeleteBucketCors")?;
        }
        // Tools write all rules back when they change one.
        let stored = query::cors_by_name(&view, name.as_str())?;
        for rule in request.rules.iter().filter(|rule| !stored.contains(rule)) {
            check_patterns(rule).map_err(|why| DfsError::new(ErrorCode::InvalidArgument, why))?;
        }
        drop(view);
        let kind = Kind::SetCors(v1::SetCors { name: name.to_string(), rules: request.rules });
        let result = self.propose(&request.mutation, kind).await?;
        Ok(v1::CommitPosition { position: result.position })
    }
}

impl Operations {
    /// What this member knows of the rules. Gateways ask often, and remember an answer only for a moment.
    pub(crate) fn find_cors(&self, bucket: &str) -> Result<v1::CorsRules, DfsError> {
        let view = self.parts.consensus.local_view()?;
        Ok(v1::CorsRules { rules: query::cors_by_name(&view, bucket)?, position: view.position().0 })
    }
}
