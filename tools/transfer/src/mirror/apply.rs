//! The second half of a pass: makes the changes that a survey has found. Deletes come last, so that a renamed file is never
//! missing under both names, and no folder is empty for a moment.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashSet};

use dfs_client::ErrorCode;
use dfs_client::v1::FileInfo;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::OnceCell;
use tool_kit::{CliError, Exit};

use super::MirrorOptions;
use super::bookmark::OwnWrites;
use super::compare::{Change, Comparison};
use super::delete_guard::content_if_known;
use super::files::{CONCURRENT_FILES, Transfers};
use super::hidden::Suspects;
use super::last_files::{last_files, waits};
use super::plan::Action;
use super::protection::{SHORT_RETENTION, held_back};
use super::report::{PassReport, SOURCE_DIVERGED, stop};
use super::s3::{TAGS_REFUSED, may_refuse_tags, tags_refused};
use super::survey::Survey;
use super::target::Written;
use super::tracking::note_failed;

/// Beyond so many files that have not arrived, deletes no longer wait for the others.
const MAX_UNARRIVED: usize = 100_000;

#[derive(Default)]
pub(super) struct Applied {
    pub failed: BTreeSet<String>,
    /// Under keys that had no copy.
    pub new_copies: u64,
    pub deleted: u64,
    pub writes: OwnWrites,
}

pub(super) struct Applier<'a> {
    comparison: &'a Comparison<'a>,
    options: &'a MirrorOptions,
    transfers: &'a Transfers,
    applied: RefCell<Applied>,
    suspects: RefCell<Suspects>,
    /// The size and the content id of each file that has not arrived, and may be the new name of one that is to be deleted.
    unarrived: RefCell<HashSet<(u64, Vec<u8>)>>,
    /// Asked before the first copy is replaced or deleted.
    retention_gap: OnceCell<Option<String>>,
    /// The copies that stay because of it.
    held: Cell<u64>,
}

impl<'a> Applier<'a> {
    pub fn new(comparison: &'a Comparison<'a>, options: &'a MirrorOptions, transfers: &'a Transfers) -> Self {
        Self {
            comparison,
            options,
            transfers,
            applied: RefCell::default(),
            suspects: RefCell::default(),
            unarrived: RefCell::default(),
            retention_gap: OnceCell::new(),
            held: Cell::new(0),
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
        if let Some(Some(gap)) = self.retention_gap.get() {
            report.fail(&self.comparison.folder.folder(), held_back(self.held.get(), gap));
        }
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
            change.failure = self.wait_for_new_name(change).await?;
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

    /// An empty id may be of any content.
    async fn wait_for_new_name(&self, change: &Change) -> Result<Option<CliError>, CliError> {
        let Some(copy) =
            change.copy.as_ref().filter(|_| !self.options.force && !self.unarrived.borrow().is_empty())
        else {
            return Ok(None);
        };
        let ids = [content_if_known(self.comparison.destination, copy).await?, Vec::new()];
        let is_renamed = ids.into_iter().any(|id| self.unarrived.borrow().contains(&(copy.size, id)));
        Ok(is_renamed.then(|| CliError::failed("its delete waits until its new name has arrived")))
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
            let is_missing = match &outcome {
                Ok(done) => done.is_none() && change.action == Some(Action::Copy),
                Err(error) => ![TAGS_REFUSED, SHORT_RETENTION].contains(&error.code),
            };
            let is_noted = is_missing && self.options.delete && self.unarrived.borrow().len() < MAX_UNARRIVED;
            if let Some(file) = change.file.as_ref().filter(|_| is_noted) {
                let id = content_if_known(source.into(), file).await?;
                self.unarrived.borrow_mut().insert((file.size, id));
            }
            Ok::<_, CliError>((change, outcome))
        });
        let mut outcomes = std::pin::pin!(outcomes.buffer_unordered(CONCURRENT_FILES));
        while let Some((change, outcome)) = outcomes.try_next().await? {
            let outcome = match outcome {
                Err(error) if error.code == SOURCE_DIVERGED => return Err(error),
                Err(error) if error.code == SHORT_RETENTION => {
                    self.held.set(self.held.get() + 1);
                    note_failed(&mut self.applied.borrow_mut().failed, &change.path);
                    report.add_pending(change.file.as_ref().map(|file| file.updated_unix_ms));
                    continue;
                }
                Err(error) if error.code == TAGS_REFUSED => {
                    if !self.options.allow_lost_tags {
                        note_failed(&mut self.applied.borrow_mut().failed, &change.path);
                        report.fail(&change.path, error);
                    }
                    Ok(change.action.filter(|action| *action == Action::Copy))
                }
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
        if change.copy.is_some()
            && matches!(change.action, Some(Action::Copy | Action::StaleSource | Action::Delete))
        {
            self.check_retention().await?;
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
        // The file whose tags an S3 server may have refused. It is sent once more, without them.
        let mut tagged = None;
        loop {
            let Some(mut content) = source.open(path, size).await? else { return Ok(None) };
            let file = content.info.clone();
            // A relabel sends the same content again, unless the file has changed since.
            if listed.is_some_and(|copy| rules.markers.copied_version(copy) != Some(file.version)) {
                self.check_retention().await?;
            }
            if tagged.is_some() {
                content.info.tags.clear();
                content.info.tags_hidden = true;
            }
            self.check_again(listed).await?;
            match destination.send(self.transfers, content, (path, listed), &rules.markers).await {
                Err(error) if tagged.is_none() && may_refuse_tags(&file, &error) => tagged = Some(file),
                written => {
                    self.note(change, written?);
                    return tagged.map_or(Ok(Some(Action::Copy)), |file| Err(tags_refused(&file)));
                }
            }
        }
    }

    async fn check_retention(&self) -> Result<(), CliError> {
        if self.options.allow_short_retention {
            return Ok(());
        }
        let Comparison { destination, folder, .. } = *self.comparison;
        match self.retention_gap.get_or_try_init(|| destination.retention_gap(folder)).await? {
            Some(gap) => Err(held_back(1, gap)),
            None => Ok(()),
        }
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
