//! What is published at a path: the folders that renames have brought there, and what a new publication replaces.
//!
//! A folder with published files moves file by file, so its row keeps the key under which it was published. Its files say where it is.

use dfs_types::limits::MAX_LIST_ROWS_EXAMINED;
use dfs_types::{BucketId, DfsError, ErrorCode};

use super::ended_folders::folders_below;
use super::folder_blocks::{PublishedFolder, renamed_position};
use super::published::{Numbered, may_unpublish, publication, publications_below, publications_of_backups};
use crate::authz::{Authorized, Viewer};
use crate::kv::KvRead;
use crate::rules::published::{bucket_of, is_complete};

/// The bucket is searched for folders only if one of so many publications below a prefix was renamed.
const SEARCHED_FOR_RENAMES: usize = 1000;
/// That search reads at most so many entries of the bucket's index, and so many rows to locate the folders among them.
const MAX_SEARCHED_ENTRIES: usize = 1_000_000;
const MAX_LOCATING_LOOKS: usize = 250_000;

/// The key that a published folder has now. None: it is a file, or has not moved.
pub fn moved_key(kv: &dyn KvRead, (number, row): &Numbered) -> Result<Option<String>, DfsError> {
    if !row.folder || !is_complete(row) {
        return Ok(None);
    }
    Ok(PublishedFolder::new(kv, *number, row).moved_key()?)
}

/// The published folders that have moved to keys which begin with `prefix`, each with that key.
///
/// # Errors
/// `limit_exceeded` if the search does not fit its budget. A part of the folders would pass for all of them.
pub fn folders_moved_below(
    kv: &dyn KvRead,
    bucket: Authorized<BucketId>,
    prefix: &str,
) -> Result<Vec<(Numbered, String)>, DfsError> {
    let (id, mut moved, mut looks) = (*bucket, Vec::new(), 0);
    let too_many = || {
        let message =
            "the bucket has too many publications to find the folders that were renamed to this path";
        DfsError::new(ErrorCode::LimitExceeded, message)
            .with_remedy(": list the publications of the whole bucket, and end them by their CIDs", [])
    };
    for file in publications_below(kv, bucket, prefix, None, SEARCHED_FOR_RENAMES)?.0 {
        if renamed_position(kv, &file)? == 0 {
            continue;
        }
        for folder in folders_below(kv, id, String::new(), MAX_SEARCHED_ENTRIES)?.ok_or_else(too_many)? {
            let (key, taken) = {
                let mut located = PublishedFolder::new(kv, folder.0, &folder.1);
                (located.moved_key()?.filter(|key| key.starts_with(prefix)), located.looks)
            };
            looks += taken;
            if looks > MAX_LOCATING_LOOKS {
                return Err(too_many());
            }
            moved.extend(key.map(|key| (folder, key)));
        }
        break;
    }
    Ok(moved)
}

/// The earlier publications of the path of publication `number`, at most `most`. Of a file these are the older versions with another
/// root, also those that an editor's backup has taken along. Later ones stay, so that two publishers do not end each other's.
pub fn replaced_publications(
    kv: &dyn KvRead,
    viewer: &Viewer,
    number: u64,
    most: usize,
) -> Result<Vec<Numbered>, DfsError> {
    let new = match publication(kv, number)?.filter(is_complete) {
        Some(row) if may_unpublish(kv, viewer, &row)? => (number, row),
        _ => return Err(DfsError::new(ErrorCode::NotFound, "there is no such publication")),
    };
    let (id, key) = (bucket_of(&new.1)?, moved_key(kv, &new)?.unwrap_or_else(|| new.1.key.clone()));
    let (exact, mut found) = (format!("{key}\0"), Vec::new());
    for old in
        publications_below(kv, Authorized::system(id), &exact, None, MAX_LIST_ROWS_EXAMINED as usize)?.0
    {
        if moved_key(kv, &old)?.is_none() {
            found.push(old);
        }
    }
    if new.1.folder {
        let moved = folders_moved_below(kv, Authorized::system(id), &key)?.into_iter();
        found.extend(moved.filter(|(_, to)| *to == key).map(|(folder, _)| folder));
        let published_at = |(number, row): &Numbered| row.renewed_position.max(*number);
        // Below feature level 12 a folder that is published again keeps its first position.
        let is_renewed = new.1.renewed_position != 0;
        found.retain(|old| {
            old.1.folder && old.0 != number && (!is_renewed || published_at(old) < published_at(&new))
        });
    } else {
        found.extend(publications_of_backups(kv, viewer, id, &key, most)?.0);
        found.retain(|(_, old)| !old.folder && old.version < new.1.version && old.root != new.1.root);
    }
    found.truncate(most);
    Ok(found)
}
