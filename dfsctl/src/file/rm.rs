//! `dfsctl rm`.

use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use dfs_client::restore::PurgeScope;
use dfs_client::{Client, DfsError, ErrorCode, FileRef, Listing, Progress, v1};
use dfsctl_kit::countdown::Countdown;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use serde::Serialize;
use tokio::sync::OnceCell;

use super::address::{Address, is_folder_marker, is_s3};
use super::batch::{Failure, Joined, PrintReport as _, Report, files, run_calls};
use super::folder_links::LinkReport;
use super::interrupted::quoted;
use super::listing::{Deleted, files_under};
use super::not_found::{explained, nothing_under};
use super::refusal::naming;
use crate::progress::Bar;
use crate::{CliError, Context, format, password};

const EXAMPLES: &str = "\
Examples:
  dfsctl rm dfs://docs/old.pdf
  dfsctl rm -r --dry-run dfs://docs/2019/
  dfsctl rm --version 65536 dfs://docs/final.pdf     only one version
  dfsctl rm -r --purge --only-deleted dfs://docs/    empties the trash, and leaves the other files
  dfsctl rm -r --purge dfs://docs/                   everything for good, also deleted files that are kept";

/// Delete files. `dfsctl restore` brings them back within the bucket's trash retention, unless --purge
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RmArgs {
    /// dfs://BUCKET/KEY
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// Delete everything below a directory. Its grants and links end for good, and are named
    #[arg(long, short)]
    recursive: bool,
    /// Leave the grants and links of a directory that loses its last file. They apply to whatever is put there later
    #[arg(long)]
    keep_shared: bool,
    /// Do not fail if a file does not exist, and neither ask nor wait before a directory is purged
    #[arg(long, short)]
    force: bool,
    /// Delete all versions for good, also of files that were deleted before and are kept
    #[arg(long)]
    purge: bool,
    /// With --purge: only the trash. Other files keep their versions, also those from before a rename
    #[arg(long, requires = "purge", conflicts_with_all = ["version", "if_version"])]
    only_deleted: bool,
    /// Show what would be deleted, and change nothing
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Delete only this version
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    version: Option<u64>,
    /// With --version: delete it although it is locked, if you may lift the lock
    #[arg(long, requires = "version")]
    bypass: bool,
    /// Only if the file is at this version now
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    if_version: Option<u64>,
    #[command(flatten)]
    countdown: Countdown,
}

#[derive(Debug, Serialize)]
struct DeletedFile {
    path: String,
    /// None: there was no such file, which --force allows.
    version: Option<u64>,
    /// It was sent before any delete had succeeded.
    #[serde(skip)]
    is_early: bool,
}

struct Job {
    address: Address,
    /// Its current version, if it was listed.
    listed: Option<u64>,
    /// With --only-deleted.
    scope: PurgeScope,
}

/// Whether a folder marker is all that is at this address. Then it goes without -r, as with rmdir.
async fn is_empty_folder(client: &Client, address: &Address) -> Result<bool, CliError> {
    let listing = Listing { limit: 2, ..Listing::under(&address.bucket, address.prefix()) };
    let entries: Vec<v1::ListEntry> = client.list_all(listing).take(2).try_collect().await?;
    Ok(matches!(
        &entries[..],
        [v1::ListEntry { kind: Some(v1::list_entry::Kind::File(info)), .. }]
            if is_folder_marker(info) && info.path == address.path()
    ))
}

pub(crate) async fn run(args: RmArgs, context: &Context) -> Result<(), CliError> {
    // In `import` and in backups such an address means another server, which its user may want to empty afterwards.
    if let Some(file) = args.files.iter().find(|file| (args.recursive || args.purge) && is_s3(file)) {
        return Err(CliError::usage(format!(
            "{file}: rm deletes in this cluster, and on no other S3 server"
        ))
        .with_hint("with -r or --purge, write the address as dfs://BUCKET/KEY"));
    }
    let client = context.client().await?;
    let addresses: Vec<Address> =
        args.files.iter().map(|file| Address::parse(file)).collect::<Result<_, _>>()?;
    let (mut jobs, mut missing, mut folders) = (Vec::new(), Vec::new(), Vec::new());
    let mut purges = Vec::new();
    for address in &addresses {
        let Some(found) = collect(&client, address, &args).await.map_err(|error| naming(address, error))?
        else {
            missing.push(Failure::new(address.to_string(), nothing_under(address)));
            continue;
        };
        if args.purge && found.iter().any(|job| job.listed.is_some()) && !args.force && !args.dry_run {
            // Scripts have no terminal, and are not asked.
            if address.key.is_empty() && std::io::stdin().is_terminal() && !args.countdown.yes {
                confirm_purge(address, found.len()).await?;
            } else {
                purges.push(format!(
                    "This will purge {} of {address} with all versions.",
                    files(found.len() as u64)
                ));
            }
        }
        let is_folder =
            !args.only_deleted && (address.is_directory() || found.iter().any(|job| job.listed.is_some()));
        let folder = is_folder.then_some(folders.len());
        if is_folder {
            folders.push((address, OnceCell::<LinkReport>::new()));
        }
        jobs.extend(found.into_iter().map(|job| (job, folder)));
    }
    if !purges.is_empty() {
        args.countdown.announce(context, &purges.join("\n")).await?;
    }
    for bucket in &addresses {
        let takes_moved =
            |job: &Job| job.scope == PurgeScope::WithMoved && job.address.bucket == bucket.bucket;
        if jobs.iter().any(|(job, _)| takes_moved(job)) && has_files(&client, bucket).await? {
            // A file that was restored during the wait may have its earlier versions under an old name.
            return Err(CliError::failed(format!(
                "nothing was purged, because {bucket} has got files meanwhile"
            ))
            .with_hint("run the command again"));
        }
    }
    let ends_sharing = !args.keep_shared && args.version.is_none();
    let one = jobs.len() + missing.len() == 1;
    let progress = Progress::new();
    let bar = args.recursive.then(|| Bar::follow(context.output, &progress, Some(jobs.len() as u64)));
    let any_deleted = AtomicBool::new(false);
    let by_cluster = Mutex::new(LinkReport::default());
    let mut report = run_calls(jobs, async |(job, folder): (Job, Option<usize>)| {
        let is_early = !any_deleted.load(Ordering::Relaxed);
        let (path, version) = (job.address.to_string(), delete(&client, &job, &args, &by_cluster).await);
        progress.add_file();
        any_deleted.fetch_or(matches!(version, Ok(Some(_))), Ordering::Relaxed);
        // As soon as one file has gone: a delete that is refused leaves the links, and one that stops halfway does not.
        if let (Ok(Some(_)), Some(folder)) = (&version, folder.filter(|_| ends_sharing)) {
            let (address, links) = (folders[folder].0, &folders[folder].1);
            let end = || async {
                if args.dry_run {
                    LinkReport::preview(&client, &[address]).await
                } else {
                    LinkReport::end_deleted(&client, address).await
                }
            };
            links.get_or_init(end).await;
        }
        match version {
            Ok(version) => Ok(DeletedFile { path, version, is_early }),
            Err(error) => Err(Failure::new(path, error)),
        }
    })
    .await;
    drop(bar);
    report.failed.extend(missing);
    if one && let Some(failure) = report.failed.pop() {
        return Err(naming(failure.path.clone(), failure.into_error()));
    }
    report.files.retain(|file| file.version.is_some());
    let untouched = folders.iter().filter(|(_, ended)| !ended.initialized());
    let untouched: Vec<&Address> = untouched.map(|(address, _)| *address).collect();
    let mut links = LinkReport::find(&client, &untouched).await;
    folders.into_iter().filter_map(|(_, ended)| ended.into_inner()).for_each(|ended| links.add(ended));
    links.add(by_cluster.into_inner().unwrap_or_else(PoisonError::into_inner));
    if args.dry_run {
        return print_dry_run(report, &links, &args, context).and(links.outcome(context.output));
    }
    let undo = if args.recursive && !args.purge { undo(&client, &report, &addresses).await } else { None };
    let outcome = if one && !context.output.is_json() {
        Ok(())
    } else {
        report.finish_with(context.output, "deleted", links.ended_and_kept_json())
    };
    links.ended_lines().iter().for_each(|line| context.output.note(line));
    if let Some(undo) = undo {
        context.output.note(undo);
    }
    // Files that stay were printed, so of two errors that about the links is the one to return.
    links.outcome(context.output).and(outcome)
}

/// What is to be deleted at this address. None: a directory that should exist does not.
async fn collect(client: &Client, address: &Address, args: &RmArgs) -> Result<Option<Vec<Job>>, CliError> {
    let (mut jobs, mut any, scope) = (Vec::new(), false, PurgeScope::Trash);
    if args.recursive {
        let deleted = if args.purge { Deleted::Included } else { Deleted::Hidden };
        let mut listed = std::pin::pin!(files_under(client, address, deleted));
        if args.only_deleted {
            jobs = collect_trash(client, address).await?;
            any = !jobs.is_empty() || listed.try_next().await?.is_some();
        } else {
            while let Some((key, info)) = listed.try_next().await? {
                any = true;
                jobs.push(Job { address: address.join(&key), listed: Some(info.version), scope });
            }
        }
        if any || address.is_directory() {
            // An empty bucket exists, and has nothing to remove.
            return Ok((any || address.key.is_empty() || args.force).then_some(jobs));
        }
    }
    // -r of a file removes it, as rm does.
    if !(address.key.ends_with('/') && is_empty_folder(client, address).await?) {
        address.file()?;
    }
    Ok(Some(vec![Job { address: address.clone(), listed: None, scope }]))
}

async fn has_files(client: &Client, directory: &Address) -> Result<bool, CliError> {
    Ok(std::pin::pin!(files_under(client, directory, Deleted::Hidden)).try_next().await?.is_some())
}

/// In a bucket without files, no moved file lives on. All goes then, so that the bucket can be removed.
async fn collect_trash(client: &Client, directory: &Address) -> Result<Vec<Job>, CliError> {
    let is_empty_bucket = directory.key.is_empty() && !has_files(client, directory).await?;
    let scope = if is_empty_bucket { PurgeScope::WithMoved } else { PurgeScope::Trash };
    let (mut jobs, mut cursor, folder) = (Vec::new(), String::new(), directory.folder());
    loop {
        let (markers, next) = scope.page(client, &directory.bucket, &directory.prefix(), &cursor).await?;
        jobs.extend(markers.iter().filter_map(|marker| {
            let address = directory.join(marker.path.strip_prefix(&folder)?);
            Some(Job { address, listed: Some(marker.version), scope })
        }));
        if next.is_empty() {
            return Ok(jobs);
        }
        cursor = next;
    }
}

async fn confirm_purge(bucket: &Address, count: usize) -> Result<(), CliError> {
    let question =
        format!("Purge {} of {bucket} with all versions? This cannot be undone [y/N]", files(count as u64));
    match password::ask(&question, "--force does not ask").await?.to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::failed("nothing was deleted")),
    }
}

/// Returns the version that was made or dropped. A dry run returns the one that would go.
async fn delete(
    client: &Client,
    job: &Job,
    args: &RmArgs,
    ended: &Mutex<LinkReport>,
) -> Result<Option<u64>, CliError> {
    let mut file = FileRef::from(job.address.path());
    if let Some(version) = args.version {
        file = file.at_version(version);
    }
    let request = v1::DeleteRequest {
        if_version: args.if_version,
        purge: args.purge,
        bypass_retention: args.bypass,
        keep_shares: args.keep_shared,
        ..Default::default()
    };
    let version = match (args.dry_run, job.listed) {
        (true, Some(listed)) => Ok(listed),
        (true, None) => client.stat(file).await.and_then(|info| would_delete(&info, args)),
        (false, _) if args.only_deleted => purge_deleted(client, job, args).await,
        (false, _) => client.delete_as(file, request).await.map(|done| {
            ended
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .record(done.ended_shares.unwrap_or_default());
            done.version
        }),
    };
    match version {
        Err(error) if args.force && error.code == ErrorCode::NotFound => Ok(None),
        version => explained(client, &job.address, version, "use -r to delete all of it").await.map(Some),
    }
}

async fn purge_deleted(client: &Client, job: &Job, args: &RmArgs) -> dfs_client::Result<u64> {
    let path = job.address.path();
    let marker = match job.listed {
        Some(marker) => marker,
        None => would_delete(&client.stat(&path).await?, args)?,
    };
    Ok(job.scope.purge(client, &path, marker).await?.version)
}

fn would_delete(info: &v1::FileInfo, args: &RmArgs) -> dfs_client::Result<u64> {
    let current = if info.deleted { 0 } else { info.version };
    match (args.version, args.if_version) {
        _ if args.only_deleted && !info.deleted => {
            Err(DfsError::new(ErrorCode::VersionMismatch, "it is not deleted, so it stays"))
        }
        _ if args.only_deleted && info.moved => {
            let message =
                "it was moved, and is not in the trash: --purge alone deletes its versions from before that";
            Err(DfsError::new(ErrorCode::VersionMismatch, message))
        }
        (None, Some(expected)) if expected != current => {
            Err(DfsError::new(ErrorCode::VersionMismatch, format!("the current version is {current}")))
        }
        (None, _) if info.deleted && !args.purge => {
            Err(DfsError::new(ErrorCode::NotFound, "it is deleted already"))
        }
        _ => Ok(info.version),
    }
}

fn print_dry_run(
    mut report: Report<DeletedFile>,
    links: &LinkReport,
    args: &RmArgs,
    context: &Context,
) -> Result<(), CliError> {
    report.files.sort_by(|a, b| a.path.cmp(&b.path));
    context.output.result(&Joined { first: &report, second: links.ended_and_kept_json() }, || {
        let verb = if args.purge { "purged" } else { "deleted" };
        let summary = format!("{} would be {verb}", files(report.files.len() as u64));
        let paths = report.files.iter().map(|file| format::printable(&file.path));
        paths.chain(links.lines("would end")).chain([summary]).collect::<Vec<_>>().join("\n")
    })?;
    report.outcome(context.output, "deleted")
}

/// The command that brings back just these files. Its time is that of the earliest delete marker, by the cluster's clock.
/// Deletes that are under way together are not committed in the order of their times, so it may be any of the early ones.
async fn undo(client: &Client, report: &Report<DeletedFile>, addresses: &[Address]) -> Option<String> {
    if report.files.is_empty() {
        return None;
    }
    let early = report.files.iter().filter(|file| file.is_early);
    let markers = join_all(early.map(|file| client.stat(&file.path))).await;
    let Some(since) = markers.into_iter().flatten().map(|marker| marker.updated_unix_ms).min() else {
        // The bucket keeps nothing, or this user may not see what it keeps.
        return Some("the deleted files are not in a trash that you can see".to_owned());
    };
    let addresses: Vec<String> = addresses.iter().map(|address| quoted(&address.to_string())).collect();
    let since = format::exact_time(since);
    Some(format::printable(&format!(
        "to undo: dfsctl restore -r --deleted-since {since} {}",
        addresses.join(" ")
    )))
}
