//! Share links.

use dfs_proto::v1;
use dfs_types::CredentialId;
use s3_protocol::dates::iso as rfc3339;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A share link, without its secret.
#[derive(Serialize, ToSchema)]
pub struct Link {
    pub link_id: String,
    /// What the link gives. A folder has a slash at its end.
    pub path: String,
    /// Who made it.
    pub user: String,
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Null: it does not expire.
    #[schema(format = DateTime)]
    pub expires_at: Option<String>,
    pub has_password: bool,
    /// Null: no limit.
    pub max_downloads: Option<u64>,
    pub downloads: u64,
    /// Null: never.
    #[schema(format = DateTime)]
    pub last_used_at: Option<String>,
    /// It has expired or was used up, or what it was for is not there any more.
    pub ended: bool,
    /// Null unless it is an upload link, whose visitors add files and read nothing. So are the next three.
    pub max_upload_bytes: Option<u64>,
    pub max_upload_files: Option<u64>,
    pub uploaded_bytes: Option<u64>,
    pub uploaded_files: Option<u64>,
}

impl From<v1::LinkInfo> for Link {
    fn from(link: v1::LinkInfo) -> Self {
        let time = |unix_ms: u64| (unix_ms != 0).then(|| rfc3339(unix_ms));
        Self {
            link_id: CredentialId::from_slice(&link.link_id)
                .map_or_else(|_| String::new(), |id| id.to_string()),
            path: link.path,
            user: link.user,
            created_at: rfc3339(link.created_unix_ms),
            expires_at: time(link.expires_unix_ms),
            has_password: link.has_password,
            max_downloads: (link.max_uses != 0).then_some(link.max_uses),
            downloads: link.uses,
            last_used_at: time(link.used_unix_ms),
            ended: link.ended,
            max_upload_bytes: link.upload.map(|upload| upload.max_bytes),
            max_upload_files: link.upload.map(|upload| upload.max_files),
            uploaded_bytes: link.upload.map(|upload| upload.bytes),
            uploaded_files: link.upload.map(|upload| upload.files),
        }
    }
}

/// All share links of a user.
#[derive(Serialize, ToSchema)]
pub struct LinkList {
    pub links: Vec<Link>,
    pub position: u64,
}

/// The highest limit that a link can have.
pub const MAX_DOWNLOADS: u64 = 1_000_000_000;

/// A new share link.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"path": "/photos/2026/", "lifetime_ms": 604_800_000}))]
pub struct CreateLink {
    /// A file, or a folder with a slash at its end.
    pub path: String,
    /// Absent: it does not expire. A link lasts no longer than the API key with which you make it.
    #[schema(minimum = 1)]
    pub lifetime_ms: Option<u64>,
    /// Absent: it needs none.
    #[schema(max_length = 1024)]
    pub password: Option<String>,
    /// Absent: no limit.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    pub max_downloads: Option<u64>,
}

/// A share link that was just made.
#[derive(Serialize, ToSchema)]
pub struct NewLink {
    /// Put the address of a gateway's port for HTTP before it. Keep it: nobody can show it again.
    pub url_path: String,
    pub link: Link,
}

/// A share link that was removed.
#[derive(Serialize, ToSchema)]
pub struct LinkRemoved {
    pub link_id: String,
    pub position: u64,
}
