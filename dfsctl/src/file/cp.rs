//! `dfsctl cp`.

use dfs_client::v1::{Arrival, RestorePoint};
use dfs_client::{Client, Condition, CopyOptions, DfsError, ErrorCode, FileRef, Progress};
use futures::TryStreamExt;
use serde_json::json;

use super::address::Address;
use super::as_of::{Extent, SourceFiles, SourceVersion};
use super::batch::{Failure, PrintReport as _, run_calls};
use super::interrupted;
use super::listing::{Deleted, files_under};
use super::mv::target;
use super::new_readers::{self, Consent};
use super::not_found::{explained, is_directory, nothing_under};
use super::refusal::naming;
use crate::moment::Moment;
use crate::progress::Bar;
use crate::{CliError, Context, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl cp dfs://docs/final.txt dfs://archive/2026/
  dfsctl cp -r dfs://docs/2026 dfs://archive/2026
  dfsctl cp -r --as-of 2h dfs://docs/2026 dfs://docs/2026-before       a clone of the folder as it was two hours ago
  dfsctl cp --version 65536 dfs://docs/final.txt dfs://docs/final.txt     an old version is the current one again

With --as-of, a file whose version of that time is gone, or may be, is named, and the exit code is not 0.
With --version or --as-of, users and links that gain access are named. Then cp asks on a terminal, and otherwise needs --allow-shared.";

/// Copy files inside the cluster. No content is sent: the copy refers to the same chunks
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CpArgs {
    /// dfs://BUCKET/KEY
    from: String,
    /// dfs://BUCKET/KEY
    to: String,
    /// Copy everything below a directory
    #[arg(long, short)]
    recursive: bool,
    /// TO is the new name, even if a directory with this name exists
    #[arg(long, short = 'T')]
    no_target_directory: bool,
    /// Fail if the new name is taken
    #[arg(long, short)]
    no_clobber: bool,
    /// Copy this version instead of the current one
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    version: Option<u64>,
    /// Copy the files as they were then: an age such as 2h, a date such as 2026-12-26, or RFC 3339
    #[arg(long, value_name = "MOMENT", value_parser = Moment::parse_with_unit, conflicts_with = "version")]
    as_of: Option<Moment>,
    /// With --as-of: copy even if the change feed does not reach back so far, so that files may be missing or misnamed
    #[arg(long, requires = "as_of")]
    allow_gaps: bool,
    /// Copy an earlier version even if others gain access
    #[arg(long)]
    allow_shared: bool,
}

pub(crate) async fn run(args: CpArgs, context: &Context) -> Result<(), CliError> {
    let as_of = args.as_of.map(Moment::past_unix_ms).transpose()?;
    let client = context.client().await?;
    let (from, to) = Address::parse_pair(&args.from, &args.to)?;
    let condition = Condition { if_version: None, if_to_version: args.no_clobber.then_some(0) };
    let to = if args.recursive {
        let into = !args.no_target_directory && is_directory(&client, &to).await?;
        let base = if into { to.join(from.name()) } else { to };
        let files = match as_of {
            Some(unix_ms) => files_then(&client, &from, Extent::Tree, unix_ms, args.allow_gaps).await?,
            None => files_now(&client, &from).await?,
        };
        if files.is_empty() && from.is_directory() {
            match as_of {
                Some(unix_ms) => return Err(nothing_then(&from, unix_ms, args.recursive)),
                None if !from.key.is_empty() => return Err(nothing_under(&from)),
                None => {}
            }
        }
        if !files.is_empty() || from.is_directory() {
            // From now on the target is a directory, so the same command would copy into it.
            let mut again = interrupted::words(into || args.no_target_directory, "cp");
            if let (Some(Moment::Ago { .. }), Some(unix_ms)) = (args.as_of, as_of) {
                again += &format!(", but with --as-of {},", format::exact_time(unix_ms));
            }
            let mut own = CopyOptions::default();
            if as_of.is_some() {
                let copies = files
                    .versions
                    .iter()
                    .map(|file| (file.path.clone(), file.version, base.join(&file.name)));
                own = confirm_readers(&client, copies, args.allow_shared, context).await?;
            }
            return copy_tree(&client, files, &base, condition, &own, again, context).await;
        }
        target(&from, &base)
    } else if args.no_target_directory {
        to
    } else {
        target(&from, &to)
    };
    let Some(unix_ms) = as_of else {
        return copy(&client, &from, &to, args.version, condition, args.allow_shared, context).await;
    };
    let mut found = files_then(&client, &from, Extent::File, unix_ms, args.allow_gaps).await?;
    let Some(file) = found.versions.pop() else {
        let nothing = || nothing_then(&from, unix_ms, args.recursive);
        return Err(found.failed.pop().map_or_else(nothing, Failure::into_error));
    };
    copy(
        &client,
        &Address::parse(&file.path)?,
        &to,
        Some(file.version),
        condition,
        args.allow_shared,
        context,
    )
    .await
}

/// A copy of an earlier version is a restore by hand, and its target may have been shared since.
async fn confirm_readers(
    client: &Client,
    copies: impl IntoIterator<Item = (String, u64, Address)>,
    is_allowed: bool,
    context: &Context,
) -> Result<CopyOptions, CliError> {
    let arrival = |(from, version, to): (String, u64, Address)| Arrival {
        from,
        from_version: Some(version),
        to: to.path(),
        renames: false,
    };
    let arrivals = copies.into_iter().map(arrival).collect();
    let consent = new_readers::confirm(client, arrivals, "copy", is_allowed, context.output).await?;
    Ok(CopyOptions { allow_shared: consent == Consent::Given, ..CopyOptions::default() })
}

async fn files_now(client: &Client, from: &Address) -> Result<SourceFiles, CliError> {
    let listed = files_under(client, from, Deleted::Hidden);
    let versions =
        listed.map_ok(|(name, info)| SourceVersion { name, path: info.path, version: info.version });
    Ok(SourceFiles { versions: versions.try_collect().await?, ..SourceFiles::default() })
}

async fn files_then(
    client: &Client,
    from: &Address,
    extent: Extent,
    unix_ms: u64,
    allows_gaps: bool,
) -> Result<SourceFiles, CliError> {
    let point = RestorePoint { as_of_unix_ms: Some(unix_ms), deleted_since_unix_ms: 0 };
    let files = SourceFiles::at(client, from, extent, point).await?;
    if files.is_partial && !files.versions.is_empty() && !allows_gaps {
        let message =
            "the change feed does not reach back to that time, so renames and purges since then are unknown";
        return Err(CliError::failed(message).with_hint(
            "--allow-gaps copies what is known: renamed files under their new names, and none that was moved away or purged",
        ));
    }
    Ok(files)
}

fn nothing_then(from: &Address, unix_ms: u64, recursive: bool) -> CliError {
    let (shown, time) = (format::printable(&from.to_string()), format::time(unix_ms));
    let error = DfsError::new(ErrorCode::NotFound, format!("no file is known that was at {shown} at {time}"));
    let tree = if recursive { "" } else { "a directory needs -r; " };
    CliError::from(error).with_hint(format!(
        "{tree}what was renamed since has its name of then, as far as the change feed reaches"
    ))
}

/// `again`: what to run after an interruption.
async fn copy_tree(
    client: &Client,
    mut files: SourceFiles,
    base: &Address,
    condition: Condition,
    own: &CopyOptions,
    again: String,
    context: &Context,
) -> Result<(), CliError> {
    let (progress, all) = (Progress::new(), files.versions.len());
    let counted = progress.clone();
    context.say_when_interrupted(move || {
        let done = counted.snapshot().files;
        format!("interrupted; {done} of {all} files were copied and stay. Run {again} to copy them all")
    });
    let bar = Bar::follow(context.output, &progress, Some(all as u64));
    let mut report = run_calls(files.versions, async |file: SourceVersion| {
        let (source, target) = (FileRef::from(&file.path).at_version(file.version), base.join(&file.name));
        let copied = client.copy_with(source, &target.path(), condition, own).await;
        let info = copied.map_err(|error| {
            Failure::new(file.path, naming(format_args!("copying to {target}"), error.into()))
        })?;
        progress.add_file();
        Ok(json!({ "path": target.to_string(), "version": info.version }))
    })
    .await;
    drop(bar);
    report.failed.append(&mut files.failed);
    report.finish_with(context.output, "copied", json!({ "may_be_incomplete": files.is_partial }))
}

async fn copy(
    client: &Client,
    from: &Address,
    to: &Address,
    version: Option<u64>,
    condition: Condition,
    allow_shared: bool,
    context: &Context,
) -> Result<(), CliError> {
    let (mut file, mut own) = (FileRef::from(&from.file()?), CopyOptions::default());
    if let Some(version) = version {
        file = file.at_version(version);
        own = confirm_readers(client, [(from.path(), version, to.clone())], allow_shared, context).await?;
    }
    let copied = client.copy_with(file, &to.file()?.to_string(), condition, &own).await;
    let info = explained(client, from, copied, "use -r to copy all of it")
        .await
        .map_err(|error| naming(format_args!("copying {from} to {to}"), error))?;
    let value = json!({ "path": to.to_string(), "version": info.version, "size": info.size });
    context.output.result(&value, || {
        format!(
            "{} ({}, version {})",
            format::printable(&to.to_string()),
            format::size(info.size),
            info.version
        )
    })
}
