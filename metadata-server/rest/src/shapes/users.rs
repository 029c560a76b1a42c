//! Users, groups, API keys, and what they may do in a bucket.

use dfs_proto::v1;
use dfs_types::CredentialId;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Access, Usage, principal_id};

/// `admin` may do everything; `user` has buckets and uses those that are shared; `readonly` reads what is shared.
#[derive(Serialize, Deserialize, ToSchema, Clone, Copy)]
#[serde(rename_all = "lowercase")]
pub enum UserRole {
    Admin,
    User,
    Readonly,
}

impl From<UserRole> for v1::Role {
    fn from(role: UserRole) -> Self {
        match role {
            UserRole::Admin => Self::Admin,
            UserRole::User => Self::User,
            UserRole::Readonly => Self::Readonly,
        }
    }
}

fn role(role: v1::Role) -> Option<UserRole> {
    match role {
        v1::Role::Unspecified => None,
        v1::Role::Admin => Some(UserRole::Admin),
        v1::Role::User => Some(UserRole::User),
        v1::Role::Readonly => Some(UserRole::Readonly),
    }
}

/// A user or a group.
#[derive(Serialize, ToSchema)]
pub struct User {
    pub principal_id: String,
    pub name: String,
    /// Null for a group.
    pub role: Option<UserRole>,
    pub group: bool,
    pub disabled: bool,
    /// The user owns no bucket, and creates one only where a policy allows it.
    pub managed: bool,
    /// The groups of a user.
    pub groups: Vec<String>,
    /// The IAM policies that are attached to it, without those of its groups.
    pub policies: Vec<String>,
    /// What all buckets of the user have together, and the quota. Null for a group.
    pub usage: Option<Usage>,
    #[schema(format = DateTime)]
    pub created_at: String,
    pub position: u64,
}

impl From<v1::PrincipalInfo> for User {
    fn from(user: v1::PrincipalInfo) -> Self {
        Self {
            principal_id: principal_id(&user.principal_id),
            role: role(user.role()),
            name: user.name,
            group: user.group,
            disabled: user.disabled,
            managed: user.managed,
            groups: user.groups,
            policies: user.policies,
            usage: user.usage.map(Usage::from),
            created_at: rfc3339(user.created_unix_ms),
            position: user.position,
        }
    }
}

/// A page of users and groups.
#[derive(Serialize, ToSchema)]
pub struct UserList {
    pub users: Vec<User>,
    /// Give it as `cursor` to get the next page. Null on the last page.
    pub next_cursor: Option<String>,
    pub position: u64,
}

/// A new user.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "ann"}))]
pub struct CreateUser {
    /// 1 to 63 of `a-z 0-9 . _ - @ +`.
    #[schema(min_length = 1, max_length = 63)]
    pub name: String,
    /// Absent: `user`.
    pub role: Option<UserRole>,
    /// True: the user owns no bucket, and creates one only where a policy allows it.
    pub managed: Option<bool>,
}

/// A user that was just made, with an API key.
#[derive(Serialize, ToSchema)]
pub struct NewUser {
    /// Keep it: nobody can show it again.
    pub api_key: String,
    pub user: User,
}

impl From<v1::PrincipalInfo> for NewUser {
    fn from(mut user: v1::PrincipalInfo) -> Self {
        Self { api_key: std::mem::take(&mut user.api_key), user: user.into() }
    }
}

/// Changes to a user. What is absent stays as it is.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"disabled": false}))]
pub struct SetUser {
    pub role: Option<UserRole>,
    pub disabled: Option<bool>,
    /// Neither an administrator nor the owner of a bucket can be managed.
    pub managed: Option<bool>,
}

/// A removed user or group.
#[derive(Serialize, ToSchema)]
pub struct UserRemoved {
    pub name: String,
    pub position: u64,
}

/// A new group.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "editors"}))]
pub struct CreateGroup {
    /// 1 to 63 of `a-z 0-9 . _ - @ +`. Users and groups share their names.
    #[schema(min_length = 1, max_length = 63)]
    pub name: String,
}

/// Whether a user is in a group.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"user": "ann", "member": true}))]
pub struct SetMember {
    pub user: String,
    pub member: bool,
}

/// An API key, without its secret.
#[derive(Serialize, ToSchema)]
pub struct Key {
    pub key_id: String,
    pub user: String,
    pub label: String,
    /// Only for these buckets; empty: for all that the user may use.
    pub buckets: Vec<String>,
    /// Null: all that the user may do.
    pub access: Option<Access>,
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Null: it does not expire.
    #[schema(format = DateTime)]
    pub expires_at: Option<String>,
}

impl From<v1::ApiKeyInfo> for Key {
    fn from(key: v1::ApiKeyInfo) -> Self {
        Self {
            key_id: CredentialId::from_slice(&key.credential_id)
                .map_or_else(|_| String::new(), |id| id.to_string()),
            user: key.user,
            label: key.label,
            buckets: key.buckets,
            access: Access::of(key.actions),
            created_at: rfc3339(key.created_unix_ms),
            expires_at: (key.expires_unix_ms != 0).then(|| rfc3339(key.expires_unix_ms)),
        }
    }
}

/// All API keys of a user.
#[derive(Serialize, ToSchema)]
pub struct KeyList {
    pub keys: Vec<Key>,
    pub position: u64,
}

/// A new API key.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"label": "backup", "access": "read", "lifetime_ms": 86_400_000}))]
pub struct CreateKey {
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
    /// Your password. You need it to make a key of your own while you are logged in.
    pub current_password: Option<String>,
}

/// An API key that was just made.
#[derive(Serialize, ToSchema)]
pub struct NewKey {
    /// Keep it: nobody can show it again.
    pub api_key: String,
    pub key: Key,
}

impl From<v1::ApiKeyInfo> for NewKey {
    fn from(mut key: v1::ApiKeyInfo) -> Self {
        Self { api_key: std::mem::take(&mut key.api_key), key: key.into() }
    }
}

/// A revoked API key.
#[derive(Serialize, ToSchema)]
pub struct KeyRevoked {
    pub key_id: String,
    pub position: u64,
}

/// With whom to share a bucket.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"with": "authenticated", "access": "read"}))]
pub struct ShareBucket {
    /// A user, a group, `authenticated` (all users of the cluster), or `everyone` (also callers without a credential).
    pub with: String,
    /// Absent: nothing any more.
    pub access: Option<Access>,
    /// Share it even if that opens what visitors send through an upload link.
    #[serde(default)]
    pub allow_shared: bool,
}
