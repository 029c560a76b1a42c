//! Lists and empties the trash. The server decides what is in it, and what a purge spares.

use dfs_proto::v1::list_entry::Kind;
use dfs_proto::v1::{DeleteResponse, FileInfo, ListRequest, PurgeDeletedRequest};
use dfs_types::DfsPath;

use crate::{Client, Result};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PurgeScope {
    Trash,
    /// Also the versions that moved files have left under their old names, which keep a bucket from being deleted.
    WithMoved,
}

impl PurgeScope {
    /// One page of the delete markers below a prefix, and the next cursor. It may be empty and still have one.
    pub async fn page(
        self,
        client: &Client,
        bucket: &str,
        prefix: &str,
        cursor: &str,
    ) -> Result<(Vec<FileInfo>, String)> {
        let request = ListRequest {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            cursor: cursor.to_owned(),
            include_deleted: true,
            only_deleted: self == Self::Trash,
            ..Default::default()
        };
        let page = client.ask(request).await?;
        let files = page.entries.into_iter().filter_map(|entry| match entry.kind {
            // An older server ignores `only_deleted`.
            Some(Kind::File(head)) if head.deleted => Some(head),
            _ => None,
        });
        Ok((files.collect(), page.next_cursor))
    }

    /// As [`Client::purge_deleted`].
    pub async fn purge(self, client: &Client, path: &str, marker: u64) -> Result<DeleteResponse> {
        let path: DfsPath = path.parse()?;
        let build = |mutation| PurgeDeletedRequest {
            mutation: Some(mutation),
            path: path.to_string(),
            version: marker,
            with_moved: self == Self::WithMoved,
        };
        client.change(build).await
    }
}

/// One page of the deleted files below a prefix, and the next cursor. It may be empty and still have one.
pub async fn trash_page(
    client: &Client,
    bucket: &str,
    prefix: &str,
    cursor: &str,
) -> Result<(Vec<FileInfo>, String)> {
    PurgeScope::Trash.page(client, bucket, prefix, cursor).await
}
