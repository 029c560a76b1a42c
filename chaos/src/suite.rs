//! Runs scenarios as tests: they can be chosen by name, and are counted like the tests of any Rust project. Each runs in its
//! own process, which is ended when it takes too long. Several run side by side (`turns.rs`).

use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use chaos::wait::{PATIENCE, ended};
use chaos::{Context, Scenario, Weight, is_full_size};
use libtest_mimic::{Arguments, Failed, Trial};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::turns::Turns;

/// The time limit at full size. `mount-posix` and `mount-programs` then do fifty times as much, which takes over an hour on two busy cores.
const FULL_TIME_LIMIT: Duration = Duration::from_secs(3 * 3600);
/// The time a scenario has to end what it started: its servers, a container engine.
const GRACE: Duration = Duration::from_secs(85);
/// So many lines of a scenario that failed are repeated at the end.
const LAST_LINES: usize = 40;
/// So many of them, without those of servers' logs, stand on the line that names the cause.
const CAUSE_LINES: usize = 5;
const CAUSE_CHARS: usize = 900;

/// Runs these scenarios, `at_once` side by side.
pub fn run(chosen: Vec<&'static Scenario>, seed: Option<u64>, at_once: usize) -> ExitCode {
    let planned = in_order(chosen);
    let turns = Arc::new(Turns::new(planned.clone(), at_once));
    let (failures, causes) = mpsc::channel();
    let trial = |scenario: &'static Scenario| {
        let (turns, failures) = (Arc::clone(&turns), failures.clone());
        let seed = Context::new(seed).seed;
        Trial::test(scenario.name, move || {
            let _turn = turns.wait(scenario.name);
            in_its_own_process(scenario, seed).inspect_err(|failed| {
                let _ = failures.send((scenario.name, cause(failed.message().unwrap_or_default())));
            })
        })
    };
    // Each has a thread in which it waits for its turn. With one thread the runner prints the name of a test before it runs,
    // and the output of the scenario would follow on that line.
    let arguments = Arguments { test_threads: Some(planned.len().max(2)), ..Arguments::default() };
    let conclusion = libtest_mimic::run(&arguments, planned.into_iter().map(trial).collect());
    for (name, cause) in causes.try_iter() {
        println!("cause of {name}: {cause}");
    }
    conclusion.exit_code()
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

fn in_its_own_process(scenario: &Scenario, seed: u64) -> Result<(), Failed> {
    let name = scenario.name;
    let run = || -> Result<()> {
        // A file and not a pipe, because a process that a scenario leaves behind would keep a pipe open.
        let printed = tempfile::tempfile()?;
        let outcome = start(name, seed, &printed).and_then(|child| wait(scenario, child));
        let last = show(printed)?;
        outcome.with_context(|| format!("{name} ended with these lines:\n{last}"))
    };
    run().map_err(|error| Failed::from(format!("{error:#}")))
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

/// Waits for the end of a scenario, and ends it after the time limit.
fn wait(scenario: &Scenario, mut child: Child) -> Result<()> {
    let name = scenario.name;
    let limit = if is_full_size() { FULL_TIME_LIMIT } else { scenario.time_limit };
    let Some(status) = ended(&mut child, limit)? else {
        // It first ends what it has started.
        kill_process(Pid::from_child(&child), Signal::TERM)?;
        if ended(&mut child, GRACE)?.is_none() {
            kill_process_group(Pid::from_child(&child), Signal::KILL)?;
        }
        child.wait()?;
        bail!("{name} hangs: it was ended after {} s", limit.as_secs());
    };
    ensure!(status.success(), "{name}: {status}");
    Ok(())
}

/// Prints the whole output of a scenario at once, because others run at the same time. Returns the last lines, which say why
/// it failed: the summary repeats them.
fn show(mut printed: File) -> Result<String> {
    printed.rewind()?;
    let mut text = Vec::new();
    printed.read_to_end(&mut text)?;
    io::stderr().lock().write_all(&text)?;
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(LAST_LINES)..].join("\n"))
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
