//! A router that takes only small packets, between the leader and its followers. Heartbeats pass, and no change with
//! content reaches the followers.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dfs_types::limits::NODE_SUSPECT_MS;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Process, checked};
use crate::content;
use crate::net::{Net, Trouble, both_ways};
use crate::scenario::Tier;
use crate::wait::{throughout, until};

pub const LARGE_PACKETS_VANISH: Scenario = Scenario {
    name: "large-packets-vanish",
    about: "Packets above 1,000 bytes vanish between the leader and its followers. Another member takes over, \
            and later commands do not wait for the old leader.",
    run: large_packets_vanish,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const NODES_FOLLOW_THE_LEADER: Scenario = Scenario {
    name: "nodes-follow-the-leader",
    about: "The leader that all chunk servers report to loses large packets to its followers, and later one \
            loses all packets. The chunk servers find each successor, and no put fails there.",
    run: nodes_follow_the_leader,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// The metadata servers keep a file of this size themselves, so each put is one large message to the followers.
const LENGTH: u64 = 12_000;
const COMMANDS: usize = 11;
/// How much longer a command may take than before the fault. One that waits for the old leader takes 6 s longer. On two slow
/// cores, every command can take 3 s.
const NOBODY_WAITS: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(120);

/// The old leader still takes calls, and can pass none of them on. Each `dfsctl` is a new process, and asked the first
/// server of its configuration first. While that was the old leader, every command took about 7 s.
fn large_packets_vanish(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    cluster.dfsctl(["bucket", "create", "large"])?;
    let source = cluster.scratch().join("source");
    content::write_file(&source, context.seed, "source", LENGTH)?;
    let leader = cluster.leader()?;
    let config = asks_first(&cluster, &leader)?;
    let put = |name: &str| -> Result<Duration> {
        let target = format!("dfs://large/{name}");
        let mut command = cluster.command([Path::new("put"), &source, Path::new(&target)]);
        // What earlier commands noted about the servers must not help.
        command.env("DFSCTL_CONFIG", &config).env("XDG_STATE_HOME", cluster.scratch().join("state"));
        let start = Instant::now();
        checked(&target, command.output()?)?;
        Ok(start.elapsed())
    };
    let usual = ["before-1", "before-2", "before-3"].into_iter().map(put).collect::<Result<Vec<_>>>()?;
    let usual = usual.into_iter().max().unwrap_or_default();

    let followers: Vec<String> =
        cluster.names("metadata-server")?.into_iter().filter(|id| *id != leader).collect();
    let followers: Vec<&str> = followers.iter().map(String::as_str).collect();
    let trouble = Trouble { largest: Some(1000), ..Trouble::default() };
    let fault = net.trouble(both_ways(&[&leader], &followers), trouble);
    let mut tries = 0;
    let first = until("another member to take over", PATIENCE, || {
        tries += 1;
        let took = put(&format!("first-{tries}"))?;
        let (now, vanished) = (cluster.leader()?, net.vanished());
        ensure!(now != leader && vanished > 0, "{now} leads, and {vanished} messages vanished");
        Ok(took)
    })
    .with_context(|| cluster.log_tails(12))?;

    let names: Vec<String> = (0..COMMANDS).map(|number| format!("later-{number}")).collect();
    let took = names.iter().map(|name| put(name)).collect::<Result<Vec<_>>>();
    let mut took = took.with_context(|| cluster.log_tails(12))?;
    took.sort_unstable();
    let median = took[COMMANDS / 2];
    println!(
        "  nothing large gets past {leader}: the first put took {first:?}, later ones {median:?}, and before {usual:?}"
    );
    ensure!(
        median < usual + NOBODY_WAITS,
        "every command waits for {leader}: {took:?}, and {usual:?} before\n{}",
        cluster.log_tails(12)
    );

    drop(fault);
    cluster.all_ready(Duration::from_secs(60))?;
    for name in &names {
        let back = cluster.dfsctl(["cat", &format!("dfs://large/{name}")])?;
        content::check_reader(&back[..], context.seed, "source", LENGTH).with_context(|| name.clone())?;
    }
    Ok(())
}

/// A replaced leader that hears nothing of its successor must not keep the chunk servers' heartbeats. The successor would
/// refuse puts with "0 are up".
fn nodes_follow_the_leader(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    cluster.dfsctl(["bucket", "create", "large"])?;
    let (source, mut puts) = (cluster.scratch().join("source"), 0);
    let nodes = cluster.names("chunk-server")?;
    let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
    let troubles =
        [Trouble { largest: Some(1000), ..Trouble::default() }, Trouble { cut: true, ..Trouble::default() }];
    for trouble in troubles {
        let leader = cluster.leader()?;
        let followers: Vec<String> =
            cluster.names("metadata-server")?.into_iter().filter(|id| *id != leader).collect();
        let followers: Vec<&str> = followers.iter().map(String::as_str).collect();
        let detour = net.cut(&nodes, &followers);
        // The first one may have been on its way.
        next_heartbeats(&cluster)?;
        next_heartbeats(&cluster)?;
        drop(detour);

        let config = asks_first(&cluster, followers[0])?;
        let mut put = |length: u64| -> Result<()> {
            puts += 1;
            let target = format!("dfs://large/{puts}");
            content::write_file(&source, context.seed, &target, length)?;
            let mut command = cluster.command([Path::new("put"), &source, Path::new(&target)]);
            command.env("DFSCTL_CONFIG", &config);
            checked(&target, command.env("XDG_STATE_HOME", cluster.scratch().join("state")).output()?)
                .map(drop)
        };
        let fault = net.trouble(both_ways(&[&leader], &followers), trouble);
        // Only another leader can commit this.
        until("another member to take over", PATIENCE, || put(LENGTH))
            .with_context(|| cluster.log_tails(12))?;
        let until_suspect = Duration::from_millis(NODE_SUSPECT_MS + 2_000);
        throughout("puts of chunks", until_suspect, || put(100_000))
            .with_context(|| cluster.log_tails(12))?;
        put(100_000).with_context(|| cluster.log_tails(12))?;
        drop(fault);
        cluster.all_ready(PATIENCE)?;
    }
    Ok(())
}

/// Waits until the leader has heard every chunk server once more.
fn next_heartbeats(cluster: &Cluster) -> Result<()> {
    let heard = || -> Result<Vec<String>> {
        let listed = cluster.json(["node", "ls"])?;
        let nodes = listed["nodes"].as_array().context("nodes")?;
        Ok(nodes.iter().map(|node| node["last_heartbeat"].to_string()).collect())
    };
    let before = heard()?;
    until("a heartbeat of every chunk server", PATIENCE, || {
        let now = heard()?;
        ensure!(now.iter().zip(&before).all(|(now, before)| now != before), "{now:?}");
        Ok(())
    })
}

/// A configuration of `dfsctl` that names this metadata server first.
fn asks_first(cluster: &Cluster, name: &str) -> Result<PathBuf> {
    let mut servers = cluster.role("metadata-server")?;
    servers.sort_by_key(|server| server.id != name);
    let address = |server: &Process| server.addresses.get("api").cloned().context("an address");
    let addresses = servers.iter().map(address).collect::<Result<Vec<String>>>()?;
    let text = std::fs::read_to_string(cluster.data_dir().join("dfsctl.toml"))?;
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let line = lines.iter_mut().find(|line| line.starts_with("metadata = ")).context("metadata")?;
    *line = format!("metadata = {addresses:?}");
    // Beside the other one, because the paths in it are relative.
    let path = cluster.data_dir().join("asks-first.toml");
    std::fs::write(&path, lines.join("\n"))?;
    Ok(path)
}
