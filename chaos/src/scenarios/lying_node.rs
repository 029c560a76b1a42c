//! The leader's challenges against a node that has lost copies and denies it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use metadata_core::query;
use serde_json::Value;

use super::{Context, Scenario, amount};
use crate::cluster::Cluster;
use crate::coded::{self, PATIENCE, node_where};
use crate::content;
use crate::liar::LyingNode;
use crate::scenario::Tier;
use crate::scrape::Scrape;
use crate::stopped_state::open_state;

pub const LYING_NODE: Scenario = Scenario {
    name: "lying-node",
    about: "A node loses 5 % of its replicas and shards, and vouches for them in probes and inventories. Its first round of \
            challenges catches it. The loss stays listed for the operator, also under the next leader, and is repaired on other nodes.",
    run: lying_node,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const LENGTH: u64 = 17_000;

fn lying_node(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&coded::options(4).metadata(1).set("DFS_REPAIR_DELAY_MS", 600_000))?;
    let liar = LyingNode::start(&cluster, "n1")?;
    let (lost, listed) = store(&cluster, context.seed)?;
    let count = lost.len();
    liar.lose(lost);

    let caught = next_leader(&cluster)?;
    ensure!(caught["last_proof"].is_null(), "it has passed a round: {caught}");
    ensure!(
        caught["absent_chunks"] == count && caught["chunks"] == listed,
        "{count} of {listed} are lost: {caught}"
    );
    cluster.kill_and_wait("m1")?;
    ensure!(next_leader(&cluster)?["chunks"] == listed, "copies were struck off without the operator");
    let metrics = Scrape::of(&cluster, &cluster.process("m1")?)?;
    ensure!(metrics.value("fs_node_distrusted{node=\"n1\"}") == Some(1.0), "the alert's gauge is not set");
    println!("{}", String::from_utf8(cluster.dfsctl(["node", "ls"])?)?);
    coded::refused(&cluster, &["node", "trust", "n1"], "dfsctl node confirm-loss n1")?;

    cluster.dfsctl(["node", "confirm-loss", "n1"])?;
    node_where(&cluster, "n1", |node| node["chunks"] == listed - count && !node["last_proof"].is_null())?;
    cluster.no_deficits(PATIENCE)?;
    node_where(&cluster, "n1", |node| node["chunks"] == listed - count && node["distrusted"] == true)?;
    for honest in ["n2", "n3", "n4"] {
        node_where(&cluster, honest, |node| node["distrusted"] == false && !node["last_proof"].is_null())?;
    }
    ensure!(cluster.json(["node", "trust", "n1"])?["distrusted"] == false, "the mark stays");
    // The stripes need their rebuilt shards now.
    cluster.kill_and_wait("n2")?;
    coded::read_back(&cluster, context.seed)?;
    println!("{count} of {listed} copies were lost, found in one round, and repaired");
    Ok(())
}

/// Puts replicated files and a coded one, and stops the metadata server. Returns a twentieth of what n1 has, with all its
/// shards, and how much it has.
fn store(cluster: &Cluster, seed: u64) -> Result<(BTreeSet<dfs_types::ChunkId>, usize)> {
    let process = cluster.process("n1")?;
    node_where(cluster, "n1", |node| {
        node["address"] != process.addresses["api"] && node["free"].as_u64() > Some(0)
    })?;
    cluster.dfsctl(["bucket", "create", "coded", "--erasure", "2+1"])?;
    coded::put(cluster, seed)?;
    coded::at_rest(cluster)?;
    cluster.dfsctl(["bucket", "create", "plain"])?;
    let folder = cluster.scratch().join("files");
    std::fs::create_dir(&folder)?;
    for label in (0..amount("CHAOS_LIAR_FILES", 160, 3_000)).map(|n| n.to_string()) {
        content::write_file(&folder.join(&label), seed, &label, LENGTH)?;
    }
    cluster.dfsctl([Path::new("put"), Path::new("-r"), &folder, Path::new("dfs://plain/")])?;
    coded::at_rest(cluster)?;
    cluster.dfsctl(["cluster", "workers", "pause", "trim"])?;
    cluster.dfsctl(["cluster", "workers", "pause", "domain-balance"])?;
    cluster.stop_process("m1")?;
    let state = open_state(&cluster.process("m1")?.data_dir)?;
    let number = query::node(&state, "n1")?.context("no node n1")?.row.incarnation_number;
    let mut listed = query::chunks_of_node(&state, number, None, 1 << 20)?;
    listed.sort_by_key(|chunk| chunk.parent_stripe().is_none());
    Ok((listed.iter().take(listed.len() / 20).map(|chunk| chunk.key.chunk).collect(), listed.len()))
}

/// Starts the metadata server again, with a round due at once, and waits until it holds the loss.
fn next_leader(cluster: &Cluster) -> Result<Value> {
    cluster.start_with(&["m1".to_owned()], &[("DFS_CHALLENGE_INTERVAL_MS".to_owned(), "2000".to_owned())])?;
    node_where(cluster, "n1", |node| node["distrusted"] == true && node["absence_held"] == true)
}
