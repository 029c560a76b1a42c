//! One pass over one folder: surveys it, stops if the source went back or was emptied, and otherwise makes the changes.

use dfs_client::v1::FileInfo;
use dfs_client::{Client, Condition, ErrorCode, FileRef};
use dfs_types::ids::hex;
use dfs_types::{Clock as _, SystemClock};
use futures::stream::LocalBoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::address::Address;
use tool_kit::not_found::nothing_under;
use tool_kit::{CliError, Exit, Reporter};

use super::checkpoint::{Checkpoint, CheckpointFile, Synced};
use super::delete_guard::RecentDeletes;
use super::failover::Failover;
use super::files::{CONCURRENT_FILES, Side, Transfers};
use super::marker::Markers;
use super::plan::{Action, MirrorRules};
use super::report::{PassReport, SOURCE_DIVERGED, stop};
use super::survey::{Change, Comparison, Survey, diverged};
use super::{MirrorOptions, attributes};

pub(super) struct Pass<'a> {
    pub source: &'a Client,
    pub destination: &'a Client,
    pub options: &'a MirrorOptions,
    pub transfers: &'a Transfers,
    pub reporter: &'a dyn Reporter,
}

impl Pass<'_> {
    pub async fn mirror(
        &self,
        folder: &Address,
        recent: &mut RecentDeletes,
        report: &mut PassReport,
    ) -> Result<(), CliError> {
        let MirrorOptions { delete, overwrite, force, dry_run, .. } = *self.options;
        let source = Side { client: self.source, name: "source" };
        let destination = Side { client: self.destination, name: "destination" };
        let bucket = source.bucket(&folder.bucket).await?;
        let target = match destination.find_bucket(&folder.bucket).await? {
            None if !dry_run => Some(destination.create_bucket_like(&bucket).await?),
            found => found,
        };
        let file =
            CheckpointFile::new(self.options.state_dir.as_deref(), self.source, self.destination, folder);
        let stored = file.load(&bucket);
        let reverse = target.as_ref().map(Markers::of).unwrap_or_default();
        let mut comparison = Comparison {
            source,
            destination,
            folder,
            source_bucket: &bucket,
            has_destination: target.is_some(),
            rules: MirrorRules { markers: Markers::of(&bucket), reverse, delete, overwrite },
            verified: stored.verified.as_ref(),
            synced: stored.synced.as_ref(),
            failover: None,
            force,
        };
        let mut survey = comparison.survey().await?;
        if !force
            && let Err(error) = comparison.check(&survey, stored.accepts_earlier_copies, recent.files()).await
        {
            report.add_pending(survey.oldest_pending_ms);
            return Err(error);
        }
        if survey.is_empty() && self.is_file(folder).await {
            return Err(nothing_under(folder).with_hint("name a bucket or a folder, not a file"));
        }
        comparison.failover = Failover::detect(&comparison, &survey).await?;
        let mut checkpoint = stored.clone();
        checkpoint.accepts_earlier_copies |= force;
        checkpoint.verified = comparison.verify(&survey).await?;

        let PassReport { failures, copied, deleted, .. } = *report;
        let applied = if survey.overflowed {
            self.apply_listed(&comparison, survey.deletes, report).await
        } else {
            self.apply_held(&comparison, &mut survey, report).await
        };
        if !dry_run {
            // What fails is tried in every pass, and must not add up.
            let added = survey.added.min(report.copied - copied);
            recent.record(report.deleted - deleted, added, SystemClock::new().unix_millis());
        }
        applied?;
        let Some(target) = target.filter(|_| !dry_run) else { return Ok(()) };
        if report.failures == failures {
            checkpoint.synced = Some(Synced {
                source_position: survey.position,
                newest_unix_ms: survey.newest_unix_ms,
                destination_bucket: hex(&target.bucket_id),
                destination_position: destination.position(folder).await?,
                own_files: survey.own_files,
            });
        }
        self.save(&file, &checkpoint);
        Ok(())
    }

    /// An empty folder is in sync. A file that was named as a folder is not.
    async fn is_file(&self, folder: &Address) -> bool {
        let path = folder.path();
        !folder.is_directory() && self.source.stat(path.as_str()).await.is_ok_and(|file| !file.deleted)
    }

    fn save(&self, file: &CheckpointFile, checkpoint: &Checkpoint) {
        if let Err(error) = file.save(checkpoint) {
            let text = format!(
                "the mirror's checkpoint cannot be written, so a fail-back will find more conflicts: {error}"
            );
            self.reporter.warning(&text);
        }
    }

    /// Deletes come last, so that a renamed file is not missing under both names.
    async fn apply_held(
        &self,
        comparison: &Comparison<'_>,
        survey: &mut Survey,
        report: &mut PassReport,
    ) -> Result<(), CliError> {
        report.unchanged += survey.unchanged;
        let (deletes, others): (Vec<_>, Vec<_>) = std::mem::take(&mut survey.changes)
            .into_iter()
            .partition(|change| change.action == Some(Action::Delete));
        let failures = report.failures;
        self.apply_all(comparison, stream::iter(others).map(Ok).boxed_local(), report).await?;
        if report.failures > failures && !self.options.force && survey.deletes_most_copies() {
            let count = deletes.len();
            return Err(CliError::failed(format!(
                "the deletes ({count}) wait until the renamed files have arrived"
            )));
        }
        self.apply_all(comparison, stream::iter(deletes).map(Ok).boxed_local(), report).await
    }

    /// Reads the listings again. Only as many copies are deleted as the survey has checked.
    async fn apply_listed(
        &self,
        comparison: &Comparison<'_>,
        mut deletes: u64,
        report: &mut PassReport,
    ) -> Result<(), CliError> {
        let changes = comparison.changes().try_filter(move |change| {
            let is_delete = change.action == Some(Action::Delete);
            let wanted = !is_delete || deletes > 0;
            deletes = deletes.saturating_sub(u64::from(is_delete));
            std::future::ready(wanted)
        });
        self.apply_all(comparison, changes.boxed_local(), report).await
    }

    async fn apply_all(
        &self,
        comparison: &Comparison<'_>,
        changes: LocalBoxStream<'_, Result<Change, CliError>>,
        report: &mut PassReport,
    ) -> Result<(), CliError> {
        let outcomes = changes.map_ok(|change| async move {
            let outcome = self.apply(comparison, &change).await;
            Ok((change, outcome))
        });
        let mut outcomes = std::pin::pin!(outcomes.try_buffer_unordered(CONCURRENT_FILES));
        while let Some((change, outcome)) = outcomes.try_next().await? {
            let outcome = match outcome {
                Err(error) if error.code == SOURCE_DIVERGED => return Err(error),
                outcome => outcome,
            };
            let is_outage = outcome.as_ref().is_err_and(|error| error.exit == Exit::Unavailable);
            report.count(&change.path, change.file.as_ref(), outcome);
            self.transfers.progress.add_file();
            if is_outage {
                // Without one of the clusters, every further file would wait for its own time-out.
                comparison.destination.bucket(&comparison.folder.bucket).await?;
                comparison.source.bucket(&comparison.folder.bucket).await?;
            }
        }
        Ok(())
    }

    /// Returns None if nothing is left to do.
    async fn apply(&self, comparison: &Comparison<'_>, change: &Change) -> Result<Option<Action>, CliError> {
        let (path, copy) = (change.path.as_str(), change.copy.as_ref());
        let listed = copy.map_or(0, |copy| copy.version);
        match change.action {
            None => {}
            Some(Action::Conflict) => {
                let message = "the destination has a file that was not mirrored from this bucket. `dfsctl fail-back` fetches it, \
                               and keeps both if both have changed; --overwrite replaces it";
                return Err(stop("conflict", message));
            }
            Some(Action::StaleSource) if !(self.options.force && self.options.overwrite) => {
                let message = "the source has only a copy of another version of the destination's file, which therefore stays. To \
                               go back to the first cluster after a failover, use `dfsctl fail-back`";
                return Err(stop("conflict", message));
            }
            Some(Action::Copy)
                if comparison.failover.as_ref().is_some_and(|failover| failover.has_deleted(change)) =>
            {
                let message = "the destination has deleted its copy and has written other files, as after a failover. `dfsctl \
                               fail-back` deletes it at the source too; --overwrite copies it again";
                return Err(stop("conflict", message));
            }
            Some(Action::StaleSource) if self.options.dry_run => return Ok(Some(Action::Copy)),
            Some(_) if self.options.dry_run => {}
            Some(Action::Copy | Action::StaleSource) => {
                return self.copy(comparison, change, change.file.as_ref().map_or(0, |file| file.size)).await;
            }
            Some(Action::Relabel) => {
                let (Some(file), Some(copy)) = (&change.file, copy) else { return Ok(None) };
                if !attributes::align(self.destination, file, copy).await? {
                    return self.copy(comparison, change, file.size).await;
                }
                if file.tags == copy.tags {
                    return Ok(change.action);
                }
                // A listing shows no tags to a caller who may not read them, while this call fails.
                let tags = match self.source.tags(path).await {
                    Err(error) if error.code == ErrorCode::NotFound => return Ok(None),
                    tags => tags?,
                };
                self.destination.set_tags(FileRef::from(path).at_version(listed), &tags).await?;
            }
            Some(Action::Delete) => {
                match self.source.stat(path).await {
                    Ok(now) if !now.deleted => return self.copy(comparison, change, now.size).await,
                    Err(error) if error.code != ErrorCode::NotFound => return Err(error.into()),
                    _ => {}
                }
                check_again(comparison, copy).await?;
                let condition = Condition { if_version: Some(listed), ..Condition::default() };
                self.destination.delete(path, condition, false).await?;
            }
        }
        Ok(change.action)
    }

    async fn copy(
        &self,
        comparison: &Comparison<'_>,
        change: &Change,
        size: u64,
    ) -> Result<Option<Action>, CliError> {
        let _permit = self.transfers.permit(size).await;
        let Some(content) = comparison.source.open(&change.path, size).await? else { return Ok(None) };
        check_again(comparison, change.copy.as_ref()).await?;
        let marker = comparison.rules.markers.value(&change.path, content.info.version);
        let listed = change.copy.as_ref().map_or(0, |copy| copy.version);
        self.transfers.send(content, comparison.destination, &change.path, listed, Some(marker)).await?;
        Ok(Some(Action::Copy))
    }
}

/// The source may have been restored since the survey.
async fn check_again(comparison: &Comparison<'_>, copy: Option<&FileInfo>) -> Result<(), CliError> {
    match copy {
        Some(copy) if !comparison.may_destroy(copy).await? => Err(diverged(format!("dfs:/{}", copy.path))),
        _ => Ok(()),
    }
}
