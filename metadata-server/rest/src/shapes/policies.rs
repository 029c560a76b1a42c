//! IAM policies, S3 keys, and who has access to a path.

use admin_json::{AccessEntry, IamPolicy};
use dfs_proto::v1;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Access, Key};

/// A page of policies, by name.
#[derive(Serialize, ToSchema)]
pub struct IamPolicyList {
    pub policies: Vec<IamPolicy>,
    /// Give it as `cursor` to get the next page. Null on the last page.
    pub next_cursor: Option<String>,
    pub position: u64,
}

/// A new policy, or a new document for one.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"document": "{\"Version\": \"2012-10-17\", \"Statement\": []}"}))]
pub struct PutIamPolicy {
    /// The policy's JSON as a text, of at most 64 KiB.
    pub document: String,
    /// The user whose buckets the Allows reach. Absent: as before, and a new policy is yours.
    pub owner: Option<String>,
    /// True lets an imported policy reach all buckets of its owner.
    pub all_buckets: Option<bool>,
}

/// A removed policy.
#[derive(Serialize, ToSchema)]
pub struct IamPolicyRemoved {
    pub name: String,
    pub position: u64,
}

/// Whether a user or group has a policy.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"with": "ann", "attached": true}))]
pub struct SetAttachment {
    /// A user or a group.
    pub with: String,
    pub attached: bool,
}

/// A page of those who have access to a path. It can be empty although more pages follow.
#[derive(Serialize, ToSchema)]
pub struct AccessReport {
    /// A user or group is left out who has just what all users have.
    pub entries: Vec<AccessEntry>,
    /// No file has this name now. The entries hold for a new one.
    pub missing: bool,
    /// Files in this folder may have ACLs of their own, which the entries leave out.
    pub file_acls: bool,
    /// Give it as `cursor` to get the next page. Null on the last page.
    pub next_cursor: Option<String>,
    pub position: u64,
}

/// An S3 key, without its secret.
#[derive(Serialize, ToSchema)]
pub struct S3Key {
    #[serde(flatten)]
    pub key: Key,
    pub access_key: String,
    /// Only for the objects in this folder.
    pub prefix: Option<String>,
    /// The JSON of the policy that narrows it.
    pub policy: Option<String>,
}

impl From<v1::S3KeyInfo> for S3Key {
    fn from(key: v1::S3KeyInfo) -> Self {
        let common = v1::ApiKeyInfo {
            credential_id: key.credential_id,
            user: key.user,
            label: key.label,
            created_unix_ms: key.created_unix_ms,
            expires_unix_ms: key.expires_unix_ms,
            buckets: key.buckets,
            actions: key.actions,
            ..Default::default()
        };
        let if_any = |text: String| (!text.is_empty()).then_some(text);
        Self {
            key: common.into(),
            access_key: key.access_key,
            prefix: if_any(key.key_prefix),
            policy: if_any(key.document),
        }
    }
}

/// All S3 keys of a user.
#[derive(Serialize, ToSchema)]
pub struct S3KeyList {
    pub keys: Vec<S3Key>,
    pub position: u64,
}

/// A new S3 key. It can have either a `policy`, or any of `buckets`, `access` and `prefix`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"label": "restic", "access": "write"}))]
pub struct CreateS3Key {
    /// What the key is for.
    #[schema(max_length = 255)]
    pub label: String,
    /// Whose key it is; absent: yours.
    pub user: Option<String>,
    /// Absent: it does not expire. A key that is made with one that has an expiry date cannot last longer.
    pub lifetime_ms: Option<u64>,
    /// Only for these buckets. Absent: for all that the user may use.
    #[schema(max_items = 16)]
    pub buckets: Option<Vec<String>>,
    /// Absent: all that the user may do.
    pub access: Option<Access>,
    /// Only for the objects in this folder (`app` means `app/`), and for no setting of a bucket.
    pub prefix: Option<String>,
    /// The JSON of a policy, as a text. The key may do only what both its user and this policy allow.
    pub policy: Option<String>,
    /// Your password. You need it to make a key of your own while you are logged in.
    pub current_password: Option<String>,
}

/// An S3 key that was just made.
#[derive(Serialize, ToSchema)]
pub struct NewS3Key {
    /// Keep it: nobody can show it again.
    pub secret_key: String,
    pub key: S3Key,
}

impl From<v1::S3KeyInfo> for NewS3Key {
    fn from(mut key: v1::S3KeyInfo) -> Self {
        Self { secret_key: std::mem::take(&mut key.secret_key), key: key.into() }
    }
}
