//! The margin that the cluster reports is the one that its disks have: absent shards and rotten copies do not count, and
//! neither stops repair or puts.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use dfs_types::ChunkId;

use super::{Context, Scenario};
use crate::cluster::Cluster;
use crate::coded::{self, PATIENCE, node_where};
use crate::scenario::Tier;
use crate::wait::until;
use crate::{content, disks};

pub const ABSENT_SHARDS: Scenario = Scenario {
    name: "absent-shards",
    about: "One of three nodes goes back to a disk without its shards. The status says that no node may fail, also under the \
            next leader. The shards are rebuilt without an operator, and the file survives another node.",
    run: absent_shards,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ADMITTED_ROT: Scenario = Scenario {
    name: "admitted-rot",
    about: "Two of three nodes have several rotten copies, and admit it when they are challenged. The copies are repaired, \
            no node is distrusted, and puts go on.",
    run: admitted_rot,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ROTTEN_MARGIN: Scenario = Scenario {
    name: "rotten-margin",
    about: "Two of the three copies of each chunk are rotten, and the bucket is lowered to one copy. The good one stays.",
    run: rotten_margin,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const FILES: usize = 9;
const LENGTH: u64 = 17_000;
const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn absent_shards(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&coded::options(3).metadata(1))?;
    let (data, snapshot) = (cluster.process("n1")?.data_dir, cluster.scratch().join("snapshot"));
    cluster.stop_process("n1")?;
    disks::copy_tree(&data, &snapshot)?;
    cluster.start_process("n1")?;
    until("the bucket", PATIENCE, || cluster.dfsctl(["bucket", "create", "coded", "--erasure", "2+1"]))?;
    coded::put(&cluster, context.seed)?;
    ensure!(coded::at_rest(&cluster)? == 3, "the file is not coded");

    cluster.dfsctl(["cluster", "workers", "pause", "repair"])?;
    cluster.stop_process("n1")?;
    std::fs::remove_dir_all(&data)?;
    disks::copy_tree(&snapshot, &data)?;
    cluster.start_process("n1")?;
    let may_fail =
        || cluster.json(["cluster", "status"]).map(|status| status["fault_tolerance"]["nodes"].clone());
    for leader in ["first", "next"] {
        let node = node_where(&cluster, "n1", |node| node["absence_held"] == true)?;
        ensure!(node["chunks"] == 3, "the {leader} leader has struck shards off: {node}");
        ensure!(may_fail()? == 0, "the {leader} leader counts absent shards");
        cluster.kill_and_wait("m1")?;
        cluster.start_process("m1")?;
    }
    until("repair to resume", PATIENCE, || cluster.dfsctl(["cluster", "workers", "resume", "repair"]))?;
    coded::at_rest(&cluster)?;
    ensure!(may_fail()? == 1, "the margin is not back");
    cluster.kill_and_wait("n2")?;
    coded::read_back(&cluster, context.seed)
}

fn admitted_rot(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&coded::options(3).metadata(1).set("DFS_CHALLENGE_INTERVAL_MS", 0))?;
    let chunks = put_files(&cluster, context.seed)?;
    cluster.stop_process("m1")?;
    for (node, rotten) in NODES[..2].iter().zip(chunks.chunks(3)) {
        rotten.iter().try_for_each(|chunk| rot(&cluster, node, *chunk))?;
    }
    cluster.start_with(&["m1".to_owned()], &[("DFS_CHALLENGE_INTERVAL_MS".to_owned(), "1000".to_owned())])?;
    for name in NODES {
        let node =
            node_where(&cluster, name, |node| !node["last_proof"].is_null() || node["distrusted"] == true)?;
        ensure!(node["distrusted"] == false, "{name} is distrusted for faults that it admits");
    }
    until("three good copies of each chunk", PATIENCE, || {
        chunks.iter().try_for_each(|chunk| {
            ensure!(disks::good_copies(&cluster, *chunk)? == 3, "{chunk} is not repaired");
            Ok(())
        })
    })?;
    cluster.dfsctl(["bucket", "create", "coded"])?;
    coded::put(&cluster, context.seed)
}

fn rotten_margin(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&coded::options(3).metadata(1).set("DFS_CHALLENGE_INTERVAL_MS", 0))?;
    for (chunk, good) in put_files(&cluster, context.seed)?.into_iter().zip(NODES.iter().cycle()) {
        NODES.iter().filter(|node| *node != good).try_for_each(|node| rot(&cluster, node, chunk))?;
    }
    cluster.dfsctl(["bucket", "set", "plain", "--copies", "1", "--wait"])?;
    until("one copy of each chunk to be listed", PATIENCE, || {
        let listed = NODES
            .iter()
            .map(|name| cluster.json(["node", "show", name])?["chunks"].as_u64().context("chunks"));
        let listed = listed.sum::<Result<u64>>()?;
        ensure!(listed <= FILES as u64, "{listed} are listed");
        Ok(())
    })?;
    coded::at_rest(&cluster)?;
    for label in (0..FILES).map(|n| n.to_string()) {
        let back = cluster.dfsctl(["cat", &format!("dfs://plain/{label}")])?;
        content::check_reader(&back[..], context.seed, &label, LENGTH)?;
    }
    Ok(())
}

/// Files of one chunk each, with three copies. Returns the chunks.
fn put_files(cluster: &Cluster, seed: u64) -> Result<Vec<ChunkId>> {
    cluster.dfsctl(["bucket", "create", "plain"])?;
    for label in (0..FILES).map(|n| n.to_string()) {
        let source = cluster.scratch().join(&label);
        content::write_file(&source, seed, &label, LENGTH)?;
        cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://plain/")])?;
    }
    coded::at_rest(cluster)?;
    Ok(disks::three_copies(cluster)?.keys().map(|key| key.chunk).collect())
}

/// Flips a bit while the node runs, so that no scrub at its start finds it.
fn rot(cluster: &Cluster, node: &str, chunk: ChunkId) -> Result<()> {
    let records = disks::data_records(&cluster.process(node)?.data_dir)?;
    let record =
        records.iter().find(|record| record.header.chunk == chunk).context("the node lacks the chunk")?;
    disks::flip(&record.file, record.sealed_offset)
}
