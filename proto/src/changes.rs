//! The bounds of waiting for a change feed, and the words by which JSON and dfsctl name its changes.

use std::time::Duration;

use crate::v1::{FileChangeCause, FileChangeKind};

/// How long a member holds a call of `AwaitChange`.
pub const AWAIT_CHANGE_LIMIT: Duration = Duration::from_secs(25);
/// Feeds in one such call.
pub const MAX_AWAITED_FEEDS: usize = 1024;

impl FileChangeKind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "other",
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Attributes => "attributes",
        }
    }
}

impl FileChangeCause {
    pub fn word(self) -> &'static str {
        match self {
            Self::Unspecified => "other",
            Self::Write => "write",
            Self::Multipart => "multipart",
            Self::Copy => "copy",
            Self::Rename => "rename",
            Self::Delete => "delete",
            Self::Lifecycle => "lifecycle",
            Self::Tag => "tag",
            Self::Untag => "untag",
            Self::Acl => "acl",
            Self::Lock => "lock",
            Self::Attributes => "attributes",
        }
    }
}
