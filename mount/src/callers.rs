//! Tells the `close` that ends a file from that of a duplicate, by the processes in `/proc`.
//!
//! The kernel reports each `close` alike: that of a child that has inherited the descriptor, and the one with which a shell
//! moves it to another number. Only the release is surely the last, but no caller waits for it or gets its error. So a `close`
//! is the last if no process that is known to have had the file still has it. The closing descriptor has left `/proc` by then.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, StatxFlags};

/// A process with more is not searched.
const MAX_DESCRIPTORS: usize = 256;
/// `/proc` can wait for a process that closes its files in `execve`, and so waits for the mount.
const SEARCH_LIMIT: Duration = Duration::from_secs(1);

/// Who has used a handle that may write.
#[derive(Clone, Copy)]
struct HandleUsers {
    /// A process.
    opener: u32,
    /// The thread of the last write.
    writer: u32,
}

#[derive(Clone, Copy)]
struct FileIdentity {
    device: Option<(u32, u32)>,
    number: u64,
}

#[derive(Default)]
pub(crate) struct Callers {
    /// False: the kernel's thread ids are those of another PID namespace.
    pub are_visible: bool,
    /// Of the mount. Unknown for an inherited descriptor.
    device: OnceLock<(u32, u32)>,
    /// By inode and handle. Those of unknown openers are left out.
    handles: Mutex<BTreeMap<(u64, u64), HandleUsers>>,
}

impl Callers {
    pub fn new(are_visible: bool) -> Self {
        Self { are_visible, ..Self::default() }
    }

    pub fn mounted_at(&self, path: &Path) {
        if let Some(device) = identify(path).and_then(|root| root.device) {
            let _ = self.device.set(device);
        }
    }

    pub fn opened(&self, number: u64, handle: u64, thread: u32) {
        if let Some((opener, _)) = self.are_visible.then(|| family(thread)).flatten() {
            self.handles().insert((number, handle), HandleUsers { opener, writer: opener });
        }
    }

    pub fn wrote(&self, number: u64, handle: u64, thread: u32) {
        if let Some(users) = self.handles().get_mut(&(number, handle)) {
            users.writer = thread;
        }
    }

    pub fn released(&self, number: u64, handle: u64) {
        self.handles().remove(&(number, handle));
    }

    /// Where descriptors cannot be seen, it is each `close` of the opener. Where the processes cannot, it is each `close`.
    pub async fn is_last_close(&self, number: u64, handle: u64, thread: u32) -> bool {
        let (users, count) = {
            let handles = self.handles();
            (handles.get(&(number, handle)).copied(), handles.range((number, 0)..=(number, u64::MAX)).count())
        };
        let Some((users, (process, parent))) = users.and_then(|users| Some((users, family(thread)?))) else {
            return true;
        };
        let is_opener = process == users.opener;
        // `/proc` does not say to which of several handles a descriptor belongs.
        if count > 1 {
            return is_opener;
        }
        let file = FileIdentity { device: self.device.get().copied(), number };
        let search = tokio::task::spawn_blocking(move || {
            if is_opener {
                let mut tasks = vec![thread, users.writer];
                tasks.dedup();
                tasks.into_iter().all(|task| holds(task, file) != Some(true))
            } else {
                [users.opener, thread].into_iter().all(|task| holds(task, file) == Some(false))
                    && [parent, users.writer].into_iter().all(|task| holds(task, file) != Some(true))
            }
        });
        tokio::time::timeout(SEARCH_LIMIT, search).await.ok().and_then(Result::ok).unwrap_or(is_opener)
    }

    fn handles(&self) -> MutexGuard<'_, BTreeMap<(u64, u64), HandleUsers>> {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The process of a thread, and its parent. A caller outside the PID namespace has the id 0, and no status.
fn family(thread: u32) -> Option<(u32, u32)> {
    let status = fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok();
    Some((field("Tgid:")?, field("PPid:")?))
}

/// Whether a thread has a descriptor that writes to the file. None: that cannot be seen.
fn holds(thread: u32, file: FileIdentity) -> Option<bool> {
    let descriptors = match fs::read_dir(format!("/proc/{thread}/fd")) {
        Ok(descriptors) => descriptors,
        Err(error) => return (error.kind() == std::io::ErrorKind::NotFound).then_some(false),
    };
    for (index, descriptor) in descriptors.flatten().enumerate() {
        if index == MAX_DESCRIPTORS {
            return None;
        }
        let is_file = identify(&descriptor.path()).is_some_and(|found| {
            found.number == file.number && (file.device.is_none() || found.device == file.device)
        });
        // The mode of the link is that of the descriptor.
        if is_file && descriptor.metadata().is_ok_and(|link| link.permissions().mode() & 0o200 != 0) {
            return Some(true);
        }
    }
    Some(false)
}

/// From the kernel's cache, so that no file system is asked, least of all this one.
fn identify(path: &Path) -> Option<FileIdentity> {
    let found = rustix::fs::statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO).ok()?;
    Some(FileIdentity { device: Some((found.stx_dev_major, found.stx_dev_minor)), number: found.stx_ino })
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    /// Each child's exit committed the file, and so did each `dup2` of a shell.
    #[tokio::test]
    async fn a_close_is_the_last_when_no_known_process_has_the_file() {
        let (file, own) = (tempfile::NamedTempFile::new().unwrap(), std::process::id());
        let (callers, number) = (Callers::new(true), identify(file.path()).unwrap().number);
        let cat = |output: Stdio| Command::new("cat").stdin(Stdio::piped()).stdout(output).spawn().unwrap();
        let (mut writer, mut other) = (cat(file.as_file().try_clone().unwrap().into()), cat(Stdio::null()));
        let _reader = fs::File::open(file.path()).unwrap();
        callers.mounted_at(file.path());
        callers.opened(number, 1, own);
        let is_last = |thread| callers.is_last_close(number, 1, thread);
        assert!(!is_last(other.id()).await, "a child");
        assert!(!is_last(own).await, "the opener has a duplicate");
        assert!(is_last(0).await, "an unknown caller");

        drop(file);
        callers.wrote(number, 1, writer.id());
        assert!(!is_last(own).await, "a child writes on");
        drop(writer.stdin.take());
        writer.wait().unwrap();
        assert!(is_last(own).await && is_last(other.id()).await);

        callers.opened(number, 3, own);
        assert!(is_last(own).await && !is_last(other.id()).await, "two handles");
        drop(other.stdin.take());
        other.wait().unwrap();
    }
}
