//! Processes killed with SIGKILL while a file goes in.

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::disks;
use crate::scenario::{Tier, Weight};
use crate::wait::until;

const MIB: u64 = 1 << 20;
/// What any single operation of a put may take while a process is dead.
const LONGEST_CALL_MS: u64 = 10_000;
/// What a dead process may add to the time that an operation takes without one, which is long where the disk is busy.
const LONGEST_WAIT_MS: u64 = 6_000;

pub const CHUNK_SERVER_MID_PUT: Scenario = Scenario {
    name: "kill-chunk-server-mid-put",
    about: "A chunk server is killed during a large put. The put succeeds, and the file is identical.",
    run: chunk_server_mid_put,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const LEADER_MID_PUT: Scenario = Scenario {
    name: "kill-leader-mid-put",
    about: "The Raft leader is killed during a large put. The put succeeds, and the file is identical.",
    run: leader_mid_put,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const EVERYTHING_MID_PUT: Scenario = Scenario {
    name: "kill-everything-mid-put",
    about: "All servers are killed during an upload and started again. Nothing acknowledged is lost, no \
            half file is there, and the upload goes on.",
    run: everything_mid_put,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    time_limit: Scenario::LONG_TIME_LIMIT,
    ..Scenario::DEFAULT
};

pub const READS_WITH_ONE_DEAD: Scenario = Scenario {
    name: "reads-with-one-dead",
    about: "Every file can be read while any one chunk server is dead.",
    run: reads_with_one_dead,
    ..Scenario::DEFAULT
};

/// Bytes of a file whose put takes some seconds, so that something can happen meanwhile.
fn large() -> u64 {
    amount("CHAOS_PUT_MIB", 512, 1024) * MIB
}

/// Starts a put.
fn begin_put(cluster: &Cluster, seed: u64, label: &str, length: u64) -> Result<(PathBuf, Child)> {
    let source = cluster.scratch().join(label);
    content::write_file(&source, seed, label, length)?;
    let target = format!("dfs://kills/{label}");
    let words = [Path::new("put"), Path::new("--output"), Path::new("json"), &source, Path::new(&target)];
    let child = cluster.spawn(words)?;
    Ok((source, child))
}

/// Waits for the end of a put. Returns how many milliseconds its longest operation took.
fn longest_call(put: Child) -> Result<u64> {
    let printed: serde_json::Value = serde_json::from_slice(&checked("put", put.wait_with_output()?)?)?;
    printed["longest_call_ms"].as_u64().context("put does not say longest_call_ms")
}

/// Starts a put and waits until `bytes` bytes of it are on the disks.
fn put_under_way(
    cluster: &Cluster,
    seed: u64,
    label: &str,
    length: u64,
    bytes: u64,
) -> Result<(PathBuf, Child)> {
    let before = disks::chunk_bytes(cluster)?;
    let (source, mut child) = begin_put(cluster, seed, label, length)?;
    until("the put to be under way", Duration::from_secs(60), || {
        if let Some(status) = child.try_wait()? {
            bail!("the put ended before anything was killed: {status}");
        }
        let written = disks::chunk_bytes(cluster)?.saturating_sub(before);
        ensure!(written >= bytes, "{written} bytes written");
        Ok(())
    })?;
    Ok((source, child))
}

fn check_back(cluster: &Cluster, seed: u64, label: &str, length: u64) -> Result<()> {
    let back = cluster.scratch().join(format!("{label}.back"));
    cluster.dfsctl([Path::new("get"), Path::new(&format!("dfs://kills/{label}")), &back])?;
    content::check_file(&back, seed, label, length)?;
    Ok(std::fs::remove_file(back)?)
}

fn kill_during_put(context: &Context, victim: impl Fn(&Cluster) -> Result<String>) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    cluster.dfsctl(["bucket", "create", "kills"])?;
    let victim = victim(&cluster)?;
    // When one to six of the twelve quarters that go to three disks are there.
    let (length, quarters) = (large(), 1 + content::number(context.seed, "when", 6));
    let usual = longest_call(begin_put(&cluster, context.seed, "calm", length / 4)?.1)?;
    let (_, put) = put_under_way(&cluster, context.seed, "file", length, quarters * length / 4)?;
    cluster.kill(&victim)?;
    let told = || format!("{victim} was killed\n{}", cluster.log_tails(12));
    let longest = longest_call(put).with_context(told)?;
    if longest > LONGEST_CALL_MS.max(usual + LONGEST_WAIT_MS) {
        // The disk is slower when much was written. A put of the same length without a fault shows that.
        cluster.start_process(&victim)?;
        let usual = longest_call(begin_put(&cluster, context.seed, "long", length)?.1)?;
        let limit = usual + LONGEST_WAIT_MS;
        ensure!(longest <= limit, "one operation took {longest} ms, and {usual} without a fault; {}", told());
    }
    check_back(&cluster, context.seed, "file", length)
}

fn chunk_server_mid_put(context: &Context) -> Result<()> {
    kill_during_put(context, |_| Ok(format!("n{}", 1 + content::number(context.seed, "victim", 3))))
}

fn leader_mid_put(context: &Context) -> Result<()> {
    kill_during_put(context, Cluster::leader)
}

fn everything_mid_put(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    cluster.dfsctl(["bucket", "create", "kills"])?;
    let scratch = cluster.scratch();
    for (label, length) in [("small", 1000), ("medium", 100_000), ("large", 50 << 20)] {
        let source = scratch.join(label);
        content::write_file(&source, context.seed, label, length)?;
        cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://kills/{label}"))])?;
    }
    let length = large();
    let (source, put) = put_under_way(&cluster, context.seed, "half", length, 600 * MIB)?;
    cluster.kill_all()?;
    let output = put.wait_with_output()?;
    ensure!(!output.status.success(), "a put succeeded on a cluster that was killed under it");
    let first = cluster.first_port()?;
    ensure!(
        (first - 1..=first).any(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err()),
        "nothing listens near port {first}, so the cluster of another scenario may take it"
    );
    cluster.up_again()?;
    for (label, length) in [("small", 1000), ("medium", 100_000), ("large", 50 << 20)] {
        check_back(&cluster, context.seed, label, length)?;
    }
    let missing = cluster.command(["stat", "dfs://kills/half"]).output()?;
    ensure!(missing.status.code() == Some(3), "the half file is visible: {missing:?}");

    let before = disks::chunk_bytes(&cluster)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://kills/half")])?;
    let sent = disks::chunk_bytes(&cluster)?.saturating_sub(before);
    ensure!(
        sent < 3 * length - 300 * MIB,
        "the resumed put sent {sent} bytes to the disks: nothing was reused"
    );
    check_back(&cluster, context.seed, "half", length)
}

fn reads_with_one_dead(context: &Context) -> Result<()> {
    const LENGTH: u64 = 70 << 20;
    let cluster = Cluster::start(&ClusterOptions::default())?;
    cluster.dfsctl(["bucket", "create", "kills"])?;
    let source = cluster.scratch().join("file");
    content::write_file(&source, context.seed, "file", LENGTH)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://kills/file")])?;
    for node in ["n1", "n2", "n3"] {
        cluster.kill(node)?;
        check_back(&cluster, context.seed, "file", LENGTH).with_context(|| format!("{node} is dead"))?;
        cluster.start_process(node)?;
    }
    Ok(())
}
