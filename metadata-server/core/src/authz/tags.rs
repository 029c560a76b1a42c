//! Tags of files in the conditions of policies. They are sealed, and only servers have the keys. So the leader compares them
//! before it shows a file to somebody or proposes a change.
//!
//! The command says which tags the leader has compared, and apply relies on that for no others. Otherwise somebody who sends
//! the same command again and again could change a file although a new tag forbids it: one of them would be on its way when
//! the tag comes.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use dfs_proto::v1;
use dfs_types::Tags;

use super::{Target, Viewer};

/// Something that has the keys to open tags.
pub trait OpenTags: Send + Sync {
    /// The tags of a version of a file in this bucket. None: they cannot be opened.
    fn open_tags(&self, bucket: &v1::BucketRow, version: &v1::VersionRow) -> Option<Tags>;
}

/// Opens the tags of this bucket's versions, also where a version is thought to be in another bucket.
pub(crate) struct SealedFor {
    pub bucket: v1::BucketRow,
    pub keys: Arc<dyn OpenTags>,
}

impl OpenTags for SealedFor {
    fn open_tags(&self, _: &v1::BucketRow, version: &v1::VersionRow) -> Option<Tags> {
        self.keys.open_tags(&self.bucket, version)
    }
}

/// Who opens tags where a viewer is asked about.
#[derive(Clone, Default)]
pub(super) enum TagReader {
    #[default]
    Nobody,
    /// The leader did, before it proposed the command that is being applied. That says which ones.
    Leader,
    Server(Arc<dyn OpenTags>),
}

impl fmt::Debug for TagReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nobody => "Nobody",
            Self::Leader => "Leader",
            Self::Server(_) => "Server",
        })
    }
}

/// What is known of the tags of a file.
pub(super) enum Found {
    Tags(Tags),
    /// The leader has compared them with the policy.
    Compared,
    /// Nothing is known. So a statement with a condition about them allows nothing, but it still forbids.
    Unknown,
}

/// The name by which a command means the tags of a version. Tags are sealed again at each change, so no others have this name.
pub fn name_of_tags(sealed: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&blake3::hash(sealed).as_bytes()[..16])
}

impl Viewer {
    /// The same caller on a server that can open tags.
    pub fn with_tags(mut self, keys: Arc<impl OpenTags + 'static>) -> Self {
        self.tags = TagReader::Server(keys);
        self
    }

    /// The same caller where a command is applied.
    pub(crate) fn checked_by_leader(mut self) -> Self {
        self.tags = TagReader::Leader;
        self
    }

    pub(super) fn tags_of(&self, target: &Target<'_>) -> Found {
        let Some(version) = target.version.filter(|version| !version.sealed_tags.is_empty()) else {
            return Found::Tags(Tags::new());
        };
        match &self.tags {
            TagReader::Nobody => Found::Unknown,
            TagReader::Leader => {
                let name = name_of_tags(&version.sealed_tags);
                if self.facts().compared_tags.contains(&name) { Found::Compared } else { Found::Unknown }
            }
            TagReader::Server(keys) => {
                keys.open_tags(target.bucket, version).map_or(Found::Unknown, Found::Tags)
            }
        }
    }
}
