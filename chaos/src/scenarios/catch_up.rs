//! A member without data catches up over a bad link while the cluster works, and is sent the state about once.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use dfs_client::{Client, Config, PutOptions};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::sleep;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::ledger::Ledger;
use crate::membership::{bring_back, ensure_votes, other_member, raft_id, until_blank};
use crate::net::{Net, Trouble, links};
use crate::scenario::{Tier, Weight};
use crate::wait::until;

pub const WIPED_MEMBER_CATCHES_UP: Scenario = Scenario {
    name: "wiped-member-catches-up",
    about: "A wiped member is added again over a throttled link, under steady writes and reads. The link pauses and \
            the sender is killed. It catches up, and at most 1.3 times the state is sent.",
    run: wiped_member_catches_up,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

/// The largest file whose content is part of the state.
const FILE_BYTES: u64 = 16 * 1024;
const SNAPSHOT_ENTRIES: u64 = 100;
const KEEP_ENTRIES: u64 = 20;
/// The link carries the state in so many seconds.
const TRANSFER_SECONDS: u64 = 10;
/// Longer than the keep-alive of HTTP/2 waits, so that the connections break.
const PAUSE: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_secs(180);

fn wiped_member_catches_up(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .patient_members()
        .set("DFS_SNAPSHOT_ENTRIES", SNAPSHOT_ENTRIES)
        .set("DFS_KEEP_ENTRIES", KEEP_ENTRIES);
    let (cluster, net) = Net::start(&options, context.seed)?;
    walk(&cluster, &net, context.seed).with_context(|| cluster.log_tails(8))
}

fn walk(cluster: &Cluster, net: &Net, seed: u64) -> Result<()> {
    let ledger = Ledger::new(cluster, seed)?;
    ledger.put_some("before")?;
    cluster.dfsctl(["bucket", "create", "load"])?;
    let victim = other_member(cluster, &cluster.leader()?, seed)?;
    let old = raft_id(cluster, &victim)?;
    cluster.kill_and_wait(&victim)?;

    let mut others = cluster.names("metadata-server")?;
    others.retain(|name| *name != victim);
    let address =
        |name: &String| Ok(cluster.process(name)?.addresses.get("api").context("an address")?.clone());
    let mut config = cluster.config()?;
    (config.metadata, config.finds_members) = (others.iter().map(address).collect::<Result<_>>()?, false);
    let files = amount("CHAOS_STATE_MB", 48, 300) * 1_000_000 / FILE_BYTES;
    fill(&config, seed, files)?;
    ensure_leader_rests(cluster, files * FILE_BYTES).context("while the member is down")?;
    std::fs::remove_dir_all(cluster.process(&victim)?.data_dir)?;
    let _starting = cluster.begin_start(&victim)?;
    until_blank(cluster, &victim)?;
    ensure_leader_rests(cluster, files * FILE_BYTES).context("while the member waits to be added")?;

    let (stop, written) = (AtomicBool::new(false), AtomicU64::new(0));
    let others: Vec<&str> = others.iter().map(String::as_str).collect();
    let rejoin = Rejoin { cluster, net, victim: &victim, old: &old, others: &others, written: &written };
    std::thread::scope(|scope| {
        let load = scope.spawn(|| steady_load(&config, &stop, &written));
        let rejoined = rejoin.run(files * FILE_BYTES);
        stop.store(true, Ordering::Relaxed);
        rejoined.and(load.join().map_err(|_| anyhow!("the load panicked"))?)
    })?;
    ensure_votes(cluster, &victim, &ledger, seed)
}

struct Rejoin<'a> {
    cluster: &'a Cluster,
    net: &'a Net,
    victim: &'a str,
    old: &'a str,
    others: &'a [&'a str],
    /// Puts that were acknowledged. Each has a log entry of its own.
    written: &'a AtomicU64,
}

impl Rejoin<'_> {
    fn run(&self, content_bytes: u64) -> Result<()> {
        let Self { cluster, net, victim, .. } = *self;
        self.until_log_has_moved_on()?;
        let inward = links(self.others, &[victim]);
        let before = net.carried(&inward);
        let sent = || net.carried(&inward) - before;
        let _throttled = net.trouble(inward.clone(), Trouble::throttle(content_bytes / TRANSFER_SECONDS));
        // So that a busy machine does not miss the transfer.
        let crawling = net.trouble(inward.clone(), Trouble::throttle(1 << 20));
        let sender = cluster.leader()?;
        let mut adding = cluster.spawn(["cluster", "members", "add", victim])?;
        let state = until("the progress of the transfer", PATIENCE, || self.state_bytes());
        // The transfer does not depend on the command.
        adding.kill()?;
        adding.wait()?;
        let state = state?;
        drop(crawling);
        let until_sent = |percent: u64| {
            until(&format!("{percent} % of the state to be sent"), PATIENCE, || {
                ensure!(sent() >= state * percent / 100, "{} of {state} bytes", sent());
                Ok(())
            })
        };

        until_sent(30)?;
        let paused = net.cut(self.others, &[victim]);
        let since = Instant::now();
        self.until_log_has_moved_on()?;
        std::thread::sleep(PAUSE.saturating_sub(since.elapsed()));
        drop(paused);

        until_sent(60)?;
        cluster.kill_and_wait(&sender)?;
        let at_kill = sent();
        cluster.start_process(&sender)?;
        until(&format!("{victim} to vote"), PATIENCE, || bring_back(cluster, victim, self.old))?;
        let sent = sent();
        println!(
            "  state {state} bytes, sent {sent} ({:.2} times); {sender} was killed at {at_kill}, {} leads; {} puts meanwhile",
            sent as f64 / state as f64,
            cluster.leader()?,
            self.written.load(Ordering::Relaxed)
        );
        ensure!(state >= content_bytes, "the state has only {state} bytes: this tested too little");
        ensure!(sent * 10 <= state * 13, "{sent} bytes were sent for a state of {state}");
        Ok(())
    }

    /// Waits for more writes than the log keeps by itself.
    fn until_log_has_moved_on(&self) -> Result<()> {
        let from = self.written.load(Ordering::Relaxed);
        until("the log to move on", PATIENCE, || {
            let written = self.written.load(Ordering::Relaxed) - from;
            ensure!(written > SNAPSHOT_ENTRIES + 2 * KEEP_ENTRIES, "{written} writes");
            Ok(())
        })
    }

    /// The size of the snapshot, as soon as `members ls` shows that some of it has arrived.
    fn state_bytes(&self) -> Result<u64> {
        let answer = self.cluster.json(["cluster", "members", "ls"])?;
        let rows = answer["members"].as_array().context("members")?;
        let row = rows.iter().find(|row| row["state_received_bytes"].as_u64().is_some_and(|bytes| bytes > 0));
        row.and_then(|row| row["state_total_bytes"].as_u64()).with_context(|| answer.to_string())
    }
}

/// The leader verified its snapshot again and again for a member that could not take it. Compactions read too, but they end.
fn ensure_leader_rests(cluster: &Cluster, state_bytes: u64) -> Result<()> {
    let pid = cluster.process(&cluster.leader()?)?.pid;
    let read = || -> Result<u64> {
        let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
        Ok(counters.lines().find_map(|line| line.strip_prefix("rchar: ")).context("no rchar")?.parse()?)
    };
    until("the leader to stop reading", Duration::from_secs(60), || {
        let before = read()?;
        std::thread::sleep(Duration::from_secs(2));
        let bytes = read()? - before;
        ensure!(bytes < state_bytes / 10, "it read {bytes} bytes in two idle seconds");
        Ok(())
    })
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

fn fill(config: &Config, seed: u64, files: u64) -> Result<()> {
    runtime()?.block_on(async {
        let client = &Client::connect(config.clone()).await?;
        let put = |number| async move {
            let path = format!("/load/fill/{number}");
            let content = content::bytes(seed, &path, FILE_BYTES as usize);
            client.put(&path, content, PutOptions::default()).await.map(drop)
        };
        Ok(stream::iter(0..files).map(put).buffer_unordered(8).try_collect::<()>().await?)
    })
}

/// Up to 100 puts and 300 reads a second until `stop` is set. Calls may fail while there is no leader. In the end the last
/// acknowledged put must be there.
fn steady_load(config: &Config, stop: &AtomicBool, written: &AtomicU64) -> Result<()> {
    runtime()?.block_on(async {
        let client = Client::connect(config.clone()).await?;
        let path = |number: u64| format!("/load/steady/{number}");
        let writing = async {
            while !stop.load(Ordering::Relaxed) {
                let path = path(written.load(Ordering::Relaxed) + 1);
                if client.put(&path, "steady", PutOptions::default()).await.is_ok() {
                    written.fetch_add(1, Ordering::Relaxed);
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        let reading = || async {
            while !stop.load(Ordering::Relaxed) {
                drop(client.stat("/load/fill/0").await);
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::join!(writing, reading(), reading(), reading());
        let last = client.read(path(written.load(Ordering::Relaxed)).as_str()).await?;
        ensure!(last == "steady", "the last put has other content");
        Ok(())
    })
}
