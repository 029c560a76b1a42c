//! `dfsctl fail-back`.

use dfs_client::v1::RestorePoint;
use dfs_transfer::mirror::{FailBack, FailBackOptions, FailBackReport, PastFile, Scope};
use dfs_types::{Clock as _, SystemClock};
use tool_kit::address::{Address, is_s3};
use tool_kit::batch::files;
use tool_kit::not_found::nothing_under;

use super::{print_failures, scope, second_cluster};
use crate::file::as_of::{Extent, SourceFiles};
use crate::moment::Moment;
use crate::{CliError, Context, format};

const EXAMPLES: &str = "\
Examples:
  dfsctl fail-back --all --from standby --dry-run    what would it do?
  dfsctl fail-back --all --from standby
  dfsctl fail-back photos --from standby --undelete  after files were deleted here by mistake
  dfsctl fail-back photos --from standby --as-of 2d  after the mirror has followed ransomware";

/// Bring back what changed at a mirror's destination, after a failover or a restore
///
/// Run it against the mirror's source, the site. It fetches what the standby has written, and what the site has lost, and
/// deletes what the standby has deleted. What only the site has changed stays. If both have changed a file, the standby's
/// gets the name, the site's is kept as NAME.conflict-site-VERSION, and the exit code is 4. Afterwards the mirror can go on.
#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FailBackArgs {
    /// Buckets, or folders as dfs://BUCKET/FOLDER/
    #[arg(value_name = "BUCKET", required_unless_present = "all")]
    buckets: Vec<String>,
    /// Every bucket that you can see at the standby
    #[arg(long, conflicts_with = "buckets")]
    all: bool,
    /// The standby: a name that `dfsctl context` knows, or a dfsctl.toml
    #[arg(long, value_name = "CLUSTER")]
    from: String,
    /// Also fetch the copies of files that were deleted at the site
    #[arg(long)]
    undelete: bool,
    /// Fetch the files that the standby had then, and delete nothing: an age such as 2h, or RFC 3339
    #[arg(long, value_name = "MOMENT", value_parser = Moment::parse_with_unit, conflicts_with_all = ["undelete", "force"])]
    as_of: Option<Moment>,
    /// Pass the standby's deletes on also if over half of the site's files would go
    #[arg(long)]
    force: bool,
    /// Change nothing: count what would be done, and name the conflicts
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(args: FailBackArgs, context: &Context) -> Result<(), CliError> {
    let scope = scope(&args.buckets, args.all)?;
    if is_s3(&args.from) {
        return Err(CliError::usage("there is no fail-back from an S3 server")
            .with_hint("`dfsctl import` copies its objects into a new bucket"));
    }
    let as_of = args.as_of.map(Moment::past_unix_ms).transpose()?;
    let site = context.client().await?;
    let (other, standby) = second_cluster(context, &args.from, &site, "--from names this cluster").await?;
    context.set_interrupt_message("interrupted; the same command goes on where it stopped");
    let options = FailBackOptions {
        undelete: args.undelete,
        force: args.force,
        dry_run: args.dry_run,
        state_dir: dfs_client::config::state_dir(),
    };
    let fail_back = FailBack { site: &site, standby: &standby, options, reporter: &context.output };
    let report = match as_of {
        Some(unix_ms) => run_as_of(&fail_back, &scope, unix_ms).await?,
        None => fail_back.run(&scope).await,
    };
    other.keep_known_servers();
    print_failures(&report.failed, context.output);
    context.output.result(&report, || text(&report))?;
    if report.deleted_at_site > 0 {
        context
            .output
            .note("the standby has copies of files that were deleted here; --undelete fetches them");
    }
    report.outcome()
}

async fn run_as_of(
    fail_back: &FailBack<'_>,
    scope: &Scope,
    unix_ms: u64,
) -> Result<FailBackReport, CliError> {
    let mut report = FailBackReport { dry_run: fail_back.options.dry_run, ..FailBackReport::default() };
    let mut has_files = false;
    for folder in scope.folders(fail_back.standby).await? {
        match fetch_as_of(fail_back, &folder, unix_ms, &mut report).await {
            Ok(false) if matches!(scope, Scope::Folders(_)) => {
                report.fail(&folder.folder(), nothing_then(&folder, unix_ms))
            }
            Ok(found) => has_files |= found,
            Err(error) => report.fail(&folder.folder(), error),
        }
    }
    if !has_files && report.failures == 0 {
        report.fail("/", CliError::failed(format!("the standby had no files at {}", format::time(unix_ms))));
    }
    Ok(report)
}

/// False: the standby had no files in the folder then.
async fn fetch_as_of(
    fail_back: &FailBack<'_>,
    folder: &Address,
    unix_ms: u64,
    report: &mut FailBackReport,
) -> Result<bool, CliError> {
    let point = RestorePoint { as_of_unix_ms: Some(unix_ms), deleted_since_unix_ms: 0 };
    let past = SourceFiles::at(fail_back.standby, folder, Extent::Tree, point).await?;
    if past.is_empty() {
        return Ok(false);
    }
    // Without the feed, only what the bucket keeps shows that no deleted file is missing.
    let protection = fail_back.standby.bucket(&folder.bucket).await?.protection;
    let kept_ms =
        protection.filter(|one| !one.quota_evicts).map_or(0, |one| one.retention_ms.unwrap_or(u64::MAX));
    if past.is_partial && unix_ms.saturating_add(kept_ms) < SystemClock::new().unix_millis() {
        let message = "the standby's history may not reach back so far, so files that were deleted since may be missing. The \
                       others are fetched";
        report.fail(&folder.folder(), CliError::failed(message));
    }
    past.failed.into_iter().for_each(|failure| report.add_failure(failure));
    let base = folder.folder();
    let versions = past.versions.into_iter();
    let versions = versions.map(|one| PastFile {
        path_then: format!("{base}{}", one.name),
        path: one.path,
        version: one.version,
    });
    fail_back.fetch_past(folder, versions.collect(), report).await.map(|()| true)
}

fn nothing_then(folder: &Address, unix_ms: u64) -> CliError {
    let message = format!("the standby had no files here at {}", format::time(unix_ms));
    CliError { message, ..nothing_under(folder) }
}

fn text(report: &FailBackReport) -> String {
    let conflicts = report.conflicted.iter().map(|conflict| {
        let what = match &conflict.kept_as {
            Some(name) => format!("differs on both sides; the site's is kept as {name}"),
            None => "stays: the standby has deleted it, but may not have had this version".to_owned(),
        };
        format::printable(&format!("conflict: {} {what}", conflict.path))
    });
    let FailBackReport { tagged, deleted, unchanged, changed_at_site, deleted_at_site, only_at_site, .. } =
        report;
    let (copied, size) = (files(report.copied), format::size(report.bytes));
    let changes = match report.dry_run {
        true => format!("would copy {copied} ({size}), tag {tagged}, delete {deleted}"),
        false => format!("copied {copied} ({size}), tagged {tagged}, deleted {deleted}"),
    };
    let summary = format!(
        "{changes}; {unchanged} unchanged, {} in conflict, {} failed; at the site alone {changed_at_site} changed, \
         {deleted_at_site} deleted, {only_at_site} new",
        report.conflicts, report.failures
    );
    conflicts.chain([summary]).collect::<Vec<_>>().join("\n")
}
