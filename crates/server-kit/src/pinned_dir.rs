//! A directory that is opened once, and then reached through its descriptor. A path can lead elsewhere at any moment: a disk is
//! mounted or unmounted there, a folder is renamed, a link is changed. RocksDB takes only paths, so it gets `/proc/self/fd/N`.
//!
//! The working directory would do for one directory of a process, but `dfsctl serve` has several, and settings may be relative.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, Metadata};
use std::io;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};

/// Set by a parent that passes a directory as standard input: the path under which the child's arguments name it.
pub const STDIN_VARIABLE: &str = "DFSCTL_STDIN_DIR";
const DESCRIPTORS: &str = "/proc/self/fd/";
const REPLACEMENT_POLL: Duration = Duration::from_secs(2);

/// The operator's paths, for messages. An entry outlasts its descriptor, because an error is printed after the directory is closed.
static NAMES: Mutex<BTreeMap<RawFd, PathBuf>> = Mutex::new(BTreeMap::new());

pub struct PinnedDir {
    file: Arc<File>,
    path: PathBuf,
    named: PathBuf,
}

impl PinnedDir {
    /// Blocks on the disk.
    pub fn open(named: &Path) -> io::Result<Self> {
        Self::open_as(&inherited(named), named)
    }

    /// What is missing of the path is made with `mode`.
    pub fn open_or_make(named: &Path, mode: u32) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(mode).create(inherited(named))?;
        Self::open(named)
    }

    pub fn open_child(&self, name: &str) -> io::Result<Self> {
        Self::open_as(&self.path.join(name), &self.named.join(name))
    }

    fn open_as(source: &Path, named: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC | OFlags::RDONLY;
        let file = File::from(rustix::fs::open(source, flags, Mode::empty())?);
        NAMES.lock().unwrap_or_else(PoisonError::into_inner).insert(file.as_raw_fd(), named.to_owned());
        let path = if Path::new(DESCRIPTORS).exists() {
            PathBuf::from(format!("{DESCRIPTORS}{}", file.as_raw_fd()))
        } else {
            tracing::warn!(dir = %named.display(), "/proc is not mounted: mount nothing at this directory while it is in use");
            source.to_owned()
        };
        Ok(Self { file: Arc::new(file), path, named: named.to_owned() })
    }

    /// Leads to this directory, in this process, and for as long as this value lives. A message with it needs [`shown`].
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Keeps it open until the process ends, because a thread that is not waited for may still use the path.
    pub fn leak(self) -> &'static Self {
        Box::leak(Box::new(self))
    }

    /// Whether the operator's path still leads here. The kernel's cache answers, so a sleeping disk sleeps on.
    pub fn is_in_place(&self) -> io::Result<bool> {
        let id = |found: Metadata| (found.dev(), found.ino());
        match self.named.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            // A disk that has died cannot say what it is, but the one at the path can.
            there => Ok(Some(id(there?)) == self.file.metadata().map(id).ok()),
        }
    }

    /// Is ready when the operator's path leads elsewhere.
    pub async fn replaced(&'static self) {
        while !matches!(tokio::task::spawn_blocking(|| self.is_in_place()).await, Ok(Ok(false))) {
            tokio::time::sleep(REPLACEMENT_POLL).await;
        }
    }
}

/// The path of `relative` in the directory that is standard input.
pub fn on_stdin(relative: &Path) -> PathBuf {
    Path::new(DESCRIPTORS).join("0").join(relative)
}

/// The parent's directory counts, also if the path has led elsewhere since the parent opened it.
fn inherited(named: &Path) -> PathBuf {
    let relative = std::env::var_os(STDIN_VARIABLE).and_then(|dir| named.strip_prefix(dir).ok());
    relative.filter(|_| on_stdin(Path::new("")).is_dir()).map_or_else(|| named.to_owned(), on_stdin)
}

/// The operator's path for one in a pinned directory. Any other stays as it is.
pub fn named(path: &Path) -> PathBuf {
    let find = || {
        let mut parts = path.strip_prefix(DESCRIPTORS).ok()?.iter();
        let mut dir = name_of(parts.next()?.to_str()?)?;
        dir.extend(parts);
        Some(dir)
    };
    find().unwrap_or_else(|| path.to_owned())
}

/// `text` with the operator's paths.
pub fn shown(text: &str) -> Cow<'_, str> {
    shown_with(text, |name| name)
}

/// `escape`: how a path is written in this text.
pub(crate) fn shown_with(text: &str, escape: impl Fn(String) -> String) -> Cow<'_, str> {
    let Some((first, others)) = text.split_once(DESCRIPTORS) else { return text.into() };
    let mut whole = first.to_owned();
    for part in others.split(DESCRIPTORS) {
        let (number, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
        match name_of(number) {
            Some(dir) => whole.extend([&escape(dir.display().to_string()), rest]),
            None => whole.extend([DESCRIPTORS, part]),
        }
    }
    whole.into()
}

fn name_of(descriptor: &str) -> Option<PathBuf> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner).get(&descriptor.parse().ok()?).cloned()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn writes_follow_the_directory_and_messages_the_path() {
        let top = tempfile::tempdir().unwrap();
        let (data, moved) = (top.path().join("data"), top.path().join("moved"));
        let dir = PinnedDir::open_or_make(&data, 0o700).unwrap();
        assert!(dir.is_in_place().unwrap());
        fs::rename(&data, &moved).unwrap();
        assert!(!dir.is_in_place().unwrap());
        fs::create_dir(&data).unwrap();
        assert!(!dir.is_in_place().unwrap());

        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        assert!(moved.join("file").exists() && !data.join("file").exists());
        assert_eq!(named(&file), data.join("file"));
        let text = |file: &Path| format!("{0}: {0}, /proc/self/fd/99999/x", file.display());
        assert_eq!(shown(&text(&file)), text(&data.join("file")));
    }
}
