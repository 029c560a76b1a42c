//! Turns inotify events into local hints. No watch is recursive: the scan adds that of a directory before it reads it. So no change
//! falls between the two, what the scan leaves out has no watch, and the full scan after a queue overflow renews all of them.
//!
//! The recursive mode of `notify` cannot leave out a directory, and adds no watch for one whose event was lost. Calling
//! inotify directly would need our own thread and map of watches, in which bind mounts give a watch several paths.

use std::io::ErrorKind::{InvalidFilename, NotADirectory, NotFound, PermissionDenied};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use notify::event::{CreateKind, ModifyKind, RemoveKind};
use notify::{
    Config, ErrorKind, Event, EventKind, EventKindMask, RecommendedWatcher, RecursiveMode, WatchPathConfig,
    Watcher as _,
};
use tool_kit::safe_write::is_unfinished;

use crate::Excludes;

pub(super) struct DirectoryWatches {
    watcher: Option<Mutex<RecommendedWatcher>>,
    failure: Arc<OnceLock<notify::Error>>,
}

impl DirectoryWatches {
    /// Until the result is dropped, `hint` gets the path below `root` of each change.
    pub fn start(root: PathBuf, excludes: Arc<Excludes>, hint: impl Fn(&str) + Send + 'static) -> Self {
        let failure = Arc::new(OnceLock::new());
        let failed = Arc::clone(&failure);
        let handler = move |event: notify::Result<Event>| match event {
            Ok(event) if event.need_rescan() => hint(""),
            Ok(event) => {
                for path in event.paths.iter().filter_map(|path| path.strip_prefix(&root).ok()) {
                    // The scan of its directory reports a name that is not UTF-8.
                    let key = path.ancestors().find_map(Path::to_str).unwrap_or_default();
                    if !is_left_out(&excludes, key, event.kind) {
                        hint(key);
                    }
                }
            }
            Err(error) => _ = failed.set(error),
        };
        let watcher =
            RecommendedWatcher::new(handler, Config::default().with_event_kinds(EventKindMask::CORE));
        Self { watcher: watcher.map_err(|error| _ = failure.set(error)).ok().map(Mutex::new), failure }
    }

    /// The watch ends when the directory, or one above it, is renamed or removed.
    pub fn add(&self, directory: &Path) {
        let Some(watcher) = &self.watcher else { return };
        let config = WatchPathConfig::new(RecursiveMode::NonRecursive).with_dereference_symlinks(false);
        let added = watcher.lock().unwrap_or_else(PoisonError::into_inner).watch_with(directory, config);
        let Err(error) = added else { return };
        // The scan meets these errors too, and the parent's watch tells when they end.
        let is_of_the_path = match &error.kind {
            ErrorKind::Io(error) => {
                matches!(error.kind(), NotFound | NotADirectory | PermissionDenied | InvalidFilename)
            }
            kind => matches!(kind, ErrorKind::PathNotFound),
        };
        if !is_of_the_path {
            self.failure.get_or_init(|| error);
        }
    }

    /// Why some changes have no event.
    pub fn failure(&self) -> Option<&notify::Error> {
        self.failure.get()
    }
}

/// Some events do not tell a file from a directory. Where that matters, the scan decides.
fn is_left_out(excludes: &Excludes, key: &str, kind: EventKind) -> bool {
    let is_file = matches!(
        kind,
        EventKind::Create(CreateKind::File)
            | EventKind::Remove(RemoveKind::File)
            | EventKind::Modify(ModifyKind::Data(_))
    );
    is_unfinished(key) || (excludes.covers(key) && (is_file || excludes.covers(&format!("{key}/"))))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_renamed_directory_loses_its_watches_until_it_is_scanned() {
        let (dir, (sender, events)) = (tempfile::tempdir().unwrap(), mpsc::channel());
        let root = dir.path();
        ["a/b", "ab"].iter().for_each(|key| fs::create_dir_all(root.join(key)).unwrap());
        let excludes = Arc::new(Excludes::of(&["*.tmp"]).unwrap());
        let watches =
            DirectoryWatches::start(root.to_owned(), excludes, move |key| _ = sender.send(key.to_owned()));
        watches.add(root);
        ["a", "a/b", "ab"].iter().for_each(|key| watches.add(&root.join(key)));
        assert!(watches.failure().is_none(), "{:?}", watches.failure());
        // Events keep their order, so that of a new directory comes last.
        let hints = |last: &str| {
            fs::create_dir(root.join(last)).unwrap();
            let keys: BTreeSet<String> = events.iter().take_while(|key| key != last).collect();
            Vec::from_iter(keys).join(" ")
        };
        fs::rename(root.join("a"), root.join("c")).unwrap();
        assert_eq!(hints("first"), "a c");
        watches.add(&root.join("c/b"));
        for key in ["ab/x", "ab/x.tmp", "c/x", "c/b/x"] {
            fs::write(root.join(key), "").unwrap();
        }
        assert_eq!(hints("second"), "ab/x c/b/x");
    }

    #[test]
    fn a_directory_is_not_left_out_by_the_patterns_for_files() {
        let excludes = Excludes::of(&["*", "!*/", "!*.md"]).unwrap();
        let kinds =
            [EventKind::Create(CreateKind::File), EventKind::Create(CreateKind::Folder), EventKind::Any];
        assert_eq!(kinds.map(|kind| is_left_out(&excludes, "a/b", kind)), [true, false, false]);
    }
}
