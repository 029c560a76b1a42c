//! `dfsctl restore`. An older version becomes current by a copy inside the cluster. So no content is sent, nothing is
//! dropped, and a restore can be undone in turn.
//!
//! A copy needs no command of its own, and passes the same checks of rights and quotas as any write. The price is a command
//! for each file, so a folder does not change at one instant.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use dfs_client::restore::{Action, Candidate, FeedScope, Gap, copy_all, shows_a_file_at};
use dfs_client::v1::{BatchedCopy, RestorePoint};
use dfs_client::{Client, Condition, DfsError, ErrorCode, Listing, Progress, v1};
use dfs_types::{Clock as _, SystemClock};
use serde::Serialize;

use super::address::Address;
use super::batch::{Failure, PrintReport as _, Report, files, run_calls};
use super::folder_links::LinkReport;
use super::new_readers::{self, Consent};
use super::not_found::explained;
use crate::ipfs::stopped::StoppedCids;
use crate::moment::Moment;
use crate::progress::Bar;
use crate::{CliError, Context, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl restore dfs://docs/report.pdf                       a deleted file
  dfsctl restore -r dfs://docs/2026/                         all deleted files below a directory
  dfsctl restore -r --deleted-since 1h dfs://docs/           those that were deleted in the last hour
  dfsctl restore -r --as-of 2026-12-26T14:30Z --dry-run dfs://docs/
  dfsctl restore -r --as-of 2h dfs://docs/                   also overwritten files, as they were two hours ago

A bucket has older versions for its trash retention (`dfsctl bucket set --trash-retention`), or with versioning until
they are deleted. What a restore replaces stays as an older version. A date or time needs a zone, such as UTC or +01:00. Renames are not undone.
A file whose version of that time is gone, or may be, is named and left alone, and the exit code is not 0.
Without versioning, so is a file that had another name then and would be deleted or replaced.
Users and links that gain access to old content are named. Then restore asks on a terminal, and otherwise needs --allow-shared.";

/// Bring back deleted or overwritten files
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RestoreArgs {
    /// dfs://BUCKET/KEY
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// Everything below a directory
    #[arg(long, short)]
    recursive: bool,
    /// Give each file the content that it had then: an age such as 2h, or a time with its zone such as 2026-12-26T14:30Z
    #[arg(long, value_name = "MOMENT", value_parser = Moment::parse_with_unit)]
    as_of: Option<Moment>,
    /// Only files that were deleted then or later
    #[arg(long, value_name = "MOMENT", value_parser = Moment::parse_with_unit, conflicts_with = "as_of")]
    deleted_since: Option<Moment>,
    /// With --as-of: also delete the files that did not exist then, as rm does
    #[arg(long, requires = "as_of")]
    delete: bool,
    /// Where the version of that time is gone or in doubt, take the newest one from before, with a warning. Also accept a time
    /// that the change feed does not reach
    #[arg(long)]
    allow_gaps: bool,
    /// Restore even if others gain access
    #[arg(long)]
    allow_shared: bool,
    /// Show what would be restored, and change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
}

/// What the arguments name.
#[derive(Default)]
struct Selection {
    changed: Vec<Candidate>,
    /// Paths that had a file at the restore point, and have not even a history now.
    vanished: BTreeSet<String>,
    scopes: Vec<FeedScope>,
    /// Some paths may be missing in `vanished`.
    is_partial: bool,
}

#[derive(Debug, Serialize)]
struct RestoredFile {
    path: String,
    action: Action,
    /// The version that was made. None in a dry run.
    version: Option<u64>,
    from_version: Option<u64>,
    written_at: Option<String>,
    /// The current version when it was listed, or 0. A file that is written meanwhile is left alone.
    #[serde(skip)]
    if_version: u64,
    /// It is deleted although it had another name then, which only versioning allows.
    #[serde(skip)]
    loses_its_new_name: bool,
}

#[derive(Serialize)]
struct RestoreReport {
    #[serde(flatten)]
    report: Report<RestoredFile>,
    newer_files: usize,
    as_of: Option<String>,
    dry_run: bool,
}

pub(crate) async fn run(args: RestoreArgs, context: &Context) -> Result<(), CliError> {
    let now_ms = SystemClock::new().unix_millis();
    let as_of = args.as_of.map(Moment::past_unix_ms).transpose()?;
    let deleted_since_unix_ms = args.deleted_since.map_or(0, |at| at.unix_ms(now_ms));
    let point = RestorePoint { as_of_unix_ms: as_of, deleted_since_unix_ms };
    let started = Instant::now();
    let client = context.client().await?;
    let mut selection = Selection::default();
    let (mut named, mut covers_whole_buckets) = (Vec::new(), true);
    for file in &args.files {
        let address = Address::parse(file)?;
        collect(&client, &address, args.recursive, point, &mut selection).await?;
        named.push(address.path());
        covers_whole_buckets &= address.key.is_empty();
    }
    let Selection { mut changed, vanished, scopes, is_partial } = selection;
    changed.sort_by(|a, b| a.head.path.cmp(&b.head.path));
    changed.dedup_by(|a, b| a.head.path == b.head.path);
    let moved = changed.iter().filter(|file| file.was_moved_here()).count();
    let searched = run_calls(changed, async |mut file: Candidate| match file.search(&client, point).await {
        Ok(()) => Ok(file),
        Err(error) => Err(Failure::new(format!("dfs:/{}", file.head.path), error.into())),
    });
    let Report { files: mut changed, mut failed, .. } = searched.await;
    failed.extend(
        vanished.iter().map(|path| Failure::new(format!("dfs:/{path}"), gap_error(Gap::FileGone, point))),
    );
    for scope in &scopes {
        scope.add_last_changes(&client, point, &mut changed).await?;
    }

    let progress = Progress::new();
    let total = Some(changed.len() as u64);
    let bar = Bar::follow(context.output, &progress, total);
    context.set_interrupt_message("interrupted; what was restored stays, and the same command goes on");
    let needs_copy = |file: &RestoredFile| file.action == Action::Restored && !args.dry_run;
    let needs_delete = |file: &RestoredFile| file.action == Action::Deleted && !args.dry_run;
    let mut report = run_calls(changed, async |file: Candidate| {
        let path = format!("dfs:/{}", file.head.path);
        let done =
            prepare(&client, file, point, &args, context).await.map_err(|error| Failure::new(path, error));
        if !done.as_ref().is_ok_and(|file| needs_copy(file) || needs_delete(file)) {
            progress.add_file();
        }
        done
    })
    .await;
    report.failed.append(&mut failed);
    // The bar would write over the question.
    drop(bar);
    let restored = report.files.iter().filter(|file| file.action == Action::Restored);
    let arrivals = restored.map(copy_of).map(new_readers::of_copy).collect();
    let is_allowed = args.allow_shared || args.dry_run;
    let consent = new_readers::confirm(&client, arrivals, "restore", is_allowed, context.output).await?;
    let changing =
        report.files.iter().filter(|file| matches!(file.action, Action::Restored | Action::Deleted));
    let sources = changing.map(copy_of).map(|copy| (copy.to, copy.from_version));
    let stopped = StoppedCids::find(&client, &named, &sources.collect()).await;
    let bar = Bar::follow(context.output, &progress, total);
    let to_copy: Vec<RestoredFile> = report.files.extract_if(.., |file| needs_copy(file)).collect();
    let allow_shared = consent == Consent::Given;
    let copies = to_copy.iter().map(|file| BatchedCopy { allow_shared, ..copy_of(file) });
    let versions = copy_all(&client, copies.collect(), &progress).await;
    for (file, version) in to_copy.into_iter().zip(versions) {
        match version {
            Ok(version) => report.files.push(RestoredFile { version: Some(version), ..file }),
            Err(error) => report.failed.push(Failure::new(file.path, error.into())),
        }
    }
    let to_delete = report.files.extract_if(.., |file| needs_delete(file)).collect();
    let (mut deleted, links) = delete_newer(&client, to_delete, &progress).await;
    report.files.append(&mut deleted.files);
    report.failed.append(&mut deleted.failed);
    report.seconds = started.elapsed().as_secs_f64();
    drop(bar);
    let newer_files = report.files.iter().filter(|file| file.action == Action::Newer).count();
    report.files.retain(|file| matches!(file.action, Action::Restored | Action::Deleted));
    report.files.sort_by(|a, b| a.path.cmp(&b.path));
    report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    let all = RestoreReport { report, newer_files, as_of: as_of.map(format::time), dry_run: args.dry_run };
    context.output.result(&all, || text(&all))?;
    let paths = all.report.files.iter().filter_map(|file| file.path.strip_prefix("dfs:/"));
    stopped.print(&paths.collect(), context.output);
    links.ended_lines().iter().for_each(|line| context.output.note(line));
    links.outcome(context.output)?;
    if as_of.is_none() && all.report.files.is_empty() && all.report.failed.is_empty() {
        context.output.note(
            "no deleted file was found there. --as-of also brings back what was overwritten. A policy does not open the \
             trash: ask the bucket's owner if you have your rights from one",
        );
    }
    if moved > 0 {
        context
            .output
            .warning(format!("{} had another name then: renames are not undone", files(moved as u64)));
    }
    let renamed = all.report.files.iter().filter(|file| file.loses_its_new_name).count();
    if renamed > 0 && !covers_whole_buckets {
        context.output.warning(format!(
            "{} of those to delete had another name then. If that name is outside this restore, restore it too, or the whole \
             bucket",
            files(renamed as u64)
        ));
    }
    if is_partial {
        let message = "the change feed does not reach back to that time, so files that were renamed, purged or not kept since may \
                       be missing without being named";
        if !args.allow_gaps && all.report.failed.is_empty() {
            return Err(
                CliError::failed(message).with_hint("check the result, or accept this with --allow-gaps")
            );
        }
        context.output.warning(message);
    }
    all.report.outcome(context.output, "restored")
}

/// Adds the files at `address` that the restore concerns.
async fn collect(
    client: &Client,
    address: &Address,
    recursive: bool,
    point: RestorePoint,
    selection: &mut Selection,
) -> Result<(), CliError> {
    if recursive && collect_under(client, address, point, selection).await? {
        return Ok(());
    }
    if recursive && address.is_directory() {
        let error =
            DfsError::new(ErrorCode::NotFound, format!("nothing is under {address}, not even in the trash"));
        let hint = format!("`dfsctl bucket show {}` says how long deleted files are kept", address.bucket);
        return Err(CliError::from(error).with_hint(hint));
    }
    let head = client.stat(&address.file()?).await;
    let head = explained(client, address, head, "use -r to restore all of it").await?;
    let scope = FeedScope::new(&address.bucket, &address.key);
    let mut next = scope.next_changes(client, point).await?;
    let next_change = next.by_path.remove(&head.path);
    if point.concerns(&head) || next_change.is_some() {
        selection.changed.push(Candidate { head, next_change, ..Default::default() });
    }
    selection.is_partial |= next.is_partial;
    selection.scopes.push(scope);
    Ok(())
}

/// The same for a directory. False: nothing is under it.
async fn collect_under(
    client: &Client,
    directory: &Address,
    point: RestorePoint,
    selection: &mut Selection,
) -> Result<bool, CliError> {
    let mut listing = Listing::under(&directory.bucket, directory.prefix());
    listing.include_deleted = true;
    let scope = FeedScope::new(&directory.bucket, &directory.prefix());
    let mut next = scope.next_changes(client, point).await?;
    let mut any = false;
    loop {
        let page = client.list_with_earlier(listing.clone(), Some(point)).await?;
        any |= !page.entries.is_empty();
        let mut earlier: BTreeMap<_, _> =
            page.earlier.into_iter().map(|one| (one.path.clone(), one)).collect();
        for entry in page.entries {
            let Some(v1::list_entry::Kind::File(head)) = entry.kind else { continue };
            let (earlier, next_change) = (earlier.remove(&head.path), next.by_path.remove(&head.path));
            if point.concerns(&head) || next_change.is_some() {
                selection.changed.push(Candidate { head, earlier, next_change, last_change: None });
            }
        }
        if page.next_cursor.is_empty() {
            break;
        }
        listing.cursor = page.next_cursor;
    }
    next.by_path.retain(|_, change| shows_a_file_at(change, point.as_of_unix_ms()));
    any |= !next.by_path.is_empty();
    selection.vanished.extend(next.by_path.into_keys());
    selection.is_partial |= next.is_partial;
    selection.scopes.push(scope);
    Ok(any)
}

/// Deletes come after the copies, because a folder that is empty for a moment loses its links and grants.
async fn delete_newer(
    client: &Client,
    files: Vec<RestoredFile>,
    progress: &Progress,
) -> (Report<RestoredFile>, LinkReport) {
    let links = Mutex::new(LinkReport::default());
    let report = run_calls(files, async |file: RestoredFile| {
        let condition = Condition { if_version: Some(file.if_version), ..Condition::default() };
        let deleted = client.delete(file.path.trim_start_matches("dfs:/"), condition, false).await;
        progress.add_file();
        let deleted = deleted.map_err(|error| Failure::new(file.path.clone(), error.into()))?;
        links.lock().unwrap_or_else(PoisonError::into_inner).record(deleted.ended_shares.unwrap_or_default());
        Ok(RestoredFile { version: Some(deleted.version), ..file })
    })
    .await;
    (report, links.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// Decides what the file needs.
async fn prepare(
    client: &Client,
    file: Candidate,
    point: RestorePoint,
    args: &RestoreArgs,
    context: &Context,
) -> Result<RestoredFile, CliError> {
    let resolved = file.resolve(client, point).await?;
    let head = file.head;
    let earlier = match (resolved, file.earlier) {
        (Ok(earlier), _) => earlier,
        (Err(gap), Some(older)) if args.allow_gaps && gap != Gap::FileGone && older.version != 0 => {
            let (why, written) = (gap.message(point), format::time(older.unix_ms));
            context.output.warning(format!("dfs:/{}: {why}; taking the version of {written}", head.path));
            older
        }
        (Err(gap), _) => return Err(gap_error(gap, point)),
    };
    let action = Action::checked(point, &head, &earlier, args.delete).map_err(|error| {
        CliError::from(error)
            .with_hint("renames are not undone: `dfsctl mv` the file back, and restore again")
    })?;
    let if_version = if head.deleted { 0 } else { head.version };
    let (from_version, written_at) =
        (action == Action::Restored).then(|| (earlier.version, format::time(earlier.unix_ms))).unzip();
    Ok(RestoredFile {
        path: format!("dfs:/{}", head.path),
        action,
        version: None,
        from_version,
        written_at,
        if_version,
        loses_its_new_name: action == Action::Deleted && (earlier.renamed_since || point.had_file_of(&head)),
    })
}

fn copy_of(file: &RestoredFile) -> BatchedCopy {
    let path = file.path.strip_prefix("dfs:/").unwrap_or(&file.path).to_owned();
    BatchedCopy {
        from: path.clone(),
        from_version: file.from_version,
        to: path,
        if_version: Some(file.if_version),
        allow_shared: false,
    }
}

fn gap_error(gap: Gap, point: RestorePoint) -> CliError {
    let hint = match gap {
        Gap::FileGone => "renames are not undone: `dfsctl mv` moves a renamed file back",
        Gap::VersionGone | Gap::Unproven => "`dfsctl stat --versions` shows the versions that are kept",
    };
    CliError::from(DfsError::new(ErrorCode::NotFound, gap.message(point))).with_hint(hint)
}

fn text(all: &RestoreReport) -> String {
    let line = |file: &RestoredFile| match (&file.written_at, format::printable(&file.path)) {
        (Some(written_at), path) => format!("restore  {path}  (as written at {written_at})"),
        (None, path) => format!("delete   {path}"),
    };
    let mut lines: Vec<String> = all.report.files.iter().filter(|_| all.dry_run).map(line).collect();
    let count = |action| all.report.files.iter().filter(|file| file.action == action).count() as u64;
    let would = if all.dry_run { "would be " } else { "" };
    let mut summary = format!("{} {would}restored", files(count(Action::Restored)));
    if let Some(as_of) = &all.as_of {
        summary += &format!(" as of {as_of}");
    }
    if count(Action::Deleted) > 0 {
        summary += &format!(", {} {would}deleted", count(Action::Deleted));
    }
    if all.newer_files > 0 {
        summary += &format!(
            "; {} that did not exist then: kept (--delete deletes them)",
            files(all.newer_files as u64)
        );
    }
    lines.push(summary);
    lines.join("\n")
}
