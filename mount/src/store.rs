//! What the file system needs of a cluster. Keys are relative to the mount's prefix. Tests have a model behind it.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dfs_client::serials;
use serde::{Deserialize, Serialize};

pub(crate) type StoreResult<T> = dfs_client::Result<T>;

/// What a version has beside its content.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Labels {
    pub content_type: String,
    pub metadata: BTreeMap<String, String>,
    pub tags: BTreeMap<String, String>,
}

/// One version of a file.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Object {
    pub file_id: Vec<u8>,
    pub version: u64,
    pub size: u64,
    pub updated_ms: u64,
    pub labels: Labels,
    /// 0: unknown.
    #[serde(default)]
    pub serial: u64,
    /// The position at which its key got it. A rename can keep the version.
    #[serde(skip)]
    pub arrived_at: u64,
}

impl Object {
    pub fn is(&self, other: &Object) -> bool {
        self.version == other.version && self.file_id == other.file_id
    }
}

/// Whether a serial only stands for the file id, as those from below feature level 12 do. A new file of that name can have it too.
pub(crate) fn is_derived(serial: u64, file_id: &[u8]) -> bool {
    serial == serials::of_history(file_id)
}

/// Gives a new file a serial that the mount knows before the commit.
pub(crate) type Seed = [u8; serials::SEED_BYTES];

/// Marks a version as the next content of its file. From feature level 11 on it then keeps the file's type, tags and ACL.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct EditMark {
    /// The same for all commits of one open.
    pub writer_id: Option<[u8; 16]>,
    /// Mode and owner stay as they are at the commit.
    pub keeps_attributes: bool,
    /// Without one, the file keeps its serial.
    pub seed: Option<Seed>,
}

/// The file is the next content of the name that it gets.
#[derive(Clone, Copy)]
pub(crate) struct Save<'a> {
    /// Of its commits. With versioning they then leave no version under the old name.
    pub writer_id: Option<[u8; 16]>,
    /// Entries of the metadata that change with the name.
    pub attributes: &'a BTreeMap<String, String>,
}

/// The id under which a mount holds its locks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Lease(pub [u8; 16]);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum LockMode {
    Shared,
    Exclusive,
}

/// The result of a mutation.
#[derive(Clone, Default, Debug)]
pub(crate) struct Committed {
    pub file_id: Vec<u8>,
    pub version: u64,
    pub position: u64,
    /// 0: the response does not say.
    pub serial: u64,
    /// The bucket keeps each version, so the mount must not drop this one.
    pub is_permanent: bool,
    /// The bucket is known to have versioning.
    pub is_versioned: bool,
    /// Of the new version, if the cluster has said so.
    pub labels: Option<Labels>,
}

impl Committed {
    /// For a version that an attempt with an unknown outcome has made.
    pub fn found(object: Object) -> Self {
        Self {
            file_id: object.file_id,
            version: object.version,
            position: object.version,
            serial: object.serial,
            is_permanent: true,
            is_versioned: false,
            labels: None,
        }
    }
}

/// A part of one directory. It may be empty and still have a cursor.
pub(crate) struct Page {
    /// Keys with their objects, and common prefixes without.
    pub entries: Vec<(String, Option<Object>)>,
    /// The serials of the markers that those prefixes have.
    pub markers: BTreeMap<String, u64>,
    /// Empty at the end.
    pub cursor: String,
}

/// An `if_version` of 0 means that the key must be free.
#[derive(Clone, Copy)]
pub(crate) enum Mutation<'a> {
    /// At most 16 KiB.
    Put {
        key: &'a str,
        content: &'a Bytes,
        labels: &'a Labels,
        if_version: Option<u64>,
        edit: Option<EditMark>,
    },
    /// The copy has the tags of its source, unless it is an edit of another file.
    Copy {
        from: &'a Object,
        key: &'a str,
        labels: &'a Labels,
        if_version: u64,
        edit: Option<EditMark>,
    },
    /// Changes these entries of the metadata in place. `needs_new_version` tells the errors of a cluster that cannot.
    /// Without entries it changes nothing, and only tells the feature level.
    SetAttributes {
        key: &'a str,
        attributes: &'a BTreeMap<String, String>,
        if_version: Option<u64>,
    },
    Delete {
        key: &'a str,
        if_version: u64,
    },
    /// Drops a version that was replaced.
    Drop {
        object: &'a Object,
    },
    Rename {
        from: &'a str,
        to: &'a str,
        if_version: u64,
        if_to_version: u64,
        save: Option<Save<'a>>,
    },
    /// Fails with `unimplemented` if it cannot be done in one step.
    RenameFolder {
        from: &'a str,
        to: &'a str,
    },
    /// Renames a folder in pages, and waits for the last. Fails with `unimplemented` only if nothing has moved.
    MoveFolder {
        from: &'a str,
        to: &'a str,
    },
}

impl<'a> Mutation<'a> {
    /// The keys of the files that it changes.
    pub fn keys(&self) -> Vec<&'a str> {
        match *self {
            Self::Put { key, .. }
            | Self::Copy { key, .. }
            | Self::SetAttributes { key, .. }
            | Self::Delete { key, .. } => vec![key],
            Self::Rename { from, to, .. } => vec![from, to],
            Self::Drop { .. } | Self::RenameFolder { .. } | Self::MoveFolder { .. } => Vec::new(),
        }
    }
}

/// An entry of the change feed.
#[derive(Clone, Default)]
pub(crate) struct Change {
    pub key: String,
    pub position: u64,
    pub is_delete: bool,
    pub is_rename: bool,
    /// For a delete, of the file that had the key.
    pub file_id: Vec<u8>,
    pub serial: u64,
    pub version: u64,
    /// The path of the folder that is renamed: the old one in a delete, and else the new one. From feature level 12 on.
    pub folder: Option<String>,
}

pub(crate) struct FeedPage {
    pub changes: Vec<Change>,
    pub cursor: u64,
    pub has_more: bool,
}

/// What is stored, and the quota.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub bytes: u64,
    pub files: u64,
    pub max_bytes: Option<u64>,
    pub max_files: Option<u64>,
}

/// All reads are linearizable.
#[async_trait]
pub(crate) trait Store: LockStore {
    async fn stat(&self, key: &str) -> StoreResult<Option<Object>>;
    /// With `/` as the delimiter.
    async fn list(&self, prefix: &str, cursor: &str, limit: u32) -> StoreResult<Page>;
    /// Pins the current version.
    async fn open(&self, key: &str) -> StoreResult<Option<(Object, Arc<dyn Content>)>>;
    /// Pins a version that may have been replaced. Not every user may.
    async fn open_version(&self, object: &Object) -> StoreResult<Arc<dyn Content>>;
    /// With a lease it is refused once that is revoked.
    async fn mutate(&self, mutation: Mutation<'_>, lease: Option<Lease>) -> StoreResult<Committed>;
    /// `expected` is 0 if the size is unknown.
    async fn upload(&self, key: &str, expected: u64) -> StoreResult<Box<dyn Upload>>;
    /// The changes behind a cursor. It does not wait for any.
    async fn changes(&self, after: u64) -> StoreResult<FeedPage>;
    async fn usage(&self) -> StoreResult<Usage>;
    /// Ends the share links to this prefix and to those below it. Fails if one is left.
    async fn end_links(&self, prefix: &str) -> StoreResult<()>;
}

/// Advisory locks on whole files. Where there are none, `begin_lease` and `test_lock` fail with `unimplemented`.
#[async_trait]
pub(crate) trait LockStore: Send + Sync {
    /// `key`: a file that the mount may write.
    async fn begin_lease(&self, key: &str) -> StoreResult<Lease>;
    async fn renew_lease(&self, lease: Lease) -> StoreResult<()>;
    /// Frees its locks, and revokes it.
    async fn end_lease(&self, lease: Lease) -> StoreResult<()>;
    /// Each id is a holder of its own. A known one changes its mode, wherever its file is now. False: another is in the way.
    async fn lock(&self, lease: Lease, id: u64, key: &str, mode: LockMode) -> StoreResult<bool>;
    async fn unlock(&self, lease: Lease, id: u64) -> StoreResult<()>;
    /// The mode of a lock that would be in the way.
    async fn test_lock(&self, key: &str, mode: LockMode) -> StoreResult<Option<LockMode>>;
}

/// The content of a pinned version.
#[async_trait]
pub(crate) trait Content: Send + Sync {
    /// Exactly this range, which lies inside the content.
    async fn read(&self, offset: u64, length: u64) -> StoreResult<Bytes>;
    /// Begins an upload that can keep chunks of this content. None if it has no chunks.
    async fn edit(&self, key: &str, expected: u64) -> StoreResult<Option<Edit>>;
}

pub(crate) struct Edit {
    pub upload: Box<dyn Upload>,
    /// The sizes of the old chunks. Empty if the upload cannot keep them.
    pub chunks: Vec<u64>,
}

/// A new version, chunk after chunk. Dropping it aborts it.
#[async_trait]
pub(crate) trait Upload: Send {
    async fn push(&mut self, chunk: BytesMut) -> StoreResult<()>;
    /// Adds the old chunk with this index, without sending it.
    async fn keep(&mut self, index: usize) -> StoreResult<()>;
    async fn commit(
        self: Box<Self>,
        labels: &Labels,
        if_version: u64,
        edit: Option<EditMark>,
        lease: Option<Lease>,
    ) -> StoreResult<Committed>;
}

/// Small content that this mount has just committed.
#[async_trait]
impl Content for Bytes {
    async fn read(&self, offset: u64, length: u64) -> StoreResult<Bytes> {
        Ok(self.slice(offset as usize..(offset + length) as usize))
    }

    async fn edit(&self, _: &str, _: u64) -> StoreResult<Option<Edit>> {
        Ok(None)
    }
}
