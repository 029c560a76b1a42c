//! Tells whether a version only appends to another one, so that an open file can take it in place. Pure.
//!
//! A commit that appends, or changes no byte, has an entry in its metadata that names the first version of that run, and in
//! the second case also the one that has last changed the bytes, because a run forks when its newest version is deleted. Every
//! other writer drops the entry with the checksums. A copy keeps it, but has another file id.

use dfs_types::ids::hex;
use dfs_types::limits::MAX_USER_METADATA_BYTES;

use crate::store::{Labels, Object};

const APPENDS_TO: &str = ":appends-to";

/// Whether `new` begins with all bytes of `old`, as far as their metadata tells.
pub(crate) fn extends(new: &Object, old: &Object) -> bool {
    let ((new_origin, new_content), (old_origin, old_content)) = (lineage(new), lineage(old));
    if new.size == old.size {
        new.size == 0 || new_content == old_content
    } else {
        new.size > old.size && new_origin == old_origin
    }
}

/// For a version of `size` bytes that begins with all bytes of `base`.
pub(crate) fn mark(labels: &mut Labels, base: &Object, size: u64) {
    let (origin, content) = lineage(base);
    labels.metadata.insert(
        APPENDS_TO.to_owned(),
        if size == base.size { format!("{origin} {content}") } else { origin },
    );
    if labels.metadata.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
        > MAX_USER_METADATA_BYTES
    {
        unmark(labels);
    }
}

pub(crate) fn unmark(labels: &mut Labels) {
    labels.metadata.remove(APPENDS_TO);
}

/// The first version of the run, and the last one that has changed the bytes.
fn lineage(object: &Object) -> (String, String) {
    let file = format!("{}-", hex(&object.file_id));
    let own = format!("{file}{}", object.version);
    let mark = object.labels.metadata.get(APPENDS_TO).filter(|mark| mark.starts_with(&file)).unwrap_or(&own);
    let (origin, content) = mark.split_once(' ').unwrap_or((mark.as_str(), own.as_str()));
    (origin.to_owned(), content.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_appends_of_one_size_to_one_version_are_not_the_same_content() {
        let next = |base: &Object, version, size| {
            let mut labels = Labels::default();
            mark(&mut labels, base, size);
            Object { version, size, labels, ..Object::default() }
        };
        let first = Object { version: 1, size: 5, ..Object::default() };
        let (one, other) = (next(&first, 2, 9), next(&first, 3, 9));
        assert!(extends(&one, &first) && extends(&other, &first) && !extends(&other, &one));
        let touched = next(&next(&one, 4, 9), 5, 9);
        assert!(extends(&touched, &one) && extends(&touched, &first) && !extends(&touched, &other));
    }
}
