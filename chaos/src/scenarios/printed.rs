//! The commands that README.md, `make run` and `make run-metadata` print, each run as it is printed.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, binaries, checked};
use crate::faults::needs;
use crate::transcript::{output_matches, shell};

pub const PRINTED_COMMANDS: Scenario = Scenario {
    name: "printed-commands",
    about: "Every command that README.md, `make run` and `make run-metadata` print works as it is printed.",
    run: printed_commands,
    ..Scenario::DEFAULT
};

const README: &str = include_str!("../../../README.md");
const SYNC_GUIDE: &str = include_str!("../../../docs/guides/sync-and-restore.md");

/// The blocks of code in a document that name no language.
fn blocks(document: &str) -> Vec<&str> {
    document.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix('\n')).collect()
}

/// Types the first session of a document in one shell, and compares its output.
fn session(cluster: &Cluster, document: &str) -> Result<()> {
    let block = document.split("```").find_map(|block| block.strip_prefix("console\n"));
    let block = block.context("a session")?;
    let commands: Vec<&str> = block.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    let shown: Vec<&str> = block.lines().filter(|line| !line.starts_with("$ ")).collect();
    let printed = shell(cluster, &commands.join("\n"))?;
    let lines: Vec<&str> = printed.lines().collect();
    ensure!(output_matches(&shown, &lines), "the session\n{block}printed\n{printed}");
    Ok(())
}

fn printed_commands(_: &Context) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?;
    let cluster = Cluster::prepare(&ClusterOptions::default())?;
    let [make, serve, first_put] = blocks(README)[..] else {
        anyhow::bail!(
            "README.md has other blocks of commands than this scenario knows: {:#?}",
            blocks(README)
        )
    };

    for line in make.lines() {
        let target = line.strip_prefix("make ").and_then(|rest| rest.split_whitespace().next());
        let target = target.with_context(|| format!("not a make command: {line}"))?;
        checked(line, Command::new("make").args(["-n", target, "-C"]).arg(&root).output()?)?;
    }
    // What `make run` does once the programs are there.
    let said = shell(&cluster, &root.join("scripts/run.sh").display().to_string())?;
    let (_, lines) = said.split_once("Lines to go on with:\n").with_context(|| said.clone())?;
    let lines: Vec<&str> = lines.lines().filter_map(|line| line.strip_prefix("  ")).collect();

    session(&cluster, SYNC_GUIDE)?;
    // What this machine cannot run is said at the end, so that all the rest was run.
    let outcome = s3_tools(&cluster, &said);

    ensure!(lines.len() == 8, "make run printed {lines:#?}");
    for line in lines {
        shell(&cluster, line)?;
    }
    ensure!(
        cluster.command(["cluster", "status", "--timeout", "10"]).output()?.status.code() == Some(6),
        "the cluster still runs"
    );
    one_metadata_server(&cluster, &root)?;
    outcome?;
    one_machine(&cluster, serve, first_put)
}

/// The README's blocks for `dfsctl serve`, on free ports and in a home folder that knows no other cluster.
fn one_machine(cluster: &Cluster, start: &str, first_put: &str) -> Result<()> {
    let serve = start.lines().last().context("the line that serves")?;
    let home = cluster.scratch().join("home");
    std::fs::create_dir(&home)?;
    std::os::unix::fs::symlink(binaries()?, home.join("bin"))?;
    std::fs::write(home.join("README.md"), README)?;
    let mut script = aws_preparation()?;
    let listeners = ["S3", "CONSOLE", "WEB"].map(|name| (name, TcpListener::bind("127.0.0.1:0")));
    for (name, listener) in listeners {
        script += &format!("export DFS_SERVE_{name}_PORT={}\n", listener?.local_addr()?.port());
    }
    script += &format!(
        "cd home
         export HOME=$PWD DFS_SERVE_LISTEN=127.0.0.1
         unset DFSCTL_CONFIG DFS_DATA_DIR DFS_BIN_DIR XDG_STATE_HOME XDG_CONFIG_HOME
         (exec {serve}
         ) > greeting &
         trap 'kill $! && wait $!' EXIT
         until grep -qs ^Ready greeting; do kill -0 $!; sleep 0.1; done
         {first_put}bin/dfsctl cat dfs://photos/README.md | cmp - README.md"
    );
    shell(cluster, &script).map(drop)
}

/// Lines after which a shell has the command line of AWS, from Python's registry.
fn aws_preparation() -> Result<String> {
    let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
    let folder = python.parent().context("a folder")?.display();
    Ok(format!("PATH=$PATH:{folder}\nexport AWS_EC2_METADATA_DISABLED=true\n"))
}

/// What `make run` says for S3 tools. rclone and restic come from the system.
fn s3_tools(cluster: &Cluster, said: &str) -> Result<()> {
    let preparation = aws_preparation()?;
    let (_, printed) = said.split_once("For S3 tools, after this line:").with_context(|| said.to_owned())?;
    let (environment, lines) = printed.split_once("\n\n").context("lines for S3 tools")?;
    let lines: Vec<&str> = lines.lines().map_while(|line| line.strip_prefix("  ")).collect();
    ensure!(lines.len() == 3, "make run printed {lines:#?} for S3 tools");
    for (line, name) in lines.into_iter().zip(["aws", "rclone", "restic"]) {
        ensure!(line.contains(&format!("{name} ")), "{line} does not use {name}");
        if name != "aws" && needs::program(&[name], name).is_err() {
            needs::file(&[format!("/usr/bin/{name}").as_str()], name)?;
        }
        // restic would ask for a password, and keep its cache in the user's home.
        let environment =
            format!("{}\nexport RESTIC_PASSWORD=secret RESTIC_CACHE_DIR=$PWD/.restic", environment.trim());
        shell(cluster, &format!("{preparation}{environment}\n{line}"))?;
    }
    Ok(())
}

/// What `make run-metadata` does once the programs are there. It stays in the foreground until it gets a signal.
fn one_metadata_server(cluster: &Cluster, root: &Path) -> Result<()> {
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let mut script = Command::new(root.join("scripts/run-metadata.sh"))
        .env("PORT", port.to_string())
        .env("DFS_METADATA_DIR", cluster.scratch().join("one-server"))
        .env("DFS_BIN_DIR", binaries()?)
        .stdout(Stdio::piped())
        .spawn()?;
    let said = BufReader::new(script.stdout.take().context("the output of the script")?);
    let mut calls = Vec::new();
    for line in said.lines() {
        let line = line?;
        calls.extend(line.strip_prefix("  ").map(str::to_owned));
        if line.starts_with("Ctrl-C ends it") {
            break;
        }
    }
    let outcome = calls.iter().try_for_each(|call| shell(cluster, call).map(drop));
    kill_process(Pid::from_child(&script), Signal::TERM)?;
    script.wait()?;
    outcome?;
    ensure!(calls.len() == 4, "make run-metadata printed {calls:#?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_what_stands_between_the_marks() {
        assert_eq!(blocks("a\n```\nb\nc\n```\nd\n```\ne\n```\n"), ["b\nc\n", "e\n"]);
        assert_eq!(blocks("```console\n$ a\n```\nb\n```\nc\n```\n"), ["c\n"]);
    }
}
