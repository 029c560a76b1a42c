//! The steps of a restore that `dfsctl restore` and the web console share. They are no stable part of the SDK.

mod copies;
mod feed;
mod history;
mod outcome;
mod page;

pub use copies::copy_all;
pub use feed::{FeedScope, NextChanges};
pub use history::{Action, Candidate, Gap, shows_a_file_at};
pub use outcome::RestorePage;
pub use page::{DeletedBy, Depth, PageRequest, read_page};

use dfs_proto::v1::list_entry::Kind;
use dfs_proto::v1::{FileInfo, ListRequest};

use crate::{Client, Result};

/// One page of the deleted files below a prefix, and the next cursor. It may be empty and still have one.
pub async fn trash_page(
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
        only_deleted: true,
        ..Default::default()
    };
    let page = client.ask(request).await?;
    let files = page.entries.into_iter().filter_map(|entry| match entry.kind {
        // An older server lists the other files too.
        Some(Kind::File(head)) if head.deleted => Some(head),
        _ => None,
    });
    Ok((files.collect(), page.next_cursor))
}
