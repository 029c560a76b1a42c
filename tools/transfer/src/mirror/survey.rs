//! The first half of a pass over a folder. It changes nothing: it finds what differs, and whether the mirror must stop.

use std::collections::BTreeSet;

use dfs_client::v1::FileInfo;
use futures::TryStreamExt as _;
use tool_kit::CliError;
use tool_kit::batch::files;

use super::checkpoint::Verified;
use super::compare::{Batches, Change, Comparison};
use super::delete_guard::{count_renamed, is_mass_delete};
use super::files::changed_at;
use super::marker::MARKER;
use super::plan::Action;
use super::report::{SOURCE_DIVERGED, TOO_MANY_DELETES, stop};

/// With more changes the listings are read a second time.
const MAX_HELD_CHANGES: usize = 100_000;
const MAX_UNPROVEN: usize = 100_000;

#[derive(Default)]
pub(super) struct Survey {
    /// The keys that need something, unless there are more than fit.
    pub changes: Vec<Change>,
    pub overflowed: bool,
    /// Of the source, before it was looked at.
    pub position: u64,
    /// The last positions at which one of the files has changed: at the source, and at the destination.
    pub newest_change: (Option<u64>, Option<u64>),
    pub unchanged: u64,
    pub added: u64,
    pub deletes: u64,
    pub newest_unix_ms: u64,
    /// Of the oldest file that the destination lacks.
    pub oldest_pending_ms: Option<u64>,
    /// The destination's files that are no copies.
    pub own_files: u64,
    pub newest_own_version: u64,
    /// Those that the last clean pass had left, and that are gone.
    pub lost_copies: u64,
    pub copies: u64,
    source_files: u64,
    only_copies: Sample,
    /// Files with another bucket's marker; and those of them that are older than the source's bucket.
    other_copies: Sample,
    earlier_copies: Sample,
    /// The versions of copies that stay although the source lacks their key.
    orphans: BTreeSet<u64>,
}

impl Survey {
    /// The source has nothing in the folder, and nothing is to be deleted.
    pub fn is_empty(&self) -> bool {
        self.source_files == 0 && self.deletes == 0
    }

    fn has_all_orphans(&self) -> bool {
        self.orphans.len() <= MAX_UNPROVEN
            && !self.overflowed
            && self.changes.iter().all(|change| change.failure.is_none() || change.copy.is_some())
    }

    /// The destination has copies that a pass with `--delete` would remove, or stop at.
    pub fn has_leftovers(&self) -> bool {
        !self.orphans.is_empty() || self.other_copies.count > 0
    }
}

/// A count, with one path for the message.
#[derive(Default)]
struct Sample {
    count: u64,
    path: String,
}

impl Sample {
    fn add(&mut self, path: &str) {
        if self.count == 0 {
            path.clone_into(&mut self.path);
        }
        self.count += 1;
    }
}

impl std::fmt::Display for Sample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, such as dfs:/{}", files(self.count), self.path)
    }
}

impl Comparison<'_> {
    /// `position`: of the source, before any of these keys was looked at.
    pub async fn survey(&self, position: u64, mut batches: Batches<'_>) -> Result<Survey, CliError> {
        let mut survey = Survey { position, ..Survey::default() };
        while let Some(batch) = batches.try_next().await? {
            for change in batch {
                self.count(&mut survey, &change);
                if change.action.is_none() && change.failure.is_none() && !change.may_be_hidden {
                    survey.unchanged += u64::from(change.file.is_some());
                } else if survey.changes.len() < MAX_HELD_CHANGES {
                    survey.changes.push(change);
                } else {
                    survey.overflowed = true;
                }
            }
        }
        Ok(survey)
    }

    fn count(&self, survey: &mut Survey, change: &Change) {
        let (at_source, at_destination) = &mut survey.newest_change;
        *at_source = change.file.as_ref().map(changed_at).max(*at_source);
        *at_destination = change.copy.as_ref().map(changed_at).max(*at_destination);
        if let Some(file) = &change.file {
            survey.source_files += 1;
            if change.copy.is_none() && change.failure.is_none() {
                survey.added += 1;
                survey.lost_copies += u64::from(self.synced.is_some_and(|synced| synced.covers(file)));
            }
            survey.newest_unix_ms = survey.newest_unix_ms.max(file.updated_unix_ms);
            if change.action == Some(Action::Copy) {
                survey.oldest_pending_ms =
                    survey.oldest_pending_ms.into_iter().chain([file.updated_unix_ms]).min();
            }
        }
        survey.deletes += u64::from(change.is_delete());
        if change.destroys_only_copy {
            survey.only_copies.add(&change.path);
        }
        let Some(copy) = &change.copy else { return };
        let copied = self.rules.markers.copied_version(copy);
        if copied.is_none() && change.action != Some(Action::Copy) {
            survey.own_files += 1;
            survey.newest_own_version = survey.newest_own_version.max(changed_at(copy));
        }
        match copied {
            Some(version) => {
                survey.copies += 1;
                if change.file.is_none() && change.action.is_none() && survey.orphans.len() <= MAX_UNPROVEN {
                    survey.orphans.insert(version);
                }
            }
            None if copy.user_metadata.contains_key(MARKER) => {
                // A mirror in the other direction has brought this one back already.
                let came_back =
                    |file: &FileInfo| self.rules.reverse.copied_version(file) == Some(copy.version);
                if !change.file.as_ref().is_some_and(came_back) {
                    survey.other_copies.add(&change.path);
                    if copy.updated_unix_ms < self.source_bucket.created_unix_ms {
                        survey.earlier_copies.add(&change.path);
                    }
                }
            }
            None => {}
        }
    }

    /// Fails if the mirror must stop, because the source went back or was made anew.
    pub fn check(&self, survey: &Survey, accepts_earlier_copies: bool) -> Result<(), CliError> {
        let fetch = self.destination.ways_back().0;
        if survey.only_copies.count > 0 {
            return Err(self.diverged(&survey.only_copies));
        }
        // An empty source needs no comparison of two clusters' clocks.
        let earlier = if survey.source_files == 0 { &survey.other_copies } else { &survey.earlier_copies };
        if self.rules.delete && earlier.count > 0 && !accepts_earlier_copies {
            let message = format!(
                "the source's bucket was made anew: the destination has copies from an earlier one ({earlier}). The mirror stops. \
                 {fetch} fetches them; one pass with --force goes on without them"
            );
            return Err(stop(SOURCE_DIVERGED, message));
        }
        Ok(())
    }

    /// Fails if this one pass would delete most copies.
    pub async fn check_deletes(&self, survey: &Survey) -> Result<(), CliError> {
        let Survey { deletes, copies, added, .. } = *survey;
        if !is_mass_delete(deletes, copies, added) {
            return Ok(());
        }
        let gone = survey
            .changes
            .iter()
            .filter(|change| change.is_delete())
            .filter_map(|change| change.copy.as_ref());
        let new = survey.changes.iter().filter(|change| change.action == Some(Action::Copy));
        let new = new.filter_map(|change| change.file.as_ref());
        let lost = deletes
            - count_renamed((self.destination, gone.collect()), (self.source.into(), new.collect())).await?;
        if !is_mass_delete(lost, copies, added) {
            return Ok(());
        }
        let message = format!(
            "the source was emptied or renamed, or has lost most of its files: --delete would take {lost} of the destination's \
             {copies} copies. The mirror stops. {} brings them back; one pass with --force deletes them",
            self.destination.ways_back().1
        );
        Err(stop(TOO_MANY_DELETES, message))
    }

    /// What a survey that has passed the check proves.
    pub async fn verify(&self, survey: &Survey) -> Result<Option<Verified>, CliError> {
        let history = self.history();
        let went_back = history.has_lost_mark(self.verified).await?;
        if let Some(verified) = self.verified
            && !self.force
            && !went_back
            && history.continues(verified.position).await?
        {
            // After a rollback, new files get the numbers of lost versions.
            let mut verified = verified.clone();
            if survey.has_all_orphans() {
                verified.unproven.retain(|version| survey.orphans.contains(version));
            }
            return Ok(Some(verified));
        }
        if went_back && !self.force && !survey.has_all_orphans() {
            // The lost mark keeps all copies in doubt.
            return Ok(self.verified.cloned());
        }
        if survey.orphans.len() > MAX_UNPROVEN {
            return Ok(None);
        }
        let unproven = match survey.orphans.first() {
            Some(oldest) if went_back || !history.continues(oldest.saturating_sub(1)).await? => {
                survey.orphans.clone()
            }
            _ => BTreeSet::new(),
        };
        Ok(Some(Verified { position: survey.position, unproven, history: None }))
    }
}
