//! What a run tests: a commit, its uncommitted changes, the programs, and the settings in the environment. A result holds only
//! for an equal [`Subject`].

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use chaos::cluster::{binaries, checked};
use chaos::faults::needs::FORMER_PROGRAMS;

/// The prefixes of the variables that scenarios, servers and dfsctl read.
const SETTINGS: [&str; 5] = ["CHAOS_", "CONSOLE_", "DFS_", "DFSCTL_", "CASES"];
/// `scripts/test.sh` gives it a new value at each start.
const RUN_MARK: &str = "DFS_TEST_RUN";

#[derive(PartialEq, Eq)]
pub struct Subject {
    pub checkout: PathBuf,
    pub commit: String,
    pub is_dirty: bool,
    /// Of all but the commit.
    pub digest: blake3::Hash,
}

impl Subject {
    pub fn current() -> Result<Self> {
        let head = String::from_utf8(git(&["rev-parse", "--show-toplevel", "--short=12", "HEAD"])?)?;
        let (checkout, commit) = head.trim_end().rsplit_once('\n').context("git names no commit")?;
        let checkout = PathBuf::from(checkout);

        // Each entry has two letters and a space before its path.
        let status = git(&["status", "--porcelain", "-z", "--untracked-files=all", "--no-renames"])?;
        let changed = status.split(|byte| *byte == 0).filter_map(|entry| entry.get(3..));
        let mut files: Vec<PathBuf> = changed.map(|path| checkout.join(OsStr::from_bytes(path))).collect();
        files.push(std::env::current_exe()?);
        for folder in std::env::var_os(FORMER_PROGRAMS).map(PathBuf::from).into_iter().chain([binaries()?]) {
            for entry in fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))? {
                files.push(entry?.path());
            }
        }
        let stamps: BTreeMap<_, _> = files.iter().map(|file| (file, stamp(file))).collect();
        let settings: BTreeMap<_, _> = std::env::vars_os().filter(|(name, _)| is_setting(name)).collect();
        // Root runs what others may skip.
        let user = rustix::process::geteuid().as_raw();
        let digest = blake3::hash(format!("{stamps:?} {settings:?} {user}").as_bytes());
        Ok(Self { checkout, commit: commit.to_owned(), is_dirty: !status.is_empty(), digest })
    }
}

fn is_setting(name: &OsStr) -> bool {
    name != RUN_MARK && SETTINGS.iter().any(|prefix| name.as_bytes().starts_with(prefix.as_bytes()))
}

/// Stands for the content, because the programs are too large to be hashed after each scenario. `None` for a deleted file.
fn stamp(file: &Path) -> Option<(u64, u64, u32, i64, i64)> {
    let found = fs::metadata(file).ok()?;
    Some((found.ino(), found.len(), found.mode(), found.mtime(), found.mtime_nsec()))
}

fn git(arguments: &[&str]) -> Result<Vec<u8>> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?;
    let mut git = Command::new("git");
    git.arg("--no-optional-locks").args(arguments).current_dir(&top);
    // Sources that were unpacked inside another repository do not have its commit.
    git.envs(top.parent().map(|above| ("GIT_CEILING_DIRECTORIES", above)));
    checked("git", git.output().context("starting git")?)
}
