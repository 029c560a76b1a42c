//! `dfsctl mount`: a bucket or a prefix as a folder. The file system is the crate `dfs-mount`; this is the process around it.

mod daemon;
pub(crate) mod fstab;
mod selinux;
pub(crate) mod spool;
mod state;

use std::os::fd::{FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_client::Client;
use dfs_mount::{Mount, MountError, MountOptions, MountTarget, PendingFile};
use dfs_types::input::parse_size;
use serde_json::json;
use server_kit::Shutdown;

use crate::file::address::Address;
use crate::format::printable;
use crate::signals::Signals;
use crate::{CliError, Context};
use state::{MountRecord, MountState};

/// What a mount logs unless `DFSCTL_LOG` is set. Shells ignore the error of `close`, so it may be seen only there.
/// fuser warns of each call that is left to its defaults, such as `link`.
pub(crate) const LOG_FILTER: &str = "warn,fuser::asynchronous=error,dfs_mount=info,dfsctl=info";

const EXAMPLES: &str = "\
Examples:
  dfsctl mount dfs://photos/2026 ~/photos
  dfsctl mount dfs://photos /mnt/photos --read-only --allow-other
  dfsctl mount dfs://work ./work --foreground --timeout 5m
  umount ~/photos                          without root: fusermount3 -u ~/photos

In /etc/fstab:
  dfs://photos/2026 /mnt/photos fuse.dfs config=/etc/dfs/photos.toml,_netdev,nofail,allow_other 0 0

close and fsync return after the commit. In an outage a call waits for --timeout, here 60 s by default, and then fails
with EIO. What was written stays in the spool and is committed later: `dfsctl spool ls` shows it.
To change the key, replace its file and then revoke the old one: a running mount reads the file again.";

/// Mount a bucket or a folder of it as a local folder
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MountArgs {
    /// dfs://BUCKET or dfs://BUCKET/PREFIX
    #[arg(value_name = "ADDRESS")]
    address: String,
    /// The mount point, a folder that exists
    #[arg(value_name = "DIR", required_unless_present = "fd")]
    mount_point: Option<PathBuf>,
    /// Do not detach, and log to standard error. Ctrl-C unmounts
    #[arg(long, short)]
    foreground: bool,
    /// Refuse all changes
    #[arg(long)]
    read_only: bool,
    /// Let other local users in, as the owners and modes of files allow
    #[arg(long)]
    allow_other: bool,
    /// Show every file with this owner, and store none
    #[arg(long, value_name = "NUMBER")]
    uid: Option<u32>,
    /// Show every file with this group, which gets the owner's permissions
    #[arg(long, value_name = "NUMBER")]
    gid: Option<u32>,
    /// The mode of files that have none stored [default: 644]
    #[arg(long, value_name = "OCTAL", value_parser = parse_mode)]
    file_mode: Option<u32>,
    /// The mode of folders that have none stored [default: 755]
    #[arg(long, value_name = "OCTAL", value_parser = parse_mode)]
    dir_mode: Option<u32>,
    /// Refuse to run programs from the mount
    #[arg(long)]
    no_exec: bool,
    /// An SELinux option for the kernel: context, fscontext, defcontext or rootcontext. It needs root, and may be repeated
    #[arg(long, value_name = "OPTION=LABEL", value_parser = selinux::parse, conflicts_with = "fd")]
    selinux: Vec<String>,
    /// Ask the cluster before saying that a name does not exist
    #[arg(long)]
    strict: bool,
    /// A folder of this mount alone for uncommitted data. It must outlive a reboot [default: below /var/lib/dfs-mount
    /// for root, else in dfsctl's state folder]
    #[arg(long, value_name = "DIR")]
    spool: Option<PathBuf>,
    /// The most that the spool holds [default: 4G]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    spool_size: Option<u64>,
    /// Memory for cached chunks. Transfers take as much again [default: 128M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    cache_size: Option<u64>,
    /// Serve /metrics at this address, without a credential
    #[arg(long, value_name = "HOST:PORT")]
    metrics_listen: Option<String>,
    /// Serve this inherited descriptor of /dev/fuse, which another process has mounted. Implies --foreground
    #[arg(long, value_name = "NUMBER", conflicts_with = "mount_point", requires = "spool")]
    #[arg(value_parser = clap::value_parser!(i32).range(3..))]
    fd: Option<RawFd>,
    /// With --fd: the process that mounted is in this PID namespace, so the mount can tell its callers apart
    #[arg(long, requires = "fd", conflicts_with = "mount_point")]
    shared_pids: bool,
}

impl MountArgs {
    fn options(&self, address: &Address, spool: PathBuf, context: &Context) -> MountOptions {
        let mut options = MountOptions::new(&address.bucket, &address.key, spool);
        options.read_only = self.read_only;
        options.allow_other = self.allow_other;
        options.allow_exec = !self.no_exec;
        options.strict = self.strict;
        options.selinux.clone_from(&self.selinux);
        options.shares_pids = self.shared_pids;
        (options.uid, options.gid) = (self.uid, self.gid);
        options.file_mode = self.file_mode.unwrap_or(options.file_mode);
        options.dir_mode = self.dir_mode.unwrap_or(options.dir_mode);
        options.spool_bytes = self.spool_size.unwrap_or(options.spool_bytes);
        options.cache_bytes = self.cache_size.unwrap_or(options.cache_bytes);
        options.timeout = context.timeout().unwrap_or(options.timeout);
        options
    }
}

/// A mount that serves.
struct Session {
    mount: Mount,
    options: MountOptions,
    /// None for an inherited descriptor.
    state: Option<MountState>,
}

pub(crate) async fn run(args: MountArgs, context: &Context) -> Result<(), CliError> {
    let address = Address::parse(args.address.trim())?;
    let mut signals = Signals::watch()?;
    let detaches = !args.foreground && args.fd.is_none();
    if detaches && !daemon::is_child() {
        return daemon::spawn(context.output, &mut signals).await;
    }
    // A daemon leaves its working directory, and a session's file is read again later.
    let context = &context.of_cluster(Some(absolute(&context.config_file()?)?), None);
    let Session { mount, options, state } = tokio::select! {
        session = start(&args, &address, context) => session?,
        () = signals.next() => return Err(CliError::interrupted("interrupted before the mount was ready")),
    };
    context.keep_known_servers();

    let state = state.as_ref();
    let log = state.filter(|_| detaches).map(MountState::log_file);
    let served = async {
        if let Some(log) = &log {
            daemon::detach(log, || announce(context, &options, state, Some(log.as_path())))?;
            tracing::info!(source = ?options.source(), "mounted");
        } else {
            announce(context, &options, state, None)?;
        }
        tokio::select! {
            () = mount.unmounted() => return Ok(false),
            () = signals.next() => {}
            () = daemon::rotate_log(log.as_deref()) => {}
        }
        Ok::<_, CliError>(true)
    }
    .await;
    // Whatever has failed, the spool is drained.
    let detached = match served {
        Ok(false) => Ok(()),
        _ => mount.unmount().await.map_err(cli_error),
    };
    let left = mount.drain(options.timeout).await;
    report_uncommitted(context, &left, &options.spool_dir)?;
    served.and(detached)
}

async fn start(args: &MountArgs, address: &Address, context: &Context) -> Result<Session, CliError> {
    let spool = args.spool.as_deref().map(absolute).transpose()?;
    if let (Some(fd), Some(spool)) = (args.fd, &spool) {
        let target = MountTarget::Descriptor(inherited(fd)?);
        let options = args.options(address, spool.clone(), context);
        let mount = serve(args, connect(context).await?, &options, target).await?;
        return Ok(Session { mount, options, state: None });
    }
    let given = args.mount_point.as_deref().ok_or_else(|| CliError::usage("name a mount point"))?;
    let mount_point = state::resolve(given)?;
    let client = connect(context).await?;
    let record = MountRecord {
        cluster_id: client.config().cluster_id.to_string(),
        bucket: address.bucket.clone(),
        prefix: address.key.trim_matches('/').to_owned(),
        mount_point,
        config: context.config_file()?,
        spool,
    };
    let state = MountState::new(&state::root()?, record);
    state.check_paths()?;
    let options = args.options(address, state.spool_dir(), context);
    // After an unmount, the former process may still be committing.
    let patience = if state.is_mounted() { Duration::ZERO } else { options.timeout };
    state.lock(patience).await?.keep_until_exit();
    state.save()?;
    let target = MountTarget::Path(state.record.mount_point.clone());
    let mount = serve(args, client, &options, target).await?;
    Ok(Session { mount, options, state: Some(state) })
}

/// A mount can outlive its key.
async fn connect(context: &Context) -> Result<Client, CliError> {
    Ok(context.client().await?.following_key_of(context.config_file()?)?)
}

async fn serve(
    args: &MountArgs,
    client: Client,
    options: &MountOptions,
    target: MountTarget,
) -> Result<Mount, CliError> {
    if let Some(listen) = &args.metrics_listen {
        let metrics = server_kit::metrics::install("mount", &[])
            .map_err(|error| CliError::failed(error.to_string()))?;
        dfs_mount::describe_metrics();
        let response = server_kit::metrics::response;
        tokio::spawn(server_kit::metrics::open_port(listen, Shutdown::manual(), response).await?);
        // Histograms keep every sample until they are rendered.
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_secs(5)).await;
                metrics.render();
            }
        });
    }
    Mount::start(client, options.clone(), target).await.map_err(cli_error)
}

/// Prints one line, which also tells a waiting parent that the mount is ready.
fn announce(
    context: &Context,
    options: &MountOptions,
    state: Option<&MountState>,
    log: Option<&Path>,
) -> Result<(), CliError> {
    if let Some(state) = state {
        spool::warn_of_others(context, state);
    }
    let text = |path: &Path| path.display().to_string();
    let (source, mount_point) = (options.source(), state.map(|state| text(&state.record.mount_point)));
    let value = json!({
        "source": source, "mount_point": mount_point, "spool": text(&options.spool_dir),
        "log": log.map(text), "pid": std::process::id(),
    });
    context.output.result(&value, || {
        let at = mount_point.map(|path| format!(" at {path}")).unwrap_or_default();
        let log = log.map(|log| format!(" (log: {})", log.display())).unwrap_or_default();
        printable(&format!("{source} is mounted{at}{log}"))
    })
}

/// Fails if files are left, and names each.
fn report_uncommitted(context: &Context, left: &[PendingFile], spool: &Path) -> Result<(), CliError> {
    for file in left {
        let why = file.error.as_deref().unwrap_or("there was no time left");
        context.output.warning(format!("{} is not committed: {why}", file.key));
    }
    if left.is_empty() {
        return Ok(());
    }
    Err(CliError::failed(format!("uncommitted files stay in {}: {}", spool.display(), left.len())).with_hint(
        "remove the cause, then mount again in the same way, or run `dfsctl spool commit`. \
                    `dfsctl spool discard` drops them",
    ))
}

fn inherited(fd: RawFd) -> Result<OwnedFd, CliError> {
    let is_fuse = std::fs::metadata(format!("/proc/self/fd/{fd}")).is_ok_and(|device| {
        device.file_type().is_char_device() && device.rdev() == rustix::fs::makedev(10, 229)
    });
    if !is_fuse {
        return Err(CliError::usage(format!("--fd {fd} is not an open descriptor of /dev/fuse")));
    }
    // SAFETY: the descriptor is open, and this process has not opened /dev/fuse, so nothing else here owns it.
    #[allow(unsafe_code)]
    let owned = unsafe { OwnedFd::from_raw_fd(fd) };
    Ok(owned)
}

fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    std::path::absolute(path).map_err(|error| CliError::io(path.display(), error))
}

fn cli_error(error: MountError) -> CliError {
    match error {
        MountError::Cluster(error) => error.into(),
        MountError::Options(message) => CliError::usage(message),
        MountError::Local(message) => CliError::failed(message),
    }
}

fn parse_mode(text: &str) -> Result<u32, String> {
    let mode = u32::from_str_radix(text.trim(), 8).ok().filter(|mode| *mode <= 0o7777);
    mode.ok_or_else(|| "write an octal mode, such as 644 or 2775".to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;

    use super::*;

    #[test]
    fn a_mount_has_a_folder_or_a_descriptor_with_a_spool() {
        let parses = |rest: &str| {
            crate::command().try_get_matches_from(format!("dfsctl mount dfs://abc{rest}").split(' ')).is_ok()
        };
        assert!(parses(" dir") && parses(" --fd 3 --spool s") && parses(" dir --dir-mode 02775"));
        assert!(parses(" --fd 3 --spool s --shared-pids") && !parses(" dir --shared-pids"));
        assert!(!parses(" --fd 3 --spool s --selinux context=u:r:t"));
        for wrong in ["", " --fd 3", " dir --fd 3 --spool s", " --fd 1 --spool s", " dir --file-mode 648"] {
            assert!(!parses(wrong), "{wrong}");
        }
    }

    #[test]
    fn a_descriptor_of_something_else_is_not_taken() {
        let file = tempfile::tempfile().unwrap();
        assert_eq!(inherited(file.as_raw_fd()).unwrap_err().exit, crate::Exit::Usage);
        assert!(file.metadata().is_ok());
    }
}
