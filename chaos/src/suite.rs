//! Runs scenarios as tests: they can be chosen by name, and are counted like the tests of any Rust project. Each runs in its
//! own process, which is ended when it takes too long. Several run side by side (`turns.rs`). A run that was cut off is resumed
//! (`progress.rs`): its recorded outcomes are counted with the new ones, so the runner prints one result for the whole run.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};
use std::{process, thread};

use anyhow::{Context as _, Result, bail, ensure};
use chaos::wait::{PATIENCE, ended};
use chaos::{Context, Scenario, Weight, is_full_size, storm};
use libtest_mimic::{Arguments, Failed, Trial};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::progress::Progress;
use crate::record::Outcome;
use crate::turns::Turns;

/// The time limit at full size. `mount-posix` and `mount-programs` then do fifty times as much, which takes over an hour on two busy cores.
const FULL_TIME_LIMIT: Duration = Duration::from_secs(3 * 3600);
/// The time a scenario has to end what it started: its servers, a container engine.
const GRACE: Duration = Duration::from_secs(85);
/// A shutdown may kill a scenario or its servers before the runner. So a failure counts only if the runner outlives it by this.
const SETTLE: Duration = Duration::from_secs(2);
/// How soon a running scenario is told of an interruption.
const POLL: Duration = Duration::from_millis(200);
/// So many lines of a scenario that failed are repeated at the end.
const LAST_LINES: usize = 40;
/// So many of them, without those of servers' logs, stand on the line that names the cause.
const CAUSE_LINES: usize = 5;
const CAUSE_CHARS: usize = 900;

/// Runs these scenarios, `at_once` side by side.
pub fn run(chosen: Vec<&'static Scenario>, seed: Option<u64>, at_once: usize) -> ExitCode {
    let (planned, seed) = (in_order(chosen), Context::fixed_seed(seed));
    let progress = Progress::resume(&planned, seed, at_once);
    let remaining = planned.iter().copied().filter(|scenario| progress.outcome_of(scenario).is_none());
    let suite = Arc::new(Suite {
        turns: Turns::new(remaining.collect(), at_once),
        progress: Mutex::new(progress),
        is_interrupted: AtomicBool::new(false),
        running: RwLock::new(()),
    });
    let watched = Arc::clone(&suite);
    if let Err(error) = chaos::ended::on_signal(move |exit_code| watched.interrupt(exit_code)) {
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    let trial = |scenario: &'static Scenario| {
        let suite = Arc::clone(&suite);
        Trial::test(scenario.name, move || {
            let recorded = suite.progress().outcome_of(scenario);
            let Some(outcome) = recorded.or_else(|| suite.attempt(scenario, Context::new(seed).seed)) else {
                // It has neither passed nor failed, and `interrupt` ends the process.
                loop {
                    thread::park();
                }
            };
            outcome.failure.map_or(Ok(()), |report| Err(Failed::from(report)))
        })
    };
    // Each has a thread in which it waits for its turn. With one thread the runner prints the name of a test before it runs,
    // and the output of the scenario would follow on that line.
    let arguments = Arguments { test_threads: Some(planned.len().max(2)), ..Arguments::default() };
    let conclusion = libtest_mimic::run(&arguments, planned.into_iter().map(trial).collect());
    let mut progress = suite.progress();
    for (name, report) in progress.failures() {
        println!("cause of {name}: {}", cause(report));
    }
    progress.finish();
    conclusion.exit_code()
}

struct Suite {
    turns: Turns,
    progress: Mutex<Progress>,
    is_interrupted: AtomicBool,
    /// Each running scenario holds it for reading.
    running: RwLock<()>,
}

impl Suite {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted.load(Ordering::SeqCst)
    }

    /// Exits when the running scenarios have removed their servers, mounts and files.
    fn interrupt(&self, exit_code: i32) {
        self.is_interrupted.store(true, Ordering::SeqCst);
        // The same Ctrl-C may have ended the reader of a pipe.
        let _ = writeln!(io::stderr(), "ending the running scenarios");
        let _none_runs = self.running.write();
        let _ = writeln!(io::stderr(), "{}", self.progress().interrupted());
        process::exit(exit_code);
    }

    /// Runs a scenario in its turn, and records the outcome. There is none if the suite was interrupted.
    fn attempt(&self, scenario: &Scenario, seed: u64) -> Option<Outcome> {
        let _turn = self.turns.wait(scenario.name);
        let _running = self.running.read();
        if self.is_interrupted() {
            return None;
        }
        let (name, began, mut output) = (scenario.name, Instant::now(), Vec::new());
        let result = self.in_its_own_process(scenario, seed, &mut output);
        let seconds = began.elapsed().as_secs();
        if result.is_err() && !self.is_interrupted() {
            thread::sleep(SETTLE);
        }
        if self.is_interrupted() {
            return None;
        }
        let failure = result
            .err()
            .map(|error| format!("{name} ended with these lines:\n{}: {error:#}", last_lines(&output)));
        let outcome = Outcome { name: name.to_owned(), seed, seconds, failure };
        self.progress().add(outcome.clone());
        // All at once, because others run at the same time.
        let _ = io::stderr().lock().write_all(&output);
        Some(outcome)
    }

    fn in_its_own_process(&self, scenario: &Scenario, seed: u64, output: &mut Vec<u8>) -> Result<()> {
        // A file and not a pipe, because a process that a scenario leaves behind would keep a pipe open.
        let mut printed = tempfile::tempfile()?;
        let result = self.wait(scenario, start(scenario.name, seed, &printed)?);
        printed.rewind()?;
        printed.read_to_end(output)?;
        result
    }

    /// Waits for the end of a scenario, and ends it after the time limit or at an interruption.
    fn wait(&self, scenario: &Scenario, mut child: Child) -> Result<()> {
        let limit = if is_full_size() { FULL_TIME_LIMIT } else { scenario.time_limit };
        // The limits allow for a storm of the usual length.
        let limit = limit.saturating_add(Duration::from_secs(storm::seconds(0)));
        let began = Instant::now();
        while began.elapsed() < limit && !self.is_interrupted() {
            if let Some(status) = ended(&mut child, POLL)? {
                ensure!(status.success(), "{}: {status}", scenario.name);
                return Ok(());
            }
        }
        // It first ends what it has started.
        kill_process(Pid::from_child(&child), Signal::TERM)?;
        if ended(&mut child, GRACE)?.is_none() {
            kill_process_group(Pid::from_child(&child), Signal::KILL)?;
        }
        child.wait()?;
        bail!("{} hangs: it was ended after {} s", scenario.name, limit.as_secs())
    }
}

/// One line for the very end of the output, of which a reader of CI may see no more.
fn cause(report: &str) -> String {
    let is_log = |line: &str| line.starts_with('{') || line.starts_with("--- ");
    let lines: Vec<&str> = report.lines().filter(|line| !line.is_empty() && !is_log(line)).collect();
    let chars: Vec<char> = lines[lines.len().saturating_sub(CAUSE_LINES)..].join(" | ").chars().collect();
    chars[chars.len().saturating_sub(CAUSE_CHARS)..].iter().collect()
}

/// The longest come first, and those that run alone come last.
fn in_order(mut chosen: Vec<&'static Scenario>) -> Vec<&'static Scenario> {
    chosen.sort_by_key(|scenario| (scenario.weight == Weight::Alone, Reverse(scenario.time_limit)));
    chosen
}

fn start(name: &str, seed: u64, printed: &File) -> Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["run", name, "--seed", &seed.to_string(), "--end-with-parent"])
        .stdin(Stdio::null())
        .stdout(printed.try_clone()?)
        .stderr(printed.try_clone()?)
        .env(PATIENCE, "3")
        .process_group(0);
    command.spawn().with_context(|| format!("starting {name}"))
}

/// They say why a scenario failed, and the summary repeats them.
fn last_lines(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LAST_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_one_short_line_without_logs() {
        let report = "put failed\n--- n1 (server.log)\n{\"level\":\"INFO\"}\n\n: no_space";
        assert_eq!(cause(report), "put failed | : no_space");
        assert_eq!(cause(&format!("{}end", "é".repeat(5_000))).chars().count(), CAUSE_CHARS);
    }

    #[test]
    fn the_longest_come_first_and_those_alone_last() {
        const LONG: Scenario =
            Scenario { name: "long", time_limit: Scenario::LONG_TIME_LIMIT, ..Scenario::DEFAULT };
        const ALONE: Scenario = Scenario { name: "alone", weight: Weight::Alone, ..LONG };
        const SHORT: Scenario = Scenario { name: "short", ..Scenario::DEFAULT };
        let order: Vec<&str> = in_order(vec![&ALONE, &SHORT, &LONG]).iter().map(|one| one.name).collect();
        assert_eq!(order, ["long", "short", "alone"]);
    }
}
