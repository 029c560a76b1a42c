//! An operator pauses background workers, and resumes them.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::scrape::Scrape;
use crate::wait::{throughout, until};

pub const PAUSED_WORKERS: Scenario = Scenario {
    name: "paused-workers",
    about: "Paused repair makes no copy, also under the next leader, and a paused scrub reads nothing on its node. \
            Both go on when they are resumed.",
    run: paused_workers,
    ..Scenario::DEFAULT
};

const PATIENCE: Duration = Duration::from_secs(40);
/// Dozens of idle intervals of both workers.
const WATCHED: Duration = Duration::from_secs(2);

fn paused_workers(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .set("DFS_BACKGROUND_MS", 50)
        .set("DFS_SCRUB_IDLE_MS", 50)
        .set("DFS_SCRUB_BYTES_PER_SEC", 1 << 30);
    let cluster = Cluster::start(&options)?;
    repair(context, &cluster).and_then(|()| scrub(&cluster)).with_context(|| cluster.log_tails(12))
}

/// Waits until this server, or the leader, lists the worker as paused.
fn until_paused(cluster: &Cluster, server: Option<&str>, name: &str) -> Result<Value> {
    until(&format!("{name} to be paused"), PATIENCE, || {
        let list = cluster.json(["cluster", "workers"])?;
        let mut servers = list["servers"].as_array().context("servers")?.iter();
        let listed = servers.find(|listed| server.is_none_or(|server| listed["server"] == server));
        let workers = listed.and_then(|listed| listed["workers"].as_array()).context("workers")?;
        let paused = workers.iter().find(|worker| worker["name"] == name && worker["state"] == "paused");
        paused.cloned().with_context(|| list.to_string())
    })
}

fn metric(cluster: &Cluster, server: &str, series: &str) -> Result<f64> {
    Scrape::of(cluster, &cluster.process(server)?)?
        .value(series)
        .with_context(|| format!("{server} has no {series}"))
}

fn repair(context: &Context, cluster: &Cluster) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "data", "--copies", "3", "--min-ack", "2"])?;
    cluster.dfsctl(["cluster", "workers", "pause", "repair"])?;
    until_paused(cluster, None, "repair")?;
    cluster.stop_process("n3")?;
    let source = cluster.scratch().join("file");
    content::write_file(&source, context.seed, "file", 200_000)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://data/")])?;
    cluster.start_process("n3")?;

    cluster.stop_process(&cluster.leader()?)?;
    ensure!(until_paused(cluster, None, "repair")?["runs"] == 0, "the next leader ran repair");
    until("the next leader to hear all nodes", PATIENCE, || {
        let status = cluster.json(["cluster", "status"])?;
        let nodes = status["nodes"].as_array().context("nodes")?;
        ensure!(nodes.iter().all(|node| node["is_alive"] == true && node["state"] == "up"), "{status}");
        Ok(())
    })?;
    throughout("a copy is missing", WATCHED, || {
        let status = cluster.json(["cluster", "status"])?;
        ensure!(status["deficits"] == 1, "{status}");
        ensure!(status["paused_workers"] == json!([{"name": "repair", "node_id": null}]), "{status}");
        Ok(())
    })?;
    cluster.dfsctl(["cluster", "workers", "resume", "repair"])?;
    cluster.no_deficits(PATIENCE)
}

fn scrub(cluster: &Cluster) -> Result<()> {
    let read = |node: &str| metric(cluster, node, "fs_scrub_bytes_total");
    let reads_more_than = |node: &str, before: f64| {
        until(&format!("the scrub of {node} to read"), PATIENCE, || {
            ensure!(read(node)? > before, "still {before} bytes");
            Ok(())
        })
    };
    cluster.dfsctl(["cluster", "workers", "pause", "scrub", "--node", "n1"])?;
    until_paused(cluster, Some("n1"), "scrub")?;
    ensure!(metric(cluster, "n1", "fs_worker_paused{node=\"n1\",worker=\"scrub\"}")? == 1.0);
    let (paused, other) = (read("n1")?, read("n2")?);
    throughout("the scrub of n1 reads nothing", WATCHED, || {
        ensure!(read("n1")? == paused, "it has read more than {paused} bytes");
        Ok(())
    })?;
    reads_more_than("n2", other)?;
    cluster.dfsctl(["cluster", "workers", "resume", "scrub", "--node", "n1"])?;
    reads_more_than("n1", paused)
}
