//! Decides what each file of a sync needs, from the listings of both sides and the baseline.

use std::collections::{BTreeMap, BTreeSet};

use dfs_client::conflict::CONFLICT_MARK;
use dfs_client::v1;

use super::baseline::{BaselineEntry, Entries, FileStamp};
use super::directories::ancestors;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    Upload,
    Download,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RemoteFile {
    pub version: u64,
    pub size: u64,
    /// Of the last change of its mode or time in place. 0: there was none.
    pub attributes_position: u64,
}

impl RemoteFile {
    pub fn of(info: &v1::FileInfo) -> Self {
        Self { version: info.version, size: info.size, attributes_position: info.attributes_position }
    }

    /// Neither its content nor its attributes have changed since the last sync.
    pub fn is_as_left(&self, entry: &BaselineEntry) -> bool {
        (self.version, self.attributes_position) == (entry.version, entry.attributes_position)
    }
}

/// What the two sides have under one key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pair {
    pub local: Option<FileStamp>,
    pub remote: Option<RemoteFile>,
}

pub(crate) struct Rules<'a> {
    pub direction: Direction,
    pub delete: bool,
    pub checksum: bool,
    /// The source is an incomplete copy of the destination, so a file without an entry is not deleted.
    pub keeps_unsynced: bool,
    /// Keys of links and unreadable directories in the source. It is not known what is there, so nothing is deleted for them.
    pub unknown: &'a BTreeSet<String>,
}

impl Rules<'_> {
    /// Whether this file or `directory/` is at or below an unknown key.
    pub fn is_unknown(&self, key: &str) -> bool {
        let parents = key.match_indices('/').map(|(slash, _)| &key[..slash]);
        parents.chain(["", key]).any(|path| self.unknown.contains(path))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Copy it unless the destination has the same content. `trusts_time`: the same size and time count as that.
    Update {
        trusts_time: bool,
        keeps_edit: bool,
    },
    Delete,
    /// It is gone from the source, but an edit beats a delete. Or the source never had it.
    Keep,
}

#[derive(Debug)]
pub(crate) struct Task {
    pub key: String,
    pub pair: Pair,
    pub step: Step,
    /// Of the source.
    pub bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// For the files that only the destination has.
    pub deletes: Vec<Task>,
    /// The keys of those that wait for the updates.
    pub late_deletes: BTreeSet<String>,
    pub updates: Vec<Task>,
    pub unchanged: usize,
    pub destination_files: usize,
}

impl Plan {
    pub fn of(pairs: &BTreeMap<String, Pair>, baseline: Option<&Entries>, rules: &Rules<'_>) -> Self {
        let mut plan = Self::default();
        for (key, pair) in pairs {
            let (local, remote) = (pair.local.map(|file| file.size), pair.remote.map(|file| file.size));
            let (source, destination) =
                if rules.direction == Direction::Upload { (local, remote) } else { (remote, local) };
            let entry = baseline.and_then(|entries| entries.get(key));
            let is_edited = entry.map(|entry| is_edited(pair, entry, rules.direction));
            let task = |step| Task { key: key.clone(), pair: *pair, step, bytes: source.unwrap_or(0) };
            plan.destination_files += usize::from(destination.is_some());
            if source.is_none() {
                // A conflict copy that was itself synced is a file like any other.
                let is_conflict_copy = entry.is_none() && key.contains(CONFLICT_MARK);
                if rules.delete && !rules.is_unknown(key) && !is_conflict_copy {
                    let stays = is_edited.unwrap_or(rules.keeps_unsynced);
                    plan.deletes.push(task(if stays { Step::Keep } else { Step::Delete }));
                }
            } else if !rules.checksum && entry.is_some_and(|entry| is_as_left(pair, entry)) {
                plan.unchanged += 1;
            } else {
                // Without an entry, both sides have made this name since the last sync.
                let keeps_edit = destination.is_some() && is_edited.unwrap_or(baseline.is_some());
                plan.updates
                    .push(task(Step::Update { trusts_time: entry.is_none() && !rules.checksum, keeps_edit }));
            }
        }
        if rules.direction == Direction::Upload {
            plan.late_deletes = plan.placeholders(pairs);
        }
        plan
    }

    /// One old file for each folder whose files are all replaced by others. A folder that is empty for a moment loses its links and
    /// grants. The smallest is taken, because it counts for the quota meanwhile.
    fn placeholders(&self, pairs: &BTreeMap<String, Pair>) -> BTreeSet<String> {
        let mut deletes: Vec<&Task> = self.deletes.iter().filter(|task| task.step == Step::Delete).collect();
        let deleted: BTreeSet<&String> = deletes.iter().map(|task| &task.key).collect();
        let mut emptied: BTreeSet<&str> = self.updates.iter().flat_map(|task| ancestors(&task.key)).collect();
        for (key, _) in pairs.iter().filter(|(key, pair)| pair.remote.is_some() && !deleted.contains(key)) {
            ancestors(key).for_each(|folder| _ = emptied.remove(folder));
        }
        deletes.sort_by_key(|task| task.pair.remote.map(|file| file.size));
        deletes.retain(|task| ancestors(&task.key).filter(|folder| emptied.remove(folder)).count() > 0);
        deletes.into_iter().map(|task| task.key.clone()).collect()
    }

    pub fn deletions(&self) -> usize {
        self.deletes.iter().filter(|task| task.step == Step::Delete).count()
    }

    /// As when the source is an empty mount point, or the two were swapped.
    pub fn deletes_over_half(&self) -> bool {
        2 * self.deletions() > self.destination_files
    }

    /// The first of these directories whose files are all deleted, as when another disk is mounted there.
    pub fn emptied<'k>(
        &self,
        pairs: &BTreeMap<String, Pair>,
        mounts: &'k BTreeSet<String>,
    ) -> Option<&'k String> {
        mounts.iter().find(|mount| {
            let is_below = |key: &String| key.starts_with(mount.as_str());
            let mut below = pairs.range(String::clone(mount)..).take_while(|(key, _)| is_below(key));
            self.deletes.iter().any(|task| task.step == Step::Delete && is_below(&task.key))
                && !below.any(|(_, pair)| pair.local.is_some() && pair.remote.is_some())
        })
    }
}

pub(crate) fn is_as_left(pair: &Pair, entry: &BaselineEntry) -> bool {
    pair.local == Some(entry.local) && pair.remote.is_some_and(|file| file.is_as_left(entry))
}

/// Whether the destination was written since the last sync. `chown` and hard links change a ctime too, so it does not count.
fn is_edited(pair: &Pair, entry: &BaselineEntry, direction: Direction) -> bool {
    match direction {
        Direction::Upload => pair.remote.is_some_and(|file| file.version != entry.version),
        Direction::Download => pair
            .local
            .is_some_and(|file| (file.size, file.mtime_ns) != (entry.local.size, entry.local.mtime_ns)),
    }
}

#[cfg(test)]
mod tests {
    use super::Direction::{Download, Upload};
    use super::*;

    const COPY: Step = Step::Update { trusts_time: false, keeps_edit: false };
    const CONFLICT: Step = Step::Update { trusts_time: false, keeps_edit: true };

    fn stamp(mtime_ns: i128) -> FileStamp {
        FileStamp { size: 1, mtime_ns, ..FileStamp::default() }
    }

    /// The step for one file with this time and this version. The baseline has 1 and 1 for the key `a/b`.
    fn step(
        key: &str,
        direction: Direction,
        time: Option<i128>,
        version: Option<u64>,
        unknown: &[String],
    ) -> Option<Step> {
        let pair = Pair {
            local: time.map(stamp),
            remote: version.map(|version| RemoteFile { version, size: 1, attributes_position: 0 }),
        };
        let baseline = Entries::from([(
            "a/b".to_owned(),
            BaselineEntry { version: 1, local: stamp(1), ..BaselineEntry::default() },
        )]);
        let rules = Rules {
            direction,
            delete: true,
            checksum: false,
            keeps_unsynced: false,
            unknown: &unknown.iter().cloned().collect(),
        };
        let plan = Plan::of(&BTreeMap::from([(key.to_owned(), pair)]), Some(&baseline), &rules);
        plan.deletes.iter().chain(&plan.updates).map(|task| task.step).next()
    }

    #[test]
    fn no_folder_that_gets_files_is_empty_in_between() {
        let new = Pair { local: Some(stamp(1)), remote: None };
        let old = |size| Pair {
            local: None,
            remote: Some(RemoteFile { version: 1, size, attributes_position: 0 }),
        };
        let both = Pair { local: new.local, ..old(1) };
        let pairs = [
            ("gone/1", old(1)),
            ("kept/1", old(1)),
            ("kept/2", both),
            ("kept/3", new),
            ("site/large", old(9)),
            ("site/new/1", new),
            ("site/old/small", old(2)),
        ];
        let pairs = pairs.map(|(key, pair)| (key.to_owned(), pair)).into();
        let rules = Rules {
            direction: Upload,
            delete: true,
            checksum: false,
            keeps_unsynced: false,
            unknown: &BTreeSet::new(),
        };
        assert_eq!(Vec::from_iter(Plan::of(&pairs, None, &rules).late_deletes), ["site/old/small"]);
    }

    #[test]
    fn an_edit_in_the_destination_is_never_lost() {
        for (direction, time, version, wanted) in [
            (Upload, Some(1), Some(1), None),
            (Upload, Some(2), Some(1), Some(COPY)),
            (Upload, Some(1), None, Some(COPY)),
            (Upload, Some(2), Some(2), Some(CONFLICT)),
            (Upload, Some(1), Some(2), Some(CONFLICT)),
            (Upload, None, Some(1), Some(Step::Delete)),
            (Upload, None, Some(2), Some(Step::Keep)),
            (Download, Some(1), Some(2), Some(COPY)),
            (Download, Some(2), Some(2), Some(CONFLICT)),
            (Download, Some(1), None, Some(Step::Delete)),
            (Download, Some(2), None, Some(Step::Keep)),
        ] {
            assert_eq!(
                step("a/b", direction, time, version, &[]),
                wanted,
                "{direction:?} {time:?} {version:?}"
            );
        }
        let made_twice = step("new", Upload, Some(1), Some(1), &[]);
        assert_eq!(made_twice, Some(Step::Update { trusts_time: true, keeps_edit: true }));
    }

    #[test]
    fn a_mode_that_changed_in_place_is_synced_and_is_no_conflict() {
        let remote = RemoteFile { version: 1, size: 1, attributes_position: 7 };
        let pairs = BTreeMap::from([("a".to_owned(), Pair { local: Some(stamp(1)), remote: Some(remote) })]);
        for direction in [Upload, Download] {
            let rules = Rules {
                direction,
                delete: true,
                checksum: false,
                keeps_unsynced: false,
                unknown: &BTreeSet::new(),
            };
            let step = |attributes_position| {
                let entry = BaselineEntry { version: 1, attributes_position, local: stamp(1), hash: None };
                let plan = Plan::of(&pairs, Some(&Entries::from([("a".to_owned(), entry)])), &rules);
                plan.updates.first().map(|task| task.step)
            };
            assert_eq!([0, 7].map(step), [Some(COPY), None], "{direction:?}");
        }
    }

    #[test]
    fn what_a_download_has_not_fetched_is_not_deleted() {
        let pair =
            Pair { local: None, remote: Some(RemoteFile { version: 1, size: 1, attributes_position: 0 }) };
        let pairs = ["denied", "fetched"].map(|key| (key.to_owned(), pair)).into();
        let baseline =
            [("fetched".to_owned(), BaselineEntry { version: 1, ..BaselineEntry::default() })].into();
        let unknown = BTreeSet::new();
        let rules = Rules {
            direction: Upload,
            delete: true,
            keeps_unsynced: true,
            checksum: false,
            unknown: &unknown,
        };
        let plan = Plan::of(&pairs, Some(&baseline), &rules);
        assert_eq!(Vec::from_iter(plan.deletes.iter().map(|task| task.step)), [Step::Keep, Step::Delete]);
    }

    #[test]
    fn only_what_is_known_to_be_gone_is_deleted() {
        for (unknown, wanted) in [("", None), ("a", None), ("a/b", None), ("a/bc", Some(Step::Delete))] {
            assert_eq!(step("a/b", Upload, None, Some(1), &[unknown.to_owned()]), wanted, "{unknown:?}");
        }
        assert_eq!(step("extra", Upload, None, Some(1), &[]), Some(Step::Delete));
        assert_eq!(step("a.conflict-1.txt", Upload, None, Some(1), &[]), None);
    }
}
