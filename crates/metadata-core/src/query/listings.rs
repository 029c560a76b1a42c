//! The lists of a bucket, for callers. Bucket and prefix are those that were authorized.

use dfs_proto::v1;
use dfs_types::{DfsError, UploadId};

use super::{ListPage, ListParams, Listing, Numbered, VersionsPage, publications_below, system};
use crate::authz::Authorized;
use crate::kv::KvRead;

impl Authorized<Listing> {
    /// See [`system::list`].
    pub fn files(&self, kv: &dyn KvRead, params: ListParams<'_>) -> Result<ListPage, DfsError> {
        system::list(kv, self.bucket_id, &ListParams { prefix: &self.prefix, ..params })
    }

    /// See [`system::bucket_versions`].
    pub fn versions(
        &self,
        kv: &dyn KvRead,
        params: ListParams<'_>,
        after_version: Option<u64>,
    ) -> Result<VersionsPage, DfsError> {
        system::bucket_versions(
            kv,
            self.bucket_id,
            &ListParams { prefix: &self.prefix, ..params },
            after_version,
        )
    }

    /// Up to `limit` open multipart uploads behind `after`, and whether there are more.
    pub fn multiparts(
        &self,
        kv: &dyn KvRead,
        after: Option<(&str, UploadId)>,
        limit: usize,
    ) -> Result<(Vec<(UploadId, v1::UploadRow)>, bool), DfsError> {
        let page = system::multiparts_page(kv, self.bucket_id, &self.prefix, after, limit + 1)?;
        let mut uploads = Vec::with_capacity(page.len());
        for (_, id) in page.iter().take(limit) {
            uploads.extend(system::upload(kv, *id)?.map(|row| (*id, row)));
        }
        Ok((uploads, page.len() > limit))
    }

    /// See [`publications_below`].
    pub fn publications(
        &self,
        kv: &dyn KvRead,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<Numbered>, Option<String>), DfsError> {
        publications_below(kv, Authorized::system(self.bucket_id), &self.prefix, after, limit)
    }
}
