//! Turns inotify events into local hints. The scan adds the watch of a directory before it reads it, so no change falls between
//! the two, what the scan leaves out has no watch, and the full scan after a queue overflow renews all of them.

use std::collections::HashMap;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

use super::hints::HintQueue;
use crate::{Excludes, is_excluded};

const BUFFER_BYTES: usize = 64 << 10;
/// How soon the thread notices that the watches were dropped.
const POLL_LIMIT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

pub(super) struct DirectoryWatches {
    fd: Option<OwnedFd>,
    /// The key of each directory, by watch descriptor.
    keys: Mutex<HashMap<i32, String>>,
    failure: OnceLock<io::Error>,
}

impl DirectoryWatches {
    /// Hints come until the result is dropped.
    pub fn start(hints: Arc<HintQueue>, excludes: Arc<Excludes>) -> Arc<Self> {
        let watches = Arc::new(Self::new());
        let weak = Arc::downgrade(&watches);
        let thread = std::thread::Builder::new().name("inotify".to_owned());
        if let Err(error) = thread.spawn(move || Self::follow(&weak, &hints, &excludes)) {
            watches.fail(error);
        }
        watches
    }

    pub fn new() -> Self {
        let (fd, failure) = match inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK) {
            Ok(fd) => (Some(fd), OnceLock::new()),
            Err(error) => (None, OnceLock::from(io::Error::from(error))),
        };
        Self { fd, keys: Mutex::default(), failure }
    }

    /// A directory that is watched already gets this key.
    pub fn add(&self, path: &Path, key: &str) {
        let Some(fd) = &self.fd else { return };
        let changes = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MODIFY | WatchFlags::ATTRIB;
        let moves = WatchFlags::MOVED_FROM | WatchFlags::MOVED_TO | WatchFlags::MOVE_SELF;
        let how = WatchFlags::ONLYDIR | WatchFlags::DONT_FOLLOW | WatchFlags::EXCL_UNLINK;
        // The first event of the watch must find its key.
        let mut keys = self.keys();
        match inotify::add_watch(fd, path, changes | moves | how) {
            Ok(watch) => _ = keys.insert(watch, key.to_owned()),
            // The scan meets the same error, and the parent's watch tells when it ends.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::ACCESS | Errno::NAMETOOLONG) => {}
            Err(error) => self.fail(error.into()),
        }
    }

    /// Why some changes have no event.
    pub fn failure(&self) -> Option<&io::Error> {
        self.failure.get()
    }

    fn follow(weak: &Weak<Self>, hints: &HintQueue, excludes: &Excludes) {
        while let Some(watches) = weak.upgrade() {
            let Some(fd) = &watches.fd else { return };
            let ready = poll(&mut [PollFd::new(fd, PollFlags::IN)], Some(&POLL_LIMIT));
            match ready.and_then(|_| watches.drain(excludes, |path| hints.add_local(path))) {
                Ok(()) | Err(Errno::INTR) => {}
                Err(error) => return watches.fail(error.into()),
            }
        }
    }

    /// Gives `hint` the path of each event that is queued.
    fn drain(&self, excludes: &Excludes, mut hint: impl FnMut(&str)) -> Result<(), Errno> {
        let Some(fd) = &self.fd else { return Ok(()) };
        let mut buffer = vec![MaybeUninit::<u8>::uninit(); BUFFER_BYTES];
        let mut reader = inotify::Reader::new(fd, &mut buffer);
        loop {
            let event = match reader.next() {
                Err(Errno::AGAIN) => return Ok(()),
                event => event?,
            };
            let (flags, mut keys) = (event.events(), self.keys());
            if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                hint("");
            } else if flags.contains(ReadFlags::IGNORED) {
                keys.remove(&event.wd());
            } else if let Some(directory) = keys.get(&event.wd()) {
                // The scan of its directory reports a name that is not UTF-8.
                let Some(name) = event.file_name().and_then(|name| name.to_str().ok()) else {
                    hint(directory);
                    continue;
                };
                let path = if directory.is_empty() { name.to_owned() } else { format!("{directory}/{name}") };
                if flags.contains(ReadFlags::MOVED_FROM | ReadFlags::ISDIR) {
                    // If it is still in the folder, the scan of its new name watches it again.
                    let is_moved = |key: &str| {
                        key.strip_prefix(path.as_str())
                            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
                    };
                    for (watch, _) in keys.extract_if(|_, key| is_moved(key.as_str())) {
                        // It fails if the directory is gone, and its watch with it.
                        let _ = inotify::remove_watch(fd, watch);
                    }
                }
                let is_left_out = if flags.contains(ReadFlags::ISDIR) {
                    excludes.matches(&path, true)
                } else {
                    is_excluded(excludes, &path)
                };
                if !is_left_out {
                    hint(&path);
                }
            }
        }
    }

    fn fail(&self, error: io::Error) {
        self.failure.get_or_init(|| error);
    }

    fn keys(&self) -> MutexGuard<'_, HashMap<i32, String>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    fn hints(watches: &DirectoryWatches) -> String {
        let mut paths = BTreeSet::new();
        watches.drain(&Excludes::of(&["*.tmp"]).unwrap(), |path| _ = paths.insert(path.to_owned())).unwrap();
        Vec::from_iter(paths).join(" ")
    }

    #[test]
    fn a_renamed_directory_loses_its_watches_until_it_is_scanned() {
        let (dir, watches) = (tempfile::tempdir().unwrap(), DirectoryWatches::new());
        for key in ["", "a", "a/b", "ab"] {
            fs::create_dir_all(dir.path().join(key)).unwrap();
        }
        for key in ["", "a", "a/b", "ab"] {
            watches.add(&dir.path().join(key), key);
        }
        fs::rename(dir.path().join("a"), dir.path().join("c")).unwrap();
        assert_eq!(hints(&watches), "a c");
        assert_eq!(watches.keys().len(), 2);
        watches.add(&dir.path().join("c/b"), "c/b");
        for key in ["ab/x", "ab/x.tmp", "c/x", "c/b/x"] {
            fs::write(dir.path().join(key), "").unwrap();
        }
        assert_eq!(hints(&watches), "ab/x c/b/x");
    }
}
