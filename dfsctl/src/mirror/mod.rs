//! `dfsctl mirror`: makes buckets of a second cluster follow those of this one.
//!
//! It is a client of both clusters. Each pass compares whole listings instead of replaying changes, so nothing is lost
//! however long either side was away.

use std::path::Path;
use std::time::Duration;

use dfs_client::{Client, ErrorCode};
use dfs_types::{Clock as _, SystemClock};

use crate::file::address::Address;
use crate::progress::Bar;
use crate::{CliError, Context, Exit, Output, format};
use dfs_transfer::mirror::{MirrorOptions, Pass, PassReport};
use tool_kit::batch::files;

const EXAMPLES: &str = "\
Examples:
  dfsctl mirror photos --to standby                     one pass, into the context `standby`
  dfsctl mirror --all --to standby --delete --follow    until it is stopped
  dfsctl mirror dfs://photos/2026/ --to site2/dfsctl.toml
  dfsctl mirror --all --to standby --dry-run            how far behind is it?";

/// Copy buckets into a second cluster, keep them up to date, and report the lag
///
/// One way: the current version of each file goes to the same bucket and key, with its content type, metadata, tags and
/// ETag. Missing buckets are created. Files that were written at the destination are never deleted.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MirrorArgs {
    /// Buckets, or folders as dfs://BUCKET/FOLDER/
    #[arg(value_name = "BUCKET", required_unless_present = "all")]
    buckets: Vec<String>,
    /// Every bucket that you can see, also those that are created later
    #[arg(long, conflicts_with = "buckets")]
    all: bool,
    /// The second cluster: a name that `dfsctl context` knows, or a dfsctl.toml
    #[arg(long, value_name = "CLUSTER")]
    to: String,
    /// Delete the copies of files that the source no longer has
    #[arg(long)]
    delete: bool,
    /// Also replace files that were not mirrored from the source
    #[arg(long)]
    overwrite: bool,
    /// Repeat until stopped, also through outages, and print a line for each pass
    #[arg(long)]
    follow: bool,
    /// The pause between two passes
    #[arg(long, value_name = "TIME", default_value = "30s", requires = "follow", value_parser = parse_interval)]
    interval: Duration,
    /// Change nothing: count what is pending, and report the lag
    #[arg(long)]
    dry_run: bool,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    match format::parse_duration_ms(text)? {
        0 => Err("it must be longer than 0, such as 30s".to_owned()),
        ms => Ok(Duration::from_millis(ms)),
    }
}

/// Also takes a bare name.
fn parse_folder(text: &str) -> Result<Address, CliError> {
    if text.starts_with('/') || text.contains("://") {
        Address::parse(text)
    } else {
        Address::parse(&format!("/{text}"))
    }
}

pub(crate) async fn run(args: MirrorArgs, context: &Context) -> Result<(), CliError> {
    let named = args.buckets.iter().map(|text| parse_folder(text)).collect::<Result<Vec<_>, _>>()?;
    let source = context.client().await?;
    let other =
        match args.to.contains('/') || Path::new(&args.to).extension().is_some_and(|end| end == "toml") {
            true => context.of_cluster(Some(args.to.clone().into()), None),
            false => context.of_cluster(None, Some(args.to.clone())),
        };
    let destination = other.client().await?;
    if source.config().cluster_id == destination.config().cluster_id {
        return Err(CliError::usage("--to names the source cluster")
            .with_hint("`dfsctl cp -r` copies within a cluster"));
    }
    context.set_interrupt_message("interrupted; the same command goes on where it stopped");
    let (clock, mut synced_ms) = (SystemClock::new(), None);
    let options = MirrorOptions { delete: args.delete, overwrite: args.overwrite, dry_run: args.dry_run };
    loop {
        let began_ms = clock.unix_millis();
        let mut report = PassReport::new(args.dry_run);
        match folders(&args, &named, &source).await {
            Ok(folders) => {
                mirror_all(&Pass::new(&options, &source, &destination), &folders, &mut report, context.output)
                    .await
            }
            Err(error) => report.fail("/", error),
        }
        if report.is_synced() {
            synced_ms = Some(began_ms);
        }
        report.set_lag(synced_ms, clock.unix_millis());
        print(&report, context.output)?;
        if !args.follow {
            other.keep_known_servers();
            return report.outcome();
        }
        tokio::time::sleep(args.interval).await;
    }
}

/// What the next pass covers. Fails while the source has gone back to an older state, because the destination may then
/// have the only copy of newer files.
async fn folders(args: &MirrorArgs, named: &[Address], source: &Client) -> Result<Vec<Address>, CliError> {
    match source.status().await {
        Ok(status) if status.recovery.is_some() && !args.dry_run => {
            let message = "the source is in a recovery, and the destination may have newer files: fetch those, then run \
                           `dfsctl cluster end-recovery`";
            return Err(CliError { exit: Exit::Conflict, ..CliError::failed(message) });
        }
        // A restricted key may not ask.
        Err(error) if error.code != ErrorCode::PermissionDenied => {
            return Err(error.context("source").into());
        }
        _ => {}
    }
    if !args.all {
        return Ok(named.to_vec());
    }
    Ok(source
        .buckets()
        .await?
        .into_iter()
        .map(|bucket| Address { bucket: bucket.name, key: String::new() })
        .collect())
}

async fn mirror_all(pass: &Pass<'_>, folders: &[Address], report: &mut PassReport, output: Output) {
    let _bar = Bar::follow(output, &pass.progress, Some(0));
    for folder in folders {
        if let Err(error) = pass.mirror(folder, report).await {
            report.fail(&folder.folder(), error);
        }
    }
    report.sent_bytes = pass.progress.snapshot().sent_bytes;
}

fn print(report: &PassReport, output: Output) -> Result<(), CliError> {
    for failure in report.failed.iter().filter(|_| !output.is_json()) {
        eprintln!("dfsctl: {}", format::printable(&format!("{}: {}", failure.path, failure.message)));
    }
    output.result(report, || {
        let PassReport { tagged, deleted, unchanged, failures, .. } = report;
        let (copied, size) = (files(report.copied), format::size(report.bytes));
        let changes = match report.dry_run {
            true => format!("would copy {copied} ({size}), tag {tagged}, delete {deleted}"),
            false => format!(
                "copied {copied} ({size}, {} of new chunks), tagged {tagged}, deleted {deleted}",
                format::size(report.sent_bytes)
            ),
        };
        let lag =
            report.lag_seconds.map_or_else(|| "unknown".to_owned(), |seconds| format!("{seconds:.1} s"));
        let synced =
            report.synced_as_of.as_ref().map(|time| format!(", in sync as of {time}")).unwrap_or_default();
        format!("{changes}; {unchanged} unchanged, {failures} failed; lag {lag}{synced}")
    })
}
