//! `dfsctl prove` on copies and shards that are good, damaged, absent or out of reach.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::Cluster;
use crate::coded::{self, PATIENCE};
use crate::content;
use crate::disks::{self, DataRecord};
use crate::shapes::Shapes;
use crate::wait::until;

pub const PROVE: Scenario = Scenario {
    name: "prove",
    about: "dfsctl prove passes on good copies and shards, names the node of a damaged or absent one, and does not \
            accuse a node that is down.",
    run: prove,
    ..Scenario::DEFAULT
};

/// Each has two chunks, and one copy or shard of both on every node. With the copies that this is worth.
const FILES: [(&str, u64); 2] = [("dfs://plain/file", 3), ("dfs://coded/file", 2)];

fn prove(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&coded::options(3).metadata(1).set("DFS_STORE", "flat"))?;
    walk(&cluster, context.seed).with_context(|| cluster.log_tails(12))
}

fn walk(cluster: &Cluster, seed: u64) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "plain"])?;
    cluster.dfsctl(["bucket", "create", "coded", "--erasure", "2+1"])?;
    let source = cluster.scratch().join("source").display().to_string();
    let put = |file: &str, length| {
        std::fs::write(&source, content::bytes(seed, file, length))?;
        cluster.dfsctl(["put", &source, file])
    };
    for length in [0, 100] {
        put("dfs://plain/small", length)?;
        let said = String::from_utf8(cluster.dfsctl(["prove", "dfs://plain/small"])?)?;
        ensure!(said.contains("nothing to challenge"), "{said}");
    }
    coded::refused(cluster, &["prove", "dfs://plain/nothing"], "dfsctl ls")?;
    for (file, _) in FILES {
        put(file, (6 << 20) + 12_345)?;
    }
    all_proven(cluster)?;

    cluster.dfsctl(["cluster", "workers", "pause", "scrub"])?;
    caught(cluster, "n2", "wrong", &|record| {
        let within = content::number(seed, "rot", record.header.sealed_length);
        disks::flip(&record.file, record.sealed_offset + within)
    })?;
    caught(cluster, "n3", "absent", &|record| Ok(std::fs::remove_file(&record.file)?))?;

    cluster.kill_and_wait("n1")?;
    ensure!(fails_only(cluster, "n1", "unanswered", 6)?, "a node that is down has passed");
    Ok(())
}

/// Damages all that a node has, and waits for the repair. The cluster's own checks cannot all be paused, and may drop the
/// copies first: then it is done again.
fn caught(
    cluster: &Cluster,
    node: &str,
    outcome: &str,
    damage: &dyn Fn(&DataRecord) -> Result<()>,
) -> Result<()> {
    for _ in 0..3 {
        cluster.dfsctl(["cluster", "workers", "pause", "repair"])?;
        disks::data_records(&cluster.process(node)?.data_dir)?.iter().try_for_each(damage)?;
        let was_named = fails_only(cluster, node, outcome, 7)?;
        cluster.dfsctl(["cluster", "workers", "resume", "repair"])?;
        all_proven(cluster)?;
        if was_named {
            return Ok(());
        }
    }
    bail!("the {outcome} copies of {node} were never named")
}

fn all_proven(cluster: &Cluster) -> Result<()> {
    ensure!(coded::at_rest(cluster)? == 2, "the file is not coded");
    for (file, copies) in FILES {
        until("every copy to be proven", PATIENCE, || {
            let report = cluster.json(["prove", file, "--samples", "64"])?;
            let all = (0..3).all(|node| report["nodes"][node]["proven"] == 2);
            ensure!(all && report["ok"] == true && report["fewest_copies"] == copies, "{report}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Whether both files fail. They may do so only on this node and in this way, and its copies never count as proven.
fn fails_only(cluster: &Cluster, node: &str, outcome: &str, exit: i32) -> Result<bool> {
    let (shapes, mut both) = (Shapes::documented()?, true);
    for (file, copies) in FILES {
        let output = cluster.command(["prove", file, "--samples", "64", "--output", "json"]).output()?;
        let report: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
        shapes.check(shapes.of("prove")?, &report, &[])?;
        ensure!(report["fewest_copies"] == copies - 1, "{report}");
        let failures = report["failures"].as_array().context("failures")?;
        both &= !failures.is_empty();
        for failure in failures {
            let names_node = String::from_utf8_lossy(&output.stderr).contains(node);
            ensure!(output.status.code() == Some(exit) && names_node && report["ok"] == false, "{output:?}");
            ensure!(failure["node"] == node && failure["outcome"] == outcome, "not {outcome}: {report}");
            ensure!(failure["shard"].is_u64() == (file == coded::FILE), "{report}");
        }
    }
    Ok(both)
}
