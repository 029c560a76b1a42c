//! Servers that are started with bad keys, files and settings. No request can try these, so they have a cluster of their own.
//!
//! [`keys`] has certificates and master keys, [`segments`] the files of a chunk server, and [`webhooks`] addresses that lead
//! inside. Each of them ends with a good start, after which all stored files are read. A server that refuses to start has no
//! audit log open, so its own log must say why.

pub mod keys;
pub mod segments;
pub mod webhooks;

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use dfs_types::ChunkKey;

use crate::cluster::Cluster;
use crate::disks;
use crate::ledger::Ledger;
use crate::wait::until;

/// The only metadata server, so no other one can answer in its place.
const MEMBER: &str = "m1";
const NODE: &str = "n1";
const PATIENCE: Duration = Duration::from_secs(60);

/// A cluster with some files, and a note of what was tried on it.
pub struct Starts<'a> {
    cluster: &'a Cluster,
    ledger: Ledger<'a>,
    copies: BTreeMap<ChunkKey, usize>,
    /// What `dfsctl` printed about each start that was refused.
    errors: Vec<String>,
    /// Inputs that were tried, by row of the table.
    pub tried: BTreeMap<u8, usize>,
}

impl<'a> Starts<'a> {
    pub fn new(cluster: &'a Cluster, seed: u64) -> Result<Self> {
        let ledger = Ledger::new(cluster, seed)?;
        ledger.put_some("before")?;
        let copies = disks::three_copies(cluster)?;
        cluster.no_deficits(PATIENCE)?;
        Ok(Self { cluster, ledger, copies, errors: Vec::new(), tried: BTreeMap::new() })
    }

    /// Another input of this row was tried.
    fn count(&mut self, row: u8) {
        *self.tried.entry(row).or_default() += 1;
    }

    /// Starts a stopped server. It must end by itself before it is ready, and give this reason.
    fn refused(&mut self, row: u8, id: &str, settings: &[(String, String)], why: &str) -> Result<()> {
        let log = NewLines::of(self.cluster, id)?;
        let Err(error) = self.cluster.start_with(&[id.to_owned()], settings) else {
            bail!("{id} has started, and should have ended with {why:?}")
        };
        let error = format!("{error:#}");
        ensure!(error.contains("before it was ready"), "{id} did not end with {why:?}: {error}");
        log.has(&["the server ends", why])?;
        self.errors.push(error);
        self.count(row);
        Ok(())
    }

    /// The same while a file is replaced by what `make` puts in its place. The file itself must stay as it is.
    fn refused_with(
        &mut self,
        row: u8,
        id: &str,
        file: &Path,
        why: &str,
        make: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        let aside = self.aside();
        fs::rename(file, &aside)?;
        make(file)?;
        untouched(&aside, || self.refused(row, id, &[], why)).with_context(|| file.display().to_string())?;
        Ok(fs::rename(&aside, file)?)
    }

    /// Where the good file is meanwhile.
    fn aside(&self) -> PathBuf {
        self.cluster.scratch().join("aside")
    }

    /// Starts a stopped server. Then all chunks and files must be as they were at first.
    fn accepted(&self, id: &str, settings: &[(String, String)]) -> Result<()> {
        self.cluster.start_with(&[id.to_owned()], settings)?;
        self.cluster.all_ready(PATIENCE)?;
        until("the disks to have the same chunks as at first", PATIENCE, || {
            let copies = disks::copies(self.cluster, &[])?;
            ensure!(copies == self.copies, "they have {copies:?}");
            Ok(())
        })?;
        self.ledger.check()
    }
}

/// What a server writes into its log from now on.
struct NewLines {
    log: PathBuf,
    from: usize,
}

impl NewLines {
    fn of(cluster: &Cluster, id: &str) -> Result<Self> {
        let log = cluster.process(id)?.log;
        Ok(Self { from: log.metadata()?.len() as usize, log })
    }

    /// Fails unless one line has all these parts.
    fn has(&self, parts: &[&str]) -> Result<()> {
        let bytes = fs::read(&self.log)?;
        let text = String::from_utf8_lossy(bytes.get(self.from..).context("the log became shorter")?);
        ensure!(!text.contains("panicked"), "the server panicked:\n{text}");
        let found = text.lines().any(|line| parts.iter().all(|part| line.contains(*part)));
        ensure!(found, "no line of {} has {parts:?}:\n{text}", self.log.display());
        Ok(())
    }
}

/// Fails if a file, or one below a folder, is written, made or removed meanwhile.
fn untouched(path: &Path, meanwhile: impl FnOnce() -> Result<()>) -> Result<()> {
    let look = || -> Result<BTreeMap<PathBuf, (u64, SystemTime)>> {
        let mut found = BTreeMap::new();
        for file in disks::files_below(path)? {
            let metadata = file.metadata()?;
            found.insert(file, (metadata.len(), metadata.modified()?));
        }
        Ok(found)
    };
    let before = look()?;
    meanwhile()?;
    ensure!(look()? == before, "a start that was refused has changed {}", path.display());
    Ok(())
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    fs::write(path, bytes)?;
    Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
}
