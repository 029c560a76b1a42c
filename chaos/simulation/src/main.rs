//! Runs seeds of the simulation, and shows why one fails.

use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Parser};
use dfs_types::{Entropy as _, OsEntropy};
use simulation::{Branch, Coverage, simulate};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// So many seeds must reach every branch.
const SEEDS_FOR_ALL_BRANCHES: u64 = 1_000;
const EXAMPLES: &str = "Examples:
  scripts/simulate.sh 0..1000 --keep-going
  scripts/simulate.sh 17 --log
  scripts/simulate.sh --seconds 1800";

/// Simulates the replica manager under faults, in virtual time. A seed that fails prints the story of its chunk.
#[derive(Parser)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("which").required(true))]
struct Arguments {
    /// One seed, or FIRST..END without END
    #[arg(group = "which", value_parser = seeds)]
    seeds: Option<Range<u64>>,
    /// Draw new seeds for this long
    #[arg(long, group = "which")]
    seconds: Option<u64>,
    /// Print every event
    #[arg(long)]
    history: bool,
    /// Print every event as it happens, with the log of the replica manager in between
    #[arg(long, conflicts_with = "history")]
    log: bool,
    /// Go on after a failure. Only the first one prints its story
    #[arg(long)]
    keep_going: bool,
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let range = match text.split_once("..") {
        Some((first, end)) => number(first).zip(number(end)).map(|(first, end)| first..end),
        None => number(text).map(|seed| seed..seed.saturating_add(1)),
    };
    range
        .filter(|range| !range.is_empty())
        .ok_or_else(|| "give a seed such as 17, or a range such as 0..100".to_owned())
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.log {
        tracing_subscriber::fmt().without_time().with_ansi(false).with_target(false).init();
    }
    let seeds = arguments.seeds.unwrap_or_else(|| {
        let first = u64::from(u32::from_le_bytes(OsEntropy.array()));
        println!("seeds from {first} on");
        first..u64::MAX
    });
    let (began, mut shown) = (Instant::now(), Instant::now());
    let (mut runs, mut failed, mut virtual_ms, mut coverage) = (0_u64, Vec::new(), 0, Coverage::default());
    for seed in seeds {
        let history = simulate(seed);
        runs += 1;
        virtual_ms += history.duration_ms();
        coverage.add(history.coverage());
        if arguments.history {
            print!("{history}");
        }
        if let Some(violation) = history.violation() {
            if failed.is_empty() && !arguments.history && !arguments.log {
                println!("{}\n", history.story());
            }
            println!("seed {seed} FAILED: {violation}");
            failed.push(seed);
        }
        let is_over = arguments.seconds.is_some_and(|seconds| began.elapsed().as_secs() >= seconds);
        if is_over || !(failed.is_empty() || arguments.keep_going) {
            break;
        }
        if shown.elapsed() >= PROGRESS_INTERVAL {
            eprintln!("  {runs} seeds so far, {} failed", failed.len());
            shown = Instant::now();
        }
    }
    println!();
    for branch in Branch::ALL {
        println!("{:10} {branch:?}", coverage.count(*branch));
    }
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "\n{runs} seeds in {seconds:.1} s, {} s of virtual time, {} failed",
        virtual_ms / 1000,
        failed.len()
    );
    if let Some(seed) = failed.first() {
        println!("To see it again: scripts/simulate.sh {seed} --log");
        return ExitCode::FAILURE;
    }
    let unreached = coverage.unreached(Branch::ALL);
    if runs >= SEEDS_FOR_ALL_BRANCHES && !unreached.is_empty() {
        println!("FAILED: no seed has reached {unreached:?}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
