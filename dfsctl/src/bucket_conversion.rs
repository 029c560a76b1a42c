//! What `dfsctl bucket` says about a change of redundancy: the estimate before it, and its progress.

use std::time::{Duration, Instant};

use dfs_client::{Client, Policy, v1};
use serde_json::json;

use crate::{CliError, Context, format, table};

const POLL: Duration = Duration::from_millis(500);
/// Between two lines of progress.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// Without progress for so long, the user hears what may be in the way.
const STALLED: Duration = Duration::from_secs(60);

/// `4+2` or `3 copies`.
fn redundancy(policy: Option<v1::Policy>) -> String {
    match (policy.and_then(|policy| policy.erasure()), Policy::resolved(policy).target) {
        (Some(code), _) => code.to_string(),
        (None, 1) => "1 copy".to_owned(),
        (None, count) => format!("{count} copies"),
    }
}

pub(crate) fn warn(estimate: Option<&v1::PolicyEstimate>, context: &Context) {
    for warning in estimate.into_iter().flat_map(|estimate| &estimate.warnings) {
        context.output.note(format::printable(warning));
    }
}

pub(crate) fn show_estimate(
    name: &str,
    estimate: &v1::PolicyEstimate,
    context: &Context,
) -> Result<(), CliError> {
    warn(Some(estimate), context);
    let value = json!({
        "name": name,
        "dry_run": true,
        "target": Policy::resolved(estimate.policy).target,
        "erasure": estimate.policy.and_then(|policy| policy.erasure()).map(|code| code.to_string()),
        "bytes_now": estimate.bytes_now,
        "bytes_after": estimate.bytes_after,
        "nodes_may_fail": estimate.nodes_may_fail,
        "domains_may_fail": estimate.domains_may_fail,
        "warnings": estimate.warnings,
    });
    context.output.result(&value, || {
        let (now, after) = (format::size(estimate.bytes_now), format::size(estimate.bytes_after));
        let (nodes, domains) = (estimate.nodes_may_fail, estimate.domains_may_fail);
        let rows = [
            ("dry run", format!("nothing was changed; {name} would get {}", redundancy(estimate.policy))),
            ("on disk", format!("about {now} now, {after} afterwards, if its files are large")),
            ("may fail", format!("chunk servers: {nodes}; or failure domains: {domains}")),
        ];
        table::fields(rows.map(|(name, says)| [name.to_owned(), says]))
    })
}

/// How far the stored files are. None: nothing is being converted.
pub(crate) fn progress(bucket: &v1::Bucket) -> Option<String> {
    let files = bucket.conversion.as_ref().map(|conversion| {
        let done = match conversion.files {
            0 => "counting the stored files".to_owned(),
            files => format!("{} of {files} stored files looked at", conversion.files_done),
        };
        format!("to {}: {done}", redundancy(bucket.policy))
    });
    let count = bucket.chunks_to_recode;
    let chunks = (count > 0).then(|| format!("{count} chunks of the cluster wait to be encoded or decoded"));
    [files, chunks].into_iter().flatten().reduce(|files, chunks| format!("{files}; {chunks}"))
}

/// The bucket, once nothing is being converted.
pub(crate) async fn wait(
    client: &Client,
    mut bucket: v1::Bucket,
    context: &Context,
) -> Result<v1::Bucket, CliError> {
    let (mut last, mut changed, mut noted) = (String::new(), Instant::now(), None::<Instant>);
    while let Some(text) = progress(&bucket) {
        if text != last {
            changed = Instant::now();
            if noted.is_none_or(|noted| noted.elapsed() >= NOTE_INTERVAL) {
                context.output.note(&text);
                noted = Some(changed);
            }
            last = text;
        } else if changed.elapsed() >= STALLED {
            context.output.note(format!(
                "{text}, with no progress for a minute. A conversion waits for chunk servers that are down or full, and \
                 while a recovery is open: `dfsctl cluster status`"
            ));
            changed = Instant::now();
        }
        tokio::time::sleep(POLL).await;
        bucket = client.bucket(&bucket.name).await?;
    }
    Ok(bucket)
}
