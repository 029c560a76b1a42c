//! Who else may do something in a bucket, in the words of S3: access lists, a policy, and what limits both. To share a whole
//! bucket, [`Client::share_bucket`] is simpler.

use dfs_proto::v1;
use dfs_proto::v1::AccessSetting;

use crate::options::FileRef;
use crate::{Client, Result};

impl Client {
    /// One of the settings of a bucket that say who else may use it.
    pub async fn bucket_access(&self, bucket: &str, setting: AccessSetting) -> Result<v1::BucketAccess> {
        let request = v1::GetBucketAccessRequest { name: bucket.to_owned(), setting: setting.into() };
        self.ask(request).await
    }

    /// Changes the setting that `wanted` names. What it does not have is deleted, except an access list: then the bucket
    /// gets the one for which a request to S3 asks with its headers.
    ///
    /// # Errors
    /// `invalid_argument` for a policy that cannot be expressed here, `access_lists_off`, `permission_denied`.
    pub async fn set_bucket_access(&self, wanted: v1::SetBucketAccessRequest) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetBucketAccessRequest { mutation: Some(mutation), ..wanted.clone() };
        self.change(build).await
    }

    /// Whose a file is, and its access list.
    pub async fn file_access(&self, file: impl Into<FileRef>) -> Result<v1::FileAccess> {
        let file = Some(file.into().selector()?);
        self.ask(v1::GetFileAccessRequest { file }).await
    }

    /// Changes the access list of a file. None: as in [`set_bucket_access`](Self::set_bucket_access).
    pub async fn set_file_access(
        &self,
        file: impl Into<FileRef>,
        list: Option<v1::AccessList>,
    ) -> Result<v1::CommitPosition> {
        let file = Some(file.into().selector()?);
        let build = |mutation| v1::SetFileAccessRequest {
            mutation: Some(mutation),
            file: file.clone(),
            list: list.clone(),
        };
        self.change(build).await
    }

    /// Whether ACL grants to everybody and to all users count in a bucket. An empty name sets the default of new buckets, which
    /// only administrators may. Feature level 13.
    pub async fn set_public_acls(&self, bucket: &str, allowed: bool) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::SetPublicAclsRequest {
            mutation: Some(mutation),
            bucket: bucket.to_owned(),
            allowed,
        };
        self.change(build).await
    }

    /// Whether callers without a credential may do nothing in the whole cluster, whatever the owners of buckets say. Only for
    /// administrators.
    pub async fn forbid_strangers(&self, forbidden: bool) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::ForbidStrangersRequest { mutation: Some(mutation), forbidden };
        self.change(build).await
    }
}
