//! The folder that a mount has on this machine: its record, lock, log and, by default, spool. Its name follows from the cluster,
//! the source and the mount point, but not from the credential. So the next mount finds the spool, also with a new key.

use std::fs::{DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::fd::IntoRawFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use dfs_mount::PendingFile;
use serde::{Deserialize, Serialize};

use crate::CliError;

/// Root's, because systemd gives a mount no `HOME`.
const SYSTEM_ROOT: &str = "/var/lib/dfs-mount";
const RECORD_FILE: &str = "mount.json";
const LOCK_FILE: &str = "lock";
/// Even without patience a lock is tried for this long, because `spool ls` holds it for a moment.
const LOCK_GRACE: Duration = Duration::from_secs(1);

/// What `dfsctl spool` needs to know of a mount.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct MountRecord {
    pub cluster_id: String,
    pub bucket: String,
    /// Without slashes at its ends.
    pub prefix: String,
    pub mount_point: PathBuf,
    pub config: PathBuf,
    /// None: in the mount's folder.
    pub spool: Option<PathBuf>,
}

pub(super) struct MountState {
    pub folder: PathBuf,
    pub record: MountRecord,
}

/// Held by the process that uses a mount's spool.
pub(super) struct MountLock(File);

impl MountLock {
    /// The file system's tasks hold the spool until the runtime has ended, and the next mount must not come before that.
    pub fn keep_until_exit(self) {
        let _ = self.0.into_raw_fd();
    }
}

/// Where this user's mounts have their folders.
pub(super) fn root() -> Result<PathBuf, CliError> {
    let is_chosen = std::env::var_os("XDG_STATE_HOME").is_some_and(|path| !path.is_empty());
    if rustix::process::geteuid().is_root() && !is_chosen {
        return Ok(SYSTEM_ROOT.into());
    }
    let state = dfs_client::config::state_dir().map(|state| state.join("mounts"));
    super::absolute(
        &state.ok_or_else(|| CliError::usage("a mount needs a state folder: set HOME or XDG_STATE_HOME"))?,
    )
}

/// The path without links. Its last part may be missing, or a dead mount.
pub(super) fn resolve(path: &Path) -> Result<PathBuf, CliError> {
    let path = super::absolute(path)?;
    let by_parent = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    Ok(path.canonicalize().ok().or_else(by_parent).unwrap_or_else(|| path.clone()))
}

impl MountState {
    pub fn new(root: &Path, record: MountRecord) -> Self {
        let mut hasher = blake3::Hasher::new();
        let spool = record.spool.as_deref().unwrap_or(Path::new(""));
        hasher.update(format!("{}\0{}\0", record.cluster_id, record.prefix).as_bytes());
        for path in [record.mount_point.as_path(), spool] {
            let normal: PathBuf = path.components().collect();
            hasher.update(normal.as_os_str().as_encoded_bytes()).update(b"\0");
        }
        let name = format!("{}-{}", record.bucket, &hasher.finalize().to_hex()[..16]);
        Self { folder: root.join(name), record }
    }

    /// All mounts that were made below `root`, and an error for each record that cannot be read.
    pub fn all(root: &Path) -> Result<Vec<Result<Self, CliError>>, CliError> {
        let failed = |error| CliError::io(format!("reading {}", root.display()), error);
        let entries = match std::fs::read_dir(root) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(failed)?,
        };
        let mut folders = entries
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<Result<Vec<_>, _>>()
            .map_err(failed)?;
        folders.retain(|folder| folder.join(RECORD_FILE).exists());
        folders.sort();
        Ok(folders.into_iter().map(Self::load).collect())
    }

    fn load(folder: PathBuf) -> Result<Self, CliError> {
        let file = folder.join(RECORD_FILE);
        let record = std::fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        Ok(Self {
            record: record.map_err(|error| CliError::io(format!("reading {}", file.display()), error))?,
            folder,
        })
    }

    pub fn save(&self) -> Result<(), CliError> {
        let file = self.folder.join(RECORD_FILE);
        let bytes = serde_json::to_vec(&self.record).map_err(std::io::Error::from);
        bytes
            .and_then(|bytes| atomic_file::replace(&file, &bytes, atomic_file::Options::default()))
            .map_err(|error| CliError::io(format!("writing {}", file.display()), error))
    }

    pub fn source(&self) -> String {
        format!("dfs://{}/{}", self.record.bucket, self.record.prefix)
    }

    pub fn spool_dir(&self) -> PathBuf {
        self.record.spool.clone().unwrap_or_else(|| self.folder.join("spool"))
    }

    pub fn log_file(&self) -> PathBuf {
        self.folder.join("log")
    }

    pub fn pending(&self) -> Result<Vec<PendingFile>, CliError> {
        let spool = self.spool_dir();
        dfs_mount::pending_in(&spool)
            .map_err(|error| CliError::io(format!("reading {}", spool.display()), error))
    }

    /// A mount that covered its own files would wait for itself.
    pub fn check_paths(&self) -> Result<(), CliError> {
        let mount_point = &self.record.mount_point;
        for path in [self.folder.clone(), self.spool_dir()] {
            if path.ancestors().any(|above| above.canonicalize().is_ok_and(|real| real == *mount_point)) {
                let message =
                    format!("{} would hide {}, which the mount needs", mount_point.display(), path.display());
                return Err(CliError::usage(message).with_hint("choose another mount point"));
            }
        }
        Ok(())
    }

    /// Whether the kernel has a mount of ours at the mount point, live or dead.
    pub fn is_mounted(&self) -> bool {
        let table = std::fs::read("/proc/self/mounts").unwrap_or_default();
        let path = self.record.mount_point.to_string_lossy();
        let escaped = ['\\', ' ', '\t', '\n'].into_iter().fold(path.into_owned(), |path, letter| {
            path.replace(letter, &format!("\\{:03o}", u32::from(letter)))
        });
        String::from_utf8_lossy(&table).contains(&format!(" {escaped} {} ", dfs_mount::FILESYSTEM_TYPE))
    }

    /// Whether a process has the lock.
    pub fn is_running(&self) -> bool {
        File::open(self.folder.join(LOCK_FILE))
            .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    pub async fn lock(&self, patience: Duration) -> Result<MountLock, CliError> {
        let failed = |error| CliError::io(format!("locking {}", self.folder.display()), error);
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder).map_err(failed)?;
        let file = File::create(self.folder.join(LOCK_FILE)).map_err(failed)?;
        let deadline = Instant::now() + patience + LOCK_GRACE;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(MountLock(file)),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {}
                Err(TryLockError::WouldBlock) => break,
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let (source, mount_point) = (self.source(), self.record.mount_point.display());
        let error = match self.is_mounted() {
            true => CliError::failed(format!("{source} is already mounted at {mount_point}")),
            false => CliError::failed(format!("the former mount of {source} at {mount_point} still runs"))
                .with_hint(
                    "it ends when its files are closed and committed; `dfsctl spool ls` shows what waits",
                ),
        };
        Err(CliError { exit: crate::Exit::Conflict, ..error })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> MountRecord {
        MountRecord {
            cluster_id: "c".to_owned(),
            bucket: "photos".to_owned(),
            prefix: "2026".to_owned(),
            mount_point: "/mnt/a".into(),
            config: "/etc/a.toml".into(),
            spool: None,
        }
    }

    #[test]
    fn a_new_key_finds_the_spool_and_another_mount_does_not() {
        let spool = |record| MountState::new(Path::new("/s"), record).spool_dir();
        assert_eq!(spool(record()), spool(MountRecord { config: "/b.toml".into(), ..record() }));
        assert_eq!(spool(record()), spool(MountRecord { mount_point: "/mnt/a/".into(), ..record() }));
        for other in [
            MountRecord { cluster_id: "d".to_owned(), ..record() },
            MountRecord { bucket: "films".to_owned(), ..record() },
            MountRecord { prefix: String::new(), ..record() },
            MountRecord { mount_point: "/mnt/b".into(), ..record() },
        ] {
            assert_ne!(spool(record()), spool(other));
        }
    }

    #[tokio::test]
    async fn a_mount_is_found_again_and_has_one_process() {
        let root = tempfile::tempdir().unwrap();
        let state = MountState::new(root.path(), record());
        assert!(!state.is_running());
        let _lock = state.lock(Duration::from_secs(60)).await.unwrap();
        state.save().unwrap();
        let found = MountState::all(root.path()).unwrap().pop().unwrap().unwrap();
        assert_eq!(found.record, record());
        assert!(found.is_running() && found.pending().unwrap().is_empty());
        assert_eq!(
            found.lock(Duration::ZERO).await.err().map(|error| error.exit),
            Some(crate::Exit::Conflict)
        );
    }

    #[test]
    fn a_mount_may_not_cover_its_spool() {
        let root = tempfile::tempdir().unwrap();
        let mount_point = resolve(root.path()).unwrap();
        let covered = MountRecord { mount_point, ..record() };
        assert!(MountState::new(&root.path().join("state"), covered.clone()).check_paths().is_err());
        assert!(MountState::new(Path::new("/s"), covered).check_paths().is_ok());
    }
}
