//! `dfsctl key rotate`: begins a rotation of the master key, or joins one that goes on, and waits for its end.

use std::time::{Duration, Instant};

use dfs_client::{Client, v1};
use dfsctl_setup::serve::ServedDisks;

use super::{dev_file, file, not_erased, report, sentence};
use crate::{CliError, Context, Exit};

/// The servers read their key file again every second.
const READ_AGAIN: Duration = Duration::from_secs(30);
const GRACE: Duration = Duration::from_secs(5);
/// `dfsctl serve` copies a new key to its disks every few seconds.
const SPREAD: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(500);
/// A server that is silent for so long is not waited for.
const SILENCE: Duration = Duration::from_secs(30);

/// Wrap all keys with a new master key, while the cluster works. No file is written again
///
/// Every metadata server must have the new key in its master key file first; if not, this says what to do. For a
/// cluster of `dfsctl dev` it does that by itself. If you interrupt the command, the cluster goes on. Give the
/// command again to wait for the end. Everybody who has logged in with a password has to do it again.
#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  dfsctl key rotate\n  dfsctl key rotate --no-wait; dfsctl key status")]
pub(crate) struct RotateArgs {
    /// Only begin it
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn run(args: RotateArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let mut info = client.master_key().await?;
    // A key that was added a moment ago is still on its way to the servers, as is a SIGHUP's to their command.
    let served = || context.config_file().ok().and_then(|config| ServedDisks::of(&config));
    let on_disks = served().map_or(0, |disks| disks.newest_generation());
    let end = Instant::now() + if on_disks > info.generation { SPREAD } else { GRACE };
    while dev_file(context).is_none()
        && !info.rotating
        && newer(&info).is_none_or(|new| new.generation < on_disks)
        && Instant::now() < end
    {
        tokio::time::sleep(LOOK).await;
        info = client.master_key().await?;
    }
    if !info.rotating && info.done_position > 0 && !not_erased(&info).is_empty() {
        context.output.note("the last rotation still goes on");
    } else if !info.rotating {
        let new = match newer(&info) {
            // Servers read the file one after the other. If one lacks the key even later, the cluster says which.
            Some(new) => until_all_have(&client, context, new.generation).await.unwrap_or(new),
            None => match dev_file(context) {
                Some(file) => {
                    let added = file::add(&file, 0)?;
                    context.output.note(format!("generation {} is in {}", added.generation, file.display()));
                    until_all_have(&client, context, added.generation).await?
                }
                None => return Err(steps(&info)),
            },
        };
        let end = Instant::now() + SPREAD;
        while let Some(Err(error)) = served().map(|disks| disks.must_all_have(&new, &info.members)) {
            if Instant::now() >= end {
                return Err(error);
            }
            tokio::time::sleep(LOOK).await;
        }
        info = client.rotate_master_key(new.generation, &new.key_id).await?;
    }
    if !args.no_wait {
        context.set_interrupt_message("interrupted; the rotation goes on: `dfsctl key status` shows it");
        // The session of this command has ended too, if it used one.
        info = until_done(&client, context).await.map_err(|error| match error.code {
            "unauthenticated" => {
                error.with_hint("the rotation goes on: log in again, then `dfsctl key status`")
            }
            _ => error,
        })?;
    }
    report(&client, &info, context, sentence).await
}

/// The newest generation that some server has, if it is newer than the present one.
fn newer(info: &v1::MasterKeyInfo) -> Option<v1::MasterKeyId> {
    let all = info.members.iter().filter_map(|member| member.keys.as_ref()).flat_map(|keys| &keys.masters);
    all.filter(|master| master.generation > info.generation).max_by_key(|master| master.generation).cloned()
}

/// What an operator has to do before a rotation.
fn steps(info: &v1::MasterKeyInfo) -> CliError {
    let names: Vec<&str> = info.members.iter().map(|member| member.name.as_str()).collect();
    let second = match info.members.iter().any(has_command) {
        true => format!("store this file in the key's keeper, and send SIGHUP to {}", names.join(", ")),
        false => format!(
            "put this file on {}, in the place of the old one; no restart is needed",
            names.join(", ")
        ),
    };
    let message = format!("no metadata server has a newer master key than generation {}", info.generation);
    CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(format!(
        "1. `dfsctl key add FILE` adds a new generation to your copy of the master key file\n  \
         2. {second}\n  \
         3. `dfsctl key rotate` again"
    ))
}

fn has_command(member: &v1::Member) -> bool {
    member.keys.as_ref().is_some_and(|keys| keys.source == "command")
}

async fn until_all_have(
    client: &Client,
    context: &Context,
    generation: u32,
) -> Result<v1::MasterKeyId, CliError> {
    let end = Instant::now() + READ_AGAIN;
    let mut said = String::new();
    loop {
        let info = client.master_key().await?;
        let found = |member: &v1::Member| {
            let masters = member.keys.as_ref().map(|keys| keys.masters.as_slice()).unwrap_or_default();
            masters.iter().find(|master| master.generation == generation).cloned()
        };
        let first = info.members.first().and_then(found);
        let lacking = info.members.iter().find(|member| found(member).is_none() || found(member) != first);
        match (lacking, first) {
            (None, Some(new)) => return Ok(new),
            (Some(member), _) if Instant::now() > end => {
                let message =
                    format!("{} does not read its master key file again: is it running?", member.name);
                return Err(CliError { exit: Exit::Unavailable, ..CliError::failed(message) });
            }
            (Some(member), _) if said != member.name => {
                context
                    .output
                    .note(format!("waiting until {} has read generation {generation}", member.name));
                said.clone_from(&member.name);
            }
            _ => tokio::time::sleep(LOOK).await,
        }
    }
}

/// Returns when every key is wrapped again and every server has erased what the old one opens.
async fn until_done(client: &Client, context: &Context) -> Result<v1::MasterKeyInfo, CliError> {
    let (mut said, mut heard) = (String::new(), Instant::now());
    loop {
        let info = client.master_key().await?;
        let behind = not_erased(&info);
        if !info.rotating && behind.is_empty() {
            return Ok(info);
        }
        let now = match (info.rotating, info.trouble.as_str()) {
            (true, "") => format!("{} keys wrapped again", info.rewrapped),
            (true, trouble) => format!("{} keys wrapped again, then: {trouble}", info.rewrapped),
            (false, _) => format!("all keys wrapped again; {} erase old logs", behind.join(", ")),
        };
        if now != said {
            context.output.note(&now);
            said = now;
        }
        let silent = info.members.iter().find(|member| !member.reachable);
        match silent {
            None => heard = Instant::now(),
            Some(member) if !info.rotating && heard.elapsed() > SILENCE => {
                let message = format!(
                    "generation {} wraps all keys, but {} does not answer, and its disk still has older logs",
                    info.generation, member.name
                );
                return Err(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
                    "keep the old master key until {0} has run again, or `dfsctl cluster members remove {0}` and wipe its disk",
                    member.name
                )));
            }
            Some(_) => {}
        }
        tokio::time::sleep(LOOK).await;
    }
}
