//! The local side: its lock, its identity, and what is under a key now. Everything here blocks.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use dfs_types::{Clock as _, SystemClock};

use super::merge::parents;
use super::refusal;
use crate::baseline::{Entries, FileStamp, FolderId};
use crate::exclude::Exclude;
use crate::is_excluded;
use tool_kit::CliError;
use tool_kit::address::local_parts;
use tool_kit::batch::Failure;
use tool_kit::local_tree::LocalTree;
use tool_kit::safe_write::{Root, is_unfinished};

/// A partial download that was not written for so long was left by a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

pub(super) struct WatchedFolder {
    /// Canonical.
    pub path: PathBuf,
    pub root: Arc<Root>,
    pub id: FolderId,
    pub excludes: Vec<Exclude>,
    device: u64,
    _lock: File,
}

impl WatchedFolder {
    /// The lock is on the directory itself, so it holds for every user, state directory and spelling of the path.
    pub fn lock(path: &Path, excludes: Vec<Exclude>) -> Result<Self, CliError> {
        let failed = |error| CliError::io(format_args!("opening {}", path.display()), error);
        let root = Arc::new(Root::open(path).map_err(failed)?);
        let lock = File::from(root.make(&[]).map_err(failed)?);
        lock.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => failed(error),
            TryLockError::WouldBlock => {
                refusal("folder_busy", format!("another `dfsctl sync --watch` runs on {}", path.display()))
                    .with_hint("stop that one first")
            }
        })?;
        let meta = lock.metadata().map_err(failed)?;
        let created = meta.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let id = FolderId { inode: meta.ino(), created_ns: created.map(|time| time.as_nanos()) };
        Ok(Self {
            path: path.canonicalize().map_err(failed)?,
            root,
            id,
            excludes,
            device: meta.dev(),
            _lock: lock,
        })
    }

    /// Fails if the path does not lead to the locked directory any more.
    pub fn check_present(&self) -> Result<(), CliError> {
        if fs::metadata(&self.path).is_ok_and(|meta| (meta.dev(), meta.ino()) == (self.device, self.id.inode))
        {
            return Ok(());
        }
        let message =
            format!("{} was removed, moved or unmounted, so the sync has stopped", self.path.display());
        Err(refusal("folder_gone", message).with_hint("bring it back, and run the same command"))
    }

    /// None: it is certain that no file has this key. What a link, a mount or an unreadable directory hides is an error.
    pub fn stamp(&self, key: &str) -> io::Result<Option<FileStamp>> {
        Ok(self.entry(key)?.filter(Metadata::is_file).as_ref().map(FileStamp::of))
    }

    /// The file or directory of this key.
    pub fn entry(&self, key: &str) -> io::Result<Option<Metadata>> {
        local_parts(key).map_err(io::Error::other)?;
        let mut found = None;
        for path in parents(key).chain([key]) {
            let meta = match self.path.join(path).symlink_metadata() {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    return Ok(None);
                }
                meta => meta?,
            };
            if meta.is_dir() && meta.dev() != self.device {
                return Err(io::Error::other(format!("{path} is another file system, and is left out")));
            } else if !meta.is_dir() && !meta.is_file() {
                return Err(io::Error::other(format!("{path} is a link or a special file, and is left out")));
            }
            found = Some(meta);
        }
        Ok(found)
    }

    /// The keys at and below `path` that may differ from the baseline, and what could not be read. Empty means the whole folder.
    pub fn changes(&self, path: &str, baseline: &Entries) -> (BTreeSet<String>, Vec<Failure>) {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let known = baseline.range(prefix.clone()..).map(|(key, _)| key);
        let mut keys: BTreeSet<String> = known.take_while(|key| key.starts_with(&prefix)).cloned().collect();
        let synced = |key: &str| baseline.get(key).map(|entry| entry.local);
        if !path.is_empty() {
            if !self.stamp(path).is_ok_and(|stamp| stamp == synced(path)) && !self.excludes_directory(path) {
                keys.insert(path.to_owned());
            }
            if !self.is_directory(path) || self.excludes_directory(path) {
                return (keys, Vec::new());
            }
        }
        let mounts = std::cell::RefCell::new(Vec::new());
        let tree = LocalTree::walk(&self.path.join(path), |rest, is_directory| {
            let key = format!("{prefix}{rest}");
            if self.excludes.iter().any(|exclude| exclude.matches(&key, is_directory)) {
                return true;
            }
            let is_mount = is_directory
                && self.path.join(&key).symlink_metadata().is_ok_and(|meta| meta.dev() != self.device);
            mounts.borrow_mut().extend(is_mount.then_some(key));
            is_mount
        });
        keys.extend(mounts.take());
        for file in tree.files {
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
        (keys, failures.filter(|failure| failure.exit != tool_kit::Exit::NotFound).collect())
    }

    pub fn is_directory(&self, key: &str) -> bool {
        self.entry(key).is_ok_and(|meta| meta.is_some_and(|meta| meta.is_dir()))
    }

    /// Removes the directory of this key if it has only directories in it.
    pub fn remove_if_empty(&self, key: &str) {
        let tree = LocalTree::walk(&self.path.join(key), |_, _| false);
        if !tree.files.is_empty() || !tree.skipped.is_empty() {
            return;
        }
        for leaf in
            tree.empty_directories.iter().filter_map(|leaf| leaf.strip_prefix(&self.path).ok()?.to_str())
        {
            let parts: Vec<&str> = leaf.split('/').collect();
            // This ends at the first one that has other entries.
            let _ = (key.split('/').count()..=parts.len())
                .rev()
                .try_for_each(|depth| self.root.remove_directory(&parts[..depth]));
        }
    }

    fn excludes_directory(&self, key: &str) -> bool {
        is_excluded(&self.excludes, key)
            || (self.excludes.iter().any(|exclude| exclude.matches(key, true))
                && self.path.join(key).is_dir())
    }
}

/// How far from now the file's last change is.
pub(super) fn age(stamp: &FileStamp) -> Duration {
    let changed_ms = u64::try_from(stamp.ctime_ns / 1_000_000).unwrap_or(0);
    Duration::from_millis(SystemClock::new().unix_millis().abs_diff(changed_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::baseline::BaselineEntry;

    #[test]
    fn a_hint_finds_only_the_changes_below_it() {
        let dir = tempfile::tempdir().unwrap();
        let folder = WatchedFolder::lock(dir.path(), vec![Exclude::parse("/d/build/").unwrap()]).unwrap();
        fs::create_dir_all(dir.path().join("d/build")).unwrap();
        for key in ["d/same", "d/new", "d/build/x", "d2"] {
            fs::write(dir.path().join(key), key).unwrap();
        }
        let entry = BaselineEntry { version: 1, local: folder.stamp("d/same").unwrap().unwrap(), hash: None };
        let baseline = Entries::from(["d/same", "d/gone", "e"].map(|key| (key.to_owned(), entry)));
        for (hint, keys) in
            [("d", "d/gone d/new"), ("d/same", ""), ("d/build", ""), ("", "d/gone d/new d2 e")]
        {
            assert_eq!(Vec::from_iter(folder.changes(hint, &baseline).0).join(" "), keys, "{hint:?}");
        }
    }

    #[test]
    fn what_a_link_hides_is_not_taken_for_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let folder = WatchedFolder::lock(dir.path(), Vec::new()).unwrap();
        std::os::unix::fs::symlink("nowhere", dir.path().join("link")).unwrap();
        assert!(["link", "link/a", "../a"].iter().all(|key| folder.stamp(key).is_err()));
        assert_eq!(folder.stamp("none/a").unwrap(), None);
    }
}
