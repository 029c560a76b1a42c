//! Types the commands of docs/tutorial.md, and compares what they print with the page.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries};
use crate::faults::needs;
use crate::transcript::{output_matches, shell};
use crate::wait::until;

pub const TUTORIAL: Scenario = Scenario {
    name: "tutorial",
    about: "Every command of docs/tutorial.md works as it is printed, and prints what the page shows.",
    run: tutorial,
    ..Scenario::DEFAULT
};

const PAGE: &str = include_str!("../../../docs/tutorial.md");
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
}
