//! The arguments of calls: which file, how to put it, what to list. Plain values without I/O.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dfs_proto::v1;
use dfs_types::{DfsPath, FileId, Tags};
use zeroize::Zeroizing;

use crate::Result;
use crate::progress::Progress;
use crate::put::Tap;

/// A file in its current or a given version, by path (`/bucket/key` or `dfs://bucket/key`) or by id.
///
/// ```
/// use dfs_client::FileRef;
/// let current: FileRef = "/photos/a.jpg".into();
/// let older = FileRef::from("/photos/a.jpg").at_version(65536);
/// assert_ne!(current, older);
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileRef {
    by: By,
    version: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum By {
    Path(String),
    Id(FileId),
}

impl FileRef {
    /// The same file in `version` (a position, as `stat`, `put` and `list` return it).
    pub fn at_version(mut self, version: u64) -> Self {
        self.version = Some(version);
        self
    }

    pub(crate) fn selector(self) -> Result<v1::FileSelector> {
        let by = match self.by {
            By::Path(path) => {
                // Checked here so that a bad name costs no round trip.
                let checked = path.parse::<DfsPath>()?;
                v1::file_selector::By::Path(if path.starts_with('/') { path } else { checked.to_text() })
            }
            By::Id(id) => v1::file_selector::By::FileId(id.to_vec().into()),
        };
        Ok(v1::FileSelector { by: Some(by), version: self.version })
    }
}

impl From<&str> for FileRef {
    fn from(path: &str) -> Self {
        Self { by: By::Path(path.to_owned()), version: None }
    }
}

impl From<String> for FileRef {
    fn from(path: String) -> Self {
        Self { by: By::Path(path), version: None }
    }
}

impl From<&String> for FileRef {
    fn from(path: &String) -> Self {
        Self { by: By::Path(path.clone()), version: None }
    }
}

impl From<&DfsPath> for FileRef {
    fn from(path: &DfsPath) -> Self {
        Self { by: By::Path(path.to_string()), version: None }
    }
}

impl From<FileId> for FileRef {
    fn from(id: FileId) -> Self {
        Self { by: By::Id(id), version: None }
    }
}

/// How many copies are wanted, and how many must be durable before a put succeeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    /// 1 to 16.
    pub target: u32,
    /// 1 to `target`; 0 means the default for `target`: 1 for 1, 2 for 2, `target` - 1 above.
    pub min_ack: u32,
}

impl Policy {
    /// `target` copies with the default `min_ack`.
    pub fn copies(target: u32) -> Self {
        Self { target, min_ack: 0 }
    }

    /// A policy as the cluster sends it, with the defaults in place of its zeroes.
    pub fn resolved(policy: Option<v1::Policy>) -> Self {
        let policy = policy.unwrap_or_default();
        let target = if policy.target == 0 { 3 } else { policy.target };
        let min_ack = match (policy.min_ack, target) {
            (0, 1 | 2) => target,
            (0, _) => target - 1,
            (given, _) => given,
        };
        Self { target, min_ack }
    }
}

impl From<Policy> for v1::Policy {
    fn from(policy: Policy) -> Self {
        Self { target: policy.target, min_ack: policy.min_ack, ..Self::default() }
    }
}

/// How to create or change a bucket. `None` means the default, or unchanged.
#[derive(Clone, Default, Debug)]
pub struct BucketOptions {
    /// A `target` without `erasure` ends erasure coding.
    pub policy: Option<Policy>,
    /// Keeps chunks from 1 MiB on as shards, also those of stored files. `policy` can then only name `min_ack`. Clients and
    /// gateways up to release 0.8 cannot read such files.
    pub erasure: Option<dfs_types::ErasureCode>,
    /// Whether writers compress new content before they seal it. Stored files keep their form. Clients and gateways up to release
    /// 0.10 cannot read compressed files. It needs feature level 11.
    pub compression: Option<v1::Compression>,
    /// How long older versions and deleted files are kept, in milliseconds. Default 24 h.
    pub keep_ms: Option<u64>,
    /// Only when the bucket is created.
    pub realm: v1::RealmKind,
    /// Whether each version stays until it is deleted by its number. Unspecified: off for a new bucket, else unchanged.
    pub versioning: v1::Versioning,
    /// Lets versions be locked from now on, and says what new ones get. This cannot be undone.
    pub object_lock: Option<v1::ObjectLock>,
    /// Only when the bucket is changed, and for administrators: its new owner. Empty: the owner stays.
    pub owner: String,
    /// Changes the owner even if the new owner's IAM policies then open the bucket to others, and publishes a bucket with an upload link.
    pub allow_shared: bool,
    /// Only when the bucket is changed: publishes each file that it gets from now on. Unspecified: no more.
    pub publish: Option<v1::DagProfile>,
}

impl BucketOptions {
    pub(crate) fn wire_policy(&self) -> Option<v1::Policy> {
        let policy = self.policy.map(v1::Policy::from);
        let Some(code) = self.erasure else { return policy };
        let v1::Policy { target, min_ack, .. } = policy.unwrap_or_default();
        Some(v1::Policy { target, min_ack, ..v1::Policy::coded(code) })
    }
}

/// What an API key is for.
#[derive(Clone, Debug, Default)]
pub struct ApiKeyOptions {
    /// Whose key it is; empty: the caller's.
    pub user: String,
    /// For people, such as the name of the program that uses it.
    pub label: String,
    /// How long it is good, in milliseconds. 0: until it is revoked.
    pub lifetime_ms: u64,
    /// Only for these buckets. None: for all that the user may use.
    pub buckets: Vec<String>,
    /// Only for these actions, as in [`v1::Permission`]. 0: for all that the user may do.
    pub actions: u32,
}

/// What only an S3 key can have. It needs feature level 9.
#[derive(Clone, Default)]
pub struct S3KeyOptions {
    /// Only for files in this folder, and for no setting of a bucket.
    pub key_prefix: String,
    /// Admin: an access key and a secret key that another server has issued. None: the cluster makes a pair.
    pub pair: Option<(String, Zeroizing<String>)>,
    /// `pair` becomes the root key of the user `admin`, which also logs in. That ends the former root key, the password and
    /// the sessions, unless the pair is the same. Needs feature level 11.
    pub root: bool,
}

/// How far a share link goes.
#[derive(Clone, Default)]
pub struct LinkOptions {
    /// How long it is good, in milliseconds. 0: until it is taken back. It lasts no longer than the API key with
    /// which it is made.
    pub lifetime_ms: u64,
    /// What people must know beside the link; empty: nothing.
    pub password: Zeroizing<String>,
    /// How often content may be fetched with it; 0: no limit.
    pub max_uses: u64,
    /// Makes an upload link for a folder, whose visitors add files up to these limits and read nothing. Feature level 10.
    pub upload: Option<v1::UploadLimits>,
    /// Makes the link although the public, all users or the holders of a share link can then read what visitors of an upload link send.
    pub allow_shared: bool,
    /// What people read about it. Feature level 11.
    pub details: v1::LinkDetails,
}

/// How to put a file.
#[derive(Clone, Default)]
pub struct PutOptions {
    /// The version that the file must have now, or 0 if it must not exist. Otherwise the put fails with
    /// `version_mismatch`.
    pub if_version: Option<u64>,
    /// `None`: the policy of the bucket.
    pub policy: Option<Policy>,
    /// At most 255 bytes; empty: none.
    pub content_type: String,
    /// At most 8 KiB together. They are encrypted, like the content.
    pub user_metadata: BTreeMap<String, String>,
    /// What S3 calls ETag, for programs that compute it. [`v1::FileInfo`] gives it back.
    pub etag: Option<v1::EntityTag>,
    /// At most 10. They can be changed later, with [`Client::set_tags`](crate::Client::set_tags).
    pub tags: Tags,
    /// Keeps the version from being deleted, in a bucket with object lock.
    pub lock: Option<v1::Lock>,
    /// What the version was on another server. It needs [`Client::open_import`](crate::Client::open_import), and an
    /// `if_version` that names the key's newest version or delete marker.
    pub origin: Option<v1::Origin>,
    /// Keeps type, metadata, tags and ACL of the version that is replaced. Multipart uploads ignore it.
    pub edit: Option<v1::Edit>,
    /// The commit is refused if this lease is revoked by then. Multipart uploads ignore it.
    pub lease: Option<dfs_types::LeaseId>,
    /// Counts what was sent and acknowledged.
    pub progress: Option<Progress>,
    /// Only for sources that are files. The put notes here what it has sent, so that the same put can go on after an
    /// interruption. The note holds no key and is removed when the put is done. If it cannot be written, the put goes on
    /// without it.
    pub resume_file: Option<PathBuf>,
    /// Sees the content while it is read.
    pub tap: Option<Tap>,
    /// Ends chunks where the content says so, rather than at fixed offsets. A later put with this option then sends only the
    /// chunks around a change, also if bytes were inserted or removed. That needs a bucket with deduplication. It takes the
    /// memory of one more chunk, and files of up to 15 TiB. Only [`Client::put`](crate::Client::put) looks at it.
    pub cut_by_content: bool,
}

/// A change is made only if these versions are the current ones. Otherwise it fails with `version_mismatch`.
#[derive(Clone, Copy, Default, Debug)]
pub struct Condition {
    /// The version of the file that is changed.
    pub if_version: Option<u64>,
    /// The version of the file that is overwritten. 0: there must be none.
    pub if_to_version: Option<u64>,
}

/// What a rename does beside moving files. Below feature level 11 none of it counts.
#[derive(Clone, Copy, Default, Debug)]
pub struct RenameOptions {
    /// The share links follow, if they are bound ([`v1::LinkInfo::bound`]). Otherwise these end, and the response names them.
    pub keep_links: bool,
    /// The links and grants of the folders above stay, also if nothing is left in them.
    pub keep_shares: bool,
}

/// What a copy has of its own, instead of what its source has. `Default`: nothing.
#[derive(Clone, Default, Debug)]
pub struct CopyOptions {
    /// Content type and metadata.
    pub metadata: Option<(String, BTreeMap<String, String>)>,
    pub tags: Option<Tags>,
    /// It never has the one of its source.
    pub lock: Option<v1::Lock>,
    /// Keeps type, metadata, tags and ACL of the version that is replaced.
    pub edit: Option<v1::Edit>,
    /// Restores an earlier version under its own name even if it gets [new readers](crate::Client::new_readers).
    pub allow_shared: bool,
}

/// What to list. `Listing::all("photos")` lists every file of a bucket.
#[derive(Clone, Default, Debug)]
pub struct Listing {
    pub bucket: String,
    pub prefix: String,
    /// Keys with this text behind the prefix are listed as one `common_prefix`, like a folder. Empty: every key is
    /// listed.
    pub delimiter: String,
    /// Continues behind an earlier page: its `ListPage::next_cursor`. Empty: begins at the start.
    pub cursor: String,
    /// Entries of a page, 1 to 1,000; 0 means 1,000.
    pub limit: u32,
    pub include_deleted: bool,
    /// Lists only keys that come after this one in byte order. Empty: all.
    pub start_after: String,
    /// Files that the caller may read come with their content type, user metadata and tags. A page then has at most 100
    /// entries.
    pub with_metadata: bool,
}

impl Listing {
    pub fn all(bucket: impl Into<String>) -> Self {
        Self { bucket: bucket.into(), ..Self::default() }
    }

    pub fn under(bucket: impl Into<String>, prefix: impl Into<String>) -> Self {
        Self { bucket: bucket.into(), prefix: prefix.into(), ..Self::default() }
    }
}

/// One page of a listing, in byte order of the keys. May be empty and still have a cursor.
pub type ListPage = v1::ListResponse;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_zeroes_mean_defaults() {
        for (target, min_ack, want) in
            [(0, 0, (3, 2)), (1, 0, (1, 1)), (2, 0, (2, 2)), (5, 0, (5, 4)), (3, 3, (3, 3))]
        {
            let policy = Policy::resolved(Some(v1::Policy { target, min_ack, ..Default::default() }));
            assert_eq!((policy.target, policy.min_ack), want);
        }
    }

    #[test]
    fn bad_names_fail_without_a_call() {
        assert!(FileRef::from("photos/a").selector().is_err());
        assert!(FileRef::from("/photos/").selector().is_err());
        assert!(FileRef::from("dfs://photos/ a").selector().is_ok());
    }
}
