//! Lists all versions in a bucket as S3 shows them: by key, and of each key the newest first. Versions that are only kept
//! for a while are not among them, and nothing here looks at them.

use dfs_proto::v1;
use dfs_types::limits::MAX_LIST_ENTRIES;
use dfs_types::{BucketId, DfsError, ErrorCode, FileId, NULL_VERSION};

use super::files::{head, null_version};
use super::list::{ListParams, Listed, cursor_behind, fold, list, read_cursor, write_cursor};
use crate::authz::Horizon;
use crate::kv::KvRead;
use crate::rows::past::PastVersions;
use crate::rows::versions::{Newest, Versions};
use crate::rows::{self, RowError};
use crate::rules::versions::file_of;

/// How many keys are looked up together. Each has at least one version.
const KEYS_AT_ONCE: u32 = 64;

#[derive(Clone, Debug, PartialEq)]
pub enum ListedVersion {
    /// `row` is the default if the rows of the file cannot be used.
    Version {
        key: String,
        file_id: FileId,
        version: u64,
        row: Box<v1::VersionRow>,
        current: bool,
    },
    CommonPrefix(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct VersionsPage {
    pub entries: Vec<ListedVersion>,
    /// Empty: this is the last page. A page without entries can have a cursor. That of a page that is not full can name a
    /// deleted file.
    pub next_cursor: String,
}

/// One page. With `after_version` it begins behind this version of the key `start_after`. Errors: `invalid_argument` for a
/// malformed cursor or too long a prefix or delimiter.
pub fn bucket_versions(
    kv: &dyn KvRead,
    bucket: BucketId,
    params: &ListParams<'_>,
    after_version: Option<u64>,
) -> Result<VersionsPage, DfsError> {
    let limit = if params.limit == 0 { MAX_LIST_ENTRIES } else { params.limit } as usize;
    let mut found = Found { kv, horizon: params.horizon, most: limit + 1, entries: Vec::new() };
    let (begun, mut cursor) = match params.cursor.split_once('.') {
        Some(inside) => (Some(read_inside(inside)?), String::new()),
        None => {
            let begun = after_version.map(|version| (params.start_after.to_owned(), version));
            (begun.filter(|_| params.cursor.is_empty()), params.cursor.to_owned())
        }
    };
    if let Some((key, version)) = &begun {
        found.rest_of(bucket, key, *version, params)?;
    }
    let start_after = begun.as_ref().map_or(params.start_after, |(key, _)| key.as_str());
    let mut examined = 0;
    while found.entries.len() <= limit {
        let names = ListParams {
            cursor: &cursor,
            limit: KEYS_AT_ONCE,
            include_deleted: false,
            include_markers: true,
            start_after,
            ..params.clone()
        };
        let page = list(kv, bucket, &names)?;
        examined += page.examined;
        for listed in page.entries {
            match listed {
                Listed::File { key, head } => found.add(&key, &head)?,
                Listed::CommonPrefix { prefix, .. } => {
                    found.entries.push(ListedVersion::CommonPrefix(prefix))
                }
            }
            if found.entries.len() > limit {
                break;
            }
        }
        cursor = page.next_cursor;
        let (count, is_spent) = (found.entries.len(), examined >= params.budget.rows());
        if (count <= limit && cursor.is_empty()) || (count < limit && is_spent) {
            return Ok(VersionsPage { entries: found.entries, next_cursor: cursor });
        }
        if is_spent {
            break;
        }
    }
    found.entries.truncate(limit);
    let next_cursor = match found.entries.last() {
        Some(ListedVersion::Version { key, version, .. }) => {
            format!("{version}.{}", write_cursor(key.as_bytes()))
        }
        Some(ListedVersion::CommonPrefix(prefix)) => cursor_behind(prefix),
        None => String::new(),
    };
    Ok(VersionsPage { entries: found.entries, next_cursor })
}

/// The cursor of a page that begins behind a version of a key.
fn read_inside((version, key): (&str, &str)) -> Result<(String, u64), DfsError> {
    let malformed = || DfsError::new(ErrorCode::InvalidArgument, "the cursor is not one of ours");
    let version = version.parse().map_err(|_| malformed())?;
    Ok((String::from_utf8(read_cursor(key)?).map_err(|_| malformed())?, version))
}

struct Found<'k> {
    kv: &'k dyn KvRead,
    horizon: Horizon,
    /// One more than fit the page, so that it is known whether there is a next one.
    most: usize,
    entries: Vec<ListedVersion>,
}

impl Found<'_> {
    /// Adds the versions of a key that are older than this one.
    fn rest_of(
        &mut self,
        bucket: BucketId,
        key: &str,
        version: u64,
        params: &ListParams<'_>,
    ) -> Result<(), DfsError> {
        if !key.starts_with(params.prefix) || fold(key, params).is_some() {
            return Ok(());
        }
        match self.older(bucket, key, version) {
            // A file that cannot be used was listed before this page. And if the version `null` is gone, its place is not known.
            Err(error) if matches!(error.code, ErrorCode::Inconsistent | ErrorCode::NotFound) => Ok(()),
            done => done,
        }
    }

    fn older(&mut self, bucket: BucketId, key: &str, version: u64) -> Result<(), DfsError> {
        let Some(head) = head(self.kv, bucket, key)? else { return Ok(()) };
        let version = match version {
            NULL_VERSION => null_version(self.kv, file_of(&head)?, Some(&head))?,
            version => version,
        };
        Ok(self.try_add(key, &head, Some(version))?)
    }

    /// Adds all versions of a key. A file whose rows cannot be used hides no other one.
    fn add(&mut self, key: &str, head: &v1::HeadRow) -> Result<(), DfsError> {
        let had = self.entries.len();
        match self.try_add(key, head, None) {
            Err(RowError::Inconsistent { .. }) if self.entries.len() == had => {
                self.push(key, FileId::default(), head.version, v1::VersionRow::default(), true);
            }
            Ok(()) | Err(RowError::Inconsistent { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Adds the versions of a key, and only those older than `before` if that is given.
    fn try_add(&mut self, key: &str, head: &v1::HeadRow, before: Option<u64>) -> Result<(), RowError> {
        let file_id = file_of(head)?;
        let horizon = self.horizon.for_file(self.kv, file_id)?;
        let is_shown = !head.deleted || (head.marker && horizon.shows(head.version));
        if is_shown && before.is_none_or(|before| head.version < before) {
            let row = rows::must_get::<Versions>(self.kv, &(file_id, Newest(head.version)))?;
            self.push(key, file_id, head.version, row, true);
        }
        let after = before.map(|version| (file_id, Newest(version)));
        let room = self.most.saturating_sub(self.entries.len());
        for (past, ()) in rows::scan::<PastVersions>(self.kv, &file_id, after.as_ref(), room)? {
            let row = rows::must_get::<Versions>(self.kv, &past)?;
            if !horizon.shows_version(past.1.0, &row) {
                break;
            }
            self.push(key, file_id, past.1.0, row, false);
        }
        Ok(())
    }

    fn push(&mut self, key: &str, file_id: FileId, version: u64, row: v1::VersionRow, current: bool) {
        let (key, row) = (key.to_owned(), Box::new(row));
        self.entries.push(ListedVersion::Version { key, file_id, version, row, current });
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;

    use super::*;
    use crate::kv::{MemoryKv, Overlay};
    use crate::rows::Tail;
    use crate::rows::heads::Heads;

    /// Only the cursors of short pages are sealed, so that of a full page must not name a deleted file.
    #[test]
    fn a_full_page_ends_at_its_last_entry() {
        let (bucket, mut kv, base) = (BucketId([1; 16]), MemoryKv::new(), MemoryKv::new());
        let mut tx = Overlay::new(&base);
        for number in 0..=MAX_LIST_ROWS_EXAMINED {
            let head = v1::HeadRow { deleted: number > 0, ..Default::default() };
            rows::put::<Heads>(&mut tx, &(bucket, Tail(number.to_string())), &head);
        }
        kv.apply(tx.into_writes());
        let page =
            bucket_versions(&kv, bucket, &ListParams { limit: 1, ..Default::default() }, None).unwrap();
        assert_eq!((page.entries.len(), page.next_cursor), (1, format!("0.{}", write_cursor(b"0"))));
    }
}
