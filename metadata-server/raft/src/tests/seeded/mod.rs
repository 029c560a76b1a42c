//! Real members under seeded faults, with an operator who does what they advise.
//!
//! **No acknowledged write is given up while a member has applied it**, unless the operator was told so and agreed. And when the
//! faults end, the advice leads to one group of all members, with one state.
//!
//! A seed fixes the faults (`plan.rs`), but not the timing, because the members have real threads, sockets and files. So a
//! failure prints its history. The crate's OVERVIEW has the variables for a long run.

mod image;
mod ledger;
mod operator;
mod plan;
mod process;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use dfs_types::{Clock as _, SystemClock};

use plan::{Plan, Step};
use world::{History, World};

/// Short plans: partitions and blank disks; a crash and a fork; hung disks, a purge and crashes.
const SUITE_SEEDS: [u64; 3] = [18, 34, 47];
/// Seeds that run at once. They mostly wait for timeouts.
const JOBS: u64 = 3;

/// Whether the plan has passed. Prints its history if not.
fn passes(title: &str, plan: &Plan) -> bool {
    let history = History::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| World::form(plan, &history).run(plan)));
    match outcome.unwrap_or_else(|_| Err("a panic, printed above".into())) {
        Ok(summary) => {
            println!("{title}: {summary}");
            true
        }
        Err(violation) => {
            println!("{title} FAILED: {violation}\n{history}");
            false
        }
    }
}

fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or_else(|_| panic!("{text:?} is not a number"))
}

#[test]
fn seeded_faults_lose_no_acknowledged_write() {
    let variable = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
    let end =
        variable("CONSENSUS_MINUTES").map(|text| Instant::now() + Duration::from_secs(60 * number(&text)));
    let seeds: Box<dyn Iterator<Item = u64> + Send> = match variable("CONSENSUS_SEEDS") {
        Some(text) => match text.split_once("..") {
            Some((first, end)) => Box::new(number(first)..number(end)),
            None => Box::new(std::iter::once(number(&text))),
        },
        None if end.is_some() => Box::new(SystemClock::new().unix_millis()..),
        None => Box::new(SUITE_SEEDS.into_iter()),
    };
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().unwrap().next().filter(|_| end.is_none_or(|end| Instant::now() < end));
    let outcomes = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..variable("CONSENSUS_JOBS").map_or(JOBS, |text| number(&text)) {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let passed = passes(&format!("seed {seed}"), &Plan::draw(seed));
                    outcomes.lock().unwrap().push((seed, passed));
                }
            });
        }
    });
    let outcomes = outcomes.into_inner().unwrap();
    let failed: Vec<u64> = outcomes.iter().filter(|(_, passed)| !passed).map(|(seed, _)| *seed).collect();
    println!("{} seeds, {} failed", outcomes.len(), failed.len());
    assert!(!outcomes.is_empty(), "the variables leave no seed to run");
    assert!(failed.is_empty(), "these seeds failed, and CONSENSUS_SEEDS repeats one: {failed:?}");
}

/// m1 and m2 go back to before the steps `meanwhile`, and take writes until m3 starts.
fn two_go_back(meanwhile: Vec<Step>) {
    let (two, all) = (vec!["m1", "m2"], vec!["m1", "m2", "m3"]);
    let mut steps = vec![Step::Image(two.clone())];
    steps.extend(meanwhile);
    steps.extend([Step::Writes(33), Step::Stop(all.clone()), Step::GoBack(two.clone(), 0)]);
    steps.extend([Step::Start(two), Step::Writes(3), Step::Repair]);
    assert!(passes("the plan", &Plan { members: all, keeps_newer: true, steps }));
}

/// m3 gave up the only copy of the newer writes, because its term was lower.
#[test]
fn the_member_with_the_newest_writes_comes_last() {
    two_go_back(Vec::new());
}

#[test]
fn two_go_back_to_before_the_third_was_replaced() {
    two_go_back(vec![Step::Wipe(vec!["m3"]), Step::Repair]);
}

/// The fence of the recovered group made them give up the writes that they had taken since.
#[test]
fn two_go_back_to_before_a_recovery() {
    let two = vec!["m1", "m2"];
    two_go_back(vec![Step::Writes(33), Step::GoBack(two, 0), Step::Repair]);
}
