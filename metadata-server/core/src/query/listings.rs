//! The lists of a bucket, for callers. Bucket and prefix are those that were authorized.

use dfs_proto::v1;
use dfs_types::{DfsError, UploadId};

use super::{
    ListPage, ListParams, Listing, Numbered, RowBudget, VersionsPage, folders_moved_below, has_name,
    publications_below, system,
};
use crate::authz::Authorized;
use crate::kv::KvRead;

impl Authorized<Listing> {
    /// Whether the caller sees older versions only as S3 lists them, and so no names in the trash.
    pub fn hides_trash(&self) -> bool {
        self.horizon.hides_trash()
    }

    /// See [`system::list`].
    pub fn files(&self, kv: &dyn KvRead, params: ListParams<'_>) -> Result<ListPage, DfsError> {
        system::list(
            kv,
            self.bucket_id,
            &ListParams { prefix: &self.prefix, horizon: self.horizon, ..params },
        )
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
            &ListParams { prefix: &self.prefix, horizon: self.horizon, ..params },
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

    /// The published folders that renames have brought below the prefix.
    pub fn folders_moved_in(&self, kv: &dyn KvRead) -> Result<Vec<Numbered>, DfsError> {
        if self.prefix.is_empty() {
            return Ok(Vec::new());
        }
        let moved = folders_moved_below(kv, Authorized::system(self.bucket_id), &self.prefix)?.into_iter();
        Ok(moved.map(|(folder, _)| folder).filter(|(_, row)| !row.key.starts_with(&self.prefix)).collect())
    }

    /// As [`Self::publications`], without those of deleted files. Like a page of [`Self::files`], a full one ends at its last entry, and a short
    /// one can end at a deleted file.
    pub fn live_publications(
        &self,
        kv: &dyn KvRead,
        after: Option<&str>,
        limit: usize,
        budget: RowBudget,
    ) -> Result<(Vec<Numbered>, Option<String>), DfsError> {
        let (mut found, mut last_found, mut last) = (Vec::new(), None, after.map(str::to_owned));
        for _ in 0..budget.rows() {
            let (mut page, next) = self.publications(kv, last.as_deref(), 1)?;
            let Some(publication) = page.pop() else { return Ok((found, None)) };
            last = next;
            if has_name(kv, &publication)? {
                if found.len() == limit {
                    break;
                }
                found.push(publication);
                last_found.clone_from(&last);
            }
        }
        let next = if found.len() == limit { last_found } else { last };
        Ok((found, next))
    }
}
