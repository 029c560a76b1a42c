//! Folder grants, upload links and invitations.

use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Access, FolderGrant, UserRole};

/// The grants of a folder and of the folders below it.
#[derive(Serialize, ToSchema)]
pub struct FolderGrantList {
    pub grants: Vec<FolderGrant>,
    pub position: u64,
}

/// With whom to share a folder.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"path": "/photos/2026/", "with": "ann", "access": "read"}))]
pub struct ShareFolder {
    /// A folder in a bucket, with a slash at its end.
    pub path: String,
    /// A user, a group, or `authenticated` (all users of the cluster).
    pub with: String,
    /// Not `manage`. Absent: the grant ends.
    pub access: Option<Access>,
    /// Share it even if that opens what visitors send through an upload link.
    #[serde(default)]
    pub allow_shared: bool,
}

/// A grant that was set or ended.
#[derive(Serialize, ToSchema)]
pub struct FolderShared {
    /// False: there was no such grant to end.
    pub changed: bool,
    pub position: u64,
}

/// A new upload link.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"path": "/photos/inbox/", "max_bytes": 1_073_741_824, "max_files": 100}))]
pub struct CreateUploadLink {
    /// A folder, with a slash at its end. It need not exist yet.
    pub path: String,
    /// Of all its files together.
    #[schema(minimum = 1)]
    pub max_bytes: u64,
    #[schema(minimum = 1)]
    pub max_files: u64,
    /// Make it although the public, all users or the holders of a share link can read the folder.
    #[serde(default)]
    pub allow_shared: bool,
    /// Absent: it does not expire. A link lasts no longer than the API key with which you make it.
    #[schema(minimum = 1)]
    pub lifetime_ms: Option<u64>,
    /// Absent: it needs none.
    #[schema(max_length = 1024)]
    pub password: Option<String>,
}

/// Whom to invite.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"user": "ann", "role": "user", "home_bucket": true}))]
pub struct InviteUser {
    pub user: String,
    /// Makes the user, without an API key. Absent: the user exists.
    pub role: Option<UserRole>,
    /// With `role`: also makes a bucket that the user owns.
    pub home_bucket: Option<bool>,
    /// The link may replace a password that the user has.
    pub reset: Option<bool>,
    /// Absent: 7 days. At most 90.
    #[schema(minimum = 1)]
    pub lifetime_ms: Option<u64>,
}

/// An invitation that was just made.
#[derive(Serialize, ToSchema)]
pub struct NewInvitation {
    /// Put the console's address before it. Whoever has the link gets the account, and nobody can show it again.
    pub url_path: String,
    #[schema(format = DateTime)]
    pub expires_at: String,
    /// Null: none was made.
    pub home_bucket: Option<String>,
    pub position: u64,
}

impl From<v1::Invitation> for NewInvitation {
    fn from(invitation: v1::Invitation) -> Self {
        Self {
            url_path: invitation.url_path,
            expires_at: rfc3339(invitation.expires_unix_ms),
            home_bucket: Some(invitation.home_bucket).filter(|name| !name.is_empty()),
            position: invitation.position,
        }
    }
}
