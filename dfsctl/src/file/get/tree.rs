//! Gets directories: everything under an address.

use std::path::Path;

use dfs_client::attributes::directory_mode;
use dfs_client::{Client, ErrorCode, FileRef, Progress, ReadRange, v1};
use futures::TryStreamExt;
use serde_json::json;

use super::folders::{Folders, Marker};
use super::{GetArgs, fetch, get_file, plain_name};
use crate::file::address::{Address, drop_empty_names, is_folder_marker, joined, local_parts};
use crate::file::batch::{Failure, PrintReport as _, check_names, longest_call_ms, run_all, share_memory};
use crate::file::interrupted;
use crate::file::listing::{Deleted, files_under};
use crate::file::not_found::{explained, nothing_under};
use crate::progress::Bar;
use crate::{CliError, Context, blocking};

/// A file to fetch, and where under the root it goes.
struct Job {
    file: FileRef,
    /// The user has not asked for this version, so a newer one will do.
    is_listed: bool,
    address: String,
    key: String,
    size: u64,
}

pub(super) async fn get_trees(
    args: &GetArgs,
    client: &Client,
    sources: &[Address],
    target: &Path,
    into: bool,
    context: &Context,
) -> Result<(), CliError> {
    let (mut jobs, mut folders, mut missing) = (Vec::new(), Vec::new(), Vec::new());
    for source in sources {
        let before = jobs.len() + folders.len();
        collect(client, source, into || sources.len() > 1, &mut jobs, &mut folders).await?;
        if jobs.len() + folders.len() == before {
            // Nothing is under it, so it may be a file.
            if source.is_directory() {
                client.bucket(&source.bucket).await?;
                missing.push(source);
                continue;
            }
            let info = explained(client, source, client.stat(args.file(source)?).await, "").await?;
            if !into && sources.len() == 1 {
                return get_file(args, client, source, target, context).await;
            }
            let named = job(source.to_string(), plain_name(source)?.to_owned(), &info);
            jobs.push(Job { is_listed: args.version.is_none(), ..named });
        }
    }
    drop_empty_names(jobs.iter_mut().map(|job| &mut job.key).collect());
    drop_empty_names(folders.iter_mut().map(|job| &mut job.key).collect());
    check_names(jobs.iter().map(|job| (job.key.as_str(), &job.address)))?;
    if let (Some(source), true) = (missing.first(), jobs.is_empty() && folders.is_empty()) {
        if !source.key.is_empty() {
            return Err(nothing_under(source));
        }
        context.output.note(format!("{source} is empty"));
    }
    // A bucket can be empty. A directory exists only while something is in it.
    let missing = missing.iter().filter(|source| !source.key.is_empty());
    let missing: Vec<Failure> =
        missing.map(|source| Failure::new(source.to_string(), nothing_under(source))).collect();
    if target.exists() && !target.is_dir() {
        return Err(CliError::usage(format!(
            "{} is a file: a directory cannot take its place",
            target.display()
        )));
    }
    let same = into || args.no_target_directory || sources.len() > 1 || target.is_dir();
    let again = interrupted::words(same, "get");
    let opened = target.to_owned();
    let markers = run_all(folders, |_| 0, |job| read_marker(client, job)).await;
    if let Some(failure) = markers.failed.into_iter().next() {
        return Err(failure.into_error());
    }
    let markers = markers.files;
    let made = blocking(move || Folders::make(&opened, markers)).await?;
    let (folders, unmade) =
        made.map_err(|error| CliError::io(format_args!("opening {}", target.display()), error))?;
    let progress = Progress::with_total(jobs.iter().map(|job| job.size).sum());
    let bar = Bar::follow(context.output, &progress, Some(jobs.len() as u64));
    let (counted, all) = (progress.clone(), jobs.len());
    context.say_when_interrupted(move || {
        let done = counted.snapshot().files;
        format!("interrupted; {done} of {all} files were fetched and stay, each of them complete. Run {again} to fetch them all")
    });
    let mut report =
        run_all(jobs, |job| job.size, |job| get_one(client, job, &folders, target, &progress)).await;
    drop(bar);
    report.longest_call_ms = Some(longest_call_ms(client));
    report.failed.extend(missing);
    report.failed.extend(unmade);
    report.finish(context.output, "fetched")
}

/// A listing has no modes. A folder whose marker the user may not read counts as private.
async fn read_marker(client: &Client, Job { address, key, .. }: Job) -> Result<Marker, Failure> {
    let mode = match client.stat(FileRef::from(address.as_str())).await {
        Ok(marker) => directory_mode(&marker),
        Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::PermissionDenied) => Some(0o700),
        Err(error) => return Err(Failure::new(address, CliError::from(error))),
    };
    Ok(Marker { address, key, mode })
}

/// Every file and folder marker under `source`, with the path it gets below the target.
async fn collect(
    client: &Client,
    source: &Address,
    into: bool,
    files: &mut Vec<Job>,
    folders: &mut Vec<Job>,
) -> Result<(), CliError> {
    let mut listed = std::pin::pin!(files_under(client, source, Deleted::Hidden));
    while let Some((rest, info)) = listed.try_next().await? {
        let address = source.join(&rest);
        let key = if into { format!("{}/{rest}", source.name()) } else { rest };
        let jobs = if is_folder_marker(&info) { &mut *folders } else { &mut *files };
        jobs.push(job(address.to_string(), key, &info));
    }
    Ok(())
}

fn job(address: String, key: String, info: &v1::FileInfo) -> Job {
    // The version that was listed is fetched, even if the file is overwritten meanwhile.
    let file = FileRef::from(address.as_str()).at_version(info.version);
    Job { file, is_listed: true, address, key, size: info.size }
}

async fn get_one(
    client: &Client,
    job: Job,
    folders: &Folders,
    target: &Path,
    progress: &Progress,
) -> Result<serde_json::Value, Failure> {
    let failed = |error: CliError| Failure::new(job.address.clone(), error);
    let parts = local_parts(&job.key).map_err(|why| failed(CliError::failed(why)))?;
    let client = share_memory(client, job.size);
    let stream = match client.open_read(job.file.clone(), ReadRange::default()).await {
        // The listed version was replaced, and is not kept or only for those who may see the history.
        Err(error)
            if job.is_listed && matches!(error.code, ErrorCode::NotFound | ErrorCode::PermissionDenied) =>
        {
            client.open_read(&job.address, ReadRange::default()).await
        }
        opened => opened,
    };
    let stream = stream.map_err(|error| failed(error.into()))?;
    let info =
        fetch(stream, &folders.root, &parts, folders.limit(&job.key), progress).await.map_err(failed)?;
    progress.add_file();
    Ok(json!({
        "path": job.address, "file": joined(target, &parts), "version": info.version, "size": info.size,
    }))
}
