//! The ledger of puts: which files the cluster acknowledged, written down outside of it and fsynced line by line, and the
//! check that each of them still reads back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};

use crate::cluster::{Cluster, checked};
use crate::content;
use crate::wait::ended;

const BUCKET: &str = "ledger";
/// Inline, one chunk, several chunks: the length of a numbered file is drawn from these.
const LENGTHS: [u64; 5] = [700, 12_000, 60_000, 400_000, 5 << 20];
/// The same kinds, of which `put_some` puts one each.
const ONE_OF_EACH: [u64; 3] = [1000, 100_000, 9 << 20];

/// What the ledger knows about a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Acknowledged,
    /// The put failed or was cut off, so the whole file is there or nothing of it.
    Unknown,
    Deleted,
}

pub struct Ledger<'a> {
    cluster: &'a Cluster,
    seed: u64,
    next: AtomicU64,
    rows: Mutex<Rows>,
}

struct Rows {
    /// Name -> length and outcome.
    files: BTreeMap<String, (u64, Outcome)>,
    /// The names that are acknowledged, in that order.
    acknowledged: Vec<String>,
    /// Why puts failed, newest last.
    failures: Vec<String>,
    written: File,
}

impl<'a> Ledger<'a> {
    /// Makes the bucket in which it keeps its files.
    pub fn new(cluster: &'a Cluster, seed: u64) -> Result<Self> {
        cluster.dfsctl(["bucket", "create", BUCKET])?;
        let written = File::create(cluster.scratch().join("ledger"))?;
        let rows = Rows { files: BTreeMap::new(), acknowledged: Vec::new(), failures: Vec::new(), written };
        Ok(Self { cluster, seed, next: AtomicU64::new(0), rows: Mutex::new(rows) })
    }

    fn rows(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn count(&self, wanted: Outcome) -> usize {
        self.rows().files.values().filter(|(_, outcome)| *outcome == wanted).count()
    }

    pub fn acknowledged(&self) -> usize {
        self.count(Outcome::Acknowledged)
    }

    /// Puts that failed or were cut off.
    pub fn unknown(&self) -> usize {
        self.count(Outcome::Unknown)
    }

    pub fn failures(&self) -> Vec<String> {
        self.rows().failures.clone()
    }

    fn address(name: &str) -> String {
        format!("dfs://{BUCKET}/{name}")
    }

    /// Puts a file under the next number.
    fn put_next(&self, stop: &AtomicBool) -> Result<()> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let drawn = content::number(self.seed, &format!("length {number}"), LENGTHS.len() as u64);
        self.put_one(format!("{number:06}"), LENGTHS[drawn as usize], stop)
    }

    /// Puts one file. Kills the put when `stop` is set before it is done.
    fn put_one(&self, name: String, length: u64, stop: &AtomicBool) -> Result<()> {
        let source = self.cluster.scratch().join(format!("ledger-{name}"));
        content::write_file(&source, self.seed, &name, length)?;
        // From here on it may be there.
        self.rows().files.insert(name.clone(), (length, Outcome::Unknown));
        let address = Self::address(&name);
        let mut command =
            self.cluster.command([Path::new("put"), Path::new("--no-resume"), &source, Path::new(&address)]);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        // One cannot wait for a child and a flag at once.
        while ended(&mut child, Duration::from_millis(2))?.is_none() {
            if stop.load(Ordering::Relaxed) {
                let _ = child.kill();
                break;
            }
        }
        let output = child.wait_with_output()?;
        let mut rows = self.rows();
        if output.status.success() {
            // It counts as acknowledged here when this line is durable.
            writeln!(rows.written, "{name} {length}")?;
            rows.written.sync_data()?;
            rows.acknowledged.push(name.clone());
            rows.files.insert(name, (length, Outcome::Acknowledged));
        } else if !stop.load(Ordering::Relaxed) {
            rows.failures.push(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim()));
        }
        drop(rows);
        Ok(std::fs::remove_file(source)?)
    }

    /// Fails if a put failed after the first `before` failures.
    fn none_failed(&self, before: usize) -> Result<()> {
        match self.failures().get(before) {
            None => Ok(()),
            Some(failure) => bail!("a put failed: {failure}"),
        }
    }

    /// Puts so many files, one after the other. All must succeed.
    pub fn put(&self, count: usize) -> Result<()> {
        let before = self.failures().len();
        for _ in 0..count {
            self.put_next(&AtomicBool::new(false))?;
        }
        self.none_failed(before)
    }

    /// Puts an inline file, one of a single chunk and one of several, whose names begin with the label. All must succeed.
    pub fn put_some(&self, label: &str) -> Result<()> {
        let before = self.failures().len();
        for length in ONE_OF_EACH {
            self.put_one(format!("{label} {length}"), length, &AtomicBool::new(false))?;
        }
        self.none_failed(before)
    }

    /// Deletes the newest file, which must not be found any more.
    pub fn delete_newest(&self) -> Result<()> {
        let newest = self.rows().acknowledged.last().cloned().context("no file is left to delete")?;
        self.cluster.dfsctl(["rm", &Self::address(&newest)])?;
        let read = self.cluster.command(["cat", &Self::address(&newest)]).output()?;
        ensure!(read.status.code() == Some(3), "{newest:?} was deleted: {read:?}");
        let mut rows = self.rows();
        rows.files.entry(newest).and_modify(|row| row.1 = Outcome::Deleted);
        rows.acknowledged.pop();
        Ok(())
    }

    /// Lets writers put files while `meanwhile` runs. Puts that are under way when it returns are cut off.
    pub fn under_load<T>(&self, writers: usize, meanwhile: impl FnOnce() -> Result<T>) -> Result<T> {
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let writer = || -> Result<()> {
                while !stop.load(Ordering::Relaxed) {
                    self.put_next(&stop)?;
                }
                Ok(())
            };
            let running: Vec<_> = (0..writers).map(|_| scope.spawn(writer)).collect();
            let result = meanwhile();
            stop.store(true, Ordering::Relaxed);
            for thread in running {
                thread.join().map_err(|_| anyhow!("a writer panicked"))??;
            }
            result
        })
    }

    /// Fails unless the metadata service counts all wanted copies of every file that is there. [`Self::check`] reads those too
    /// whose puts were cut off when everything was stored.
    pub fn at_target(&self) -> Result<()> {
        let rows = self.rows();
        for (name, (_, outcome)) in &rows.files {
            if *outcome == Outcome::Deleted {
                continue;
            }
            let output = self.cluster.command(["stat", &Self::address(name)]).output()?;
            // This exit code says that the file does not exist.
            if *outcome == Outcome::Unknown && output.status.code() == Some(3) {
                continue;
            }
            let shown = checked(&format!("stat of {name}"), output)?;
            let shown = String::from_utf8_lossy(&shown);
            let line = shown.lines().find(|line| line.starts_with("copies")).unwrap_or("").to_owned();
            let words: Vec<&str> = line.split_whitespace().collect();
            let full = matches!(words[..], [_, present, "of", wanted, ..] if present == wanted);
            let small = line.contains("on every metadata server");
            ensure!(small || full && !line.contains("doubted"), "{name}: {line}");
        }
        Ok(())
    }

    /// Reads everything back. Each acknowledged file must be there and identical, each one with an unknown outcome identical
    /// or absent, and no other file may be there.
    pub fn check(&self) -> Result<()> {
        let back = self.cluster.scratch().join("ledger-back");
        if back.exists() {
            std::fs::remove_dir_all(&back)?;
        }
        std::fs::create_dir(&back)?;
        let mut command = self.cluster.command(["get", "-r", "-T", &format!("dfs://{BUCKET}/")]);
        checked("reading everything back", command.arg(&back).output()?)?;
        let rows = self.rows();
        let mut there = BTreeSet::new();
        for entry in std::fs::read_dir(&back)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let (length, outcome) = rows.files.get(&name).with_context(|| format!("{name} was never put"))?;
            ensure!(*outcome != Outcome::Deleted, "{name} was deleted and is back");
            content::check_file(&back.join(&name), self.seed, &name, *length)
                .with_context(|| format!("{name}, {outcome:?}"))?;
            there.insert(name);
        }
        let acknowledged = rows.files.iter().filter(|(_, (_, outcome))| *outcome == Outcome::Acknowledged);
        let lost: Vec<&String> =
            acknowledged.map(|(name, _)| name).filter(|name| !there.contains(*name)).collect();
        ensure!(lost.is_empty(), "{} acknowledged files are lost: {lost:?}", lost.len());
        drop(rows);
        Ok(std::fs::remove_dir_all(&back)?)
    }
}
