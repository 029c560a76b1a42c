//! `dfsctl watch`.

use std::time::Duration;

use dfs_client::v1::{FileChange, FileChangeKind, HistoryMark};
use serde_json::json;

use super::address::Address;
use crate::{CliError, Context, format};

const WATCH_RETRY: Duration = Duration::from_secs(1);

const EXAMPLES: &str = "\
Examples:
  dfsctl watch dfs://photos/2026/
  dfsctl watch dfs://photos/ --output json | jq -r .path
  dfsctl watch dfs://photos/ --after 8519680 --once";

/// Print changes of files as they happen
///
/// They come in order, each once, also across a failover. If some are missing, it ends with the error cursor_expired.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct WatchArgs {
    /// dfs://BUCKET/PREFIX: all keys that begin with PREFIX
    address: String,
    /// Go on behind this cursor of an earlier run [default: begin now]
    #[arg(long, value_name = "CURSOR", value_parser = |text: &str| text.trim().trim_matches('"').parse::<u64>())]
    after: Option<u64>,
    /// The history that was printed with that cursor. Without it, a rollback of the cluster can go unnoticed
    #[arg(long, value_name = "HISTORY", requires = "after", value_parser = |text: &str| text.trim().trim_matches('"').parse::<HistoryMark>())]
    history: Option<HistoryMark>,
    /// Do not wait for further changes, and print the cursor for the next run last
    #[arg(long)]
    once: bool,
}

pub(crate) async fn run(args: WatchArgs, context: &Context) -> Result<(), CliError> {
    let address = Address::parse(&args.address)?;
    if address.key.contains('*') {
        context.output.warning("a prefix is no pattern: only keys with a * at this place match");
    }
    let mut watcher =
        context.client().await?.watch(&address.bucket, &address.key, args.after).with_history(args.history);
    let mut page = watcher.next().await?;
    if !args.once {
        context
            .output
            .note(format!("watching from cursor {}; Ctrl-C ends it", args.after.unwrap_or(page.cursor)));
    }
    loop {
        let history = page.history.map(|mark| mark.to_string());
        let flag = history.as_ref().map(|history| format!(" --history {history}")).unwrap_or_default();
        for (index, change) in page.changes.iter().enumerate() {
            // Whoever goes on behind the first half of a rename must get its second half.
            let goes_on = page.changes.get(index + 1).is_some_and(|next| next.position == change.position);
            print(
                context,
                &address.bucket,
                change,
                change.position - u64::from(goes_on),
                history.as_deref(),
            )?;
        }
        if args.once && !page.more {
            if !context.output.is_json() {
                context.output.note(format!("--after {}{flag} goes on here", page.cursor));
            }
            let value = json!({ "cursor": page.cursor.to_string(), "history": history });
            return context.output.result(&value, || format!("cursor {}", page.cursor));
        }
        context.set_interrupt_message(format!("interrupted; --after {}{flag} goes on here", page.cursor));
        let mut has_warned = false;
        page = loop {
            match watcher.next().await {
                Err(error) if error.is_retryable() && !args.once => {
                    if !std::mem::replace(&mut has_warned, true) {
                        context.output.warning(format!("{}; waiting for the cluster", error.message));
                    }
                    tokio::time::sleep(WATCH_RETRY).await;
                }
                page => break page?,
            }
        };
    }
}

fn print(
    context: &Context,
    bucket: &str,
    change: &FileChange,
    cursor: u64,
    history: Option<&str>,
) -> Result<(), CliError> {
    let (kind, cause, time) = (change.kind().word(), change.cause().word(), format::time(change.unix_ms));
    let path = format!("dfs://{bucket}/{}", change.key);
    let value = json!({
        "cursor": cursor.to_string(),
        "history": history,
        "position": change.position.to_string(),
        "path": path,
        "kind": kind,
        "cause": cause,
        "version": change.version,
        "size": change.size,
        "etag": change.etag,
        "writer": change.writer,
        "by_link": change.by_link,
        "time": format::exact_time(change.unix_ms),
    });
    context.output.result(&value, || {
        let size =
            if change.kind() == FileChangeKind::Put { format::size(change.size) } else { String::new() };
        let by = match change.writer.as_str() {
            "" => String::new(),
            maker if change.by_link => format!(" by a visitor of {maker}'s link"),
            writer => format!(" by {writer}"),
        };
        format::printable(&format!("{time}  {kind:<10} {size:>10}  {path}  ({cause}{by})"))
    })
}
