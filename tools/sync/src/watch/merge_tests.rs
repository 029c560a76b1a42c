//! The merge on a model: folders and a bucket whose contents are numbers, which stand in the sizes.

use std::collections::{BTreeMap, BTreeSet};

use super::merge::MergePlan;
use crate::baseline::{BaselineEntry, Entries, FileStamp};
use crate::plan::Direction::{Download, Upload};
use crate::plan::{Pair, RemoteFile, Step};

#[derive(Default)]
struct Model {
    folders: [BTreeMap<String, FileStamp>; 3],
    baselines: [Entries; 3],
    bucket: BTreeMap<String, RemoteFile>,
    clock: u64,
}

impl Model {
    fn synced(keys: &[&str]) -> Self {
        let mut model = Self::default();
        keys.iter().for_each(|key| _ = model.write(0, key, 1));
        model.apply(0, model.plan(0, true));
        model
    }

    fn write(&mut self, side: usize, key: &str, size: u64) -> Option<FileStamp> {
        self.clock += 1;
        self.folders[side]
            .insert(key.to_owned(), FileStamp { size, ctime_ns: self.clock.into(), ..FileStamp::default() })
    }

    fn pair(&self, side: usize, key: &str) -> Pair {
        Pair { local: self.folders[side].get(key).copied(), remote: self.bucket.get(key).copied() }
    }

    fn plan(&self, side: usize, deletes: bool) -> MergePlan {
        let keys = self.folders[side].keys().chain(self.bucket.keys()).chain(self.baselines[side].keys());
        MergePlan::of(
            keys.map(|key| (key.clone(), self.pair(side, key))).collect(),
            &self.baselines[side],
            deletes,
        )
    }

    /// As the transfers do it: each write is conditional on its destination.
    fn apply(&mut self, side: usize, plan: MergePlan) {
        self.baselines[side].retain(|key, _| !plan.gone.contains(key));
        for (direction, task) in plan.phases.into_iter().flatten() {
            let (key, mut pair, now) = (&task.key, task.pair, self.pair(side, &task.key));
            self.clock += 1;
            match (direction, task.step) {
                (Upload, _) if now.remote != pair.remote => continue,
                (Download, _) if now.local != pair.local => continue,
                (Upload, Step::Delete) => _ = self.bucket.remove(key),
                (Download, Step::Delete) => _ = self.folders[side].remove(key),
                _ if pair.local.map(|file| file.size) == pair.remote.map(|file| file.size) => {}
                (Upload, _) => {
                    self.bucket.insert(
                        key.clone(),
                        RemoteFile { version: self.clock, size: task.bytes, attributes_position: 0 },
                    );
                    pair.remote = self.pair(side, key).remote;
                }
                (Download, step) => {
                    let old = self.write(side, key, task.bytes);
                    if let Step::Update { keeps_edit: true, .. } = step {
                        self.write(side, &format!("copy{}", self.clock), old.unwrap().size);
                    }
                    pair.local = self.pair(side, key).local;
                }
            }
            match pair.local.zip(pair.remote) {
                Some((local, RemoteFile { version, attributes_position, .. })) => self.baselines[side]
                    .insert(task.key, BaselineEntry { version, attributes_position, local, hash: None }),
                None => self.baselines[side].remove(key),
            };
        }
    }
}

#[test]
fn folders_converge_and_lose_only_what_a_user_removed() {
    for seed in 0..500_u64 {
        let mut random = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
        let (mut model, mut wanted, deletes) = (Model::default(), BTreeSet::new(), seed % 4 != 0);
        let mut plans: [MergePlan; 3] = Default::default();
        let mut saved = model.baselines.clone();
        for content in 0..120 {
            let mut dice = [0; 3];
            random.fill(&mut dice);
            let (side, key) = (usize::from(dice[0] % 3), (dice[1] % 3).to_string());
            let mut removed = None;
            match dice[2] % 12 {
                0..=2 => {
                    removed = model.write(side, &key, content);
                    wanted.insert(content);
                }
                3 => removed = model.folders[side].remove(&key),
                4..=6 => plans[side] = model.plan(side, deletes),
                7..=9 => model.apply(side, std::mem::take(&mut plans[side])),
                10 => saved[side] = model.baselines[side].clone(),
                // A crash.
                _ => (plans[side], model.baselines[side]) = (MergePlan::default(), saved[side].clone()),
            }
            if let Some(file) = removed {
                wanted.remove(&file.size);
            }
        }
        (0..9).for_each(|turn| model.apply(turn % 3, model.plan(turn % 3, deletes)));
        let stored = || model.bucket.iter().map(|(key, file)| (key, file.size));
        for (side, folder) in model.folders.iter().enumerate() {
            assert!(folder.iter().map(|(key, file)| (key, file.size)).eq(stored()), "seed {seed}");
            assert!(model.plan(side, deletes).phases.iter().all(Vec::is_empty), "seed {seed}");
        }
        assert!(wanted.is_subset(&stored().map(|(_, size)| size).collect()), "seed {seed}");
    }
}

#[test]
fn only_deletes_that_free_a_name_come_before_copies() {
    let mut model = Model::synced(&["a", "b/x", "c"]);
    model.folders[0].clear();
    ["a/x", "b", "d"].iter().for_each(|key| _ = model.write(0, key, 2));
    let plan = model.plan(0, true);
    assert_eq!(plan.mass_delete(&model.baselines[0], 3), None, "as many are new");
    let keys =
        plan.phases.map(|tasks| tasks.into_iter().map(|(_, task)| task.key).collect::<Vec<_>>().join(" "));
    assert_eq!(keys, ["a b/x", "a/x b d", "c"]);
}

#[test]
fn where_case_is_folded_the_old_spelling_goes_first() {
    let mut model = Model::synced(&["readme", "x"]);
    let file = model.bucket.remove("readme").unwrap();
    model.bucket.insert("README".to_owned(), file);
    model.folders[0].remove("x");
    let mut plan = model.plan(0, true);
    plan.delete_locally_first();
    let keys = plan.phases.map(|tasks| tasks.into_iter().map(|(_, task)| task.key).collect::<String>());
    assert_eq!(keys, ["readme", "README", "x"]);
}

#[test]
fn of_two_new_keys_with_one_local_name_one_is_fetched() {
    let model = Model::synced(&["A", "a", "b"]);
    let mut plan = model.plan(1, true);
    assert_eq!(plan.take_twins(str::to_uppercase), ["a"]);
    assert_eq!(plan.phases[1].iter().map(|(_, task)| task.key.as_str()).collect::<String>(), "Ab");
}

#[test]
fn deletes_one_by_one_are_refused_beyond_half() {
    let mut model = Model::synced(&["a", "b", "c", "d", "e", "f"]);
    for refusal in [None, None, None, Some((Download, 4))] {
        model.bucket.pop_first();
        assert_eq!(model.plan(0, false).mass_delete(&model.baselines[0], 6), None);
        let plan = model.plan(0, true);
        assert_eq!(plan.mass_delete(&model.baselines[0], 6), refusal);
        model.apply(0, plan);
    }
}

#[test]
fn a_mode_that_changed_in_place_is_downloaded_and_never_undone_by_a_local_edit() {
    let synced = FileStamp { size: 1, ..FileStamp::default() };
    let entry = BaselineEntry { version: 1, local: synced, ..BaselineEntry::default() };
    let remote = Some(RemoteFile { version: 1, size: 1, attributes_position: 7 });
    for (local, keeps_edit) in [(synced, false), (FileStamp { size: 2, ..synced }, true)] {
        let pairs = [("a".to_owned(), Pair { local: Some(local), remote })].into();
        let [_, copies, _] = MergePlan::of(pairs, &[("a".to_owned(), entry)].into(), true).phases;
        let steps = Vec::from_iter(copies.iter().map(|(direction, task)| (*direction, task.step)));
        assert_eq!(steps, [(Download, Step::Update { trusts_time: false, keeps_edit })]);
    }
}
