//! Share links.

use admin_json::Link;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
    /// Share it even if that opens what visitors send through an upload link.
    #[serde(default)]
    pub allow_shared: bool,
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
