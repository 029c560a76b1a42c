//! The three-way merge: what each key needs, from both sides and the baseline. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::baseline::{BaselineEntry, Entries};
use crate::plan::Direction::{self, Download, Upload};
use crate::plan::{Pair, Step, Task, is_as_left};

/// Fewer deletions are never refused, or the last files of a folder could not be deleted.
const MIN_GUARDED_DELETES: usize = 3;

#[derive(Debug, Default)]
pub(super) struct MergePlan {
    /// One after the other: deletes that free a name for a file or a directory, copies, the other deletes. So a renamed file is
    /// at no time missing under both names.
    pub phases: [Vec<(Direction, Task)>; 3],
    /// Keys that neither side has.
    pub gone: Vec<String>,
}

impl MergePlan {
    pub fn of(pairs: BTreeMap<String, Pair>, baseline: &Entries, deletes: bool) -> Self {
        let (mut gone, mut deletions, mut copies) = (Vec::new(), Vec::new(), Vec::new());
        for (key, pair) in pairs {
            match decide(&pair, baseline.get(&key), deletes) {
                Some((direction, step)) => {
                    let bytes = match direction {
                        Upload => pair.local.map_or(0, |file| file.size),
                        Download => pair.remote.map_or(0, |file| file.size),
                    };
                    let tasks = if step == Step::Delete { &mut deletions } else { &mut copies };
                    tasks.push((direction, Task { key, pair, step, bytes }));
                }
                None if pair.local.is_none() => gone.push(key),
                None => {}
            }
        }
        let files: BTreeSet<&str> = copies.iter().map(|(_, task)| task.key.as_str()).collect();
        let directories: BTreeSet<&str> = files.iter().flat_map(|key| parents(key)).collect();
        let (early, late) = deletions.into_iter().partition(|(_, task)| {
            directories.contains(task.key.as_str()) || parents(&task.key).any(|parent| files.contains(parent))
        });
        Self { phases: [early, copies, late], gone }
    }

    /// For a folder in which `a` and `A` are one name: the old spelling must go before the new one can come.
    pub fn delete_locally_first(&mut self) {
        let [early, _, late] = &mut self.phases;
        early.extend(late.extract_if(.., |(direction, _)| *direction == Download));
    }

    /// Leaves one of the new files that would get the same local name, and returns the keys of the others. Most such file systems
    /// have no rename that refuses a taken name, so one download could replace the other, which would then count as deleted.
    pub fn take_twins(&mut self, fold: impl Fn(&str) -> String) -> Vec<String> {
        let mut names = BTreeSet::new();
        let twins = self.phases[1]
            .extract_if(.., |(_, task)| task.pair.local.is_none() && !names.insert(fold(&task.key)));
        twins.map(|(_, task)| task.key).collect()
    }

    /// If the plan passes on deletes from a side that has lost over half of `peak` files: their direction, and how many are
    /// lost. That side's new files count against it, so a directory can be renamed.
    pub fn mass_delete(&self, baseline: &Entries, peak: usize) -> Option<(Direction, usize)> {
        [Upload, Download].into_iter().find_map(|direction| {
            let tasks =
                || self.phases.iter().flatten().filter(|(of, _)| *of == direction).map(|(_, task)| task);
            let deleted = tasks().filter(|task| task.step == Step::Delete).count();
            let added = tasks().filter(|task| !baseline.contains_key(&task.key)).count();
            let lost = (peak + deleted).saturating_sub(baseline.len() + added);
            (deleted > 0 && lost >= MIN_GUARDED_DELETES && 2 * lost > peak).then_some((direction, lost))
        })
    }
}

/// `a` and `a/b` for `a/b/c`.
pub(super) fn parents(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(slash, _)| &key[..slash])
}

/// `a/` and `a/b/` for `a/b/c`, and also for `a/b/`.
pub(super) fn directories_of(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(slash, _)| &key[..=slash])
}

fn decide(pair: &Pair, entry: Option<&BaselineEntry>, deletes: bool) -> Option<(Direction, Step)> {
    if entry.is_some_and(|entry| is_as_left(pair, entry)) {
        return None;
    }
    let copy = |keeps_edit| Step::Update { trusts_time: false, keeps_edit };
    let local_edit = pair.local.map(|stamp| entry.is_none_or(|entry| entry.local != stamp));
    let remote_edit = pair.remote.map(|file| entry.is_none_or(|entry| !file.is_as_left(entry)));
    Some(match (local_edit, remote_edit) {
        (None, None) => return None,
        (None, Some(false)) if deletes => (Upload, Step::Delete),
        (Some(false), None) if deletes => (Download, Step::Delete),
        (Some(_), None | Some(false)) => (Upload, copy(false)),
        (None, Some(_)) => (Download, copy(false)),
        // In a conflict the cluster's content keeps the name, because other folders may have it already.
        (Some(is_edited), Some(true)) => (Download, copy(is_edited)),
    })
}
