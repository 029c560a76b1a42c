//! `ok-to-stop` said yes by an old count, and beside servers that were in maintenance or whose disks hung.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::coded::{at_rest, node_where, options, put, read_back, refused};
use crate::content;
use crate::faults::images::{Disk, FileSystem, private_mounts};
use crate::wait::until;

const PATIENCE: Duration = Duration::from_secs(45);

pub const OK_TO_STOP: Scenario = Scenario {
    name: "ok-to-stop",
    about: "With more chunks than are counted on the spot, ok-to-stop knows of a wide code, a conversion and a maintenance at once.",
    run: ok_to_stop,
    ..Scenario::DEFAULT
};

pub const MAINTENANCE: Scenario = Scenario {
    name: "maintenance",
    about: "One of three nodes is off for a maintenance. Puts to 2+1 go on, and the check passes until the maintenance ends. \
            While a metadata server is in maintenance, no other may stop.",
    run: maintenance,
    ..Scenario::DEFAULT
};

pub const FROZEN_DISKS: Scenario = Scenario {
    name: "frozen-disks",
    about: "fsfreeze under a chunk server of a quiet cluster, a follower and the leader. Each is a finding, no other may stop, \
            and puts go on.",
    run: frozen_disks,
    ..Scenario::DEFAULT
};

/// Those in one list of a command's result, whatever its exit code.
fn codes(cluster: &Cluster, args: &[&str], list: &str) -> Result<Vec<String>> {
    let output = cluster.command(args).arg("--output=json").output()?;
    let result: Value = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
    let found = result[list].as_array().with_context(|| format!("no {list} in {result}"))?;
    Ok(found.iter().filter_map(|one| one["code"].as_str().map(str::to_owned)).collect())
}

fn must_not_stop(cluster: &Cluster, servers: &str, code: &str) -> Result<()> {
    let found = codes(cluster, &["machine", "ok-to-stop", servers], "problems")?;
    ensure!(
        found.iter().any(|one| one == code),
        "ok-to-stop {servers} objects with {found:?}, and not with {code}"
    );
    Ok(())
}

fn until_may_stop(cluster: &Cluster, servers: &str) -> Result<()> {
    until(&format!("{servers} to be ok to stop"), PATIENCE, || {
        cluster.dfsctl(["machine", "ok-to-stop", servers]).map(drop)
    })
}

fn until_found(cluster: &Cluster, list: &str, code: &str) -> Result<()> {
    until(&format!("{code} among the {list}"), PATIENCE, || {
        let found = codes(cluster, &["cluster", "check"], list)?;
        ensure!(found.iter().any(|one| one == code), "they are {found:?}");
        Ok(())
    })
}

fn ok_to_stop(context: &Context) -> Result<()> {
    // With the default pauses, a minute lies between two counts.
    let cluster = &Cluster::start(&ClusterOptions::default().metadata(1).chunk_servers(6))?;
    let folder = cluster.scratch().join("small");
    std::fs::create_dir(&folder)?;
    for name in (0..1_030).map(|number| number.to_string()) {
        content::write_file(&folder.join(&name), context.seed, &name, 17 << 10)?;
    }
    cluster.dfsctl(["bucket", "create", "wide", "--erasure=2+4"])?;
    until_may_stop(cluster, "n1,n2")?;
    let wide = must_not_stop(cluster, "n1,n2,n3", "stop_blocks_writes");

    cluster.dfsctl(["bucket", "create", "small"])?;
    cluster.dfsctl(["bucket", "create", "coded"])?;
    put(cluster, context.seed)?;
    cluster.dfsctl([Path::new("put"), Path::new("-r"), &folder, Path::new("dfs://small/")])?;
    until_may_stop(cluster, "n1,n2")?;
    cluster.dfsctl(["bucket", "set", "coded", "--erasure=2+1", "--wait"])?;
    let converted = must_not_stop(cluster, "n1,n2", "stop_loses_chunks");

    until_may_stop(cluster, "n1")?;
    cluster.dfsctl(["machine", "maintenance", "n1", "--for=1h"])?;
    let second = must_not_stop(cluster, "n2", "stop_loses_chunks");
    let wrong: Vec<_> =
        [wide, converted, second].into_iter().filter_map(|one| Some(one.err()?.to_string())).collect();
    ensure!(wrong.is_empty(), "{wrong:#?}");
    cluster.dfsctl(["machine", "maintenance", "n2", "--for=1h", "--force"])?;
    until_found(cluster, "warnings", "maintenance_unsafe")?;

    // What it allows works.
    cluster.kill_and_wait("n1")?;
    cluster.dfsctl([Path::new("put"), &cluster.scratch().join("file"), Path::new("dfs://wide/file")])?;
    read_back(cluster, context.seed)
}

fn maintenance(context: &Context) -> Result<()> {
    let options = options(3).metadata(3).set("DFS_NODE_SUSPECT_MS", 3000).set("DFS_NODE_DOWN_MS", 5000);
    let cluster = &Cluster::start(&options)?;
    maintenance_of_a_member(cluster)?;
    cluster.dfsctl(["bucket", "create", "coded", "--erasure=2+1"])?;
    cluster.dfsctl(["bucket", "create", "copies"])?;
    until_may_stop(cluster, "n3")?;
    cluster.dfsctl(["machine", "maintenance", "n3", "--for=1h"])?;
    cluster.kill_and_wait("n3")?;
    node_where(cluster, "n3", |node| node["state"] == "down")?;
    put(cluster, context.seed)?;
    cluster.dfsctl([Path::new("put"), &cluster.scratch().join("file"), Path::new("dfs://copies/file")])?;
    cluster.dfsctl(["cluster", "check"])?;
    cluster.dfsctl(["machine", "maintenance", "n3", "--end"])?;
    ["node_down", "too_few_nodes", "coding_blocked"]
        .iter()
        .try_for_each(|code| until_found(cluster, "problems", code))
}

fn maintenance_of_a_member(cluster: &Cluster) -> Result<()> {
    until_may_stop(cluster, "m1")?;
    cluster.dfsctl(["machine", "maintenance", "m1", "--for=1h"])?;
    must_not_stop(cluster, "m2", "stop_loses_quorum")?;
    cluster.kill_and_wait("m1")?;
    until_found(cluster, "warnings", "member_down")?;
    cluster.dfsctl(["machine", "maintenance", "m1", "--end"])?;
    until_found(cluster, "problems", "member_down")?;
    cluster.start_all(&["m1".to_owned()])?;
    until_may_stop(cluster, "m2")
}

fn frozen_disks(context: &Context) -> Result<()> {
    private_mounts()?;
    let cluster = &Cluster::start(&ClusterOptions::default().chunk_servers(3))?;
    let ids = ["n1", "m1", "m2", "m3"].map(str::to_owned);
    cluster.stop_all(&ids)?;
    let image =
        |id: &String| Disk::under(&cluster.process(id)?.data_dir, &cluster.scratch(), id, FileSystem::Ext4);
    let disks: Vec<Disk> = ids.iter().map(image).collect::<Result<_>>()?;
    cluster.start_all(&ids)?;
    let mut members: Vec<_> = ids.iter().map(String::as_str).zip(&disks).skip(1).collect();
    frozen_node(cluster, &disks[0], context.seed)
        .and_then(|()| frozen_members(cluster, &mut members, context.seed))
        .with_context(|| cluster.log_tails(12))
}

fn frozen_node(cluster: &Cluster, disk: &Disk, seed: u64) -> Result<()> {
    frozen_with_a_note_to_write(cluster, disk)?;
    put(cluster, seed)?;
    until_may_stop(cluster, "n2")?;
    let frozen = disk.freeze()?;
    until_found(cluster, "problems", "node_stalled")?;
    node_where(cluster, "n1", |node| node["health_score"] == 0 && node["degraded"] == true)?;
    must_not_stop(cluster, "n2", "stop_blocks_writes")?;
    until_may_stop(cluster, "n1")?;
    read_back(cluster, seed)?;
    put(cluster, seed ^ 1)?;
    drop(frozen);
    at_rest(cluster)?;
    until_may_stop(cluster, "n2")
}

/// With the first bucket, a node notes the founding of its cluster. Its heartbeats waited for that write, so it was called down.
fn frozen_with_a_note_to_write(cluster: &Cluster, disk: &Disk) -> Result<()> {
    let frozen = disk.freeze()?;
    cluster.dfsctl(["bucket", "create", "coded"])?;
    until_found(cluster, "problems", "node_stalled")?;
    // The next leader wants a registration.
    let leader = [cluster.leader()?];
    cluster.stop_all(&leader)?;
    cluster.start_all(&leader)?;
    until_found(cluster, "problems", "node_stalled")?;
    drop(frozen);
    let note = cluster.process("n1")?.data_dir.join("FOUNDING");
    until("the founding to be noted", PATIENCE, || Ok(std::fs::metadata(&note).map(drop)?))?;
    until_may_stop(cluster, "n2")
}

fn frozen_members(cluster: &Cluster, members: &mut [(&str, &Disk)], seed: u64) -> Result<()> {
    for (round, freezes_leader) in [(2, false), (3, true)] {
        let leader = cluster.leader()?;
        members.sort_by_key(|(id, _)| (*id == leader) != freezes_leader);
        let ((hung, disk), (healthy, _)) = (members[0], members[1]);
        let frozen = disk.freeze()?;
        until_found(cluster, "problems", "member_stalled")
            .with_context(|| format!("{hung} hangs, and {leader} led"))?;
        must_not_stop(cluster, healthy, "stop_loses_quorum")?;
        refused(cluster, &["cluster", "members", "remove", healthy], "disk writes hang on")?;
        until_may_stop(cluster, hung)?;
        put(cluster, seed ^ round)?;
        read_back(cluster, seed ^ round)?;
        drop(frozen);
        until_may_stop(cluster, healthy)?;
    }
    Ok(())
}
