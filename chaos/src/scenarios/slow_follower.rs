//! A follower behind a slow link.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{ClusterOptions, Health};
use crate::content;
use crate::net::{Net, Trouble, links};
use crate::scenario::Tier;
use crate::scrape::Scrape;
use crate::wait::until;

pub const SLOW_FOLLOWER: Scenario = Scenario {
    name: "slow-follower",
    about: "A follower returns with a backlog, behind a link on which a batch takes many heartbeat intervals. \
            It catches up, and is not ready before it has.",
    run: slow_follower,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// Files of this size are stored in the log.
const LENGTH: u64 = 16_000;
const FILES: usize = 200;
const BYTES_PER_SECOND: u64 = 400_000;

fn slow_follower(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    cluster.dfsctl(["bucket", "create", "backlog"])?;
    let leader = cluster.leader()?;
    let mut others = cluster.names("metadata-server")?;
    let late = others.iter().position(|id| *id != leader).context("a follower")?;
    let late = others.remove(late);
    cluster.stop_process(&late)?;

    let folder = cluster.scratch().join("files");
    std::fs::create_dir_all(&folder)?;
    for name in (0..FILES).map(|number| number.to_string()) {
        content::write_file(&folder.join(&name), context.seed, &name, LENGTH)?;
    }
    cluster.dfsctl([
        Path::new("put"),
        Path::new("-r"),
        Path::new("-T"),
        &folder,
        Path::new("dfs://backlog/"),
    ])?;
    let applied = |id: &str| {
        let scrape = Scrape::of(&cluster, &cluster.process(id)?)?;
        scrape.value("fs_raft_applied_index").context("fs_raft_applied_index")
    };
    let backlog = applied(&cluster.leader()?)?;

    let slow = links(&others.iter().map(String::as_str).collect::<Vec<_>>(), &[&late]);
    let _fault = net.trouble(slow.clone(), Trouble::throttle(BYTES_PER_SECOND));
    let before = net.carried(&slow);
    let _starting = cluster.begin_start(&late)?;
    until("the follower to be ready", Duration::from_secs(120), || {
        let health = cluster.health(&late)?;
        ensure!(health == Health::Ready, "{health:?}");
        Ok(())
    })
    .with_context(|| cluster.log_tails(12))?;
    let reached = applied(&late)?;
    ensure!(reached >= backlog, "{late} is ready at entry {reached} of {backlog}");
    let sent = net.carried(&slow) - before;
    println!("  {sent} bytes were sent for {} bytes of files", LENGTH * FILES as u64);
    Ok(())
}
