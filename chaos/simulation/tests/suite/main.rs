//! The fixed seeds and the scripted cases of the simulation. Four tests share the seeds, so that they run side by side.

use std::ops::Range;
use std::process::Command;

use simulation::{Branch, Coverage, Trouble, cases, simulate};

fn check(seeds: Range<u64>) {
    let mut coverage = Coverage::default();
    for seed in seeds {
        let history = simulate(seed);
        if let Some(violation) = history.violation() {
            panic!(
                "{}\n\nseed {seed}: {violation}\nTo see it again: scripts/simulate.sh {seed} --log",
                history.story()
            );
        }
        coverage.add(history.coverage());
    }
    assert_eq!(coverage.unreached(Branch::COMMON), [], "these seeds do not reach what they are for");
}

#[test]
fn simulated_seeds_0_to_24_keep_the_invariants() {
    check(0..25);
}

#[test]
fn simulated_seeds_25_to_49_keep_the_invariants() {
    check(25..50);
}

#[test]
fn simulated_seeds_50_to_74_keep_the_invariants() {
    check(50..75);
}

#[test]
fn simulated_seeds_75_to_99_keep_the_invariants() {
    check(75..100);
}

#[test]
fn a_simulated_seed_repeats_its_history() {
    let mut previous = String::new();
    for seed in 0..4 {
        let (first, second) = (simulate(seed).to_string(), simulate(seed).to_string());
        assert_eq!(first.lines().zip(second.lines()).find(|(a, b)| a != b), None, "seed {seed}");
        assert_eq!(first.len(), second.len(), "seed {seed}");
        assert!(first != previous, "seed {seed} has the history of the one before");
        previous = first;
    }
}

#[test]
fn a_simulated_rotten_stray_shard_is_not_listed_and_the_replicas_stay() {
    let history = cases::rotten_stray_shard();
    assert_eq!(history.violation(), None, "{}", history.story());
}

#[test]
fn a_simulated_damaged_stray_shard_stays_while_its_chunk_is_lost() {
    let history = cases::damaged_stray_shard_of_lost_chunk();
    assert_eq!(history.violation(), None, "{}", history.story());
}

#[test]
fn simulated_advice_keeps_drained_nodes_that_have_the_only_copies_after_a_restore() {
    for code in [None, Some((2, 1))] {
        for trouble in [None, Some(Trouble::Down), Some(Trouble::ReadOnly), Some(Trouble::Hung)] {
            let history = cases::restore_after_drains(code, trouble);
            assert_eq!(history.violation(), None, "{code:?} {trouble:?}\n{}", history.story());
        }
    }
}

#[test]
fn a_simulated_shard_is_rebuilt_although_a_third_of_the_nodes_stay_down() {
    let history = cases::a_third_stays_down();
    assert_eq!(history.violation(), None, "{}", history.story());
}

#[test]
fn simulated_moves_to_a_node_that_stalls_leave_time_for_conversions() {
    for seed in 0..8 {
        let history = cases::gray_failure_of_a_whole_zone(seed);
        assert_eq!(history.violation(), None, "seed {seed}\n{}", history.story());
    }
}

#[test]
fn each_simulated_regression_can_still_be_put_back() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    let checked =
        Command::new("scripts/simulate-regressions.sh").arg("--check").current_dir(root).output().unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}
