//! `dfsctl cluster backup`: copies the metadata of a running cluster into a folder, the first time all of it and then
//! only what is new. With `--content` it writes a snapshot of the whole cluster to an S3 server. Every run tells the
//! cluster its outcome.

mod drill;
pub(crate) mod ending;
mod in_cluster;
mod list;
mod record;
mod schedule;
mod target;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use dfs_client::Client;
use dfs_client::v1::BackupEvent;
use dfs_transfer::backup::{
    Backup, BackupFolder, BackupOptions, BackupReport, Repository, back_up, fetch_state, is_s3_url,
};
use dfs_types::ids::from_hex;
use dfs_types::{Clock as _, SystemClock};
use serde_json::json;
use server_kit::PinnedDir;

use super::content_report::{add_fields, integrity, losses_text};
use crate::machine::disks::with_named_paths;
use crate::s3_flags::S3Flags;
use crate::{CliError, Context, format};
pub(crate) use record::this_machine;
pub(crate) use schedule::{DEFAULT_FOLDER, ScheduleCommand, follow_layout, run as run_schedule, set_up};

/// Exactly what a restore needs.
const KEEP: &str = "To restore it with `--restore BACKUP --kit DIR` of `dfsctl cluster init` or `dfsctl serve`, you also need the \
                    recovery kit: master.key, ca.pem and ca.key.\nKeep it in another place, and for a backup at an S3 server \
                    also that server's address and key.";
const DRILL: &str = "drill";

const EXAMPLES: &str = "\
Examples:
  dfsctl cluster backup /mnt/backup/dfs
  dfsctl cluster backup --verify /mnt/backup/dfs    (also reads what was fetched earlier)
  dfsctl cluster backup /mnt/backup/dfs --every 1h  (from cron, each hour)
  dfsctl cluster backup --content s3://backups/dfs --s3-credentials offsite.env --keep-last 14
  dfsctl cluster backup drill                       (proves that the latest backup opens)";

/// Back up the metadata into a folder, or with --content the whole cluster to an S3 server
///
/// The metadata is names, versions, keys, where chunks are, and small files.
/// The cluster goes on meanwhile. The backup is of one moment and has everything that was acknowledged before the
/// command began. The next backup to the same target copies only what is new. Beside the backup you need the recovery
/// kit (master.key, ca.pem and ca.key): without it the backup is worthless. `dfsctl cluster backup-schedule` repeats backups.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(disable_help_subcommand = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Folder for the backup; with --content, s3://BUCKET[/PREFIX]
    #[arg(value_name = "TARGET", required = true)]
    dir: Option<PathBuf>,
    #[command(flatten)]
    job: BackupJobArgs,
}

#[derive(clap::Subcommand, Debug)]
enum BackupCommand {
    Drill(Box<drill::DrillArgs>),
}

#[derive(clap::Args, Default, Debug)]
struct BackupJobArgs {
    /// Read back all that earlier backups have written, and copy again what is damaged [default: of a folder all, at least daily;
    /// with --content a part, so that a month covers all]
    #[arg(long)]
    verify: bool,
    /// Also back up the chunks. The S3 server sees neither content nor names
    #[arg(long)]
    content: bool,
    /// Afterwards delete all but the newest N complete snapshots, and what only the others need [default: keep all]
    #[arg(long, value_name = "N", requires = "content", value_parser = crate::flag_values::count(1..=1000_u16))]
    keep_last: Option<u16>,
    /// Tell the cluster that cron or a CronJob repeats this command so often. It then reports a backup that is late
    #[arg(long, value_name = "PERIOD", value_parser = record::parse_period)]
    every: Option<u64>,
    /// The name under which it does that [default: metadata, or content]
    #[arg(long, requires = "every", value_parser = record::parse_name)]
    name: Option<String>,
    /// A schedule's folder must still be on this mount.
    #[arg(skip)]
    mount_point: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Flags,
}

impl BackupJobArgs {
    /// Each run builds on the files of earlier ones, so one that has rotted would spoil all later backups. Frequent runs verify
    /// once a day. `dfsctl serve` chooses that run itself, so that a stop does not wait for it.
    fn verifies_folder(&self, last: Option<&Backup>) -> bool {
        let today = format::time(SystemClock::new().unix_millis());
        let is_first_today = last.is_none_or(|last| last.taken.split('T').next() != today.split('T').next());
        let is_due = is_first_today || self.every.is_none_or(|period_ms| period_ms >= schedule::DAY_MS);
        self.verify || (is_due && self.name.as_deref() != Some("serve"))
    }
}

struct CompleteBackup {
    /// It is complete also if its result cannot be printed.
    printed: Result<(), CliError>,
    is_in_cluster: bool,
    /// Of the master keys without which it does not open, in hex.
    key_ids: BTreeSet<String>,
}

pub(crate) async fn run(args: BackupArgs, context: &Context) -> Result<(), CliError> {
    match args.command {
        None => back_up_and_record(&args.dir.unwrap_or_default(), &args.job, context).await,
        // The same words name a backup into the folder `drill`, and a cron job that makes one must go on.
        Some(BackupCommand::Drill(line)) if line.is_bare() && (line.verify || Path::new(DRILL).is_dir()) => {
            let job = BackupJobArgs { verify: line.verify, ..BackupJobArgs::default() };
            back_up_and_record(Path::new(DRILL), &job, context).await
        }
        Some(BackupCommand::Drill(line)) => drill::run(&line, context).await,
    }
}

fn must_fit_kind(target: &Path, content: bool, s3: &S3Flags) -> Result<(), CliError> {
    let is_s3 =
        is_s3_url(&target.to_string_lossy()) || s3.s3_endpoint.is_some() || s3.s3_credentials.is_some();
    if content && !is_s3_url(&target.to_string_lossy()) {
        return Err(CliError::usage(format!(
            "{target:?} is not of the form s3://BUCKET or s3://BUCKET/PREFIX"
        ))
        .with_hint("the server is named apart, with --s3-endpoint"));
    }
    if is_s3 && !content {
        return Err(CliError::usage("a backup to S3 needs --content")
            .with_hint("the metadata alone goes into a folder"));
    }
    Ok(())
}

async fn back_up_and_record(target: &Path, args: &BackupJobArgs, context: &Context) -> Result<(), CliError> {
    must_fit_kind(target, args.content, &args.s3)?;
    if target.as_os_str() == DRILL {
        context.output.warning(
            "this is a backup into the folder ./drill, and no drill. For one, write `dfsctl cluster backup drill BACKUP`, with \
             all options behind it",
        );
    }
    let (client, mut job) =
        (context.client().await?, record::job(target, args.content, args.every, args.name.as_deref()));
    // First, so that a run which is killed every time shows as old.
    if args.every.is_some() {
        record::tell(&client, &job, BackupEvent::Scheduled, "", context.output).await;
    }
    let outcome = if args.content {
        back_up_content(target, args, &client, context).await
    } else {
        back_up_metadata(target, args, &client, context).await
    };
    let key_ids = outcome.iter().flat_map(|backup| &backup.key_ids).filter_map(|id| from_hex::<16>(id));
    job.master_key_ids = key_ids.map(|id| id.to_vec().into()).collect();
    match &outcome {
        Ok(backup) if backup.is_in_cluster => in_cluster::report(&client, job, context.output).await,
        _ => record::tell_outcome(&client, &job, outcome.as_ref().err(), context.output).await,
    }
    outcome?.printed
}

async fn back_up_metadata(
    dir: &Path,
    args: &BackupJobArgs,
    client: &Client,
    context: &Context,
) -> Result<CompleteBackup, CliError> {
    args.mount_point.as_deref().map_or(Ok(()), target::must_be_mounted)?;
    let pinned = PinnedDir::open_or_make(dir, 0o700)
        .map_err(|error| CliError::io(format!("making {}", dir.display()), error))?;
    let (backup, fetched) = update_folder(pinned.path(), &dir.to_string_lossy(), args, client, context)
        .await
        .map_err(with_named_paths)?;
    let is_in_cluster = in_cluster::has_folder(client, dir).await;
    Ok(CompleteBackup {
        printed: report(dir, &backup, fetched, context),
        is_in_cluster,
        key_ids: key_ids(&backup),
    })
}

fn key_ids(backup: &Backup) -> BTreeSet<String> {
    backup.other_master_key_ids.iter().chain([&backup.master_key_id]).cloned().collect()
}

/// Returns the backup, and how many bytes were fetched. `target`: the folder as the operator has named it.
async fn update_folder(
    dir: &Path,
    target: &str,
    args: &BackupJobArgs,
    client: &Client,
    context: &Context,
) -> Result<(Backup, u64), CliError> {
    let mut folder = BackupFolder::open_or_make(dir)?;
    let last = folder.last()?;
    context.set_interrupt_message(match &last {
        Some(last) => format!("interrupted; the backup of {} is as it was", last.taken),
        None => "interrupted; there is no backup yet".to_owned(),
    });
    let have = folder.have(args.verifies_folder(last.as_ref()))?;
    let (backup, fetched) =
        fetch_state(client, &mut folder, target, last.as_ref(), &have, &context.output).await?;
    folder.finish(&backup)?;
    Ok((backup, fetched))
}

async fn back_up_content(
    url: &Path,
    args: &BackupJobArgs,
    client: &Client,
    context: &Context,
) -> Result<CompleteBackup, CliError> {
    let repository = &Repository::open(&url.to_string_lossy(), args.s3.open(context.output)).await?;
    context.set_interrupt_message(
        "interrupted; earlier backups are whole, and the same command sends only what is still missing",
    );
    let options = BackupOptions { verify: args.verify, period_ms: args.every, keep_last: args.keep_last };
    let done = back_up(client, repository, options, &context.output).await?;
    let (state, pruned, target) = (&done.state, &done.pruned, repository.url());
    let mut value = json!({
        "target": target,
        "snapshot": done.snapshot,
        "taken": state.taken,
        "position": state.position,
        "files": state.user_files,
        "bytes": state.bytes(),
        "fetched_bytes": done.fetched_bytes,
        "master_key_id": state.master_key_id,
        "other_master_key_ids": state.other_master_key_ids,
        "chunks": done.chunks,
        "chunk_bytes": done.chunk_bytes,
        "sent_chunks": done.sent_chunks,
        "sent_bytes": done.sent_bytes,
        "unreadable_snapshots": done.unreadable_snapshots.len(),
        "pruned_snapshots": pruned.snapshots,
        "pruned_chunks": pruned.chunks,
        "failed_deletes": pruned.failed_deletes,
    });
    add_fields(&mut value, json!(done.losses));
    let printed = context.output.result(&value, || {
        let (all, new) = (format::size(done.chunk_bytes), format::size(done.sent_bytes));
        let mut text = format!(
            "wrote snapshot {} to {target}: {} chunks ({all}), of which {} ({new}) were sent\n",
            done.snapshot, done.chunks, done.sent_chunks
        );
        if pruned.snapshots + pruned.chunks > 0 {
            text += &format!("pruned {} snapshots and {} chunks\n", pruned.snapshots, pruned.chunks);
        }
        text + &sentence(state, done.fetched_bytes) + &losses_text(&done.losses, "not backed up")
    });
    let is_in_cluster = in_cluster::has_snapshot(client, &target, &done.snapshot).await;
    let mut key_ids = key_ids(state);
    key_ids.insert(done.key_id.clone());
    verdict(done).map(|()| CompleteBackup { printed, is_in_cluster, key_ids })
}

fn verdict(done: BackupReport) -> Result<(), CliError> {
    let (name, missing) = (&done.snapshot, done.losses.missing_chunks);
    if missing > 0 {
        let message = format!("the snapshot lacks {missing} chunks, and nothing was pruned");
        return Err(integrity(message).with_hint(
            "start the chunk servers that have them, or mend what the S3 server reports, and back up again",
        ));
    }
    if let Some(error) = done.unreadable_snapshots.first() {
        return Err(integrity(format!(
            "snapshot {name} is complete, but {} before it cannot be read, and nothing was pruned: {}",
            done.unreadable_snapshots.len(),
            error.message
        )));
    }
    let Some(error) = done.pruned.error else { return Ok(()) };
    let what = match done.pruned.failed_deletes {
        0 => "pruning failed".to_owned(),
        count => format!("pruning could not delete {count} objects"),
    };
    Err(CliError { message: format!("snapshot {name} is complete, but {what}: {}", error.message), ..error })
}

fn report(dir: &Path, backup: &Backup, fetched: u64, context: &Context) -> Result<(), CliError> {
    let value = json!({
        "dir": dir,
        "taken": backup.taken,
        "position": backup.position,
        "files": backup.user_files,
        "bytes": backup.bytes(),
        "fetched_bytes": fetched,
        "master_key_id": backup.master_key_id,
        "other_master_key_ids": backup.other_master_key_ids,
    });
    context.output.result(&value, || sentence(backup, fetched))
}

fn sentence(backup: &Backup, fetched: u64) -> String {
    let mut text = format!(
        "backed up the metadata of {} files as of {}: {}, of which {} were new\n{KEEP}",
        backup.user_files,
        backup.taken,
        format::size(backup.bytes()),
        format::size(fetched),
    );
    if !backup.other_master_key_ids.is_empty() {
        text.push_str(
            "\nThe master key is being replaced, so this backup needs the old key and the new one. Keep both until you \
             have made another backup after the end of the rotation, which `dfsctl key status` shows.",
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_word_drill_is_the_command() {
        use clap::Parser as _;
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            args: BackupArgs,
        }
        let target = |line: &str| Line::try_parse_from(line.split(' ')).map(|line| line.args.dir).ok();
        for (line, folder) in [
            ("b ./drill", "./drill"),
            ("b --verify drill", "drill"),
            ("b -- drill", "drill"),
            ("b help", "help"),
            ("b drills", "drills"),
        ] {
            assert_eq!(target(line), Some(Some(folder.into())), "{line}");
        }
        assert_eq!(
            [target("b drill"), target("b drill /mnt/b --sample 5"), target("b")],
            [Some(None), Some(None), None]
        );
    }

    /// A backup that was made during a rotation could not be restored with the new key alone, and nothing said so.
    #[test]
    fn a_backup_during_a_rotation_says_that_it_needs_both_keys() {
        let quiet = Backup { master_key_id: "aa".into(), ..Backup::default() };
        assert!(!sentence(&quiet, 0).contains("being replaced"));
        let rotating = Backup { other_master_key_ids: vec!["bb".into()], ..quiet };
        assert!(sentence(&rotating, 0).contains("needs the old key and the new one"));
    }
}
