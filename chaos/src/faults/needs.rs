//! What a scenario needs from the machine: root, tools, or a kernel that can mount images.
//!
//! If something is missing, the scenario fails and says what. So a green run always means that every scenario ran. On a
//! machine that cannot have it, set [`ALLOW_SKIP`]. Only `s3-tools` leaves out a part by itself: s3fs, if there is no FUSE.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::cluster::checked;
use crate::wait::until;

/// If this variable is 1, scenarios that this machine cannot run are skipped, and their output says so.
pub const ALLOW_SKIP: &str = "CHAOS_ALLOW_SKIP";

/// The variable with the folder that has the programs of a former release.
pub const FORMER_PROGRAMS: &str = "CHAOS_FORMER_PROGRAMS";

/// How long other scenarios may be getting the lists of packages.
const LISTS: Duration = Duration::from_secs(20);

/// What our scripts exit with where the machine lacks something (EX_UNAVAILABLE).
const LACKS: i32 = 69;

/// This machine cannot run the scenario.
#[derive(Debug)]
pub struct Missing(pub String);

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "this machine cannot run it: {}; {ALLOW_SKIP}=1 passes over it", self.0)
    }
}

impl std::error::Error for Missing {}

pub fn missing<T>(what: impl Into<String>) -> Result<T> {
    bail!(Missing(what.into()))
}

pub fn root() -> Result<()> {
    match rustix::process::geteuid().is_root() {
        true => Ok(()),
        false => missing(
            "it mounts file systems or runs containers, which needs root (run it as root, or in a container with --privileged)",
        ),
    }
}

/// The first of these programs on the PATH or in the folders of administrators.
pub fn program(names: &[&str], package: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders: Vec<PathBuf> =
        std::env::split_paths(&path).chain(["/usr/sbin".into(), "/sbin".into()]).collect();
    let found = names
        .iter()
        .flat_map(|name| folders.iter().map(move |folder| folder.join(name)))
        .find(|candidate| candidate.is_file());
    match found {
        Some(found) => Ok(found),
        None => missing(format!("{} is not installed (apt-get install {package})", names.join(" or "))),
    }
}

/// A file from a package. Root gets the package installed if the file is missing.
pub fn file(candidates: &[&str], package: &str) -> Result<PathBuf> {
    let found = || candidates.iter().map(Path::new).find(|path| path.is_file()).map(Path::to_owned);
    if let Some(found) = found() {
        return Ok(found);
    }
    if rustix::process::geteuid().is_root() {
        println!("  installing {package}");
        // Whether it worked shows below.
        install(package);
    }
    match found() {
        Some(found) => Ok(found),
        None => missing(format!("{} is not there (apt-get install {package})", candidates[0])),
    }
}

/// Installs a Debian package. In a new container the lists of packages are missing, or name versions that are gone.
fn install(package: &str) {
    let is_done = |arguments: &[&str]| {
        // Another scenario may be installing something too: apt-get waits for its lock, which it does not do by itself.
        let mut command = Command::new("apt-get");
        command.args(["-q", "-o", "DPkg::Lock::Timeout=300"]).args(arguments);
        command.env("DEBIAN_FRONTEND", "noninteractive").output().is_ok_and(|output| output.status.success())
    };
    let wanted = ["install", "-y", "--no-install-recommends", package];
    if is_done(&wanted) {
        return;
    }
    // While somebody else gets the lists, apt-get does not wait but fails.
    let lists = until("the lists of packages", LISTS, || {
        ensure!(is_done(&["update"]), "apt-get update failed");
        Ok(())
    });
    if lists.is_ok() {
        is_done(&wanted);
    }
}

/// The standard output of a script of ours, or an error, which is [`Missing`] if this machine lacks something.
pub fn output_of(what: &str, output: Output) -> Result<Vec<u8>> {
    if output.status.code() != Some(LACKS) {
        return checked(what, output);
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let why = said.lines().rev().find_map(|line| line.strip_prefix("error: "));
    missing(format!("{what}: {}", why.unwrap_or("it does not say what it lacks")))
}

/// Runs `scripts/SCRIPT LIST`. Such a script puts what the list names into the build cache, and prints where it is.
pub fn installed(script: &str, list: &str) -> Result<PathBuf> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let output = Command::new(top.join("scripts").join(script)).arg(top.join(list)).output()?;
    let printed = output_of(&format!("scripts/{script} {list}"), output)?;
    Ok(PathBuf::from(String::from_utf8(printed)?.trim()))
}
