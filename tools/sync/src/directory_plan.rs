//! Decides what each directory of a one-way sync needs. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use tool_kit::address::local_parts;

use crate::baseline::DirectoryEntry;
use crate::directories::{USUAL_MODE, ancestors};
use crate::file_system::FileSystems;
use crate::plan::{Pair, Plan, Rules, Step};

const OWNER_ALL: u32 = 0o700;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DirectoryStep {
    PutMarker {
        mode: Option<u32>,
        old: Option<u64>,
    },
    DeleteMarker(u64),
    /// The directory has the usual mode again. The marker goes if a sync made it, and gets that mode otherwise.
    ResetMarker(u64),
    /// The marker says nothing that the keys below it do not. It goes if a sync made it.
    DropMarker(u64),
    /// Only so that files can be written into it, and not reported.
    Prepare(Option<u32>),
    Make(Option<u32>),
    SetMode(u32),
    /// If it is empty by then.
    Remove,
}

/// In the order in which they are done.
pub(crate) type DirectoryTasks = Vec<(String, DirectoryStep)>;

#[derive(Debug, Default)]
pub(crate) struct DirectoryPlan {
    pub before_deletes: DirectoryTasks,
    pub before_copies: DirectoryTasks,
    pub after_copies: DirectoryTasks,
}

/// What both sides have.
pub(crate) struct Directories<'a> {
    /// With their modes.
    pub local: &'a BTreeMap<String, u32>,
    pub markers: &'a BTreeMap<String, DirectoryEntry>,
    pub pairs: &'a BTreeMap<String, Pair>,
    /// The directories of the cluster that have something excluded below them.
    pub with_excluded: &'a BTreeSet<String>,
    pub file_systems: &'a FileSystems,
}

impl Directories<'_> {
    /// `has_root`: the prefix is not the whole bucket, so it can have a marker.
    pub fn upload(&self, rules: &Rules<'_>, has_root: bool, files: &Plan) -> DirectoryPlan {
        let deletes = files.deletes.iter().filter(|task| task.step == Step::Delete);
        let deleted: BTreeSet<&String> = deletes.map(|task| &task.key).collect();
        let kept = self.pairs.iter().filter(|(key, pair)| pair.local.is_none() && !deleted.contains(key));
        let with_kept: BTreeSet<&str> = kept.flat_map(|(key, _)| ancestors(key)).collect();
        let files = self.pairs.iter().filter(|(_, pair)| pair.local.is_some()).map(|(key, _)| key);
        let occupied: BTreeSet<&str> =
            files.chain(self.local.keys()).flat_map(|key| ancestors(key)).collect();
        let mut plan = DirectoryPlan::default();
        for (key, mode) in self.local.iter().filter(|(key, _)| has_root || !key.is_empty()) {
            let marker = self.markers.get(key);
            let stored = marker.and_then(|marker| marker.mode);
            let mode = if self.file_systems.of(key).keeps_modes { Some(*mode) } else { stored };
            let is_needed = !occupied.contains(key.as_str()) || mode.is_some_and(|mode| mode != USUAL_MODE);
            let differs = stored.unwrap_or(USUAL_MODE) != mode.unwrap_or(USUAL_MODE);
            let old = marker.map(|marker| marker.version);
            match old {
                Some(version) if !is_needed && differs => {
                    plan.after_copies.push((key.clone(), DirectoryStep::ResetMarker(version)));
                }
                Some(version) if !is_needed && stored.is_some() => {
                    plan.after_copies.push((key.clone(), DirectoryStep::DropMarker(version)));
                }
                // It comes before the files, so that they are private from the start wherever they are fetched. And before the
                // deletes, so that a directory which they empty keeps its links and grants.
                _ if is_needed && (differs || old.is_none()) => {
                    plan.before_deletes.push((key.clone(), DirectoryStep::PutMarker { mode, old }));
                }
                _ => {}
            }
        }
        for (key, marker) in self.markers.iter().filter(|(key, _)| !self.local.contains_key(*key)) {
            // Without the marker, what stays in a private directory would be fetched into an open one.
            if with_kept.contains(key.as_str()) || self.with_excluded.contains(key) {
                continue;
            }
            if rules.delete && !rules.is_unknown(key) {
                plan.after_copies.push((key.clone(), DirectoryStep::DeleteMarker(marker.version)));
            } else if self.file(key).is_some_and(|pair| pair.local.is_some()) {
                plan.after_copies.push((key.clone(), DirectoryStep::DropMarker(marker.version)));
            }
        }
        plan
    }

    /// `synced`: the markers of the baseline.
    pub fn download(
        &self,
        delete: bool,
        synced: &BTreeMap<String, DirectoryEntry>,
        files: &Plan,
    ) -> DirectoryPlan {
        let remote = self.pairs.iter().filter(|(_, pair)| pair.remote.is_some()).map(|(key, _)| key);
        let keys = remote.chain(self.markers.keys());
        let plain = keys.filter(|key| local_parts(key.strip_suffix('/').unwrap_or(key)).is_ok());
        let marked = self.markers.keys().map(String::as_str);
        let wanted: BTreeSet<&str> = plain.flat_map(|key| ancestors(key)).chain(marked).chain([""]).collect();
        let is_in_the_way = |key: &str| self.file(key).is_some_and(|pair| pair.remote.is_some());
        let extra = self.local.keys().map(String::as_str).filter(|key| !wanted.contains(key));
        let removed: BTreeSet<&str> = extra.filter(|key| delete || is_in_the_way(key)).collect();
        let missing = wanted.iter().copied().filter(|key| !self.local.contains_key(*key));
        let tasks = files.deletes.iter().chain(&files.updates).map(|task| task.key.as_str());
        let written: BTreeSet<&str> =
            tasks.chain(missing).chain(removed.iter().copied()).flat_map(ancestors).collect();

        let mut plan = DirectoryPlan::default();
        // A directory that a sync has made read-only is opened while its entries change.
        let mut opened = BTreeSet::new();
        for (key, mode) in self.local {
            let is_synced = synced.contains_key(key) || self.markers.contains_key(key);
            if mode & OWNER_ALL != OWNER_ALL && is_synced && written.contains(key.as_str()) {
                plan.before_deletes.push((key.clone(), DirectoryStep::Prepare(Some(mode | OWNER_ALL))));
                opened.insert(key.as_str());
            }
        }
        plan.before_copies.extend(removed.iter().rev().map(|key| ((*key).to_owned(), DirectoryStep::Remove)));
        for key in wanted {
            let (now, marker) = (self.local.get(key).copied(), self.markers.get(key));
            // A missing marker means the usual mode only where a marker has set the present one. Other directories are not
            // opened to other users on a guess.
            let was_set = now.is_some() && synced.get(key).is_some_and(|last| last.mode == now);
            let mode = marker.map_or(was_set.then_some(USUAL_MODE), |marker| marker.mode);
            let mode = mode.filter(|_| self.file_systems.of(key).keeps_modes);
            let writable = mode.map(|mode| mode | OWNER_ALL);
            let step = match (now, writable) {
                (None, _) if marker.is_some() => Some(DirectoryStep::Make(writable)),
                (None, _) => Some(DirectoryStep::Prepare(None)),
                (Some(_), Some(writable)) if mode != now => Some(DirectoryStep::SetMode(writable)),
                _ => None,
            };
            let last = mode.or(now).filter(|mode| mode & OWNER_ALL != OWNER_ALL);
            if last.is_some() && (opened.contains(key) || (step.is_some() && mode.is_some())) {
                plan.after_copies.push((key.to_owned(), DirectoryStep::Prepare(last)));
            }
            plan.before_copies.extend(step.map(|step| (key.to_owned(), step)));
        }
        plan.after_copies.reverse();
        plan
    }

    /// The file that has the name of this directory.
    fn file(&self, key: &str) -> Option<&Pair> {
        self.pairs.get(key.strip_suffix('/')?)
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryStep::*;
    use super::*;
    use crate::baseline::FileStamp;
    use crate::plan::{Direction, RemoteFile};

    fn markers(all: &[(&str, u32)]) -> BTreeMap<String, DirectoryEntry> {
        all.iter()
            .map(|(key, mode)| ((*key).to_owned(), DirectoryEntry { version: 1, mode: Some(*mode) }))
            .collect()
    }

    /// With `--delete`. The source has the file `d/f`.
    fn check(
        direction: Direction,
        [local, remote, synced]: [&[(&str, u32)]; 3],
        wanted: &[(&str, DirectoryStep)],
    ) {
        let local =
            local.iter().chain(&[("", USUAL_MODE)]).map(|(key, mode)| ((*key).to_owned(), *mode)).collect();
        let pair = match direction {
            Direction::Upload => Pair { local: Some(FileStamp::default()), remote: None },
            Direction::Download => {
                Pair { local: None, remote: Some(RemoteFile { version: 1, size: 0, attributes_position: 0 }) }
            }
        };
        let (pairs, unknown) =
            (BTreeMap::from([("d/f".to_owned(), pair)]), BTreeSet::from(["link".to_owned()]));
        let rules =
            Rules { direction, delete: true, checksum: false, keeps_unsynced: false, unknown: &unknown };
        let (remote, file_systems) = (markers(remote), FileSystems::default());
        let both = Directories {
            local: &local,
            markers: &remote,
            pairs: &pairs,
            with_excluded: &BTreeSet::from(["logs/".to_owned()]),
            file_systems: &file_systems,
        };
        let files = Plan::of(&pairs, None, &rules);
        let plan = match direction {
            Direction::Upload => both.upload(&rules, true, &files),
            Direction::Download => both.download(true, &markers(synced), &files),
        };
        let all = [plan.before_deletes, plan.before_copies, plan.after_copies].concat();
        assert_eq!(all.iter().map(|(key, step)| (key.as_str(), *step)).collect::<Vec<_>>(), wanted);
    }

    #[test]
    fn only_empty_and_unusual_directories_have_markers() {
        let (up, put) = (Direction::Upload, |mode| PutMarker { mode: Some(mode), old: None });
        check(up, [&[("d/", 0o755), ("e/", 0o755), ("e/e/", 0o755)], &[], &[]], &[("e/e/", put(0o755))]);
        check(up, [&[("d/", 0o700)], &[], &[]], &[("d/", put(0o700))]);
        check(up, [&[("d/", 0o700)], &[("d/", 0o700), ("link/a/", 0o755)], &[]], &[]);
        check(up, [&[("d/", 0o755)], &[("d/", 0o700), ("logs/", 0o700)], &[]], &[("d/", ResetMarker(1))]);
        check(
            up,
            [&[("d/", 0o755)], &[("d/", 0o755), ("x/", 0o755)], &[]],
            &[("d/", DropMarker(1)), ("x/", DeleteMarker(1))],
        );
    }

    #[test]
    fn a_private_directory_is_opened_only_if_the_source_did_so() {
        check(Direction::Download, [&[("d/", 0o700)], &[], &[]], &[]);
        check(Direction::Download, [&[("d/", 0o700)], &[], &[("d/", 0o700)]], &[("d/", SetMode(0o755))]);
    }

    #[test]
    fn directories_make_way_for_files() {
        let local = [("d/", 0o555), ("d/f/", 0o755), ("d/f/g/", 0o755)];
        let wanted = [
            ("d/", Prepare(Some(0o755))),
            ("d/f/g/", Remove),
            ("d/f/", Remove),
            ("d/", Prepare(Some(0o555))),
        ];
        check(Direction::Download, [&local, &[("d/", 0o555)], &[]], &wanted);
    }
}
