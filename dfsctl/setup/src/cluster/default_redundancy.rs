//! `dfsctl cluster default-redundancy`: the copies or the erasure code of new buckets that name neither.

use dfs_client::{Client, ErasureCode, Policy, v1};
use dfs_types::erasure::MIN_CODED_BYTES;
use dfs_types::limits::MIB;
use dfsctl_kit::erasure_choice::ErasureChoice;
use serde_json::json;

use crate::bucket_conversion::{note_too_few_nodes, redundancy};
use crate::{CliError, Context, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl cluster default-redundancy
  dfsctl cluster default-redundancy --erasure 4+2
  dfsctl cluster default-redundancy --copies 2
  dfsctl cluster default-redundancy --auto";

/// Show or set the copies or the erasure code of new buckets
///
/// A bucket gets this default if it is created without --copies or --erasure, also through S3. Setting it changes no existing
/// bucket: `dfsctl bucket set` converts one. Setting needs feature level 12.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct DefaultRedundancyArgs {
    /// K data shards and M parity shards, as in `dfsctl bucket set`
    #[arg(long, value_name = "K+M", group = "redundancy", value_parser = ErasureChoice::parse)]
    erasure: Option<ErasureChoice>,
    /// Copies of each chunk, 1 to 16. The number does not rise when disks join
    #[arg(long, value_name = "N", group = "redundancy", value_parser = clap::value_parser!(u32).range(1..))]
    copies: Option<u32>,
    /// One copy for each disk, up to 3. Such buckets get more copies when disks join
    #[arg(long, group = "redundancy")]
    auto: bool,
}

pub(super) async fn run(
    args: DefaultRedundancyArgs,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let status = client.status().await?;
    let Some(before) = status.default_redundancy else {
        return Err(CliError::failed("the metadata servers are of a release without this setting")
            .with_hint("upgrade them, then `dfsctl cluster feature-level raise`"));
    };
    let wanted = match (args.erasure, args.copies) {
        (Some(choice), _) => Some(v1::Policy::coded(choice.resolve(None, client, context).await?)),
        (None, Some(copies)) => Some(Policy::copies(copies).into()),
        (None, None) if args.auto => None,
        (None, None) => return show(before, status.default_redundancy_chosen, None, context),
    };
    let done = client.set_default_redundancy(wanted).await?;
    for warning in &done.warnings {
        context.output.note(format::printable(warning));
    }
    if args.copies.is_some() {
        note_too_few_nodes(client, done.policy, context).await;
    }
    let policy = done.policy.unwrap_or_default();
    show(policy, wanted.is_some(), Some(about_existing_buckets(policy, wanted.is_some())), context)
}

fn show(
    policy: v1::Policy,
    is_chosen: bool,
    more: Option<String>,
    context: &Context,
) -> Result<(), CliError> {
    let value = json!({
        "target": policy.target,
        "min_ack": policy.min_ack,
        "erasure": policy.erasure().map(|code| code.to_string()),
        "chosen": is_chosen,
    });
    context.output.result(&value, || {
        [Some(sentence(policy, is_chosen)), more].into_iter().flatten().collect::<Vec<_>>().join("\n")
    })
}

fn sentence(policy: v1::Policy, is_chosen: bool) -> String {
    let copies = redundancy(Some(policy));
    match policy.erasure() {
        Some(code) => code_sentence(code),
        None if !is_chosen => format!("New buckets get {copies}: one for each disk, up to 3."),
        None if policy.target == 1 => format!("New buckets get {copies}, so the loss of a disk loses files."),
        None => format!("New buckets get {copies}."),
    }
}

/// What a default code costs.
pub(crate) fn code_sentence(code: ErasureCode) -> String {
    let stored = (100.0 * code.shards() as f64 / code.data_shards() as f64).round() / 100.0;
    format!(
        "New buckets get the erasure code {code}, which stores {stored} bytes for each byte. Files below {} MiB take {} copies.",
        MIN_CODED_BYTES / MIB,
        code.parity_shards() + 1
    )
}

fn about_existing_buckets(policy: v1::Policy, is_chosen: bool) -> String {
    let flag =
        policy.erasure().map_or(format!("--copies {}", policy.target), |code| format!("--erasure {code}"));
    let mut text = format!("No existing bucket was changed. To convert one: dfsctl bucket set BUCKET {flag}");
    if is_chosen && policy.erasure().is_none() && policy.target < Policy::resolved(None).target {
        text += "\nUntil then, a bucket with the automatic default still gets more copies when disks join.";
    }
    text
}
