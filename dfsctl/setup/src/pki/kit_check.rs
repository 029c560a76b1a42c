//! `dfsctl pki check-kit`: compares a recovery kit with the running cluster, and records the public ids of its keys there.
//! From that record the cluster can tell when a rotation leaves the kit behind.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use chunk_format::keys::{Masters, master_line};
use dfs_client::{Client, v1};
use dfs_proto::backup_job::MAX_KIT_KEYS;
use dfs_types::ids::hex;
use dfs_types::{Clock as _, SystemClock};
use serde_json::json;
use server_kit::MasterKeySource;
use transport::ChainSummary;
use transport::ca::root_of_key;
use zeroize::Zeroizing;

use super::kit::RecoveryKit;
use super::{key_source, kit_client};
use crate::machine::member_list;
use crate::{CliError, Context, Exit, private_file, text_file};

/// Check that a recovery kit opens the cluster, and tell the cluster so
///
/// Do this with each copy of the kit after the master key was rotated. No secret leaves the kit.
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl pki check-kit recovery-kit\n  dfsctl pki check-kit /media/stick/recovery-kit --update"
)]
pub(super) struct CheckKitArgs {
    /// The recovery kit, or the folder of `dfsctl pki init`
    dir: PathBuf,
    /// Add what the kit lacks: master keys, the members' addresses, and client/dfsctl.toml. It keeps its old keys, which older backups need
    #[arg(long)]
    update: bool,
    /// Where --update takes them from [default: the file or the command of this machine's metadata server]
    #[arg(long, value_name = "FILE", requires = "update")]
    master_key_file: Option<PathBuf>,
    /// A shell command that prints that file
    #[arg(long, value_name = "COMMAND", requires = "update", conflicts_with = "master_key_file")]
    master_key_command: Option<String>,
}

pub(super) async fn run(args: CheckKitArgs, context: &Context) -> Result<(), CliError> {
    let (kit, client) = (RecoveryKit::open_keys(&args.dir)?, context.client().await?);
    let mut added = Vec::new();
    if args.update {
        trusted_root(&kit, &client)?;
        let source =
            key_source::named_or_installed(args.master_key_file, args.master_key_command.as_deref(), context);
        added = add_keys(&kit.master_key_file(), source.as_ref(), &needed_keys(&client).await?.0).await?;
        let (config, members) = (args.dir.join(kit_client::CONFIG), client.enrollment().await?.members);
        if config.exists() {
            member_list::follow(&config, &members)?;
        }
        if !RecoveryKit::is_in(&args.dir) && !kit_client::has_valid_key(&args.dir, context).await? {
            let api_key = kit_client::create_api_key(&client, "recovery kit".to_owned()).await?;
            kit_client::write(&args.dir, &kit.root, &api_key, &members, &client.config().web_url)?;
            context.output.note(format!("{} has a new API key of yours", config.display()));
        }
    }
    let recorded = confirm(&kit, &client).await?;
    must_open_backups(&kit.master_key_file(), &client).await?;
    context.output.result(
        &json!({ "kit": args.dir, "added_generations": added, "recorded": recorded }),
        || {
            let mut lines: Vec<String> = added
                .iter()
                .map(|generation| format!("Added generation {generation} of the master key."))
                .collect();
            lines.push(format!(
                "{} opens the cluster: it has the root CA's key and the current master key.",
                args.dir.display()
            ));
            lines.push(
                if recorded {
                    "Check every other copy of the kit too."
                } else {
                    "Below feature level 10 the cluster does not record this."
                }
                .to_owned(),
            );
            lines.join("\n")
        },
    )
}

/// Fails unless the kit opens the cluster. Returns whether the cluster has recorded it.
pub async fn confirm(kit: &RecoveryKit, client: &Client) -> Result<bool, CliError> {
    let (root, file) = (trusted_root(kit, client)?, kit.master_key_file());
    let (masters, (needed, is_recorded)) = (read_masters(&file)?, needed_keys(client).await?);
    if let Some(id) = needed.iter().find(|id| masters.with_id(id).is_none()) {
        return Err(denied(format!(
            "{} lacks the master key {}, so this kit opens no new backup",
            file.display(),
            hex(id)
        ))
        .with_hint("as root on a machine with a metadata server, --update adds it"));
    }
    if is_recorded {
        let mut master_key_ids: Vec<Bytes> =
            masters.iter().map(|master| master.id().to_vec().into()).collect();
        master_key_ids.drain(..master_key_ids.len().saturating_sub(MAX_KIT_KEYS));
        let record = v1::KitRecord {
            master_key_ids,
            root_key: root.key.0.to_vec().into(),
            root_expires_unix_ms: root.expires_unix_ms,
            checked_unix_ms: 0,
        };
        client.record_kit(&record).await?;
    }
    Ok(is_recorded)
}

/// A kit from which `dfsctl key prune` has removed a key opens the cluster, and no backup from before the rotation.
async fn must_open_backups(file: &Path, client: &Client) -> Result<(), CliError> {
    let held: Vec<_> = read_masters(file)?.iter().map(|master| master.id()).collect();
    let records = client.status().await?.backups.unwrap_or_default().records;
    let Some(record) = records.iter().find(|record| record.needs_other_keys_than(&held)) else {
        return Ok(());
    };
    let message =
        format!("{} lacks a master key of the last backup to {}", file.display(), record.job().target);
    Err(denied(message).with_hint("make that backup again, and then repeat this check"))
}

fn denied(message: String) -> CliError {
    CliError { exit: Exit::Denied, ..CliError::failed(message) }
}

fn trusted_root(kit: &RecoveryKit, client: &Client) -> Result<ChainSummary, CliError> {
    let (root, config) = (ChainSummary::read(kit.root.cert_pem())?, client.config());
    if kit.root.cluster() != config.cluster_id {
        return Err(denied(format!(
            "the kit is of cluster {}, and this is {}",
            kit.root.cluster(),
            config.cluster_id
        )));
    }
    if root_of_key(&String::from_utf8_lossy(&config.ca_pem), &root.key).is_none() {
        return Err(denied("the kit has another root CA than the cluster".to_owned()));
    }
    if root.expires_unix_ms < SystemClock::new().unix_millis() {
        return Err(denied("the kit's ca.pem has expired".to_owned())
            .with_hint("`dfsctl pki renew-root DIR` renews it"));
    }
    Ok(root)
}

/// The ids of the master keys in use, and whether the cluster keeps records.
async fn needed_keys(client: &Client) -> Result<(Vec<Bytes>, bool), CliError> {
    match client.status().await?.backups {
        Some(backups) => Ok((backups.needed_master_key_ids, backups.is_recorded)),
        // Release 0.9.
        None => Ok((vec![client.enrollment().await?.master_key_id], false)),
    }
}

fn read_masters(file: &Path) -> Result<Masters, CliError> {
    Masters::parse(&text_file::read(file)?)
        .map_err(|error| CliError::usage(format!("{}: {error}", file.display())))
}

/// Appends to `file` the keys of `needed` that it lacks, all or none. Returns their generations.
async fn add_keys(
    file: &Path,
    source: Option<&MasterKeySource>,
    needed: &[Bytes],
) -> Result<Vec<u32>, CliError> {
    const NAME_IT: &str = "name the file of a metadata server with --master-key-file";
    let masters = read_masters(file)?;
    let (mut text, mut added) =
        (Zeroizing::new(format!("{}\n", text_file::read(file)?.trim_end())), Vec::new());
    for id in needed.iter().filter(|id| masters.with_id(id).is_none()) {
        let source = source
            .ok_or_else(|| CliError::usage("this machine has no master key file").with_hint(NAME_IT))?;
        let (_, others) = key_source::read(source).await?;
        let master = others.with_id(id).ok_or_else(|| {
            denied(format!("{source} lacks the master key {} too", hex(id))).with_hint(NAME_IT)
        })?;
        if masters.get(master.generation).is_ok() {
            let message = format!(
                "{} has another key as generation {}, and was not changed",
                file.display(),
                master.generation
            );
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(
                "keep that file under another name, and put a copy of a metadata server's file in its place",
            ));
        }
        text.extend([master_line(master.generation, &master.secret).as_str(), "\n"]);
        added.push(master.generation);
    }
    if !added.is_empty() {
        let target = std::fs::canonicalize(file)
            .map_err(|error| CliError::io(format!("writing {}", file.display()), error))?;
        private_file::replace_through(&target, ".dfsctl-unfinished", text.as_bytes(), private_file::OWNER)?;
    }
    Ok(added)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_update_adds_keys_and_replaces_none() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, generation: u32, byte: &str| {
            let file = dir.path().join(name);
            std::fs::write(&file, format!("{generation}:{}\r\n", byte.repeat(32))).unwrap();
            file
        };
        let (kit, server, other) = (write("kit", 1, "11"), write("server", 2, "22"), write("other", 2, "33"));
        let needed = [Bytes::copy_from_slice(&read_masters(&server).unwrap().newest().id())];
        let (right, wrong) = (MasterKeySource::File(server), MasterKeySource::File(other.clone()));
        assert_eq!(add_keys(&kit, Some(&wrong), &needed).await.unwrap_err().exit, Exit::Denied);
        assert_eq!(add_keys(&other, Some(&right), &needed).await.unwrap_err().exit, Exit::Conflict);
        assert_eq!(add_keys(&kit, Some(&right), &needed).await.unwrap(), [2]);
        assert!(add_keys(&kit, None, &needed).await.unwrap().is_empty());
        assert_eq!(read_masters(&kit).unwrap().iter().count(), 2);
    }
}
