//! `chaos test` is cut off and given again. It runs three short scenarios, one at a time. Git's variables give it a repository of
//! its own, so that commits and changes can be made, and the records of this clone stay as they are.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{Context, Scenario};
use crate::cluster::{binaries, checked};
use crate::ended::{processes_naming, remember_script};
use crate::faults::needs::{self, ALLOW_SKIP, FORMER_PROGRAMS};
use crate::wait::{ended, until};

pub const RESUMED_SUITE: Scenario = Scenario {
    name: "resumed-suite",
    about: "A suite that got SIGINT or SIGKILL goes on where it was cut off, remembers a failure, and ends with one verdict. \
            Another commit, change, program, seed or setting reuses no result.",
    run,
    ..Scenario::DEFAULT
};

/// It fails at once, because it gets no programs of a former release.
const FAILS: &str = "events-upgrade";
const HOLDS: &str = "pipes";
const IS_CUT: &str = "same-content-twice";
const PATIENCE: Duration = Duration::from_secs(180);

fn run(_: &Context) -> Result<()> {
    needs::program(&["git"], "git")?;
    let folder = tempfile::Builder::new().prefix("r-").tempdir()?;
    let suite = Suite::prepare(folder.path())?;
    let commit = suite.commit()?;
    cut_twice(&suite)?;
    nothing_else_resumes(&suite, &commit)?;

    let status = end_of(suite.start(&[])?)?;
    ensure!(status.code() == Some(101), "{status}");
    suite.printed(1, "test result:")?;
    suite.printed(1, "test result: FAILED. 2 passed; 1 failed")?;
    suite.printed(1, &format!("cause of {FAILS}: "))?;
    suite.printed(1, &format!("verdict: FAILED for commit {commit}, size small, seed 1: 2 of 3"))?;
    suite.printed(0, &format!("{HOLDS} --seed 1: held"))?;
    suite.printed(1, &format!("{IS_CUT} --seed 1: held"))?;
    suite.begins_anew(&[]).context("after the verdict")
}

fn cut_twice(suite: &Suite) -> Result<()> {
    let runner = suite.start(&[])?;
    suite.await_last_cluster()?;
    kill_process(Pid::from_child(&runner), Signal::INT)?;
    let status = end_of(runner)?;
    ensure!(status.code() == Some(130), "{status}");
    suite.printed(1, "interrupted: 1 of 3 scenarios held, 1 broke")?;
    suite.printed(0, "test result:")?;
    suite.has_left_nothing()?;

    let mut runner = suite.start(&[])?;
    suite.await_last_cluster()?;
    runner.kill()?;
    runner.wait()?;
    suite.printed(1, "resuming: 1 of 3 scenarios held, 1 broke")?;
    until("the scenario to follow its runner", PATIENCE, || suite.has_left_nothing())
}

fn nothing_else_resumes(suite: &Suite, commit: &str) -> Result<()> {
    for setting in [("CHAOS_SEED", "2"), ("CHAOS_FULL", "1"), ("CHAOS_POWER_ROUNDS", "77")] {
        suite.begins_anew(&[setting]).context(setting.0)?;
    }
    for file in ["clone/uncommitted", "bin/another-program"] {
        fs::write(suite.root.join(file), "")?;
        suite.begins_anew(&[]).context(file)?;
        fs::remove_file(suite.root.join(file))?;
    }
    suite.commit()?;
    suite.begins_anew(&[]).context("another commit")?;
    suite.git(&["update-ref", "HEAD", commit]).map(drop)
}

fn end_of(mut runner: Child) -> Result<ExitStatus> {
    ended(&mut runner, PATIENCE)?.context("the suite does not end")
}

struct Suite {
    root: PathBuf,
}

impl Suite {
    fn prepare(root: &Path) -> Result<Self> {
        for name in ["clone", "bin", "tmp"] {
            fs::create_dir(root.join(name))?;
        }
        for name in ["dfsctl", "metadata-server", "chunk-server"] {
            std::os::unix::fs::symlink(binaries()?.join(name), root.join("bin").join(name))?;
        }
        fs::write(root.join("clone/.gitignore"), "/target\n/.gitignore\n")?;
        let suite = Self { root: root.to_owned() };
        suite.git(&["init"])?;
        Ok(suite)
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        let paths = [
            ("GIT_DIR", "git"),
            ("GIT_INDEX_FILE", "git/index"),
            ("GIT_WORK_TREE", "clone"),
            ("DFS_BIN_DIR", "bin"),
            ("TMPDIR", "tmp"),
        ];
        command.envs(paths.map(|(name, path)| (name, self.root.join(path))));
        command.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_CONFIG_SYSTEM", "/dev/null");
        command
    }

    fn git(&self, arguments: &[&str]) -> Result<String> {
        let mut git = self.command(Path::new("git"));
        git.args(["-c", "user.name=chaos", "-c", "user.email=chaos@example.com"]).args(arguments);
        Ok(String::from_utf8(checked("git", git.output()?)?)?.trim().to_owned())
    }

    fn commit(&self) -> Result<String> {
        self.git(&["commit", "--allow-empty", "--message", "Change nothing"])?;
        self.git(&["rev-parse", "--short=12", "HEAD"])
    }

    fn start(&self, settings: &[(&str, &str)]) -> Result<Child> {
        let output = File::create(self.root.join("output"))?;
        let mut command = self.command(&std::env::current_exe()?);
        command.args(["test", "--at-once", "1", FAILS, HOLDS, IS_CUT]);
        for name in [ALLOW_SKIP, FORMER_PROGRAMS, "CHAOS_FULL", "CHAOS_KEEP"] {
            command.env_remove(name);
        }
        command.env("CHAOS_SEED", "1").envs(settings.iter().copied());
        let runner = command.stdout(output.try_clone()?).stderr(output).process_group(0).spawn()?;
        remember_script(&self.root, &runner);
        Ok(runner)
    }

    /// The last start has printed so many lines that begin like this.
    fn printed(&self, count: usize, beginning: &str) -> Result<()> {
        let output = fs::read_to_string(self.root.join("output"))?;
        let found = output.lines().filter(|line| line.starts_with(beginning)).count();
        // Indented, so that CI does not count its results.
        ensure!(
            found == count,
            "{found} lines with {beginning:?}, not {count}: {}",
            output.replace('\n', "\n  ")
        );
        Ok(())
    }

    fn await_last_cluster(&self) -> Result<()> {
        until("the cluster of the last scenario", PATIENCE, || {
            let running = processes_naming(&self.root);
            let runs = |words: &str| running.iter().any(|(_, line)| line.contains(words));
            ensure!(runs(&format!("run {IS_CUT}")) && runs("metadata-server"), "{running:?}");
            Ok(())
        })
    }

    fn begins_anew(&self, settings: &[(&str, &str)]) -> Result<()> {
        let runner = self.start(settings)?;
        until("the start", PATIENCE, || self.printed(1, "running 3 tests"))?;
        kill_process(Pid::from_child(&runner), Signal::TERM)?;
        end_of(runner)?;
        self.printed(1, "record:")?;
        self.printed(0, "resuming:")
    }

    fn has_left_nothing(&self) -> Result<()> {
        let processes = processes_naming(&self.root);
        let files: Vec<_> = fs::read_dir(self.root.join("tmp"))?.collect();
        ensure!(processes.is_empty() && files.is_empty(), "left: {processes:?} {files:?}");
        Ok(())
    }
}
