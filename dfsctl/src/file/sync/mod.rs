//! `dfsctl sync`: its flags and its summary. The engine is [`dfs_sync`].

mod watch;

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use dfs_client::v1::EndedShares;
use dfs_sync::watch::WatchOptions;
use dfs_sync::{Action, Direction, Exclude, Excludes, SyncOptions, SyncReport, SyncedFile, check_local};
use serde::Serialize;
use serde_json::{Value, json};

use super::address::{Address, url_path};
use super::batch::{PrintReport as _, files};
use super::folder_links::LinkReport;
use super::transfer_flags::{CutFlag, RateFlag};
use super::vacant_shares;
use crate::folder_grant::grants_json;
use crate::link::links_json;
use crate::{CliError, Context, Output, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl sync photos dfs://photos/2026              what is new or has changed goes into the cluster
  dfsctl sync dfs://photos/2026 photos              the other way round
  dfsctl sync --delete --dry-run site dfs://www/    also what is gone; show it first
  dfsctl sync --exclude .git/ --exclude '*.o' src dfs://code/src
  dfsctl sync --exclude-from src/.gitignore --exclude '!.env' src dfs://code/src
  dfsctl sync --cut-by-content --limit-rate 5M dumps dfs://backup/dumps
  dfsctl sync --watch --delete notes dfs://notes/   both directions, until Ctrl-C

The content of SRC goes into DST, with or without a slash. Times, modes and empty directories are kept, and an unchanged
file makes no new version. A file that was edited in DST since the last sync is kept as NAME.conflict-TIME, and is not
deleted. A first sync keeps a local file that differs, and a newer one in the cluster, in the same way. Links are not
followed; they are named, and the exit code is 1 unless you exclude them.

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
    #[command(flatten)]
    two_way: watch::WatchFlags,
    /// Delete the files of DST that SRC does not have; with --watch, those deleted on the other side. Refused if
    /// that is over half of them
    #[arg(long)]
    delete: bool,
    /// With --delete: also if over half of the files would go, or at the first download into a directory
    #[arg(long, requires = "delete")]
    force: bool,
    /// Replace and delete without a conflict copy where the sync cannot tell whether that loses data: files that were never
    /// synced, and local files that another user may have open
    #[arg(long)]
    overwrite: bool,
    /// Leave these alone on both sides; may be repeated. As in .gitignore: *.tmp at any depth, build/ only a directory,
    /// /top or a/**/b from the root, !keep.tmp an exception to the patterns before it
    #[arg(long, value_name = "PATTERN", value_parser = Exclude::parse)]
    exclude: Vec<Exclude>,
    /// Read patterns from a file in the form of a .gitignore; may be repeated. They come before those of --exclude
    #[arg(long, value_name = "FILE")]
    exclude_from: Vec<PathBuf>,
    /// Go on although a file system that was mounted inside the local directory is missing. Its files count as deleted
    #[arg(long)]
    forget_mounts: bool,
    /// Compare the content of all files, also where size and time are the same
    #[arg(long, short)]
    checksum: bool,
    /// Show what would be done, and change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    #[command(flatten)]
    cuts: CutFlag,
    #[command(flatten)]
    rate: RateFlag,
}

#[derive(Serialize)]
struct WithShares<'a> {
    #[serde(flatten)]
    report: &'a SyncReport,
    ended_links: Value,
    ended_grants: Value,
}

pub(crate) async fn run(args: SyncArgs, context: &Context) -> Result<(), CliError> {
    let (direction, local, remote) = sides(&args)?;
    let SyncArgs { delete, force, overwrite, forget_mounts, checksum, dry_run, .. } = args;
    let mut patterns = Vec::new();
    for file in &args.exclude_from {
        patterns.extend(Exclude::read(file)?);
    }
    patterns.extend(args.exclude);
    let excludes = Excludes::new(patterns);
    // A watched folder is made if it is missing.
    check_local(&local, if args.two_way.watch { Direction::Download } else { direction })?;
    let client = args.rate.apply(context.client().await?);
    let cuts = match args.two_way.watch || direction == Direction::Upload {
        true => args.cuts.for_bucket(&client, &remote.bucket, context.output).await,
        false => args.cuts,
    };
    let cut_by_content = cuts.cut_by_content;
    if args.two_way.watch {
        let options = WatchOptions { excludes, delete, force, overwrite, forget_mounts, cut_by_content };
        return watch::run(client, &local, &remote, options, context).await;
    }
    if cut_by_content && direction == Direction::Download {
        context.output.warning("--cut-by-content is for uploads: a download fetches each changed file whole");
    }
    context.set_interrupt_message("interrupted; the files that were done stay, and the same command goes on");
    let target = (matches!(direction, Direction::Upload) && !dry_run).then(|| remote.clone());
    let options = SyncOptions {
        direction,
        local,
        remote,
        excludes,
        delete,
        force,
        overwrite,
        forget_mounts,
        checksum,
        dry_run,
        cut_by_content,
    };
    let (output, shares) = (context.output, Mutex::new(LinkReport::default()));
    let on_ended = |ended: EndedShares| {
        shares.lock().unwrap_or_else(PoisonError::into_inner).record(ended.clone());
        name_ended(ended, output);
    };
    let all = dfs_sync::sync(client.clone(), options, Arc::new(output), &on_ended).await?;
    let shares = shares.into_inner().unwrap_or_else(PoisonError::into_inner);
    let (ended_links, ended_grants) =
        (json!(links_json(&shares.ended)), json!(grants_json(&shares.ended_grants)));
    let sent = target.as_ref().map(|_| cuts.sent_note(all.sent_bytes)).unwrap_or_default();
    context.output.result(&WithShares { report: &all, ended_links, ended_grants }, || text(&all, &sent))?;
    if let Some(target) = target
        && all.report.files.iter().chain(&all.directories).any(|file| file.action == Action::Delete)
    {
        vacant_shares::warn(&client, &target, context.output).await;
    }
    all.report.outcome(context.output, "synced")
}

/// At once, because the run may be interrupted.
fn name_ended(ended: EndedShares, output: Output) {
    let mut shares = LinkReport::default();
    shares.record(ended);
    shares.ended_lines().iter().for_each(|line| output.note(line));
    shares.warn(output);
}

fn sides(args: &SyncArgs) -> Result<(Direction, PathBuf, Address), CliError> {
    // `/bucket/key` would be a local path too.
    let address = |side: &OsString| side.to_str().filter(|text| url_path(text).is_some()).map(Address::parse);
    match (address(&args.source), address(&args.destination)) {
        (None, Some(remote)) => Ok((Direction::Upload, PathBuf::from(&args.source), remote?)),
        (Some(remote), None) => Ok((Direction::Download, PathBuf::from(&args.destination), remote?)),
        (None, None) => {
            Err(CliError::usage("one of SRC and DST must be in the cluster: write dfs://BUCKET/PREFIX"))
        }
        (Some(_), Some(_)) => Err(CliError::usage("one of SRC and DST must be a local directory").with_hint(
            "`dfsctl cp -r` copies inside the cluster, and `dfsctl import` from another S3 server",
        )),
    }
}

fn text(all: &SyncReport, sent: &str) -> String {
    let line = |file: &SyncedFile| {
        let path = &file.path;
        Some(format::printable(&match (file.action, &file.conflict_copy) {
            (_, Some(copy)) if all.unmatched.contains(path) => {
                format!("conflict  {path}: the cluster went back in time, so what DST had is kept as {copy}")
            }
            (Action::Keep, _) if all.unmatched.contains(path) => {
                format!(
                    "keep      {path}: it is gone from SRC, but the cluster went back in time, and it may be the last copy"
                )
            }
            (Action::Keep, _) if all.unfetched.contains(path) => {
                format!("keep      {path}: no download has brought it into SRC, so it was not deleted there")
            }
            (_, Some(copy)) => format!("conflict  {path}: the edit in DST is kept as {copy}"),
            (Action::Keep, _) => format!("keep      {path}: it is gone from SRC, but was edited in DST"),
            (Action::Rename, _) => format!("rename    {path}: the name had another spelling in DST"),
            _ if !all.dry_run => return None,
            (Action::Copy, _) => format!("copy      {path}"),
            (Action::Delete, _) => format!("delete    {path}"),
            _ => format!("touch     {path}"),
        }))
    };
    let count = |action| all.report.files.iter().filter(|file| file.action == action).count();
    let would = if all.dry_run { "would be " } else { "" };
    let mut summary = format!(
        "{} {would}copied ({}{sent})",
        files(count(Action::Copy) as u64),
        format::size(all.report.bytes)
    );
    for (action, done) in [(Action::Attributes, "given their time or mode"), (Action::Delete, "deleted")] {
        if count(action) > 0 {
            summary += &format!(", {} {would}{done}", count(action));
        }
    }
    summary += &format!(", {} unchanged", all.unchanged);
    if !all.directories.is_empty() {
        let count = all.directories.len();
        summary +=
            &format!("; {count} {} {would}updated", if count == 1 { "directory" } else { "directories" });
    }
    all.report
        .files
        .iter()
        .chain(&all.directories)
        .filter_map(line)
        .chain([summary])
        .collect::<Vec<_>>()
        .join("\n")
}
