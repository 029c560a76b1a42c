//! `dfsctl serve`: all servers of one machine in the foreground, under the supervisor of [`crate::dev`]
//! (docs/operations/one-machine.md).
//!
//! No disk is special, and nothing that counts lies outside them. Each has:
//!
//! ```text
//! DIR/                    the data directory of its chunk server, unless it is a metadata disk
//!   metadata/
//!     serve.json          the manifest: all disks, ports and servers' keys; the highest generation counts
//!     serve.json.copy     stands in if that is damaged
//!     ca.pem dfsctl.toml admin.key s3.env servers/     derived from it at each start, so not fsynced
//!     recovery-kit/       master.key ca.pem ca.key client/, unless --kit names another folder
//!     member/  backup/    the data directory of a metadata server, or a backup, on the disks that have one
//! ```

mod backup;
mod backup_keys;
mod certificate;
mod credentials;
mod default_code;
mod disk;
mod disk_set;
mod endpoint;
mod env_file;
mod files;
mod first_buckets;
mod former_server;
mod greeting;
mod health;
mod history;
mod instance;
mod kit;
mod label;
mod manifest;
mod membership;
mod metadata_disks;
mod minio_variables;
mod network;
mod processes;
mod refill;
mod restore;
mod root_key;
mod start;
mod switch_words;
mod upkeep;
mod variables;

use std::path::PathBuf;

use tokio::signal::unix::{SignalKind, signal};

use crate::cluster::token::OfferArgs;
use crate::machine::disks::with_named_paths;
use crate::machine::restore::source::{Source, SourceOptions};
use crate::{CliError, Context};
pub use backup_keys::{ServedDisks, backups_must_not_need, folders_of_older_keys, is_served_key_file};
pub(crate) use credentials::ADMIN_KEY_LABEL;
use endpoint::EndpointArgs;
pub(crate) use files::make_folder;
use first_buckets::FirstBuckets;
use instance::Instance;
pub(crate) use kit::key_command;
use root_key::RootKey;

const KEY_COMMAND_HELP: &str =
    "With DFS_MASTER_KEY_COMMAND, that shell command prints the master key, and the kit needs no master.key.";

const EXAMPLES: &str = "\
Examples:
  dfsctl serve data
  dfsctl serve /mnt/a /mnt/b /mnt/c --host nas.example --kit /etc/dfs-kit
  dfsctl serve /mnt/a /mnt/b /mnt/c --metadata-disk /ssd1/dfs --metadata-disk /ssd2/dfs
  dfsctl serve --check
  dfsctl serve /mnt/a /mnt/b --restore /mnt/b/metadata/backup
  dfsctl serve /mnt/new --restore s3://backups/dfs --s3-credentials offsite.env --kit /etc/dfs-kit";

/// Run a storage server on this machine, with S3 and the web console
///
/// It stays in the foreground, restarts a server that dies, and stops at Ctrl-C or SIGTERM. It says what the death of a disk
/// would cost. Give the folders in any order, and more of them later.
#[derive(clap::Args, Debug)]
#[command(after_help = format!("{}\n\n{KEY_COMMAND_HELP}\n\n{EXAMPLES}", variables::HELP))]
pub struct ServeArgs {
    /// One folder for each disk: empty, or used by this command before
    #[arg(value_name = "DIR", required_unless_present_any = ["check", "normalize_env"])]
    dirs: Vec<PathBuf>,
    /// A folder on an SSD, for metadata and no chunks. Repeat it for up to three, and at every start. If a single one dies, up
    /// to 5 minutes of writes are lost [env: DFS_SERVE_METADATA_DISKS]
    #[arg(long, value_name = "DIR")]
    metadata_disk: Vec<PathBuf>,
    /// How clients and other machines reach this one. Machines can join only with it [env: DFS_SERVE_HOST]
    #[arg(long, value_name = "[NAME=]HOST")]
    host: Option<String>,
    /// Keep the recovery kit, which has the master key, in this folder [env: DFS_SERVE_KIT] [default: on each disk]
    #[arg(long, value_name = "DIR")]
    kit: Option<PathBuf>,
    #[command(flatten)]
    endpoint: EndpointArgs,
    /// Accept a new root password that is easy to guess. Whoever guesses it can read and delete all files
    #[arg(long, env = "DFS_SERVE_ALLOW_WEAK_PASSWORD", value_name = "true|false", value_parser = endpoint::parse_switch)]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", hide_default_value = true)]
    allow_weak_password: bool,
    /// Start nothing: exit with 0 if the running server is ready, else with 1
    #[arg(long, conflicts_with = "restore")]
    check: bool,
    /// Restore from this backup, and exit: a folder, or s3://BUCKET[/PREFIX] of a content backup. If every disk is lost, name
    /// empty folders, and a copy of the recovery kit with --kit
    #[arg(long, value_name = "BACKUP", help_heading = "Restore")]
    restore: Option<PathBuf>,
    #[command(flatten)]
    source: SourceOptions,
    /// For the unit dfs-serve: print this file of variables as systemd needs it
    #[arg(long, value_name = "FILE", hide = true, conflicts_with_all = ["dirs", "check"])]
    normalize_env: Option<PathBuf>,
}

/// Runs the command. It watches for signals itself.
pub async fn run(args: ServeArgs, context: &Context) -> Result<(), CliError> {
    if let Some(file) = &args.normalize_env {
        return env_file::print_normalized(file, context.output);
    }
    if args.check {
        return health::check(&[args.dirs, args.metadata_disk].concat(), context).await;
    }
    switch_words::refuse_values_as_folders(&std::env::args_os().collect::<Vec<_>>(), &args.dirs)?;
    serve(args, context).await.map_err(with_named_paths)
}

async fn serve(args: ServeArgs, context: &Context) -> Result<(), CliError> {
    let source = match &args.restore {
        Some(backup) => Some(Source::open(backup, &args.source, context).await?),
        None => None,
    };
    let watch = |kind| signal(kind).map_err(|error| CliError::io("watching for signals", error));
    let (mut interrupt, mut terminate) = (watch(SignalKind::interrupt())?, watch(SignalKind::terminate())?);
    let hangup = watch(SignalKind::hangup())?;
    let mut stop_signal = async || tokio::select! { _ = interrupt.recv() => {} _ = terminate.recv() => {} };

    let host = args.host.or_else(|| variable("DFS_SERVE_HOST"));
    let offer = host.map(|host| OfferArgs::default().offer(&host, &[], 0)).transpose()?;
    let for_metadata = metadata_disks::named(args.metadata_disk, variable(metadata_disks::VARIABLE));
    let data_folders = disk::distinct_paths(&args.dirs)?.len();
    let paths = disk::distinct_paths(&[args.dirs, for_metadata].concat())?;
    let options = instance::Options {
        endpoint: args.endpoint.resolve(offer.as_ref().map(|offer| offer.host.as_str()))?,
        metadata_paths: paths[data_folders..].to_vec(),
        paths,
        kit: args.kit.or_else(|| variable("DFS_SERVE_KIT").map(PathBuf::from)),
        restore: source,
        offer,
    };
    // A restore installs no pair.
    let may_be_weak = args.allow_weak_password || options.restore.is_some();
    let pair = RootKey::from_variables(&options.paths, may_be_weak, context.output)?;
    let buckets = FirstBuckets::from_variables()?;
    minio_variables::check_unused(context.output)?;
    let mut instance = Instance::open(&options, context.output).await?;

    let work = Box::pin(async {
        if let Some(source) = &options.restore {
            return instance.restore(source, context).await;
        }
        instance.start_despite_clock(pair, buckets, context).await?;
        instance.keep_up(hangup).await
    });
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = stop_signal() => match &options.restore {
            Some(_) => Err(CliError::interrupted("interrupted; the same command goes on with the restore")),
            None => Ok(()),
        },
    };
    tokio::select! {
        stopped = instance.stop() => outcome.and(stopped),
        () = stop_signal() => Err(CliError::interrupted("interrupted again: the servers are killed")),
    }
}

/// An empty one counts as unset, because Compose passes those on.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}
