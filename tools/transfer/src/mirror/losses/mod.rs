//! The rule that keeps a mirror from following a source that is emptied or encrypted, however slowly. It is pure, and its state is a
//! part of the checkpoint.
//!
//! Before a pass changes anything, it takes a census of the copies. **No census may lose over half of its files.** Later files are
//! not in it, so they neither make up for a loss, nor count when they go. A file is lost if it is deleted, or both renamed and
//! overwritten. It is not if its content lives on under another name. A new file of its series makes up for it only in censuses
//! that are old for the file's age, because a rotation deletes at the pace of that age.
//!
//! Any bucket may turn over in time, so a loss counts only in recent censuses, and in older ones the older the file was. An
//! overwrite alone is no loss, because many buckets are rewritten all day.

mod entry;
mod heirs;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};

pub(super) use self::entry::{Entry, digest};
use self::heirs::{Heir, Heirs};
use super::delete_guard::is_most;

const HOUR_MS: u64 = 60 * 60 * 1000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
const MAX_CENSUS_AGE_MS: u64 = 30 * DAY_MS;
/// A loss reaches back by a day, or by this part of the file's age. So a steady turnover loses at most this part of a census.
const AGE_DIVISOR: u64 = 4;
/// A series makes up for no loss in the censuses of this last part of the file's age. With a quarter, a rotation of four would stop.
const ROTATION_DIVISOR: u64 = 8;
/// A rename and an overwrite of one file belong together within this time.
const FOLLOW_MS: u64 = HOUR_MS;
/// These three bound the checkpoint, which each pass writes.
const MAX_CENSUSES: usize = 100;
const MAX_FOLLOWED: usize = 1000;
const MAX_REVOCABLE: usize = 2000;

/// What a pass does to the copies.
#[derive(Clone, Default)]
pub(super) struct Changes {
    pub added: Vec<Entry>,
    /// The copy, and the file that replaces it.
    pub replaced: Vec<(Entry, Entry)>,
    pub deleted: Vec<Entry>,
    /// Deletes of which nothing is known. Each is a loss.
    pub other_deletes: u64,
    /// Files of other passes that may be new names of the deleted ones, and the positions at which they got those.
    pub twins: Vec<(Entry, u64)>,
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Losses {
    /// Oldest first.
    censuses: Vec<Census>,
    /// By the path that each has now.
    followed: BTreeMap<u64, Followed>,
    /// The last losses, which a new file can still revoke. Oldest first.
    revocable: Vec<Loss>,
    /// Time stands still while the mirror is stopped, so that it does not go on by waiting.
    stopped_ms: Option<u64>,
    /// The number of copies before the deletes of a pass that has not ended.
    copies_before: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Census {
    number: u64,
    pub unix_ms: u64,
    /// It has the copies of versions up to this position of the source.
    position: u64,
    pub copies: u64,
    pub lost: u64,
    /// What a pass that has not ended was about to add to `lost`.
    planned: u64,
}

/// A file that was moved or overwritten. Its new version is in no earlier census, so this stands for it there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Followed {
    original: Entry,
    /// Of its last change.
    since_ms: u64,
    is_renamed: bool,
    is_edited: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Loss {
    content: Option<u64>,
    series: u64,
    /// The numbers of the first and the last census in which it counts.
    censuses: (u64, u64),
    /// A new file of its series revokes it only in the censuses below this number.
    #[serde(default)]
    rotated_below: u64,
}

pub(super) struct Outcome {
    /// The paths of the deleted files whose content has no other name.
    pub gone: HashSet<u64>,
    /// A census that has lost too many by these changes.
    pub exceeded: Option<Census>,
}

impl Losses {
    pub fn oldest_position(&self) -> Option<u64> {
        self.censuses.iter().map(|census| census.position).min()
    }

    /// Before the changes of a pass. No copy is of a version above `position`.
    pub fn take_census(&mut self, copies: u64, position: u64, now_ms: u64) {
        let clock_ms = self.stopped_ms.unwrap_or(now_ms);
        self.censuses.retain(|census| clock_ms.saturating_sub(census.unix_ms) <= MAX_CENSUS_AGE_MS);
        self.followed.retain(|_, file| clock_ms.saturating_sub(file.since_ms) <= MAX_CENSUS_AGE_MS);
        let oldest = self.censuses.first().map_or(u64::MAX, |census| census.number);
        self.revocable.retain(|loss| loss.censuses.1 >= oldest);
        let number = self.censuses.last().map_or(0, |last| last.number + 1);
        self.censuses.push(Census { number, unix_ms: now_ms, position, copies, lost: 0, planned: 0 });
        if self.censuses.len() > MAX_CENSUSES {
            self.thin_out(now_ms);
        }
    }

    /// Drops the census that leaves the smallest gap for its age. The one of the last day that is nearest to a stop stays.
    fn thin_out(&mut self, now_ms: u64) {
        let all = &self.censuses;
        let share = |at: &usize| all[*at].lost as f64 / all[*at].copies.max(1) as f64;
        let gap = |at: &usize| {
            let (before, after) = (all[at - 1].unix_ms, all[at + 1].unix_ms);
            after.abs_diff(before) as f64 / (now_ms.abs_diff(after) + 1) as f64
        };
        let recent = (0..all.len()).rev().filter(|at| now_ms.saturating_sub(all[*at].unix_ms) <= DAY_MS);
        let nearest = recent.max_by(|a, b| share(a).total_cmp(&share(b)));
        let others = (1..all.len() - 1).filter(|at| Some(*at) != nearest);
        if let Some(at) = others.min_by(|a, b| gap(a).total_cmp(&gap(b))) {
            self.censuses.remove(at);
        }
    }

    /// After [`Self::take_census`].
    pub fn count(&mut self, changes: &Changes, now_ms: u64) -> Outcome {
        let clock_ms = self.stopped_ms.unwrap_or(now_ms);
        let lost_before: Vec<u64> = self.censuses.iter().map(|census| census.lost).collect();
        for (old, new) in &changes.replaced {
            let mut file = self.take_followed(*old, clock_ms);
            // Many programs create a file empty, and then write it.
            file.is_edited |= old.size > 0 && (old.content.is_none() || old.content != new.content);
            if file.original.size == 0 {
                (file.original.size, file.original.content) = (new.size, new.content);
            }
            self.follow(old.path, file, clock_ms);
        }
        let (mut heirs, mut gone, mut moved) = (Heirs::of(changes), HashSet::new(), HashSet::new());
        let mut deleted = changes.deleted.clone();
        // Of two files with one heir, the younger one is in fewer censuses.
        deleted.sort_by_key(|old| old.version);
        for old in deleted {
            let file = self.take_followed(old, clock_ms);
            let (heir, identity) = (heirs.take(&old), (old.version, old.size, old.content));
            if let Some(Heir::Twin(_, position)) = heir {
                self.merge_twins(old.version.max(position));
            }
            match heir {
                Some(Heir::Added(new) | Heir::Twin(new, _)) => {
                    let is_renamed = !file.original.is_named_like(&new);
                    self.follow(new.path, Followed { is_renamed, ..file }, clock_ms);
                }
                Some(Heir::Replacing) => {}
                // A listing that ran during a rename has seen this file under two names.
                None if moved.contains(&identity) => {}
                None => {
                    gone.insert(old.path);
                    self.lose(&file.original, clock_ms);
                    continue;
                }
            }
            moved.insert(identity);
        }
        self.add_lost(changes.other_deletes, 0, clock_ms.saturating_sub(DAY_MS));
        self.revoke(&heirs.into_new_files());
        self.trim();
        let mut grown =
            self.censuses.iter().zip(lost_before).filter(|(census, before)| census.lost > *before);
        let exceeded = grown.find(|(census, _)| is_most(census.lost, census.copies));
        Outcome { gone, exceeded: exceeded.map(|(census, _)| *census) }
    }

    /// What `copy` stands for. After [`FOLLOW_MS`] without a change, only its age and its place in the censuses remain.
    fn take_followed(&mut self, mut copy: Entry, clock_ms: u64) -> Followed {
        if let Some(file) = self.followed.remove(&copy.path) {
            if clock_ms.saturating_sub(file.since_ms) <= FOLLOW_MS {
                return Followed { since_ms: clock_ms, ..file };
            }
            (copy.version, copy.written_ms) = (file.original.version, file.original.written_ms);
        }
        Followed { original: copy, since_ms: clock_ms, is_renamed: false, is_edited: false }
    }

    fn follow(&mut self, path: u64, file: Followed, clock_ms: u64) {
        if file.is_renamed && file.is_edited {
            self.lose(&file.original, clock_ms);
        } else {
            self.followed.insert(path, file);
        }
    }

    /// The censuses from this position on have counted one file twice, because it was half moved.
    fn merge_twins(&mut self, position: u64) {
        for census in self.censuses.iter_mut().filter(|census| census.position >= position) {
            census.copies = census.copies.saturating_sub(1);
        }
    }

    fn lose(&mut self, file: &Entry, clock_ms: u64) {
        let age_ms = clock_ms.saturating_sub(file.written_ms);
        let reach_ms = (age_ms / AGE_DIVISOR).max(DAY_MS);
        if let Some(censuses) = self.add_lost(1, file.version, clock_ms.saturating_sub(reach_ms)) {
            let recent_ms = clock_ms - age_ms / ROTATION_DIVISOR;
            let recent = self.censuses.iter().find(|census| census.unix_ms > recent_ms);
            let rotated_below = recent.map_or(censuses.1 + 1, |census| census.number);
            self.revocable.push(Loss { content: file.content, series: file.series, censuses, rotated_below });
        }
    }

    /// To the censuses since then that have `version`, and always to the last one. Returns the range of their numbers.
    fn add_lost(&mut self, files: u64, version: u64, since_ms: u64) -> Option<(u64, u64)> {
        let last = self.censuses.last()?.number;
        let first = self.censuses.iter().find(|one| one.position >= version && one.unix_ms >= since_ms);
        let first = first.map_or(last, |census| census.number);
        for census in self.censuses.iter_mut().filter(|census| census.number >= first) {
            census.lost += files;
        }
        Some((first, last))
    }

    /// Each new file revokes the last loss of its content, or else that of its series in the older censuses.
    fn revoke(&mut self, new_files: &[Entry]) {
        let (mut by_content, mut by_series) = (HashMap::<_, Vec<_>>::new(), HashMap::<_, Vec<_>>::new());
        for (at, loss) in self.revocable.iter().enumerate() {
            by_content.entry(loss.content).or_default().push(at);
            by_series.entry(loss.series).or_default().push(at);
        }
        let mut losses: Vec<Option<Loss>> = self.revocable.drain(..).map(Some).collect();
        let mut take = |places: Option<&mut Vec<usize>>| {
            let places = places?;
            std::iter::from_fn(|| places.pop()).find_map(|at| losses[at].take())
        };
        for new in new_files {
            let returned = take(by_content.get_mut(&new.content).filter(|_| new.content.is_some()));
            let Some(loss) = returned.or_else(|| take(by_series.get_mut(&new.series))) else { continue };
            let end = if returned.is_some() { loss.censuses.1 + 1 } else { loss.rotated_below };
            let numbers = loss.censuses.0..end;
            for census in self.censuses.iter_mut().filter(|census| numbers.contains(&census.number)) {
                census.lost = census.lost.saturating_sub(1);
            }
        }
        self.revocable = losses.into_iter().flatten().collect();
    }

    fn trim(&mut self) {
        self.revocable.drain(..self.revocable.len().saturating_sub(MAX_REVOCABLE));
        if self.followed.len() > MAX_FOLLOWED {
            let mut files = Vec::from_iter(std::mem::take(&mut self.followed));
            files.sort_by_key(|(_, file)| file.since_ms);
            self.followed = files.into_iter().rev().take(MAX_FOLLOWED).collect();
        }
    }

    pub fn stop(&mut self, now_ms: u64) {
        self.stopped_ms.get_or_insert(now_ms);
    }

    pub fn go_on(&mut self) {
        self.stopped_ms = None;
    }

    /// What to save before a pass deletes some of `copies`, in case it is killed. `planned`: what [`Self::count`] makes of this.
    pub fn before_deletes(&self, planned: &Self, copies: u64) -> Self {
        let mut saved = Self { copies_before: Some(copies), ..self.clone() };
        for (census, after) in saved.censuses.iter_mut().zip(&planned.censuses) {
            census.planned = after.lost.saturating_sub(census.lost);
        }
        saved
    }

    /// Counts what such a pass has deleted. `copies` and `position`: of a listing since. A source that went back gives out its
    /// positions again, and those files are in no census.
    pub fn resume(&mut self, copies: u64, position: u64) {
        let missing = self.copies_before.take().map_or(0, |before| before.saturating_sub(copies));
        for census in &mut self.censuses {
            census.lost += missing.min(std::mem::take(&mut census.planned));
            census.position = census.position.min(position);
        }
    }
}
