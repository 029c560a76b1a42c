//! Nodes that the cluster has written off: drained ones that hold everything after a restore, and a third that stays down.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use dfs_types::Position;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::coded::PATIENCE;
use crate::disks::{mount, unmount};
use crate::kept_files::{FILES, check_files, on_disks, put, settled};
use crate::membership::replace_all_members;
use crate::wait::until;

pub const RESTORE_AFTER_DRAINS: Scenario = Scenario {
    name: "restore-after-drains",
    about: "A backup knows two nodes as drained, which have had the only copies since. After its restore they are listed. While \
            those nodes are stopped, `end-recovery` fails, and nothing advises or allows their removal, and an empty disk \
            does not take their place.",
    run: restore_after_drains,
    ..Scenario::DEFAULT
};

pub const REMOVAL_AFTER_RESTORE: Scenario = Scenario {
    name: "removal-after-restore",
    about: "A drained node has copies that a restored state does not list. It was down during the recovery, and is removed \
            once the operator has been told what it keeps.",
    run: |context| {
        let cluster = Cluster::start(&options().chunk_servers(3))?;
        removal_after_restore(&cluster, context.seed).with_context(|| cluster.log_tails(12))
    },
    ..Scenario::DEFAULT
};

pub const A_THIRD_STAYS_DOWN: Scenario = Scenario {
    name: "a-third-stays-down",
    about: "Two of six nodes die under 2+2. The check says that shards wait, and then all are rebuilt.",
    run: a_third_stays_down,
    ..Scenario::DEFAULT
};

const FIRST: [&str; 2] = ["n1", "n2"];
const SECOND: [&str; 2] = ["n3", "n4"];

fn options() -> ClusterOptions {
    ClusterOptions::default()
        .metadata(1)
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_NODE_SUSPECT_MS", 3000)
        .set("DFS_NODE_DOWN_MS", 6000)
        .set("DFS_REPAIR_DELAY_MS", 1000)
}

fn restore_after_drains(context: &Context) -> Result<()> {
    for are_stopped in [false, true] {
        let cluster = Cluster::start(&options().chunk_servers(4))?;
        restore(&cluster, context.seed, are_stopped).with_context(|| cluster.log_tails(12))?;
    }
    Ok(())
}

fn restore(cluster: &Cluster, seed: u64, are_stopped: bool) -> Result<()> {
    let drain = |nodes: [&str; 2], others: [&str; 2]| {
        nodes.iter().try_for_each(|node| cluster.dfsctl(["node", "drain", node, "--wait"]).map(drop))?;
        settled(cluster, (0, 0), &others)
    };
    cluster.dfsctl(["bucket", "create", "kept", "--copies=2"])?;
    put(cluster, seed, "kept", FILES)?;
    drain(FIRST, SECOND)?;
    let saved = cluster.scratch().join("saved");
    cluster.dfsctl([Path::new("cluster"), Path::new("backup"), &saved])?;
    FIRST.iter().try_for_each(|node| cluster.dfsctl(["node", "resume", node]).map(drop))?;
    drain(SECOND, FIRST)?;
    let stopped = FIRST.map(String::from);
    if are_stopped {
        cluster.kill_these(&stopped)?;
    }
    replace_all_members(cluster)?;
    cluster.dfsctl([Path::new("cluster"), Path::new("restore"), &saved])?;

    let ended = cluster.command(["cluster", "end-recovery"]).output()?;
    ensure!(ended.status.code() == Some(i32::from(are_stopped)), "{ended:?}");
    if are_stopped {
        let found = check(cluster)?;
        ensure!(found.contains("node_still_needed") && !found.contains("remove n1"), "{found}");
        for noun in ["node", "machine"] {
            let refused = cluster.command([noun, "remove", "n1"]).output()?;
            ensure!(refused.status.code() == Some(4), "{refused:?}");
        }
        let (mount_point, disk) = unmount(cluster, "n1")?;
        let starting = cluster.begin_start("n1")?;
        until("n1 to wait for its disk", PATIENCE, || {
            let shown = cluster.json(["node", "show", "n1"])?;
            ensure!(
                shown["waits_for"].as_str().is_some_and(|why| why.contains("chunks cannot be read")),
                "{shown}"
            );
            Ok(())
        })?;
        drop(starting);
        cluster.kill_and_wait("n1")?;
        mount(&mount_point, &disk)?;
        cluster.start_all(&stopped)?;
        until("the files to come back", PATIENCE, || check_files(cluster, seed, &["--timeout=5"]))?;
        // These two have missed the end.
        cluster.command(["cluster", "end-recovery"]).output()?;
    }
    check_files(cluster, seed, &["--timeout=10"])?;
    for node in FIRST {
        cluster.dfsctl(["node", "drain", node, "--wait"])?;
        cluster.dfsctl(["node", "remove", node])?;
    }
    check_files(cluster, seed, &[])
}

fn removal_after_restore(cluster: &Cluster, seed: u64) -> Result<()> {
    let (saved, n1) = (cluster.scratch().join("saved"), ["n1".to_owned()]);
    cluster.dfsctl(["bucket", "create", "kept", "--copies=2"])?;
    cluster.dfsctl(["node", "drain", "n1", "--wait"])?;
    put(cluster, seed, "kept", FILES)?;
    cluster.dfsctl([Path::new("cluster"), Path::new("backup"), &saved])?;
    cluster.dfsctl(["node", "resume", "n1"])?;
    cluster.dfsctl(["bucket", "create", "later", "--copies=3"])?;
    let later = cluster.json(["cluster", "status"])?["position"].as_u64().context("a position")?;
    put(cluster, seed, "later", 2)?;
    // It learns of entries from heartbeats, and release programs can get here between two of them.
    let history = cluster.process("n1")?.data_dir.join("HISTORY");
    until("n1 to note an entry that the backup lacks", PATIENCE, || {
        let text = std::fs::read_to_string(&history)?;
        let noted: u64 = text.split(' ').next().unwrap_or_default().parse()?;
        ensure!(noted >= Position(later).log_index(), "it has noted {noted}");
        Ok(())
    })?;
    cluster.kill_these(&n1)?;
    replace_all_members(cluster)?;
    cluster.dfsctl([Path::new("cluster"), Path::new("restore"), &saved])?;
    cluster.dfsctl(["cluster", "end-recovery"])?;
    cluster.start_all(&n1)?;
    let refused = cluster.command(["machine", "remove", "n1"]).output()?;
    ensure!(String::from_utf8_lossy(&refused.stderr).contains("end-recovery"), "{refused:?}");
    let ended = cluster.json(["cluster", "end-recovery"])?;
    ensure!(ended["kept_copies"] == 2, "{ended}");
    cluster.dfsctl(["machine", "remove", "n1"])?;
    check_files(cluster, seed, &[])
}

fn a_third_stays_down(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&options().chunk_servers(6))?;
    cluster.dfsctl(["bucket", "create", "kept", "--erasure=2+2"])?;
    put(&cluster, context.seed, "kept", FILES)?;
    settled(&cluster, (4 * FILES, 1), &[])?;
    cluster.kill_these(&FIRST.map(String::from))?;
    let mut was_said = false;
    until("all shards to be rebuilt", PATIENCE, || {
        was_said = was_said || check(&cluster)?.contains("repair_waits");
        on_disks(&cluster, (4 * FILES, 1), &FIRST)
    })?;
    ensure!(was_said, "the check did not say that repair waits");
    check_files(&cluster, context.seed, &[])
}

fn check(cluster: &Cluster) -> Result<String> {
    Ok(String::from_utf8(cluster.command(["cluster", "check", "--output=json"]).output()?.stdout)?)
}
