//! A conversion that cannot go on: the commands say why, and other buckets do not wait for it.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::Cluster;
use crate::coded::{PATIENCE, at_rest, options, put, read_back};
use crate::content;
use crate::scenario::Tier;
use crate::wait::until;

pub const ERASURE_STALLS: Scenario = Scenario {
    name: "erasure-stalls",
    about: "A code needs a node that is down. Status, check, bucket show and --wait name the node, the wait for another \
            bucket ends, and the conversion goes on when the node is back.",
    run: stalls,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

fn stalls(context: &Context) -> Result<()> {
    let options = options(4).metadata(1).set("DFS_NODE_SUSPECT_MS", 3000).set("DFS_NODE_DOWN_MS", 5000);
    let cluster = Cluster::start(&options)?;
    story(&cluster, context.seed).with_context(|| cluster.log_tails(12))
}

fn story(cluster: &Cluster, seed: u64) -> Result<()> {
    cluster.kill_and_wait("n4")?;
    until("n4 to be down", PATIENCE, || {
        ensure!(cluster.json(["node", "show", "n4"])?["state"] == "down", "it is not");
        Ok(())
    })?;
    for name in ["coded", "other"] {
        cluster.dfsctl(["bucket", "create", name])?;
    }
    put(cluster, seed)?;
    let other = cluster.scratch().join("other");
    content::write_file(&other, seed, "other", 2 << 20)?;
    cluster.dfsctl([Path::new("put"), &other, Path::new("dfs://other/file")])?;

    cluster.dfsctl(["bucket", "set", "coded", "--erasure=2+2"])?;
    // A node that is silent for a moment is an obstacle too, so each text is awaited.
    for command in [&["cluster", "status"][..], &["cluster", "check"], &["bucket", "show", "coded"]] {
        until("n4 to be the only obstacle", PATIENCE, || {
            let said = String::from_utf8(cluster.command(command).output()?.stdout)?;
            ensure!(said.contains("shards of 2+2 (n4 is down)"), "{command:?}: {said}");
            Ok(())
        })?;
    }
    let mut waiting = cluster.command(["bucket", "set", "coded", "--erasure=2+2", "--wait"]);
    let mut waiting = waiting.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(waiting.stderr.take().context("stderr")?).lines();
    let first = lines.next().context("--wait said nothing")??;
    ensure!(first.contains("n4 is down"), "--wait said {first}");

    let done = cluster.json(["bucket", "set", "other", "--erasure=2+1", "--wait"])?;
    ensure!(done["chunks_to_recode"] == 3, "only the chunks of the first bucket should wait: {done}");
    until("the other bucket to wait for nothing", PATIENCE, || {
        let shown = String::from_utf8(cluster.dfsctl(["bucket", "show", "other"])?)?;
        ensure!(!shown.contains("wait"), "{shown}");
        Ok(())
    })?;

    cluster.start_process("n4")?;
    let said: Vec<_> = lines.collect();
    ensure!(waiting.wait()?.success(), "{said:?}");
    ensure!(at_rest(cluster)? == 4, "not every chunk is coded");
    until("no obstacle to be left", PATIENCE, || {
        let status = cluster.json(["cluster", "status"])?;
        ensure!(status["coding_obstacles"] == serde_json::json!([]), "{}", status["coding_obstacles"]);
        Ok(())
    })?;
    ensure!(cluster.json(["node", "show", "n4"])?["chunks_only_here"] == 0);
    read_back(cluster, seed)
}
