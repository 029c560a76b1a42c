//! The local side: its lock, its identity, and what is under a key now. Everything here blocks.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use dfs_types::{Clock as _, SystemClock};
use tool_kit::CliError;
use tool_kit::address::local_parts;
use tool_kit::local_tree::LocalTree;
use tool_kit::safe_write::{Root, is_unfinished};

use super::directory_merge::LocalDirectory;
use super::hints::HintQueue;
use super::inotify::DirectoryWatches;
use super::merge::parents;
use super::refusal;
use crate::Excludes;
use crate::baseline::{FileStamp, FolderId};
use crate::directories::mode_of;
use crate::file_system::FileSystems;
use crate::mounts::is_mount;

pub(super) struct WatchedFolder {
    /// Canonical.
    pub path: PathBuf,
    pub root: Arc<Root>,
    pub id: FolderId,
    pub excludes: Arc<Excludes>,
    pub file_systems: FileSystems,
    pub watches: DirectoryWatches,
    device: u64,
    /// Mount points that were met since the last [`Self::take_mounts`], as `a/mnt/`.
    mounts: Mutex<BTreeSet<String>>,
    /// Where names are folded: the entries of the directories that were read since [`Self::forget_spellings`].
    spellings: Mutex<HashMap<PathBuf, HashSet<OsString>>>,
    _lock: File,
}

impl WatchedFolder {
    /// The lock is on the directory itself, so it holds for every user, state directory and spelling of the path.
    pub fn lock(path: &Path, excludes: Arc<Excludes>, hints: Arc<HintQueue>) -> Result<Self, CliError> {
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
        let canonical = path.canonicalize().map_err(failed)?;
        let watches = DirectoryWatches::start(canonical.clone(), Arc::clone(&excludes), move |key| {
            hints.add_local(key)
        });
        Ok(Self {
            path: canonical,
            root,
            id,
            excludes,
            file_systems: FileSystems::probe(path, &BTreeSet::new(), true),
            watches,
            device: meta.dev(),
            mounts: Mutex::default(),
            spellings: Mutex::default(),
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

    /// The file or directory of this key, in exactly this spelling.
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
            if !self.is_spelled(path)? {
                return Ok(None);
            } else if meta.is_dir() && self.is_other_file_system(path) {
                return Err(io::Error::other(format!("{path} is another file system, and is left out")));
            } else if !meta.is_dir() && !meta.is_file() {
                return Err(io::Error::other(format!("{path} is a link or a special file, and is left out")));
            }
            found = Some(meta);
        }
        Ok(found)
    }

    /// `path` has no slash at its end.
    pub fn directory(&self, path: &str) -> io::Result<LocalDirectory> {
        let Some(meta) = self.entry(path)? else {
            let is_blocked = parents(path).any(|parent| matches!(self.stamp(parent), Ok(Some(_))));
            return Ok(if is_blocked { LocalDirectory::Blocked } else { LocalDirectory::Missing });
        };
        if !meta.is_dir() {
            return Ok(LocalDirectory::Blocked);
        }
        let is_synced = |entry: &fs::DirEntry| {
            let (name, Ok(kind)) = (entry.file_name(), entry.file_type()) else { return false };
            let Some(key) = name.to_str().map(|name| format!("{path}/{name}")) else { return false };
            (kind.is_dir() || kind.is_file())
                && !is_unfinished(&key)
                && !self.excludes.matches(&key, kind.is_dir())
        };
        let first = fs::read_dir(self.path.join(path))?.find(|entry| entry.as_ref().map_or(true, is_synced));
        Ok(LocalDirectory::Present { mode: mode_of(&meta), is_empty: first.transpose()?.is_none() })
    }

    /// Fails if the file system would refuse this name, or take it for that of another file or directory.
    pub fn check_name(&self, key: &str) -> io::Result<()> {
        if let Some(why) = self.file_systems.refusal(key) {
            return Err(io::Error::other(why));
        }
        for path in parents(key).chain([key]).filter(|_| self.folds_names()) {
            if self.path.join(path).symlink_metadata().is_ok() && !self.is_spelled(path)? {
                return Err(io::Error::other(format!(
                    "this file system cannot tell {path} from a name that is there already: rename one of them"
                )));
            }
        }
        Ok(())
    }

    /// Whether `a` and `A`, or two Unicode forms of a name, are one file.
    pub fn folds_names(&self) -> bool {
        let system = self.file_systems.of("");
        system.folds_case || system.normalizes
    }

    pub fn keeps_modes(&self) -> bool {
        self.file_systems.of("").keeps_modes
    }

    /// For an entry that exists. `stat` finds it under any spelling, and only its directory tells the true one.
    fn is_spelled(&self, key: &str) -> io::Result<bool> {
        if !self.folds_names() {
            return Ok(true);
        }
        let path = self.path.join(key);
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(true) };
        let mut spellings = self.spellings.lock().unwrap_or_else(PoisonError::into_inner);
        if spellings.get(parent).is_some_and(|names| names.contains(name)) {
            return Ok(true);
        }
        let names = fs::read_dir(parent)?.map(|entry| entry.map(|entry| entry.file_name()));
        let names = names.collect::<io::Result<HashSet<OsString>>>()?;
        let is_spelled = names.contains(name);
        spellings.insert(parent.to_owned(), names);
        Ok(is_spelled)
    }

    pub fn forget_spellings(&self) {
        self.spellings.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Notes the directory if it is a mount point. A bind mount of the folder's own file system is synced.
    pub fn is_other_file_system(&self, key: &str) -> bool {
        let path = self.path.join(key);
        if is_mount(&path) {
            self.mounts.lock().unwrap_or_else(PoisonError::into_inner).insert(format!("{key}/"));
        }
        path.symlink_metadata().is_ok_and(|meta| meta.dev() != self.device)
    }

    pub fn take_mounts(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.mounts.lock().unwrap_or_else(PoisonError::into_inner))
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
}

/// How far from now the file's last change is.
pub(super) fn age(stamp: &FileStamp) -> Duration {
    let changed_ms = u64::try_from(stamp.ctime_ns / 1_000_000).unwrap_or(0);
    Duration::from_millis(SystemClock::new().unix_millis().abs_diff(changed_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_link_hides_is_not_taken_for_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let folder = WatchedFolder::lock(dir.path(), Arc::default(), Arc::default()).unwrap();
        std::os::unix::fs::symlink("nowhere", dir.path().join("link")).unwrap();
        assert!(["link", "link/a", "../a"].iter().all(|key| folder.stamp(key).is_err()));
        assert_eq!(folder.stamp("none/a").unwrap(), None);
    }
}
