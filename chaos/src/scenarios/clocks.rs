//! The wall clock of one metadata server jumps while it runs.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario, rounds};
use crate::cluster::{Cluster, ClusterOptions};
use crate::faults::clock::WallClock;
use crate::ledger::Ledger;
use crate::membership::victim;
use crate::scenario::Weight;
use crate::wait::until;

pub const CLOCK_JUMPS: Scenario = Scenario {
    name: "clock-jumps",
    about: "The wall clock of a metadata server jumps by hours and days. No put fails, and nothing expires \
            early.",
    run: clock_jumps,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// Puts during each jump.
const PUTS: usize = 12;
const PATIENCE: Duration = Duration::from_secs(40);

fn clock_jumps(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().patient_members())?;
    let clock = WallClock::new(&cluster.scratch())?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put(2)?;
    let kept = Kept::new(&cluster)?;
    // With an even seed this is the leader. After its restart another member leads, so members are restarted with this
    // clock until one of them leads.
    let victim = match context.seed % 2 {
        0 => leader_with(&cluster, &clock)?,
        _ => {
            let follower = victim(&cluster, context.seed)?;
            cluster.stop_process(&follower)?;
            cluster.start_with(std::slice::from_ref(&follower), &clock.environment())?;
            follower
        }
    };
    let leads = cluster.leader()? == victim;
    println!("  the clock of {victim} jumps; it {}", if leads { "leads" } else { "follows" });
    for turn in 0..rounds("CHAOS_CLOCK_ROUNDS", 1) {
        let stays = || {
            lead_stays(&cluster, &clock, &ledger, &kept)
                .with_context(|| format!("turn {turn}, with the clock of {victim}\n{}", cluster.log_tails(8)))
        };
        // The disk of a busy machine can stand still for seconds, and that costs the lead too. But it hardly happens twice in
        // a row, and a fault in how clocks are used shows each time.
        if !stays()? {
            if leads {
                leader_with(&cluster, &clock)?;
            }
            ensure!(stays()?, "the lead has changed again: a wall clock has no say in that");
        }
    }
    Ok(())
}

/// The clock jumps while files are put, and is right again at the end. Returns whether the same member leads then.
fn lead_stays(cluster: &Cluster, clock: &WallClock, ledger: &Ledger<'_>, kept: &Kept) -> Result<bool> {
    let before = cluster.leader()?;
    for seconds in [HOUR, -HOUR, DAY, -DAY, 0] {
        let enough = ledger.acknowledged() + PUTS;
        ledger
            .under_load(3, || {
                clock.jump(seconds)?;
                until("puts to go on", PATIENCE, || {
                    ensure!(ledger.acknowledged() >= enough, "{} of {enough}", ledger.acknowledged());
                    Ok(())
                })
            })
            .and_then(|()| {
                let failures = ledger.failures();
                ensure!(failures.is_empty(), "puts failed: {failures:?}");
                ledger.check()?;
                kept.check(cluster)
            })
            .with_context(|| format!("{seconds:+} s"))?;
    }
    let after = cluster.leader()?;
    println!("  {before} led before the jumps, and {after} leads after them");
    Ok(after == before)
}

/// Restarts members with the clock until one of them leads.
fn leader_with(cluster: &Cluster, clock: &WallClock) -> Result<String> {
    let mut with = Vec::new();
    loop {
        let leader = cluster.leader()?;
        if with.contains(&leader) {
            return Ok(leader);
        }
        cluster.stop_process(&leader)?;
        cluster.start_with(std::slice::from_ref(&leader), &clock.environment())?;
        with.push(leader);
    }
}

/// Puts an older version and a deleted file, which are kept for 24 hours by default.
struct Kept;

impl Kept {
    fn new(cluster: &Cluster) -> Result<Self> {
        cluster.dfsctl(["bucket", "create", "kept"])?;
        let source = cluster.scratch().join("kept");
        let source = source.to_str().context("a UTF-8 folder")?;
        for text in ["old", "new"] {
            std::fs::write(source, text.repeat(30_000))?;
            cluster.dfsctl(["put", source, "dfs://kept/versions"])?;
        }
        cluster.dfsctl(["put", source, "dfs://kept/deleted"])?;
        cluster.dfsctl(["rm", "dfs://kept/deleted"])?;
        let kept = Self;
        kept.check(cluster)?;
        Ok(kept)
    }

    fn check(&self, cluster: &Cluster) -> Result<()> {
        let answer = cluster.json(["stat", "--versions", "dfs://kept/versions"])?;
        let versions = answer["versions"].as_array().context("versions")?;
        ensure!(versions.len() == 2, "the older version went early: {answer}");
        for version in versions {
            let number = version["version"].to_string();
            let number = number.trim_matches('"');
            let bytes = cluster.dfsctl(["get", "--version", number, "dfs://kept/versions", "-"])?;
            ensure!(bytes.len() == 90_000, "version {number} has {} bytes", bytes.len());
        }
        cluster.dfsctl(["stat", "--deleted", "dfs://kept/deleted"]).context("the deleted file went early")?;
        Ok(())
    }
}
