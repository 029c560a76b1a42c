//! ListBucketVersions: all versions in a bucket, as S3 shows them.

use dfs_proto::v1;
use dfs_types::{BucketName, DfsError};
use metadata_core::authz::Action;
use metadata_core::query::{self, ListParams, ListedVersion};

use super::labels::Etags;
use super::listed_metadata::page_limit;
use super::namespace::OwnerNames;
use crate::pipeline::session::Session;
use crate::raft::StateView;

impl Session {
    pub(crate) async fn list_bucket_versions(
        &self,
        request: v1::ListBucketVersionsRequest,
    ) -> Result<v1::ListBucketVersionsResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| session.bucket_versions_in(&view, &request)).await
    }

    fn bucket_versions_in(
        &self,
        view: &StateView,
        request: &v1::ListBucketVersionsRequest,
    ) -> Result<v1::ListBucketVersionsResponse, DfsError> {
        let name = BucketName::new(request.bucket.as_str())?;
        let limit = page_limit(request.limit, request.with_metadata)?;
        let authorized =
            |action| query::listing(view, self.viewer()?, name.as_str(), &request.prefix, action);
        let mut listing = authorized(Action::List)?;
        if query::has_versions(&listing.bucket) {
            listing = authorized(Action::History)?;
        }
        let cursor = self.opened_cursor(&listing, &request.cursor)?;
        let params = ListParams {
            delimiter: &request.delimiter,
            cursor: &cursor,
            limit: limit as u32,
            start_after: &request.after_key,
            budget: self.random_budget(),
            ..Default::default()
        };
        let page = listing.versions(view, params, request.after_version)?;
        let next_cursor = self.list_cursor(view, &listing, page.next_cursor, page.entries.len() == limit)?;
        let position = view.position().0;
        let mut entries = Vec::with_capacity(page.entries.len());
        let (mut names, mut etags) = (OwnerNames::new(view), Etags::of(self, &listing.bucket));
        for listed in page.entries {
            let kind = match listed {
                ListedVersion::CommonPrefix(prefix) => v1::list_entry::Kind::CommonPrefix(prefix),
                ListedVersion::Version { key, file_id, version, row, current } => {
                    let row = *row;
                    v1::list_entry::Kind::File(v1::FileInfo {
                        file_id: file_id.to_vec().into(),
                        path: format!("/{name}/{key}"),
                        version,
                        size: row.size,
                        saved_bytes: row.saved_bytes,
                        updated_unix_ms: row.unix_ms,
                        origin: row.origin,
                        owner_name: names.of(&row.owner)?,
                        owner: row.owner,
                        chunks: row.chunks,
                        inline: row.inline,
                        deleted: row.marker,
                        moved: row.moved,
                        by_link: row.by_link,
                        serial: dfs_proto::serials::or_derived(row.serial, file_id.as_bytes()),
                        born_unix_ms: row.born_unix_ms,
                        position,
                        etag: etags.open(&row.sealed_etag)?,
                        // S3 names the only version of a file `null` in a bucket without versioning too.
                        version_id: match query::version_id(&listing.bucket, row.own_id, version) {
                            id if id.is_empty() => "null".to_owned(),
                            id => id,
                        },
                        current,
                        ..Default::default()
                    })
                }
            };
            entries.push(v1::ListEntry { kind: Some(kind), ..Default::default() });
        }
        if request.with_metadata {
            self.add_metadata(view, &listing, &mut entries, true)?;
        }
        Ok(v1::ListBucketVersionsResponse { entries, next_cursor, position })
    }
}
