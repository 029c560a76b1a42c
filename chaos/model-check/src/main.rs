//! `make model-check`: explores every configuration at its large bounds, then removes each guard.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use clap::{Parser, value_parser};
use model_check::{Bounds, CONFIGURATIONS, Configuration, Exploration, Guard, REMOVALS, explore};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const EXAMPLES: &str = "Examples:
  scripts/model-check.sh --small
  scripts/model-check.sh gc-dedup --operations 5 --jobs 3";

/// Checks the storage protocol exhaustively in small clusters, and shows what goes wrong without each guarding rule.
#[derive(Parser)]
#[command(after_help = EXAMPLES)]
struct Arguments {
    /// Only these configurations
    #[arg(value_parser = PossibleValuesParser::new(CONFIGURATIONS.iter().map(|one| one.name)))]
    names: Vec<String>,
    /// Use the bounds of `make test-all`
    #[arg(long)]
    small: bool,
    /// Operations in one history. Each further one takes several times the time and memory
    #[arg(long, value_parser = value_parser!(u8).range(1..=20))]
    operations: Option<u8>,
    /// Jobs under way at once
    #[arg(long, value_parser = value_parser!(u8).range(1..=20))]
    jobs: Option<u8>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let is_chosen = |name: &str| arguments.names.is_empty() || arguments.names.iter().any(|one| one == name);
    let (mut failures, mut total) = (0, 0);
    println!("configuration    nodes operations jobs     states depth seconds  result");
    for configuration in CONFIGURATIONS.iter().filter(|one| is_chosen(one.name)) {
        let Configuration { name, nodes, small, large, .. } = configuration;
        let bounds = if arguments.small { small } else { large };
        let (operations, jobs) =
            (arguments.operations.unwrap_or(bounds.operations), arguments.jobs.unwrap_or(bounds.jobs));
        let began = Instant::now();
        let Exploration { states, depth, counterexample, unreached } =
            run(configuration, Bounds { operations, jobs }, None);
        failures += usize::from(counterexample.is_some() || !unreached.is_empty());
        total += states;
        let result = match counterexample {
            Some(trace) => format!("FAILED\n{trace}"),
            None if unreached.is_empty() => "safe".into(),
            None => format!("FAILED: these bounds never reach {unreached:?}"),
        };
        let seconds = began.elapsed().as_secs_f64();
        println!(
            "{name:16} {nodes:5} {operations:10} {jobs:4} {states:10} {depth:5} {seconds:7.1}  {result}"
        );
    }
    for removal in REMOVALS.iter().filter(|removal| is_chosen(removal.configuration)) {
        let configuration = Configuration::named(removal.configuration).expect("a test runs every removal");
        let found = run(configuration, removal.bounds, Some(removal.guard));
        let is_expected = found.counterexample.is_none() == removal.guard.is_redundant();
        failures += usize::from(!is_expected);
        let mark = if is_expected { "" } else { " FAILED" };
        println!("\nWithout {:?} ({}, {} states):{mark}", removal.guard, configuration.name, found.states);
        println!(
            "{}",
            found.counterexample.as_deref().unwrap_or("     no counterexample: other rules keep the data")
        );
    }
    println!("\n{total} states with all guards, {failures} failed");
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(configuration: &'static Configuration, bounds: Bounds, removed: Option<Guard>) -> Exploration {
    let mut shown = Instant::now();
    explore(configuration, bounds, removed, &mut |states| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            eprintln!("  {}: {states} states so far", configuration.name);
            shown = Instant::now();
        }
    })
}
