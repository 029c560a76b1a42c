//! `dfsctl mv`.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use dfs_client::{Client, Condition, DfsError, ErrorCode, FileRef, MovedFolder, Progress, v1};
use dfs_types::limits::MAX_RENAMED_FILES;
use futures::TryStreamExt;
use serde_json::json;
use tokio::sync::OnceCell;

use super::address::Address;
use super::batch::{Failure, PrintReport as _, Report, run_calls};
use super::folder_links::{LinkReport, ending_command};
use super::interrupted;
use super::listing::{Deleted, files_under};
use super::not_found::{explained, is_directory, nothing_under};
use super::vacant_shares;
use crate::progress::Bar;
use crate::{CliError, Context, format};

const DIRECTORIES: &str = "use -r to move all of it";

/// Rename a file. It keeps its history. Into another bucket it is copied without its history, then deleted
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl mv dfs://docs/draft.txt dfs://docs/final.txt\n  dfsctl mv dfs://docs/a.txt dfs://docs/2026/        keeps its name\n  dfsctl mv -r dfs://docs/drafts dfs://docs/2026     a directory\n\nIf a directory stays in its bucket and the new name is free, the cluster renames it: up to 1,024 files in one step, and more in pages, also if mv is interrupted. Otherwise it moves file by file.\n\nIf the new name is taken, the content becomes a new version there. In a bucket with versioning it always does, and older versions stay under the old name. The same holds where a bucket policy protects them.\n\nMoving a directory ends the share links of all users to it and to the directories below it. Their grants move along, unless it moves file by file: then they end.\n\nIf links or grants are left on the new name although no directory has it, mv asks first. Without a terminal it warns of links, and fails for grants."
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
    /// Move a directory although links or grants that are left on the new name will share it
    #[arg(long, requires = "recursive")]
    allow_shared: bool,
    /// Only if the file is at this version now
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
}

pub(crate) async fn run(args: MvArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let (from, to) = Address::parse_pair(&args.from, &args.to)?;
    if args.recursive {
        let listed: Vec<_> = files_under(&client, &from, Deleted::Hidden).try_collect().await?;
        if !listed.is_empty() {
            return move_tree(&client, listed, &from, to, &args, context).await;
        }
        if from.is_directory() {
            return Err(nothing_under(&from));
        }
    }
    let to = target(&from, &to);
    from.file()?;
    to.file()?;
    let condition = Condition { if_version: args.if_version, if_to_version: args.no_clobber.then_some(0) };
    let info =
        explained(&client, &from, move_file(&client, &from, &to, condition).await, DIRECTORIES).await?;
    let value = json!({ "from": from.to_string(), "path": to.to_string(), "version": info.version });
    context.output.result(&value, || {
        format!("{} -> {}", format::printable(&from.to_string()), format::printable(&to.to_string()))
    })
}

async fn move_file(
    client: &Client,
    from: &Address,
    to: &Address,
    condition: Condition,
) -> dfs_client::Result<v1::FileInfo> {
    let (source, destination) = (from.path(), to.path());
    if from.bucket == to.bucket {
        return client.rename(&source, &destination, condition).await;
    }
    let current = client.stat(&source).await?.version;
    if condition.if_version.is_some_and(|wanted| wanted != current) {
        return Err(DfsError::new(ErrorCode::VersionMismatch, format!("{from} is at version {current}")));
    }
    let copied = client.copy(FileRef::from(&source).at_version(current), &destination, condition).await?;
    let only = Condition { if_version: Some(current), if_to_version: None };
    let deleted = client.delete(&source, only, false).await;
    deleted.map_err(|error| error.context(format!("copied to {to}, but {from} was not deleted")))?;
    Ok(copied)
}

async fn move_tree(
    client: &Client,
    listed: Vec<(String, v1::FileInfo)>,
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
    vacant_shares::confirm_move(client, &listed, &base, args.allow_shared, context.output).await?;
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
    if let Some(report) = rename_folder(client, (from, &base), listed.len(), args, context).await? {
        return finish(report, end_links().await, context);
    }
    let progress = Progress::new();
    let bar = Bar::follow(context.output, &progress, Some(listed.len() as u64));
    let condition = Condition { if_version: None, if_to_version: args.no_clobber.then_some(0) };
    let unknown = Mutex::new(Vec::<String>::new());
    let report = run_calls(listed, async |(key, _): (String, v1::FileInfo)| {
        let (from, to) = (from.join(&key), base.join(&key));
        let moved = move_file(client, &from, &to, condition).await;
        if moved.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownOutcome) {
            unknown.lock().unwrap_or_else(PoisonError::into_inner).push(from.path());
        }
        let moved = moved.map_err(|error| Failure::new(from.to_string(), error.into()))?;
        links.get_or_init(&end_links).await;
        progress.add_file();
        Ok(json!({ "path": to.to_string(), "version": moved.version }))
    })
    .await;
    drop(bar);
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
    finish(report, links.into_inner().unwrap_or_default(), context)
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

/// None: nothing has moved, and the files are tried one by one.
async fn rename_folder(
    client: &Client,
    (from, to): (&Address, &Address),
    files: usize,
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
    let outcome = client.move_folder(&from.folder(), &to.folder(), &progress).await;
    drop(bar);
    let moved = match outcome {
        Ok(MovedFolder::Atomic(moved)) => moved,
        Ok(MovedFolder::Paged(moved)) => v1::RenamePrefixResponse {
            files: u32::try_from(moved.files).unwrap_or(u32::MAX),
            ..Default::default()
        },
        Ok(MovedFolder::Stopped(moved, error)) => {
            let error = error.context(format_args!("stopped after {} or more of {files} files", moved.files));
            return Err(CliError::from(error).with_hint(format::printable(&format!(
                "each file has its old or its new name, and is shared as before. Once that is mended, `dfsctl mv -r -T -n {} {}` \
                 moves the rest. That ends the grants of the old name, and names them: share the subfolders that it moves again",
                interrupted::quoted(&from.to_string()),
                interrupted::quoted(&to.to_string())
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
    Ok(Some(Report {
        files: moved.renamed.iter().map(file).collect(),
        more_files: moved.renamed.is_empty().then_some(moved.files as usize),
        seconds: start.elapsed().as_secs_f64(),
        ..Report::default()
    }))
}

fn finish(report: Report, links: LinkReport, context: &Context) -> Result<(), CliError> {
    let moved = report.finish_with(context.output, "moved", links.ended_and_kept_json());
    links.ended_lines().iter().for_each(|line| context.output.note(line));
    // Files that stay were printed, so of two errors that about the links is the one to return.
    links.outcome(context.output).and(moved)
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
