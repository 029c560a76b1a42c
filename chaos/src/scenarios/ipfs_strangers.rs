//! People who mean harm, at the routes of a gateway for published files. What they ask for is in `chaos/ipfs/odd.py`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use dfs_client::{Client, PutOptions};
use dfs_types::limits::GATEWAY_MEMORY_BYTES;
use ipfs_content::{Cid, FolderBlocks, Profile, send_digests, send_folder};
use ipfs_format::{Entry, digest_of, folder};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, checked};
use crate::faults::needs;
use crate::published::digests;
use crate::scenario::Weight;

pub const IPFS_STRANGERS: Scenario = Scenario {
    name: "ipfs-strangers",
    about: "People who mean harm ask for odd CIDs, paths and parts, and for a folder that has no end. The gateway refuses what \
            is wrong, serves the rest, and stays under 512 MiB.",
    run,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const PROFILE: Profile = Profile::V1Raw256K174;
/// Folders in one another. Each is there twice, so there are so many doublings.
const LEVELS: usize = 40;

fn run(_: &Context) -> Result<()> {
    let python = needs::file(&["/usr/bin/python3", "/usr/local/bin/python3"], "python3")?;
    let options = ClusterOptions::default().set("DFS_MEMORY_BYTES", GATEWAY_MEMORY_BYTES);
    let cluster = Cluster::start(&options.metadata(1).chunk_servers(1).gateways(1))?;
    cluster.dfsctl(["bucket", "create", "open"])?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let cid = runtime.block_on(publish_endless(&cluster))?;

    let gateway = cluster.role("gateway")?.into_iter().next().context("a gateway")?;
    let mut asking = Command::new(python);
    asking.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("ipfs/odd.py")).arg(cluster.ca()?);
    asking.args([&gateway.addresses["web"], &cid.to_string(), &LEVELS.to_string()]);
    let output = asking.env("PYTHONDONTWRITEBYTECODE", "1").output()?;
    let printed = checked("odd.py", output).with_context(|| cluster.log_tails(12))?;
    let peak = cluster.peak_bytes(&gateway)?;
    println!("  {}, gateway {} MiB at most", String::from_utf8(printed)?.trim(), peak >> 20);
    ensure!(peak < GATEWAY_MEMORY_BYTES, "the gateway had {} MiB", peak >> 20);
    let log = std::fs::read_to_string(&gateway.log)?;
    ensure!(!log.contains("panicked"), "the gateway panicked: {}", gateway.log.display());
    Ok(())
}

/// Publishes a few folders that lead to 2^[`LEVELS`] files.
async fn publish_endless(cluster: &Cluster) -> Result<Cid> {
    let client = Client::connect(cluster.config()?).await?;
    let done = client.put("/open/endless/leaf", "leaf", PutOptions::default()).await?;
    let digests = digests(PROFILE, b"leaf");
    let leaf = Entry { name: "leaf".to_owned(), cid: digests.cid(), dag_size: digests.layout.dag_size() };
    send_digests(&client, "/open/endless/leaf", done.version, digests).await?;
    let mut inner = folder(PROFILE, vec![leaf])?;
    let mut blocks = inner.blocks.clone();
    for _ in 0..LEVELS {
        let entry = |name: &str| Entry { name: name.to_owned(), cid: inner.cid, dag_size: inner.dag_size };
        let outer = folder(PROFILE, vec![entry("a"), entry("b")])?;
        blocks.extend(outer.blocks.clone());
        inner = outer;
    }
    let root = digest_of(&inner.cid).context("a digest")?;
    let all = FolderBlocks { root, size: 4 << LEVELS, dag_size: inner.dag_size, blocks };
    send_folder(&client, "/open/endless/", PROFILE, all).await?;
    Ok(inner.cid)
}
