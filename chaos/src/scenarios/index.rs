//! Damage in the index of a chunk server. The server makes a new index from its segments.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::disks;
use crate::ledger::Ledger;
use crate::scenario::Tier;
use crate::wait::until;

pub const FLIPPED_INDEX: Scenario = Scenario {
    name: "flipped-index",
    about: "One byte is flipped in each kind of file of a node's index, while it is stopped and while it \
            runs. The node repairs its index by itself.",
    run: flipped_index,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(60);
/// So many bytes of a kind of file are flipped, one after the other, until the node notices one.
const PLACES: u64 = 4;

/// The files of an index that are not empty, with the newest last.
fn index_files(data_dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(data_dir.join("index"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let kind = ["CURRENT", "MANIFEST-"].iter().any(|prefix| name.starts_with(prefix))
            || [".sst", ".log"].iter().any(|suffix| name.ends_with(suffix));
        if kind && entry.metadata()?.len() > 0 {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

fn flip(path: &Path, seed: u64) -> Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let offset = content::number(seed, &path.display().to_string(), file.metadata()?.len());
    let mut byte = [0u8];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ 0x40], offset)?;
    Ok(file.sync_all()?)
}

/// Every file can be read, and every chunk is on three disks.
fn whole(cluster: &Cluster, ledger: &Ledger<'_>, chunks: usize) -> Result<()> {
    ledger.check()?;
    until("three copies of every chunk on the disks", PATIENCE, || {
        let copies = disks::copies(cluster, &[])?;
        let low = copies.values().filter(|copies| **copies != 3).count();
        let status = cluster.json(["cluster", "status"])?;
        ensure!(
            low == 0 && copies.len() >= chunks,
            "{low} of {} chunks are not on three disks",
            copies.len()
        );
        ensure!(status["deficits"] == 0, "{status}");
        Ok(())
    })
}

fn flipped_index(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let id = format!("n{}", 1 + content::number(context.seed, "node", 3));
    let node = cluster.process(&id)?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("first")?;
    ledger.put_some("second")?;
    let chunks = disks::copies(&cluster, &[])?.len();
    whole(&cluster, &ledger, chunks)?;

    let rebuilds = || -> Result<usize> {
        Ok(fs::read_to_string(&node.log)?.matches("it is renamed and rebuilt").count())
    };
    for kind in ["CURRENT", "MANIFEST-", ".sst", ".log"] {
        let before = rebuilds()?;
        // Some damage does no harm and is not noticed: in the filter of a table, or where a log seems to have been cut off.
        for place in 0..PLACES {
            // At its start the server writes the rows of the log into a table.
            cluster.stop_process(&id)?;
            cluster.start_process(&id)?;
            cluster.kill_and_wait(&id)?;
            let files = index_files(&node.data_dir)?;
            let file = files.iter().rfind(|file| file.to_string_lossy().contains(kind));
            flip(file.with_context(|| format!("no {kind} among {files:?}"))?, context.seed + place)?;
            cluster.start_process(&id)?;
            whole(&cluster, &ledger, chunks)
                .with_context(|| format!("{kind} of {id}\n{}", cluster.log_tails(15)))?;
            if rebuilds()? > before {
                break;
            }
        }
        ensure!(rebuilds()? > before, "{PLACES} damaged places in {kind} were not noticed");
    }

    for file in index_files(&node.data_dir)? {
        flip(&file, context.seed)?;
    }
    ledger.check().context("flipped while it runs")?;
    ledger.put_some("third")?;
    cluster.kill_and_wait(&id)?;
    cluster.start_process(&id)?;
    whole(&cluster, &ledger, chunks).with_context(|| cluster.log_tails(15))?;

    // Only this node is left, and it has everything.
    let others: Vec<_> = cluster.role("chunk-server")?.into_iter().filter(|other| other.id != id).collect();
    for other in &others {
        cluster.kill_and_wait(&other.id)?;
    }
    ledger.check().with_context(|| format!("only {id} is left\n{}", cluster.log_tails(15)))
}
