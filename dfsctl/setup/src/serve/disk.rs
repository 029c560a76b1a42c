//! One folder of the command line: what is in it, and its lock. Once it is locked, it is written only through its descriptor.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use server_kit::PinnedDir;
use tokio::time::{Instant, sleep};

use super::files::make_folder;
use super::manifest::Label;
use crate::CliError;
use crate::dev::conflict;
use crate::machine::disk_layout::FOLDER;
use crate::machine::disks;

pub(super) const LABEL: &str = "serve.json";
/// The servers of a `serve` that was killed hold the lock until their last write has ended.
const LOCK_PATIENCE: Duration = Duration::from_secs(5);

pub(super) enum Contents {
    Labelled(Box<Label>),
    Empty,
    NoFolder,
    /// Not mounted, unreadable, or with files and no label. The other disks can go on without it.
    Unusable(CliError),
}

/// A folder that this process has locked.
pub(super) struct Disk {
    /// As the operator has named it. By now it may lead to another disk.
    pub path: PathBuf,
    pub root: PinnedDir,
    /// `metadata`, once it exists.
    folder: OnceLock<PinnedDir>,
    /// The last attempt to write its files has succeeded, and it is not retired.
    pub is_writable: bool,
    /// Its label is still to be written.
    pub is_new: bool,
}

impl Disk {
    /// Locks the folder itself, which leaves nothing in one that is refused later.
    pub async fn lock(path: &Path) -> Result<Self, CliError> {
        let root = PinnedDir::open(path).map_err(|error| CliError::io(path.display(), error))?;
        let folder = root.open_child(FOLDER).map_or_else(|_| OnceLock::new(), OnceLock::from);
        let disk = Self { path: path.to_owned(), root, folder, is_writable: true, is_new: true };
        let end = Instant::now() + LOCK_PATIENCE;
        // Where folders cannot be locked, as on NFS, the servers' own locks remain.
        while disk.dirs().any(|dir| matches!(dir.file().try_lock(), Err(TryLockError::WouldBlock))) {
            if Instant::now() >= end {
                return Err(conflict(format!("{} is in use by another `dfsctl serve`", path.display()))
                    .with_hint("stop that one first"));
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(disk)
    }

    fn dirs(&self) -> impl Iterator<Item = &PinnedDir> {
        std::iter::once(&self.root).chain(self.folder.get())
    }

    /// The innermost pinned directory that has the member and the backup.
    pub fn metadata_dir(&self) -> &PinnedDir {
        self.folder.get().unwrap_or(&self.root)
    }

    /// For messages, and for other processes to read. To write, use [`Self::pinned`].
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(FOLDER).join(name)
    }

    /// The same file on this very disk, whatever is at its path now. Only for this process, and while the disk is attached.
    pub fn pinned(&self, name: &str) -> PathBuf {
        self.folder
            .get()
            .map_or_else(|| self.root.path().join(FOLDER), |folder| folder.path().to_owned())
            .join(name)
    }

    /// Of the folder that was locked, which need not be the one that [`inspect`] has seen before.
    pub fn inspect(&self) -> Result<Contents, CliError> {
        inspect(self.root.path())
    }

    pub fn write_label(&self, label: &Label) -> Result<(), CliError> {
        if self.folder.get().is_none() {
            // Others may fetch ca.pem, and nothing else.
            make_folder(&self.root.path().join(FOLDER), 0o711)?;
            let folder =
                self.root.open_child(FOLDER).map_err(|error| CliError::io(self.file("").display(), error))?;
            let _ = self.folder.get_or_init(|| folder).file().try_lock();
        }
        label.write(&self.pinned(""))
    }

    /// False after it has died, or was unmounted or emptied. The kernel's cache answers, so a sleeping disk sleeps on.
    pub fn is_in_place(&self) -> bool {
        self.dirs().all(|dir| dir.is_in_place().unwrap_or(false))
            && (self.is_new || File::open(self.pinned(LABEL)).is_ok())
    }

    pub fn has_chunk_store(&self) -> bool {
        self.root.path().join("IDENTITY").exists()
    }

    /// By a file that is opened for writing, because the mount flags of ext4 may not show it.
    pub fn is_read_only(&self) -> bool {
        let opened = File::options().write(true).open(self.pinned(LABEL));
        opened.is_err_and(|error| error.kind() == std::io::ErrorKind::ReadOnlyFilesystem)
    }

    pub fn has_member_data(&self) -> bool {
        self.pinned("member/identity").exists()
    }
}

/// Absolute, and without resolving links: a path must stay the same while its disk is away.
pub(super) fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    let full = std::path::absolute(path).map_err(|error| CliError::io(path.display(), error))?;
    match full.to_str() {
        Some(_) => Ok(full.components().collect()),
        None => Err(CliError::usage(format!("the path {} is not UTF-8", path.display()))),
    }
}

pub(super) fn distinct_paths(typed: &[PathBuf]) -> Result<Vec<PathBuf>, CliError> {
    let (mut paths, mut real) = (Vec::new(), Vec::<PathBuf>::new());
    for typed in disks::split(typed) {
        let text = typed.to_string_lossy();
        if !typed.exists() && (text.contains("://") || (text.contains('{') && text.contains(".."))) {
            return Err(CliError::usage(format!("{text} is no folder of this machine"))
                .with_hint("name each folder by itself, as in `dfsctl serve /data1 /data2 /data3`"));
        }
        let path = absolute(&typed)?;
        let own = real_path(&path);
        if let Some(other) = real.iter().find(|other| other.starts_with(&own) || own.starts_with(other)) {
            return Err(CliError::usage(format!("{} overlaps {}", path.display(), other.display()))
                .with_hint("name each disk once"));
        }
        real.push(own);
        paths.push(path);
    }
    if paths.is_empty() { Err(CliError::usage("name a folder")) } else { Ok(paths) }
}

/// Changes nothing. An error is a mistake of the operator, and no fault of the disk.
pub(super) fn inspect(path: &Path) -> Result<Contents, CliError> {
    let (shown, folder) = (path.display(), path.join(FOLDER));
    if path.join(".minio.sys").exists() {
        return Err(conflict(format!("{shown} has the data of MinIO, whose format is another")).with_hint(
            "nothing was changed. Serve an empty folder, leave MinIO running, and copy its buckets with `dfsctl import`",
        ));
    }
    let (file, user) = (folder.join(LABEL), rustix::process::geteuid().as_raw());
    if let Some(owner) = file.metadata().ok().map(|found| found.uid()).filter(|owner| *owner != user) {
        return Err(conflict(format!(
            "the data in {shown} belongs to user {owner}, and this is user {user}"
        ))
        .with_hint(match user {
            0 => format!("run it as that user: `sudo -u '#{owner}' dfsctl serve ...`"),
            _ => format!("run it as that user, or hand the folder over with `chown -R {user}`"),
        }));
    }
    match Label::read_either(&folder) {
        Ok(label) => Ok(Contents::Labelled(Box::new(label))),
        Err(error) => match error.kind() {
            ErrorKind::NotFound => Ok(unlabelled(path).unwrap_or_else(Contents::Unusable)),
            ErrorKind::Unsupported => {
                Err(conflict(format!("{shown} was used by a newer release: start that one")))
            }
            _ => Ok(Contents::Unusable(unreadable_label(&file, user, error))),
        },
    }
}

fn unreadable_label(file: &Path, user: u32, error: std::io::Error) -> CliError {
    let is_closed = |dir: &&Path| access(*dir, Access::EXEC_OK) == Err(Errno::ACCESS);
    match file.ancestors().skip(1).filter(is_closed).last() {
        Some(dir) => {
            CliError::io(format!("user {user} may not enter {}, to reach its data", dir.display()), error)
                .with_hint(
                    "run this as the owner of that folder, or mount the disk where this user can reach it",
                )
        }
        None => CliError::io(format!("reading {}", file.display()), error).with_hint(
            "nothing was changed. Name the other disks of its server too, or put back a copy of this file",
        ),
    }
}

fn unlabelled(path: &Path) -> Result<Contents, CliError> {
    disks::must_be_mounted(path)?;
    if let Some(target) = path.read_link().ok().filter(|_| !path.exists()) {
        return Err(conflict(format!(
            "{} is a link to {}, which does not exist",
            path.display(),
            target.display()
        )));
    }
    if path.join("IDENTITY").exists() {
        let message = format!("{} has the chunks of a cluster, and no {FOLDER}/{LABEL}", path.display());
        return Err(conflict(message).with_hint(
            "nothing was changed. Name the other disks of its server too, or see docs/operations/disaster-recovery.md",
        ));
    }
    disks::must_be_empty(path, &[FOLDER, "LOCK"])?;
    // A crash during the first write leaves this.
    disks::must_be_empty(&path.join(FOLDER), &["serve.json.new"])?;
    Ok(if path.exists() { Contents::Empty } else { Contents::NoFolder })
}

/// The number of components of its mount point, and 0 on the system disk. It falls when a disk is unmounted.
pub(super) fn mount_depth(path: &Path) -> usize {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let (own, real) = (device(path), path.canonicalize().unwrap_or_default());
    // In a container every volume is a mount, and Docker's /etc/hosts is on the host's system disk.
    if own == device(Path::new("/")) || own == device(Path::new("/etc/hosts")) {
        return 0;
    }
    real.ancestors().take_while(|dir| device(dir) == own).last().map_or(0, |top| top.components().count())
}

/// Whether a folder, which may not exist yet, ends with its container or at a reboot.
pub(super) fn is_volatile(path: &Path) -> bool {
    /// overlayfs, tmpfs and ramfs.
    const KINDS: [u32; 3] = [0x794c_7630, 0x0102_1994, 0x8584_58f6];
    let Some(path) = path.ancestors().find(|dir| dir.exists()) else { return false };
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let is_container = ["/.dockerenv", "/run/.containerenv"].iter().any(|mark| Path::new(mark).exists());
    rustix::fs::statfs(path).is_ok_and(|found| KINDS.contains(&(found.f_type as u32)))
        || (is_container && device(path) == device(Path::new("/")))
}

/// Resolves the links in the part that exists.
pub(super) fn real_path(path: &Path) -> PathBuf {
    let resolve = |dir: &Path| Some(dir.canonicalize().ok()?.join(path.strip_prefix(dir).ok()?));
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.to_owned())
}
