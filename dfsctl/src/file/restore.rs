//! `dfsctl restore`. An older version becomes current by a copy inside the cluster. So no content is sent, nothing is
//! dropped, and a restore can be undone in turn.

mod copies;

use std::collections::BTreeMap;
use std::time::Instant;

use dfs_client::v1::{EarlierVersion, RestorePoint};
use dfs_client::{Client, Condition, DfsError, ErrorCode, FileRef, Listing, Progress, v1};
use dfs_types::{Clock as _, SystemClock};
use serde::Serialize;

use super::address::Address;
use super::batch::{Failure, Report, files, run_calls};
use super::not_found::explained;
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

A bucket has older versions for its trash retention (`dfsctl bucket set --keep`), or with versioning until they are
deleted. What a restore replaces stays as an older version. Times without a zone are UTC. Renames are not undone.";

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
    /// Give each file the content that it had then: an age such as 2h, a date such as 2026-12-26, or RFC 3339
    #[arg(long, value_name = "MOMENT", value_parser = Moment::parse_with_unit)]
    as_of: Option<Moment>,
    /// Only files that were deleted then or later
    #[arg(long, value_name = "MOMENT", value_parser = Moment::parse_with_unit, conflicts_with = "as_of")]
    deleted_since: Option<Moment>,
    /// With --as-of: also delete the files that did not exist then, as rm does
    #[arg(long, requires = "as_of")]
    delete: bool,
    /// Show what would be restored, and change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
}

/// A file that has changed since the restore point.
struct ChangedFile {
    head: v1::FileInfo,
    /// None: the listing does not say.
    earlier: Option<EarlierVersion>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    Restored,
    Deleted,
    /// It did not exist at that time, and stays.
    Newer,
    Unchanged,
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
    let as_of = args.as_of.map(|moment| moment.unix_ms(now_ms));
    if let Some(unix_ms) = as_of.filter(|unix_ms| *unix_ms > now_ms) {
        let message =
            format!("{} is in the future: it is {} now", format::time(unix_ms), format::time(now_ms));
        return Err(
            CliError::usage(message).with_hint("a time without a zone is UTC; add yours, as in +01:00")
        );
    }
    let deleted_since_unix_ms = args.deleted_since.map_or(0, |at| at.unix_ms(now_ms));
    let point = RestorePoint { as_of_unix_ms: as_of, deleted_since_unix_ms };
    let started = Instant::now();
    let client = context.client().await?;
    let mut changed = Vec::new();
    for file in &args.files {
        collect(&client, &Address::parse(file)?, args.recursive, point, &mut changed).await?;
    }
    changed.sort_by(|a, b| a.head.path.cmp(&b.head.path));
    changed.dedup_by(|a, b| a.head.path == b.head.path);

    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(changed.len() as u64));
    context.set_interrupt_message("interrupted; what was restored stays, and the same command goes on");
    let needs_copy = |file: &RestoredFile| file.action == Action::Restored && !args.dry_run;
    let mut report = run_calls(changed, async |file: ChangedFile| {
        let path = format!("dfs:/{}", file.head.path);
        let done = prepare(&client, file, point, &args).await.map_err(|error| Failure::new(path, error));
        if !done.as_ref().is_ok_and(needs_copy) {
            progress.add_file();
        }
        done
    })
    .await;
    let to_copy = report.files.extract_if(.., |file| needs_copy(file)).collect();
    copies::make(&client, to_copy, &progress, &mut report).await;
    report.seconds = started.elapsed().as_secs_f64();
    drop(bar);
    let newer_files = report.files.iter().filter(|file| file.action == Action::Newer).count();
    report.files.retain(|file| matches!(file.action, Action::Restored | Action::Deleted));
    report.files.sort_by(|a, b| a.path.cmp(&b.path));
    report.failed.sort_by(|a, b| a.path.cmp(&b.path));
    let all = RestoreReport { report, newer_files, as_of: as_of.map(format::time), dry_run: args.dry_run };
    context.output.result(&all, || text(&all))?;
    if as_of.is_none() && all.report.files.is_empty() && all.report.failed.is_empty() {
        context.output.note("nothing there was deleted; --as-of also brings back what was overwritten");
    }
    all.report.outcome(context.output, "restored")
}

/// Adds the files at `address` that the restore concerns.
async fn collect(
    client: &Client,
    address: &Address,
    recursive: bool,
    point: RestorePoint,
    changed: &mut Vec<ChangedFile>,
) -> Result<(), CliError> {
    if recursive && collect_under(client, address, point, changed).await? {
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
    changed.extend(point.concerns(&head).then_some(ChangedFile { head, earlier: None }));
    Ok(())
}

/// The same for a directory. False: nothing is under it.
async fn collect_under(
    client: &Client,
    directory: &Address,
    point: RestorePoint,
    changed: &mut Vec<ChangedFile>,
) -> Result<bool, CliError> {
    let mut listing = Listing::under(&directory.bucket, directory.prefix());
    listing.include_deleted = true;
    let mut any = false;
    loop {
        let page = client.list_with_earlier(listing.clone(), Some(point)).await?;
        any |= !page.entries.is_empty();
        let mut earlier: BTreeMap<_, _> =
            page.earlier.into_iter().map(|one| (one.path.clone(), one)).collect();
        for entry in page.entries {
            if let Some(v1::list_entry::Kind::File(head)) = entry.kind
                && point.concerns(&head)
            {
                changed.push(ChangedFile { earlier: earlier.remove(&head.path), head });
            }
        }
        if page.next_cursor.is_empty() {
            return Ok(any);
        }
        listing.cursor = page.next_cursor;
    }
}

/// Decides what the file needs, and deletes it if that is it. Copies are left to [`copies`].
async fn prepare(
    client: &Client,
    ChangedFile { head, earlier }: ChangedFile,
    point: RestorePoint,
    args: &RestoreArgs,
) -> Result<RestoredFile, CliError> {
    let earlier = match earlier {
        Some(earlier) => earlier,
        None => search_history(client, &head, point).await?,
    };
    let action = match earlier.version {
        0 if head.deleted => Action::Unchanged,
        0 if args.delete => Action::Deleted,
        0 => Action::Newer,
        // As after an earlier run. Another copy would take quota.
        _ if earlier.same_as_current => Action::Unchanged,
        _ => Action::Restored,
    };
    let if_version = if head.deleted { 0 } else { head.version };
    let mut version = None;
    if action == Action::Deleted && !args.dry_run {
        let condition = Condition { if_version: Some(if_version), ..Condition::default() };
        version = Some(client.delete(&head.path, condition, false).await?.version);
    }
    let (from_version, written_at) =
        (action == Action::Restored).then(|| (earlier.version, format::time(earlier.unix_ms))).unzip();
    Ok(RestoredFile {
        path: format!("dfs:/{}", head.path),
        action,
        version,
        from_version,
        written_at,
        if_version,
    })
}

async fn search_history(
    client: &Client,
    head: &v1::FileInfo,
    point: RestorePoint,
) -> Result<EarlierVersion, CliError> {
    let mut cursor = String::new();
    let selected = loop {
        let page = client.versions(&head.path, &cursor).await?;
        let selected = page.versions.into_iter().find(|version| point.selects(version));
        cursor = page.next_cursor;
        if selected.is_some() || cursor.is_empty() {
            break selected;
        }
    };
    let mut earlier = point.earlier(head, selected.as_ref()).ok_or_else(|| {
        let message = format!("its version of {} is no longer kept", format::time(point.as_of_unix_ms()));
        let error = CliError::from(DfsError::new(ErrorCode::NotFound, message));
        error.with_hint("`dfsctl stat --versions` shows the versions that are")
    })?;
    if selected.is_some_and(|then| head.may_be_same_as(&then)) {
        let stat = |version| client.stat(FileRef::from(&head.path).at_version(version));
        let (now, then) = tokio::try_join!(stat(head.version), stat(earlier.version))?;
        earlier.same_as_current = now.is_same_as(&then);
    }
    Ok(earlier)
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
