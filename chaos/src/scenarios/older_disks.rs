//! All chunk servers are started with older copies of their data directories. The state lists chunks that no disk has, and
//! a put of the same content used to be acknowledged, because they were taken for stored.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::disks::copy_tree;
use crate::scenario::Tier;
use crate::wait::until;

pub const OLDER_DISKS: Scenario = Scenario {
    name: "older-disks",
    about: "All chunk servers go back to older data directories. What is put again then is sent again, and \
            can be read.",
    run: older_disks,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const LENGTH: u64 = 9_000_000;
const REPORT: &str = "dfs://docs/report";
const PATIENCE: Duration = Duration::from_secs(60);

fn older_disks(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(1).set("DFS_BACKGROUND_MS", 100))?;
    cluster.dfsctl(["bucket", "create", "docs"])?;
    let source = cluster.scratch().join("source");
    content::write_file(&source, context.seed, "report", LENGTH)?;
    let put = || cluster.dfsctl([Path::new("put"), &source, Path::new(REPORT)]);

    let nodes = cluster.names("chunk-server")?;
    cluster.stop_all(&nodes)?;
    for node in &nodes {
        copy_tree(&cluster.process(node)?.data_dir, &cluster.scratch().join(node))?;
    }
    cluster.start_all(&nodes)?;
    put()?;

    go_back(&cluster, &nodes)?;
    put().with_context(|| cluster.log_tails(12))?;
    check(&cluster, context.seed).context("the leader had not compared the inventories yet")?;

    // Now the leader knows what is missing, and readers have reported it too.
    go_back(&cluster, &nodes)?;
    for node in &nodes {
        until(&format!("the loss of {node} to be noticed"), PATIENCE, || {
            let shown = cluster.json(["node", "show", node])?;
            ensure!(shown["absence_held"] == true, "{shown}");
            Ok(())
        })?;
    }
    ensure!(cluster.dfsctl(["cat", REPORT]).is_err(), "no disk has the file, and it was read");
    put().with_context(|| cluster.log_tails(12))?;
    check(&cluster, context.seed).context("the leader knew that the chunks are missing")
}

/// Starts all nodes with the data directories that they had at first.
fn go_back(cluster: &Cluster, nodes: &[String]) -> Result<()> {
    cluster.stop_all(nodes)?;
    for node in nodes {
        let data = cluster.process(node)?.data_dir;
        std::fs::remove_dir_all(&data)?;
        copy_tree(&cluster.scratch().join(node), &data)?;
    }
    cluster.start_all(nodes)
}

fn check(cluster: &Cluster, seed: u64) -> Result<()> {
    let back = cluster.dfsctl(["cat", REPORT])?;
    content::check_reader(&back[..], seed, "report", LENGTH)
}
