//! Bad connections between clients and chunk servers, and between chunk servers: flipped bits, silence, resets and delays.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Context, Scenario};
use crate::census;
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::content;
use crate::disks;
use crate::ledger::Ledger;
use crate::net::{Net, OUTSIDE, Trouble, both_ways};
use crate::scenario::Weight;
use crate::wait::until;

pub const BIT_FLIPS_ON_THE_WIRE: Scenario = Scenario {
    name: "bit-flips-on-the-wire",
    about: "Bits flip between clients and chunk servers, and between chunk servers. Puts succeed, and no \
            wrong byte is stored or read.",
    run: bit_flips,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const SILENT_PEER: Scenario = Scenario {
    name: "silent-peer",
    about: "A server falls silent or resets connections during an upload. The put succeeds, and no call \
            waits longer than 10 s.",
    run: silent_peer,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const SLOW_NODE: Scenario = Scenario {
    name: "slow-node",
    about: "A chunk server is 200 ms away, or runs for 3 % of the time. Puts and gets go on, and nothing is \
            repaired needlessly.",
    run: slow_node,
    weight: Weight::Alone,
    ..Scenario::DEFAULT
};

/// What any single operation of a put may take.
const LONGEST_CALL_MS: u64 = 10_000;
/// What a fault may add to the time that a call takes without one. Where the disk was busy with other things, that alone
/// was 11 s.
const LONGEST_WAIT_MS: u64 = 6_000;
const MIB: u64 = 1 << 20;

/// Files that are put during faults. Each is read at once and again at the end.
struct Files<'a> {
    cluster: &'a Cluster,
    seed: u64,
    put: Vec<(String, u64)>,
    /// How long the longest call of a put took just now without a fault, in milliseconds.
    usual: u64,
}

impl<'a> Files<'a> {
    fn new(cluster: &'a Cluster, seed: u64) -> Result<Self> {
        cluster.dfsctl(["bucket", "create", "wire"])?;
        Ok(Self { cluster, seed, put: Vec::new(), usual: 0 })
    }

    /// Puts a file without a fault, to see how long that takes now.
    fn put_calmly(&mut self, label: &str, length: u64) -> Result<Duration> {
        let (took, longest) = self.send(label, length, || Ok(()))?;
        self.usual = longest;
        Ok(took)
    }

    /// Puts a file, and calls `during` meanwhile. Fails if a single call took too long. Returns how long the put took.
    fn put(&mut self, label: &str, length: u64, during: impl FnOnce() -> Result<()>) -> Result<Duration> {
        let (took, longest) = self.send(label, length, during)?;
        let (usual, limit) = (self.usual, LONGEST_CALL_MS.max(self.usual + LONGEST_WAIT_MS));
        ensure!(
            longest <= limit,
            "{label}: one operation took {longest} ms, and {usual} without a fault\n{}",
            self.cluster.log_tails(12)
        );
        Ok(took)
    }

    /// Returns how long the put took, and how many milliseconds its longest call.
    fn send(
        &mut self,
        label: &str,
        length: u64,
        during: impl FnOnce() -> Result<()>,
    ) -> Result<(Duration, u64)> {
        let source = self.cluster.scratch().join(label);
        content::write_file(&source, self.seed, label, length)?;
        let target = format!("dfs://wire/{label}");
        let start = Instant::now();
        let put = self.cluster.spawn([
            Path::new("put"),
            Path::new("--output"),
            Path::new("json"),
            &source,
            Path::new(&target),
        ])?;
        during()?;
        let told = || format!("{label}\n{}", self.cluster.log_tails(12));
        let printed = checked("put", put.wait_with_output()?).with_context(told)?;
        let took = start.elapsed();
        std::fs::remove_file(source)?;
        let printed: Value = serde_json::from_slice(&printed)?;
        let longest = printed["longest_call_ms"].as_u64().context("put does not say longest_call_ms")?;
        println!(
            "put of {label}: {:.1} s, longest call {longest} ms, {} copies",
            took.as_secs_f64(),
            printed["copies"]
        );
        self.put.push((label.to_owned(), length));
        Ok((took, longest))
    }

    fn get(&self, label: &str, length: u64) -> Result<Duration> {
        let start = Instant::now();
        let back = self.cluster.dfsctl(["cat", &format!("dfs://wire/{label}")])?;
        let took = start.elapsed();
        content::check_reader(&back[..], self.seed, label, length).context(label.to_owned())?;
        Ok(took)
    }

    fn check(&self) -> Result<()> {
        self.put.iter().try_for_each(|(label, length)| self.get(label, *length).map(drop))
    }
}

fn bit_flips(context: &Context) -> Result<()> {
    const WANTED: u64 = 12;
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    let mut files = Files::new(&cluster, context.seed)?;
    let nodes = cluster.names("chunk-server")?;
    let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
    let with_clients = both_ways(&nodes, &[OUTSIDE]);
    let among_nodes = both_ways(&nodes, &nodes);
    files.put_calmly("calm", 24 * MIB)?;
    for (what, links) in [("clients", with_clients), ("nodes", among_nodes)] {
        let before = net.flipped();
        let trouble = Trouble { flip: Some(16 * MIB), ..Trouble::default() };
        let fault = net.trouble(links, trouble);
        let mut round = 0;
        while net.flipped() - before < WANTED {
            ensure!(round < 12, "only {} bits turned", net.flipped() - before);
            let label = format!("{what}-{round}");
            files.put(&label, 24 * MIB, || Ok(()))?;
            files.get(&label, 24 * MIB)?;
            round += 1;
        }
        drop(fault);
    }
    println!("{} bits turned", net.flipped());
    cluster.no_deficits(Duration::from_secs(60))?;
    files.check()?;
    // Every copy on every disk is read and hashed.
    println!("{:?}", census::take(&cluster)?);
    Ok(())
}

fn silent_peer(context: &Context) -> Result<()> {
    const LENGTH: u64 = 48 * MIB;
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    let mut files = Files::new(&cluster, context.seed)?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    let nodes = cluster.names("chunk-server")?;
    let node =
        |label: &str| nodes[content::number(context.seed, label, nodes.len() as u64) as usize].as_str();
    let under_way = || {
        let before = disks::chunk_bytes(&cluster)?;
        until("the put to be under way", Duration::from_secs(20), || {
            let now = disks::chunk_bytes(&cluster)?;
            ensure!(now > before + MIB, "{now} bytes on the disks, {before} before");
            Ok(())
        })
    };

    files.put_calmly("calm-1", LENGTH)?;
    let mut silence = None;
    let silent = node("silent");
    files.put("node-falls-silent", LENGTH, || {
        under_way()?;
        silence = Some(net.silence(silent));
        Ok(())
    })?;
    files.put("node-is-silent", LENGTH, || Ok(()))?;
    files.get("node-is-silent", LENGTH)?;
    files.check()?;
    drop(silence);
    cluster.all_ready(Duration::from_secs(30))?;

    files.put_calmly("calm-2", LENGTH)?;
    files.put("connections-reset", LENGTH, || {
        under_way()?;
        for label in ["one", "two", "three"] {
            net.reset(node(label));
        }
        Ok(())
    })?;

    files.put_calmly("calm-3", LENGTH)?;
    let leader = cluster.leader()?;
    let mut silence = None;
    files.put("leader-falls-silent", LENGTH, || {
        under_way()?;
        silence = Some(net.silence(&leader));
        Ok(())
    })?;
    ledger.put_some("while the leader is silent")?;
    drop(silence);
    cluster.all_ready(Duration::from_secs(30))?;
    cluster.no_deficits(Duration::from_secs(60))?;
    files.check()?;
    ledger.check()?;
    println!("{:?}", census::take(&cluster)?);
    Ok(())
}

/// Pauses a process most of the time until this is dropped, as if the node had almost no CPU.
struct Starved<'a> {
    stop: std::sync::Arc<std::sync::atomic::AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
    cluster: &'a Cluster,
    id: &'a str,
}

impl<'a> Starved<'a> {
    fn begin(cluster: &'a Cluster, id: &'a str, stopped: Duration, runs: Duration) -> Result<Self> {
        use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
        let pid = Pid::from_raw(cluster.process(id)?.pid).context("a pid")?;
        let process = pidfd_open(pid, PidfdFlags::empty())?;
        let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let asked = std::sync::Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            while !asked.load(std::sync::atomic::Ordering::Relaxed) {
                let _ = pidfd_send_signal(&process, Signal::STOP);
                std::thread::sleep(stopped);
                let _ = pidfd_send_signal(&process, Signal::CONT);
                std::thread::sleep(runs);
            }
        });
        Ok(Self { stop, thread: Some(thread), cluster, id })
    }
}

impl Drop for Starved<'_> {
    fn drop(&mut self) {
        self.stop.store(true, std::sync::atomic::Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        let _ = self.cluster.resume(self.id);
    }
}

fn slow_node(context: &Context) -> Result<()> {
    const LENGTH: u64 = 9 * MIB;
    /// How much longer a put or get may take than without a fault. It should take much less than that, and one that waits for
    /// the slow node takes much more.
    const PUT: Duration = Duration::from_secs(6);
    const GET: Duration = Duration::from_secs(3);
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    let mut files = Files::new(&cluster, context.seed)?;
    let nodes = cluster.names("chunk-server")?;
    let slow = nodes[content::number(context.seed, "slow", nodes.len() as u64) as usize].as_str();
    let (usual_put, usual_get) = (files.put_calmly("before", LENGTH)?, files.get("before", LENGTH)?);
    let before = disks::three_copies(&cluster)?;
    let rounds = |files: &mut Files<'_>, what: &str| -> Result<()> {
        let (mut puts, mut gets) = (Vec::new(), Vec::new());
        for round in 0..3 {
            let label = format!("{what}-{round}");
            puts.push(files.put(&label, LENGTH, || Ok(()))?);
            gets.push(files.get(&label, LENGTH)?);
            gets.push(files.get("before", LENGTH)?);
        }
        puts.sort_unstable();
        gets.sort_unstable();
        let (put, get) = (puts[puts.len() / 2], gets[gets.len() / 2]);
        println!("{slow} {what}: median put {:.1} s, get {:.1} s", put.as_secs_f64(), get.as_secs_f64());
        let is_soon = put <= usual_put + PUT && get <= usual_get + GET;
        ensure!(is_soon, "with {slow} {what} a put takes {put:?}, a get {get:?}");
        Ok(())
    };
    let fault = net.slow(slow, Duration::from_millis(200));
    rounds(&mut files, "far")?;
    drop(fault);
    for (what, stopped, runs) in [("starved", 97, 3), ("flapping", 1500, 1500)] {
        let fault =
            Starved::begin(&cluster, slow, Duration::from_millis(stopped), Duration::from_millis(runs))?;
        rounds(&mut files, what)?;
        drop(fault);
    }
    cluster.no_deficits(Duration::from_secs(60))?;
    // A slow node is not dead, so no chunk gets more copies.
    let after = disks::copies(&cluster, &[])?;
    let moved = before.iter().filter(|(chunk, copies)| after.get(*chunk) != Some(copies)).count();
    ensure!(moved == 0, "{moved} of {} chunks got other copies", before.len());
    files.check()?;
    println!("{:?}", census::take(&cluster)?);
    Ok(())
}
