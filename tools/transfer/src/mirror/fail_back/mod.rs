//! Brings what changed at the standby back to the site, so that the mirror can go on.
//!
//! Each file that is sent gets the site's marker at the standby. So an interrupted fail-back can be repeated, and the next pass of
//! the mirror finds its own copies. Deletes come last, and only if everything else has arrived.

mod as_of;
mod merge;
mod report;
mod steps;

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use dfs_client::Client;
use dfs_client::v1::{self, FileInfo};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::address::Address;
use tool_kit::not_found::nothing_under;
use tool_kit::{CliError, Exit, Reporter, format};

pub use self::as_of::PastFile;
use self::merge::{Merge, Step};
pub use self::report::{FailBackConflict, FailBackReport};
use self::steps::Steps;
use super::Scope;
use super::checkpoint::CheckpointFile;
use super::delete_guard::{count_renamed, is_mass_delete};
use super::files::{CONCURRENT_FILES, Side, Transfers, is_unedited_copy, on, pairs};
use super::last_files::{last_files, waits};
use super::marker::MARKER;
use super::report::{TOO_MANY_DELETES, stop};

/// Of files that were sent, for telling renames from deletes. Beyond it, the delete guard is stricter.
const MAX_HELD_FILES: usize = 100_000;

#[derive(Clone, Debug, Default)]
pub struct FailBackOptions {
    /// Also sends the copies of files that were deleted at the site.
    pub undelete: bool,
    /// Deletes also if most of the site's files would go.
    pub force: bool,
    pub dry_run: bool,
    /// Where the mirror has kept its checkpoints.
    pub state_dir: Option<PathBuf>,
}

pub struct FailBack<'a> {
    pub site: &'a Client,
    pub standby: &'a Client,
    pub options: FailBackOptions,
    pub reporter: &'a dyn Reporter,
}

/// What the first half leaves for the deletes.
#[derive(Default)]
struct Listed {
    site_files: u64,
    standby_files: u64,
    only_at_site: Vec<FileInfo>,
    sent: Vec<FileInfo>,
    /// Indexes into `sent` by marker: the copies that were renamed or copied at the standby.
    moved: HashMap<String, usize>,
}

impl FailBack<'_> {
    pub async fn run(&self, scope: &Scope) -> FailBackReport {
        let mut report = FailBackReport { dry_run: self.options.dry_run, ..FailBackReport::default() };
        let transfers = Transfers::new();
        let _shown = self.reporter.follow(&transfers.progress, Some(0));
        match scope.folders(self.standby).await {
            Ok(folders) => {
                for folder in &folders {
                    if let Err(error) = self.folder(folder, &transfers, &mut report).await {
                        report.fail(&folder.folder(), error);
                    }
                }
            }
            Err(error) => report.fail("/", on("standby", error)),
        }
        report.sent_bytes = transfers.progress.snapshot().sent_bytes;
        report
    }

    fn sides(&self) -> (Side<'_>, Side<'_>) {
        (Side { client: self.site, name: "site" }, Side { client: self.standby, name: "standby" })
    }

    /// The site's and the standby's. The site's is created if it is missing, except in a dry run.
    async fn buckets(&self, folder: &Address) -> Result<(Option<v1::Bucket>, v1::Bucket), CliError> {
        let (site, standby) = self.sides();
        let standby_bucket = standby.bucket(&folder.bucket).await?;
        let site_bucket = match site.find_bucket(&folder.bucket).await? {
            None if !self.options.dry_run => Some(site.create_bucket_like(&standby_bucket).await?),
            found => found,
        };
        Ok((site_bucket, standby_bucket))
    }

    async fn folder(
        &self,
        folder: &Address,
        transfers: &Transfers,
        report: &mut FailBackReport,
    ) -> Result<(), CliError> {
        let (site, standby) = self.sides();
        let (site_bucket, standby_bucket) = self.buckets(folder).await?;
        let file = CheckpointFile::new(self.options.state_dir.as_deref(), self.site, standby.into(), folder);
        let checkpoint = site_bucket.as_ref().map(|bucket| file.load(bucket)).unwrap_or_default();
        let sides = ((site, site_bucket.as_ref()), (standby, &standby_bucket));
        let merge = Merge::new(folder, sides.0, sides.1, checkpoint, self.options.undelete).await?;
        let (dry_run, site_has_losses) =
            (self.options.dry_run, site_bucket.is_some() && site.has_losses(folder).await?);
        let steps = Steps { site, standby, markers: &merge.markers, transfers, dry_run, site_has_losses };

        let (failures, began) = (report.failures, standby.position(folder).await?);
        let listed = send_changes(folder, site_bucket.is_some(), &merge, &steps, report).await?;
        if listed.site_files + listed.standby_files == 0 && !folder.key.is_empty() {
            return Err(nothing_under(folder).with_hint("name a bucket or a folder, not a file"));
        }
        let deletes = find_deletes(&merge, &steps, &listed, report).await;
        if deletes.is_empty() {
            return Ok(());
        }
        if report.failures > failures {
            let count = deletes.len();
            return Err(CliError::failed(format!(
                "the deletes ({count}) wait until the other files have arrived"
            )));
        }
        let mut lost = deletes.len() as u64;
        if !self.options.force && is_mass_delete(lost, listed.site_files, listed.sent.len() as u64) {
            let added = (steps.holder_of_sent().into(), listed.sent.iter().collect());
            lost -= count_renamed((site.into(), deletes.clone()), added).await?;
            if is_mass_delete(lost, listed.site_files, listed.sent.len() as u64) {
                let message = format!(
                    "the standby has deleted {lost} of the site's {} files, which stay. --force deletes them; \
                     `dfsctl mirror` copies them to the standby again",
                    listed.site_files
                );
                return Err(stop(TOO_MANY_DELETES, message));
            }
        }
        let paths: BTreeSet<&str> = deletes.iter().map(|file| file.path.as_str()).collect();
        let kept = match self.options.dry_run {
            true => BTreeSet::new(),
            false => last_files(folder, (site, &paths), (standby, began)).await?,
        };
        let (steps, kept) = (&steps, &kept);
        let outcomes = stream::iter(deletes).map(|file| async move {
            (file, if kept.contains(file.path.as_str()) { Err(waits()) } else { steps.delete(file).await })
        });
        let mut outcomes = std::pin::pin!(outcomes.buffer_unordered(CONCURRENT_FILES));
        while let Some((file, outcome)) = outcomes.next().await {
            match outcome {
                Ok(()) => {
                    report.deleted += 1;
                    let verb = if self.options.dry_run { "would delete" } else { "deleted" };
                    self.reporter.note(&format::printable(&format!("{verb} dfs:/{}", file.path)));
                }
                Err(error) if error.exit == Exit::Unavailable => return Err(error),
                Err(error) => report.fail(&file.path, error),
            }
        }
        Ok(())
    }
}

/// Handles every key that the standby has.
async fn send_changes(
    folder: &Address,
    has_site: bool,
    merge: &Merge<'_>,
    steps: &Steps<'_>,
    report: &mut FailBackReport,
) -> Result<Listed, CliError> {
    let outcomes = pairs(folder, has_site.then_some(steps.site), Some(steps.standby)).map_ok(
        |(_, (file, copy))| async move {
            let outcome = match &copy {
                Some(copy) => Some(merge_key(merge, steps, file.as_ref(), copy).await),
                None => None,
            };
            Ok((file, copy.zip(outcome)))
        },
    );
    let mut outcomes = std::pin::pin!(outcomes.try_buffer_unordered(CONCURRENT_FILES));
    let mut listed = Listed::default();
    while let Some((file, handled)) = outcomes.try_next().await? {
        listed.site_files += u64::from(file.is_some());
        steps.transfers.progress.add_file();
        let Some((copy, outcome)) = handled else {
            listed.only_at_site.extend(file);
            continue;
        };
        listed.standby_files += 1;
        match outcome {
            Ok((step, version)) => {
                report.count(step, file.as_ref(), &copy);
                if matches!(step, Step::Send | Step::KeepBoth) && listed.sent.len() < MAX_HELD_FILES {
                    if let Some(marker) = copy.user_metadata.get(MARKER) {
                        listed.moved.insert(marker.clone(), listed.sent.len());
                    }
                    listed.sent.push(FileInfo { version: version.unwrap_or(copy.version), ..copy });
                }
            }
            Err(error) => {
                let is_outage = error.exit == Exit::Unavailable;
                report.fail(&copy.path, error);
                if is_outage {
                    // Without one of the clusters, every further file would wait for its own time-out.
                    steps.site.find_bucket(&folder.bucket).await?;
                    steps.standby.bucket(&folder.bucket).await?;
                }
            }
        }
    }
    Ok(listed)
}

/// Returns the step, and the site's new version if there is one.
async fn merge_key(
    merge: &Merge<'_>,
    steps: &Steps<'_>,
    file: Option<&FileInfo>,
    copy: &FileInfo,
) -> Result<(Step, Option<u64>), CliError> {
    let step = steps.unless_lost(merge.step(file, copy).await?, file).await?;
    Ok((step, steps.take(step, file, copy).await?))
}

/// Those of the files that only the site has which the standby has deleted.
async fn find_deletes<'l>(
    merge: &Merge<'_>,
    steps: &Steps<'_>,
    listed: &'l Listed,
    report: &mut FailBackReport,
) -> Vec<&'l FileInfo> {
    let verdicts = stream::iter(&listed.only_at_site).map(|file| async move {
        let moved = listed.moved.get(&merge.markers.value(&file.path, file.version));
        let was_moved = match moved.map(|index| &listed.sent[*index]).filter(|sent| sent.tags == file.tags) {
            Some(sent) => is_unedited_copy((steps.site, file), (steps.holder_of_sent(), sent)).await,
            None => Ok(false),
        };
        let verdict = match was_moved {
            Ok(true) => Ok(merge::Absence::Deleted),
            Ok(false) => merge.absence(file).await,
            Err(error) => Err(error),
        };
        // A change of tags that cannot be seen would be no conflict.
        let is_delete = matches!(verdict, Ok(merge::Absence::Deleted));
        (file, if is_delete { steps.site.ensure_labels_shown(file).and(verdict) } else { verdict })
    });
    let mut verdicts = std::pin::pin!(verdicts.buffer_unordered(CONCURRENT_FILES));
    let mut deletes = Vec::new();
    while let Some((file, verdict)) = verdicts.next().await {
        match verdict {
            Ok(merge::Absence::Deleted) => deletes.push(file),
            Ok(merge::Absence::DeletedAnother) => report.conflict(&file.path, None),
            Ok(merge::Absence::NeverHad) => report.only_at_site += 1,
            Err(error) => {
                let is_outage = error.exit == Exit::Unavailable;
                report.fail(&file.path, error);
                if is_outage {
                    break;
                }
            }
        }
    }
    deletes
}
