//! Tells the `close` that ends a file from that of a duplicate, by the processes in `/proc`.
//!
//! The kernel reports each `close` alike: that of a child that has inherited the descriptor, and the one with which a shell
//! moves it to another number. Only the release is surely the last, but no caller waits for it or gets its error. So a `close`
//! is the last if no process that is known to have had the file still has it, and no **heir** does: a process that has begun since
//! the open. The closing descriptor has left `/proc` by then.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, StatxFlags};

/// `/proc` can wait for a process that closes its files in `execve`, and so waits for the mount.
const SEARCH_LIMIT: Duration = Duration::from_secs(1);
/// Standard output and standard error.
const OUTPUTS: [u32; 2] = [1, 2];

/// Who has used a handle that may write.
#[derive(Clone, Copy)]
struct HandleUsers {
    /// A process.
    opener: u32,
    /// The thread of the last write.
    writer: u32,
    /// The last process id that was given out before the open.
    newest_at_open: Option<u32>,
}

/// What `/proc` says about a thread.
#[derive(Clone, Copy)]
struct ThreadStatus {
    process: u32,
    parent: u32,
    /// It has given up its table of descriptors, so no program gets the result of its `close`.
    is_exiting: bool,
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
        if let Some(ThreadStatus { process, .. }) = self.are_visible.then(|| status(thread)).flatten() {
            let users = HandleUsers { opener: process, writer: process, newest_at_open: newest_id() };
            self.handles().insert((number, handle), users);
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
        let Some((users, closer)) = users.and_then(|users| Some((users, status(thread)?))) else {
            return true;
        };
        let is_opener = closer.process == users.opener;
        // `/proc` does not say to which of several handles a descriptor belongs.
        if count > 1 && is_opener {
            return true;
        }
        let file = FileIdentity { device: self.device.get().copied(), number };
        let search = tokio::task::spawn_blocking(move || {
            let is_free = if is_opener {
                let mut tasks = vec![thread, users.writer];
                tasks.dedup();
                tasks.into_iter().all(|task| holds(task, file) != Some(true))
            } else {
                [users.opener, thread].into_iter().all(|task| holds(task, file) == Some(false))
                    && [closer.parent, users.writer].into_iter().all(|task| holds(task, file) != Some(true))
            };
            let mut heirs = users.newest_at_open.into_iter().flat_map(processes_after);
            is_free && !heirs.any(|heir| heir != closer.process && goes_on(heir, file, closer.is_exiting))
        });
        tokio::time::timeout(SEARCH_LIMIT, search).await.ok().and_then(Result::ok).unwrap_or(is_opener)
    }

    fn handles(&self) -> MutexGuard<'_, BTreeMap<(u64, u64), HandleUsers>> {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A caller outside the PID namespace has the id 0, and no status.
fn status(thread: u32) -> Option<ThreadStatus> {
    let status = fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
    let field = |name: &str| field(&status, name)?.parse::<u32>().ok();
    Some(ThreadStatus {
        process: field("Tgid:")?,
        parent: field("PPid:")?,
        is_exiting: field("FDSize:") == Some(0),
    })
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

fn newest_id() -> Option<u32> {
    fs::read_to_string("/proc/loadavg").ok()?.split_whitespace().nth(4)?.parse().ok()
}

/// Those that have begun since the id `before` was given out. Ids wrap around. A walk of the closer's children would miss
/// those whose parent has ended.
fn processes_after(before: u32) -> Vec<u32> {
    let Some(newest) = newest_id().filter(|newest| *newest != before) else { return Vec::new() };
    let is_later = |id: &u32| (1..=newest.wrapping_sub(before)).contains(&id.wrapping_sub(before));
    numbers_in("/proc").map(|ids| ids.filter(is_later).collect()).unwrap_or_default()
}

/// Whether an heir may yet write the file. A program that calls `close` expects its commit, also if a worker that it has forked
/// has the descriptor by accident. So then only a redirected output counts.
fn goes_on(heir: u32, file: FileIdentity, has_closer_exited: bool) -> bool {
    // Unlike the link, this does not wait for an `execve`. Linux has the field from 5.14 on.
    let may_be_file = |descriptor: u32| {
        fs::read_to_string(format!("/proc/{heir}/fdinfo/{descriptor}"))
            .is_ok_and(|info| field(&info, "ino:").is_none_or(|number| number.parse() == Ok(file.number)))
    };
    let is_file = |descriptor| may_be_file(descriptor) && writes_to(heir, descriptor, file);
    if has_closer_exited {
        numbers_in(&format!("/proc/{heir}/fd")).is_ok_and(|mut descriptors| descriptors.any(is_file))
    } else {
        OUTPUTS.into_iter().any(is_file)
    }
}

/// Whether a thread has a descriptor that writes to the file. None: that cannot be seen.
fn holds(thread: u32, file: FileIdentity) -> Option<bool> {
    match numbers_in(&format!("/proc/{thread}/fd")) {
        Ok(mut descriptors) => Some(descriptors.any(|descriptor| writes_to(thread, descriptor, file))),
        Err(error) => (error.kind() == io::ErrorKind::NotFound).then_some(false),
    }
}

fn writes_to(thread: u32, descriptor: u32, file: FileIdentity) -> bool {
    let link = PathBuf::from(format!("/proc/{thread}/fd/{descriptor}"));
    let is_file = identify(&link).is_some_and(|found| {
        found.number == file.number && (file.device.is_none() || found.device == file.device)
    });
    // The mode of the link is that of the descriptor.
    is_file && link.symlink_metadata().is_ok_and(|link| link.permissions().mode() & 0o200 != 0)
}

fn numbers_in(folder: &str) -> io::Result<impl Iterator<Item = u32> + use<>> {
    Ok(fs::read_dir(folder)?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()))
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

        let path = file.into_temp_path();
        callers.wrote(number, 1, writer.id());
        assert!(!is_last(own).await, "a child writes on");
        drop(writer.stdin.take());
        writer.wait().unwrap();
        assert!(is_last(own).await && is_last(other.id()).await);

        callers.opened(number, 3, own);
        assert!(is_last(own).await && is_last(other.id()).await, "the release of a handle is late");
        let _second = fs::File::options().write(true).open(&path).unwrap();
        assert!(is_last(own).await && !is_last(other.id()).await, "two handles");
        drop(other.stdin.take());
        other.wait().unwrap();
    }
}
