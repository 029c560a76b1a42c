//! `ListDeletions` and `PurgeTrash`, on the deleted files below a folder.
//!
//! A folder is deleted file by file, and nothing records which deletes belong together. So a deletion is a run of one user's
//! deletes without a pause. An id in each delete marker would be exact, but S3 tools and older clients would not send it.

use dfs_client::restore::{PurgeScope, trash_page};
use dfs_client::v1::{EndedShares, FileInfo};
use dfs_client::{Client, Condition, DfsError, ErrorCode, Result};
use dfs_types::path::split_path;
use futures::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::wire::{FileFailure, Version};

/// A longer pause begins another deletion.
const DELETION_PAUSE_MS: u64 = 2000;
/// They come back in the next request, which has a limit.
const MAX_DELETIONS: usize = 30;
const TRASH_PAGES_PER_CALL: usize = 10;
const CONCURRENT_DELETES: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeletionsForm {
    path: String,
    #[serde(default)]
    cursor: String,
    /// Of the response that had the cursor.
    #[serde(default)]
    deletions: Vec<Deletion>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PurgeForm {
    path: String,
    /// Of the listing that the user has seen. What was deleted later stays in the trash.
    position: Version,
    /// Also the versions that moved files have left under their old names. The trash does not list them, but they keep a bucket
    /// from being deleted.
    #[serde(default)]
    with_moved: bool,
    #[serde(default)]
    cursor: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Deletion {
    user: String,
    files: u64,
    first_unix_ms: u64,
    last_unix_ms: u64,
    first_version: Version,
    last_version: Version,
}

pub async fn list_deletions(client: &Client, form: DeletionsForm) -> Result<Value> {
    let DeletionsForm { path, mut cursor, mut deletions } = form;
    let (bucket, prefix) = folder(&path)?;
    for _ in 0..TRASH_PAGES_PER_CALL {
        let (files, next_cursor) = trash_page(client, &bucket, prefix, &cursor).await?;
        deletions.extend(files.into_iter().map(Deletion::of));
        cursor = next_cursor;
        if cursor.is_empty() {
            break;
        }
    }
    Ok(json!({ "deletions": merged(deletions), "nextCursor": cursor }))
}

pub async fn purge(client: &Client, form: PurgeForm) -> Result<Value> {
    let (bucket, prefix) = folder(&form.path)?;
    let scope = if form.with_moved { PurgeScope::WithMoved } else { PurgeScope::Trash };
    let (files, next_cursor) = scope.page(client, &bucket, prefix, &form.cursor).await?;
    let listed = files.len();
    let seen: Vec<(String, u64)> = files
        .into_iter()
        .filter(|marker| marker.version.max(marker.arrived_position) <= form.position.0)
        .map(|marker| (marker.path, marker.version))
        .collect();
    let count = seen.len();
    let (failed, _) = delete_all(client, seen, Removal::Purge(scope)).await;
    Ok(json!({
        "purged": count - failed.len(),
        "newer": listed - count,
        "failed": failed,
        "nextCursor": next_cursor,
    }))
}

#[derive(Clone, Copy)]
pub enum Removal {
    Delete,
    /// Of a deleted file. The version is that of its delete marker.
    Purge(PurgeScope),
}

/// Deletes each path if it has this version. Returns those that stay, and the shares of the folders that this has emptied.
pub async fn delete_all(
    client: &Client,
    files: Vec<(String, u64)>,
    removal: Removal,
) -> (Vec<FileFailure>, EndedShares) {
    let deleting = stream::iter(files).map(|(path, version)| delete(client, path, version, removal));
    let outcomes: Vec<_> = deleting.buffered(CONCURRENT_DELETES).collect().await;
    let (mut failed, mut all) = (Vec::new(), EndedShares::default());
    for (path, outcome) in outcomes {
        match outcome {
            Ok(ended) => {
                all.links.extend(ended.links);
                all.grants.extend(ended.grants);
                all.more += ended.more;
            }
            Err(error) => failed.push(FileFailure::new(path, error)),
        }
    }
    (failed, all)
}

async fn delete(
    client: &Client,
    path: String,
    version: u64,
    removal: Removal,
) -> (String, Result<EndedShares>) {
    let condition = Condition { if_version: Some(version), ..Condition::default() };
    let removed = match removal {
        Removal::Delete => client.delete(path.clone(), condition, false).await,
        Removal::Purge(scope) => scope.purge(client, &path, version).await,
    };
    (path, removed.map(|removed| removed.ended_shares.unwrap_or_default()))
}

fn folder(path: &str) -> Result<(String, &str)> {
    if !path.ends_with('/') {
        return Err(DfsError::new(ErrorCode::InvalidArgument, "the path of a folder ends with a slash"));
    }
    let (bucket, prefix) = split_path(path)?;
    Ok((bucket.as_str().to_owned(), prefix))
}

impl Deletion {
    fn of(marker: FileInfo) -> Self {
        let (unix_ms, version) = (marker.updated_unix_ms, Version(marker.version));
        Self {
            user: marker.owner_name,
            files: 1,
            first_unix_ms: unix_ms,
            last_unix_ms: unix_ms,
            first_version: version,
            last_version: version,
        }
    }
}

/// The newest ones, newest first.
fn merged(mut parts: Vec<Deletion>) -> Vec<Deletion> {
    parts.sort_by(|a, b| (&a.user, a.first_unix_ms).cmp(&(&b.user, b.first_unix_ms)));
    parts.dedup_by(|next, run| {
        let goes_on =
            next.user == run.user && next.first_unix_ms.saturating_sub(run.last_unix_ms) <= DELETION_PAUSE_MS;
        if goes_on {
            run.files = run.files.saturating_add(next.files);
            run.last_unix_ms = run.last_unix_ms.max(next.last_unix_ms);
            run.first_version = run.first_version.min(next.first_version);
            run.last_version = run.last_version.max(next.last_version);
        }
        goes_on
    });
    parts.sort_by_key(|deletion| std::cmp::Reverse(deletion.last_version));
    parts.truncate(MAX_DELETIONS);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delete_at(user: &str, unix_ms: u64) -> Deletion {
        let owner_name = user.to_owned();
        Deletion::of(FileInfo {
            owner_name,
            updated_unix_ms: unix_ms,
            version: unix_ms,
            ..Default::default()
        })
    }

    #[test]
    fn a_deletion_ends_at_a_pause_and_has_one_user_whatever_the_pages() {
        let mut deletions =
            merged(vec![delete_at("ann", 13_000), delete_at("ann", 10_000), delete_at("ann", 1)]);
        assert_eq!(deletions.len(), 3);
        deletions.extend([delete_at("bob", 11_000), delete_at("ann", 11_500)]);
        let deletions = merged(deletions);
        let runs = deletions
            .iter()
            .map(|run| (run.user.as_str(), run.files, run.first_version.0, run.last_version.0));
        assert_eq!(
            Vec::from_iter(runs),
            [("ann", 3, 10_000, 13_000), ("bob", 1, 11_000, 11_000), ("ann", 1, 1, 1)]
        );
    }

    #[test]
    fn only_the_newest_deletions_are_kept() {
        let deletions = merged((1..=100).map(|minute| delete_at("ann", minute * 60_000)).collect());
        assert_eq!((deletions.len(), deletions[0].last_unix_ms), (MAX_DELETIONS, 6_000_000));
    }
}
