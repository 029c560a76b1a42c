//! Finds the new name of a deleted file by its content.

use std::collections::HashMap;

use super::{Changes, Entry};

#[derive(Clone, Copy)]
pub(super) enum Heir {
    Added(Entry),
    /// It has replaced another file, as when a program saves through a temporary one.
    Replacing,
    /// It is from another pass, and got its name at this position.
    Twin(Entry, u64),
}

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Content(u64),
    /// With the size. It stands in for an unknown content, since most renames keep the version.
    Version(u64, u64),
}

/// Each is given out once.
pub(super) struct Heirs(HashMap<Key, Vec<Heir>>);

impl Heirs {
    pub fn of(changes: &Changes) -> Self {
        let twins = changes.twins.iter().map(|&(new, position)| (new, Heir::Twin(new, position)));
        let replacing = changes.replaced.iter().map(|&(_, new)| (new, Heir::Replacing));
        let added = changes.added.iter().map(|&new| (new, Heir::Added(new)));
        let mut heirs = HashMap::<_, Vec<_>>::new();
        // The last one is given out first.
        for (new, heir) in twins.chain(replacing).chain(added) {
            let key = new.content.map_or(Key::Version(new.version, new.size), Key::Content);
            heirs.entry(key).or_default().push(heir);
        }
        Self(heirs)
    }

    pub fn take(&mut self, old: &Entry) -> Option<Heir> {
        let mut keys = old.content.map(Key::Content).into_iter().chain([Key::Version(old.version, old.size)]);
        keys.find_map(|key| self.0.get_mut(&key)?.pop())
    }

    /// The added files that are no renames.
    pub fn into_new_files(self) -> Vec<Entry> {
        let added = |heir| if let Heir::Added(new) = heir { Some(new) } else { None };
        let mut files: Vec<Entry> = self.0.into_values().flatten().filter_map(added).collect();
        files.sort_by_key(|file| (file.version, file.path));
        files
    }
}
