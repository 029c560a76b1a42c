//! Files and their versions. `authz/lookup.rs` finds a file for a caller.

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, NULL_VERSION};

use crate::authz::{Authorized, Horizon, S3Action, Target, Viewer};
use crate::kv::KvRead;
use crate::rows::files::Files;
use crate::rows::heads::Heads;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, Tail};
use crate::rules::versioning::has_versions;
use crate::rules::versions::head_for;

/// What all versions of a file have in common. The head of a name says it too, so finding a file by its name
/// needs no look-up of the file's own row.
#[derive(Clone, Debug, PartialEq)]
pub struct FileFacts {
    pub key: String,
    pub created_unix_ms: u64,
    /// Another file took its name.
    pub detached: bool,
}

impl From<v1::FileRow> for FileFacts {
    fn from(row: v1::FileRow) -> Self {
        Self { key: row.key, created_unix_ms: row.created_unix_ms, detached: row.detached }
    }
}

/// A file in one of its versions.
#[derive(Clone, Debug, PartialEq)]
pub struct FileView {
    pub bucket: v1::BucketRow,
    pub file_id: FileId,
    pub file: FileFacts,
    /// Of the content, or of the delete marker if `row` is None.
    pub version: u64,
    /// None: the file is deleted.
    pub row: Option<v1::VersionRow>,
    /// If `row` is None: when the file was deleted, and by whom.
    pub marker: Option<v1::HeadRow>,
    /// The head names this version.
    pub current: bool,
}

impl FileView {
    /// What S3 calls this version. Empty if it does not show it.
    pub fn version_id(&self) -> String {
        match (&self.row, &self.marker) {
            (Some(row), _) if row.expires_ms == 0 => version_id(&self.bucket, row.own_id, self.version),
            (None, Some(marker)) if marker.marker => version_id(&self.bucket, marker.own_id, self.version),
            _ => String::new(),
        }
    }

    /// A delete marker that is a version has a row too. It is shown like any other delete marker.
    fn with_marker(self) -> Self {
        let file = v1::FileRow { created_unix_ms: self.file.created_unix_ms, ..Default::default() };
        let row = self.row.as_ref().filter(|row| row.marker);
        match row.map(|row| head_for(self.file_id, &file, self.version, row)) {
            Some(marker) => Self { row: None, marker: Some(marker), ..self },
            None => self,
        }
    }
}

/// What S3 calls a version that it shows. Empty if it does not name versions of this bucket.
pub fn version_id(bucket: &v1::BucketRow, own_id: bool, version: u64) -> String {
    match (has_versions(bucket), own_id) {
        (false, _) => String::new(),
        (true, true) => version.to_string(),
        (true, false) => "null".to_owned(),
    }
}

pub fn head(kv: &dyn KvRead, bucket: BucketId, key: &str) -> Result<Option<v1::HeadRow>, DfsError> {
    Ok(rows::get::<Heads>(kv, &(bucket, Tail(key.to_owned())))?)
}

/// A file in this version, or in its current one.
pub(crate) fn file_view(
    kv: &dyn KvRead,
    bucket: v1::BucketRow,
    file_id: FileId,
    file: FileFacts,
    head: Option<v1::HeadRow>,
    version: Option<u64>,
) -> Result<FileView, DfsError> {
    let version = match version {
        Some(NULL_VERSION) => Some(null_version(kv, file_id, head.as_ref())?),
        version => version,
    };
    let current = head.as_ref().map(|head| (head.version, head.deleted));
    let (version, deleted) = match (version, current) {
        (Some(asked), Some((head, deleted))) if asked == head => (asked, deleted),
        (Some(asked), _) => (asked, false),
        (None, Some(current)) => current,
        (None, None) => return Err(not_found(format!("file {file_id} has no current version"))),
    };
    let row = if deleted {
        None
    } else {
        let row = rows::get::<Versions>(kv, &(file_id, Newest(version)))?;
        Some(row.ok_or_else(|| not_found(format!("file {file_id} has no version {version}")))?)
    };
    let current = current.is_some_and(|(head, _)| head == version);
    let marker = head.filter(|_| deleted);
    Ok(FileView { bucket, file_id, file, version, row, marker, current }.with_marker())
}

/// The number of the version that S3 calls `null`. Errors: `not_found`.
pub(super) fn null_version(
    kv: &dyn KvRead,
    file_id: FileId,
    head: Option<&v1::HeadRow>,
) -> Result<u64, DfsError> {
    if let Some(head) = head.filter(|head| !head.own_id && (!head.deleted || head.marker)) {
        return Ok(head.version);
    }
    match rows::get::<Files>(kv, &file_id)?.map_or(NULL_VERSION, |file| file.null_version) {
        NULL_VERSION => Err(not_found(format!("file {file_id} has no version `null`"))),
        version => Ok(version),
    }
}

/// The history of a file, newest first: its delete marker, if it is deleted now, and the versions that are kept. At
/// most `limit` of them, and only those older than `before` if that is given. It ends at the viewer's horizon.
pub fn history(
    kv: &dyn KvRead,
    viewer: &Viewer,
    found: &Authorized<FileView>,
    before: Option<u64>,
    limit: usize,
) -> Result<Vec<FileView>, DfsError> {
    let file_id = found.file_id;
    let bucket_id = BucketId::from_slice(&found.bucket.bucket_id)?;
    let head = if found.file.detached { None } else { head(kv, bucket_id, &found.file.key)? };
    let current = head.as_ref().map(|head| head.version);
    // A delete marker that is a version is found among the versions.
    let alone = |head: &v1::HeadRow| head.deleted && !head.marker;
    let marker = head.filter(alone).filter(|head| before.is_none_or(|before| head.version < before));
    let mut page: Vec<FileView> = marker
        .map(|marker| FileView {
            version: marker.version,
            row: None,
            current: true,
            marker: Some(marker),
            ..FileView::clone(found)
        })
        .into_iter()
        .collect();
    let target = Target::file(&found.bucket, &found.file.key);
    let horizon = Horizon::of(kv, viewer, target, S3Action::ListBucketVersions)?.for_file(kv, file_id)?;
    for (version, row) in versions_page(kv, file_id, before, limit.saturating_sub(page.len()))? {
        let current = current == Some(version);
        if !current && !horizon.shows_version(version, &row) {
            continue;
        }
        let view = FileView { version, row: Some(row), marker: None, current, ..FileView::clone(found) };
        page.push(view.with_marker());
    }
    page.truncate(limit);
    Ok(page)
}

/// Up to `limit` versions of a file, newest first, and only those older than `before` if that is given.
pub fn versions_page(
    kv: &dyn KvRead,
    file_id: FileId,
    before: Option<u64>,
    limit: usize,
) -> Result<Vec<(u64, v1::VersionRow)>, DfsError> {
    let after = before.map(|version| (file_id, Newest(version)));
    let page = rows::scan::<Versions>(kv, &file_id, after.as_ref(), limit)?;
    Ok(page.into_iter().map(|((_, version), row)| (version.0, row)).collect())
}

pub fn version(kv: &dyn KvRead, file: FileId, version: u64) -> Result<Option<v1::VersionRow>, DfsError> {
    Ok(rows::get::<Versions>(kv, &(file, Newest(version)))?)
}

fn not_found(message: String) -> DfsError {
    DfsError::new(ErrorCode::NotFound, message)
}

#[cfg(test)]
mod tests {
    use dfs_types::{Action, DfsPath};

    use super::*;
    use crate::query::{find_by_id, find_by_path};
    use crate::testing::{World, bucket, delete, put_inline, rename};

    #[test]
    fn files_by_path_and_id_for_those_who_may_see_them() {
        let mut world = World::new();
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        let id = world.ok(ann, bucket("photos", 3, 1000)).created_id;
        let one = world.ok(ann, put_inline(&id, "a", b"one"));
        let two = world.ok(ann, put_inline(&id, "a", b"two"));
        let file = FileId::from_slice(&one.file_id).unwrap();
        let path: DfsPath = "/photos/a".parse().unwrap();
        let by_path = |world: &World, who, version| {
            find_by_path(&world.kv, &world.viewer(who), &path, version, Action::Read)
        };
        let by_id = |world: &World, who, version| {
            find_by_id(&world.kv, &world.viewer(who), file, version, Action::Read)
        };
        let code = |found: Result<Authorized<FileView>, DfsError>| found.unwrap_err().code;

        let view = by_path(&world, ann, None).unwrap();
        assert_eq!((view.version, view.current), (two.version, true));
        assert_eq!(by_id(&world, ann, None).unwrap(), view);
        let old = by_id(&world, world.admin, Some(one.version)).unwrap();
        assert!(!old.current && old.content().unwrap().expires_ms > 0);
        assert_eq!(code(by_path(&world, bob, None)), ErrorCode::BucketNotFound);
        assert_eq!(code(by_id(&world, bob, None)), ErrorCode::NotFound);
        assert_eq!(code(by_id(&world, ann, Some(3))), ErrorCode::NotFound);

        world.ok(ann, delete(&id, "a"));
        let gone = by_path(&world, ann, None).unwrap();
        assert!(gone.row.is_none() && gone.current);
        // The delete marker says when, and is the newest of the history; the cursor goes through it.
        let marker = gone.marker.clone().unwrap();
        assert_eq!((marker.version, marker.owner.as_ref()), (gone.version, ann.as_bytes().as_slice()));
        assert!(marker.unix_ms > 0);
        let history = |before, limit| -> Vec<(u64, bool)> {
            let page = history(&world.kv, &world.viewer(ann), &gone, before, limit).unwrap();
            page.iter().map(|view| (view.version, view.row.is_none() && view.current)).collect()
        };
        let (newest, second, first) = ((gone.version, true), (two.version, false), (one.version, false));
        assert_eq!(history(None, 9), [newest, second, first]);
        assert_eq!(history(None, 1), [newest]);
        assert_eq!(history(Some(gone.version), 1), [second]);
        assert_eq!(history(Some(two.version), 9), [first]);
        assert!(by_path(&world, ann, Some(two.version)).unwrap().row.is_some());

        // Replaced by a rename, the file has no current version, but still its old ones.
        world.ok(ann, put_inline(&id, "b", b"three"));
        world.ok(ann, rename(&id, "b", "a"));
        assert_eq!(code(by_id(&world, ann, None)), ErrorCode::NotFound);
        assert!(by_id(&world, ann, Some(two.version)).unwrap().row.is_some());
        let versions = versions_page(&world.kv, file, None, 9).unwrap();
        assert_eq!(versions.iter().map(|(v, _)| *v).collect::<Vec<_>>(), [two.version, one.version]);
        assert_eq!(versions_page(&world.kv, file, Some(two.version), 9).unwrap().len(), 1);
    }
}
