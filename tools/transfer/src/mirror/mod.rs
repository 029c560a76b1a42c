//! Makes buckets of a second cluster or an S3 server follow those of a cluster, and brings back what changed at a second cluster
//! during a failover.
//!
//! Both are clients of the two sides. They compare what each side has instead of replaying changes, so nothing is missed however
//! long either was away. The change feeds only tell a mirror which keys to compare (`pass.rs`). One rule protects the data: **a file
//! is replaced or deleted only if the other side is known to have had it** (`history.rs`). Every change is conditional on the
//! version that was compared. What the source has done by mistake, the destination's old versions undo (`protection.rs`).

mod apply;
mod attributes;
mod bookmark;
mod checkpoint;
mod compare;
mod delete_guard;
mod fail_back;
mod failover;
mod files;
mod follow;
mod hidden;
mod history;
mod key_changes;
mod last_files;
mod marker;
mod pass;
mod plan;
mod protection;
mod report;
mod s3;
mod survey;
mod target;
mod tracking;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use dfs_client::{Client, DfsError, ErrorCode};
use dfs_types::{Clock as _, SystemClock};
use tokio::sync::Notify;
use tokio::time::Instant;
use tool_kit::address::Address;
use tool_kit::{CliError, Reporter};

use self::checkpoint::CheckpointFile;
pub use self::fail_back::{FailBack, FailBackConflict, FailBackOptions, FailBackReport, PastFile};
use self::files::{Side, Transfers};
use self::follow::Alarm;
use self::pass::Pass;
pub use self::report::PassReport;
use self::report::{SOURCE_DIVERGED, stop};
pub use self::s3::S3Destination;
use self::target::Target;

#[derive(Clone, Debug)]
pub enum Scope {
    /// Every bucket that the caller can see.
    AllBuckets,
    Folders(Vec<Address>),
}

impl Scope {
    pub async fn folders(&self, client: &Client) -> Result<Vec<Address>, CliError> {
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
    /// Writes into a bucket that is public. The policies that protect files at the source are not mirrored.
    pub allow_shared: bool,
    /// Begins a mirror to an S3 server, whose operator can read the copies.
    pub allow_plaintext: bool,
    /// Replaces and deletes copies whatever the destination keeps, and leaves the settings of its buckets alone.
    pub allow_short_retention: bool,
    /// A copy is complete without the tags that an S3 server has refused.
    pub allow_lost_tags: bool,
    /// Takes the source as it is, also where that destroys the only copy of a file.
    pub force: bool,
    pub dry_run: bool,
    /// Compares only the keys that the change feeds name, where the checkpoint allows it.
    pub incremental: bool,
    /// Where checkpoints are kept.
    pub state_dir: Option<PathBuf>,
}

#[derive(Clone, Copy)]
pub enum Destination<'a> {
    Cluster(&'a Client),
    S3(&'a S3Destination),
}

pub struct Mirror<'a> {
    source: Side<'a>,
    destination: Target<'a>,
    scope: Scope,
    options: MirrorOptions,
    reporter: &'a dyn Reporter,
    /// When the last pass over all folders began that had no failure.
    synced_ms: Option<u64>,
    /// Those of the last round.
    folders: Vec<Folder>,
    /// The failures and stops of that round that belong to none of them.
    other_failures: (u64, u64),
    round_ended: Instant,
    wake: Arc<Notify>,
}

struct Folder {
    address: Address,
    checkpoint: CheckpointFile,
    /// Of the source's feed. None: the last pass has failed as a whole, or the next must be a full one.
    cursor: Option<u64>,
    alarm: Option<Alarm>,
    /// The failures and stops of its last pass.
    failures: (u64, u64),
}

impl Folder {
    fn has_changed(&self) -> bool {
        self.alarm.as_ref().is_some_and(Alarm::has_rung)
    }
}

impl<'a> Mirror<'a> {
    pub fn new(
        source: &'a Client,
        destination: Destination<'a>,
        scope: Scope,
        options: MirrorOptions,
        reporter: &'a dyn Reporter,
    ) -> Self {
        Self {
            source: Side { client: source, name: "source" },
            destination: match destination {
                Destination::Cluster(client) => Target::Cluster(Side { client, name: "destination" }),
                Destination::S3(s3) => Target::S3(s3),
            },
            scope,
            options,
            reporter,
            synced_ms: None,
            folders: Vec::new(),
            other_failures: (0, 0),
            round_ended: Instant::now(),
            wake: Arc::default(),
        }
    }

    /// A round: compares and updates every folder once. A folder that fails does not keep the others back.
    pub async fn pass(&mut self) -> PassReport {
        let report = self.pass_over(true).await;
        self.round_ended = Instant::now();
        report
    }

    /// Outside a round it leaves out the folders that have not changed, and counts the failures of their last pass.
    async fn pass_over(&mut self, is_round: bool) -> PassReport {
        let clock = SystemClock::new();
        let began_ms = clock.unix_millis();
        let covers_all = is_round
            || (matches!(self.scope, Scope::Folders(_)) && self.folders.iter().all(Folder::has_changed));
        let mut report = PassReport::new(self.options.dry_run);
        if let Err(error) = self.mirror_all(is_round, &mut report).await {
            report.fail("/", error);
            self.folders.iter_mut().for_each(|folder| folder.cursor = None);
        }
        if covers_all && report.is_synced() {
            self.synced_ms = Some(began_ms);
        }
        report.set_lag(self.synced_ms, clock.unix_millis());
        report
    }

    async fn mirror_all(&mut self, is_round: bool, report: &mut PassReport) -> Result<(), CliError> {
        self.check_no_recovery().await?;
        if is_round {
            self.find_folders().await?;
        }
        self.check_plaintext_consent().await?;
        let transfers = Transfers::new();
        let _shown = self.reporter.follow(&transfers.progress, Some(0));
        let pass = Pass {
            source: self.source,
            destination: self.destination,
            options: &self.options,
            transfers: &transfers,
            reporter: self.reporter,
            retry_all: is_round,
        };
        for folder in &mut self.folders {
            if !is_round && !folder.has_changed() {
                report.add_standing(folder.failures);
                continue;
            }
            folder.alarm.take_if(|alarm| alarm.has_rung());
            let before = (report.failures, report.stopped);
            folder.cursor = match pass.mirror(&folder.address, &mut folder.checkpoint, report).await {
                Ok(cursor) => cursor,
                Err(error) => {
                    report.fail(&folder.address.folder(), error);
                    None
                }
            };
            folder.failures = report.failures_since(before);
        }
        report.sent_bytes = transfers.sent_bytes();
        let before = (report.failures, report.stopped);
        if !is_round {
            report.add_standing(self.other_failures);
        } else if matches!(self.scope, Scope::AllBuckets) && report.failures == 0 {
            // After a failure the destination may be away, and asking it would only add another.
            self.report_lost_buckets(report).await?;
        }
        self.other_failures = report.failures_since(before);
        Ok(())
    }

    async fn find_folders(&mut self) -> Result<(), CliError> {
        let found =
            self.scope.folders(self.source.client).await.map_err(|error| files::on("source", error))?;
        let mut known: BTreeMap<_, _> =
            self.folders.drain(..).map(|folder| (folder.address.path(), folder)).collect();
        for address in found {
            let folder = known.remove(&address.path()).unwrap_or_else(|| {
                let checkpoint = self.checkpoint(&address);
                Folder { address, checkpoint, cursor: None, alarm: None, failures: (0, 0) }
            });
            self.folders.push(folder);
        }
        Ok(())
    }

    fn checkpoint(&self, folder: &Address) -> CheckpointFile {
        CheckpointFile::new(self.options.state_dir.as_deref(), self.source.client, self.destination, folder)
    }

    /// Only a new mirror needs the flag, because a second copy that stops is the greater danger.
    async fn check_plaintext_consent(&mut self) -> Result<(), CliError> {
        let Target::S3(server) = self.destination else { return Ok(()) };
        if self.options.allow_plaintext || self.options.dry_run || self.folders.is_empty() {
            return Ok(());
        }
        self.options.allow_plaintext = self.has_begun().await?;
        if self.options.allow_plaintext {
            return Ok(());
        }
        // The way out is part of the message, because a mirror that follows prints no hints.
        Err(CliError::usage(format!(
            "nothing was copied, because {} would get the files in plaintext, and there is no fail-back from it. `dfsctl cluster \
             backup --content` makes an encrypted copy. If the server may read the files, add --allow-plaintext",
            server.url()
        )))
    }

    /// Whether one of the folders has a checkpoint, or copies at the destination.
    async fn has_begun(&self) -> Result<bool, CliError> {
        if self.folders.iter().any(|folder| folder.checkpoint.exists()) {
            return Ok(true);
        }
        for Folder { address, .. } in &self.folders {
            if self.destination.find_bucket(&address.bucket).await?.is_some()
                && self.destination.has_copies(address).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn check_no_recovery(&self) -> Result<(), CliError> {
        match self.source.client.status().await {
            Ok(status) if status.recovery.is_some() && !self.options.dry_run => {
                let message = format!(
                    "the source is in a recovery, and the destination may have newer files: fetch those with {}, then run \
                     `dfsctl cluster end-recovery`",
                    self.destination.ways_back().0
                );
                Err(stop(SOURCE_DIVERGED, message))
            }
            // A restricted key may not ask. The source's history then tells, file by file.
            Err(error) if error.code != ErrorCode::PermissionDenied => Err(error.context("source").into()),
            _ => Ok(()),
        }
    }

    /// Names the mirrored buckets that the source lacks, or no longer shows. They would pass for being in sync.
    async fn report_lost_buckets(&self, report: &mut PassReport) -> Result<(), CliError> {
        let unknown = |error| files::on("cannot tell whether the source has lost a bucket", error);
        for folder in self.destination.buckets().await.map_err(unknown)? {
            if self.folders.iter().any(|present| present.address == folder) {
                continue;
            }
            let checkpoint = self.checkpoint(&folder);
            if self.options.force {
                if !self.options.dry_run {
                    checkpoint.remove();
                }
            } else if checkpoint.exists()
                || (self.folders.is_empty() && self.destination.has_copies(&folder).await?)
            {
                let message = format!(
                    "the source has lost this bucket, or the mirror's key may no longer see it. Its copies stay, and {} brings \
                     them back. If the bucket was removed on purpose, remove it at the destination too, or run one pass with --force",
                    self.destination.ways_back().0
                );
                report.fail(&folder.folder(), stop(SOURCE_DIVERGED, message));
            }
        }
        if self.folders.is_empty() && report.failures == 0 {
            let message =
                "the source has no bucket that the mirror's key may see: create one, or give the key access";
            report.fail("/", DfsError::new(ErrorCode::BucketNotFound, message).into());
        }
        Ok(())
    }
}
