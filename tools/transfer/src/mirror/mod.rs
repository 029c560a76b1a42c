//! Makes buckets of a second cluster follow those of the first, and brings back what changed there during a failover.
//!
//! Both are clients of the two clusters. They compare whole listings instead of replaying changes, so nothing is missed however
//! long either side was away. One rule protects the data: **a file is replaced or deleted only if the other cluster is known to
//! have had it** (`history.rs`). Every change is conditional on the version that was listed.

mod attributes;
mod checkpoint;
mod delete_guard;
mod fail_back;
mod failover;
mod files;
mod history;
mod key_changes;
mod marker;
mod pass;
mod plan;
mod report;
mod survey;

use std::collections::BTreeMap;
use std::path::PathBuf;

use dfs_client::{Client, ErrorCode};
use dfs_types::{Clock as _, SystemClock};
use tool_kit::address::Address;
use tool_kit::{CliError, Reporter};

use self::checkpoint::CheckpointFile;
use self::delete_guard::RecentDeletes;
pub use self::fail_back::{FailBack, FailBackConflict, FailBackOptions, FailBackReport};
use self::files::Transfers;
use self::pass::Pass;
pub use self::report::PassReport;
use self::report::{SOURCE_DIVERGED, stop};

#[derive(Clone, Debug)]
pub enum Scope {
    /// Every bucket that the caller can see.
    AllBuckets,
    Folders(Vec<Address>),
}

impl Scope {
    async fn folders(&self, client: &Client) -> Result<Vec<Address>, CliError> {
        Ok(match self {
            Self::Folders(named) => named.clone(),
            Self::AllBuckets => {
                let buckets = client.buckets().await?;
                buckets
                    .into_iter()
                    .map(|bucket| Address { bucket: bucket.name, key: String::new() })
                    .collect()
            }
        })
    }
}

#[derive(Clone, Debug, Default)]
pub struct MirrorOptions {
    pub delete: bool,
    pub overwrite: bool,
    /// Takes the source as it is, also where that destroys the only copy of a file.
    pub force: bool,
    pub dry_run: bool,
    /// Where checkpoints are kept.
    pub state_dir: Option<PathBuf>,
}

pub struct Mirror<'a> {
    source: &'a Client,
    destination: &'a Client,
    scope: Scope,
    options: MirrorOptions,
    reporter: &'a dyn Reporter,
    /// When the last pass without a failure began.
    synced_ms: Option<u64>,
    recent_deletes: BTreeMap<String, RecentDeletes>,
}

impl<'a> Mirror<'a> {
    pub fn new(
        source: &'a Client,
        destination: &'a Client,
        scope: Scope,
        options: MirrorOptions,
        reporter: &'a dyn Reporter,
    ) -> Self {
        Self {
            source,
            destination,
            scope,
            options,
            reporter,
            synced_ms: None,
            recent_deletes: BTreeMap::new(),
        }
    }

    /// Compares and updates every folder once. A folder that fails does not keep the others back.
    pub async fn pass(&mut self) -> PassReport {
        let clock = SystemClock::new();
        let began_ms = clock.unix_millis();
        let mut report = PassReport::new(self.options.dry_run);
        if let Err(error) = self.mirror_all(&mut report).await {
            report.fail("/", error);
        }
        if report.is_synced() {
            self.synced_ms = Some(began_ms);
        }
        report.set_lag(self.synced_ms, clock.unix_millis());
        report
    }

    async fn mirror_all(&mut self, report: &mut PassReport) -> Result<(), CliError> {
        self.check_no_recovery().await?;
        let folders = self.scope.folders(self.source).await.map_err(|error| files::on("source", error))?;
        let transfers = Transfers::new();
        let _shown = self.reporter.follow(&transfers.progress, Some(0));
        let pass = Pass {
            source: self.source,
            destination: self.destination,
            options: &self.options,
            transfers: &transfers,
            reporter: self.reporter,
        };
        for folder in &folders {
            let recent = self.recent_deletes.entry(folder.folder()).or_default();
            if let Err(error) = pass.mirror(folder, recent, report).await {
                report.fail(&folder.folder(), error);
            }
        }
        report.sent_bytes = transfers.progress.snapshot().sent_bytes;
        // After a failure the destination may be away, and asking it would only add another.
        if matches!(self.scope, Scope::AllBuckets) && self.options.delete && report.failures == 0 {
            self.report_lost_buckets(&folders, report).await?;
        }
        Ok(())
    }

    async fn check_no_recovery(&self) -> Result<(), CliError> {
        match self.source.status().await {
            Ok(status) if status.recovery.is_some() && !self.options.dry_run => Err(stop(
                SOURCE_DIVERGED,
                "the source is in a recovery, and the destination may have newer files: fetch those with `dfsctl fail-back`, \
                 then run `dfsctl cluster end-recovery`",
            )),
            // A restricted key may not ask. The source's history then tells, file by file.
            Err(error) if error.code != ErrorCode::PermissionDenied => Err(error.context("source").into()),
            _ => Ok(()),
        }
    }

    /// Names the mirrored buckets that the source lacks. Otherwise a source without any bucket would be in sync.
    async fn report_lost_buckets(
        &self,
        present: &[Address],
        report: &mut PassReport,
    ) -> Result<(), CliError> {
        let all = Scope::AllBuckets.folders(self.destination).await;
        for folder in all.map_err(|error| files::on("destination", error))? {
            if present.contains(&folder) {
                continue;
            }
            let checkpoint = CheckpointFile::new(
                self.options.state_dir.as_deref(),
                self.source,
                self.destination,
                &folder,
            );
            if self.options.force {
                if !self.options.dry_run {
                    checkpoint.remove();
                }
            } else if (checkpoint.exists() || present.is_empty())
                && files::has_copies(self.destination, &folder).await?
            {
                let message = "the source has lost this bucket, and its copies stay. `dfsctl fail-back` brings them back. If the \
                               bucket was removed on purpose, remove it at the destination too, or run one pass with --force";
                report.fail(&folder.folder(), stop(SOURCE_DIVERGED, message));
            }
        }
        Ok(())
    }
}
