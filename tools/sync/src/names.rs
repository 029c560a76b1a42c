//! Fits the keys of the cluster to a file system that takes several of them for one name. It does no I/O.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::file_system::FileSystems;

/// What it takes for the local side to spell its names as the cluster does.
#[derive(Debug, Default)]
pub(crate) struct Spelling {
    /// Of files and directories, without a last slash. Parents come first, and later ones name them as they are then.
    pub renames: Vec<(String, String)>,
    /// The keys that cannot be local, and why. Of those that are one name, the one that is local already stays.
    pub refused: BTreeMap<String, String>,
}

impl Spelling {
    /// Both sides are keys of files and of `directories/`.
    pub fn of<'l, 'r>(
        systems: &FileSystems,
        local: impl Iterator<Item = &'l str>,
        remote: impl Iterator<Item = &'r str>,
    ) -> Self {
        if systems.holds_any_name() {
            return Self::default();
        }
        let mut local_names: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for path in local.flat_map(paths).collect::<BTreeSet<_>>() {
            local_names.entry(systems.fold(path)).or_default().push(split(path).1);
        }
        let remote: Vec<&str> = remote.collect();
        let rank = |path: &'r str| {
            let is_local =
                local_names.get(&systems.fold(path)).is_some_and(|names| names.contains(&split(path).1));
            (path.matches('/').count(), !is_local, path)
        };
        let ranked: BTreeSet<_> = remote.iter().copied().flat_map(paths).map(rank).collect();

        let mut renames = Vec::new();
        let mut owners: BTreeMap<String, &str> = BTreeMap::new();
        let mut refused: BTreeMap<&str, String> = BTreeMap::new();
        for (_, is_new, path) in ranked {
            let parent = split(path).0;
            let inherited = parent.strip_suffix('/').and_then(|parent| refused.get(parent)).cloned();
            match (inherited.or_else(|| systems.refusal(path)), owners.entry(systems.fold(path))) {
                (Some(why), _) => _ = refused.insert(path, why),
                (None, Entry::Occupied(owner)) => {
                    let why = format!("the local file system takes {path} and {} for one name", owner.get());
                    refused.insert(path, why);
                }
                (None, Entry::Vacant(free)) => {
                    let old = local_names.get(free.key()).and_then(|names| names.first()).filter(|_| is_new);
                    renames.extend(old.map(|old| (format!("{parent}{old}"), path.to_owned())));
                    free.insert(path);
                }
            }
        }
        let why =
            |key: &str| Some((key.to_owned(), refused.get(key.strip_suffix('/').unwrap_or(key))?.clone()));
        Self { renames, refused: remote.into_iter().filter_map(why).collect() }
    }

    /// The same entries under the keys that they have after the renames.
    pub fn apply<T>(&self, local: BTreeMap<String, T>) -> BTreeMap<String, T> {
        if self.renames.is_empty() {
            return local;
        }
        let renames: BTreeMap<String, String> = self.renames.iter().cloned().collect();
        let renamed = |key: &str| {
            let mut new = String::new();
            for name in key.split('/') {
                new += name;
                if let Some(to) = renames.get(&new) {
                    new.clone_from(to);
                }
                new.push('/');
            }
            new.pop();
            new
        };
        local.into_iter().map(|(key, value)| (renamed(&key), value)).collect()
    }
}

/// `a` and `a/b` for `a/b` and for `a/b/`.
fn paths(key: &str) -> impl Iterator<Item = &str> {
    let file = Some(key).filter(|key| !key.is_empty() && !key.ends_with('/'));
    key.match_indices('/').map(|(slash, _)| &key[..slash]).chain(file)
}

/// The key of the directory, and the name in it.
fn split(path: &str) -> (&str, &str) {
    path.split_at(path.rfind('/').map_or(0, |slash| slash + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_system::FileSystem;

    /// The local keys after the renames, and the refused keys.
    fn on_fat(local: &str, remote: &str) -> [String; 2] {
        let systems = FileSystems { root: FileSystem::fat(), ..FileSystems::default() };
        let spelling = Spelling::of(&systems, local.split(' '), remote.split(' '));
        let local = spelling.apply(local.split(' ').map(|key| (key.to_owned(), ())).collect());
        [Vec::from_iter(local.into_keys()).join(" "), Vec::from_iter(spelling.refused.into_keys()).join(" ")]
    }

    #[test]
    fn local_names_follow_the_cluster() {
        assert_eq!(on_fat("readme.txt", "README.txt"), ["README.txt", ""]);
        assert_eq!(on_fat("docs/ docs/a docs/b", "Docs/A"), ["Docs/ Docs/A Docs/b", ""]);
    }

    #[test]
    fn of_two_keys_for_one_name_the_local_one_stays() {
        assert_eq!(on_fat("a", "A a"), ["a", "A"]);
        assert_eq!(on_fat("d/x", "D/ D/x D/y d/X"), ["d/X", "D/ D/x D/y"]);
        assert_eq!(on_fat("", "a:b/c d"), ["", "a:b/c"]);
    }
}
