//! `dfsctl key`: the master key, which wraps all other keys of a cluster.

mod backups;
mod file;
mod rotate;

use std::path::{Path, PathBuf};

use clap::Subcommand;
use dfs_client::{Client, v1};
use dfs_types::ids::hex;
use dfsctl_kit::countdown::Countdown;
use dfsctl_setup::serve::{ServedDisks, backups_must_not_need, folders_of_older_keys, is_served_key_file};
use serde_json::{Value, json};

use crate::{CliError, Context, Exit, format, table};

/// Show and replace the master key, which wraps all other keys
///
/// Every metadata server has it from its master key file or its master_key_command, and it is nowhere else in the cluster.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl key status                  which master key is in use, and which servers have it\n  dfsctl key add master.key          a new generation, to be copied to every metadata server\n  dfsctl key rotate                  wrap all keys with it, while the cluster works\n  dfsctl key prune master.key        then remove the old generation"
)]
pub(crate) struct KeyArgs {
    #[command(subcommand)]
    command: KeyCommand,
}

#[derive(Subcommand, Debug)]
enum KeyCommand {
    /// Show which master key is in use, and which servers still need older ones
    Status,
    Rotate(rotate::RotateArgs),
    /// Add a new generation to a master key file. Nothing uses it before `dfsctl key rotate`
    Add {
        /// The file [default: that of the dev cluster]
        file: Option<PathBuf>,
    },
    /// Remove the generations that the cluster does not need any more from a master key file
    Prune {
        /// The file [default: that of the dev cluster]
        file: Option<PathBuf>,
        /// What `dfsctl key status --output json` has printed, for a machine that cannot reach the cluster
        #[arg(long, value_name = "FILE")]
        status: Option<PathBuf>,
        /// Remove them although the newest backup at a target still needs them. It cannot be restored with this file then
        #[arg(long)]
        abandon_backups: bool,
        #[command(flatten)]
        countdown: Countdown,
    },
    /// List the generations in a master key file, without the keys
    Ls {
        /// The file [default: that of the dev cluster]
        file: Option<PathBuf>,
    },
}

pub(crate) async fn run(args: KeyArgs, context: &Context) -> Result<(), CliError> {
    match args.command {
        KeyCommand::Status => {
            let client = context.client().await?;
            report(&client, &client.master_key().await?, context, status).await
        }
        KeyCommand::Rotate(args) => rotate::run(args, context).await,
        KeyCommand::Add { file } => {
            let file = given_or_dev(file, context)?;
            let disks = ServedDisks::of(&file);
            disks.iter().try_for_each(|disks| disks.must_be_read(&file))?;
            let added = file::add(&file, disks.map_or(0, |disks| disks.newest_generation()))?;
            let value = json!({ "file": file, "generation": added.generation, "key_id": hex(&added.id()) });
            let next = if is_served_key_file(&file, context.config_file().ok().as_deref()) {
                "`dfsctl serve` gives it to all disks and servers of this machine, so add it to no other disk. Put the same file on the metadata servers of other \
                 machines, if any have joined, then run `dfsctl key rotate`"
            } else {
                "Put the same file on every metadata server, or in its keeper, then `dfsctl key rotate`"
            };
            let text = || format!("generation {} is in {}. {next}", added.generation, file.display());
            context.output.result(&value, text)
        }
        KeyCommand::Prune { file, status, abandon_backups, countdown } => {
            let file = given_or_dev(file, context)?;
            let mut folders = Vec::new();
            let (generation, key_id, needed, old_backups) = match status {
                Some(saved) => saved_status(&crate::text_file::read(&saved)?).ok_or_else(|| {
                    CliError::usage(format!(
                        "{} is not the output of `dfsctl key status --output json`",
                        saved.display()
                    ))
                })?,
                None => {
                    let client = context.client().await?;
                    let info = client.master_key().await?;
                    folders = old_folders(&info);
                    let old_backups = backups::needing_old_keys(&client, &info).await?;
                    (info.generation, info.key_id.to_vec(), still_needed(&info), old_backups)
                }
            };
            if let Some(why) = needed {
                let message = format!("the old master key is still needed: {why}");
                return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) });
            }
            folders.extend(local_folders(&key_id, Some(&file), context));
            let held = file::read(&file)?;
            let old: Vec<u32> =
                held.iter().map(|master| master.generation).filter(|old| *old < generation).collect();
            if !old.is_empty() {
                let going = held.iter().filter(|master| master.generation < generation);
                let ids: Vec<String> = going.map(|master| hex(&master.id())).collect();
                backups_must_not_need(&ids, &file, context.config_file().ok().as_deref())?;
                if !abandon_backups {
                    backups::must_be_renewed(&old_backups)?;
                }
                let plan = format!(
                    "This will delete {} from {}. Backups from before the rotation do not open without the old keys.{}",
                    generations(&old),
                    file.display(),
                    about_folders(&folders)
                );
                countdown.announce(context, &plan).await?;
            }
            let removed = file::prune(&file, generation, &key_id)?;
            context.output.result(
                &json!({ "file": file, "removed": removed, "old_folders": folders }),
                || {
                    let done = match removed.as_slice() {
                        [] => format!("{} has no old generation", file.display()),
                        removed => format!("removed {} from {}", generations(removed), file.display()),
                    };
                    done + &about_folders(&folders)
                },
            )
        }
        KeyCommand::Ls { file } => {
            let file = given_or_dev(file, context)?;
            let masters = file::read(&file)?;
            let row = |master: &chunk_format::keys::Master| (master.generation, hex(&master.id()));
            let rows: Vec<_> = masters.iter().map(row).collect();
            let json_row =
                |(generation, id): &(u32, String)| json!({ "generation": generation, "key_id": id });
            let value = json!({ "file": file, "generations": rows.iter().map(json_row).collect::<Vec<_>>() });
            context.output.result(&value, || {
                let rows = rows.iter().map(|(generation, id)| [generation.to_string(), id.clone()]);
                table::table(["GENERATION", "KEY ID"], &[], rows)
            })
        }
    }
}

/// The master key file of the dev cluster that commands use now.
fn dev_file(context: &Context) -> Option<PathBuf> {
    let folder = context.config_file().ok()?.parent()?.to_owned();
    let file = folder.join("master.key");
    (folder.join("plan.json").is_file() && file.is_file()).then_some(file)
}

fn given_or_dev(file: Option<PathBuf>, context: &Context) -> Result<PathBuf, CliError> {
    file.or_else(|| dev_file(context)).ok_or_else(|| {
        CliError::usage("name the master key file")
            .with_hint("for example: dfsctl key add secrets/authority/master.key")
    })
}

fn generations(some: &[u32]) -> String {
    let numbers: Vec<String> = some.iter().map(u32::to_string).collect();
    format!("generation{} {}", if some.len() == 1 { "" } else { "s" }, numbers.join(", "))
}

/// The generation that wraps, its id, why servers need older ones, and the backups that do.
type KeyStatus = (u32, Vec<u8>, Option<String>, Vec<String>);

/// From what [`report`] has printed.
fn saved_status(text: &str) -> Option<KeyStatus> {
    let status: Value = serde_json::from_str(text).ok()?;
    let generation = u32::try_from(status["generation"].as_u64()?).ok()?;
    let key_id = dfs_types::ids::from_hex::<16>(status["key_id"].as_str()?)?;
    let needed = status["old_keys_needed"].as_bool()?.then(|| "`dfsctl key status` says why".to_owned());
    let old_backups = status["old_backups"].as_array().into_iter().flatten().filter_map(Value::as_str);
    Some((generation, key_id.to_vec(), needed, old_backups.map(str::to_owned).collect()))
}

/// Why the generations before the present one cannot go yet.
fn still_needed(info: &v1::MasterKeyInfo) -> Option<String> {
    if info.rotating {
        return Some(format!("keys are being wrapped by generation {}", info.generation));
    }
    if info.done_position == 0 {
        return Some("`dfsctl key rotate` has never run".to_owned());
    }
    let behind = not_erased(info);
    (!behind.is_empty())
        .then(|| format!("{} still {} to erase old logs", behind.join(", "), plural(&behind, "has", "have")))
}

/// The metadata servers whose files may still have keys that older generations wrapped.
fn not_erased(info: &v1::MasterKeyInfo) -> Vec<String> {
    let erased = |member: &v1::Member| {
        member.keys.as_ref().is_some_and(|keys| keys.erased_position >= info.done_position)
    };
    info.members.iter().filter(|member| !erased(member)).map(|member| member.name.clone()).collect()
}

fn plural(some: &[String], one: &'static str, many: &'static str) -> &'static str {
    if some.len() == 1 { one } else { many }
}

/// Folders that metadata servers keep from before a loss. They may have keys of any generation.
fn old_folders(info: &v1::MasterKeyInfo) -> Vec<String> {
    let of = |member: &v1::Member| {
        let folders = member.keys.iter().flat_map(|keys| &keys.old_folders);
        folders.map(|folder| format!("{folder} in the data directory of {}", member.name)).collect::<Vec<_>>()
    };
    info.members.iter().flat_map(of).collect()
}

/// Those on this machine's disks, which no server reports.
fn local_folders(key_id: &[u8], key_file: Option<&Path>, context: &Context) -> Vec<String> {
    let config = context.config_file().ok();
    let files: Vec<_> = key_file.into_iter().chain(config.as_deref()).collect();
    folders_of_older_keys(key_id, &files).iter().map(|folder| folder.display().to_string()).collect()
}

fn about_folders(folders: &[String]) -> String {
    if folders.is_empty() {
        return String::new();
    }
    format!(
        "\nAn older generation still opens these folders, or lies in them:\n  {}\n`dfsctl serve` renews its own backup. Another \
         folder may have the only record of files from before a loss: delete it once you miss none, and until then keep a copy of \
         the older generation.",
        folders.join("\n  ")
    )
}

/// Prints how things stand, with the folders that a finished rotation has not reached.
async fn report(
    client: &Client,
    info: &v1::MasterKeyInfo,
    context: &Context,
    text: fn(&v1::MasterKeyInfo) -> String,
) -> Result<(), CliError> {
    let mut folders = Vec::new();
    if still_needed(info).is_none() {
        folders = [old_folders(info), local_folders(&info.key_id, None, context)].concat();
    }
    let mut value = info_json(info);
    value["old_folders"] = json!(folders);
    let old_backups = backups::needing_old_keys(client, info).await?;
    value["old_backups"] = json!(old_backups);
    let renew = old_backups
        .iter()
        .map(|target| format!("\nBack up to {} again before `dfsctl key prune`.", format::printable(target)));
    context.output.result(&value, || text(info) + &renew.collect::<String>() + &about_folders(&folders))
}

fn info_json(info: &v1::MasterKeyInfo) -> Value {
    let member = |member: &v1::Member| {
        let keys = member.keys.clone().unwrap_or_default();
        json!({
            "name": member.name,
            "reachable": member.reachable,
            "source": Some(&keys.source).filter(|source| !source.is_empty()),
            "generations": keys.masters.iter().map(|master| master.generation).collect::<Vec<_>>(),
            "trouble": keys.trouble,
            "erased_old_keys": info.done_position > 0 && keys.erased_position >= info.done_position,
            "erased_deleted_keys": keys.erased_position >= info.deleted_keys_position,
            "old_folders": keys.old_folders,
        })
    };
    let time = |unix_ms| if unix_ms == 0 { Value::Null } else { json!(format::time(unix_ms)) };
    json!({
        "generation": info.generation,
        "key_id": hex(&info.key_id),
        "rotating": info.rotating,
        "keys_wrapped": info.rewrapped,
        "begun": time(info.begun_unix_ms),
        "done": time(info.done_unix_ms),
        "trouble": info.trouble,
        "old_keys_needed": still_needed(info).is_some(),
        "servers": info.members.iter().map(member).collect::<Vec<_>>(),
    })
}

fn status(info: &v1::MasterKeyInfo) -> String {
    let header = ["SERVER", "SOURCE", "GENERATIONS", "OLD KEYS ERASED", "DELETED KEYS ERASED"];
    let row = |member: &v1::Member| {
        let Some(keys) = &member.keys else {
            return [
                member.name.clone(),
                "-".to_owned(),
                "does not answer".to_owned(),
                "-".to_owned(),
                "-".to_owned(),
            ];
        };
        let erased = |upto: u64| match upto {
            0 => "-",
            upto if keys.erased_position >= upto => "yes",
            _ => "not yet",
        };
        let numbers: Vec<String> = keys.masters.iter().map(|master| master.generation.to_string()).collect();
        [
            member.name.clone(),
            if keys.source.is_empty() { "-".to_owned() } else { format::printable(&keys.source) },
            numbers.join(" "),
            erased(info.done_position).to_owned(),
            erased(info.deleted_keys_position).to_owned(),
        ]
    };
    let mut lines = vec![sentence(info), table::table(header, &[], info.members.iter().map(row))];
    for member in &info.members {
        let trouble = member.keys.as_ref().map(|keys| keys.trouble.as_str()).unwrap_or_default();
        if !trouble.is_empty() {
            lines.push(format!("{}: {trouble}", member.name));
        }
    }
    lines.join("\n\n")
}

/// How things stand, and what to do next.
fn sentence(info: &v1::MasterKeyInfo) -> String {
    let generation = info.generation;
    if info.rotating {
        let keys = info.rewrapped;
        let trouble = if info.trouble.is_empty() {
            String::new()
        } else {
            format!("\nThe rotation cannot go on: {}", info.trouble)
        };
        return format!(
            "Generation {generation} wraps all new keys. {keys} older keys were wrapped with it so far.{trouble}"
        );
    }
    if info.done_position == 0 {
        return format!("Generation {generation} wraps all keys. The master key was never replaced.");
    }
    let mut text = format!("Generation {generation} wraps all keys.");
    match still_needed(info) {
        Some(why) => text += &format!(" Older generations are still needed: {why}."),
        None => text += &older_may_go(info),
    }
    text
}

/// What is left to do once no server needs an older generation.
fn older_may_go(info: &v1::MasterKeyInfo) -> String {
    format!(
        " The present metadata servers have erased what older generations open from their state and logs. Remove the older \
         generations from the master key files (`dfsctl key prune FILE`).\nBackups made before {} still need the older \
         generation. Keep a copy of it with these backups and nowhere else, or delete them. It also opens what removed metadata \
         servers have left on their disks.",
        format::time(info.done_unix_ms)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(done: u64, erased: [u64; 2]) -> v1::MasterKeyInfo {
        let member = |(name, erased_position): (&str, u64)| v1::Member {
            name: name.into(),
            keys: Some(v1::ServerKeys { erased_position, ..Default::default() }),
            ..Default::default()
        };
        v1::MasterKeyInfo {
            generation: 2,
            done_position: done,
            members: ["m1", "m2"].into_iter().zip(erased).map(member).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_saved_status_says_the_same_as_the_cluster() {
        let saved = |erased| {
            let info = v1::MasterKeyInfo { key_id: vec![7; 16].into(), ..info(5, erased) };
            saved_status(&info_json(&info).to_string()).unwrap()
        };
        assert_eq!(saved([5, 9]), (2, vec![7; 16], None, Vec::new()));
        assert!(saved([5, 4]).2.is_some());
        assert!(["", "{}", "[]"].into_iter().all(|text| saved_status(text).is_none()));
    }

    #[test]
    fn the_old_key_is_needed_until_every_server_has_erased() {
        assert!(still_needed(&info(0, [0, 0])).unwrap().contains("never"));
        assert_eq!(still_needed(&info(5, [5, 4])).unwrap(), "m2 still has to erase old logs");
        assert_eq!(still_needed(&info(5, [5, 9])), None);
        let rotating = v1::MasterKeyInfo { rotating: true, ..info(5, [5, 9]) };
        assert!(still_needed(&rotating).is_some());
        let mut silent = info(5, [5, 9]);
        silent.members[0].keys = None;
        assert!(still_needed(&silent).unwrap().starts_with("m1"));
    }
}
