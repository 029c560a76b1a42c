//! Erasure-coded buckets on bad machines: crashes in each step, power losses, and disks that are gone, slow or full.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, Health};
use crate::coded::{FILE, MIB, PATIENCE, at_rest, options, put, read_back, refused};
use crate::faults::images::{Disk, FileSystem, private_mounts};
use crate::faults::shim::{Action, Op, Rule, Shim, shimmed};
use crate::ledger::Ledger;
use crate::scenario::Tier;
use crate::wait::until;
use crate::{census, content, disks, is_full_size};

pub const ERASURE_CRASHES: Scenario = Scenario {
    name: "erasure-crashes",
    about: "Sources and targets are killed at their n-th fsync while a file is encoded, rebuilt, moved and decoded. Each step \
            ends after a restart, and the file is whole.",
    run: crashes,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ERASURE_POWER_LOSS: Scenario = Scenario {
    name: "erasure-power-loss",
    about: "The power of all servers goes during a conversion, right after a put of shards, and during the conversion back. \
            Nothing acknowledged is lost.",
    run: power_loss,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ERASURE_BAD_DISKS: Scenario = Scenario {
    name: "erasure-bad-disks",
    about: "2+1 on three machines of two disks. Files are read and written without one machine, and with a disk that hangs. \
            Full disks refuse puts and a conversion to copies.",
    run: bad_disks,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// A node that takes part in a step has at least so many fsyncs in it, or another node has.
const SYNCS: u64 = 2;

fn crashes(context: &Context) -> Result<()> {
    let (_folder, shim, cluster) = shimmed(options(4))?;
    let seed = context.seed;
    cluster.dfsctl(["bucket", "create", "coded"])?;
    put(&cluster, seed)?;
    let mut points: Vec<(u64, Action)> =
        (1..=SYNCS).flat_map(|sync| [(sync, Action::Kill), (sync, Action::KillAfter)]).collect();
    let first = content::number(seed, "point", points.len() as u64) as usize;
    points.rotate_left(first);
    points.truncate(if is_full_size() { points.len() } else { 1 });
    for point in points {
        let crashing = Crashing { cluster: &cluster, shim: &shim, seed, point };
        crashing.all_steps().with_context(|| cluster.log_tails(12))?;
    }
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

struct Crashing<'a> {
    cluster: &'a Cluster,
    shim: &'a Shim,
    seed: u64,
    /// At which of its fsyncs each node ends, and whether before or after it.
    point: (u64, Action),
}

impl Crashing<'_> {
    fn all_steps(&self) -> Result<()> {
        let cluster = self.cluster;
        self.step("encode", 3, || cluster.dfsctl(["bucket", "set", "coded", "--erasure=2+1"]).map(drop))?;
        let node = self.fullest()?;
        self.step("move", 3, || cluster.dfsctl(["node", "drain", &node]).map(drop))?;
        cluster.dfsctl(["node", "drain", &node, "--wait"])?;
        cluster.dfsctl(["node", "resume", &node])?;
        at_rest(cluster)?;

        let rotten = disks::data_records(&cluster.process(&self.fullest()?)?.data_dir)?;
        for record in &rotten {
            disks::flip(&record.file, record.sealed_offset + record.header.sealed_length / 2)?;
        }
        // Its exit code says that it found damage.
        let verify = || Ok(cluster.command(["cluster", "fsck", "--verify"]).output().map(drop)?);
        self.step("rebuild", 3, verify)?;
        until("good shards", PATIENCE, || cluster.dfsctl(["cluster", "fsck", "--verify"]))?;
        self.step("decode", 0, || cluster.dfsctl(["bucket", "set", "coded", "--copies=3"]).map(drop))
    }

    /// A node with a shard of each chunk. Of nine shards on four nodes, one node has three.
    fn fullest(&self) -> Result<String> {
        let listed = self.cluster.json(["node", "ls"])?;
        let nodes = listed["nodes"].as_array().context("nodes")?;
        let fullest = nodes.iter().max_by_key(|node| node["chunks"].as_u64());
        Ok(fullest.and_then(|node| node["node_id"].as_str()).context("a node")?.to_owned())
    }

    /// `coded`: how many chunks have shards afterwards.
    fn step(&self, name: &str, coded: u64, begin: impl FnOnce() -> Result<()>) -> Result<()> {
        let (cluster, (from, action)) = (self.cluster, self.point);
        let nodes = cluster.names("chunk-server")?;
        self.shim.set(&[Rule { op: Op::Sync, action, from, once: true, part: "/segments/" }])?;
        begin()?;
        let gone = || -> Result<Vec<String>> {
            let health = nodes.iter().zip(cluster.health_of(&nodes)?);
            Ok(health.filter(|(_, health)| *health == Health::Gone).map(|(node, _)| node.clone()).collect())
        };
        let killed = until(&format!("{name}: a node to reach fsync {from}"), PATIENCE, || {
            Some(gone()?).filter(|gone| !gone.is_empty()).context("all nodes run")
        })?;
        println!("  {name}: {killed:?} ended at fsync {from}");
        self.shim.set(&[])?;
        until(&format!("{name}: all nodes to run"), PATIENCE, || {
            let gone = gone()?;
            if !gone.is_empty() {
                cluster.start_all(&gone)?;
            }
            ensure!(gone.is_empty(), "{gone:?} had ended");
            Ok(())
        })?;
        read_back(cluster, self.seed).with_context(|| format!("{name}: after the crash"))?;
        until(&format!("{name}: the end"), PATIENCE, || {
            let now = at_rest(cluster)?;
            ensure!(now == coded, "{now} chunks are coded");
            Ok(())
        })?;
        read_back(cluster, self.seed).with_context(|| format!("{name}: at the end"))
    }
}

fn power_loss(context: &Context) -> Result<()> {
    private_mounts()?;
    let cluster = Cluster::start(&options(3).set("DFS_SEGMENT_BYTES", 32 * MIB))?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("replicas")?;
    let all = cluster.ids()?;
    cluster.stop_all(&all)?;
    let mut images = Vec::new();
    for process in cluster.processes()? {
        images.push(Disk::under(&process.data_dir, &cluster.scratch(), &process.id, FileSystem::Ext4)?);
    }
    cluster.start_all(&all)?;

    let lose_power = |when: &str| -> Result<u64> {
        cluster.kill_these(&all)?;
        images.iter().try_for_each(Disk::lose_power)?;
        cluster.start_all(&all)?;
        ledger.check().with_context(|| format!("{when}\n{}", cluster.log_tails(12)))?;
        at_rest(&cluster)
    };
    let convert = |redundancy: &str| -> Result<u64> {
        cluster.dfsctl(["bucket", "set", "ledger", redundancy])?;
        // The moment is the fault.
        std::thread::sleep(Duration::from_millis(content::number(context.seed, redundancy, 600)));
        lose_power(redundancy)?;
        cluster.dfsctl(["bucket", "set", "ledger", redundancy, "--wait"])?;
        at_rest(&cluster)
    };
    let converted = convert("--erasure=2+1")?;
    ledger.put_some("shards")?;
    let coded = lose_power("after a put of shards")?;
    ensure!(converted > 0 && coded == 2 * converted, "{converted} coded chunks, and then {coded}");
    ensure!(convert("--copies=3")? == 0, "stripes are left");
    ledger.check()?;
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

fn bad_disks(context: &Context) -> Result<()> {
    let options = options(3).metadata(1).set("DFS_CAPACITY", 40 * MIB).set("DFS_SEGMENT_BYTES", 4 * MIB);
    let cluster = Cluster::start(&options)?;
    for machine in ["n1", "n2", "n3"] {
        cluster.dfsctl([
            "dev",
            "add",
            "--domain",
            machine,
            "--data-dir",
            &cluster.data_dir().to_string_lossy(),
        ])?;
    }
    survive(&cluster, context.seed).with_context(|| cluster.log_tails(12))
}

fn survive(cluster: &Cluster, seed: u64) -> Result<()> {
    const LENGTH: u64 = 8 * MIB;
    cluster.dfsctl(["bucket", "create", "coded", "--erasure=2+1"])?;
    put(cluster, seed)?;
    let source = cluster.scratch().join("more");
    let address = |number: u64| format!("{FILE}-{number}");
    let put_more = |number: u64| {
        content::write_file(&source, seed, &address(number), LENGTH)?;
        cluster.dfsctl([Path::new("put"), &source, Path::new(&address(number))]).map(drop)
    };

    let machine = 1 + content::number(seed, "machine", 3);
    let its_disks = [format!("n{machine}"), format!("n{}", machine + 3)];
    cluster.kill_these(&its_disks)?;
    read_back(cluster, seed).context("without one machine")?;
    put_more(0).context("without one machine")?;
    cluster.start_all(&its_disks)?;

    let hanging = format!("n{}", 1 + content::number(seed, "hanging", 6));
    cluster.pause(&hanging)?;
    read_back(cluster, seed).and_then(|()| put_more(1)).with_context(|| format!("while {hanging} hangs"))?;
    cluster.resume(&hanging)?;
    until("all chunks to be coded", PATIENCE, || {
        let coded = at_rest(cluster)?;
        ensure!(coded == 7, "{coded} are");
        Ok(())
    })?;

    let mut stored = 2;
    // A refusal may come early, while the leader counts bytes both as written and in a heartbeat.
    let refusal = until("the disks to be full", PATIENCE, || {
        let refusal = loop {
            match put_more(stored) {
                Ok(()) => stored += 1,
                Err(refusal) => break format!("{refusal:#}"),
            }
        };
        ensure!(stored >= 8 && refusal.contains("no_space"), "after {stored} files: {refusal}");
        Ok(refusal)
    })?;
    println!("  after {stored} files: {}", refusal.lines().nth(1).unwrap_or(""));
    refused(cluster, &["bucket", "set", "coded", "--copies=3"], "no_space")?;
    for number in 0..stored {
        content::check_reader(
            &cluster.dfsctl(["cat", &address(number)])?[..],
            seed,
            &address(number),
            LENGTH,
        )?;
    }
    read_back(cluster, seed)
}
