//! S3 tools that many people have. Each runs the lines that docs/guides/s3-clients.md shows for it, and then more of what its users do
//! (`chaos/s3/tools/`). They share a cluster, and each has a folder, a user and a bucket of its own.

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::faults::needs::{self, Missing};
use crate::scenario::Weight;

pub const S3_TOOLS: Scenario = Scenario {
    name: "s3-tools",
    about: "rclone, restic, s5cmd, s3cmd, mc, s3fs, OpenTofu, minio-py and pyarrow work as docs/guides/s3-clients.md says: what they store, change, \
            move and read back has the same bytes. On a machine without FUSE, s3fs is left out.",
    run,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const DELTA_LAKE: Scenario = Scenario {
    name: "delta-lake",
    about: "Four writers of delta-rs append to one table while the leader is killed. Each commit is there exactly once.",
    run: delta_lake,
    ..Scenario::DEFAULT
};

const DOCUMENT: &str = include_str!("../../../docs/guides/s3-clients.md");

struct Tool {
    /// The heading in the document, and the name of the program.
    name: &'static str,
    /// It is a library of Python, and no program.
    library: bool,
    /// What it does after the lines from the document.
    then: &'static str,
}

const fn program(name: &'static str, then: &'static str) -> Tool {
    Tool { name, library: false, then }
}

const fn library(name: &'static str, then: &'static str) -> Tool {
    Tool { name, library: true, then }
}

static TOOLS: [Tool; 9] = [
    program("rclone", include_str!("../../s3/tools/rclone.sh")),
    program("restic", include_str!("../../s3/tools/restic.sh")),
    program("s5cmd", include_str!("../../s3/tools/s5cmd.sh")),
    program("s3cmd", include_str!("../../s3/tools/s3cmd.sh")),
    program("mc", include_str!("../../s3/tools/mc.sh")),
    program(S3FS, include_str!("../../s3/tools/s3fs.sh")),
    program("tofu", include_str!("../../s3/tools/tofu.sh")),
    library("minio-py", include_str!("../../s3/tools/minio-py.py")),
    library("pyarrow", include_str!("../../s3/tools/pyarrow.py")),
];
static DELTA: Tool = library("delta-rs", include_str!("../../s3/tools/delta-rs.py"));
/// It mounts a bucket, which not every machine allows.
const S3FS: &str = "s3fs";

/// The files of each tool. Most tools send the film in parts.
const FILES: [(&str, u64); 5] = [
    ("ü b+c%.txt", 10),
    ("deep/er/empty", 0),
    ("a&b;c=d?e#f'\"<x>", 300),
    ("100%25", 20_000),
    ("film", 17_000_000),
];
/// rclone gets so many more.
const MANY: u64 = 2000;

fn run(context: &Context) -> Result<()> {
    let bench = Bench::start(context, 1)?;

    // Machines of CI may have no FUSE, and nobody can install it there. So this is no failure.
    let mounting = may_mount();
    let bench = &bench;
    let outcomes: Vec<Result<()>> = thread::scope(|scope| {
        let tools = TOOLS.iter().filter(|tool| tool.name != S3FS || mounting.is_ok());
        let running: Vec<_> = tools.map(|tool| scope.spawn(move || bench.run(tool))).collect();
        running.into_iter().map(|tool| tool.join().expect("the thread of a tool panicked")).collect()
    });
    if let Err(error) = mounting {
        println!("  LEFT OUT: {S3FS} was not tested, because this machine cannot mount with FUSE: {error:#}");
    }
    let (missing, mut failed): (Vec<_>, Vec<_>) =
        outcomes.into_iter().filter_map(Result::err).partition(|error| error.is::<Missing>());
    // A tool that fails says more than one that is not there.
    failed.extend(missing);
    for other in failed.iter().skip(1) {
        println!("  {other:#}");
    }
    failed.into_iter().next().map_or(Ok(()), Err)
}

fn delta_lake(context: &Context) -> Result<()> {
    let bench = Bench::start(context, 3)?;
    let writing = bench.cluster.scratch().join(DELTA.name).join("writing");
    thread::scope(|scope| {
        let writers = scope.spawn(|| bench.run(&DELTA));
        while !writing.exists() && !writers.is_finished() {
            thread::sleep(Duration::from_millis(20));
        }
        let killed = bench.cluster.leader().and_then(|leader| bench.cluster.kill_and_wait(&leader));
        // The first writer waits for this.
        let removed = std::fs::remove_file(&writing).context("the writers never began");
        writers.join().expect("the thread of a tool panicked").and(killed).and(removed)
    })
}

/// What all tools share.
struct Bench {
    seed: u64,
    cluster: Cluster,
    folders: Vec<PathBuf>,
    /// The same folders as a variable.
    path: OsString,
}

impl Bench {
    fn start(context: &Context, members: usize) -> Result<Self> {
        let python = needs::installed("venv.sh", "chaos/s3/requirements.txt")?;
        let mut folders: Vec<PathBuf> = python.parent().map(Path::to_owned).into_iter().collect();
        match needs::installed("programs.sh", "chaos/s3/programs.txt") {
            Ok(folder) => folders.push(folder),
            Err(error) if error.is::<Missing>() => println!("  Only installed programs are tried: {error:#}"),
            Err(error) => return Err(error),
        }
        folders.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
        let cluster = Cluster::start(&ClusterOptions::default().metadata(members).gateways(1))?;
        Ok(Self { seed: context.seed, cluster, path: std::env::join_paths(&folders)?, folders })
    }

    fn run(&self, tool: &Tool) -> Result<()> {
        let name = tool.name;
        if !tool.library && !self.folders.iter().any(|folder| folder.join(name).is_file()) {
            return needs::missing(format!("{name} is not installed"));
        }
        let folder = self.cluster.scratch().join(name);
        self.write_files(tool, &folder.join("files"))?;
        let key = folder.join("api.key");
        let who = Path::new(name);
        self.cluster.dfsctl([Path::new("user"), Path::new("add"), who, Path::new("--key-file"), &key])?;
        let variables = self.cluster.dfsctl(["s3key", "create", name, "--user", name, "--env"])?;
        let variables = String::from_utf8(variables)?;

        let begun = Instant::now();
        let steps = format!("{}{}", lines_of(DOCUMENT, name)?, tool.then);
        let script = if tool.library { "exec python -c \"$0\"" } else { &steps };
        // The mount of s3fs ends with the last process of its namespace, whatever happens.
        let mut command = if name == S3FS { apart("bash") } else { Command::new("bash") };
        command.args(["-euo", "pipefail", "-c", &format!("{variables}set -x\n{script}")]);
        if tool.library {
            command.arg(&steps);
        }
        // Nothing of the user's own configuration. Test runners know their processes by this variable.
        let mark = std::env::var_os("DFS_TEST_RUN").map(|mark| ("DFS_TEST_RUN", mark));
        command.env_clear().envs(mark).env("PATH", &self.path).env("HOME", &folder).env("TMPDIR", &folder);
        // No tool asks a cloud's metadata service or looks for updates.
        command.envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("CHECKPOINT_DISABLE", "1"),
            ("MC_UPDATE", "off"),
        ]);
        let output = command.current_dir(&folder).stdin(Stdio::null()).output()?;
        checked(name, output)?;
        println!("  {name}: {:.1} s", begun.elapsed().as_secs_f64());
        Ok(())
    }

    fn write_files(&self, tool: &Tool, folder: &Path) -> Result<()> {
        let many = if tool.name == "rclone" { MANY } else { 0 };
        let many = (0..many).map(|number| {
            let name = format!("many/{}/{number}", number % 40);
            let length = content::number(self.seed, &name, 20_000);
            (name, length)
        });
        for (name, length) in FILES.map(|(name, length)| (name.to_owned(), length)).into_iter().chain(many) {
            let path = folder.join(&name);
            std::fs::create_dir_all(path.parent().context("a path in a folder")?)?;
            content::write_file(&path, self.seed, &name, length)?;
        }
        Ok(())
    }
}

/// Whether this machine has FUSE, and lets us mount.
fn may_mount() -> Result<()> {
    File::options().read(true).write(true).open("/dev/fuse").context("/dev/fuse")?;
    checked("unshare", apart("true").output()?).map(drop)
}

/// A program with mounts of its own.
fn apart(program: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", program]);
    command
}

/// The first block of code below a heading.
fn lines_of<'d>(document: &'d str, heading: &str) -> Result<&'d str> {
    let (_, below) = document
        .split_once(&format!("\n### {heading}\n"))
        .with_context(|| format!("docs/guides/s3-clients.md has no heading {heading}"))?;
    let lines = below.split("```\n").nth(1).unwrap_or_default();
    ensure!(!lines.is_empty(), "docs/guides/s3-clients.md has no lines for {heading}");
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_has_lines_for_each_tool() {
        for tool in TOOLS.iter().chain([&DELTA]) {
            let lines = lines_of(DOCUMENT, tool.name).unwrap();
            let word = if tool.library { "import os" } else { tool.name };
            assert!(lines.contains(word) && !lines.contains("\n#"), "{}: {lines}", tool.name);
        }
        assert!(lines_of(DOCUMENT, "no tool").is_err());
    }
}
