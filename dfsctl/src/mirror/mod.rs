//! `dfsctl mirror` and `dfsctl fail-back`: flags and printing for `dfs_transfer::mirror`.

pub(crate) mod fail_back;
mod monitor;

use std::path::Path;
use std::time::Duration;

use dfs_client::Client;
use dfs_transfer::mirror::{Destination, Mirror, MirrorOptions, PassReport, S3Destination, Scope};
use tool_kit::address::{Address, is_s3};
use tool_kit::batch::{Failure, files};

use self::monitor::Monitor;
use crate::file::transfer_flags::RateFlag;
use crate::s3_flags::S3Flags;
use crate::{CliError, Context, Output, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl mirror photos --to standby                     one pass, into the context `standby`
  dfsctl mirror --all --to standby --delete --follow    until it is stopped
  dfsctl mirror photos --to standby --limit-rate 10M    reads and sends at 10 MiB/s each
  dfsctl mirror dfs://photos/2026/ --to site2/dfsctl.toml
  dfsctl mirror --all --to standby --dry-run            how far behind is it?
  dfsctl mirror photos --to s3://offsite/photos --s3-credentials offsite.env --allow-plaintext --follow";

/// Copy buckets into a second cluster or an S3 server, keep them up to date, and report the lag
///
/// One way: the current version of each file goes to the same bucket and key, with its content type, metadata, tags and
/// ETag. Missing buckets are created. Files that were written at the destination are never deleted. If the source was
/// restored, rolled back or emptied, the mirror stops and says why. `dfsctl fail-back` is the way back.
///
/// Copies are replaced or deleted only if the destination keeps their old versions for 30 days, as a bucket that the mirror
/// creates does.
///
/// An S3 server gets the files in plaintext, so a new mirror needs --allow-plaintext, and there is no fail-back from it.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MirrorArgs {
    /// Buckets, or folders as dfs://BUCKET/FOLDER/
    #[arg(value_name = "BUCKET", required_unless_present = "all")]
    buckets: Vec<String>,
    /// Every bucket that you can see, also those that are created later
    #[arg(long, conflicts_with = "buckets")]
    all: bool,
    /// The second cluster: a name that `dfsctl context` knows, or a dfsctl.toml. Or an S3 server: s3:// for buckets of the
    /// same names, or s3://BUCKET/PREFIX for one bucket
    #[arg(long, value_name = "CLUSTER")]
    to: String,
    /// Delete the copies of files that the source no longer has
    #[arg(long)]
    delete: bool,
    /// Also replace files that were not mirrored from the source
    #[arg(long)]
    overwrite: bool,
    /// Begin a mirror to an S3 server, although whoever runs it can read the files
    #[arg(long)]
    allow_plaintext: bool,
    /// Mirror into a bucket that is public, or that publishes its files
    #[arg(long)]
    allow_shared: bool,
    /// Replace and delete copies although the destination may not keep them for 30 days, and leave its settings alone.
    /// Ransomware or a mistake at the source can then destroy both copies of a file
    #[arg(long)]
    allow_short_retention: bool,
    /// Count a copy as complete without the tags that the S3 server refuses
    #[arg(long)]
    allow_lost_tags: bool,
    /// For one pass, follow a source that was restored, emptied or made anew. This can destroy the only copy of a file
    #[arg(long, conflicts_with = "follow")]
    force: bool,
    /// Compare only the keys that the change feed names since the last pass. Both sides are still listed once a day, and
    /// whenever the feed may have a gap
    #[arg(long, conflicts_with = "force")]
    incremental: bool,
    /// Pass changes on as they come, until stopped, also through outages, and print a line for each pass. Implies --incremental
    #[arg(long)]
    follow: bool,
    /// A fixed pause between two passes [default: 1s after a change, else 30s]
    #[arg(long, value_name = "TIME", requires = "follow", value_parser = parse_interval)]
    interval: Option<Duration>,
    /// Serve /metrics, /health and /ready here, in plain HTTP and without a credential
    #[arg(long, value_name = "HOST:PORT", requires = "follow")]
    metrics_listen: Option<String>,
    /// Change nothing: count what is pending, and report the lag
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    rate: RateFlag,
    #[command(flatten)]
    s3: S3Flags,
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

fn scope(buckets: &[String], all: bool) -> Result<Scope, CliError> {
    if all {
        return Ok(Scope::AllBuckets);
    }
    buckets.iter().map(|text| parse_folder(text)).collect::<Result<Vec<_>, _>>().map(Scope::Folders)
}

/// The cluster that `name` names. `same`: what to say if that is `this` one.
async fn second_cluster(
    context: &Context,
    name: &str,
    this: &Client,
    same: &str,
) -> Result<(Context, Client), CliError> {
    let other = match name.contains('/') || Path::new(name).extension().is_some_and(|end| end == "toml") {
        true => context.of_cluster(Some(name.into()), None),
        false => context.of_cluster(None, Some(name.to_owned())),
    };
    let client = other.client().await?;
    if this.config().cluster_id == client.config().cluster_id {
        return Err(CliError::usage(same).with_hint("`dfsctl cp -r` copies within a cluster"));
    }
    Ok((other, client))
}

pub(crate) async fn run(args: MirrorArgs, context: &Context) -> Result<(), CliError> {
    let scope = scope(&args.buckets, args.all)?;
    if is_s3(&args.to) {
        // The source has no limit of its own, because all that is read from it is sent.
        let client = args.s3.open(context.output).await?.with_rate_limit(args.rate.limit());
        let server = S3Destination::new(client, &args.to, &scope)?;
        let source = context.client().await?;
        return follow(&args, scope, &source, Destination::S3(&server), context).await?.outcome();
    }
    let S3Flags { s3_endpoint, s3_credentials, .. } = &args.s3;
    if s3_endpoint.is_some() || s3_credentials.is_some() {
        return Err(CliError::usage("an S3 server is named, but --to names a cluster")
            .with_hint("write --to s3://BUCKET, or --to s3:// for buckets of the same names"));
    }
    let source = context.client().await?;
    let (other, destination) =
        second_cluster(context, &args.to, &source, "--to names the source cluster").await?;
    // Either side may be the one behind the slow link.
    let (source, destination) = (args.rate.apply(source), args.rate.apply(destination));
    let report = follow(&args, scope, &source, Destination::Cluster(&destination), context).await?;
    other.keep_known_servers();
    report.outcome()
}

/// Without `--follow`, it returns the report of one pass.
async fn follow(
    args: &MirrorArgs,
    scope: Scope,
    source: &Client,
    destination: Destination<'_>,
    context: &Context,
) -> Result<PassReport, CliError> {
    let monitor = match &args.metrics_listen {
        Some(listen) => Some(Monitor::start(listen).await?),
        None => None,
    };
    context.set_interrupt_message("interrupted; the same command goes on where it stopped");
    let options = MirrorOptions {
        delete: args.delete,
        overwrite: args.overwrite,
        allow_shared: args.allow_shared,
        allow_plaintext: args.allow_plaintext,
        allow_short_retention: args.allow_short_retention,
        allow_lost_tags: args.allow_lost_tags,
        force: args.force,
        dry_run: args.dry_run,
        incremental: args.incremental || args.follow,
        state_dir: dfs_client::config::state_dir(),
    };
    let mut mirror = Mirror::new(source, destination, scope, options, &context.output);
    let mut report = mirror.pass().await;
    loop {
        if let Some(monitor) = &monitor {
            monitor.record(&report);
        }
        print(&report, destination, context.output)?;
        report = match args.interval {
            _ if !args.follow => return Ok(report),
            Some(interval) => {
                tokio::time::sleep(interval).await;
                mirror.pass().await
            }
            None => mirror.next_pass().await,
        };
    }
}

fn print_failures(failed: &[Failure], output: Output) {
    for failure in failed.iter().filter(|_| !output.is_json()) {
        eprintln!("dfsctl: {}", format::printable(&format!("{}: {}", failure.path, failure.message)));
    }
}

fn print(report: &PassReport, destination: Destination<'_>, output: Output) -> Result<(), CliError> {
    print_failures(&report.failed, output);
    output.result(report, || {
        let PassReport { tagged, deleted, unchanged, failures, .. } = report;
        let (copied, size) = (files(report.copied), format::size(report.bytes));
        let sent = match destination {
            Destination::Cluster(_) => format!(", {} of new chunks", format::size(report.sent_bytes)),
            Destination::S3(_) => String::new(),
        };
        let changes = match report.dry_run {
            true => format!("would copy {copied} ({size}), tag {tagged}, delete {deleted}"),
            false => format!("copied {copied} ({size}{sent}), tagged {tagged}, deleted {deleted}"),
        };
        let lag =
            report.lag_seconds.map_or_else(|| "unknown".to_owned(), |seconds| format!("{seconds:.1} s"));
        let synced =
            report.synced_as_of.as_ref().map(|time| format!(", in sync as of {time}")).unwrap_or_default();
        format!("{changes}; {unchanged} unchanged, {failures} failed; lag {lag}{synced}")
    })
}
