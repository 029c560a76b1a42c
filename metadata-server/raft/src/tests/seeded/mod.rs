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

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use dfs_types::{Clock as _, SystemClock};

use plan::{Plan, Step};
use world::{History, World};

const SUITE_SEEDS: Range<u64> = 0..3;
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
    let seeds = Mutex::new(match variable("CONSENSUS_SEEDS") {
        Some(text) => match text.split_once("..") {
            Some((first, end)) => number(first)..number(end),
            None => number(&text)..number(&text) + 1,
        },
        None if end.is_some() => SystemClock::new().unix_millis()..u64::MAX,
        None => SUITE_SEEDS,
    });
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

/// Two of three disks were put back, and elected a leader. The third member came later, and gave up the only copy of the
/// newer writes, because its term was lower.
#[test]
fn the_member_with_the_newest_writes_comes_last() {
    let (two, all) = (vec!["m1", "m2"], vec!["m1", "m2", "m3"]);
    let steps = vec![
        Step::Image(two.clone()),
        Step::Writes(33),
        Step::Stop(all.clone()),
        Step::GoBack(two.clone(), 0),
        Step::Start(two),
        Step::Writes(3),
        Step::Repair,
    ];
    assert!(passes("the plan", &Plan { members: all, keeps_newer: true, steps }));
}
