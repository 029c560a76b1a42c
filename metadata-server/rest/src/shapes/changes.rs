//! The change feed.

use dfs_proto::v1;
use s3_protocol::dates::iso as rfc3339;
use serde::Serialize;
use utoipa::ToSchema;

/// A page of a change feed.
#[derive(Serialize, ToSchema)]
pub struct ChangeList {
    /// Oldest first.
    pub changes: Vec<Change>,
    /// `after` of the next call. An empty page advances it too.
    pub cursor: String,
    /// `history` of the next call. Keep it with the cursor. Null under a leader of an older release.
    pub history: Option<String>,
    /// Call again without a pause.
    pub more: bool,
}

/// What a path names has changed.
#[derive(Serialize, ToSchema)]
pub struct Change {
    /// A number that orders changes. Those of one command, such as a rename, have the same.
    pub position: String,
    /// `/BUCKET/KEY`.
    pub path: String,
    /// `put`, `delete` or `attributes`.
    pub kind: String,
    /// `write`, `multipart`, `copy`, `rename`, `delete`, `lifecycle`, `tag`, `untag`, `acl`, `lock` or `attributes`.
    pub cause: String,
    /// The version that is current now, or the delete marker. 0: the path is gone without a marker.
    pub version: u64,
    /// Of that version.
    pub size: u64,
    /// As S3 shows it, without quotes. Empty for a delete.
    pub etag: String,
    /// The user's name. Empty: the cluster itself.
    pub writer: String,
    /// A visitor has sent it, through an upload link of that user.
    pub by_link: bool,
    /// When it was changed.
    pub time: String,
}

impl Change {
    pub fn new(bucket: &str, change: v1::FileChange) -> Self {
        Self {
            position: change.position.to_string(),
            path: format!("/{bucket}/{}", change.key),
            kind: change.kind().word().to_owned(),
            cause: change.cause().word().to_owned(),
            version: change.version,
            size: change.size,
            etag: change.etag,
            writer: change.writer,
            by_link: change.by_link,
            time: rfc3339(change.unix_ms),
        }
    }
}
