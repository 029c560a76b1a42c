//! A cluster whose chunk servers keep one file for each chunk.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::ledger::Ledger;
use crate::scenario::Tier;
use crate::wait::until;
use crate::{census, content, disks};

pub const FLAT_STORE: Scenario = Scenario {
    name: "flat-store",
    about: "Chunk servers with flat stores are killed under load, a chunk rots, and a file is purged. Nothing \
            acknowledged is lost, and the purged chunks leave the disks.",
    run: flat_store,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(60);

fn flat_store(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .set("DFS_STORE", "flat")
        .set("DFS_SCRUB_IDLE_MS", 500)
        .set("DFS_SCRUB_BYTES_PER_SEC", 1 << 30)
        .set("DFS_TRASH_PERIOD_MS", 100)
        .set("DFS_BACKGROUND_MS", 50)
        .set("DFS_TICK_MS", 100);
    let cluster = Cluster::start(&options)?;
    live(&cluster, context.seed).with_context(|| cluster.log_tails(12))?;
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

fn live(cluster: &Cluster, seed: u64) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "flat"])?;
    let source = cluster.scratch().join("doomed");
    content::write_file(&source, seed, "doomed", 5 << 20)?;
    cluster.dfsctl(["put", source.to_str().context("a UTF-8 path")?, "dfs://flat/doomed"])?;
    let doomed = disks::three_copies(cluster)?;

    let ledger = Ledger::new(cluster, seed)?;
    ledger.put_some("before")?;
    let nodes = cluster.names("chunk-server")?;
    let before = disks::chunk_bytes(cluster)?;
    ledger.under_load(2, || {
        until("chunks of the load", PATIENCE, || {
            ensure!(disks::chunk_bytes(cluster)? > before + (8 << 20), "too few");
            Ok(())
        })?;
        cluster.kill_these(&nodes)
    })?;

    let records = disks::data_records(&cluster.process("n1")?.data_dir)?;
    let rotten = records.iter().find(|record| doomed.keys().any(|key| key.chunk == record.header.chunk));
    let rotten = rotten.context("no chunk of the first file")?;
    let within = content::number(seed, "rot", rotten.header.sealed_length);
    disks::flip(&rotten.file, rotten.sealed_offset + within)?;
    ensure!(disks::good_copies(cluster, rotten.header.chunk)? == 2, "the flip has missed the chunk");

    // Without the setting: the disks remember their store.
    cluster.start_with(&nodes, &[("DFS_STORE".to_owned(), String::new())])?;
    ledger.check()?;
    until("the rotten copy to be replaced", PATIENCE, || {
        ensure!(disks::good_copies(cluster, rotten.header.chunk)? == 3, "it is still bad");
        Ok(())
    })?;

    cluster.dfsctl(["rm", "--purge", "dfs://flat/doomed"])?;
    until("the purged chunks to leave the disks", PATIENCE, || {
        let left = disks::copies(cluster, &[])?.into_keys().filter(|key| doomed.contains_key(key)).count();
        ensure!(left == 0, "{left} are left");
        Ok(())
    })?;
    for node in cluster.role("chunk-server")? {
        ensure!(disks::segment_files(&node.data_dir)?.is_empty(), "{} has segments", node.id);
    }
    cluster.no_deficits(PATIENCE)
}
