//! `dfsctl dev`: a cluster of processes on this machine, each server its own process on loopback with
//! TLS, keys and a data directory of its own.
//!
//! Everything about a cluster is in one folder (see [`layout`]) and nothing only in this process. So after kill -9 of
//! everything, dfsctl included, `up` finds the servers that still run and starts the others.
//!
//! These commands watch for signals themselves, because they stop servers in good order. So their future must
//! not be dropped at Ctrl-C.

mod change;
mod console;
mod credentials;
mod down;
mod layout;
mod plan;
pub(crate) mod ports;
mod process;
mod ready;
mod removed;
mod report;
pub(crate) mod restart;
mod s3_env;
mod servers;
pub(crate) mod spawn;
mod status;
mod up;

use std::path::PathBuf;

use super::{CliError, Context, Exit};
use layout::Layout;

/// A cluster on this machine: each server its own process on loopback, with TLS.
#[derive(clap::Args, Debug)]
pub struct DevArgs {
    /// Folder of the cluster [default: the one DFSCTL_CONFIG is in, else
    /// ~/.local/share/distribute/dev]
    #[arg(long, value_name = "DIR", global = true)]
    data_dir: Option<PathBuf>,
    #[command(subcommand)]
    command: DevCommand,
}

#[derive(clap::Subcommand, Debug)]
enum DevCommand {
    /// Make a cluster, or start its servers that do not run, and wait until it is ready
    ///
    /// Stays in the foreground and stops the cluster at Ctrl-C, unless --detach is given.
    Up(up::UpArgs),
    /// Stop all servers; the data stays
    Down,
    /// Show the servers and whether they are ready
    Status,
    /// Print a URL that logs you in to the web console, once and within an hour
    Console,
    /// Add a chunk server, or with --metadata a metadata server, to a running cluster
    Add(change::AddArgs),
    /// Stop servers in good order
    Stop(Names),
    /// Start servers that do not run
    Start(Names),
    /// End servers at once, as kill -9 does
    Kill(Names),
}

/// Servers by name.
#[derive(clap::Args, Debug)]
struct Names {
    /// Names, such as m1 or n2
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

/// Runs the command.
pub async fn run(args: DevArgs, context: &Context) -> Result<(), CliError> {
    let (layout, output) = (Layout::resolve(args.data_dir)?, context.output);
    match args.command {
        DevCommand::Up(args) => up::run(args, layout, output).await,
        DevCommand::Down => down::run(layout, output).await,
        DevCommand::Status => status::run(layout, output).await,
        DevCommand::Console => console::run(layout, output).await,
        DevCommand::Add(args) => change::add(args, layout, context).await,
        DevCommand::Stop(names) => change::stop(names.names, layout, output).await,
        DevCommand::Start(names) => change::start(names.names, layout, output).await,
        DevCommand::Kill(names) => change::kill(names.names, layout, output).await,
    }
}

/// The state of the cluster does not allow the command.
pub(crate) fn conflict(message: impl Into<String>) -> CliError {
    CliError { exit: Exit::Conflict, code: "conflict", message: message.into(), hint: None, advice: None }
}

fn not_found(message: impl Into<String>) -> CliError {
    CliError { exit: Exit::NotFound, code: "not_found", message: message.into(), hint: None, advice: None }
}

fn unavailable(message: impl Into<String>) -> CliError {
    CliError {
        exit: Exit::Unavailable,
        code: "unavailable",
        message: message.into(),
        hint: None,
        advice: None,
    }
}
