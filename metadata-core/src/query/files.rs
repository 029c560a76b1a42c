//! Files and their versions, by path or id.

use dfs_proto::v1;
use dfs_types::{BucketId, DfsError, DfsPath, ErrorCode, FileId, NULL_VERSION};

use super::buckets::{bucket_by_id, bucket_by_name, may, not_seen};
use crate::authz::{Action, Answer, S3Action, Target, Viewer, Wish, access, may_list};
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

/// The file that a selector names, with which the viewer wants to do this. Versions that are not current also need
/// [`Action::History`]. For a deleted file `row` is None. Errors: `bucket_not_found`, `not_found`,
/// `permission_denied`, `invalid_name`, `invalid_argument`.
pub fn find_file(
    kv: &dyn KvRead,
    viewer: &Viewer,
    selector: &v1::FileSelector,
    called: impl Into<S3Action>,
) -> Result<FileView, DfsError> {
    match &selector.by {
        Some(v1::file_selector::By::Path(path)) => {
            find_by_path(kv, viewer, &path.parse()?, selector.version, called)
        }
        Some(v1::file_selector::By::FileId(id)) => {
            find_by_id(kv, viewer, FileId::from_slice(id)?, selector.version, called)
        }
        None => Err(DfsError::new(ErrorCode::InvalidArgument, "name the file by path or file_id")),
    }
}

pub fn find_by_path(
    kv: &dyn KvRead,
    viewer: &Viewer,
    path: &DfsPath,
    version: Option<u64>,
    called: impl Into<S3Action>,
) -> Result<FileView, DfsError> {
    let (name, key, called) = (path.bucket.as_str(), path.key.as_str(), called.into());
    let hidden = || not_seen(viewer, name, true);
    let missing = || not_found(format!("there is no file {path}"));
    let bucket = bucket_by_name(kv, name)?.ok_or_else(|| not_seen(viewer, name, false))?;
    let asked = Asked { kv, viewer, bucket: &bucket, key, called };
    if !asked.may_all()? {
        return Err(hidden());
    }
    if !asked.is_covered() {
        return Err(missing());
    }
    let look_up = || {
        let head = head(kv, BucketId::from_slice(&bucket.bucket_id)?, key)?.ok_or_else(missing)?;
        let file_id = FileId::from_slice(&head.file_id)?;
        let created_unix_ms = head.created_unix_ms;
        let file = FileFacts { key: key.to_owned(), created_unix_ms, detached: false };
        view(kv, bucket.clone(), file_id, file, Some(head), version)
    };
    asked.answer(look_up(), missing, hidden)
}

pub fn find_by_id(
    kv: &dyn KvRead,
    viewer: &Viewer,
    file_id: FileId,
    version: Option<u64>,
    called: impl Into<S3Action>,
) -> Result<FileView, DfsError> {
    let missing = || not_found(format!("there is no file {file_id}"));
    let file = rows::get::<Files>(kv, &file_id)?.filter(|file| !file.purged).ok_or_else(missing)?;
    let bucket_id = BucketId::from_slice(&file.bucket_id)?;
    let bucket = bucket_by_id(kv, bucket_id)?.ok_or_else(missing)?;
    let asked = Asked { kv, viewer, bucket: &bucket, key: &file.key, called: called.into() };
    if !asked.may_all()? || !asked.is_covered() {
        return Err(missing());
    }
    let look_up = || {
        let head = if file.detached { None } else { head(kv, bucket_id, &file.key)? };
        view(kv, bucket.clone(), file_id, file.clone().into(), head, version)
    };
    asked.answer(look_up(), missing, missing)
}

/// What a viewer wants to do with the file of this name.
struct Asked<'a> {
    kv: &'a dyn KvRead,
    viewer: &'a Viewer,
    bucket: &'a v1::BucketRow,
    key: &'a str,
    called: S3Action,
}

impl Asked<'_> {
    /// Whether the viewer may do this with all files, in a bucket where it is the same for all. Where it is not, this says
    /// yes, and [`Asked::answer`] decides it for the version that was found.
    fn may_all(&self) -> Result<bool, DfsError> {
        if self.bucket.has_access_row {
            return Ok(true);
        }
        may(self.kv, self.viewer, Wish::Target(Target::file(self.bucket, self.key), self.called))
    }

    fn is_covered(&self) -> bool {
        let covers = |action| self.viewer.covers(&self.bucket.name, self.key, action);
        // A ticket names settings by themselves, and `access` looks at that.
        self.called.action().is_none_or(covers)
    }

    /// The answer for this viewer. Viewers who may not do this do not learn whether there is such a file, unless they may list
    /// the bucket.
    fn answer(
        &self,
        found: Result<FileView, DfsError>,
        missing: impl Fn() -> DfsError,
        hidden: impl Fn() -> DfsError,
    ) -> Result<FileView, DfsError> {
        let Self { kv, viewer, bucket, key, called } = *self;
        // What was deleted is not for everybody who may read the bucket. For the others a deleted file does not exist.
        // Only a repeated delete finds it, because it must get its first answer again, and one that names versions, because a
        // delete marker can be a version.
        let deletes = matches!(called, S3Action::DeleteObject | S3Action::DeleteObjectVersion);
        let is_hidden = |found: &FileView| found.row.is_none() && !deletes;
        let found = match found {
            Ok(found)
                if is_hidden(&found)
                    && !access(kv, viewer, Wish::Bucket(bucket, Action::History))?.is_yes() =>
            {
                Err(missing())
            }
            Ok(found) if !viewer.covers_version(found.file_id, found.version) => Err(missing()),
            found => found,
        };
        let version = found.as_ref().ok().and_then(|found| found.row.as_ref());
        let target = Target { version, ..Target::file(bucket, key) };
        let mut answer = match bucket.has_access_row {
            true => access(kv, viewer, Wish::Target(target, called))?,
            false => Answer::Yes,
        };
        if answer.is_yes() && found.as_ref().is_ok_and(|found| !found.current) {
            answer = access(kv, viewer, Wish::Target(target, S3Action::GetObjectVersion))?;
        }
        match answer {
            Answer::Yes => found,
            _ if found.is_err() && may_list(kv, viewer, bucket, key)? => found,
            Answer::No(error) => Err(error),
            Answer::Hidden => Err(hidden()),
        }
    }
}

fn view(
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
/// most `limit` of them, and only those older than `before` if that is given.
pub fn history(
    kv: &dyn KvRead,
    found: &FileView,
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
            ..found.clone()
        })
        .into_iter()
        .collect();
    for (version, row) in versions_page(kv, file_id, before, limit.saturating_sub(page.len()))? {
        let current = current == Some(version);
        let view = FileView { version, row: Some(row), marker: None, current, ..found.clone() };
        page.push(view.with_marker());
    }
    page.truncate(limit);
    Ok(page)
}

/// Up to `limit` versions of a file, newest first, and only those older than `before` if that is given. The
/// caller must have checked with [`find_file`] that the viewer may see them.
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

fn not_found(message: String) -> DfsError {
    DfsError::new(ErrorCode::NotFound, message)
}

#[cfg(test)]
mod tests {
    use super::*;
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
        let code = |found: Result<FileView, DfsError>| found.unwrap_err().code;

        let view = by_path(&world, ann, None).unwrap();
        assert_eq!((view.version, view.current), (two.version, true));
        assert_eq!(by_id(&world, ann, None).unwrap(), view);
        let old = by_id(&world, world.admin, Some(one.version)).unwrap();
        assert!(!old.current && old.row.unwrap().expires_ms > 0);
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
            let page = history(&world.kv, &gone, before, limit).unwrap();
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
