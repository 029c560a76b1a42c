//! A random mixture of kills, pauses, partitions and bad links.
//!
//! At most one metadata server and one chunk server are in trouble at a time, and now and then all of them are killed. The
//! cluster promises to survive that.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::cluster::{Cluster, ClusterOptions};
use crate::content;
use crate::net::{Fault, Net, OUTSIDE, Trouble, both_ways};
use crate::wait::until;

/// How long the cluster may need after the last fault until all servers are ready, and then until all copies are there.
pub const PEACE: Duration = Duration::from_secs(60);

/// How long a storm lasts: what `CHAOS_SECONDS` says, or else the usual time.
pub fn seconds(usual: u64) -> u64 {
    std::env::var("CHAOS_SECONDS").ok().and_then(|text| text.parse().ok()).unwrap_or(usual)
}

/// Short times, so that nodes are declared down and repaired during the storm.
pub fn options() -> ClusterOptions {
    ClusterOptions::default()
        .chunk_servers(4)
        .set("DFS_NODE_SUSPECT_MS", 2000)
        .set("DFS_NODE_DOWN_MS", 4000)
        .set("DFS_REPAIR_DELAY_MS", 2000)
        .set("DFS_TRASH_PERIOD_MS", 5000)
        .set("DFS_CHALLENGE_INTERVAL_MS", 10_000)
}

/// Strikes for so many seconds, and leaves every server running and every link healed. `between` is called before each
/// round, while that holds too, and its error ends the storm.
pub fn run(
    seed: u64,
    cluster: &Cluster,
    net: &Net,
    seconds: u64,
    mut between: impl FnMut() -> Result<()>,
) -> Result<()> {
    let ids = |role: &str| -> Result<Vec<String>> {
        Ok(cluster.role(role)?.into_iter().map(|process| process.id).collect())
    };
    let (members, nodes) = (ids("metadata-server")?, ids("chunk-server")?);
    let start = Instant::now();
    for round in 0u64.. {
        between()?;
        if start.elapsed() >= Duration::from_secs(seconds) {
            break;
        }
        let draw = |what: &str, bound: usize| {
            content::number(seed, &format!("{round} {what}"), bound as u64) as usize
        };
        let lasts = Duration::from_millis(1000 + draw("lasts", 5000) as u64);
        let at = start.elapsed().as_secs_f64();
        if draw("all", 12) == 0 {
            println!("{at:6.1} s: everything is killed and started again");
            cluster.kill_all()?;
            cluster.up_again()?;
            continue;
        }
        let mut suffering = Vec::new();
        for (what, of) in [("member", &members), ("node", &nodes)] {
            // Sometimes only one of the two has a fault.
            if draw(&format!("spare {what}"), 4) == 0 {
                continue;
            }
            let id = of[draw(what, of.len())].as_str();
            let others: Vec<&str> =
                members.iter().chain(&nodes).map(String::as_str).filter(|other| *other != id).collect();
            let blow = BLOWS[draw(&format!("blow {what}"), BLOWS.len())];
            println!("{at:6.1} s: {id} {blow:?} for {:.1} s", lasts.as_secs_f64());
            suffering.push(strike(cluster, net, id, &others, blow)?);
        }
        std::thread::sleep(lasts);
        // Heals all links first, because starting a server waits until it is ready.
        let (killed, others): (Vec<_>, Vec<_>) =
            suffering.into_iter().partition(|one| matches!(one.blow, Blow::Kill));
        for one in others.into_iter().chain(killed) {
            let id = one.id;
            heal(cluster, one).with_context(|| format!("healing {id}\n{}", cluster.log_tails(12)))?;
        }
        std::thread::sleep(Duration::from_millis(draw("rest", 2000) as u64));
    }
    Ok(())
}

/// Waits until every chunk has its copies again.
pub fn repaired(cluster: &Cluster) -> Result<()> {
    cluster
        .no_deficits(PEACE)
        .with_context(|| format!("{}\n{}", cluster_status(cluster), cluster.log_tails(12)))
}

/// Waits until every node has given a proof of possession, and none is distrusted.
pub fn proven(cluster: &Cluster) -> Result<()> {
    until("every node to pass its challenges", PEACE, || {
        let nodes = cluster.json(["node", "ls"])?;
        for node in nodes["nodes"].as_array().context("no nodes")? {
            ensure!(node["distrusted"] == false && !node["last_proof"].is_null(), "{node}");
        }
        Ok(())
    })
}

fn cluster_status(cluster: &Cluster) -> String {
    cluster.json(["cluster", "status"]).map_or_else(|error| format!("{error:#}"), |status| status.to_string())
}

/// A fault of one server.
#[derive(Clone, Copy, Debug)]
enum Blow {
    Kill,
    Pause,
    Isolate,
    Deaf,
    Mute,
    Silence,
    Slow,
    Flips,
    Resets,
}

const BLOWS: [Blow; 9] = [
    Blow::Kill,
    Blow::Pause,
    Blow::Isolate,
    Blow::Deaf,
    Blow::Mute,
    Blow::Silence,
    Blow::Slow,
    Blow::Flips,
    Blow::Resets,
];

struct Suffering<'a> {
    id: &'a str,
    blow: Blow,
    _fault: Option<Fault>,
}

fn strike<'a>(
    cluster: &Cluster,
    net: &Net,
    id: &'a str,
    others: &[&str],
    blow: Blow,
) -> Result<Suffering<'a>> {
    let everybody: Vec<&str> = others.iter().copied().chain([OUTSIDE]).collect();
    let fault = match blow {
        Blow::Kill => {
            cluster.kill_and_wait(id)?;
            None
        }
        Blow::Pause => {
            cluster.pause(id)?;
            None
        }
        Blow::Isolate => Some(net.isolate(&[id])),
        Blow::Deaf => Some(net.cut_one_way(others, &[id])),
        Blow::Mute => Some(net.cut_one_way(&[id], others)),
        Blow::Silence => Some(net.silence(id)),
        Blow::Slow => Some(net.slow(id, Duration::from_millis(150))),
        Blow::Flips => {
            let trouble = Trouble { flip: Some(2 << 20), ..Trouble::default() };
            Some(net.trouble(both_ways(&[id], &everybody), trouble))
        }
        Blow::Resets => {
            net.reset(id);
            None
        }
    };
    Ok(Suffering { id, blow, _fault: fault })
}

fn heal(cluster: &Cluster, suffering: Suffering<'_>) -> Result<()> {
    match suffering.blow {
        Blow::Kill => cluster.start_process(suffering.id),
        Blow::Pause => cluster.resume(suffering.id),
        _ => Ok(()),
    }
}
