//! The metadata entry by which a copy names its origin. It tells copies from files that were written at the destination.
//!
//! Versions differ between clusters, and not every file has a content hash. With the source's version in each copy, two
//! listings tell what is pending, whereas a replayed log would never make up for a missed delete. A copy is replaced or
//! deleted only if the source's own history shows that version. The checkpoint only adds evidence: losing it causes stops and
//! conflicts.

use std::collections::BTreeMap;

use dfs_client::v1::{self, FileInfo};
use dfs_types::ids::hex;

/// Gateways neither show nor accept names with one leading colon. The value is `ORIGIN:VERSION`.
pub(super) const MARKER: &str = ":mirror";

/// The markers of one source bucket. A bucket that is made again under its name has other ones.
#[derive(Clone, Default)]
pub(super) struct Markers {
    bucket_id: bytes::Bytes,
}

impl Markers {
    pub fn of(bucket: &v1::Bucket) -> Self {
        Self { bucket_id: bucket.bucket_id.clone() }
    }

    /// It covers the path, because copying a file at the destination copies its marker.
    pub fn origin(&self, path: &str) -> String {
        hex(&blake3::Hasher::new().update(&self.bucket_id).update(path.as_bytes()).finalize().as_bytes()[..8])
    }

    pub fn value(&self, path: &str, version: u64) -> String {
        format!("{}:{version}", self.origin(path))
    }

    /// The source's version of which this is a copy.
    pub fn copied_version(&self, copy: &FileInfo) -> Option<u64> {
        let (origin, version) = copy.user_metadata.get(MARKER)?.split_once(':')?;
        version.parse().ok().filter(|_| origin == self.origin(&copy.path))
    }
}

/// The metadata of `file`, with this marker or none in place of its own.
pub(super) fn metadata_with(file: &FileInfo, marker: Option<String>) -> BTreeMap<String, String> {
    let mut metadata: BTreeMap<_, _> = file.user_metadata.clone().into_iter().collect();
    metadata.remove(MARKER);
    metadata.extend(marker.map(|marker| (MARKER.to_owned(), marker)));
    metadata
}
