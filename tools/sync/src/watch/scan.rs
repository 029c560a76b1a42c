//! Finds what differs from the baseline at and below a local path, and watches the directories on its way. It blocks.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tool_kit::Exit;
use tool_kit::batch::Failure;
use tool_kit::local_tree::LocalTree;
use tool_kit::safe_write::is_unfinished;

use super::directory_merge::SyncedMarker;
use super::folder::{WatchedFolder, age};
use super::merge::directories_of;
use crate::baseline::{DirectoryEntry, Entries, FileStamp};
use crate::directories::{USUAL_MODE, mode_of};
use crate::is_excluded;

/// A partial download that was not written for so long was left by a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

impl WatchedFolder {
    /// The keys of files and directories that may differ, and what could not be read. An empty `path` means the whole folder.
    pub fn changes(
        &self,
        path: &str,
        files: &Entries,
        markers: &BTreeMap<String, DirectoryEntry>,
    ) -> (BTreeSet<String>, Vec<Failure>) {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let mut keys: BTreeSet<String> =
            below(files, &prefix).chain(below(markers, &prefix)).cloned().collect();
        let synced = |key: &str| files.get(key).map(|entry| entry.local);
        if !path.is_empty() {
            let is_excluded_directory = self.excludes.covers(&prefix) && self.path.join(path).is_dir();
            let is_left_out =
                is_excluded_directory || (is_excluded(&self.excludes, path) && !self.is_directory(path));
            // An excluded directory may stand where a synced file was.
            if (!is_left_out || synced(path).is_some())
                && !self.stamp(path).is_ok_and(|stamp| stamp == synced(path))
            {
                keys.insert(path.to_owned());
            }
            if is_left_out {
                return (keys, Vec::new());
            } else if !self.is_directory(path) {
                // Its directory may be empty now, also if the sync never saw this entry.
                if keys.is_empty() && synced(path).is_none() {
                    keys.extend(directories_of(path).last().map(str::to_owned));
                }
                return (keys, Vec::new());
            }
        }
        let tree = self.walk(path, &prefix, &mut keys);
        let names = tree.files.iter().map(|file| file.key.as_str()).filter(|key| !is_unfinished(key));
        let names =
            names.chain(tree.directories.iter().filter_map(|directory| directory.key.strip_suffix('/')));
        let filled: BTreeSet<&str> =
            names.map(|key| directories_of(key).last().unwrap_or_default()).collect();
        for directory in &tree.directories {
            let (key, is_empty) =
                (format!("{prefix}{}", directory.key), !filled.contains(directory.key.as_str()));
            let has_mode = |mode| !self.keeps_modes() || mode_of(&directory.meta) == mode;
            let is_as_left = match markers.get(&key).copied().map(SyncedMarker::from) {
                Some(synced) => has_mode(synced.mode) && (is_empty || !synced.is_placeholder),
                None => has_mode(USUAL_MODE) && !is_empty,
            };
            if is_as_left || key.is_empty() {
                keys.remove(&key);
            } else {
                keys.insert(key);
            }
        }
        for file in &tree.files {
            let (key, stamp) = (format!("{prefix}{}", file.key), FileStamp::of(&file.meta));
            if is_unfinished(&key) {
                if age(&stamp) > ABANDONED_AFTER {
                    // If it fails, the next scan tries again.
                    let _ = self.root.remove(&key.split('/').collect::<Vec<_>>());
                }
            } else if synced(&key) == Some(stamp) {
                keys.remove(&key);
            } else {
                keys.insert(key);
            }
        }
        let failures = tree.skipped.into_iter().map(|entry| entry.failure);
        // What vanished during the walk has an event of its own.
        (keys, failures.filter(|failure| failure.exit != Exit::NotFound).collect())
    }

    /// Other file systems go into `keys`, so that a warning names them.
    fn walk(&self, path: &str, prefix: &str, keys: &mut BTreeSet<String>) -> LocalTree {
        let start = if path.is_empty() { self.path.clone() } else { self.path.join(path) };
        let keys = RefCell::new(keys);
        self.watches.add(&start);
        LocalTree::walk(&start, |rest, is_directory| {
            let key = format!("{prefix}{rest}");
            if self.excludes.matches(&key, is_directory) {
                return true;
            } else if is_directory && self.is_other_file_system(&key) {
                keys.borrow_mut().insert(key);
                return true;
            } else if is_directory {
                self.watches.add(&self.path.join(&key));
            }
            false
        })
    }
}

fn below<'a, V>(map: &'a BTreeMap<String, V>, prefix: &'a str) -> impl Iterator<Item = &'a String> {
    map.range(prefix.to_owned()..).map(|(key, _)| key).take_while(move |key| key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;
    use std::sync::Arc;

    use super::*;
    use crate::Excludes;
    use crate::baseline::BaselineEntry;

    #[test]
    fn a_hint_finds_only_the_changes_below_it() {
        let dir = tempfile::tempdir().unwrap();
        let excludes = Arc::new(Excludes::of(&["/d/build/"]).unwrap());
        let folder = WatchedFolder::lock(dir.path(), excludes, Arc::default()).unwrap();
        for (key, mode) in
            [("d", 0o755), ("d/build", 0o755), ("empty", 0o755), ("kept", 0o755), ("own", 0o700)]
        {
            fs::create_dir(dir.path().join(key)).unwrap();
            fs::set_permissions(dir.path().join(key), fs::Permissions::from_mode(mode)).unwrap();
        }
        for key in ["d/same", "d/new", "d/build/x", "d2", "own/x"] {
            fs::write(dir.path().join(key), key).unwrap();
        }
        let entry = BaselineEntry {
            version: 1,
            local: folder.stamp("d/same").unwrap().unwrap(),
            ..BaselineEntry::default()
        };
        let files = Entries::from(["d/same", "d/gone", "e"].map(|key| (key.to_owned(), entry)));
        let marker = DirectoryEntry { version: 1, mode: Some(0o755) };
        let markers = BTreeMap::from(["kept/", "lost/"].map(|key| (key.to_owned(), marker)));
        for (hint, keys) in [
            ("d", "d/gone d/new"),
            ("d/same", ""),
            ("d/build", ""),
            ("empty/was", "empty/"),
            ("", "d/gone d/new d2 e empty/ lost/ own/ own/x"),
        ] {
            assert_eq!(Vec::from_iter(folder.changes(hint, &files, &markers).0).join(" "), keys, "{hint:?}");
        }
    }
}
