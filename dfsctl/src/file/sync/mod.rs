//! `dfsctl sync`: makes a directory in the cluster equal to a local one, or the other way round.
//!
//! - [`plan`] decides from both listings and the [`baseline`] what each file needs. It does no I/O.
//! - [`transfer`] does that. Every change is conditional on the state that was listed.
//! - [`watch`] keeps both sides equal, with the same transfers. [`local_file`] guards local edits against them.
//! - [`attributes`]: times and modes as user metadata. [`exclude`]: the patterns of `--exclude`.

mod attributes;
mod baseline;
mod exclude;
mod journal;
mod local_file;
mod plan;
mod transfer;
mod watch;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use dfs_client::{Client, Progress};
use futures::TryStreamExt;
use serde::Serialize;

use self::baseline::{Baseline, FileStamp};
use self::exclude::Exclude;
use self::plan::{Direction, Pair, Plan, RemoteFile, Rules};
use self::transfer::{Action, SyncedFile, Transfers};
use super::address::{Address, drop_empty_names, is_folder_marker};
use super::batch::{Failure, LARGE_BYTES, PrintReport as _, Report, files, longest_call_ms, run_all};
use super::listing::{Deleted, files_under};
use super::local_tree::LocalTree;
use super::not_found::{nothing_under, of_bucket};
use crate::progress::Bar;
use crate::safe_write::{Root, is_unfinished};
use crate::{CliError, Context, Exit, blocking, format};
use tool_kit::resume::notes_folder;

const EXAMPLES: &str = "\
Examples:
  dfsctl sync photos dfs://photos/2026              what is new or has changed goes into the cluster
  dfsctl sync dfs://photos/2026 photos              the other way round
  dfsctl sync --delete --dry-run site dfs://www/    also what is gone; show it first
  dfsctl sync --exclude .git/ --exclude '*.o' src dfs://code/src
  dfsctl sync --watch --delete notes dfs://notes/   both directions, until Ctrl-C

The content of SRC goes into DST, with or without a slash. Times and modes are kept, and an unchanged file makes no new
version. A file that was edited in DST since the last sync is kept as NAME.conflict-TIME, and is not deleted. Links are
not followed; they are named, and the exit code is 1 unless you exclude them.

With --watch the order of SRC and DST does not matter. If both sides have changed a file, both get both contents. A
deleted file is copied back, unless you give --delete.";

/// Make a directory equal to another one, into the cluster or out of it
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SyncArgs {
    /// A local directory, or dfs://BUCKET/PREFIX
    #[arg(value_name = "SRC")]
    source: OsString,
    /// The other of the two. It is made if it is missing
    #[arg(value_name = "DST")]
    destination: OsString,
    /// Keep running, and copy the changes of each side to the other
    #[arg(long, short, conflicts_with_all = ["checksum", "dry_run"])]
    watch: bool,
    /// Delete the files of DST that SRC does not have; with --watch, those deleted on the other side. Refused if
    /// that is over half of them
    #[arg(long)]
    delete: bool,
    /// With --delete: also if over half of the files would go
    #[arg(long, requires = "delete")]
    force: bool,
    /// Leave these alone on both sides; may be repeated. As in .gitignore: *.tmp at any depth, build/ only a directory,
    /// /top or a/**/b from the root
    #[arg(long, value_name = "PATTERN", value_parser = Exclude::parse)]
    exclude: Vec<Exclude>,
    /// Compare the content of all files, also where size and time are the same
    #[arg(long, short)]
    checksum: bool,
    /// Show what would be done, and change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
}

#[derive(Serialize)]
struct SyncReport {
    #[serde(flatten)]
    report: Report<SyncedFile>,
    unchanged: usize,
    dry_run: bool,
}

pub(crate) async fn run(args: SyncArgs, context: &Context) -> Result<(), CliError> {
    let (direction, local, remote) = sides(&args)?;
    if args.watch {
        return watch::run(args, &local, &remote, context).await;
    }
    let exists = check_local(&local, direction)?;
    let client = context.client().await?;
    let excludes = Arc::new(args.exclude);
    let (tree, listed) =
        tokio::try_join!(scan(&local, exists, &excludes), list(&client, &remote, &excludes))?;
    if direction == Direction::Download && listed.is_none() && !remote.key.is_empty() {
        return Err(
            nothing_under(&remote).with_hint("SRC must be a directory; `dfsctl get` fetches one file")
        );
    }
    let (mut listed, mut remote_keys) = (listed.unwrap_or_default(), BTreeMap::new());
    if direction == Direction::Download {
        remote_keys = drop_empty_names(listed.iter_mut().map(|(key, _)| key).collect());
        listed.retain(|(key, _)| {
            !(remote_keys.contains_key(key) && excludes.iter().any(|exclude| exclude.covers(key)))
        });
    }
    let mut pairs: BTreeMap<String, Pair> = BTreeMap::new();
    for (key, file) in listed {
        pairs.entry(key).or_default().remote = Some(file);
    }
    for file in tree.files {
        pairs.entry(file.key).or_default().local = Some(FileStamp::of(&file.meta));
    }
    let skipped = if direction == Direction::Upload { tree.skipped } else { Vec::new() };
    let (unknown, skipped): (Vec<String>, Vec<Failure>) =
        skipped.into_iter().map(|one| (one.key, one.failure)).unzip();

    let opening = |error| CliError::io(format_args!("opening {}", local.display()), error);
    let root = (exists || !args.dry_run).then(|| Root::open(&local)).transpose().map_err(opening)?;
    let file = local.canonicalize().ok().and_then(|local| baseline::file_for(&client, &local, &remote));
    // The baseline of a directory that is gone says nothing about the new one.
    let baseline = Baseline::load(file, &local, context.output, exists, args.dry_run);
    let rules = Rules { direction, delete: args.delete, checksum: args.checksum, unknown: &unknown };
    let plan = baseline.read(|entries| Plan::of(&pairs, baseline.was_stored.then_some(entries), &rules));
    if plan.deletes_over_half() && !args.force {
        return Err(too_many_deletes(&plan));
    }
    baseline.retain(|key, _| pairs.contains_key(key) || excludes.iter().any(|exclude| exclude.covers(key)));

    let is_large = plan.updates.iter().any(|task| task.bytes > LARGE_BYTES);
    let resumes = direction == Direction::Upload && is_large && !args.dry_run;
    let progress = Progress::with_total(plan.updates.iter().map(|task| task.bytes).sum());
    let bar = Bar::follow(context.output, &progress, Some((plan.deletes.len() + plan.updates.len()) as u64));
    context.set_interrupt_message("interrupted; the files that were done stay, and the same command goes on");
    let transfers = Transfers {
        client: &client,
        direction,
        local: &local,
        root: root.map(Arc::new),
        remote: &remote,
        remote_keys,
        baseline: &baseline,
        notes: resumes.then(|| notes_folder(&context.output)).flatten(),
        progress: &progress,
        dry_run: args.dry_run,
        is_two_way: false,
    };
    // Deletes come first, because a file may stand where a directory is to be.
    let deleted = run_all(plan.deletes, |_| 0, |task| transfers.run(task)).await;
    let mut report = run_all(plan.updates, |task| task.bytes, |task| transfers.run(task)).await;
    drop(bar);
    report.files.extend(deleted.files);
    report.failed.extend(deleted.failed.into_iter().chain(skipped));
    report.seconds += deleted.seconds;
    report.longest_call_ms = Some(longest_call_ms(&client));
    finish(report, plan.unchanged, args.dry_run, context)
}

fn sides(args: &SyncArgs) -> Result<(Direction, PathBuf, Address), CliError> {
    // `/bucket/key` would be a local path too.
    let address =
        |side: &OsString| side.to_str().filter(|text| text.starts_with("dfs://")).map(Address::parse);
    match (address(&args.source), address(&args.destination)) {
        (None, Some(remote)) => Ok((Direction::Upload, PathBuf::from(&args.source), remote?)),
        (Some(remote), None) => Ok((Direction::Download, PathBuf::from(&args.destination), remote?)),
        (None, None) => {
            Err(CliError::usage("one of SRC and DST must be in the cluster: write dfs://BUCKET/PREFIX"))
        }
        (Some(_), Some(_)) => Err(CliError::usage("one of SRC and DST must be a local directory")
            .with_hint("`dfsctl cp -r` copies inside the cluster")),
    }
}

/// Whether the directory exists. A source must.
fn check_local(local: &Path, direction: Direction) -> Result<bool, CliError> {
    match std::fs::read_dir(local) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && direction == Direction::Download => {
            Ok(false)
        }
        Err(_) if local.is_file() => {
            Err(CliError::usage(format!("{} is a file, not a directory", local.display()))
                .with_hint("`dfsctl put` and `dfsctl get` copy single files"))
        }
        Err(error) => Err(CliError::io(format_args!("reading {}", local.display()), error)),
    }
}

async fn scan(local: &Path, exists: bool, excludes: &Arc<Vec<Exclude>>) -> Result<LocalTree, CliError> {
    if !exists {
        return Ok(LocalTree::default());
    }
    let (local, excludes) = (local.to_owned(), Arc::clone(excludes));
    let excluded = move |key: &str, is_directory: bool| {
        is_unfinished(key) || excludes.iter().any(|exclude| exclude.matches(key, is_directory))
    };
    blocking(move || LocalTree::walk(&local, excluded)).await
}

/// None: nothing at all is there, not even what is excluded.
async fn list(
    client: &Client,
    remote: &Address,
    excludes: &[Exclude],
) -> Result<Option<Vec<(String, RemoteFile)>>, CliError> {
    let mut found = None;
    let mut listed = std::pin::pin!(files_under(client, remote, Deleted::Hidden));
    while let Some((key, info)) = listed.try_next().await.map_err(|error| of_bucket(error, &remote.bucket))? {
        let found = found.get_or_insert_with(Vec::new);
        if !is_folder_marker(&info) && !is_excluded(excludes, &key) {
            found.push((key, RemoteFile { version: info.version, size: info.size }));
        }
    }
    Ok(found)
}

fn is_excluded(excludes: &[Exclude], key: &str) -> bool {
    is_unfinished(key) || excludes.iter().any(|exclude| exclude.covers(key))
}

fn too_many_deletes(plan: &Plan) -> CliError {
    let message = format!(
        "--delete would remove {} of the {} in DST, so nothing was changed",
        plan.deletions(),
        files(plan.destination_files as u64)
    );
    let error = CliError { exit: Exit::Conflict, code: "too_many_deletes", ..CliError::failed(message) };
    error.with_hint(
        "is SRC the right directory, and mounted? --force allows it, and with --dry-run lists them",
    )
}

fn finish(
    mut report: Report<SyncedFile>,
    unchanged: usize,
    dry_run: bool,
    context: &Context,
) -> Result<(), CliError> {
    let looked_at = report.files.len();
    report.files.retain(|file| file.action != Action::Unchanged);
    report.files.sort_by(|a, b| a.path.cmp(&b.path));
    report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    report.bytes = report.files.iter().filter(|file| file.action == Action::Copy).map(|file| file.size).sum();
    let all = SyncReport { unchanged: unchanged + looked_at - report.files.len(), report, dry_run };
    context.output.result(&all, || text(&all))?;
    all.report.outcome(context.output, "synced")
}

fn text(all: &SyncReport) -> String {
    let line = |file: &SyncedFile| {
        let path = &file.path;
        Some(format::printable(&match (file.action, &file.conflict_copy) {
            (_, Some(copy)) => format!("conflict  {path}: the edit in DST is kept as {copy}"),
            (Action::Keep, _) => format!("keep      {path}: it is gone from SRC, but was edited in DST"),
            _ if !all.dry_run => return None,
            (Action::Copy, _) => format!("copy      {path}"),
            (Action::Delete, _) => format!("delete    {path}"),
            _ => format!("touch     {path}"),
        }))
    };
    let count = |action| all.report.files.iter().filter(|file| file.action == action).count();
    let would = if all.dry_run { "would be " } else { "" };
    let mut summary =
        format!("{} {would}copied ({})", files(count(Action::Copy) as u64), format::size(all.report.bytes));
    for (action, done) in [(Action::Attributes, "given their time or mode"), (Action::Delete, "deleted")] {
        if count(action) > 0 {
            summary += &format!(", {} {would}{done}", count(action));
        }
    }
    summary += &format!(", {} unchanged", all.unchanged);
    all.report.files.iter().filter_map(line).chain([summary]).collect::<Vec<_>>().join("\n")
}
