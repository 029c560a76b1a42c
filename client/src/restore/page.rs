//! What the files of a folder were at a restore point, a page at a time, for a caller that keeps nothing but a cursor.
//!
//! Each page reads the change feed again and keeps only the changes of its own keys. The cursor has the position at which the
//! first page stopped reading, so what a restore itself changes does not make later pages slower, and what others change
//! meanwhile is told apart.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use dfs_proto::v1::list_entry::Kind;
use dfs_proto::v1::{FileChange, FileInfo, RestorePoint};
use dfs_types::{DfsError, ErrorCode};
use futures::{StreamExt as _, stream};

use super::feed::FeedScope;
use super::history::{Candidate, Gap, shows_a_file_at};
use super::outcome::{Resolved, RestorePage};
use crate::{Client, ListPage, Listing, Result};

const MAX_FEED_PAGES: usize = 256;
const MAX_CHANGED_KEYS: usize = 1000;
const CONCURRENT_HISTORIES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Depth {
    /// The prefix is the key of a file.
    File,
    /// Files and folders directly in a folder.
    Folder,
    Tree,
}

/// Selects files by their delete markers.
#[derive(Clone, Debug)]
pub struct DeletedBy {
    /// None: any user.
    pub user: Option<String>,
    pub versions: RangeInclusive<u64>,
}

#[derive(Clone, Debug)]
pub struct PageRequest {
    pub bucket: String,
    pub prefix: String,
    pub depth: Depth,
    pub point: RestorePoint,
    /// Of the deleted files only these.
    pub deleted_by: Option<DeletedBy>,
    /// At which the user saw what a restore to a time would do.
    pub position: Option<u64>,
    pub cursor: String,
}

/// It covers at most 1,000 keys of the listing and as many of the feed.
pub async fn read_page(client: &Client, request: &PageRequest) -> Result<RestorePage> {
    let point = request.point;
    let (until, after) = request.start()?;
    let scope =
        FeedScope { max_pages: MAX_FEED_PAGES, until, ..FeedScope::new(&request.bucket, &request.prefix) };
    let mut window = KeyWindow { request, after, changes: BTreeMap::new(), is_cut: false };
    let read = scope.changes_since(client, point, |change| window.add(change)).await?;
    let listing = Listing {
        delimiter: if request.depth == Depth::Folder { "/" } else { "" }.to_owned(),
        limit: u32::from(request.depth == Depth::File),
        include_deleted: true,
        start_after: after.to_owned(),
        ..Listing::under(&request.bucket, &request.prefix)
    };
    let listed = client.list_with_earlier(listing, Some(point)).await?;
    // Without a feed, only the listing has a position.
    let until = point.as_of_unix_ms.map(|_| read.until.min(listed.position));
    let (mut page, candidates) = window.join(listed, until.unwrap_or(u64::MAX))?;
    page.position = until.map(|until| until.min(request.position.unwrap_or(u64::MAX)));
    page.is_partial = read.is_partial;

    let searching = stream::iter(candidates).map(|file| search(client, file, point));
    let searched: Vec<_> = searching.buffered(CONCURRENT_HISTORIES).collect().await;
    let mut files = Vec::new();
    for (file, result) in searched {
        match result {
            Ok(()) => files.push(file),
            Err(error) => page.failed.push((file.head.path, error)),
        }
    }
    let added = scope.add_last_changes(client, point, &mut files).await;
    match added {
        Err(error) if error.code == ErrorCode::LimitExceeded => page.fail_doubtful(&mut files),
        added => added?,
    }
    let resolving = stream::iter(files).map(|file| resolve(client, file, point));
    let resolved: Vec<_> = resolving.buffered(CONCURRENT_HISTORIES).collect().await;
    for (file, result) in resolved {
        page.add(file, result, point);
    }
    Ok(page)
}

async fn search(client: &Client, mut file: Candidate, point: RestorePoint) -> (Candidate, Result<()>) {
    let result = file.search(client, point).await;
    (file, result)
}

async fn resolve(client: &Client, file: Candidate, point: RestorePoint) -> (Candidate, Resolved) {
    let result = file.resolve(client, point).await;
    (file, result)
}

impl DeletedBy {
    pub fn has(&self, head: &FileInfo) -> bool {
        self.versions.contains(&head.version)
            && self.user.as_ref().is_none_or(|user| *user == head.owner_name)
    }
}

impl PageRequest {
    /// Up to where the feed is read, and the key behind which the page begins.
    fn start(&self) -> Result<(u64, &str)> {
        if self.cursor.is_empty() {
            // The marker of a folder is no entry of it.
            return Ok((u64::MAX, if self.depth == Depth::Folder { self.prefix.as_str() } else { "" }));
        }
        let parsed =
            self.cursor.split_once(':').and_then(|(until, key)| Some((until.parse::<u64>().ok()?, key)));
        parsed.ok_or_else(|| DfsError::new(ErrorCode::InvalidArgument, "the cursor is not one of ours"))
    }

    fn path(&self, key: &str) -> String {
        format!("/{}/{key}", self.bucket)
    }

    fn key<'k>(&self, kind: &'k Kind) -> &'k str {
        match kind {
            Kind::File(head) => head.path.get(self.bucket.len() + "//".len()..).unwrap_or_default(),
            Kind::CommonPrefix(prefix) => prefix,
        }
    }
}

/// The first change of each of the first keys behind `after`.
struct KeyWindow<'a> {
    request: &'a PageRequest,
    after: &'a str,
    changes: BTreeMap<String, FileChange>,
    /// Later keys have changed too.
    is_cut: bool,
}

impl KeyWindow<'_> {
    fn add(&mut self, change: FileChange) {
        let PageRequest { prefix, depth, point, .. } = self.request;
        let Some(name) = change.key.strip_prefix(prefix.as_str()) else { return };
        let key = match (*depth, name.find('/')) {
            (Depth::File, _) if !name.is_empty() => return,
            (Depth::Folder, Some(_)) if !shows_a_file_at(&change, point.as_of_unix_ms()) => return,
            (Depth::Folder, Some(slash)) => change.key[..=prefix.len() + slash].to_owned(),
            _ => change.key.clone(),
        };
        if key.as_str() > self.after {
            self.changes.entry(key).or_insert(change);
        }
        if self.changes.len() > MAX_CHANGED_KEYS {
            self.changes.pop_last();
            self.is_cut = true;
        }
    }

    /// Pairs the changes with a page of the listing, as far as both reach. Also returns the files that need a closer look.
    fn join(self, listed: ListPage, until: u64) -> Result<(RestorePage, Vec<Candidate>)> {
        let Self { request, after, mut changes, is_cut } = self;
        let kinds: Vec<Kind> = listed.entries.into_iter().filter_map(|entry| entry.kind).collect();
        let listed_to =
            (!listed.next_cursor.is_empty()).then(|| kinds.last().map_or("", |kind| request.key(kind)));
        let changed_to = changes.keys().next_back().filter(|_| is_cut).map(String::as_str);
        let mut last = listed_to.into_iter().chain(changed_to).min().map(str::to_owned);
        let mut page = RestorePage::default();
        if request.depth == Depth::File {
            last = Some(request.prefix.clone());
        } else if let Some(last) = &last {
            if last.as_str() <= after {
                return Err(DfsError::new(ErrorCode::Internal, "the listing of the folder does not advance"));
            }
            page.next_cursor = format!("{until}:{last}");
        }
        let is_in_page = |key: &str| key > after && last.as_deref().is_none_or(|last| key <= last);
        let mut earlier: BTreeMap<_, _> =
            listed.earlier.into_iter().map(|one| (one.path.clone(), one)).collect();
        let mut candidates = Vec::new();
        for kind in kinds.into_iter().filter(|kind| is_in_page(request.key(kind))) {
            let next_change = changes.remove(request.key(&kind));
            match kind {
                Kind::CommonPrefix(prefix) => {
                    page.folders.insert(request.path(&prefix));
                }
                Kind::File(head) => {
                    let is_chosen = request.deleted_by.as_ref().is_none_or(|by| by.has(&head));
                    if is_chosen && (request.point.concerns(&head) || next_change.is_some()) {
                        let earlier = earlier.remove(&head.path);
                        candidates.push(Candidate { head, earlier, next_change, last_change: None });
                    } else if !head.deleted {
                        page.unchanged.push(head);
                    }
                }
            }
        }
        for (key, change) in changes {
            if !is_in_page(&key) || !shows_a_file_at(&change, request.point.as_of_unix_ms()) {
                continue;
            }
            if request.depth == Depth::Folder && key.ends_with('/') {
                page.folders.insert(request.path(&key));
            } else {
                page.gaps.push((request.path(&key), Gap::FileGone));
            }
        }
        Ok((page, candidates))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use dfs_proto::v1::{FileChangeKind, ListEntry};

    use super::*;

    fn request(prefix: &str, depth: Depth) -> PageRequest {
        let point = RestorePoint { as_of_unix_ms: Some(100), deleted_since_unix_ms: 0 };
        let (bucket, prefix) = ("b".to_owned(), prefix.to_owned());
        PageRequest { bucket, prefix, depth, point, deleted_by: None, position: None, cursor: String::new() }
    }

    fn file(key: &str, updated_unix_ms: u64) -> FileInfo {
        FileInfo { path: format!("/b/{key}"), updated_unix_ms, ..Default::default() }
    }

    /// The page, and the paths of its candidates. The feed has a delete of each key in `deleted`.
    fn join(
        request: &PageRequest,
        files: &[FileInfo],
        more: bool,
        deleted: &[&str],
    ) -> (RestorePage, Vec<String>) {
        let (_, after) = request.start().unwrap();
        let mut window = KeyWindow { request, after, changes: BTreeMap::new(), is_cut: false };
        for key in deleted {
            let kind = FileChangeKind::Delete.into();
            window.add(FileChange { key: (*key).to_owned(), kind, ..Default::default() });
        }
        let entries = files
            .iter()
            .map(|file| ListEntry { kind: Some(Kind::File(file.clone())), ..Default::default() })
            .collect();
        let next_cursor = if more { "more" } else { "" }.to_owned();
        let (page, candidates) =
            window.join(ListPage { entries, next_cursor, ..Default::default() }, 7).unwrap();
        (page, candidates.into_iter().map(|file| file.head.path).collect())
    }

    #[test]
    fn a_name_that_is_gone_is_in_the_page_of_its_neighbours() {
        let (mut request, gone) = (request("", Depth::Tree), ["b", "d"]);
        let (page, changed) = join(&request, &[file("a", 100), file("c", 101)], true, &gone);
        assert_eq!((page.unchanged, changed), (vec![file("a", 100)], vec!["/b/c".to_owned()]));
        assert_eq!((page.gaps, page.next_cursor.as_str()), (vec![("/b/b".to_owned(), Gap::FileGone)], "7:c"));
        request.cursor = page.next_cursor;
        let (page, _) = join(&request, &[], false, &gone);
        assert_eq!((page.gaps, page.next_cursor.as_str()), (vec![("/b/d".to_owned(), Gap::FileGone)], ""));
    }

    #[test]
    fn a_page_ends_where_its_changes_end() {
        let keys: Vec<String> = (0..=MAX_CHANGED_KEYS).rev().map(|n| format!("{n:04}")).collect();
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let (page, changed) = join(&request("", Depth::Tree), &[file("1000", 101)], false, &keys);
        assert_eq!((page.gaps.len(), changed.len(), page.next_cursor.as_str()), (1000, 0, "7:0999"));
    }

    #[test]
    fn a_folder_that_is_gone_is_one_entry_and_a_file_has_no_neighbours() {
        let (page, _) = join(&request("a/", Depth::Folder), &[], false, &["a/", "a/x/1", "a/x/2"]);
        assert_eq!((page.folders, page.gaps.len()), (BTreeSet::from(["/b/a/x/".to_owned()]), 0));
        let (page, changed) = join(&request("a", Depth::File), &[file("ab", 101)], true, &["ac"]);
        assert_eq!((page.gaps.len(), changed.len(), page.next_cursor.as_str()), (0, 0, ""));
    }

    /// "Restore all" in the console also brought back what had been deleted earlier on purpose.
    #[test]
    fn only_the_files_of_one_deletion_are_chosen() {
        let deleted = |key: &str, version: u64, user: &str| FileInfo {
            deleted: true,
            version,
            owner_name: user.to_owned(),
            ..file(key, 1)
        };
        let files =
            [deleted("a", 4, "ann"), deleted("b", 5, "ann"), deleted("c", 6, "bob"), deleted("d", 8, "ann")];
        let deleted_by = Some(DeletedBy { user: Some("ann".to_owned()), versions: 5..=7 });
        let request = PageRequest { point: RestorePoint::default(), deleted_by, ..request("", Depth::Tree) };
        assert_eq!(join(&request, &files, false, &[]).1, ["/b/b"]);
    }
}
