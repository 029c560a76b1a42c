//! Quotas of buckets and users. What they have is shown with the bucket or the user.

use dfs_proto::v1;
use dfs_proto::v1::command::Kind;
use dfs_types::{BucketName, DfsError, ErrorCode, PrincipalId};
use metadata_core::authz::BucketChange;
use metadata_core::kv::KvRead;
use metadata_core::query;

use crate::handlers::users::principals::named;
use crate::pipeline::session::Session;

/// What all buckets of a user have together. A group has none.
pub(crate) fn usage_of(kv: &dyn KvRead, row: &v1::PrincipalRow) -> Result<Option<v1::Usage>, DfsError> {
    if row.group { Ok(None) } else { query::owner_usage(kv, PrincipalId::from_slice(&row.principal_id)?) }
}

impl Session {
    pub(crate) async fn set_quota(
        &self,
        request: v1::SetQuotaRequest,
    ) -> Result<v1::SetQuotaResponse, DfsError> {
        let mut command = v1::SetQuota { limits: request.limits, clear: request.clear, ..Default::default() };
        let mut of_bucket = None;
        match (request.bucket.as_str(), request.user.as_str()) {
            ("", "") => {
                let message = "a quota is for a bucket or for a user: name one of them";
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            }
            (bucket, "") => {
                let (row, _) =
                    self.bucket_to_change(&BucketName::new(bucket)?, &[BucketChange::Native]).await?;
                (command.bucket_id, of_bucket) = (row.bucket_id.clone(), Some(row.id()?));
            }
            ("", user) => {
                command.principal_id = self.look_to_write(|view| named(view, user)).await?.0.principal_id;
            }
            _ => {
                let message = "a quota is for a bucket or for a user, not for both at once";
                return Err(DfsError::new(ErrorCode::InvalidArgument, message));
            }
        }
        let result = self.propose(&request.mutation, Kind::SetQuota(command.clone())).await?;
        let view = self.local()?;
        let usage = match of_bucket {
            Some(bucket) => query::bucket_usage(&view, bucket)?,
            None => query::owner_usage(&view, PrincipalId::from_slice(&command.principal_id)?)?,
        };
        Ok(v1::SetQuotaResponse { usage, position: result.position })
    }
}
