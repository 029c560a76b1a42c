//! `dfsctl disk add` and `dfsctl disk replace`, which root runs on the machine that has the disk.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args as _, FromArgMatches as _};
use cluster_health::machines::{host_of, machine_of};
use dfs_client::v1::{self, ServerRole};
use dfs_client::{Client, ErrorCode};
use dfs_proto::join::MAX_DISKS;
use dfsctl_kit::countdown::Countdown;
use serde_json::json;
use tokio::process::Command;
use tokio::time::sleep;
use zeroize::Zeroizing;

use super::join::{self, JoinArgs};
use super::local::{LocalServer, needs_admin};
use super::staging::StagedKeys;
use super::system::{self, ServiceUser, systemctl};
use super::{SETTINGS_DIR, disk_layout, disk_members, disks, member_label, offer};
use crate::cluster::token::{self, OfferArgs};
use crate::interrupted::quoted;
use crate::join_token::JoinToken;
use crate::node::{redundancy, replacement_plan};
use crate::{CliError, Context, Exit, Output, private_file, text_file};

const TOKEN_LIFETIME_MS: u64 = 600_000;
const POLL: Duration = Duration::from_millis(500);
/// For the cluster to take a new disk in: with an admin key, and without one.
const POLLS: u32 = 240;
const POLLS_WITHOUT_ADMIN: u32 = 10;
/// A chunk server has formatted a directory that has this file.
const IDENTITY: &str = "IDENTITY";

/// Add or replace a disk of this machine. Needs root
#[derive(clap::Args)]
pub struct DiskArgs {
    #[command(subcommand)]
    command: DiskCommand,
}

#[derive(clap::Subcommand)]
enum DiskCommand {
    /// Start a chunk server on each of these disks
    ///
    /// Without an admin key it prints the command that makes the join line. After an interruption, the same command goes on.
    #[command(
        after_help = "Examples:\n  dfsctl disk add /mnt/disk2\n  dfsctl disk add /mnt/disk2 /mnt/disk3"
    )]
    Add {
        /// Empty directories, usually mount points
        #[arg(required = true, value_name = "DIR")]
        dirs: Vec<PathBuf>,
    },
    /// Put a new disk in the place of a lost one. Mount its empty file system where the old one was first
    ///
    /// The copies on the old disk are given up, and made again from the others. It refuses if a chunk has no other copy. Without
    /// an admin key it prints the command that is left.
    #[command(after_help = "Examples:\n  dfsctl disk replace /mnt/disk1\n  dfsctl disk replace b-disk1")]
    Replace {
        /// The data directory, or the name of its chunk server
        #[arg(value_name = "DIR|NODE")]
        disk: PathBuf,
        /// Take a folder on the root file system, although it looks like a disk that is not mounted
        #[arg(long)]
        on_root: bool,
        #[command(flatten)]
        countdown: Countdown,
    },
}

pub async fn run(args: DiskArgs, context: &Context) -> Result<(), CliError> {
    let servers = LocalServer::all()?;
    let user = ServiceUser::find().await?;
    match args.command {
        DiskCommand::Add { dirs } => add(&disks::split(&dirs), &servers, user, context).await,
        DiskCommand::Replace { disk, on_root, countdown } => {
            replace(&disk, on_root, countdown, &servers, user, context).await
        }
    }
}

fn conflict(message: String, hint: impl Into<String>) -> CliError {
    CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(hint)
}

/// `[NAME=]HOST`, as a token names this machine.
fn own_machine(servers: &[LocalServer]) -> Result<String, CliError> {
    let advertised = servers.iter().find_map(|server| server.settings.advertise.as_deref()).map(host_of);
    let certified = || {
        let pem = text_file::read(&servers[0].settings.cert).ok()?;
        transport::ca::host_names(pem.as_bytes()).ok()?.into_iter().next()
    };
    let host = advertised.or_else(certified).ok_or_else(|| {
        CliError::failed("no settings file says at which host this machine is reached")
            .with_hint("`dfsctl cluster token create HOST --disk DIR` prints the join line")
    })?;
    Ok(match servers.iter().find_map(|server| machine_of(server.name())) {
        Some(name) => format!("{name}={host}"),
        None => host,
    })
}

/// Makes a token and runs its join line. The token is kept beside the keys of the join, so that a second run goes on with it.
async fn add(
    typed: &[PathBuf],
    servers: &[LocalServer],
    user: ServiceUser,
    context: &Context,
) -> Result<(), CliError> {
    if !(1..=MAX_DISKS as usize).contains(&typed.len()) {
        return Err(CliError::usage(format!("one command takes 1 to {MAX_DISKS} disks")));
    }
    let dirs: Vec<PathBuf> = typed.iter().map(|dir| disks::resolve(dir)).collect::<Result<_, _>>()?;
    let flags: String =
        dirs.iter().map(|dir| format!(" --disk {}", quoted(&dir.display().to_string()))).collect();
    let token_file = format!("{}.token", blake3::hash(flags.as_bytes()).to_hex());
    let (machine, admin) = (own_machine(servers)?, servers[0].admin(context).await?);
    let earlier = match &admin {
        Some(client) => spent_token(&token_file, client).await?,
        None => None,
    };
    let token = match earlier {
        Some(token) => token,
        None => {
            let mut taken: Vec<PathBuf> = servers.iter().filter_map(LocalServer::disk).collect();
            for dir in &dirs {
                disks::must_be_vacant(dir, &taken)?;
                disks::must_be_reachable(dir, user)?;
                taken.push(dir.clone());
            }
            let Some(client) = &admin else {
                let message = "a new disk needs a join token, and this machine has no admin key".to_owned();
                return Err(needs_admin(
                    message,
                    &format!("dfsctl cluster token create {}{flags}", quoted(&machine)),
                ));
            };
            let mut offer = OfferArgs::default().offer(&machine, &[ServerRole::Chunk], dirs.len() as u32)?;
            offer::extend(&mut offer, &client.status().await?, machine.contains('='));
            let root = text_file::read(&servers[0].settings.ca)?;
            let token = Zeroizing::new(token::create(client, &root, &offer, TOKEN_LIFETIME_MS).await?.token);
            let staged = StagedKeys::open(&JoinToken::parse(&token)?.id())?;
            private_file::replace(&staged.dir().join(&token_file), token.as_bytes(), private_file::OWNER)?;
            token
        }
    };
    let mut line = vec![OsString::from("join"), token.trim().into()];
    line.extend(dirs.into_iter().flat_map(|dir| [OsString::from("--disk"), dir.into()]));
    let parsed = JoinArgs::augment_args(clap::Command::new("join")).try_get_matches_from(line);
    let args = parsed.and_then(|matches| JoinArgs::from_arg_matches(&matches));
    join::run(args.map_err(|error| CliError::usage(error.to_string()))?, context).await
}

async fn spent_token(file: &str, client: &Client) -> Result<Option<Zeroizing<String>>, CliError> {
    let setup = Path::new(SETTINGS_DIR).join("setup");
    let spent = client.enrollment().await?.tokens.into_iter().filter(|token| token.claim.is_some());
    let mut files = spent.map(|token| setup.join(dfs_types::ids::hex(&token.id())).join(file));
    files.find(|file| file.exists()).map(|file| text_file::read(&file)).transpose()
}

fn find_disk<'s>(typed: &Path, servers: &'s [LocalServer]) -> Result<(&'s LocalServer, PathBuf), CliError> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let all: Vec<_> = servers.iter().filter_map(|server| Some((server, server.disk()?))).collect();
    let found =
        all.iter().find(|(server, dir)| typed == Path::new(server.name()) || real(typed) == real(dir));
    found.cloned().ok_or_else(|| {
        let known: Vec<_> =
            all.iter().map(|(server, dir)| format!("{} at {}", server.name(), dir.display())).collect();
        let error =
            CliError::failed(format!("no chunk server of this machine is, or has, {}", typed.display()));
        let hint = format!("it has: {}. `dfsctl disk add` takes a disk at a new place", known.join(", "));
        CliError { exit: Exit::NotFound, ..error }.with_hint(hint)
    })
}

async fn must_be_new_disk(dir: &Path, name: &str, on_root: bool) -> Result<(), CliError> {
    if dir.join(IDENTITY).exists() {
        let message = format!("{} has the data of a chunk server, so nothing was replaced", dir.display());
        return Err(conflict(
            message,
            format!("mount the new, empty disk there first. `dfsctl node show {name}` shows its state"),
        ));
    }
    // A server that has waited on the empty disk has left its lock. The metadata comes back before the chunks.
    disks::must_be_empty(dir, &["LOCK", disk_layout::FOLDER])?;
    if !on_root
        && disks::is_on_root(dir)
        && system::output(Command::new("mountpoint").arg("-q").arg(dir)).await.is_err()
    {
        let message =
            format!("{} is a folder on the root file system: no disk is mounted there", dir.display());
        return Err(conflict(
            message,
            "mount the new disk, or the old one if it still works. --on-root takes the folder as it is",
        ));
    }
    Ok(())
}

async fn replace(
    typed: &Path,
    on_root: bool,
    countdown: Countdown,
    servers: &[LocalServer],
    user: ServiceUser,
    context: &Context,
) -> Result<(), CliError> {
    let (server, dir) = find_disk(typed, servers)?;
    let (name, unit) = (server.name(), server.settings.unit.as_str());
    let hint = "mount the new disk, and make this directory on it if it is not the mount point";
    let dir = disks::resolve(&dir).map_err(|error| error.with_hint(hint))?;
    must_be_new_disk(&dir, name, on_root).await?;
    let member = disk_members::member_on(&dir, servers);
    if let Some(only) = member.filter(|member| server.settings.metadata == [member.address()])
        && !member_label::has_state(&dir)
    {
        return Err(needs_restore(only, servers)?);
    }
    let admin = server.admin(context).await?;
    if let Some(client) = &admin {
        let node = client.node(name).await?;
        if node.state() != v1::NodeState::Removed {
            let plan =
                format!("{}\nIt stops before that if a chunk has no other copy.", replacement_plan(&node));
            countdown.announce(context, &plan).await?;
        }
    }
    context.set_interrupt_message("interrupted; the same command goes on");
    if let Some(member) = member {
        let client = admin.as_ref().ok_or_else(|| {
            let error = CliError::failed(format!(
                "the old disk also had {}, which only an administrator can add again",
                member.name()
            ));
            CliError { exit: Exit::Denied, ..error }
                .with_hint("name a dfsctl.toml with an admin key in --config")
        })?;
        disk_members::prepare_new_disk(member, user).await?;
        disk_members::admit(member, client, context.output).await?;
    }
    // It may still have files of the old disk open.
    systemctl(&["stop", unit]).await?;
    let old = match &admin {
        Some(client) => Some((client, client.node(name).await?)),
        None => None,
    };
    if old.as_ref().is_some_and(|(_, old)| old.state() == v1::NodeState::Removed) {
        let hint = format!("`dfsctl leave {name}`, then `dfsctl disk add`");
        return Err(conflict(format!("{name} was removed from the cluster"), hint));
    }
    disks::give_to(user, &dir)?;
    systemctl(&["start", "--no-block", unit]).await?;
    context.output.note(format!("waiting for the cluster to take the new disk of {name}"));
    match &old {
        Some((client, old)) => {
            take_over(old, client, unit, context.output).await?;
        }
        None => await_format(&dir, name).await?,
    }
    context.output.result(&json!({ "node_id": name, "data_dir": dir }), || {
        format!("{name} runs on the new disk. Repair makes its copies again: `dfsctl cluster status` counts those that are left")
    })
}

fn needs_restore(member: &LocalServer, servers: &[LocalServer]) -> Result<CliError, CliError> {
    let mut backups = servers.iter().filter_map(LocalServer::disk).map(|disk| disk_layout::backup_dir(&disk));
    let backup = backups
        .find(|dir| dir.exists())
        .map_or("BACKUP".to_owned(), |dir| quoted(&dir.display().to_string()));
    let hint = format!(
        "if it still works, stop the servers and copy all of it to the new one. Otherwise restore the metadata first:\n\n  dfsctl \
         cluster init {} --restore {backup} --kit KIT",
        quoted(&own_machine(servers)?)
    );
    Ok(conflict(
        format!("the old disk had {}, the only metadata server, so nothing was replaced", member.name()),
        hint,
    ))
}

async fn take_over(old: &v1::NodeInfo, client: &Client, unit: &str, output: Output) -> Result<(), CliError> {
    let (name, mut is_given_up, mut why) = (&old.node_id, false, String::new());
    for _ in 0..POLLS {
        let node = client.node(name).await?;
        if node.incarnation != old.incarnation && node.is_alive {
            return Ok(());
        }
        why = node.waits_for;
        if !why.is_empty() && !is_given_up {
            redundancy::must_be_redundant(client, name, output).await?;
            match client.replace_node(name).await {
                Ok(_) => is_given_up = true,
                Err(error) if error.code == ErrorCode::NodeConflict => why = error.message,
                Err(error) => return Err(error.into()),
            }
        }
        sleep(POLL).await;
    }
    let why = if why.is_empty() { "its server does not call the cluster" } else { why.as_str() };
    Err(CliError {
        exit: Exit::Unavailable,
        ..CliError::failed(format!("the new disk of {name} is not in use yet: {why}"))
    }
    .with_hint(format!("`journalctl -u {unit}` has its log. The same command waits again")))
}

/// A node without chunks needs no administrator.
async fn await_format(dir: &Path, name: &str) -> Result<(), CliError> {
    for _ in 0..POLLS_WITHOUT_ADMIN {
        sleep(POLL).await;
        if dir.join(IDENTITY).exists() {
            return Ok(());
        }
    }
    let message = format!("{name} waits on the new disk until an administrator gives up the old one");
    Err(needs_admin(message, &format!("dfsctl node replace {name} --if-redundant")))
}
