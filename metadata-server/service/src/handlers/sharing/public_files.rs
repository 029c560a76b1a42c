//! Tells those who manage a bucket what anonymous callers can do with its files.

use std::sync::Arc;

use dfs_proto::v1;
use dfs_types::DfsError;
use dfs_types::path::split_path;
use metadata_core::authz::{Action, EVERYONE};
use metadata_core::query::{self, ReportEntry};

use super::access_report::entry;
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
            let (mut paths, mut entries) = (Vec::new(), Vec::new());
            for (key, access) in page.entries {
                let path = format!("/{bucket}/{key}");
                paths.extend(access.reads_all().then(|| path.clone()));
                let found = ReportEntry::new(v1::ReaderKind::Public, EVERYONE, access);
                entries.push(v1::PublicPath { path, access: Some(entry(&view, bucket.as_str(), &found)?) });
            }
            Ok(v1::ListPublicFilesResponse {
                paths,
                entries,
                next_cursor: page.next_cursor,
                position: view.position().0,
            })
        })
        .await
    }
}
