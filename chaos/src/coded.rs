//! What the scenarios of erasure coding share: one file of three chunks, and the wait for the end of a conversion.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::wait::until;

pub const PATIENCE: Duration = Duration::from_secs(90);
pub const MIB: u64 = 1 << 20;
/// Two whole chunks, and one whose last frame is short.
pub const LENGTH: u64 = 10 * MIB + 12_345;
pub const FILE: &str = "dfs://coded/file";

pub fn options(chunk_servers: usize) -> ClusterOptions {
    ClusterOptions::default()
        .chunk_servers(chunk_servers)
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_TICK_MS", 100)
}

pub fn put(cluster: &Cluster, seed: u64) -> Result<()> {
    let source = cluster.scratch().join("file");
    content::write_file(&source, seed, "file", LENGTH)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new(FILE)]).map(drop)
}

/// Reads the whole file, a few bytes inside one frame, and a range across shards and chunks.
pub fn read_back(cluster: &Cluster, seed: u64) -> Result<()> {
    let expected = content::bytes(seed, "file", LENGTH as usize);
    ensure!(cluster.dfsctl(["cat", FILE])? == expected, "other bytes came back");
    for (offset, length) in [(content::number(seed, "offset", LENGTH - 9), 9), (3 * MIB - 5, 2 * MIB)] {
        let part =
            cluster.dfsctl(["cat", FILE, &format!("--offset={offset}"), &format!("--length={length}")])?;
        ensure!(part == expected[offset as usize..][..length as usize], "other bytes at {offset}");
    }
    Ok(())
}

/// Waits until no chunk lacks anything or waits for another form, and all delete orders are carried out. Returns how many
/// chunks are coded.
pub fn at_rest(cluster: &Cluster) -> Result<u64> {
    until("the conversion to end", PATIENCE, || {
        let status = cluster.json(["cluster", "status"])?;
        for counter in ["deficits", "chunks_to_recode", "pending_purges"] {
            ensure!(status[counter] == 0, "{counter} is {}", status[counter]);
        }
        status["coded_chunks"].as_u64().context("coded_chunks")
    })
    .with_context(|| cluster.log_tails(12))
}

pub fn refused(cluster: &Cluster, args: &[&str], says: &str) -> Result<()> {
    let output = cluster.command(args).output()?;
    ensure!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(says),
        "{args:?}: {output:?}"
    );
    Ok(())
}

/// Waits until `dfsctl node show` says what `holds` takes.
pub fn node_where(cluster: &Cluster, name: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
    until(&format!("the next state of {name}"), PATIENCE, || {
        let node = cluster.json(["node", "show", name])?;
        ensure!(holds(&node), "{node}");
        Ok(node)
    })
}
