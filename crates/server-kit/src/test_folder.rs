//! The folder of a server that a test runs in its own process. Only for tests.
//!
//! A server goes on writing for a moment after it got the order to end: open calls finish, and databases are closed. A test that
//! ended removed the folder meanwhile. Then files were left behind, or the next server in this folder did not start.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tempfile::TempDir;

/// The lock of a data directory. Its server holds it until nothing of the server writes there any more. Some servers have their
/// data in a folder beside their keys.
const LOCKS: [&str; 2] = ["LOCK", "data/LOCK"];
/// Servers give open calls ten seconds, and then their databases.
const LIMIT: Duration = Duration::from_secs(60);

/// A temporary folder. Dropping it waits until its server has ended, and then removes it. So tell the server to end before, and
/// let the runtime have a thread for it (`flavor = "multi_thread"`).
///
/// The drop panics if the server does not end, or if the folder cannot be removed.
pub struct TestFolder(TempDir);

impl TestFolder {
    /// # Panics
    /// If there can be no temporary folder.
    #[must_use]
    pub fn create() -> Self {
        Self(tempfile::tempdir().expect("a temporary folder"))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Waits until the server that used the folder has ended. Blocks this thread.
    ///
    /// # Panics
    /// If it does not end.
    pub fn until_free(&self) {
        if let Err(error) = until_free(self.path()) {
            panic!("{}: {error}", self.path().display());
        }
    }
}

fn until_free(folder: &Path) -> io::Result<()> {
    let deadline = Instant::now() + LIMIT;
    for name in LOCKS {
        let lock = match File::open(folder.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened?,
        };
        // A call that waits for the lock by itself would have no time limit.
        while let Err(error) = flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            if error != Errno::WOULDBLOCK {
                return Err(error.into());
            }
            if Instant::now() > deadline {
                return Err(io::Error::other("its server still runs: it was not told to end, or it hangs"));
            }
            thread::sleep(Duration::from_millis(5));
        }
    }
    Ok(())
}

impl Drop for TestFolder {
    fn drop(&mut self) {
        let removed = until_free(self.path()).and_then(|()| fs::remove_dir_all(self.path()));
        if let Err(error) = removed {
            let message = format!("{} is left behind: {error}", self.path().display());
            // A second panic would end the process before the first one is reported.
            if thread::panicking() {
                eprintln!("{message}");
            } else {
                panic!("{message}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_stays_until_its_server_has_ended() {
        for name in LOCKS {
            let folder = TestFolder::create();
            let path = folder.path().to_owned();
            let data = path.join(name).parent().expect("a lock is in a folder").to_owned();
            fs::create_dir_all(&data).unwrap();
            let lock = File::create(path.join(name)).unwrap();
            flock(&lock, FlockOperation::LockExclusive).unwrap();
            let server = thread::spawn(move || {
                // If the folder did not wait, it would be removed in this time.
                thread::sleep(Duration::from_millis(50));
                fs::write(data.join("written late"), "x").unwrap();
                drop(lock);
            });
            drop(folder);
            server.join().expect("the folder was there until the end");
            assert!(!path.exists());
        }
    }
}
