//! The bounds of waiting for a change feed, and the words by which JSON and dfsctl name its changes and its history.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};

use crate::v1::{FileChangeCause, FileChangeKind, HistoryMark};

/// How long a member holds a call of `AwaitChange`.
pub const AWAIT_CHANGE_LIMIT: Duration = Duration::from_secs(25);
/// Feeds in one such call.
pub const MAX_AWAITED_FEEDS: usize = 1024;

impl HistoryMark {
    /// Whether it is certain that one leader wrote both entries without a restart in between.
    pub fn is_same_leadership(&self, other: &Self) -> bool {
        self.has_author_of(other) && self.digest.min(other.digest) > crate::history::UNKNOWN_DIGEST
    }
}

impl fmt::Display for HistoryMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}-{:x}", self.index, self.term, self.leader, self.digest)
    }
}

impl FromStr for HistoryMark {
    type Err = DfsError;

    fn from_str(text: &str) -> Result<Self, DfsError> {
        let numbers: Result<Vec<u64>, _> =
            text.split('-').map(|part| u64::from_str_radix(part, 16)).collect();
        match numbers.as_deref() {
            Ok(&[index, term, leader, digest]) => Ok(Self { index, term, leader, digest }),
            _ => Err(DfsError::new(ErrorCode::InvalidArgument, "it is not the `history` of a change feed")),
        }
    }
}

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
