//! Types the commands of docs/tutorial.md, and compares what they print with the page.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::printed::shell;
use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries};
use crate::faults::needs;
use crate::wait::until;

pub const TUTORIAL: Scenario = Scenario {
    name: "tutorial",
    about: "Every command of docs/tutorial.md works as it is printed, and prints what the page shows.",
    run: tutorial,
};

const PAGE: &str = include_str!("../../../docs/tutorial.md");
/// Stands for any lines, or for the rest of a line.
const ELLIPSIS: &str = "...";
/// Longer than the repair delay.
const REPAIR_TIME: Duration = Duration::from_secs(90);

#[derive(PartialEq, Eq, Debug)]
struct Step<'a> {
    command: &'a str,
    output: Vec<&'a str>,
}

fn steps(page: &str) -> Result<Vec<Step<'_>>> {
    let mut steps: Vec<Step<'_>> = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        let session = block.strip_prefix("console\n").filter(|session| session.starts_with("$ "));
        for line in session.with_context(|| format!("this block is no session: {block}"))?.lines() {
            match line.strip_prefix("$ ") {
                Some(command) => steps.push(Step { command, output: Vec::new() }),
                None => steps.last_mut().context("a command")?.output.push(line),
            }
        }
    }
    Ok(steps)
}

/// Whether a word of the page is different in each run: a time, a date, an address, or a long number such as a version.
fn varies(word: &str) -> bool {
    let digits = word.chars().filter(char::is_ascii_digit).count();
    let is_number = word.trim_end_matches([')', ';']).chars().all(|c| c.is_ascii_digit());
    digits >= 5 && (is_number || word.contains([':', '-']))
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let mut words = printed.split_whitespace();
    for wanted in shown.split_whitespace() {
        if wanted == ELLIPSIS {
            return true;
        }
        let fits =
            |word: &str| word == wanted || (varies(wanted) && word.contains(|c: char| c.is_ascii_digit()));
        if !words.next().is_some_and(fits) {
            return false;
        }
    }
    words.next().is_none()
}

pub(super) fn output_matches(shown: &[&str], printed: &[&str]) -> bool {
    match shown.split_first() {
        None => printed.is_empty(),
        Some((&ELLIPSIS, rest)) => {
            (0..=printed.len()).any(|skipped| output_matches(rest, &printed[skipped..]))
        }
        Some((line, rest)) => {
            printed.first().is_some_and(|first| line_matches(line, first))
                && output_matches(rest, &printed[1..])
        }
    }
}

fn tutorial(_: &Context) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?;
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let aws_folder = python.parent().context("a folder")?.display();
    let cluster = Cluster::prepare(&ClusterOptions::default())?;
    // The scratch folder stands for the checkout.
    let checkout = cluster.scratch();
    symlink(cluster.data_dir(), checkout.join(".dfs"))?;
    symlink(binaries()?, checkout.join("bin"))?;

    // Each command has a shell of its own. This file carries variables and the working directory to the next one.
    let session = checkout.join("session");
    let variables = format!(
        "export PATH=\"{aws_folder}:$PATH\" TMPDIR=$PWD AWS_EC2_METADATA_DISABLED=true\nunset DFSCTL_CONFIG DFS_DATA_DIR\n"
    );
    let session = session.display();
    let save = format!("trap 'export -p > \"{session}\"' EXIT");
    shell(&cluster, &format!("{variables}{save}"))?;
    let resume = format!("unset DFSCTL_CONFIG DFS_DATA_DIR; . \"{session}\"; cd \"$PWD\"; set -a; {save}");

    for Step { command, output } in steps(PAGE)? {
        let script = match command {
            // What it does once the programs are there.
            "make run" => root.join("scripts/run.sh").display().to_string(),
            _ => format!("{resume}\n{command}"),
        };
        let run = || shell(&cluster, &script);
        let compare = |printed: &str| -> Result<()> {
            let lines: Vec<&str> = printed.lines().collect();
            ensure!(
                output_matches(&output, &lines),
                "`{command}` printed\n{printed}\nbut docs/tutorial.md shows\n{}",
                output.join("\n")
            );
            Ok(())
        };
        // These two print a number of copies, which a slow node or a pending repair lowers for a while.
        let counts_copies = command.starts_with("dfsctl put ") || command.starts_with("dfsctl stat ");
        match compare(&run()?) {
            Err(_) if counts_copies => until(command, REPAIR_TIME, || compare(&run()?))?,
            outcome => outcome?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_commands_with_their_output() {
        let found = steps("text\n```console\n$ a\n$ b\nc\n```\n").unwrap();
        assert_eq!(found, [Step { command: "a", output: vec![] }, Step { command: "b", output: vec!["c"] }]);
        assert!(steps("```\nnever run\n```\n").is_err());
        assert!(steps(PAGE).unwrap().len() > 20);
    }

    #[test]
    fn only_what_varies_may_differ() {
        assert!(line_matches("a (6.57 MiB, version 1179648)", "a  (6.57 MiB, version 65536)"));
        assert!(line_matches("n1 127.0.0.1:22878 2026-12-30", "n1 127.0.0.1:4000 2027-01-01"));
        assert!(line_matches("copies 3 of 3 ...", "copies 3 of 3 (worst chunk 0)"));
        assert!(!line_matches("copies 3 of 3 ...", "copies 2 of 3 (worst chunk 0)"));
        assert!(!line_matches("90433fcbd9e16297 -", "90433fcbd9e16298 -"));
        assert!(!line_matches("a", "a b") && !line_matches("a b", "a"));
    }

    #[test]
    fn lines_are_left_out_only_where_the_page_says_so() {
        assert!(output_matches(&["...", "b", "..."], &["a", "b"]));
        assert!(!output_matches(&["...", "c", "..."], &["a", "b"]));
        assert!(!output_matches(&["a"], &["a", "b"]) && !output_matches(&[], &["a"]));
    }
}
