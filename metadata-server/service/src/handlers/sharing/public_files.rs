//! Tells those who manage a bucket which of its files anonymous callers can read.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::path::split_path;
use metadata_core::authz::Action;
use metadata_core::query;

use crate::pipeline::session::Session;

impl Session {
    pub(crate) async fn list_public_files(
        &self,
        request: v1::ListPublicFilesRequest,
    ) -> Result<v1::ListPublicFilesResponse, DfsError> {
        let view = self.view().await?;
        self.scan(move |session| {
            let (bucket, folder) = split_path(&request.path)?;
            let (viewer, tags) = (session.viewer()?, Arc::clone(&session.operations.parts));
            let listing = || query::listing(&view, viewer, bucket.as_str(), folder, Action::List);
            let mut cursor = request.cursor.clone();
            if !cursor.is_empty() {
                cursor = session.opened_cursor(&*listing()?, &cursor)?;
            }
            let place = (bucket.as_str(), folder);
            let mut page = query::public_files(&view, viewer, tags, place, request.recursive, &cursor)?;
            if !page.next_cursor.is_empty() {
                page.next_cursor = session.sealed_cursor(&*listing()?, &page.next_cursor)?;
            }
            Ok(v1::ListPublicFilesResponse {
                paths: page.keys.iter().map(|key| format!("/{bucket}/{key}")).collect(),
                next_cursor: page.next_cursor,
                position: view.position().0,
            })
        })
        .await
    }
}
