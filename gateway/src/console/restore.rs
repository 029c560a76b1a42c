//! `BrowseAsOf` and `RestorePath`: a folder as it was, and the way back to that. Each call does one page, with the rules of
//! `dfsctl restore`.
//!
//! Newer files are deleted after all copies, because a folder that is empty for a moment loses its links and grants. If that takes
//! more than the last page, all pages are read a second time.

use dfs_client::restore::{Action, DeletedBy, Depth, Gap, PageRequest, copy_all, read_page};
use dfs_client::v1::{BatchedCopy, EndedShares, RestorePoint};
use dfs_client::{Client, DfsError, ErrorCode, Progress, Result};
use dfs_types::path::split_path;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::trash::{Removal, delete_all};
use super::wire::{FileFailure, Version};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BrowseForm {
    path: String,
    as_of_unix_ms: u64,
    #[serde(default)]
    cursor: String,
}

/// The path of a folder ends with a slash.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestoreForm {
    path: String,
    /// None: deleted files come back.
    as_of_unix_ms: Option<u64>,
    deletion: Option<DeletionForm>,
    /// Of the dry run that the user has confirmed. None: that of the first page.
    position: Option<Version>,
    #[serde(default)]
    delete_newer: bool,
    #[serde(default)]
    dry_run: bool,
    #[serde(default)]
    cursor: String,
}

/// An entry of `ListDeletions` fits, so other fields are ignored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DeletionForm {
    user: Option<String>,
    first_version: Version,
    last_version: Version,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EarlierFile {
    path: String,
    version: Version,
    size: u64,
    unix_ms: u64,
    /// `same`, `changed` or `deleted`.
    now: &'static str,
}

pub async fn browse(client: &Client, form: BrowseForm) -> Result<Value> {
    if !form.path.ends_with('/') {
        return Err(invalid("the path of a folder ends with a slash"));
    }
    let request = page_request(&form.path, Depth::Folder, Some(form.as_of_unix_ms), form.cursor)?;
    let page = read_page(client, &request).await?;
    let mut files = Vec::new();
    for head in page.unchanged {
        let (version, size, unix_ms) = (Version(head.version), head.size, head.updated_unix_ms);
        files.push(EarlierFile { path: head.path, version, size, unix_ms, now: "same" });
    }
    for (head, earlier) in page.changed.into_iter().filter(|(_, earlier)| earlier.version != 0) {
        let now = match (head.deleted, earlier.same_as_current) {
            (true, _) => "deleted",
            (false, true) => "same",
            (false, false) => "changed",
        };
        let (version, size, unix_ms) = (Version(earlier.version), earlier.size, earlier.unix_ms);
        files.push(EarlierFile { path: head.path, version, size, unix_ms, now });
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(json!({
        "folders": page.folders,
        "files": files,
        "failed": failures(page.gaps, page.failed, request.point),
        "partial": page.is_partial,
        "nextCursor": page.next_cursor,
    }))
}

/// The beginning of a cursor tells it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pass {
    Copies,
    /// An earlier page has left deletes.
    CopiesBeforeDeletes,
    Deletes,
}

impl Pass {
    fn mark(self) -> &'static str {
        match self {
            Self::Copies => "",
            Self::CopiesBeforeDeletes => "copies:",
            Self::Deletes => "deletes:",
        }
    }

    /// Also returns the cursor of the page.
    fn of(cursor: &str) -> (Self, &str) {
        let marked = |pass: Self| Some((pass, cursor.strip_prefix(pass.mark())?));
        marked(Self::CopiesBeforeDeletes).or(marked(Self::Deletes)).unwrap_or((Self::Copies, cursor))
    }
}

pub async fn restore(client: &Client, form: RestoreForm) -> Result<Value> {
    let (pass, request) = (Pass::of(&form.cursor).0, form.page_request()?);
    let mut page = read_page(client, &request).await?;
    let rewound = page.rewound_cursor();
    if pass == Pass::Deletes {
        // The first pass has reported them.
        (page.gaps, page.renamed) = (Vec::new(), 0);
    }
    let is_last = page.next_cursor.is_empty();
    let deletes_now = form.dry_run || pass == Pass::Deletes || (pass == Pass::Copies && is_last);
    let mut failed = failures(page.gaps, page.failed, request.point);
    let (mut copies, mut deletes, mut newer, mut next_pass) = (Vec::new(), Vec::new(), 0_usize, pass);
    for (head, earlier) in page.changed {
        // A file that is written meanwhile is left alone.
        let if_version = if head.deleted { 0 } else { head.version };
        let action = match Action::checked(request.point, &head, &earlier, form.delete_newer) {
            Ok(action) => action,
            Err(_) if pass == Pass::Deletes => continue,
            Err(error) => {
                failed.push(gap_failure(head.path, "came_by_rename", error));
                continue;
            }
        };
        match action {
            Action::Deleted if !deletes_now => next_pass = Pass::CopiesBeforeDeletes,
            Action::Restored if pass == Pass::Deletes => {}
            Action::Restored | Action::Deleted if page.changed_meanwhile.contains(&head.path) => {
                let message = "it changed after this restore began: restore it again to undo that too";
                failed.push(FileFailure::new(head.path, DfsError::new(ErrorCode::VersionMismatch, message)));
            }
            Action::Restored => copies.push(BatchedCopy {
                from: head.path.clone(),
                from_version: Some(earlier.version),
                to: head.path,
                if_version: Some(if_version),
                // The page has asked for consent, after a dry run.
                allow_shared: true,
            }),
            Action::Deleted => deletes.push((head.path, if_version)),
            Action::Newer => newer += 1,
            Action::Unchanged => {}
        }
    }
    let (mut restored, mut deleted, mut ended) = (copies.len(), deletes.len(), EndedShares::default());
    // The page asks who would gain access to them.
    let versions: Vec<Value> = (copies.iter().filter(|_| form.dry_run))
        .map(|copy| json!({ "path": copy.to, "version": copy.from_version.map(Version) }))
        .collect();
    if !form.dry_run {
        let progress = Progress::new();
        let versions = copy_all(client, copies.clone(), &progress).await;
        for (copy, version) in copies.into_iter().zip(versions) {
            if let Err(error) = version {
                restored -= 1;
                failed.push(FileFailure::new(copy.to, error));
            }
        }
        let (kept, shares) = delete_all(client, deletes, Removal::Delete).await;
        (deleted, ended) = (deleted - kept.len(), shares);
        failed.extend(kept);
    }
    let next_cursor = match rewound {
        _ if !is_last => format!("{}{}", next_pass.mark(), page.next_cursor),
        Some(cursor) if next_pass == Pass::CopiesBeforeDeletes => format!("{}{cursor}", Pass::Deletes.mark()),
        _ => String::new(),
    };
    let links: Vec<Value> =
        ended.links.iter().map(|link| json!({ "path": link.path, "user": link.user })).collect();
    let grants: Vec<Value> =
        ended.grants.iter().map(|grant| json!({ "path": grant.path, "name": grant.name })).collect();
    Ok(json!({
        "restored": restored,
        "versions": versions,
        "deleted": deleted,
        "newer": newer,
        "renamed": page.renamed,
        "position": page.position.map(Version),
        "failed": failed,
        "ended": { "links": links, "grants": grants, "more": ended.more },
        "partial": page.is_partial,
        "nextCursor": next_cursor,
    }))
}

impl RestoreForm {
    fn page_request(&self) -> Result<PageRequest> {
        match self.as_of_unix_ms {
            Some(_) if self.deletion.is_some() => return Err(invalid("give a time or a deletion, not both")),
            None if self.delete_newer => return Err(invalid("deleteNewer needs asOfUnixMs")),
            None if self.position.is_some() => return Err(invalid("position needs asOfUnixMs")),
            _ => {}
        }
        let depth = if self.path.ends_with('/') { Depth::Tree } else { Depth::File };
        let deleted_by = self.deletion.as_ref().map(|deletion| DeletedBy {
            user: deletion.user.clone(),
            versions: deletion.first_version.0..=deletion.last_version.0,
        });
        Ok(PageRequest {
            deleted_by,
            position: self.position.map(|position| position.0),
            ..page_request(&self.path, depth, self.as_of_unix_ms, Pass::of(&self.cursor).1.to_owned())?
        })
    }
}

fn page_request(path: &str, depth: Depth, as_of_unix_ms: Option<u64>, cursor: String) -> Result<PageRequest> {
    let (bucket, key) = split_path(path)?;
    if depth == Depth::File && key.is_empty() {
        return Err(invalid("the path of a bucket ends with a slash"));
    }
    // An empty date field must not count as a time before all files.
    if as_of_unix_ms == Some(0) {
        return Err(invalid("asOfUnixMs is 0: choose a time"));
    }
    let point = RestorePoint { as_of_unix_ms, deleted_since_unix_ms: 0 };
    let (bucket, prefix) = (bucket.as_str().to_owned(), key.to_owned());
    Ok(PageRequest { bucket, prefix, depth, point, deleted_by: None, position: None, cursor })
}

fn failures(
    gaps: Vec<(String, Gap)>,
    errors: Vec<(String, DfsError)>,
    point: RestorePoint,
) -> Vec<FileFailure> {
    let gaps = gaps.into_iter().map(|(path, gap)| {
        let code = match gap {
            Gap::FileGone => "file_gone",
            Gap::VersionGone => "version_gone",
            Gap::Unproven => "history_gap",
        };
        gap_failure(path, code, DfsError::new(ErrorCode::NotFound, gap.message(point)))
    });
    gaps.chain(errors.into_iter().map(|(path, error)| FileFailure::new(path, error))).collect()
}

fn gap_failure(path: String, code: &'static str, error: DfsError) -> FileFailure {
    FileFailure { code, reason: code.to_owned(), ..FileFailure::new(path, error) }
}

fn invalid(message: &str) -> DfsError {
    DfsError::new(ErrorCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_that_could_mean_two_things_is_refused() {
        let request = |form: Value| serde_json::from_value::<RestoreForm>(form).unwrap().page_request();
        let deletion = json!({ "user": "ann", "firstVersion": "5", "lastVersion": "7", "files": 2 });
        for form in [
            json!({ "path": "/docs/", "asOfUnixMs": 1, "deletion": deletion }),
            json!({ "path": "/docs/", "deleteNewer": true }),
            json!({ "path": "/docs/", "asOfUnixMs": 0, "deleteNewer": true }),
            json!({ "path": "/docs/", "position": "5" }),
            json!({ "path": "/docs" }),
        ] {
            assert_eq!(request(form).unwrap_err().code, ErrorCode::InvalidArgument);
        }
        let file = request(json!({ "path": "/docs/a", "deletion": deletion })).unwrap();
        assert_eq!((file.depth, file.deleted_by.unwrap().versions), (Depth::File, 5..=7));
    }
}
