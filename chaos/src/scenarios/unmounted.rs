//! Chunk servers that start on an empty mount point because their disk is not mounted. They used to format it, and the empty
//! directory replaced the disk in the cluster. After every node had done so once, no chunk had a copy, and files stayed
//! unreadable even with all disks mounted again.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::content;
use crate::disks::{mount, unmount};
use crate::scenario::Tier;
use crate::wait::until;

pub const UNMOUNTED_DISKS: Scenario = Scenario {
    name: "unmounted-disks",
    about: "Every node starts once without its disk, and waits. All files can be read when the disks are \
            back. A lost disk is replaced when an operator says so.",
    run: unmounted_disks,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const FILES: u64 = 6;
const LENGTH: u64 = 300_000;
const PATIENCE: Duration = Duration::from_secs(60);

fn unmounted_disks(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .metadata(1)
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_NODE_SUSPECT_MS", 2000)
        .set("DFS_NODE_DOWN_MS", 4000)
        .set("DFS_REPAIR_DELAY_MS", 500);
    let cluster = Cluster::start(&options)?;
    cluster.dfsctl(["bucket", "create", "disks"])?;
    for n in 0..FILES {
        let source = cluster.scratch().join("source");
        content::write_file(&source, context.seed, &n.to_string(), LENGTH)?;
        cluster.dfsctl([Path::new("put"), &source, Path::new(&address(n))])?;
    }

    let nodes = cluster.names("chunk-server")?;
    cluster.kill_these(&nodes)?;
    for node in &nodes {
        until(&format!("{node} to be called down"), PATIENCE, || {
            let shown = cluster.json(["node", "show", node])?;
            ensure!(shown["state"] == "down", "{shown}");
            Ok(())
        })?;
    }
    let mut disks = Vec::new();
    for node in &nodes {
        disks.push(unmount(&cluster, node)?);
    }
    let starting = cluster.begin_start_all(&nodes)?;
    for node in &nodes {
        until_waiting(&cluster, node)?;
    }
    drop(starting);
    cluster.kill_these(&nodes)?;
    for (mount_point, disk) in &disks {
        mount(mount_point, disk)?;
    }
    cluster.start_all(&nodes).with_context(|| cluster.log_tails(12))?;
    check(&cluster, context.seed).with_context(|| cluster.log_tails(12))?;

    // One disk is lost for good.
    let node = &nodes[content::number(context.seed, "lost", nodes.len() as u64) as usize];
    cluster.kill_and_wait(node)?;
    unmount(&cluster, node)?;
    let starting = cluster.begin_start(node)?;
    until_waiting(&cluster, node)?;
    cluster.dfsctl(["node", "replace", node])?;
    until("all copies again", PATIENCE, || {
        ensure!(cluster.health(node)? == Health::Ready, "{node}: {:?}", cluster.health(node)?);
        let status = cluster.json(["cluster", "status"])?;
        ensure!(status["deficits"] == 0, "{}", status["chunks_by_copies"]);
        // The deficits are written a moment after the new disk took its place.
        let shown = cluster.json(["node", "show", node])?;
        ensure!(shown["chunks"].as_u64() >= Some(FILES) && shown["waits_for"] == "", "{shown}");
        Ok(())
    })
    .with_context(|| cluster.log_tails(12))?;
    drop(starting);
    check(&cluster, context.seed)
}

/// The node runs, says that it serves nothing, and leaves its empty directory as it is.
fn until_waiting(cluster: &Cluster, node: &str) -> Result<()> {
    until(&format!("{node} to wait for its disk"), PATIENCE, || {
        let shown = cluster.json(["node", "show", node])?;
        let why = shown["waits_for"].as_str().unwrap_or_default();
        ensure!(why.contains(&format!("dfsctl node replace {node}")), "{shown}");
        let health = cluster.health(node)?;
        let said = matches!(&health, Health::NotReady(why) if why.contains("the data directory is empty"));
        ensure!(said, "{health:?}");
        Ok(())
    })
    .with_context(|| cluster.log_tails(12))?;
    let identity = cluster.process(node)?.data_dir.join("IDENTITY");
    ensure!(!identity.exists(), "{node} formatted its empty directory");
    Ok(())
}

fn address(n: u64) -> String {
    format!("dfs://disks/{n}")
}

fn check(cluster: &Cluster, seed: u64) -> Result<()> {
    for n in 0..FILES {
        let back = cluster.dfsctl(["cat", &address(n)])?;
        content::check_reader(&back[..], seed, &n.to_string(), LENGTH).with_context(|| address(n))?;
    }
    Ok(())
}
