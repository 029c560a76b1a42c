//! The folder with uncommitted data: one file for each draft, a lock, a note that says whose they are, and the leases
//! that the mount has not ended.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::gauge;
use serde::{Deserialize, Serialize};

use crate::draft::{Draft, Journal};
use crate::error::MountError;
use crate::store::Lease;
use crate::telemetry::SPOOL_BYTES;

const FORMAT: u32 = 1;
const IDENTITY_FILE: &str = "spool.json";
const LEASES_FILE: &str = "leases.json";
const EXTENSION: &str = "draft";
/// What an extent takes in memory is bounded through the spool's limit, in which each counts as so many bytes more.
pub(crate) const EXTENT_COST: u64 = 1024;

/// A file with data that the cluster does not have yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PendingFile {
    /// The whole key in the bucket.
    pub key: String,
    /// The size of the file.
    pub bytes: u64,
    /// Why its last commit failed.
    pub error: Option<String>,
}

/// Where the drafts of a spool belong.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    cluster: String,
    bucket: String,
    prefix: String,
}

impl Identity {
    pub fn new(cluster: String, bucket: String, prefix: String) -> Self {
        Self { format: FORMAT, cluster, bucket, prefix }
    }

    fn read(folder: &Path) -> io::Result<Self> {
        let identity: Self = serde_json::from_slice(&fs::read(folder.join(IDENTITY_FILE))?)?;
        if identity.format != FORMAT {
            return Err(io::Error::other("a newer release has written it: mount with that release"));
        }
        Ok(identity)
    }
}

pub(crate) struct Spool {
    pub folder: PathBuf,
    /// Tells a draft that only the mount's death has left from one that a power loss may have damaged.
    pub boot_id: String,
    used: AtomicU64,
    next: AtomicU64,
    _lock: File,
}

impl Spool {
    /// Locks the folder, and returns the drafts that an earlier mount has left in it. Blocks.
    pub fn open(folder: &Path, identity: &Identity) -> Result<(Arc<Self>, Vec<Draft>), MountError> {
        Self::load(folder, identity)
            .map_err(|error| MountError::Local(format!("the spool {}: {error}", folder.display())))
    }

    fn load(folder: &Path, identity: &Identity) -> io::Result<(Arc<Self>, Vec<Draft>)> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let lock = lock(folder)?;
        let files = drafts_in(folder)?;
        if files.is_empty() {
            if fs::read_dir(folder)?.next().is_none() {
                fs::set_permissions(folder, Permissions::from_mode(0o700))?;
            }
            let options = atomic_file::Options { mode: Some(0o600), ..Default::default() };
            atomic_file::replace(&folder.join(IDENTITY_FILE), &serde_json::to_vec(identity)?, options)?;
        } else {
            let found = Identity::read(folder)?;
            if found != *identity {
                let Identity { cluster, bucket, prefix, .. } = found;
                return Err(io::Error::other(format!(
                    "it has uncommitted files of dfs://{bucket}/{prefix} in cluster {cluster}: mount that with it, \
                     and give this mount another spool"
                )));
            }
        }
        let spool = Arc::new(Self {
            folder: folder.to_owned(),
            boot_id: boot_id(),
            used: AtomicU64::new(0),
            next: AtomicU64::new(files.last().map_or(0, |(number, _)| number + 1)),
            _lock: lock,
        });
        gauge!(SPOOL_BYTES).set(0.0);
        let mut drafts = Vec::new();
        for (_, path) in files {
            drafts.extend(Draft::recover(&spool, path)?);
        }
        Ok((spool, drafts))
    }

    pub fn new_path(&self) -> PathBuf {
        self.folder.join(format!("{}.{EXTENSION}", self.next.fetch_add(1, Ordering::Relaxed)))
    }

    /// Without the file, or with a damaged one, they lapse by themselves.
    pub fn leases(&self) -> Vec<Lease> {
        let bytes = fs::read(self.folder.join(LEASES_FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Blocks.
    pub fn save_leases(&self, leases: &[Lease]) -> io::Result<()> {
        let options = atomic_file::Options { mode: Some(0o600), ..Default::default() };
        atomic_file::replace(&self.folder.join(LEASES_FILE), &serde_json::to_vec(leases)?, options)?;
        Ok(())
    }

    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// A draft that took `old` bytes takes `new` ones now.
    pub fn account(&self, old: u64, new: u64) {
        self.used.fetch_add(new.wrapping_sub(old), Ordering::Relaxed);
        gauge!(SPOOL_BYTES).set(self.used() as f64);
    }
}

/// What a spool holds. It needs no cluster, and works while a mount uses the spool. A missing folder is empty.
///
/// # Errors
/// Those of the file system, and if a newer release has written the spool.
pub fn pending_in(spool_dir: &Path) -> io::Result<Vec<PendingFile>> {
    Ok(pending_drafts(spool_dir)?.into_iter().map(|(_, file)| file).collect())
}

fn pending_drafts(spool_dir: &Path) -> io::Result<Vec<(PathBuf, PendingFile)>> {
    let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let files = match drafts_in(spool_dir) {
        Err(error) if is_missing(&error) => Vec::new(),
        files => files?,
    };
    if files.is_empty() {
        return Ok(Vec::new());
    }
    let prefix = Identity::read(spool_dir)?.prefix;
    let mut pending = Vec::new();
    for (_, path) in files {
        match Journal::read(&path) {
            Ok(journal) if journal.is_wanted() => {
                let key = format!("{prefix}{}", journal.key);
                pending.push((path, PendingFile { key, bytes: journal.size, error: journal.error }));
            }
            Err(error) if !is_missing(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(pending)
}

/// Removes the drafts that have the key and the size of one of `files`, for good. Blocks.
///
/// # Errors
/// `WouldBlock` while a mount uses the spool, also without `files`. Otherwise as [`pending_in`].
pub fn discard_spool(spool_dir: &Path, files: &[PendingFile]) -> io::Result<()> {
    let _lock = lock(spool_dir)?;
    for (path, pending) in pending_drafts(spool_dir)? {
        if files.iter().any(|file| file.key == pending.key && file.bytes == pending.bytes) {
            fs::remove_file(path)?;
        }
    }
    atomic_file::sync_dir(spool_dir)
}

fn lock(folder: &Path) -> io::Result<File> {
    let lock = File::open(folder)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::new(
            io::ErrorKind::WouldBlock,
            "another mount uses it: wait until that has ended, or give this one another spool",
        ),
        TryLockError::Error(error) => error,
    })?;
    Ok(lock)
}

/// Whether a mount has used this folder as its spool.
pub fn is_spool(folder: &Path) -> bool {
    folder.join(IDENTITY_FILE).is_file()
}

/// Empty if the kernel does not say.
pub(crate) fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// The oldest first.
pub(crate) fn drafts_in(folder: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if let Some(number) = number.filter(|_| path.extension().is_some_and(|found| found == EXTENSION)) {
            files.push((number, path));
        }
    }
    files.sort();
    Ok(files)
}
