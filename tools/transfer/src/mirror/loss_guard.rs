//! Applies the rule of `losses` to one pass with `--delete`: to its plan, which may stop the mirror; again after its copies,
//! which may make deletes wait; and to what it has done, for the checkpoint.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use dfs_client::v1::FileInfo;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tool_kit::{CliError, format};

use super::apply::{Applied, Waiting};
use super::arrivals::Arrivals;
use super::checkpoint::Checkpoint;
use super::compare::{Change, Comparison};
use super::delete_guard::{content_if_known, is_mass_delete};
use super::files::CONCURRENT_FILES;
use super::losses::{Changes, Entry, Losses, Outcome, digest};
use super::plan::Action;
use super::report::{TOO_MANY_DELETES, stop};
use super::survey::Survey;
use super::target::Target;

/// Of one pass. Further deletes count as losses.
pub(super) const MAX_NOTED_CHANGES: usize = 200_000;
/// While the source goes on deleting, it is watched this often and this many times to see how far it goes.
const SETTLE_PAUSE: Duration = Duration::from_secs(1);
const SETTLE_ROUNDS: usize = 20;

impl Comparison<'_> {
    /// Adds what these changes would do to the copies.
    pub async fn note_changes(&self, batch: &[Change], noted: &mut Changes) -> Result<(), CliError> {
        let free = MAX_NOTED_CHANGES - noted.added.len() - noted.replaced.len() - noted.deleted.len();
        let batch = batch.iter().filter(|change| is_noted(change));
        let pairs = stream::iter(batch.take(free)).map(|Change { file, copy, .. }| async move {
            let copy = copy.as_ref().and_then(|copy| Some((copy, self.rules.markers.copied_version(copy)?)));
            let file = file.as_ref().map(|file| (file, file.version));
            Ok::<_, CliError>((entry(self.destination, copy).await?, entry(self.source.into(), file).await?))
        });
        for pair in pairs.buffer_unordered(CONCURRENT_FILES).try_collect::<Vec<_>>().await? {
            match pair {
                (Some(old), Some(new)) => noted.replaced.push((old, new)),
                (old, new) => {
                    noted.deleted.extend(old);
                    noted.added.extend(new);
                }
            }
        }
        Ok(())
    }
}

/// A file that cannot be copied is noted as an added one that fails. So the delete of its old name waits, and it is no twin.
fn is_noted(change: &Change) -> bool {
    (change.failure.is_some() && change.copy.is_none())
        || change.action.is_some_and(|action| action != Action::Relabel)
}

/// `file` comes with its version at the source.
async fn entry(side: Target<'_>, file: Option<(&FileInfo, u64)>) -> Result<Option<Entry>, CliError> {
    let Some((file, version)) = file else { return Ok(None) };
    let content = content_if_known(side, file).await?;
    Ok(Some(Entry::new(&file.path, &content, file.size, version, file.updated_unix_ms)))
}

pub(super) struct LossGuard {
    /// With this pass's census.
    pub before: Losses,
    /// Its twins are those that the destination has.
    plan: Changes,
    /// The twins that a later pass will copy.
    late_twins: Vec<(Entry, u64)>,
    copies: u64,
    added: u64,
    position: u64,
    now_ms: u64,
}

impl LossGuard {
    /// None if the pass changes no content. `stored.tracking` is None in a full pass.
    pub async fn new(
        comparison: &Comparison<'_>,
        survey: &mut Survey,
        stored: &Checkpoint,
        arrivals: &mut Arrivals,
        now_ms: u64,
    ) -> Result<Option<Self>, CliError> {
        let mut plan = std::mem::take(&mut survey.noted);
        if plan.added.is_empty() && plan.replaced.is_empty() && plan.deleted.is_empty() {
            return Ok(None);
        }
        plan.other_deletes = survey.deletes - plan.deleted.len() as u64;
        let (mut before, tracking) = (stored.losses.clone(), stored.tracking.as_ref());
        let mirrored = tracking.map_or(0, |tracking| tracking.source.cursor).max(survey.newest_copied);
        before.take_census(survey.copies, mirrored, now_ms);
        let Survey { copies, added, position, .. } = *survey;
        let mut guard = Self { before, plan, late_twins: Vec::new(), copies, added, position, now_ms };
        let pending = tracking.iter().flat_map(|tracking| tracking.pending.keys()).map(digest).collect();
        guard.find_twins(comparison, arrivals, &pending).await?;
        Ok(Some(guard))
    }

    async fn find_twins(
        &mut self,
        comparison: &Comparison<'_>,
        arrivals: &mut Arrivals,
        pending: &HashSet<u64>,
    ) -> Result<(), CliError> {
        let gone = self.count(&self.plan).1.gone;
        if gone.is_empty() {
            return Ok(());
        }
        let sizes =
            self.plan.deleted.iter().filter(|old| gone.contains(&old.path)).map(|old| old.size).collect();
        let after = self.before.oldest_position().unwrap_or(0);
        let found = arrivals.find(comparison.history(), &sizes, after, self.now_ms).await?;
        let written = self.plan.added.iter().chain(self.plan.replaced.iter().map(|(_, new)| new));
        let written: HashSet<u64> = written.map(|new| new.path).collect();
        let mut equal = HashMap::<_, usize>::new();
        found.iter().for_each(|(_, file)| *equal.entry(file.content).or_default() += 1);
        for (arrival, file) in found.into_iter().filter(|(_, file)| !written.contains(&file.path)) {
            // Among uploads with one content, each would pass for the new name of another.
            if !arrival.is_derived && equal[&file.content] > 1 {
                continue;
            }
            let is_late = arrival.position > self.position || pending.contains(&file.path);
            let twins = if is_late { &mut self.late_twins } else { &mut self.plan.twins };
            twins.push((file, arrival.position));
        }
        Ok(())
    }

    fn count(&self, changes: &Changes) -> (Losses, Outcome) {
        let mut after = self.before.clone();
        let outcome = after.count(changes, self.now_ms);
        after.go_on();
        (after, outcome)
    }

    /// If all goes well, in this pass and the next.
    fn forecast(&self) -> Outcome {
        let twins = [&self.late_twins[..], &self.plan.twins[..]].concat();
        self.count(&Changes { twins, ..self.plan.clone() }).1
    }

    /// The plan without these paths.
    fn without(&self, paths: &HashSet<u64>) -> Changes {
        let mut changes = self.plan.clone();
        changes.added.retain(|new| !paths.contains(&new.path));
        changes.replaced.retain(|(old, _)| !paths.contains(&old.path));
        changes.deleted.retain(|old| !paths.contains(&old.path));
        changes
    }

    /// The deleted paths whose new name is late, or among `undone`.
    fn unarrived(&self, undone: &HashSet<u64>) -> HashSet<u64> {
        &self.count(&self.without(undone)).1.gone - &self.forecast().gone
    }

    /// Fails if the mirror must stop.
    pub fn check(&self, destination: Target<'_>) -> Result<(), CliError> {
        let Outcome { gone, exceeded } = self.forecast();
        let (gone, copies) = (gone.len() as u64 + self.plan.other_deletes, self.copies);
        let loss = match exceeded {
            _ if is_mass_delete(gone, copies, self.added) => {
                format!("--delete would take {gone} of the destination's {copies} copies")
            }
            Some(census) => format!(
                "with this pass, {} of the {} copies that the destination had at {} would be gone",
                census.lost.min(census.copies),
                census.copies,
                format::time(census.unix_ms)
            ),
            None => return Ok(()),
        };
        let message = format!(
            "the source was emptied, or has lost most of its files: {loss}. The mirror stops. {} brings back those that the \
             destination still has; one pass with --force gives them up",
            destination.ways_back().1
        );
        Err(stop(TOO_MANY_DELETES, message))
    }

    /// After the copies: the deletes that must wait, and what to save before the others.
    pub async fn before_deletes(
        &self,
        comparison: &Comparison<'_>,
        copied: &Applied,
    ) -> Result<(Waiting, Losses), CliError> {
        let unarrived = self.unarrived(&copied.undone);
        let (planned, Outcome { gone, exceeded }) = self.count(&self.without(&(&copied.undone | &unarrived)));
        let gone = gone.len() as u64 + self.plan.other_deletes;
        let waiting =
            match exceeded.is_some() || (gone > 0 && self.is_being_emptied(comparison, gone).await?) {
                true => Waiting::All,
                false => Waiting::Renamed(unarrived),
            };
        Ok((waiting, self.before.before_deletes(&planned, self.copies + copied.new_copies)))
    }

    /// A pass can fall into the start of an `rm -r`, so this watches the source until it pauses. Deletes that a listing has seen
    /// count twice here, which is one reason why only the next pass may stop the mirror for them.
    async fn is_being_emptied(&self, comparison: &Comparison<'_>, mut gone: u64) -> Result<bool, CliError> {
        let mut cursor = self.position;
        for _ in 0..SETTLE_ROUNDS {
            tokio::time::sleep(SETTLE_PAUSE).await;
            let (deletes, next) = comparison.history().net_deletes(cursor).await?;
            (gone, cursor) = (gone + deletes, next);
            let is_too_many = is_mass_delete(gone, self.copies, self.added);
            if deletes == 0 || is_too_many {
                return Ok(is_too_many);
            }
        }
        Ok(false)
    }

    /// What fails is tried in every pass, and must not add up.
    pub fn after(&self, applied: &Applied) -> Losses {
        let mut done = self.without(&applied.undone);
        done.other_deletes = applied.deleted.saturating_sub(done.deleted.len() as u64);
        self.count(&done).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The new name passed for a twin, so the only copy of the content was deleted.
    #[test]
    fn the_delete_waits_after_a_rename_onto_a_name_in_conflict() {
        let with = |action| Change { action, ..Change::default() };
        assert!(is_noted(&with(Some(Action::Conflict))) && is_noted(&with(Some(Action::StaleSource))));
        assert!(is_noted(&Change { failure: Some(CliError::failed("refused".to_owned())), ..with(None) }));
        assert!(!is_noted(&with(Some(Action::Relabel))) && !is_noted(&with(None)));

        let (old, new) = (Entry::new("/b/a", b"x", 1, 1, 0), Entry::new("/b/b", b"x", 1, 2, 0));
        let mut before = Losses::default();
        before.take_census(10, 1, 0);
        let plan = Changes { added: vec![new], deleted: vec![old], ..Changes::default() };
        let guard =
            LossGuard { before, plan, late_twins: Vec::new(), copies: 10, added: 0, position: 2, now_ms: 0 };
        assert_eq!(guard.unarrived(&HashSet::from([new.path])), HashSet::from([old.path]));
        assert!(guard.unarrived(&HashSet::new()).is_empty());
    }
}
