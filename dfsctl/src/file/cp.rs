//! `dfsctl cp`.

use dfs_client::{Condition, FileRef, Progress};
use futures::TryStreamExt;
use serde_json::json;

use super::address::Address;
use super::batch::{Failure, PrintReport as _, run_calls};
use super::interrupted;
use super::listing::{Deleted, files_under};
use super::mv::target;
use super::not_found::{explained, is_directory, nothing_under};
use crate::{CliError, Context, format};

/// Copy files inside the cluster. No content is sent: the copy refers to the same chunks
#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl cp dfs://docs/final.txt dfs://archive/2026/\n  dfsctl cp -r dfs://docs/2026 dfs://archive/2026\n  dfsctl cp --version 65536 dfs://docs/final.txt dfs://docs/final.txt     an old version is the current one again"
)]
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
}

pub(crate) async fn run(args: CpArgs, context: &Context) -> Result<(), CliError> {
    let client = context.client().await?;
    let (from, to) = Address::parse_pair(&args.from, &args.to)?;
    let condition = Condition { if_version: None, if_to_version: args.no_clobber.then_some(0) };
    if args.recursive {
        let into = !args.no_target_directory && is_directory(&client, &to).await?;
        let base = if into { to.join(from.name()) } else { to };
        let listed = files_under(&client, &from, Deleted::Hidden);
        let jobs: Vec<_> =
            listed.map_ok(|(key, info)| (info.path, info.version, base.join(&key))).try_collect().await?;
        if jobs.is_empty() && from.is_directory() && !from.key.is_empty() {
            return Err(nothing_under(&from));
        }
        if !jobs.is_empty() || from.is_directory() {
            // From now on the target is a directory, so the same command would copy into it.
            let again = interrupted::words(into || args.no_target_directory, "cp");
            let (progress, all) = (Progress::new(), jobs.len());
            let counted = progress.clone();
            context.say_when_interrupted(move || {
                let done = counted.snapshot().files;
                format!(
                    "interrupted; {done} of {all} files were copied and stay. Run {again} to copy them all"
                )
            });
            let report = run_calls(jobs, async |(path, version, target): (String, u64, Address)| {
                let copied =
                    client.copy(FileRef::from(&path).at_version(version), &target.path(), condition).await;
                let info = copied.map_err(|error| Failure::new(path, error.into()))?;
                progress.add_file();
                Ok(json!({ "path": target.to_string(), "version": info.version }))
            })
            .await;
            return report.finish(context.output, "copied");
        }
        return copy(&client, &from, &target(&from, &base), None, condition, context).await;
    }
    let to = if args.no_target_directory { to } else { target(&from, &to) };
    copy(&client, &from, &to, args.version, condition, context).await
}

async fn copy(
    client: &dfs_client::Client,
    from: &Address,
    to: &Address,
    version: Option<u64>,
    condition: Condition,
    context: &Context,
) -> Result<(), CliError> {
    let mut file = FileRef::from(&from.file()?);
    if let Some(version) = version {
        file = file.at_version(version);
    }
    let copied = client.copy(file, &to.file()?.to_string(), condition).await;
    let info = explained(client, from, copied, "use -r to copy all of it").await?;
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
