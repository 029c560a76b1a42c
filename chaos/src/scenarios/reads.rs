//! All nodes that have a copy share the reads.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, ReadRange};
use futures::TryStreamExt as _;
use futures::future::try_join_all;

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions};
use crate::scenario::Weight;
use crate::scrape::Scrape;
use crate::{content, wait};

pub const READS_SPREAD: Scenario = Scenario {
    name: "reads-spread",
    about: "Three nodes share the reads of a large file, and of a file that many clients read at once.",
    run: reads_spread,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const MIB: u64 = 1 << 20;
/// A client that knows nothing of the nodes yet may ask for so many bytes twice: two chunks.
const TWICE_AT_FIRST: u64 = 8 * MIB;
const LIMIT: Duration = Duration::from_secs(20);

/// Once all healthy copies ranked alike and the node with the lowest number came first, so that n1 served
/// everything and the others nothing. And once clients that had to wait asked the other nodes as well: of 100 clients that
/// read one file at the same time, 83 gave up.
fn reads_spread(context: &Context) -> Result<()> {
    let (large, hot) = (amount("CHAOS_LARGE_MIB", 192, 1024) * MIB, amount("CHAOS_HOT_MIB", 4, 64) * MIB);
    let readers = amount("CHAOS_READERS", 60, 100);
    let cluster = Cluster::start(&ClusterOptions::default())?;
    cluster.dfsctl(["bucket", "create", "reads"])?;
    for (name, length) in [("large", large), ("hot", hot)] {
        let source = cluster.scratch().join(name);
        content::write_file(&source, context.seed, name, length)?;
        cluster.dfsctl([Path::new("put"), &source, Path::new("dfs://reads/")])?;
    }

    let before = served(&cluster)?;
    let back = cluster.scratch().join("back");
    cluster.dfsctl([Path::new("get"), Path::new("dfs://reads/large"), &back])?;
    content::check_file(&back, context.seed, "large", large)?;
    let between = from_all_alike(&cluster, "one large file", &before, large, 1)?;

    let config = cluster.config()?;
    let content = content::bytes(context.seed, "hot", hot as usize);
    tokio::runtime::Runtime::new()?.block_on(async {
        let clients = try_join_all((0..readers).map(|_| Client::connect(config.clone()))).await?;
        let reads = clients.iter().map(|client| async {
            let mut stream = client.open_read("/reads/hot", ReadRange::default()).await?;
            let mut left = &content[..];
            while let Some(bytes) = stream.try_next().await? {
                left = left.strip_prefix(&bytes[..]).context("other bytes came back")?;
            }
            ensure!(left.is_empty(), "{} bytes did not come back", left.len());
            anyhow::Ok(())
        });
        try_join_all(reads).await
    })?;
    from_all_alike(&cluster, "a file that many want", &between, readers * hot, readers)?;
    Ok(())
}

/// Bytes that each chunk server has sent to readers.
fn served(cluster: &Cluster) -> Result<Vec<u64>> {
    let servers = cluster.role("chunk-server")?;
    let bytes = servers.iter().map(|server| {
        let scrape = Scrape::of(cluster, server)?;
        let series = format!("fs_chunk_bytes_total{{node=\"{}\",call=\"get\"}}", server.id);
        Ok(scrape.value(&series).unwrap_or(0.0) as u64)
    });
    bytes.collect()
}

/// Each node served between a quarter and a half of at least `length` bytes since `before`. Few of them were sent twice.
fn from_all_alike(
    cluster: &Cluster,
    what: &str,
    before: &[u64],
    length: u64,
    readers: u64,
) -> Result<Vec<u64>> {
    let mut now = Vec::new();
    // A node counts a stream a moment after the reader has its last byte.
    wait::until("the nodes have counted what they sent", LIMIT, || {
        now = served(cluster)?;
        let sent: u64 = now.iter().sum::<u64>() - before.iter().sum::<u64>();
        ensure!(sent >= length, "{sent} of {length} bytes");
        Ok(())
    })?;
    let shares: Vec<u64> = now.iter().zip(before).map(|(now, before)| now - before).collect();
    let sent: u64 = shares.iter().sum();
    println!("  {what}: {:?} MiB by node", shares.iter().map(|bytes| bytes / MIB).collect::<Vec<_>>());
    let fair = |share: &u64| (sent / 4..=sent / 2).contains(share);
    ensure!(shares.iter().all(fair), "{what}: {shares:?} of {sent} bytes came from the nodes");
    let most = length / 4 * 5 + readers * TWICE_AT_FIRST;
    ensure!(sent <= most, "{what}: the nodes sent {sent} bytes for {length}, and {most} is the most");
    Ok(now)
}
