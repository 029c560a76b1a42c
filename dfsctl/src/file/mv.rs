//! `dfsctl mv`.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use dfs_client::{Client, Condition, DfsError, ErrorCode, FileRef, MovedFolder, Progress, RenameOptions, v1};
use dfs_types::limits::MAX_RENAMED_FILES;
use futures::TryStreamExt;
use serde_json::json;
use tokio::sync::OnceCell;

use super::address::Address;
use super::batch::{Failure, PrintReport as _, Report, run_calls};
use super::file_links::FileLinks;
use super::folder_links::{LinkReport, ending_command};
use super::interrupted;
use super::listing::{Deleted, files_under};
use super::new_readers::{self, Consent};
use super::not_found::{explained, is_directory, nothing_under};
use super::refusal::{naming, prefixed};
use super::{shared_subfolders, vacant_shares};
use crate::folder_grant::grants_json;
use crate::link::links_json;
use crate::progress::Bar;
use crate::{CliError, Context, format};

const DIRECTORIES: &str = "use -r to move all of it";

/// Rename a file. It keeps its history. Into another bucket it is copied without its history, then deleted
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl mv dfs://docs/draft.txt dfs://docs/final.txt\n  dfsctl mv dfs://docs/a.txt dfs://docs/2026/        keeps its name\n  dfsctl mv -r dfs://docs/drafts dfs://docs/2026     a directory\n\nIf a directory stays in its bucket and the new name is free, the cluster renames it: up to 1,024 files in one step, and more in pages, also if mv is interrupted. Otherwise it moves file by file, except for shared subdirectories whose new names are free.\n\nIf the new name is taken, the content becomes a new version there. In a bucket with versioning it always does, and older versions stay under the old name. The same holds where a bucket policy protects them.\n\nThe share links of all users to what is moved end, and are named, unless you give --keep-links. The grants of a directory move along, unless it moves file by file: then they end.\n\nmv names the users and links that gain access under the new name, and then asks on a terminal. Without a terminal it needs --allow-shared."
)]
pub(crate) struct MvArgs {
    /// dfs://BUCKET/KEY
    from: String,
    /// dfs://BUCKET/KEY
    to: String,
    /// Move everything below a directory, in one step where that is possible
    #[arg(long, short, conflicts_with = "if_version")]
    recursive: bool,
    /// TO is the new name, even if a directory with this name exists
    #[arg(long, short = 'T', requires = "recursive")]
    no_target_directory: bool,
    /// Fail if the new name is taken
    #[arg(long, short)]
    no_clobber: bool,
    /// Move even if others gain access, or grants are left on the new name of a directory
    #[arg(long)]
    allow_shared: bool,
    /// Share links follow, and work on. Not into another bucket, and not those made before the upgrade to 1.0
    #[arg(long)]
    keep_links: bool,
    /// Only if the file is at this version now
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
}

impl MvArgs {
    fn options(&self) -> RenameOptions {
        RenameOptions { keep_links: self.keep_links, ..Default::default() }
    }
}

pub(crate) async fn run(args: MvArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let request = format!("moving {} to {}", args.from, args.to);
    let (from, to) = addresses(&args).map_err(|error| prefixed(&request, error))?;
    move_all(&client, from, to, &args, context).await.map_err(|error| naming(&request, error))
}

fn addresses(args: &MvArgs) -> Result<(Address, Address), CliError> {
    let (from, to) = Address::parse_pair(&args.from, &args.to)?;
    if args.keep_links && from.bucket != to.bucket {
        return Err(CliError::usage("share links cannot follow into another bucket")
            .with_hint("move without --keep-links, and make new links there"));
    }
    Ok((from, to))
}

async fn move_all(
    client: &Client,
    from: Address,
    to: Address,
    args: &MvArgs,
    context: &Context,
) -> Result<(), CliError> {
    if args.recursive {
        let listed: Vec<_> = files_under(client, &from, Deleted::Hidden).try_collect().await?;
        if !listed.is_empty() {
            return move_tree(client, listed, &from, to, args, context).await;
        }
        if from.is_directory() {
            return Err(nothing_under(&from));
        }
    }
    let to = target(&from, &to);
    from.file()?;
    to.file()?;
    let condition = Condition { if_version: args.if_version, if_to_version: args.no_clobber.then_some(0) };
    confirm_readers(client, (from.path(), to.path()), from.bucket == to.bucket, args, context).await?;
    let file_links = FileLinks::find(client, from.path(), from.bucket != to.bucket).await;
    let moved = move_file(client, &from, &to, condition, args.options()).await;
    let (version, ended) = explained(client, &from, moved, DIRECTORIES).await?;
    let mut links = file_links.ended(client).await;
    links.record(ended);
    let value = json!({
        "from": from.to_string(),
        "path": to.to_string(),
        "version": version,
        "ended_links": links_json(&links.ended),
        "ended_grants": grants_json(&links.ended_grants),
    });
    context.output.result(&value, || {
        format!("{} -> {}", format::printable(&from.to_string()), format::printable(&to.to_string()))
    })?;
    name_ended(links, args, context)
}

async fn confirm_readers(
    client: &Client,
    (from, to): (String, String),
    renames: bool,
    args: &MvArgs,
    context: &Context,
) -> Result<Consent, CliError> {
    let arrival = v1::Arrival { from, from_version: None, to, renames };
    new_readers::confirm(client, vec![arrival], "move", args.allow_shared, context.output).await
}

/// Returns the new version.
async fn move_file(
    client: &Client,
    from: &Address,
    to: &Address,
    condition: Condition,
    options: RenameOptions,
) -> dfs_client::Result<(u64, v1::EndedShares)> {
    let (source, destination) = (from.path(), to.path());
    if from.bucket == to.bucket {
        let info = client.rename_with(&source, &destination, condition, options).await?;
        return Ok((info.version, *info.ended_shares.unwrap_or_default()));
    }
    let current = client.stat(&source).await?.version;
    if condition.if_version.is_some_and(|wanted| wanted != current) {
        return Err(DfsError::new(ErrorCode::VersionMismatch, format!("{from} is at version {current}")));
    }
    let copied = client.copy(FileRef::from(&source).at_version(current), &destination, condition).await?;
    let only = Condition { if_version: Some(current), if_to_version: None };
    let deleted = client.delete(&source, only, false).await;
    let deleted =
        deleted.map_err(|error| error.context(format!("copied to {to}, but {from} was not deleted")))?;
    Ok((copied.version, deleted.ended_shares.unwrap_or_default()))
}

async fn move_tree(
    client: &Client,
    mut listed: Vec<(String, v1::FileInfo)>,
    from: &Address,
    to: Address,
    args: &MvArgs,
    context: &Context,
) -> Result<(), CliError> {
    let into = !args.no_target_directory && is_directory(client, &to).await?;
    let base = if into { to.join(from.name()) } else { to };
    if base.folder().starts_with(&from.folder()) {
        return Err(CliError::usage(format!("{from} cannot be moved into itself, to {base}")));
    }
    let sources: BTreeSet<&str> = listed.iter().map(|(_, info)| info.path.as_str()).collect();
    if let Some(taken) =
        listed.iter().map(|(key, _)| base.join(key)).find(|to| sources.contains(to.path().as_str()))
    {
        let error = CliError::usage(format!("{taken} would be both moved and written over"));
        return Err(error.with_hint("move the directory to a new name first"));
    }
    let folders = (from.folder(), base.folder());
    let consent = confirm_readers(client, folders, from.bucket == base.bucket, args, context).await?;
    if consent == Consent::NotAsked {
        vacant_shares::refuse_grants(client, &listed, &base, context.output).await?;
    }
    // From now on the target is a directory, so the same command would move the rest into it.
    let again = interrupted::words(into || args.no_target_directory, "mv");
    let interrupted = format!(
        "interrupted; each file has its old or its new name. If the cluster does not finish the move by itself, run {again} to move the rest"
    );
    context.set_interrupt_message(format!(
        "{interrupted}. If none is left, `{}` ends the share links to the old name, and its grants",
        format::printable(&ending_command(from))
    ));
    // Links end as soon as one file has moved: a move that is refused leaves them, and one that stops halfway does not.
    let links = OnceCell::new();
    let end_links = || async {
        let links = LinkReport::end(client, from).await;
        if links.is_complete() {
            context
                .set_interrupt_message([vec![interrupted.clone()], links.ended_lines()].concat().join("; "));
        }
        links
    };
    let mut by_cluster = LinkReport::default();
    let file_links = FileLinks::find(client, from.folder(), from.bucket != base.bucket).await;
    let renamed = rename_folders(client, (from, &base), &mut listed, &mut by_cluster, args, context).await;
    if renamed.is_err() {
        by_cluster.add(file_links.ended(client).await);
        by_cluster.ended_lines().iter().for_each(|line| context.output.note(line));
    }
    let renamed = renamed?;
    if listed.is_empty() {
        by_cluster.add(end_links().await);
        by_cluster.add(file_links.ended(client).await);
        return finish(renamed, by_cluster, args, context);
    }
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(listed.len() as u64));
    let condition = Condition { if_version: None, if_to_version: args.no_clobber.then_some(0) };
    let (unknown, by_cluster) = (Mutex::new(Vec::<String>::new()), Mutex::new(by_cluster));
    let mut report = run_calls(listed, async |(key, _): (String, v1::FileInfo)| {
        let (from, to) = (from.join(&key), base.join(&key));
        let moved = move_file(client, &from, &to, condition, args.options()).await;
        if moved.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownOutcome) {
            unknown.lock().unwrap_or_else(PoisonError::into_inner).push(from.path());
        }
        let (version, ended) = moved.map_err(|error| {
            Failure::new(from.to_string(), naming(format_args!("moving to {to}"), error.into()))
        })?;
        by_cluster.lock().unwrap_or_else(PoisonError::into_inner).record(ended);
        links.get_or_init(&end_links).await;
        progress.add_file();
        Ok(json!({ "path": to.to_string(), "version": version }))
    })
    .await;
    drop(bar);
    add_renamed(&mut report, renamed);
    let unknown = unknown.into_inner().unwrap_or_else(PoisonError::into_inner);
    if !links.initialized() && !unknown.is_empty() {
        if any_is_gone(client, &unknown).await {
            links.get_or_init(&end_links).await;
        } else {
            context.output.warning(format!(
                "files may have moved all the same, which `dfsctl ls` shows. If one has, `{}` ends the share links to the old \
                 name",
                ending_command(from)
            ));
        }
    }
    let mut links = links.into_inner().unwrap_or_default();
    links.add(by_cluster.into_inner().unwrap_or_else(PoisonError::into_inner));
    links.add(file_links.ended(client).await);
    finish(report, links, args, context)
}

/// False also if the cluster does not tell: an ended link does not come back.
async fn any_is_gone(client: &Client, paths: &[String]) -> bool {
    for path in paths {
        match is_gone(client.stat(path).await) {
            Some(false) => {}
            known => return known.is_some(),
        }
    }
    false
}

/// None: unknown.
fn is_gone(stat: dfs_client::Result<v1::FileInfo>) -> Option<bool> {
    match stat {
        Ok(info) => Some(info.deleted),
        Err(error) => (error.code == ErrorCode::NotFound).then_some(true),
    }
}

/// Has the cluster rename the folder, or else its shared subfolders. The files that are left in `listed` have to move one by one.
async fn rename_folders(
    client: &Client,
    (from, to): (&Address, &Address),
    listed: &mut Vec<(String, v1::FileInfo)>,
    links: &mut LinkReport,
    args: &MvArgs,
    context: &Context,
) -> Result<Report, CliError> {
    // A link that has followed the first files counts as a new reader of the rest.
    let finishing = format!(
        "dfsctl mv -r -T -n{}{} {} {}",
        if args.keep_links { " --keep-links" } else { "" },
        if args.keep_links || args.allow_shared { " --allow-shared" } else { "" },
        interrupted::quoted(&from.to_string()),
        interrupted::quoted(&to.to_string())
    );
    let whole = rename_folder(client, (from, to), listed.len(), &finishing, links, args, context).await?;
    if let Some(report) = whole {
        listed.clear();
        return Ok(report);
    }
    let mut report = Report::default();
    for name in shared_subfolders::find(client, listed, (from, to)).await? {
        let files = listed.iter().filter(|(key, _)| key.starts_with(&name)).count();
        let part = (&from.join(&name), &to.join(&name));
        if let Some(renamed) = rename_folder(client, part, files, &finishing, links, args, context).await? {
            listed.retain(|(key, _)| !key.starts_with(&name));
            add_renamed(&mut report, renamed);
        }
    }
    Ok(report)
}

fn add_renamed(report: &mut Report, renamed: Report) {
    report.files.extend(renamed.files);
    report.seconds += renamed.seconds;
    if let Some(more) = renamed.more_files {
        *report.more_files.get_or_insert(0) += more;
    }
}

/// None: nothing has moved. `finishing` is the command that moves the rest if the cluster stops halfway.
async fn rename_folder(
    client: &Client,
    (from, to): (&Address, &Address),
    files: usize,
    finishing: &str,
    links: &mut LinkReport,
    args: &MvArgs,
    context: &Context,
) -> Result<Option<Report>, CliError> {
    // The marker of an empty directory would be replaced.
    if from.bucket != to.bucket || (args.no_clobber && is_directory(client, to).await?) {
        return Ok(None);
    }
    let start = Instant::now();
    let progress = Progress::new();
    let bar = (files > MAX_RENAMED_FILES).then(|| Bar::follow(context.output, &progress, Some(files as u64)));
    let outcome = client.move_folder(&from.folder(), &to.folder(), args.options(), &progress).await;
    drop(bar);
    let moved = match outcome {
        Ok(MovedFolder::Atomic(moved)) => moved,
        Ok(MovedFolder::Paged(moved)) => v1::RenamePrefixResponse {
            files: u32::try_from(moved.files).unwrap_or(u32::MAX),
            ended_shares: moved.ended_shares,
            ..Default::default()
        },
        Ok(MovedFolder::Stopped(moved, error)) => {
            links.record(moved.ended_shares.unwrap_or_default());
            let error = error.context(format_args!("stopped after {} or more of {files} files", moved.files));
            return Err(CliError::from(error).with_hint(format::printable(&format!(
                "each file has its old or its new name, with the grants that it had. Share links go with the first file below them. Once the cause is \
                 mended, `{finishing}` moves the rest, with its grants"
            ))));
        }
        Ok(MovedFolder::Unsupported(why)) => {
            context.output.note(format::printable(&format!("moving file by file: {why}")));
            return Ok(None);
        }
        Err(error) if error.is_retryable() => {
            return Err(CliError::from(error).with_hint(format::printable(&format!(
                "if the rename has begun, the cluster goes on with it, which `dfsctl ls` shows. When the old name has no files, `{}` \
                 ends the share links to it",
                ending_command(from)
            ))));
        }
        // File by file it would stop halfway, and end the grants.
        Err(error) if error.code == ErrorCode::QuotaExceeded => return Err(error.into()),
        // The directories are merged, or the files that cannot move are named.
        Err(_) => return Ok(None),
    };
    let file = |file: &v1::RenamedFile| {
        let path = Address { bucket: to.bucket.clone(), key: file.key.clone() };
        json!({ "path": path.to_string(), "version": file.version })
    };
    let report = Report {
        files: moved.renamed.iter().map(file).collect(),
        more_files: moved.renamed.is_empty().then_some(moved.files as usize),
        seconds: start.elapsed().as_secs_f64(),
        ..Report::default()
    };
    links.record(moved.ended_shares.unwrap_or_default());
    Ok(Some(report))
}

fn finish(report: Report, links: LinkReport, args: &MvArgs, context: &Context) -> Result<(), CliError> {
    let moved = report.finish_with(context.output, "moved", links.ended_and_kept_json());
    // Files that stay were printed, so of two errors that about the links is the one to return.
    name_ended(links, args, context).and(moved)
}

fn name_ended(links: LinkReport, args: &MvArgs, context: &Context) -> Result<(), CliError> {
    links.ended_lines().iter().for_each(|line| context.output.note(line));
    let is_lost = args.keep_links && !links.ended.is_empty();
    links.outcome(context.output)?;
    if is_lost {
        return Err(CliError::failed("the files have moved, but not all share links could follow").with_hint(
            "a link ends if you or its maker may not read the new place, if its directory is merged or left empty, if another \
             file has or had the new name, or if it was made before the upgrade to 1.0: make new ones where they are wanted",
        ));
    }
    Ok(())
}

/// If the target is a directory, the file keeps its name.
pub(crate) fn target(from: &Address, to: &Address) -> Address {
    if to.is_directory() { to.join(from.name()) } else { to.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lost response alone ended the share links, also of a directory in which nothing had moved.
    #[test]
    fn a_file_is_gone_only_if_the_cluster_says_so() {
        let found = |deleted: bool| is_gone(Ok(v1::FileInfo { deleted, ..Default::default() }));
        let failed = |code: ErrorCode| is_gone(Err(DfsError::new(code, "failed")));
        assert_eq!([found(true), failed(ErrorCode::NotFound)], [Some(true); 2]);
        assert_eq!([found(false), failed(ErrorCode::Unavailable)], [Some(false), None]);
    }
}
