//! A source and its copies in memory. Ransomware that wrote `x.locked` and deleted `x` every few seconds took the last original.

use super::*;

const SECOND_MS: u64 = 1000;

#[derive(Default)]
struct World {
    source: BTreeMap<String, Entry>,
    copies: BTreeMap<String, Entry>,
    /// Of the files that were written as copies of others.
    twins: Vec<String>,
    losses: Losses,
    position: u64,
    mirrored_position: u64,
    now_ms: u64,
}

impl World {
    /// The files are `f0`, `f1` and so on.
    fn mirrored(files: u64) -> Self {
        let mut world = Self { now_ms: 1000 * DAY_MS, ..Self::default() };
        (0..files).for_each(|number| world.write(&format!("f{number}")));
        assert!(world.pass(0));
        world
    }

    fn write(&mut self, path: &str) {
        self.position += 1;
        let file = Entry::new(path, &self.position.to_le_bytes(), 1, self.position, self.now_ms);
        self.source.insert(path.to_owned(), file);
    }

    fn copy(&mut self, from: &str, to: &str) {
        let content = self.source[from].content;
        self.write(to);
        self.source.get_mut(to).unwrap().content = content;
        self.twins.push(to.to_owned());
    }

    fn delete(&mut self, path: &str) {
        self.source.remove(path).unwrap();
    }

    fn rename(&mut self, from: &str, to: &str) {
        self.copy(from, to);
        self.delete(from);
    }

    fn changes(&self) -> Changes {
        let mut changes = Changes::default();
        for (path, file) in &self.source {
            match self.copies.get(path) {
                None => changes.added.push(*file),
                Some(copy) if copy != file => changes.replaced.push((*copy, *file)),
                Some(_) if self.twins.contains(path) => changes.twins.push((*file, file.version)),
                Some(_) => {}
            }
        }
        let deleted = self.copies.iter().filter(|(path, _)| !self.source.contains_key(*path));
        changes.deleted = deleted.map(|(_, copy)| *copy).collect();
        changes
    }

    /// False: the mirror has stopped.
    fn pass(&mut self, pause_ms: u64) -> bool {
        self.now_ms += pause_ms;
        let mut next = self.losses.clone();
        next.take_census(self.copies.len() as u64, self.mirrored_position, self.now_ms);
        if next.count(&self.changes(), self.now_ms).exceeded.is_some() {
            self.losses.stop(self.now_ms);
            return false;
        }
        next.go_on();
        (self.losses, self.copies, self.mirrored_position) = (next, self.source.clone(), self.position);
        true
    }

    fn restart(&mut self) {
        self.losses = serde_json::from_slice(&serde_json::to_vec(&self.losses).unwrap()).unwrap();
    }

    /// How many of the first files have a copy of their content.
    fn originals(&self, files: u64) -> u64 {
        let contents: HashSet<_> = self.copies.values().map(|copy| copy.content).collect();
        (1..=files).filter(|number| contents.contains(&Some(digest(number.to_le_bytes())))).count() as u64
    }
}

/// One half of what ransomware does to a file, which has this name and gets that one.
type Step = fn(&mut World, &str, &str);

const ATTACKS: [(&str, [Step; 2]); 5] = [
    ("write, delete", [|world, _, new| world.write(new), |world, old, _| world.delete(old)]),
    ("delete, write", [|world, old, _| world.delete(old), |world, _, new| world.write(new)]),
    ("overwrite, rename", [|world, old, _| world.write(old), |world, old, new| world.rename(old, new)]),
    ("rename, overwrite", [|world, old, new| world.rename(old, new), |world, _, new| world.write(new)]),
    ("overwrite, delete", [|world, old, _| world.write(old), |world, old, _| world.delete(old)]),
];

/// With a pass after each step. Returns how many originals are left.
fn attack(world: &mut World, files: u64, steps: [Step; 2], pause_ms: u64) -> u64 {
    for number in 0..files {
        for step in steps {
            step(world, &format!("f{number}"), &format!("f{number}.locked"));
            world.pass(pause_ms);
        }
    }
    world.originals(files)
}

#[test]
fn each_kind_of_ransomware_stops_at_half_and_waiting_does_not_help() {
    for (name, steps) in ATTACKS {
        let mut world = World::mirrored(200);
        // An overwrite that comes first is passed on.
        let expected = if name.starts_with("overwrite") { 99 } else { 100 };
        assert_eq!(attack(&mut world, 200, steps, 60 * SECOND_MS), expected, "{name}");
        world.restart();
        assert!(!world.pass(100 * DAY_MS), "{name}");
    }
}

#[test]
fn old_files_are_protected_for_weeks() {
    let mut world = World::mirrored(100);
    world.now_ms += 120 * DAY_MS;
    assert_eq!(attack(&mut world, 100, ATTACKS[0].1, 6 * HOUR_MS), 50);
}

#[test]
fn new_files_that_all_come_first_make_up_for_nothing() {
    let mut world = World::mirrored(10);
    (0..100).for_each(|number| world.write(&format!("f{number}.locked")));
    assert!(world.pass(SECOND_MS));
    (0..6).for_each(|number| world.delete(&format!("f{number}")));
    assert!(!world.pass(HOUR_MS));
}

/// Each upload revoked the loss of an original, because all of them are one series.
#[test]
fn new_files_of_a_series_do_not_make_up_for_old_ones_that_go_fast() {
    let numbered: fn(u64) -> String = |number| format!("IMG_{number:04}.jpg");
    let hashed: fn(u64) -> String = |number| format!("uploads/{:016x}.jpg", digest(number.to_le_bytes()));
    for (name, age_ms) in [(numbered, 365 * DAY_MS), (hashed, 365 * DAY_MS), (hashed, 2 * HOUR_MS)] {
        let mut world = World::mirrored(0);
        (0..100).for_each(|number| world.write(&name(number)));
        assert!(world.pass(0));
        world.now_ms += age_ms;
        for number in 0..100 {
            world.write(&name(100 + number));
            world.delete(&name(number));
            world.pass(5 * SECOND_MS);
            world.restart();
        }
        assert_eq!(world.originals(100), 50, "{} after {age_ms} ms", name(0));
    }
}

const REWRITE_AND_DELETE: [Step; 2] =
    [|world, old, _| world.copy(old, old), |world, old, _| world.delete(old)];
const RENAME_AND_DELETE: [Step; 2] =
    [|world, old, new| world.rename(old, new), |world, _, new| world.delete(new)];

/// The new version was in no earlier census.
#[test]
fn a_rewrite_with_the_same_content_does_not_hide_a_delete() {
    assert_eq!(attack(&mut World::mirrored(20), 20, REWRITE_AND_DELETE, SECOND_MS), 10);
}

#[test]
fn a_delete_counts_also_hours_after_a_rewrite_or_a_rename() {
    for (steps, expected) in [(REWRITE_AND_DELETE, 10), (RENAME_AND_DELETE, 10), (ATTACKS[4].1, 9)] {
        let mut world = World::mirrored(20);
        world.now_ms += 120 * DAY_MS;
        assert_eq!(attack(&mut world, 20, steps, 2 * HOUR_MS), expected);
    }
}

#[test]
fn a_file_may_be_edited_hours_after_its_rename() {
    let mut world = World::mirrored(10);
    (0..10).for_each(|number| world.rename(&format!("f{number}"), &format!("g{number}")));
    assert!(world.pass(SECOND_MS));
    (0..10).for_each(|number| world.write(&format!("g{number}")));
    assert!(world.pass(2 * HOUR_MS));
    (0..10).for_each(|number| world.rename(&format!("g{number}"), &format!("a/g{number}")));
    assert!(world.pass(SECOND_MS));
}

#[test]
fn files_with_a_twin_are_protected_once_the_twin_is_gone() {
    let mut world = World::mirrored(20);
    (0..20).for_each(|number| world.copy(&format!("f{number}"), &format!("saved/f{number}")));
    for folder in ["", "saved/"] {
        for number in 0..20 {
            world.pass(SECOND_MS);
            world.delete(&format!("{folder}f{number}"));
            world.write(&format!("{folder}f{number}.locked"));
        }
    }
    assert_eq!((world.pass(SECOND_MS), world.originals(20)), (false, 10));
}

#[test]
fn renames_go_on_also_with_a_pass_between_the_copy_and_the_delete() {
    let mut world = World::mirrored(1300);
    for (from, to, pauses) in [("f", "g", false), ("g", "h", true), ("h", "i", true), ("i", "f", false)] {
        (0..1300).for_each(|number| world.copy(&format!("{from}{number}"), &format!("{to}{number}")));
        assert!(!pauses || world.pass(SECOND_MS));
        (0..1300).for_each(|number| world.delete(&format!("{from}{number}")));
        assert!(world.pass(SECOND_MS), "{from} to {to}");
    }
}

#[test]
fn files_may_be_edited_and_moved_to_another_folder() {
    let mut world = World::mirrored(10);
    for (from, to) in [("", "a/"), ("a/", "b/")] {
        (0..10).for_each(|number| world.write(&format!("{from}f{number}")));
        assert!(world.pass(SECOND_MS));
        (0..10).for_each(|number| world.rename(&format!("{from}f{number}"), &format!("{to}f{number}")));
        assert!(world.pass(SECOND_MS));
    }
}

#[test]
fn numbered_files_rotate_at_any_steady_pace_and_others_after_three_days() {
    let numbered: fn(u64) -> String = |number| format!("backup-{number}.tar");
    let unlike: fn(u64) -> String = |number| "x".repeat(number as usize + 1);
    for (name, kept, pause_ms, goes_on) in [
        (numbered, 4, SECOND_MS, true),
        (numbered, 7, SECOND_MS, true),
        (unlike, 72, HOUR_MS / 2, true),
        (unlike, 7, SECOND_MS, false),
    ] {
        let mut world = World::mirrored(0);
        let went_on = (0..400_u64).all(|number| {
            world.write(&name(number));
            let has_copied = world.pass(pause_ms);
            number.checked_sub(kept).into_iter().for_each(|oldest| world.delete(&name(oldest)));
            has_copied && world.pass(pause_ms)
        });
        assert_eq!(went_on, goes_on, "{} every {pause_ms} ms", name(0));
    }
}

#[test]
fn the_deletes_of_a_pass_that_was_killed_count_once_and_its_renames_never() {
    for (is_rename, expected) in [(false, 3), (true, 0)] {
        let mut world = World::mirrored(10);
        for path in ["f0", "f1", "f2", "f3"] {
            if is_rename { world.rename(path, &format!("new/{path}")) } else { world.delete(path) }
        }
        world.losses.take_census(10, 10, world.now_ms);
        let mut planned = world.losses.clone();
        planned.count(&world.changes(), world.now_ms);
        let mut saved = world.losses.before_deletes(&planned, 10);
        saved.resume(7, 99);
        saved.resume(7, 99);
        assert_eq!(saved.censuses.last().unwrap().lost, expected);
    }
}

/// Churn with passes and restarts at random never stops the mirror. Ransomware in the midst of it then leaves half.
#[test]
fn seeded_churn_goes_on_and_seeded_ransomware_stops() {
    for seed in 0..100 {
        let mut draws = 0;
        let mut draw = |below: u64| {
            draws += 1;
            digest(format!("{seed} {draws}")) % below
        };
        let (files, (name, steps)) = (20 + draw(40), ATTACKS[draw(5) as usize]);
        let mut world = World::mirrored(files);
        let mut paths: Vec<String> = (0..files).map(|number| format!("f{number}")).collect();
        let (mut logs, mut scratch) = (0_u64, None::<String>);
        let calm = draw(200);
        for turn in 0..calm + 2 * files {
            match draw(4) {
                0 => {
                    logs += 1;
                    world.write(&format!("log.{logs}"));
                    world.source.remove(&format!("log.{}", logs.saturating_sub(5)));
                }
                1 => match scratch.take() {
                    Some(path) if draw(2) == 0 => world.delete(&path),
                    Some(path) => world.rename(&path, "state"),
                    None => world.write(scratch.insert("t".repeat(turn as usize + 1))),
                },
                2 if turn < calm => {
                    let number = draw(files) as usize;
                    let old = std::mem::replace(&mut paths[number], format!("{turn}/f{number}"));
                    world.copy(&old, &paths[number]);
                    assert!(draw(2) == 0 || world.pass(SECOND_MS), "seed {seed}");
                    world.delete(&old);
                }
                _ => {}
            }
            if let Some(step) = turn.checked_sub(calm).map(|step| step as usize) {
                steps[step % 2](&mut world, &paths[step / 2], &format!("{}.locked", paths[step / 2]));
            }
            if draw(3) > 0 || turn + 1 == calm {
                assert!(
                    world.pass(draw(100) * SECOND_MS) || turn >= calm,
                    "seed {seed} stops in turn {turn}"
                );
            }
            if draw(50) == 0 {
                world.restart();
            }
        }
        assert!(!world.pass(SECOND_MS) && world.losses.censuses.len() <= MAX_CENSUSES, "seed {seed}: {name}");
        let left = world.originals(files);
        // The count also has five logs, the state and a temporary file. One more may be overwritten.
        assert!(files - left <= (files + 7) / 2 + 1, "seed {seed}: {name} leaves {left} of {files}");
    }
}
