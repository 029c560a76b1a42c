//! Starts and ends a mount: the session with the kernel, and the tasks beside it.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use dfs_client::Client;
use fuser::asynchronous::AsyncAdapter;
use fuser::{Config, INodeNo, MountOption, Notifier, Session, SessionACL, SessionUnmounter};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::callers::Callers;
use crate::cluster::{self, Cluster};
use crate::error::MountError;
use crate::fs::{FileSystem, Invalidation, RENEWAL_INTERVAL};
use crate::fuse::Adapter;
use crate::options::MountOptions;
use crate::sources::Sources;
use crate::spool::{Identity, PendingFile, Spool};
use crate::store::Store as _;

/// The type of a mount in the table of mounts.
pub const FILESYSTEM_TYPE: &str = "fuse.dfs";
const QUEUED_INVALIDATIONS: usize = 4096;
const RETRY_POLL: Duration = Duration::from_secs(1);

pub enum MountTarget {
    /// A directory. A dead mount of ours there is cleared first.
    Path(PathBuf),
    /// `/dev/fuse` as another process has mounted it, with `default_permissions`, and with `FUSE_INIT` still unread.
    Descriptor(OwnedFd),
}

/// A running mount. Call [`Mount::drain`] before the process ends.
pub struct Mount {
    fs: Arc<FileSystem>,
    unmounter: Arc<Mutex<SessionUnmounter>>,
    /// Its sender is dropped when the session ends.
    ended: watch::Receiver<()>,
    tasks: Vec<JoinHandle<()>>,
}

impl Mount {
    /// Returns when one listing has worked and the kernel has the mount. It needs a multi-threaded runtime.
    ///
    /// # Errors
    /// Nothing is mounted then, and the spool keeps what it had.
    pub async fn start(
        client: Client,
        options: MountOptions,
        target: MountTarget,
    ) -> Result<Self, MountError> {
        options.check()?;
        let cluster = Cluster::new(&client, &options);
        cluster.list("", "", 1).await?;
        let identity = Identity::new(
            client.config().cluster_id.to_string(),
            options.bucket.clone(),
            options.key_prefix(),
        );
        let folder = options.spool_dir.clone();
        let (target, spool, drafts) = blocking(move || {
            let target = match target {
                MountTarget::Path(path) => MountTarget::Path(prepare(&path, &folder)?),
                descriptor => descriptor,
            };
            let (spool, drafts) = Spool::open(&folder, &identity)?;
            Ok((target, spool, drafts))
        })
        .await?;
        let (invalidations, queue) = sync_channel(QUEUED_INVALIDATIONS);
        let fs = Arc::new(FileSystem::new(options, Arc::new(cluster.clone()), spool, invalidations));
        if fs.options.read_only && !drafts.is_empty() {
            tracing::warn!(
                files = drafts.len(),
                "the spool has uncommitted files: mount read-write to commit them"
            );
        } else {
            fs.adopt(drafts).await?;
        }
        let (served, sources, runtime) = (Arc::clone(&fs), Arc::clone(&cluster.sources), Handle::current());
        let mut session = blocking(move || connect(served, sources, target, runtime)).await?;
        let (unmounter, notifier) = (session.unmount_callable(), session.notifier());
        let (ending, ended) = watch::channel(());
        // On a thread of its own: the kernel takes the directory's lock for it, which a call that waits for us may hold.
        spawn("mount-notify", move || notify(&notifier, queue))?;
        spawn("mount-session", move || {
            if let Err(error) = session.run() {
                tracing::error!(%error, "the session with the kernel has failed");
            }
            drop(ending);
        })?;
        let tasks = vec![
            tokio::spawn(cluster::follow(cluster, Arc::clone(&fs))),
            tokio::spawn(retry(Arc::clone(&fs))),
            tokio::spawn(checkpoint(Arc::clone(&fs))),
            tokio::spawn(renew_lease(Arc::clone(&fs))),
            tokio::spawn(tend_locks(Arc::clone(&fs))),
        ];
        Ok(Self { fs, unmounter: Arc::new(Mutex::new(unmounter)), ended, tasks })
    }

    /// Resolves when the kernel has ended the session. It may be canceled, and called again.
    pub async fn unmounted(&self) {
        let _ = self.ended.clone().changed().await;
    }

    /// Detaches the mount from its directory. Open files go on until they are closed. It does nothing for a descriptor.
    ///
    /// # Errors
    /// If the kernel or `fusermount3` refuses.
    pub async fn unmount(&self) -> Result<(), MountError> {
        let unmounter = Arc::clone(&self.unmounter);
        blocking(move || {
            let outcome = unmounter.lock().unwrap_or_else(PoisonError::into_inner).unmount();
            outcome.map_err(|error| MountError::Local(format!("cannot unmount: {error}")))
        })
        .await
    }

    /// Commits all that is uncommitted, and retries for at most `patience`. A file that is still being written gets a name that
    /// ends in `.partial`. What it returns is synced to the spool, and the next mount commits it. The mount's locks end.
    pub async fn drain(&self, patience: Duration) -> Vec<PendingFile> {
        self.fs.drain(patience).await
    }

    /// The files that have uncommitted data now.
    pub fn pending(&self) -> Vec<PendingFile> {
        self.fs.pending()
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn retry(fs: Arc<FileSystem>) {
    loop {
        fs.retry_due().await;
        tokio::time::sleep(RETRY_POLL).await;
    }
}

async fn checkpoint(fs: Arc<FileSystem>) {
    loop {
        tokio::time::sleep(RETRY_POLL).await;
        fs.checkpoint(Instant::now()).await;
    }
}

/// A task of its own, so that no commit delays it.
async fn renew_lease(fs: Arc<FileSystem>) {
    loop {
        tokio::join!(tokio::time::sleep(RENEWAL_INTERVAL), fs.renew_lease());
    }
}

async fn tend_locks(fs: Arc<FileSystem>) {
    loop {
        fs.tend_locks().await;
        tokio::time::sleep(RETRY_POLL).await;
    }
}

fn notify(notifier: &Notifier, queue: Receiver<Invalidation>) {
    for invalidation in queue {
        let (parent, name) = match invalidation {
            Invalidation::Name { parent, name } => (parent, name),
            Invalidation::Barrier(done) => {
                drop(done);
                continue;
            }
        };
        let (parent, name) = (INodeNo(parent), OsStr::new(&name));
        // Before Linux 6.2 an entry can only be dropped. Other errors say that the kernel does not have it.
        if notifier.expire_entry(parent, name).is_err_and(|error| error.raw_os_error() == Some(libc::ENOTSUP))
        {
            let _ = notifier.inval_entry(parent, name);
        }
    }
}

fn connect(
    fs: Arc<FileSystem>,
    sources: Arc<Sources>,
    target: MountTarget,
    runtime: Handle,
) -> Result<Session<AsyncAdapter<Adapter>>, MountError> {
    let options = &fs.options;
    let acl = if options.allow_other { SessionACL::All } else { SessionACL::Owner };
    let mut config = Config::default();
    config.acl = acl;
    config.mount_options.extend([
        MountOption::FSName(options.source()),
        MountOption::Subtype("dfs".to_owned()),
        MountOption::DefaultPermissions,
        MountOption::NoSuid,
        MountOption::NoDev,
        MountOption::NoAtime,
        if options.read_only { MountOption::RO } else { MountOption::RW },
        if options.allow_exec { MountOption::Exec } else { MountOption::NoExec },
    ]);
    // fuser refuses a comma in an option, and joins the options with commas.
    let labels = options.selinux.iter().flat_map(|option| option.split(','));
    config.mount_options.extend(labels.map(|part| MountOption::CUSTOM(part.to_owned())));
    let callers = Arc::new(Callers::new(matches!(target, MountTarget::Path(_)) || options.shares_pids));
    let notifier = Arc::new(OnceLock::new());
    let adapter = Adapter { callers: Arc::clone(&callers), notifier: Arc::clone(&notifier), sources, fs };
    let adapter = AsyncAdapter::with_runtime(adapter, runtime);
    let session = match target {
        MountTarget::Path(path) => Session::new(adapter, &path, &config).inspect(|_| callers.mounted_at(&path)).map_err(|error| {
            MountError::Local(format!(
                "cannot mount at {}: {}. A mount needs /dev/fuse. Without root it also needs fusermount3 (package fuse3), \
                 and allow_other needs user_allow_other in /etc/fuse.conf",
                path.display(),
                error.to_string().trim_end(),
            ))
        }),
        MountTarget::Descriptor(descriptor) => Session::from_fd(adapter, descriptor, acl, config)
            .map_err(|error| MountError::Local(format!("the descriptor is not a fresh mount of /dev/fuse: {error}"))),
    }?;
    let _ = notifier.set(session.notifier());
    Ok(session)
}

/// Clears a dead mount of ours, and returns the real path of the mount point.
fn prepare(path: &Path, spool: &Path) -> Result<PathBuf, MountError> {
    let failed = |error: io::Error| MountError::Local(format!("the mount point {}: {error}", path.display()));
    let path = real_path(path).map_err(failed)?;
    let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    if is_ours(&String::from_utf8_lossy(&table), &path.to_string_lossy()) {
        if rustix::fs::statvfs(&path).err() != Some(rustix::io::Errno::NOTCONN) {
            return Err(failed(io::Error::other("it is mounted already: unmount it first")));
        }
        let command: &[&str] =
            if rustix::process::geteuid().is_root() { &["umount", "-l"] } else { &["fusermount3", "-uz"] };
        let output = Command::new(command[0]).args(&command[1..]).arg(&path).output();
        if !output.is_ok_and(|output| output.status.success()) {
            let message = format!("it has a dead mount, which `{}` could not clear", command.join(" "));
            return Err(failed(io::Error::other(message)));
        }
    }
    if !std::fs::metadata(&path).map_err(failed)?.is_dir() {
        return Err(failed(io::Error::other("it is not a directory")));
    }
    if real_path(spool).map_err(failed)?.starts_with(&path) {
        return Err(failed(io::Error::other("the spool would be inside it: give a spool elsewhere")));
    }
    Ok(path)
}

/// Resolves the links in as much of the path as can be looked at. A dead mount cannot.
fn real_path(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    let resolved = |known: &Path| {
        let mut real = known.canonicalize().ok()?;
        real.extend(path.strip_prefix(known).ok()?);
        Some(real)
    };
    Ok(path.ancestors().find_map(resolved).unwrap_or_else(|| path.clone()))
}

/// Whether the topmost mount at this path is one of ours.
fn is_ours(mountinfo: &str, path: &str) -> bool {
    let escaped =
        path.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011").replace('\n', "\\012");
    let topmost = mountinfo.lines().rfind(|line| line.split(' ').nth(4) == Some(escaped.as_str()));
    topmost.and_then(|line| line.split_once(" - ")?.1.split(' ').next()) == Some(FILESYSTEM_TYPE)
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), MountError> {
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    thread.map(drop).map_err(|error| MountError::Local(format!("cannot start a thread: {error}")))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, MountError> + Send + 'static,
) -> Result<T, MountError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| MountError::Local("a worker thread of the mount died".to_owned()))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_topmost_mount_of_our_type_is_ours() {
        let table = "1 0 0:1 / /mnt/my\\040photos rw - autofs systemd-1 rw\n\
                     2 1 0:2 / /mnt/my\\040photos rw shared:4 - fuse.dfs dfs://photos rw\n\
                     3 0 0:3 / /mnt/other rw - fuse.sshfs host: rw\n";
        assert!(is_ours(table, "/mnt/my photos"));
        assert!(!is_ours(table, "/mnt/other") && !is_ours(table, "/mnt"));
    }
}
