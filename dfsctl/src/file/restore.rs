//! `dfsctl restore`. An older version becomes current by a copy inside the cluster. So no content is sent, nothing is
//! dropped, and a restore can be undone in turn.

use dfs_client::{Client, Condition, DfsError, ErrorCode, FileRef, Progress, v1};
use dfs_types::{Clock as _, SystemClock};
use futures::TryStreamExt;
use serde::Serialize;

use super::address::Address;
use super::batch::{Failure, Report, files, run_calls};
use super::listing::{Deleted, files_under};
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

/// Which state is wanted. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
enum RestorePoint {
    BeforeDeletion { since_ms: u64 },
    AsOf { unix_ms: u64 },
}

impl RestorePoint {
    /// Whether a file with this current version may need a change.
    fn concerns(self, head: &v1::FileInfo) -> bool {
        match self {
            Self::BeforeDeletion { since_ms } => head.deleted && head.updated_unix_ms >= since_ms,
            Self::AsOf { unix_ms } => head.updated_unix_ms > unix_ms,
        }
    }

    /// Whether the search through a file's history, newest first, ends at this version.
    fn selects(self, version: &v1::FileInfo) -> bool {
        match self {
            Self::BeforeDeletion { .. } => !version.deleted,
            Self::AsOf { unix_ms } => version.updated_unix_ms <= unix_ms,
        }
    }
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
    let point = match as_of {
        Some(unix_ms) if unix_ms > now_ms => {
            let message =
                format!("{} is in the future: it is {} now", format::time(unix_ms), format::time(now_ms));
            return Err(
                CliError::usage(message).with_hint("a time without a zone is UTC; add yours, as in +01:00")
            );
        }
        Some(unix_ms) => RestorePoint::AsOf { unix_ms },
        None => {
            RestorePoint::BeforeDeletion { since_ms: args.deleted_since.map_or(0, |at| at.unix_ms(now_ms)) }
        }
    };
    let client = context.client().await?;
    let mut heads = Vec::new();
    for file in &args.files {
        collect(&client, &Address::parse(file)?, args.recursive, point, &mut heads).await?;
    }
    heads.sort_by(|a, b| a.path.cmp(&b.path));
    heads.dedup_by(|a, b| a.path == b.path);

    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(heads.len() as u64));
    context.set_interrupt_message("interrupted; what was restored stays, and the same command goes on");
    let mut report = run_calls(heads, async |head: v1::FileInfo| {
        let path = format!("dfs:/{}", head.path);
        let done = restore(&client, &head, point, &args).await.map_err(|error| Failure::new(path, error));
        progress.add_file();
        done
    })
    .await;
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

/// Adds the current versions of the files at `address` that the restore concerns.
async fn collect(
    client: &Client,
    address: &Address,
    recursive: bool,
    point: RestorePoint,
    heads: &mut Vec<v1::FileInfo>,
) -> Result<(), CliError> {
    let mut any = false;
    if recursive {
        let mut listed = std::pin::pin!(files_under(client, address, Deleted::Included));
        while let Some((_, head)) = listed.try_next().await? {
            any = true;
            heads.extend(Some(head).filter(|head| point.concerns(head)));
        }
    }
    if any {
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
    heads.extend(Some(head).filter(|head| point.concerns(head)));
    Ok(())
}

async fn restore(
    client: &Client,
    head: &v1::FileInfo,
    point: RestorePoint,
    args: &RestoreArgs,
) -> Result<RestoredFile, CliError> {
    let path = format!("dfs:/{}", head.path);
    let mut done =
        RestoredFile { path, action: Action::Unchanged, version: None, from_version: None, written_at: None };
    // A file that somebody writes meanwhile is left alone.
    let current = Some(if head.deleted { 0 } else { head.version });
    let Some(wanted) = wanted_version(client, head, point).await? else {
        if !head.deleted {
            done.action = if args.delete { Action::Deleted } else { Action::Newer };
        }
        if done.action == Action::Deleted && !args.dry_run {
            let condition = Condition { if_version: current, ..Condition::default() };
            done.version = Some(client.delete(&head.path, condition, false).await?.version);
        }
        return Ok(done);
    };
    if !head.deleted && is_same(client, head, &wanted).await? {
        return Ok(done);
    }
    if !args.dry_run {
        let source = FileRef::from(&head.path).at_version(wanted.version);
        let condition = Condition { if_to_version: current, ..Condition::default() };
        done.version = Some(client.copy(source, &head.path, condition).await?.version);
    }
    let (from_version, written_at) = (Some(wanted.version), Some(format::time(wanted.updated_unix_ms)));
    Ok(RestoredFile { action: Action::Restored, from_version, written_at, ..done })
}

/// None: the file did not exist at that point.
async fn wanted_version(
    client: &Client,
    head: &v1::FileInfo,
    point: RestorePoint,
) -> Result<Option<v1::FileInfo>, CliError> {
    let mut cursor = String::new();
    loop {
        let page = client.versions(&head.path, &cursor).await?;
        if let Some(version) = page.versions.into_iter().find(|version| point.selects(version)) {
            return Ok(Some(version).filter(|version| !version.deleted));
        }
        cursor = page.next_cursor;
        if cursor.is_empty() {
            break;
        }
    }
    match point {
        RestorePoint::AsOf { unix_ms } if head.created_unix_ms <= unix_ms => {
            let message = format!("its version of {} is no longer kept", format::time(unix_ms));
            let error = CliError::from(DfsError::new(ErrorCode::NotFound, message));
            Err(error.with_hint("`dfsctl stat --versions` shows the versions that are"))
        }
        _ => Ok(None),
    }
}

/// Whether the current version already is what `wanted` was, as after an earlier run. Another copy would take quota.
async fn is_same(client: &Client, head: &v1::FileInfo, wanted: &v1::FileInfo) -> Result<bool, CliError> {
    if head.size != wanted.size {
        return Ok(false);
    }
    let stat = |version| client.stat(FileRef::from(&head.path).at_version(version));
    let (now, then) = tokio::try_join!(stat(head.version), stat(wanted.version))?;
    // Objects that were uploaded in parts have no content hash.
    let is_known = !now.content_hash.is_empty() || now.etag.is_some();
    let facts =
        |info: v1::FileInfo| (info.content_hash, info.etag, info.content_type, info.user_metadata, info.tags);
    Ok(is_known && facts(now) == facts(then))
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
