//! `chaos list` names the scenarios, `chaos run NAME [--seed N]` runs some of them, and `chaos test` runs them as a suite of tests.

mod progress;
mod record;
mod subject;
mod suite;
mod turns;

use std::io::Write as _;
use std::process::ExitCode;

use chaos::{Context, SCENARIOS, Scenario, Tier};
use clap::{Parser, Subcommand};
use rustix::process::{Signal, set_parent_process_death_signal};

/// Runs fault scenarios on clusters of real processes.
#[derive(Parser)]
#[command(
    after_help = "Examples:\n  chaos list --set ci\n  chaos run kill-leader-mid-put --seed 7\n  chaos test flipped --seed 1"
)]
struct Args {
    #[command(subcommand)]
    command: Commands,
}

#[derive(Subcommand)]
enum Commands {
    /// Name every scenario and what it checks.
    List {
        /// Name only those of this set.
        #[arg(long)]
        set: Option<Tier>,
    },
    /// Run scenarios by name, or all that need no programs of a former release.
    Run {
        names: Vec<String>,
        /// The same seed gives the same content and choices; drawn and printed if absent.
        #[arg(long)]
        seed: Option<u64>,
        /// End when the process that started this one does.
        #[arg(long, hide = true)]
        end_with_parent: bool,
    },
    /// Run scenarios as tests: the same, or those whose name contains a filter; counted at the end.
    ///
    /// After an interruption, the same command on the same commit, programs and settings resumes the run.
    Test {
        filters: Vec<String>,
        /// Run only those of this set.
        #[arg(long)]
        set: Option<Tier>,
        /// One seed for all; each draws and prints its own if absent.
        #[arg(long)]
        seed: Option<u64>,
        /// How many run side by side. Those that keep the processors busy count double.
        #[arg(long, default_value_t = 6)]
        at_once: usize,
    },
}

fn scenarios_of(set: Option<Tier>) -> impl Iterator<Item = &'static Scenario> {
    SCENARIOS.iter().filter(move |scenario| set.unwrap_or(Tier::All).has(scenario))
}

fn main() -> ExitCode {
    match Args::parse().command {
        Commands::List { set } => {
            let lines: String = scenarios_of(set)
                .map(|scenario| format!("{:<28} {}\n", scenario.name, scenario.about))
                .collect();
            // Nobody may read all of it (`| head`).
            let _ = std::io::stdout().write_all(lines.as_bytes());
            ExitCode::SUCCESS
        }
        Commands::Test { filters, set, seed, at_once } => {
            let chosen = |scenario: &&Scenario| match filters.is_empty() {
                true => scenario.is_usual(),
                false => filters.iter().any(|filter| scenario.name.contains(filter.as_str())),
            };
            suite::run(scenarios_of(set).filter(chosen).collect(), seed, at_once)
        }
        Commands::Run { names, seed, end_with_parent } => {
            if end_with_parent && let Err(error) = set_parent_process_death_signal(Some(Signal::TERM)) {
                eprintln!("cannot end with the parent: {error}");
                return ExitCode::FAILURE;
            }
            if let Err(error) = chaos::ended::watch() {
                eprintln!("{error:#}");
                return ExitCode::FAILURE;
            }
            let unknown: Vec<_> = names.iter().filter(|n| SCENARIOS.iter().all(|s| s.name != **n)).collect();
            if !unknown.is_empty() {
                eprintln!("no scenario {unknown:?}: see `chaos list`");
                return ExitCode::from(2);
            }
            let (mut passed, mut failed) = (0, 0);
            let chosen = |scenario: &&Scenario| match names.is_empty() {
                true => scenario.is_usual(),
                false => names.iter().any(|name| name == scenario.name),
            };
            for scenario in SCENARIOS.iter().filter(chosen) {
                match chaos::run(scenario, &Context::new(seed)) {
                    Ok(()) => passed += 1,
                    Err(error) => {
                        eprintln!("{}: {error:#}", scenario.name);
                        failed += 1;
                    }
                }
            }
            // The process that started this one counts by itself.
            if !end_with_parent {
                println!("{passed} passed, {failed} failed");
            }
            ExitCode::from(u8::from(failed > 0))
        }
    }
}
