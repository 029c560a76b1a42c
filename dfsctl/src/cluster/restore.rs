//! `dfsctl cluster restore`: brings a backup of the metadata into new metadata servers. As always, these form an empty
//! cluster first. Then all but the leader are removed, the leader takes the backup, and adds the others again.
//!
//! Two sets of API keys count: before the restore only the key with which the new servers were started, afterwards only
//! those of the backup. So the end of the restore is observed at `/ready`, which needs no key.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use dfs_client::{Client, Config, DfsError, Progress, v1};
use dfs_proto::v1::snapshot_part::Part;
use dfs_types::limits::DATA_MESSAGE_BYTES;
use futures::Stream;
use futures::future::join_all;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use transport::{Dialer, Expect, Role, Tls};

use super::backup_folder::BackupFolder;
use super::backup_list::Backup;
use super::join;
use super::recover::is_denied;
use crate::progress::Bar;
use crate::{CliError, Context, Exit, format};

/// Messages between the disk and the network.
const PARTS_IN_FLIGHT: usize = 8;
/// How long a server may be unready without a restore at work.
const READY_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// Restore a backup of the metadata into new metadata servers, after all of them were lost
///
/// Start new metadata servers with empty data directories first, with the old master key file and certificates of the
/// old authority, and wait until they are ready. Chunk servers find them by themselves and keep everything that
/// was written after the backup, until `dfsctl cluster end-recovery`.
#[derive(clap::Args, Debug)]
#[command(after_help = "Example: dfsctl cluster restore /mnt/backup/dfs")]
pub(crate) struct RestoreArgs {
    /// Folder of the backup
    dir: PathBuf,
    /// The admin key with which the new metadata servers were started, if your own API key is another one
    #[arg(long, value_name = "FILE")]
    admin_key_file: Option<PathBuf>,
}

pub(crate) async fn run(args: RestoreArgs, context: &Context) -> Result<(), CliError> {
    let own = context.client().await?;
    let (folder, backup) = BackupFolder::whole(&args.dir)?;
    let (client, status) = admitted(&own, args.admin_key_file.as_deref(), context).await?;
    let cluster = format::id(&status.cluster_id);
    if cluster != backup.cluster_id {
        let message = format!("the backup is of cluster {}, the servers are of {cluster}", backup.cluster_id);
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }.with_hint(
            "start the metadata servers with certificates of the old authority (ca.pem and ca.key)",
        ));
    }
    let outside = outside(client.config(), &status).await?;
    let is_empty = client.buckets().await?.is_empty();
    let from_backup = status.recovery.is_some_and(|open| open.from_backup);
    let is_interrupted = from_backup && !outside.is_empty();
    if !is_empty && !is_interrupted {
        let message = "this cluster has buckets: a backup is restored into new metadata servers only";
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) });
    }
    context.set_interrupt_message("interrupted; run the same command again, it goes on where it stopped");
    let members: Vec<Server> = status.members.iter().filter(|member| !member.leader).map(server).collect();
    let (position, others) = if is_empty {
        for (name, _) in &members {
            client.remove_member(name).await?;
        }
        let others = [members, outside].concat();
        (fill(&client, &status.leader, &others, folder, &backup, context).await?, others)
    } else {
        context
            .output
            .note("an earlier run has restored the backup; now the other metadata servers are added");
        (status.position, outside)
    };
    let (files, members, keys) = match add_missing(&own, &others, context).await {
        Ok(now) => (now.files, now.members.len(), ""),
        Err(error) if error.exit == Exit::Denied => {
            for (name, address) in &others {
                until_ready(own.config(), name, address, context).await?;
            }
            let keys = " Yours is not an administrator's among them: name one of those as api_key_file in dfsctl.toml.";
            (backup.user_files, others.len() + 1, keys)
        }
        Err(error) => return Err(error),
    };
    let value = json!({
        "taken": backup.taken,
        "files": files,
        "position": position,
        "members": members,
    });
    context.output.result(&value, || {
        format!(
            "the cluster is as it was at {}, with {files} files and {members} metadata servers. It also has the API keys of that time.{keys}\n\n\
             Chunk servers are being looked through; `dfsctl cluster status` says on how many that is done. Then\n\
             `dfsctl cluster fsck` lists files whose content was deleted after the backup. What was written after it is\n\
             kept on the chunk servers until you say `dfsctl cluster end-recovery`: wait with that while a newer backup may turn up.",
            backup.taken,
        )
    })
}

/// A client that the servers accept as they are now, and their status.
async fn admitted(
    own: &Client,
    admin_key_file: Option<&Path>,
    context: &Context,
) -> Result<(Client, v1::ClusterStatusResponse), CliError> {
    let (client, status) = match (own.status().await, admin_key_file) {
        (Err(error), Some(file)) if is_denied(&error) => {
            let client = context.client_with_key(file).await?;
            let status = client.status().await;
            (client, status)
        }
        (status, _) => (own.clone(), status),
    };
    match status {
        Ok(status) => Ok((client, status)),
        Err(error) if is_denied(&error) => Err(CliError::from(error).with_hint(
            "new metadata servers know only the key with which they were started: name it with --admin-key-file. \
             Servers that have taken the backup know only the keys that were valid when it was made",
        )),
        Err(error) => Err(error.into()),
    }
}

/// Adds those that the restored server has not added, or says why it could not.
async fn add_missing(
    client: &Client,
    others: &[Server],
    context: &Context,
) -> Result<v1::ClusterStatusResponse, CliError> {
    for (name, address) in others {
        join::take_in(client, name, address, context.output).await?;
    }
    Ok(client.status().await?)
}

/// Waits for `/ready` of a server, and beyond [`READY_LIMIT`] for as long as it says that it adds members.
async fn until_ready(config: &Config, name: &str, address: &str, context: &Context) -> Result<(), CliError> {
    let (dialer, expect) = (dialer(config)?, Expect::server(Role::MetadataServer, name.parse()?));
    let (mut deadline, mut said) = (Instant::now() + READY_LIMIT, String::new());
    loop {
        let why = match transport::probe(&dialer, address, &expect, "/ready").await {
            Ok(answer) if answer.status == Some(200) => return Ok(()),
            Ok(answer) => answer.body,
            Err(error) => error.to_string(),
        };
        let body: serde_json::Value = serde_json::from_str(&why).unwrap_or_default();
        if let Some(adding) = body["reasons"]["restore"].as_str() {
            deadline = Instant::now() + READY_LIMIT;
            if said != adding {
                context.output.note(format!("{name} has the backup: {adding}"));
                adding.clone_into(&mut said);
            }
        } else if Instant::now() > deadline {
            let message = format!(
                "the backup is restored, but {name} is not ready after {} s: {why}",
                READY_LIMIT.as_secs()
            );
            return Err(CliError { exit: Exit::Unavailable, ..CliError::failed(message) }.with_hint(format!(
                "start {name} if it does not run. Then repeat the command, with an API key that was valid when the backup was made"
            )));
        }
        tokio::time::sleep(POLL).await;
    }
}

fn dialer(config: &Config) -> Result<Dialer, DfsError> {
    Ok(Dialer::new(Tls::client(&config.ca_pem, Some(config.cluster_id))?))
}

/// Name and address of a metadata server.
type Server = (String, String);

fn server(member: &v1::Member) -> Server {
    (member.name.clone(), member.address.clone())
}

/// The metadata servers of the configuration that run and are not members: a restore that was interrupted had
/// removed them.
async fn outside(config: &Config, status: &v1::ClusterStatusResponse) -> Result<Vec<Server>, CliError> {
    let dialer = &dialer(config)?;
    let asked = config.metadata.iter().map(|address| async move {
        let identity = dialer.identity_at(address, Role::MetadataServer).await.ok()?;
        Some((identity.id.to_string(), address.clone()))
    });
    let running = join_all(asked).await.into_iter().flatten();
    let is_member = |name: &str| status.members.iter().any(|member| member.name == name);
    Ok(running.filter(|(name, _)| !is_member(name)).collect())
}

/// Gives the backup to `leader`, the only member, and waits until it has added the `others`. Returns the first position
/// of the new history.
async fn fill(
    client: &Client,
    leader: &str,
    others: &[Server],
    folder: BackupFolder,
    backup: &Backup,
    context: &Context,
) -> Result<u64, CliError> {
    let address = address_of(client, leader).await?;
    let progress = Progress::with_total(backup.bytes());
    let bar = Bar::follow(context.output, &progress, None);
    let parts = parts(folder, backup, others, progress.clone());
    let restored = client.restore(&address, backup.bytes(), parts).await.map_err(|error| match others {
        [] => CliError::from(error),
        _ => CliError::from(error).with_hint(format!(
            "{leader} is the only member for now: repeat the command, which also adds the other servers again"
        )),
    })?;
    drop(bar);
    until_ready(client.config(), leader, &address, context).await?;
    Ok(restored.position)
}

/// The configured address at which this member answers.
async fn address_of(client: &Client, name: &str) -> Result<String, CliError> {
    let surveys = client.surveys().await;
    let found = surveys.into_iter().find(|(_, says)| says.as_ref().is_ok_and(|says| says.name == name));
    found.map(|(address, _)| address).ok_or_else(|| {
        CliError::failed(format!("{name} leads, and none of the configured addresses is its own"))
            .with_hint("add its address to `metadata` in dfsctl.toml")
    })
}

/// The backup as the server takes it, read while it is sent.
fn parts(
    folder: BackupFolder,
    backup: &Backup,
    others: &[Server],
    progress: Progress,
) -> impl Stream<Item = v1::SnapshotPart> + Send + 'static {
    let (sender, receiver) = mpsc::channel(PARTS_IN_FLIGHT);
    let rejoin =
        others.iter().cloned().map(|(name, address)| v1::RejoiningMember { name, address }).collect();
    let head = v1::SnapshotHead { total_bytes: backup.bytes(), rejoin, ..Default::default() };
    let backup = backup.clone();
    tokio::task::spawn_blocking(move || {
        // If a file cannot be read, the stream ends early, and the server refuses the incomplete backup.
        if let Err(error) = read_parts(head, &folder, &backup, &progress, &sender) {
            tracing::error!(%error, "reading the backup");
        }
    });
    ReceiverStream::new(receiver)
}

fn read_parts(
    head: v1::SnapshotHead,
    folder: &BackupFolder,
    backup: &Backup,
    progress: &Progress,
    parts: &mpsc::Sender<v1::SnapshotPart>,
) -> io::Result<()> {
    let send = |part| {
        let gone = |_| io::Error::other("the server takes no more");
        parts.blocking_send(v1::SnapshotPart { part: Some(part) }).map_err(gone)
    };
    send(Part::Head(head))?;
    for file in &backup.files {
        let blake3 = blake3::Hash::from_hex(&file.blake3).map_err(io::Error::other)?;
        send(Part::File(v1::SnapshotFile {
            name: file.name.clone(),
            length: file.length,
            blake3: blake3.as_bytes().to_vec().into(),
        }))?;
        let (mut open, mut left) = (File::open(folder.path_of(file))?, file.length);
        while left > 0 {
            let mut data = vec![0; left.min(DATA_MESSAGE_BYTES as u64) as usize];
            open.read_exact(&mut data)?;
            left -= data.len() as u64;
            progress.add_done(data.len() as u64);
            send(Part::Data(data.into()))?;
        }
    }
    Ok(())
}
