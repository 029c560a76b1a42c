//! Chunks move after the metadata was saved, and then the cluster goes on from the saved state. It lists the chunks where they
//! are not, and their only copies look like orphans.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked, timed};
use crate::coded::{PATIENCE, at_rest};
use crate::kept_files::{FILES, MIB, check_files, on_disks, put, settled};
use crate::membership::{
    answering_members, lose_others, put_disks_back, replace_all_members, snapshot_disks,
};
use crate::scenario::Tier;
use crate::wait::until;
use crate::{census, disks, is_full_size};

pub const STATE_GOES_BACK: Scenario = Scenario {
    name: "state-goes-back",
    about: "Rebalancing, a drain, repair or a conversion moves chunks. Then a restore, `recover --lost` or a snapshot of \
            the metadata disk undoes that in the state, and the recovery is ended at once. No file is lost.",
    run: state_goes_back,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ROLLED_BACK_CLUSTER: Scenario = Scenario {
    name: "rolled-back-cluster",
    about: "One chunk server that claims a later state is only a finding. Then the disks of all three members go back to a \
            snapshot: a recovery opens, all members come back, and repair works.",
    run: rolled_back_cluster,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const FIRST_NODES: [&str; 3] = ["n1", "n2", "n3"];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Mover {
    Rebalancing,
    Drain,
    Repair,
    Encoding,
    Decoding,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum WayBack {
    Restore,
    LostMajority,
    Snapshot,
}

/// What the chunk servers do while the state goes back.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Nodes {
    Running,
    /// If an operator opens the recovery, they start only after its end.
    Stopped,
}

type Case = (Mover, WayBack, Nodes);

/// `CHAOS_CASE=Drain,Restore` takes those of all cases whose names have these words.
fn cases() -> Vec<Case> {
    use {Mover::*, Nodes::*, WayBack::*};
    let words = std::env::var("CHAOS_CASE").unwrap_or_default();
    if words.is_empty() && !is_full_size() {
        return vec![
            (Rebalancing, Restore, Stopped),
            (Decoding, LostMajority, Running),
            (Drain, Snapshot, Stopped),
        ];
    }
    let mut all = Vec::new();
    for mover in [Rebalancing, Drain, Repair, Encoding, Decoding] {
        for way in [Restore, LostMajority, Snapshot] {
            all.extend([(mover, way, Running), (mover, way, Stopped)]);
        }
    }
    all.retain(|case| words.split(',').all(|word| format!("{case:?}").contains(word)));
    all
}

fn state_goes_back(context: &Context) -> Result<()> {
    let cases = cases();
    ensure!(!cases.is_empty(), "CHAOS_CASE names no case");
    for case in cases {
        println!("  {case:?}");
        // Where no node stays away, a busy one must not count as down, or the recovery ends without it.
        let has_absent_nodes =
            case.0 == Mover::Repair || (case.2 == Nodes::Stopped && case.1 != WayBack::Snapshot);
        let options = ClusterOptions::default()
            .metadata(if case.1 == WayBack::LostMajority { 3 } else { 1 })
            .set("DFS_CAPACITY", 64 * MIB)
            .set("DFS_SEGMENT_BYTES", 4 * MIB)
            .set("DFS_BACKGROUND_MS", 100)
            .set("DFS_NODE_SUSPECT_MS", 3000)
            .set("DFS_NODE_DOWN_MS", if has_absent_nodes { 5000 } else { 15_000 })
            .set("DFS_REPAIR_DELAY_MS", 500)
            .set("DFS_INVENTORY_INTERVAL_MS", 500);
        let cluster = Cluster::start(&options)?;
        run(&cluster, context.seed, case).with_context(|| format!("{case:?}\n{}", cluster.log_tails(12)))?;
    }
    Ok(())
}

fn run(cluster: &Cluster, seed: u64, (mover, way, nodes): Case) -> Result<()> {
    let policy = if mover == Mover::Decoding { "--erasure=2+1" } else { "--copies=2" };
    cluster.dfsctl(["bucket", "create", "kept", policy])?;
    put(cluster, seed, "kept", FILES)?;
    settled(cluster, if mover == Mover::Decoding { (3 * FILES, 1) } else { (FILES, 2) }, &[])?;
    save(cluster, way)?;

    let dead = move_chunks(cluster, mover)?;
    // Compaction may remove a segment that is about to be read.
    let copies = || until("the disks to be read", PATIENCE, || disks::copies(cluster, &[]));
    let known = copies()?;
    cluster.dfsctl(["bucket", "create", "later"])?;
    put(cluster, seed, "later", 2)?;
    let mut later = copies()?;
    later.retain(|chunk, _| !known.contains_key(chunk));
    ensure!(later.len() == 2, "{later:?}");
    let cursor = cluster.json(["watch", "dfs://kept/", "--once"])?["cursor"].clone();

    let mut running = cluster.names("chunk-server")?;
    running.retain(|node| !dead.contains(&node.as_str()));
    if nodes == Nodes::Stopped {
        cluster.kill_these(&running)?;
    }
    go_back(cluster, way)?;
    let stay_away = nodes == Nodes::Stopped && way != WayBack::Snapshot;
    if nodes == Nodes::Stopped && !stay_away {
        cluster.start_all(&running)?;
    }
    until_recovery_opens(cluster)?;
    let removal = cluster.command(["node", "remove", FIRST_NODES[0]]).output()?;
    ensure!(String::from_utf8_lossy(&removal.stderr).contains("a recovery is open"), "{removal:?}");
    let ended = cluster.command(["cluster", "end-recovery", "--output=json"]).output()?;
    ensure!(ended.status.code() == Some(i32::from(stay_away)), "it fails if files cannot be read: {ended:?}");
    let ended: serde_json::Value = serde_json::from_slice(&ended.stdout)?;
    let down = if stay_away { &FIRST_NODES[..] } else { dead };
    if stay_away {
        // The nodes that the state knows come first, so that the copies which it lists count.
        let (first, added): (Vec<_>, Vec<_>) =
            running.iter().cloned().partition(|node| FIRST_NODES.contains(&node.as_str()));
        [first, added].iter().filter(|ids| !ids.is_empty()).try_for_each(|ids| cluster.start_all(ids))?;
        // The operator was not told what they keep, so they keep it until the command is given again.
        let mut kept = 0;
        until("the nodes to give their newer chunks up", PATIENCE, || {
            let again = cluster.command(["cluster", "end-recovery", "--output=json"]).output()?;
            kept += serde_json::from_slice::<serde_json::Value>(&again.stdout)?["kept_copies"]
                .as_u64()
                .unwrap_or(0);
            ensure!(kept >= later.values().sum::<usize>() as u64, "{again:?}");
            Ok(())
        })?;
    }
    until("the chunks of the lost time to be collected", PATIENCE, || {
        ensure!(disks::copies(cluster, dead)?.keys().all(|chunk| !later.contains_key(chunk)));
        Ok(())
    })?;
    until("all files to be readable", PATIENCE, || {
        for node in running.iter().filter(|node| down.contains(&node.as_str())) {
            // It fails unless the node lacks so much that the leader waits for an operator.
            cluster.command(["node", "confirm-loss", node]).output()?;
        }
        check_files(cluster, seed, &["--timeout=5"])
    })?;
    ensure!(ended["ended"] == true && ended["nodes_not_counted"] == json!(down), "{ended}");
    let after = format!("--after={}", cursor.as_str().context("a cursor")?);
    let resumed = cluster.command(["watch", "dfs://kept/", "--once", &after]).output()?;
    ensure!(String::from_utf8_lossy(&resumed.stderr).contains("recovered"), "the old cursor: {resumed:?}");

    // The nodes take this leader's orders to copy and to delete, and the lists become true.
    cluster.dfsctl(["bucket", "set", "kept", "--copies=3"])?;
    until("three copies of each chunk, and nothing else", PATIENCE, || {
        for node in running.iter().filter(|node| down.contains(&node.as_str())) {
            cluster.command(["node", "confirm-loss", node]).output()?;
        }
        on_disks(cluster, (FILES, 3), dead)
    })?;
    check_files(cluster, seed, &[])
}

fn until_recovery_opens(cluster: &Cluster) -> Result<()> {
    until("a recovery to open", crate::membership::PATIENCE, || {
        ensure!(!cluster.json(["cluster", "status"])?["recovery"].is_null());
        Ok(())
    })
}

fn rolled_back_cluster(context: &Context) -> Result<()> {
    let options =
        ClusterOptions::default().patient_members().set("DFS_BACKGROUND_MS", 100).set("DFS_TICK_MS", 100);
    let cluster = Cluster::start(&options)?;
    roll_back_all(&cluster, context.seed).with_context(|| cluster.log_tails(12))
}

fn roll_back_all(cluster: &Cluster, seed: u64) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "kept", "--copies=2"])?;
    put(cluster, seed, "kept", FILES)?;
    let saved = cluster.scratch().join("saved");
    snapshot_disks(cluster, &saved)?;
    // The nodes take orders of a term that the snapshot does not reach.
    for _ in 0..2 {
        let leader = cluster.leader()?;
        cluster.stop_process(&leader)?;
        cluster.start_process(&leader)?;
    }
    cluster.dfsctl(["bucket", "set", "kept", "--copies=1"])?;
    settled(cluster, (FILES, 1), &[])?;

    let folder = cluster.process("n1")?.data_dir;
    for is_ahead in [true, false] {
        cluster.stop_process("n1")?;
        match is_ahead {
            // As release 1.0.0-rc.1 notes it.
            true => std::fs::write(folder.join("POSITION"), u64::MAX.to_string()),
            false => std::fs::remove_file(folder.join("HISTORY")),
        }?;
        cluster.start_process("n1")?;
        // A new leader knows it only when the node has registered again.
        until("the finding to follow the node", PATIENCE, || {
            let found = cluster.command(["cluster", "check", "--output=json"]).output()?;
            ensure!(String::from_utf8_lossy(&found.stdout).contains("node_ahead") == is_ahead, "{found:?}");
            Ok(())
        })?;
        ensure!(cluster.json(["cluster", "status"])?["recovery"].is_null(), "one node opened a recovery");
    }

    let lost_term = cluster.term()?;
    put_disks_back(cluster, &saved)?;
    until_recovery_opens(cluster)?;
    until("three members again", PATIENCE, || {
        // If a member starts late, the recovery opens in the old group first, whose orders the nodes refuse.
        ensure!(cluster.term()? > lost_term, "there is no new group yet");
        let all = answering_members(cluster)?;
        ensure!(all.len() == 3 && all.iter().all(|member| member.votes), "{all:?}");
        Ok(())
    })?;
    cluster.kill_and_wait(&cluster.leader()?)?;
    // A copy that the killed leader had ordered and not listed yet is a third one, because a recovery deletes nothing.
    until("repair after the rollback", PATIENCE, || at_least_two_replicas(cluster))?;
    cluster.no_deficits(PATIENCE)?;
    check_files(cluster, seed, &[])
}

/// Fails unless the disks have two or more replicas of each chunk, and no shards.
fn at_least_two_replicas(cluster: &Cluster) -> Result<()> {
    let copies: Vec<usize> = disks::copies(cluster, &[])?.into_values().collect();
    ensure!(copies.len() == FILES && copies.iter().all(|count| *count >= 2), "the disks have {copies:?}");
    Ok(())
}

/// Returns the nodes that stay dead.
fn move_chunks(cluster: &Cluster, mover: Mover) -> Result<&'static [&'static str]> {
    for _ in (0..3).filter(|_| !matches!(mover, Mover::Encoding | Mover::Decoding)) {
        let mut add = cluster.command(["dev", "add", "--data-dir"]);
        add.arg(cluster.data_dir()).env("DFS_CAPACITY", (1024 * MIB).to_string());
        checked("dev add", timed(&mut add)?)?;
    }
    let (mut expected, mut dead) = ((FILES, 2), &FIRST_NODES[..0]);
    match mover {
        Mover::Rebalancing => drop(cluster.dfsctl(["cluster", "balance", "--now", "--wait"])?),
        Mover::Drain => {
            for node in FIRST_NODES {
                cluster.dfsctl(["node", "drain", node, "--wait"])?;
            }
        }
        Mover::Repair => {
            for lost in 1..=2 {
                cluster.kill_and_wait(FIRST_NODES[lost - 1])?;
                settled(cluster, expected, &FIRST_NODES[..lost])?;
            }
            // It is the fullest node, so the surplus copies are taken from it.
            cluster.start_process("n2")?;
            dead = &FIRST_NODES[..1];
        }
        Mover::Encoding => {
            cluster.dfsctl(["bucket", "set", "kept", "--erasure=2+1", "--wait"])?;
            expected = (3 * FILES, 1);
        }
        Mover::Decoding => {
            cluster.dfsctl(["bucket", "set", "kept", "--copies=2", "--wait"])?;
            // An election between a copy and its listing leaves a third replica, which stays until the epoch floor passes it.
            until("the shards to go", PATIENCE, || at_least_two_replicas(cluster))?;
            return at_rest(cluster).map(|_| dead);
        }
    }
    settled(cluster, expected, dead)?;
    Ok(dead)
}

fn save(cluster: &Cluster, way: WayBack) -> Result<()> {
    let saved = cluster.scratch().join("saved");
    match way {
        WayBack::Restore => cluster.dfsctl([Path::new("cluster"), Path::new("backup"), &saved]).map(drop),
        WayBack::LostMajority => {
            census::at_rest(cluster)?;
            cluster.stop_process("m1")
        }
        WayBack::Snapshot => snapshot_disks(cluster, &saved),
    }
}

fn go_back(cluster: &Cluster, way: WayBack) -> Result<()> {
    let saved = cluster.scratch().join("saved");
    match way {
        WayBack::Restore => {
            replace_all_members(cluster)?;
            cluster.dfsctl([Path::new("cluster"), Path::new("restore"), &saved]).map(drop)
        }
        WayBack::Snapshot => put_disks_back(cluster, &saved),
        WayBack::LostMajority => {
            let lost = lose_others(cluster, "m1")?.join(",");
            let _starting = cluster.begin_start("m1")?;
            until("the recovery", PATIENCE, || cluster.dfsctl(["cluster", "recover", "--lost", &lost]))
                .map(drop)
        }
    }
}
