//! One pass over one folder: surveys it, stops if the source went back or was emptied, and otherwise makes the changes.
//!
//! A small pass surveys the keys that the change feeds name. It never stops a mirror: at any doubt it leaves the folder to a full
//! pass, which lists both sides.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::{Clock as _, SystemClock};
use tool_kit::address::Address;
use tool_kit::not_found::nothing_under;
use tool_kit::{CliError, Reporter};

use super::MirrorOptions;
use super::apply::{Applied, Applier};
use super::bookmark::{Bookmark, OwnWrites};
use super::checkpoint::{Checkpoint, CheckpointFile, Synced};
use super::compare::Comparison;
use super::delete_guard::is_near_mass_delete;
use super::failover::Failover;
use super::files::{Side, Transfers};
use super::history::MarkCheck;
use super::marker::Markers;
use super::plan::MirrorRules;
use super::protection::follow_settings;
use super::report::PassReport;
use super::survey::Survey;
use super::target::{Target, TargetBucket};
use super::tracking::Tracking;

pub(super) struct Pass<'a> {
    pub source: Side<'a>,
    pub destination: Target<'a>,
    pub options: &'a MirrorOptions,
    pub transfers: &'a Transfers,
    pub reporter: &'a dyn Reporter,
    /// Also tries the keys again that keep failing.
    pub retry_all: bool,
}

/// A survey that has passed the checks.
struct Surveyed {
    survey: Survey,
    /// What the checkpoint becomes, without the outcome of the changes.
    next: Checkpoint,
    is_full: bool,
    /// The source's feed has more than one survey takes, up to this position.
    more_until: Option<u64>,
}

impl Pass<'_> {
    /// Returns the cursor of the source's feed, if the next pass can be a small one.
    pub async fn mirror(
        &self,
        folder: &Address,
        file: &mut CheckpointFile,
        report: &mut PassReport,
    ) -> Result<Option<u64>, CliError> {
        let MirrorOptions { delete, overwrite, force, dry_run, .. } = *self.options;
        let Self { source, destination, .. } = *self;
        let bucket = source.bucket(&folder.bucket).await?;
        let found = match destination.find_bucket(&folder.bucket).await? {
            None if !dry_run => Some(destination.create_bucket_like(&bucket, self.reporter).await?),
            found => found,
        };
        let (has_destination, target) = (found.is_some(), found.unwrap_or_default());
        if !self.options.allow_shared && !dry_run && destination.is_public(&folder.bucket, &target).await? {
            // The way out is part of the message, because a mirror that follows prints no hints.
            return Err(CliError::failed(format!(
                "nothing was copied, because {} is public at the destination, and the source's policies do not protect the \
                 copies: close it, or add --allow-shared",
                folder.bucket
            )));
        }
        // The bucket of a mirrored folder may have other uses.
        if let Some(standby) = destination.cluster().zip(target.settings.as_ref())
            && folder.key.is_empty()
            && !(dry_run || self.options.allow_short_retention)
            && let Err(error) = follow_settings(&bucket, standby).await
        {
            report.fail(&folder.folder(), error);
        }
        let damaged = match destination.cluster().filter(|_| has_destination) {
            Some(side) => side.has_losses(folder).await?.then_some(side),
            None => None,
        };
        let mut until = u64::MAX;
        loop {
            let stored = file.load(&bucket);
            let (markers, reverse) = (Markers::of(&bucket), target.reverse.clone());
            let labels_differ = destination.labels_differ(self.options.allow_lost_tags);
            let mut comparison = Comparison {
                source,
                destination,
                folder,
                source_bucket: &bucket,
                has_destination,
                damaged,
                rules: MirrorRules { markers, reverse, delete, overwrite, labels_differ },
                verified: stored.verified.as_ref(),
                synced: stored.synced.as_ref(),
                tracking: stored.tracking.as_ref(),
                failover: None,
                force,
            };
            let surveyed = match self.survey_hinted(&comparison, &target, &stored, until).await? {
                Some(surveyed) => surveyed,
                None => {
                    report.full_passes += 1;
                    if stored.tracking.is_some() {
                        // Whatever has called for this pass still does if it fails or stops.
                        self.save(file, &Checkpoint { tracking: None, ..stored.clone() });
                    }
                    let surveyed = self.survey_listed(&comparison, &target, &stored, report).await?;
                    comparison.failover = Failover::detect(&comparison, &surveyed.survey).await?;
                    surveyed
                }
            };
            let more_until = surveyed.more_until;
            let cursor = self.apply(&comparison, &target, (&mut *file, &stored), surveyed, report).await?;
            match more_until {
                Some(position) => until = position,
                None => return Ok(cursor),
            }
        }
    }

    /// None: a full pass is needed.
    async fn survey_hinted(
        &self,
        comparison: &Comparison<'_>,
        target: &TargetBucket,
        stored: &Checkpoint,
        until: u64,
    ) -> Result<Option<Surveyed>, CliError> {
        let MirrorOptions { delete, force, dry_run, incremental, .. } = *self.options;
        let is_allowed = incremental && !force && comparison.has_destination;
        let is_usable = |tracking: &Tracking| is_allowed && tracking.is_usable(&target.id, delete, now_ms());
        let Some(mut tracking) = stored.tracking.clone().filter(is_usable) else { return Ok(None) };
        let folder = comparison.folder;
        if (tracking.copies > 0 && self.destination.was_emptied(folder).await?)
            || (!folder.key.is_empty() && !self.source.has_files(folder).await?)
        {
            return Ok(None);
        }
        let none = OwnWrites::default();
        let Some(slice) = tracking.source.read(comparison.history(), until, &none).await? else {
            return Ok(None);
        };
        let (mut paths, more_until) = (slice.paths, slice.more_until);
        tracking.source = slice.next;
        match destination_changes(comparison, &mut tracking, &none).await? {
            // A dry run saves no cursor from which a second slice could go on.
            Some(changed) if !dry_run || more_until.is_none() => paths.extend(changed),
            _ => return Ok(None),
        }
        tracking.add_due(&mut paths, self.retry_all && more_until.is_none());
        tracking.pending.retain(|path, _| !paths.contains(path));

        let mut survey = comparison.survey(tracking.source.cursor, comparison.named(&paths)).await?;
        survey.copies = survey.copies.max(tracking.copies);
        // Only the counts of a listing tell a lost copy from a failover, and many deletes from too many.
        if survey.lost_copies > 0
            || is_near_mass_delete(survey.deletes, survey.copies)
            || comparison.check(&survey, stored.accepts_earlier_copies).is_err()
        {
            return Ok(None);
        }
        tracking.add(&survey, delete);
        let next = Checkpoint { tracking: Some(tracking), ..stored.clone() };
        Ok(Some(Surveyed { survey, next, is_full: false, more_until }))
    }

    async fn survey_listed(
        &self,
        comparison: &Comparison<'_>,
        target: &TargetBucket,
        stored: &Checkpoint,
        report: &mut PassReport,
    ) -> Result<Surveyed, CliError> {
        let MirrorOptions { delete, force, .. } = *self.options;
        let (folder, listed_unix_ms) = (comparison.folder, now_ms());
        let destination_position = match comparison.destination_history() {
            Some(history) => Some(history.now().await?),
            None => None,
        };
        let survey = comparison.survey(comparison.history().now().await?, comparison.listed()).await?;
        let mut next = Checkpoint { tracking: None, ..stored.clone() };
        if force {
            next.accepts_earlier_copies = true;
        } else if let Err(error) = match comparison.check(&survey, stored.accepts_earlier_copies) {
            Ok(()) => comparison.check_deletes(&survey).await,
            stopped => stopped,
        } {
            report.add_pending(survey.oldest_pending_ms);
            return Err(error);
        }
        if survey.is_empty() && !folder.key.is_empty() {
            let error = nothing_under(folder);
            let message = format!(
                "{}: the folder is misspelled or was renamed, or it is a file. Name a folder that has files, or its bucket",
                error.message
            );
            return Err(CliError { message, ..error });
        }
        next.verified = comparison.verify(&survey).await?;
        let listed = Bookmark::of_listing(survey.position, survey.newest_change.0);
        let slice = listed.read(comparison.history(), survey.position, &OwnWrites::default()).await?;
        next.tracking = slice.map(|slice| Tracking {
            listed_unix_ms,
            source: slice.next,
            destination: destination_position
                .map(|start| Bookmark::of_listing(start, survey.newest_change.1)),
            destination_bucket: target.id.clone(),
            pending: BTreeMap::new(),
            copies: survey.copies,
            own_files: survey.own_files,
            newest_unix_ms: survey.newest_unix_ms,
            has_leftovers: !delete && survey.has_leftovers(),
        });
        Ok(Surveyed { survey, next, is_full: true, more_until: None })
    }

    /// Makes the changes, and then saves the checkpoint.
    async fn apply(
        &self,
        comparison: &Comparison<'_>,
        target: &TargetBucket,
        (file, stored): (&mut CheckpointFile, &Checkpoint),
        Surveyed { mut survey, mut next, is_full, more_until }: Surveyed,
        report: &mut PassReport,
    ) -> Result<Option<u64>, CliError> {
        let skipped = next.tracking.as_ref().map_or(0, |tracking| tracking.pending.len() as u64);
        let failures = report.failures;
        let mut unfinished =
            Checkpoint { tracking: stored.tracking.clone().filter(|_| !is_full), ..stored.clone() };
        let has_changes = !survey.changes.is_empty();
        let went_back = (has_changes || is_full) && !renew_mark(comparison, &mut next).await?;
        // What a forced pass gives up is not verified before it is gone.
        if has_changes && !self.options.force {
            unfinished.verified.clone_from(&next.verified);
            self.save(file, &unfinished);
        }
        let applier = Applier::new(comparison, self.options, self.transfers);
        let deletes = applier.make_copies(&mut survey, report).await?;
        if survey.deletes > 0 {
            // If the pass is killed among its deletes, its count of the copies is too high.
            self.save(file, &Checkpoint { tracking: None, ..unfinished });
        }
        let Applied { failed, new_copies, deleted, writes } =
            applier.make_deletes(&survey, deletes, report).await?;
        let mut is_clean = report.failures == failures && skipped == 0 && !went_back;
        report.failures += if more_until.is_none() { skipped } else { 0 };
        if self.options.dry_run {
            return Ok(None);
        }
        let (mut newest_unix_ms, mut own_files) = (survey.newest_unix_ms, survey.own_files);
        if let Some(mut tracking) = next.tracking.take() {
            (newest_unix_ms, own_files) = (tracking.newest_unix_ms, tracking.own_files);
            tracking.copies = (tracking.copies + new_copies).saturating_sub(deleted);
            tracking.add_failed(failed, stored.tracking.as_ref());
            let foreign = match is_full || !writes.is_empty() {
                true => destination_changes(comparison, &mut tracking, &writes).await?,
                false => Some(BTreeSet::new()),
            };
            // A fail-back trusts all that lies before a clean pass's end, and these were not compared. None: too many to read.
            is_clean &= foreign.as_ref().is_some_and(BTreeSet::is_empty);
            if let Some(foreign) = foreign {
                tracking.pending.extend(foreign.into_iter().map(|path| (path, 0)));
                next.tracking = Some(tracking).filter(Tracking::fits);
            }
        }
        if let Some(destination) = self.destination.cluster().filter(|_| is_clean) {
            let bookmark = next.tracking.as_ref().and_then(|tracking| tracking.destination.as_ref());
            let destination_position = match bookmark {
                Some(bookmark) => bookmark.cursor,
                None => destination.position(comparison.folder).await?,
            };
            next.synced = Some(Synced {
                source_position: survey.position,
                newest_unix_ms,
                destination_bucket: target.id.clone(),
                destination_position,
                own_files,
            });
        }
        // Once more, since a file is sent in the version that it has by then. If the source has gone, the first mark stays.
        if has_changes {
            renew_mark(comparison, &mut next).await.ok();
        }
        self.save(file, &next);
        Ok(next.tracking.map(|tracking| tracking.source.cursor))
    }

    fn save(&self, file: &mut CheckpointFile, checkpoint: &Checkpoint) {
        let has_warned = file.is_behind();
        if !self.options.dry_run
            && let Err(error) = file.save(checkpoint)
            && !has_warned
        {
            self.reporter.warning(&format!(
                "the mirror's checkpoint cannot be written, so a fail-back will find more conflicts, and the next run begins \
                 with a full pass: {error}"
            ));
        }
    }
}

/// Moves the mark of the source's history up to now. False: the source has lost it, so it stays for a full pass to judge.
async fn renew_mark(comparison: &Comparison<'_>, next: &mut Checkpoint) -> Result<bool, CliError> {
    let Some(verified) = &mut next.verified else { return Ok(true) };
    match comparison.history().check_mark(verified.history.as_deref()).await? {
        MarkCheck::Continued(mark) => verified.history = mark.or(verified.history.take()),
        MarkCheck::Lost => {
            next.tracking = None;
            return Ok(false);
        }
    }
    Ok(true)
}

/// The paths that others have changed at the destination. Moves the bookmark behind them. None: only a listing can tell.
async fn destination_changes(
    comparison: &Comparison<'_>,
    tracking: &mut Tracking,
    own: &OwnWrites,
) -> Result<Option<BTreeSet<String>>, CliError> {
    let (Some(history), Some(bookmark)) = (comparison.destination_history(), &mut tracking.destination)
    else {
        return Ok(Some(BTreeSet::new()));
    };
    let slice = bookmark.read(history, u64::MAX, own).await?.filter(|slice| slice.more_until.is_none());
    Ok(slice.map(|slice| {
        *bookmark = slice.next;
        slice.paths
    }))
}

fn now_ms() -> u64 {
    SystemClock::new().unix_millis()
}
