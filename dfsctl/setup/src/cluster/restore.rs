//! `dfsctl cluster restore`: brings a backup of the metadata into new metadata servers. As always, these form an empty
//! cluster first. Then all but the leader are removed, the leader takes the backup, and adds the others again.
//! From a content backup, the lost chunks follow.
//!
//! Two sets of API keys count: before the restore only the key with which the new servers were started, afterwards only
//! those of the backup. So the end of the restore is observed at `/ready`, which needs no key.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use dfs_client::{Client, Config, DfsError, Progress, v1};
use dfs_transfer::backup::{
    BackupFolder, OpenSnapshot, Repository, StateSource, await_chunk_servers, is_s3_url,
};
use dfsctl_kit::countdown::Countdown;
use futures::future::join_all;
use serde::Serialize;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use transport::{Dialer, Expect, Role, Tls};

use super::content_report::{add_fields, list_snapshots, restore_chunks};
use super::recover::is_denied;
use super::{join, restore_steps, revived_access, topology};
use crate::progress::Bar;
use crate::s3_flags::S3Flags;
use crate::{CliError, Context, Exit, format};

/// Messages between the disk and the network.
const PARTS_IN_FLIGHT: usize = 8;
/// How long a server may be unready without a restore at work.
const READY_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

const EXAMPLES: &str = "\
Examples:
  dfsctl cluster restore /mnt/backup/dfs
  dfsctl cluster restore s3://backups/dfs --s3-credentials offsite.env --list
  dfsctl cluster restore s3://backups/dfs --s3-credentials offsite.env --replace-nodes    (every disk is lost)
  dfsctl cluster restore s3://backups/dfs --s3-credentials offsite.env --chunks-only      (the metadata is whole)";

/// Restore a backup into new metadata servers, after all of them were lost
///
/// On machines with systemd, `dfsctl cluster init --restore` does all of this. Otherwise start
/// new metadata servers with empty data directories first, with the old master key file and certificates of the
/// old authority, and wait until they are ready. Chunk servers find them by themselves and keep everything that
/// was written after the backup, until `dfsctl cluster end-recovery`. From a content backup, they also get the
/// chunks that they lack.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArgs {
    /// Folder of the backup, or s3://BUCKET[/PREFIX] of a content backup
    #[arg(value_name = "BACKUP")]
    dir: PathBuf,
    /// The admin key with which the new metadata servers were started, if your own API key is another one
    #[arg(long, value_name = "FILE")]
    admin_key_file: Option<PathBuf>,
    /// Only show the machines of the backup, and the snapshots of a content backup. It needs no cluster and no key
    #[arg(long, conflicts_with_all = ["replace_nodes", "chunks_only"])]
    pub list: bool,
    /// The snapshot of a content backup to restore [default: the newest]
    #[arg(long, value_name = "NAME")]
    snapshot: Option<String>,
    /// Give up the old disks of chunk servers that wait with new ones, as `dfsctl node replace` does
    #[arg(long)]
    replace_nodes: bool,
    /// Leave the metadata as it is, and put back the chunks that a running cluster has lost
    #[arg(long, conflicts_with_all = ["snapshot", "replace_nodes"])]
    chunks_only: bool,
    #[command(flatten)]
    countdown: Countdown,
    #[command(flatten)]
    s3: S3Flags,
}

#[derive(Serialize)]
struct RestoredState {
    taken: String,
    files: u64,
    position: u64,
    members: usize,
    /// What to say if the restored cluster refuses the caller's API key.
    #[serde(skip)]
    keys: &'static str,
}

impl RestoredState {
    fn sentence(&self) -> String {
        let Self { taken, files, members, keys, .. } = self;
        format!(
            "the cluster is as it was at {taken}, with {files} files and {members} metadata servers. It also has the API keys of that time.{keys}"
        )
    }
}

pub async fn run(args: RestoreArgs, context: &Context) -> Result<(), CliError> {
    let own = context.client().await?;
    context.set_interrupt_message("interrupted; run the same command again, it goes on where it stopped");
    if is_s3_url(&args.dir.to_string_lossy())
        || args.chunks_only
        || args.replace_nodes
        || args.snapshot.is_some()
    {
        return restore_content(&args, &own, context).await;
    }
    let (folder, backup) = BackupFolder::whole(&args.dir)?;
    let (client, status) = admitted(&own, args.admin_key_file.as_deref(), context).await?;
    let restored = restore_state(&StateSource::Folder(folder, backup), &own, client, status, context).await?;
    context.output.result(&restored, || {
        format!(
            "{}\n\n\
             Chunk servers are being looked through; `dfsctl cluster status` says on how many that is done. Then\n\
             `dfsctl cluster fsck` lists files whose content was deleted after the backup. What was written after it is\n\
             kept on the chunk servers until you say `dfsctl cluster end-recovery`: wait with that while a newer backup may turn up.\n\n{}",
            restored.sentence(),
            revived_access::notice("dfsctl", revived_access::BACKUP),
        )
    })
}

pub(super) async fn list(args: &RestoreArgs, context: &Context) -> Result<(), CliError> {
    let mut source = args.s3.with_source(&args.dir);
    if !is_s3_url(&args.dir.to_string_lossy()) {
        let (_, backup) = BackupFolder::whole(&args.dir)?;
        let mut value = json!({ "snapshots": [], "unreadable": [] });
        add_fields(&mut value, topology::to_json(Some(&backup)));
        return context.output.result(&value, || topology::to_text(&backup, &source));
    }
    let repository = &Repository::open(&args.dir.to_string_lossy(), args.s3.open(context.output)).await?;
    if let Some(name) = &args.snapshot {
        source += &format!(" --snapshot {}", crate::interrupted::quoted(name.trim()));
    }
    list_snapshots(repository, args.snapshot.as_deref(), &source, context.output).await
}

/// Restores the metadata into `founder`, the only member of an empty cluster.
pub(crate) async fn fill_founder(
    client: &Client,
    founder: &str,
    source: &StateSource<'_>,
    context: &Context,
) -> Result<(), CliError> {
    fill(client, founder, &[], source, context).await.map(drop)
}

async fn restore_content(args: &RestoreArgs, own: &Client, context: &Context) -> Result<(), CliError> {
    let repository = &Repository::open(&args.dir.to_string_lossy(), args.s3.open(context.output)).await?;
    if args.chunks_only {
        restore_steps::await_joined(own, context.output).await?;
        let next = match own.status().await?.recovery {
            Some(_) => "\n\nUnless a newer backup may turn up, next:\n\n  dfsctl cluster end-recovery",
            None => "",
        };
        return restore_chunks(repository, own, json!({}), next, context.output).await;
    }
    let (client, status) = admitted(own, args.admin_key_file.as_deref(), context).await?;
    let snapshot = OpenSnapshot::open(repository, args.snapshot.as_deref(), &client).await?;
    if snapshot.missing_chunks() > 0 {
        context.output.warning(format!(
            "the backup of this snapshot could not copy {} chunks",
            snapshot.missing_chunks()
        ));
    }
    if args.replace_nodes {
        let plan = "This will restore the backup, and give up the old disk of every chunk server that waits with an empty one.";
        args.countdown.announce(context, plan).await?;
    }
    let source = StateSource::S3(snapshot);
    let restored = restore_state(&source, own, client, status, context).await?;
    if !restored.keys.is_empty() {
        return Err(CliError { exit: Exit::Denied, ..CliError::failed(restored.sentence()) }
            .with_hint("then repeat the command: the chunks are not restored yet"));
    }
    await_chunk_servers(own, args.replace_nodes, &context.output).await?;
    let text = format!(
        "\n{}\nCheck it with `dfsctl cluster fsck`, then run `dfsctl cluster end-recovery`.\n\n{}",
        restored.sentence(),
        revived_access::notice("dfsctl", revived_access::BACKUP)
    );
    restore_chunks(repository, own, json!(restored), &text, context.output).await
}

/// `client` and `status` are from [`admitted`]; `own` has the caller's key.
async fn restore_state(
    source: &StateSource<'_>,
    own: &Client,
    client: Client,
    status: v1::ClusterStatusResponse,
    context: &Context,
) -> Result<RestoredState, CliError> {
    let backup = source.backup();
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
    let may_lack_chunks = matches!(source, StateSource::S3(_))
        && status.recovery.is_some_and(|open| backup.is_source_of(&open));
    let is_interrupted = may_lack_chunks || (from_backup && !outside.is_empty());
    if !is_empty && !is_interrupted {
        let message = "this cluster has buckets: a backup is restored into new metadata servers only";
        return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) }
            .with_hint("from a content backup, --chunks-only puts back the chunks that it has lost"));
    }
    let members: Vec<Server> = status.members.iter().filter(|member| !member.leader).map(server).collect();
    let (position, others) = if is_empty {
        for (name, _) in &members {
            client.remove_member(name).await?;
        }
        let others = [members, outside].concat();
        (fill(&client, &status.leader, &others, source, context).await?, others)
    } else {
        context.output.note("an earlier run has restored the metadata; going on from there");
        (status.position, outside)
    };
    let (files, members, keys) = match add_missing(own, &others, context).await {
        Ok(now) => (now.files, now.members.len(), ""),
        Err(error) if error.exit == Exit::Denied => {
            for (name, address) in &others {
                until_ready(own.config(), name, address, context).await?;
            }
            let keys = " Yours is not an administrator's among them: name one of those as api_key_file in dfsctl.toml, \
                        or make one with `dfsctl apikey recover`.";
            (backup.user_files, others.len() + 1, keys)
        }
        Err(error) => return Err(error),
    };
    Ok(RestoredState { taken: backup.taken.clone(), files, position, members, keys })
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
             Servers that have taken the backup know only the keys that were valid when it was made; `dfsctl apikey recover` makes another",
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
    source: &StateSource<'_>,
    context: &Context,
) -> Result<u64, CliError> {
    let address = address_of(client, leader).await?;
    let bytes = source.backup().bytes();
    let progress = Progress::with_total(bytes);
    let bar = Bar::follow(context.output, &progress, None);
    let (sender, parts) = mpsc::channel(PARTS_IN_FLIGHT);
    let rejoin =
        others.iter().cloned().map(|(name, address)| v1::RejoiningMember { name, address }).collect();
    let call = async { Ok(client.restore(&address, bytes, ReceiverStream::new(parts)).await?) };
    let sent = futures::try_join!(source.send(rejoin, &progress, sender), call);
    let ((), restored) = sent.map_err(|error| {
        if others.is_empty() {
            return error;
        }
        let before = error.hint.as_ref().map(|hint| format!("{hint}\n")).unwrap_or_default();
        error.with_hint(format!(
            "{before}{leader} is the only member for now: repeat the command, which also adds the other servers again"
        ))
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
