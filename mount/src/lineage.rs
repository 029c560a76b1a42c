//! Tells whether a version only appends to another one, so that an open file can take it in place. Pure.
//!
//! A commit that appends, or changes no byte, has an entry in its metadata that names the first version of that run. Every
//! other writer drops the entry with the checksums. A copy keeps it, but has another file id.

use dfs_types::ids::hex;
use dfs_types::limits::MAX_USER_METADATA_BYTES;

use crate::store::{Labels, Object};

const APPENDS_TO: &str = ":appends-to";

/// Whether `new` begins with all bytes of `old`, as far as their metadata tells.
pub(crate) fn extends(new: &Object, old: &Object) -> bool {
    new.size >= old.size && (new.size == 0 || origin(new) == origin(old))
}

/// For a version that begins with all bytes of `base`.
pub(crate) fn mark(labels: &mut Labels, base: &Object) {
    labels.metadata.insert(APPENDS_TO.to_owned(), origin(base));
    if labels.metadata.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
        > MAX_USER_METADATA_BYTES
    {
        unmark(labels);
    }
}

pub(crate) fn unmark(labels: &mut Labels) {
    labels.metadata.remove(APPENDS_TO);
}

fn origin(object: &Object) -> String {
    let file = format!("{}-", hex(&object.file_id));
    let named = object.labels.metadata.get(APPENDS_TO).filter(|origin| origin.starts_with(&file));
    named.cloned().unwrap_or_else(|| format!("{file}{}", object.version))
}
