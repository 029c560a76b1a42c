//! The second half of a pass: makes the changes that a survey has found. Deletes come last, so that a renamed file is never
//! missing under both names, and no folder is empty for a moment.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};

use dfs_client::ErrorCode;
use dfs_client::v1::FileInfo;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::{CliError, Exit};

use super::MirrorOptions;
use super::bookmark::OwnWrites;
use super::compare::{Change, Comparison};
use super::files::{CONCURRENT_FILES, Transfers};
use super::hidden::Suspects;
use super::last_files::{last_files, waits};
use super::loss_guard::MAX_NOTED_CHANGES;
use super::losses::digest;
use super::plan::Action;
use super::report::{PassReport, SOURCE_DIVERGED, stop};
use super::survey::Survey;
use super::target::Written;
use super::tracking::note_failed;

#[derive(Default)]
pub(super) struct Applied {
    pub failed: BTreeSet<String>,
    /// Under keys that had no copy.
    pub new_copies: u64,
    pub deleted: u64,
    /// The digests of the paths whose change has failed, or was out of date.
    pub undone: HashSet<u64>,
    pub writes: OwnWrites,
}

/// The deletes that are left to a later pass.
pub(super) enum Waiting {
    /// By the digests of their paths.
    Renamed(HashSet<u64>),
    All,
}

impl Waiting {
    fn reason(&self, path: &str) -> Option<CliError> {
        let until = match self {
            Self::Renamed(paths) => paths.contains(&digest(path)).then_some("its new name has arrived")?,
            Self::All => "a later pass has checked that the source is not losing most of its files",
        };
        Some(CliError::failed(format!("its delete waits until {until}")))
    }
}

pub(super) struct Applier<'a> {
    comparison: &'a Comparison<'a>,
    options: &'a MirrorOptions,
    transfers: &'a Transfers,
    applied: RefCell<Applied>,
    waiting: Waiting,
    suspects: RefCell<Suspects>,
}

impl<'a> Applier<'a> {
    pub fn new(comparison: &'a Comparison<'a>, options: &'a MirrorOptions, transfers: &'a Transfers) -> Self {
        let waiting = Waiting::Renamed(HashSet::new());
        Self {
            comparison,
            options,
            transfers,
            applied: RefCell::default(),
            waiting,
            suspects: RefCell::default(),
        }
    }

    /// All but the deletes, which it returns.
    pub async fn make_copies(
        &self,
        survey: &mut Survey,
        report: &mut PassReport,
    ) -> Result<Vec<Change>, CliError> {
        let (deletes, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut survey.changes).into_iter().partition(Change::is_delete);
        if survey.overflowed {
            let mut batches = self.comparison.listed();
            while let Some(batch) = batches.try_next().await? {
                self.apply_all(batch.into_iter().filter(|change| !change.is_delete()).collect(), report)
                    .await?;
            }
        } else {
            report.unchanged += survey.unchanged;
            self.apply_all(others, report).await?;
        }
        Ok(deletes)
    }

    pub fn applied(&mut self) -> &Applied {
        self.applied.get_mut()
    }

    pub fn leave(&mut self, waiting: Waiting) {
        self.waiting = waiting;
    }

    pub async fn make_deletes(
        self,
        survey: &Survey,
        deletes: Vec<Change>,
        report: &mut PassReport,
    ) -> Result<Applied, CliError> {
        if deletes.len() as u64 == survey.deletes {
            self.delete_all(deletes, report).await?;
        } else {
            self.delete_listed(survey.deletes as usize, report).await?;
        }
        // After the deletes, because one of them may have taken the object that was in the way.
        self.fail_hidden(report).await?;
        Ok(self.applied.into_inner())
    }

    async fn fail_hidden(&self, report: &mut PassReport) -> Result<(), CliError> {
        let mut fail = |path: &str, error: CliError| {
            let failed = &mut self.applied.borrow_mut().failed;
            if !failed.contains(path) {
                note_failed(failed, path);
                report.fail(path, error);
            }
        };
        let suspects = self.suspects.take();
        suspects.find_hidden(self.comparison, &mut fail).await
    }

    /// Reads the listings again. Only as many copies are deleted as the survey has checked, and the next pass gets the others.
    async fn delete_listed(&self, mut allowed: usize, report: &mut PassReport) -> Result<(), CliError> {
        let mut batches = self.comparison.listed();
        while let Some(mut batch) = batches.try_next().await? {
            batch.retain(Change::is_delete);
            for change in batch.split_off(allowed.min(batch.len())) {
                note_failed(&mut self.applied.borrow_mut().failed, &change.path);
            }
            allowed -= batch.len();
            self.delete_all(batch, report).await?;
        }
        Ok(())
    }

    async fn delete_all(&self, mut deletes: Vec<Change>, report: &mut PassReport) -> Result<(), CliError> {
        let Comparison { source, destination, folder, .. } = *self.comparison;
        for change in &mut deletes {
            change.failure = self.waiting.reason(&change.path);
        }
        if let Some(holder) = destination.cluster().filter(|_| !self.options.dry_run) {
            let due = deletes.iter().filter(|change| change.failure.is_none());
            let paths = due.map(|change| change.path.as_str()).collect();
            let kept = last_files(folder, (holder, &paths), (source, 0)).await?;
            let kept: BTreeSet<String> = kept.into_iter().map(str::to_owned).collect();
            for change in deletes.iter_mut().filter(|change| kept.contains(&change.path)) {
                change.failure = Some(waits());
            }
        }
        self.apply_all(deletes, report).await
    }

    async fn apply_all(&self, changes: Vec<Change>, report: &mut PassReport) -> Result<(), CliError> {
        let Comparison { source, destination, folder, .. } = *self.comparison;
        let outcomes = stream::iter(changes).map(|mut change| async move {
            let outcome = match change.failure.take() {
                Some(error) => Err(error),
                None => self.apply(&change).await,
            };
            if outcome.as_ref().is_err_and(|error| error.exit == Exit::Unavailable) {
                // Without one of the two sides, every further file would wait for its own time-out.
                destination.find_bucket(&folder.bucket).await?;
                source.bucket(&folder.bucket).await?;
            }
            Ok::<_, CliError>((change, outcome))
        });
        let mut outcomes = std::pin::pin!(outcomes.buffer_unordered(CONCURRENT_FILES));
        while let Some((change, outcome)) = outcomes.try_next().await? {
            let outcome = match outcome {
                Err(error) if error.code == SOURCE_DIVERGED => return Err(error),
                outcome => outcome,
            };
            self.count(&change, &outcome);
            let is_new =
                change.copy.is_none() && matches!(outcome, Ok(Some(Action::Copy))) && !self.options.dry_run;
            if destination.cluster().is_none() && (is_new || change.may_be_hidden) {
                self.suspects.borrow_mut().add(&change.path, &folder.folder(), is_new);
            }
            report.count(&change.path, change.file.as_ref(), outcome);
            self.transfers.progress.add_file();
        }
        if self.suspects.borrow().is_full() {
            self.fail_hidden(report).await?;
        }
        Ok(())
    }

    fn count(&self, change: &Change, outcome: &Result<Option<Action>, CliError>) {
        let markers = &self.comparison.rules.markers;
        let had_copy = change.copy.as_ref().is_some_and(|copy| markers.copied_version(copy).is_some());
        let mut applied = self.applied.borrow_mut();
        if outcome.as_ref().ok() != Some(&change.action) && applied.undone.len() < MAX_NOTED_CHANGES {
            applied.undone.insert(digest(&change.path));
        }
        match outcome {
            Ok(Some(Action::Copy)) => applied.new_copies += u64::from(!had_copy),
            Ok(Some(Action::Delete)) => applied.deleted += 1,
            Ok(_) => {}
            Err(_) => note_failed(&mut applied.failed, &change.path),
        }
    }

    /// Returns None if nothing is left to do.
    async fn apply(&self, change: &Change) -> Result<Option<Action>, CliError> {
        let Comparison { source, destination, .. } = *self.comparison;
        let size = change.file.as_ref().map_or(0, |file| file.size);
        if let Some(message) = self.conflict(change) {
            return Err(stop("conflict", message));
        }
        match (change.action, &change.file, &change.copy) {
            (Some(Action::StaleSource), ..) if self.options.dry_run => return Ok(Some(Action::Copy)),
            _ if self.options.dry_run => {}
            (Some(Action::Copy | Action::StaleSource), ..) => return self.copy(change, size).await,
            (Some(Action::Relabel), Some(file), Some(copy)) => {
                match destination.relabel(source, file, copy).await? {
                    Some(written) => self.note(change, written),
                    None => return self.copy(change, size).await,
                }
            }
            (Some(Action::Delete), _, Some(copy)) => {
                match source.client.stat(&change.path).await {
                    Ok(now) if !now.deleted => return self.copy(change, now.size).await,
                    Err(error) if error.code != ErrorCode::NotFound => return Err(error.into()),
                    _ => {}
                }
                self.check_again(Some(copy)).await?;
                self.note(change, destination.delete(copy).await?);
            }
            _ => return Ok(None),
        }
        Ok(change.action)
    }

    fn conflict(&self, change: &Change) -> Option<&'static str> {
        let Comparison { destination, failover, .. } = self.comparison;
        Some(match change.action? {
            Action::Conflict if destination.cluster().is_none() => {
                "the S3 server has an object that was not mirrored from this bucket, and it stays. --overwrite replaces it"
            }
            Action::Conflict => {
                "the destination has a file that was not mirrored from this bucket. `dfsctl fail-back` fetches it, and keeps \
                 both if both have changed; --overwrite replaces it"
            }
            Action::StaleSource if !(self.options.force && self.options.overwrite) => {
                "the source has only a copy of another version of the destination's file, which therefore stays. To go back to \
                 the first cluster after a failover, use `dfsctl fail-back`"
            }
            Action::Copy if failover.as_ref().is_some_and(|failover| failover.has_deleted(change)) => {
                "the destination has deleted its copy and has written other files, as after a failover. `dfsctl fail-back` \
                 deletes it at the source too; --overwrite copies it again"
            }
            _ => return None,
        })
    }

    async fn copy(&self, change: &Change, size: u64) -> Result<Option<Action>, CliError> {
        let Comparison { source, destination, rules, .. } = self.comparison;
        let (path, listed) = (change.path.as_str(), change.copy.as_ref());
        let _permit = self.transfers.permit(size).await;
        let Some(content) = source.open(path, size).await? else { return Ok(None) };
        self.check_again(listed).await?;
        self.note(change, destination.send(self.transfers, content, (path, listed), &rules.markers).await?);
        Ok(Some(Action::Copy))
    }

    fn note(&self, change: &Change, (kind, version): Written) {
        self.applied.borrow_mut().writes.add(&change.path, kind, version);
    }

    /// The source may have been restored since the survey.
    async fn check_again(&self, copy: Option<&FileInfo>) -> Result<(), CliError> {
        match copy {
            Some(copy) if !self.comparison.may_destroy(copy).await? => {
                Err(self.comparison.diverged(format!("dfs:/{}", copy.path)))
            }
            _ => Ok(()),
        }
    }
}
