//! A full cluster gets one more node.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use dfs_client::{Client, ErrorCode, PutOptions, v1};
use tokio::runtime::Runtime;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::scrape::Scrape;
use crate::wait::until;
use crate::{content, disks};

pub const REBALANCE: Scenario = Scenario {
    name: "rebalance",
    about: "Three full nodes and a new one: puts work again, the nodes end evenly filled, little more than the \
            minimum moves, and the old disks get their space back.",
    run: rebalance,
    ..Scenario::DEFAULT
};

const MIB: u64 = 1 << 20;
const CAPACITY: u64 = 64 * MIB;
const SEGMENT: u64 = 4 * MIB;
const LENGTH: u64 = MIB;
const OLD_NODES: [&str; 3] = ["n1", "n2", "n3"];
const PATIENCE: Duration = Duration::from_secs(60);

struct Files {
    runtime: Runtime,
    client: Client,
    seed: u64,
    count: u64,
}

impl Files {
    fn file(&self, number: u64) -> (String, Vec<u8>) {
        let address = format!("dfs://full/{number}");
        let content = content::bytes(self.seed, &address, LENGTH as usize);
        (address, content)
    }

    /// False: the cluster has no room for it.
    fn put(&mut self) -> Result<bool> {
        let (address, content) = self.file(self.count);
        match self.runtime.block_on(self.client.put(address.as_str(), content, PutOptions::default())) {
            Ok(_) => self.count += 1,
            Err(error) if matches!(error.code, ErrorCode::NoSpace | ErrorCode::NotEnoughNodes) => {
                return Ok(false);
            }
            Err(error) => bail!("{address}: {error}"),
        }
        Ok(true)
    }

    fn fill(&mut self) -> Result<()> {
        // A refusal may come early, while the leader counts bytes both as written and in a heartbeat.
        until("the nodes to be full", PATIENCE, || {
            while self.count * LENGTH < CAPACITY && self.put()? {}
            ensure!((CAPACITY / 2..CAPACITY).contains(&(self.count * LENGTH)), "{} files fit", self.count);
            Ok(())
        })
    }

    fn check(&self) -> Result<()> {
        for (address, content) in (0..self.count).map(|number| self.file(number)) {
            ensure!(
                self.runtime.block_on(self.client.read(address.as_str()))? == content,
                "{address} differs"
            );
        }
        Ok(())
    }

    fn balance(&self) -> Result<v1::BalanceReport> {
        Ok(self.runtime.block_on(self.client.balance())?)
    }
}

/// What the file system has allocated for a node's segments.
fn allocated(cluster: &Cluster, node: &str) -> Result<u64> {
    let files = disks::segment_files(&cluster.process(node)?.data_dir)?;
    // Compaction may remove a file meanwhile.
    Ok(files.iter().filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum())
}

fn rebalance(context: &Context) -> Result<()> {
    let options = ClusterOptions::default()
        .metadata(1)
        .set("DFS_CAPACITY", CAPACITY)
        .set("DFS_SEGMENT_BYTES", SEGMENT)
        .set("DFS_COMPACT_IDLE_MS", 100)
        .set("DFS_BACKGROUND_MS", 50)
        .set("DFS_REBALANCE_DELAY_MS", 100);
    let cluster = Cluster::start(&options)?;
    grow(context, &cluster).with_context(|| cluster.log_tails(12))
}

fn grow(context: &Context, cluster: &Cluster) -> Result<()> {
    cluster.dfsctl(["bucket", "create", "full", "--copies", "3", "--min-ack", "3"])?;
    let runtime = Runtime::new()?;
    let client = runtime.block_on(Client::connect(cluster.config()?))?;
    let mut files = Files { runtime, client, seed: context.seed, count: 0 };
    files.fill()?;
    let planned = cluster.json(["cluster", "balance", "--dry-run", "--add", "64M,n4"])?;
    let quarter = files.balance()?.nodes.iter().map(|node| node.stored_bytes).sum::<u64>() / 4;
    ensure!(planned["bytes_to_move"].as_u64().is_some_and(|bytes| bytes.abs_diff(quarter) < 8), "{planned}");

    cluster.dfsctl(["cluster", "balance", "--pause"])?;
    cluster.dfsctl(["dev", "add", "--data-dir", &cluster.data_dir().to_string_lossy()])?;
    files.fill().context("the new node alone takes no file")?;
    let before = files.balance()?;
    ensure!(before.state() == v1::BalanceState::Paused && before.moved_bytes == 0, "{before:?}");
    let allocated_before = OLD_NODES.map(|node| allocated(cluster, node));

    cluster.dfsctl(["cluster", "balance", "--resume"])?;
    until("a put to work again", PATIENCE, || files.put()?.then_some(()).context("no room"))?;
    files.check().context("during the moves")?;
    until("the run to end", PATIENCE, || {
        let report = files.balance()?;
        ensure!(report.state() == v1::BalanceState::Balanced, "{report:?}");
        Ok(())
    })?;
    print!("{}", String::from_utf8_lossy(&cluster.dfsctl(["cluster", "balance", "--wait"])?));

    let (after, least) = until("the counts of the last round", PATIENCE, || {
        let after = files.balance()?;
        let counted = Scrape::of(cluster, &cluster.process("m1")?)?.value("fs_rebalance_moved_bytes_total");
        ensure!(counted == Some(after.moved_bytes as f64), "the metric says {counted:?}: {after:?}");
        let stored = || after.nodes.iter().map(|node| node.stored_bytes);
        let spread = stored().max().unwrap_or(0) - stored().min().unwrap_or(0);
        ensure!(after.nodes.len() == 4 && spread * 100 <= 5 * CAPACITY, "uneven: {after:?}");
        Ok((after, before.bytes_to_move))
    })?;
    println!("  moved {} bytes for a minimum of {least}", after.moved_bytes);
    ensure!((least * 9 / 10..=least * 11 / 10).contains(&after.moved_bytes), "minimum {least}: {after:?}");

    for (at, was) in allocated_before.into_iter().enumerate() {
        let (node, was) = (OLD_NODES[at], was?);
        let given = before.nodes[at].stored_bytes - after.nodes[at].stored_bytes;
        until("an old node to get its space back", PATIENCE, || {
            // The active segment may have been allocated ahead.
            let freed = was.saturating_sub(allocated(cluster, node)?);
            ensure!(freed + SEGMENT >= given * 9 / 10, "{node} gave {given} bytes away and freed {freed}");
            Ok(())
        })?;
    }
    cluster.no_deficits(PATIENCE)?;
    files.check()?;
    cluster.kill_and_wait("n1")?;
    cluster.kill_and_wait("n2")?;
    files.check().context("from the new node and one old one")
}
