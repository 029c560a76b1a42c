//! Calls about IAM policies, managed users, and S3 keys with a policy. All need feature level 12: otherwise they fail with the
//! reason `feature_level_too_low`, or with `unimplemented`.

use dfs_proto::v1;

use crate::options::ApiKeyOptions;
use crate::{Client, Result};

/// Which buckets of a policy's owner its Allows reach.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PolicyReach {
    /// As before. A new policy reaches all of them.
    #[default]
    Unchanged,
    AllBuckets,
    /// These, and those that are created after the policy is attached.
    Only(Vec<String>),
}

/// For [`Client::put_iam_policy`].
#[derive(Clone, Debug, Default)]
pub struct IamPolicyOptions {
    /// The user whose buckets the Allows reach. Empty: as before, and a new policy belongs to the caller.
    pub owner: String,
    pub reach: PolicyReach,
}

impl Client {
    /// Creates a policy or replaces its document. For administrators.
    ///
    /// # Errors
    /// `invalid_argument` with the reason `malformed_policy` if a statement cannot be enforced.
    pub async fn put_iam_policy(
        &self,
        name: &str,
        document: &str,
        options: &IamPolicyOptions,
    ) -> Result<v1::IamPolicyInfo> {
        let build = |mutation| v1::PutIamPolicyRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            document: document.to_owned(),
            owner: options.owner.clone(),
            only: match &options.reach {
                PolicyReach::Only(buckets) => Some(v1::BucketNames { buckets: buckets.clone() }),
                PolicyReach::Unchanged | PolicyReach::AllBuckets => None,
            },
            all_buckets: options.reach == PolicyReach::AllBuckets,
        };
        self.change(build).await
    }

    /// A policy with its document and its attachments. Errors: `not_found`.
    pub async fn iam_policy(&self, name: &str) -> Result<v1::IamPolicyInfo> {
        self.ask(v1::GetIamPolicyRequest { name: name.to_owned() }).await
    }

    /// All policies by name, without their documents.
    pub async fn iam_policies(&self) -> Result<Vec<v1::IamPolicyInfo>> {
        let (mut all, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.ask(v1::ListIamPoliciesRequest { cursor }).await?;
            all.extend(page.iam_policies);
            if page.next_cursor.is_empty() {
                return Ok(all);
            }
            cursor = page.next_cursor;
        }
    }

    /// Errors: `not_found`; `failed_precondition` with the reason `policy_attached`.
    pub async fn delete_iam_policy(&self, name: &str) -> Result<v1::CommitPosition> {
        let build = |mutation| v1::DeleteIamPolicyRequest { mutation: Some(mutation), name: name.to_owned() };
        self.change(build).await
    }

    /// Attaches a policy to a user or a group, or detaches it. Repeating either changes nothing.
    pub async fn attach_iam_policy(
        &self,
        name: &str,
        with: &str,
        attached: bool,
    ) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::AttachIamPolicyRequest {
            mutation: Some(mutation),
            name: name.to_owned(),
            with: with.to_owned(),
            attached,
        };
        self.change(build).await
    }

    /// A managed user owns no bucket, and creates one only where a policy allows it. `aws_username` is what `${aws:username}`
    /// stands for in policies: None leaves it, and an empty one means the user's name.
    ///
    /// # Errors
    /// `failed_precondition` for an administrator, and for a user who owns a bucket.
    pub async fn set_managed_user(
        &self,
        user: &str,
        managed: bool,
        aws_username: Option<&str>,
    ) -> Result<v1::PrincipalInfo> {
        let build = |mutation| v1::SetManagedUserRequest {
            mutation: Some(mutation),
            user: user.to_owned(),
            managed,
            aws_username: aws_username.map(str::to_owned),
        };
        self.change(build).await
    }

    /// Replaces the role, groups and policies of a user in one command, or the policies of a group. What is absent in `wanted`
    /// stays. For administrators, from feature level 13 on.
    pub async fn set_rights(&self, wanted: v1::SetRightsRequest) -> Result<v1::PrincipalInfo> {
        self.change(|mutation| v1::SetRightsRequest { mutation: Some(mutation), ..wanted.clone() }).await
    }

    /// Makes an S3 key that may do only what both its user and this policy allow. `pair` is an access key and a secret that
    /// another server has issued.
    ///
    /// # Errors
    /// `invalid_argument` if `options` names buckets or actions: the policy takes their place.
    pub async fn create_s3_key_with_policy(
        &self,
        options: &ApiKeyOptions,
        document: &str,
        pair: Option<(&str, &str)>,
        current: &str,
    ) -> Result<v1::S3KeyInfo> {
        if !options.buckets.is_empty() || options.actions != 0 {
            let message =
                "an S3 key with a policy has no list of buckets or actions: name them in the policy";
            return Err(crate::DfsError::new(crate::ErrorCode::InvalidArgument, message));
        }
        let (access_key, secret_key) = pair.unwrap_or_default();
        let build = |mutation| v1::CreateS3KeyWithPolicyRequest {
            mutation: Some(mutation),
            user: options.user.clone(),
            label: options.label.clone(),
            lifetime_ms: options.lifetime_ms,
            current: current.to_owned(),
            imported_access_key: access_key.to_owned(),
            imported_secret_key: secret_key.to_owned(),
            document: document.to_owned(),
        };
        self.change(build).await
    }

    /// Replaces the secret, the expiry and the policy of an imported S3 key of this user. A `lifetime_ms` of 0 and an empty
    /// `document` mean that it has none. For administrators.
    ///
    /// # Errors
    /// `not_found` if the user has no such key, or it was revoked or has expired.
    pub async fn replace_s3_key(
        &self,
        user: &str,
        (access_key, secret_key): (&str, &str),
        lifetime_ms: u64,
        document: &str,
    ) -> Result<v1::S3KeyInfo> {
        let build = |mutation| v1::ReplaceS3KeyRequest {
            mutation: Some(mutation),
            user: user.to_owned(),
            imported_access_key: access_key.to_owned(),
            imported_secret_key: secret_key.to_owned(),
            lifetime_ms,
            document: document.to_owned(),
        };
        self.change(build).await
    }
}
