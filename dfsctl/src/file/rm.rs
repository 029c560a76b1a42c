//! `dfsctl rm`.

use dfs_client::{Client, ErrorCode, FileRef, Listing, v1};
use futures::{StreamExt, TryStreamExt};
use serde_json::json;

use super::address::{Address, is_folder_marker};
use super::batch::{Failure, run_all};
use super::not_found::{explained, nothing_under};
use crate::{CliError, Context};

/// Delete files. The bucket keeps them for its keep time unless --purge
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl rm dfs://docs/old.pdf\n  dfsctl rm -r dfs://docs/2019/\n  dfsctl rm --version 65536 dfs://docs/final.pdf     only one version\n  dfsctl rm -r --purge dfs://docs/                   everything for good, also deleted files that are kept"
)]
pub(crate) struct RmArgs {
    /// dfs://BUCKET/KEY
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// Delete everything below a directory
    #[arg(long, short)]
    recursive: bool,
    /// Do not fail if a file does not exist
    #[arg(long, short)]
    force: bool,
    /// Delete all versions for good, also of files that were deleted before and are kept
    #[arg(long)]
    purge: bool,
    /// Delete only this version
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    version: Option<u64>,
    /// With --version: delete it although it is locked, if you may lift the lock
    #[arg(long, requires = "version")]
    bypass: bool,
    /// Only if the file is at this version now
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    if_version: Option<u64>,
}

/// Whether a folder marker is all that is at this address. Then it goes without -r, as with rmdir.
async fn is_empty_folder(client: &Client, address: &Address) -> Result<bool, CliError> {
    let listing = Listing { limit: 2, ..Listing::under(&address.bucket, address.prefix()) };
    let entries: Vec<v1::ListEntry> = client.list_all(listing).take(2).try_collect().await?;
    Ok(matches!(
        &entries[..],
        [v1::ListEntry { kind: Some(v1::list_entry::Kind::File(info)) }]
            if is_folder_marker(info) && info.path == address.path()
    ))
}

pub(crate) async fn run(args: RmArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let (mut jobs, mut missing) = (Vec::new(), Vec::new());
    for file in &args.files {
        let address = Address::parse(file)?;
        if !args.recursive {
            let is_empty = address.key.ends_with('/') && is_empty_folder(&client, &address).await?;
            jobs.push(if is_empty { address.path() } else { address.file()?.to_string() });
            continue;
        }
        let before = jobs.len();
        let mut listing = Listing::under(&address.bucket, address.prefix());
        listing.include_deleted = args.purge;
        let mut entries = std::pin::pin!(client.list_all(listing));
        while let Some(entry) = entries.try_next().await? {
            if let Some(v1::list_entry::Kind::File(info)) = entry.kind {
                jobs.push(info.path);
            }
        }
        // -r of a file removes it, as rm does; an empty bucket has nothing to remove.
        if jobs.len() == before && !address.is_directory() {
            jobs.push(address.file()?.to_string());
        } else if jobs.len() == before && !address.key.is_empty() && !args.force {
            missing.push(Failure::new(address.to_string(), nothing_under(&address)));
        }
    }
    let request = v1::DeleteRequest {
        if_version: args.if_version,
        purge: args.purge,
        bypass_retention: args.bypass,
        ..Default::default()
    };
    let one = jobs.len() + missing.len() == 1;
    let mut report = run_all(
        jobs,
        |_| 0,
        |path| {
            let mut file = FileRef::from(path.as_str());
            if let Some(version) = args.version {
                file = file.at_version(version);
            }
            let (client, request, force) = (client.clone(), request.clone(), args.force);
            async move {
                let address = Address::parse(&path).map_err(|error| Failure::new(&path, error))?;
                let shown = address.to_string();
                let deleted = match client.delete_as(file, request).await {
                    Err(error) if force && error.code == ErrorCode::NotFound => {
                        return Ok(json!({ "path": shown, "version": null }));
                    }
                    deleted => explained(&client, &address, deleted, "use -r to delete all of it").await,
                };
                match deleted {
                    Ok(done) => Ok(json!({ "path": shown, "version": done.version })),
                    Err(error) => Err(Failure::new(shown, error)),
                }
            }
        },
    )
    .await;
    report.failed.extend(missing);
    if one && let Some(failure) = report.failed.pop() {
        return Err(failure.into_error());
    }
    // With --force a file that does not exist is not an error, but it was not deleted either.
    report.files.retain(|file| !file["version"].is_null());
    if one && !context.output.is_json() {
        return Ok(());
    }
    report.finish(context.output, "deleted")
}
