//! The proof that a request was authorized.

use std::ops::Deref;

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError};

use crate::query::FileView;

/// Something that [`authorize`](super::authorize) has allowed a caller to look at. Queries about buckets and files take one
/// instead of a name or an id, and other crates cannot make one. So this builds:
///
/// ```
/// use metadata_core::authz::{Action, Viewer};
/// use metadata_core::{KvRead, query};
///
/// fn tags(kv: &dyn KvRead, viewer: &Viewer, name: &str) -> Result<bytes::Bytes, dfs_types::DfsError> {
///     let bucket = query::bucket_for(kv, viewer, name, Action::Manage)?;
///     query::bucket_tags(kv, bucket.id()?)
/// }
/// ```
///
/// The same look-up without authorization does not:
///
/// ```compile_fail,E0308
/// use metadata_core::{KvRead, query};
///
/// fn tags(kv: &dyn KvRead, bucket: dfs_types::BucketId) -> Result<bytes::Bytes, dfs_types::DfsError> {
///     query::bucket_tags(kv, bucket)
/// }
/// ```
///
/// Neither does a forged proof:
///
/// ```compile_fail,E0423
/// use metadata_core::authz::Authorized;
/// use metadata_core::{KvRead, query};
///
/// fn tags(kv: &dyn KvRead, bucket: dfs_types::BucketId) -> Result<bytes::Bytes, dfs_types::DfsError> {
///     query::bucket_tags(kv, Authorized(bucket))
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Authorized<T>(T);

impl<T> Authorized<T> {
    /// For look-ups that this crate makes for the cluster itself. Other crates have [`query::system`](crate::query::system).
    pub(crate) fn system(value: T) -> Self {
        Self(value)
    }

    /// Gives up the proof, to move fields out of the value.
    pub fn into_inner(self) -> T {
        self.0
    }

    /// The same proof for what the decision was about, or for a part of that.
    pub(super) fn of<U>(&self, value: U) -> Authorized<U> {
        Authorized(value)
    }
}

impl Authorized<()> {
    pub(super) const PROOF: Self = Self(());
}

impl Authorized<v1::BucketRow> {
    pub fn id(&self) -> Result<Authorized<BucketId>, DfsError> {
        Ok(self.of(BucketId::from_slice(&self.bucket_id)?))
    }
}

impl Authorized<FileView> {
    /// None: the file is deleted.
    pub fn content(&self) -> Option<Authorized<v1::VersionRow>> {
        self.row.clone().map(Authorized)
    }
}

impl<T> Deref for Authorized<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
