//! Noticing that files have changed. They are polled through their symbolic links, because Kubernetes swaps a link above
//! the files of a Secret, and inotify on a file does not see that.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A load that failed is repeated after so many polls, because a certificate may not be valid yet.
const RETRY_POLLS: u32 = 30;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileStamp {
    inode: u64,
    length: u64,
    modified: (i64, i64),
    /// Also changes with the owner and the mode.
    changed: (i64, i64),
}

impl FileStamp {
    pub fn of(path: &Path) -> Option<Self> {
        let file = path.metadata().ok()?;
        Some(Self {
            inode: file.ino(),
            length: file.len(),
            modified: (file.mtime(), file.mtime_nsec()),
            changed: (file.ctime(), file.ctime_nsec()),
        })
    }

    pub fn has_content_of(&self, other: &Self) -> bool {
        (self.inode, self.length, self.modified) == (other.inode, other.length, other.modified)
    }
}

/// Files that are loaded together.
pub(crate) struct WatchedFiles {
    paths: Vec<PathBuf>,
    polled: Vec<Option<FileStamp>>,
    loaded: Vec<Option<FileStamp>>,
    polls_until_retry: Option<u32>,
}

impl WatchedFiles {
    /// Call it before the files are first read, so that no change is missed.
    pub fn new(paths: Vec<PathBuf>) -> Self {
        let polled = stamps(&paths);
        Self { paths, loaded: polled.clone(), polled, polls_until_retry: None }
    }

    /// Whether to load them now. They must be as at the poll before, so that their writer has finished.
    pub fn poll(&mut self) -> bool {
        let before = std::mem::replace(&mut self.polled, stamps(&self.paths));
        self.polls_until_retry = self.polls_until_retry.map(|polls| polls.saturating_sub(1));
        before == self.polled && (self.polled != self.loaded || self.polls_until_retry == Some(0))
    }

    /// `load` reads the files, and says whether they could be used.
    pub fn load(&mut self, load: impl FnOnce() -> bool) {
        self.loaded = stamps(&self.paths);
        self.polls_until_retry = (!load()).then_some(RETRY_POLLS);
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Option<FileStamp>> {
    paths.iter().map(|path| FileStamp::of(path)).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    fn polls(files: &mut WatchedFiles) -> [bool; 2] {
        [files.poll(), files.poll()]
    }

    #[test]
    fn a_swapped_link_of_kubernetes_is_a_change() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        for version in ["..1", "..2"] {
            fs::create_dir(at(version)).unwrap();
            fs::write(at(version).join("cert.pem"), version).unwrap();
        }
        symlink("..1", at("..data")).unwrap();
        symlink("..data/cert.pem", at("cert.pem")).unwrap();
        let mut files = WatchedFiles::new(vec![at("cert.pem")]);
        assert_eq!(polls(&mut files), [false, false]);
        symlink("..2", at("..data_tmp")).unwrap();
        fs::rename(at("..data_tmp"), at("..data")).unwrap();
        assert_eq!(polls(&mut files), [false, true]);
        files.load(|| true);
        assert!((0..2 * RETRY_POLLS).all(|_| !files.poll()));
    }

    #[test]
    fn half_a_pair_is_loaded_again_when_it_is_whole_and_also_after_a_while() {
        let folder = tempfile::tempdir().unwrap();
        let (cert, key) = (folder.path().join("cert.pem"), folder.path().join("key.pem"));
        let mut files = WatchedFiles::new(vec![cert.clone(), key.clone()]);
        fs::write(&cert, "new").unwrap();
        assert_eq!(polls(&mut files), [false, true]);
        files.load(|| false);
        assert_eq!((1..=RETRY_POLLS).find(|_| files.poll()), Some(RETRY_POLLS));
        files.load(|| false);
        fs::write(&key, "new").unwrap();
        assert_eq!(polls(&mut files), [false, true]);
    }
}
