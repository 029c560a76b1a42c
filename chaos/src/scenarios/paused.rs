//! A leader that is paused while the others go on. When it wakes, it does not know that it was replaced.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dfs_types::limits::ELECTION_MAX_MS;

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::content;
use crate::curl::Curl;
use crate::ledger::Ledger;
use crate::scenario::Tier;
use crate::wait::until;

pub const PAUSED_LEADER: Scenario = Scenario {
    name: "paused-leader",
    about: "The leader is paused for three election timeouts. Writes go on, and when it wakes it gives no \
            stale answer.",
    run: paused_leader,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

const READERS: usize = 8;
const ROUNDS: usize = 3;

fn paused_leader(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("before")?;
    for round in 0..ROUNDS {
        let leader = cluster.leader()?;
        let old = Curl::at(&cluster, &cluster.process(&leader)?)?;
        cluster.pause(&leader)?;
        let since = Instant::now();
        let label = format!("while {leader} is paused {round}");
        ledger.put_some(&label).with_context(|| cluster.log_tails(12))?;
        let pause = Duration::from_millis(3 * ELECTION_MAX_MS + content::number(context.seed, &label, 1000));
        std::thread::sleep(pause.saturating_sub(since.elapsed()));

        // Every answer contains what was acknowledged meanwhile. An error is fine too.
        let prefix = format!("/files?prefix=/ledger/while%20{leader}%20is%20paused%20{round}");
        std::thread::scope(|scope| -> Result<()> {
            let readers: Vec<_> = (0..READERS).map(|_| scope.spawn(|| old.get(&prefix))).collect();
            cluster.resume(&leader)?;
            for reader in readers {
                let (code, answer) = reader.join().expect("a reader does not panic")?;
                let fresh = code == 200 && answer.contains(&label);
                ensure!(fresh || matches!(code, 503 | 504), "{leader} woke and answered {code}: {answer}");
            }
            Ok(())
        })?;
        until(&format!("{leader} taking part again"), Duration::from_secs(30), || {
            let health = cluster.health(&leader)?;
            ensure!(health == Health::Ready, "{health:?}");
            Ok(())
        })?;
        ledger.put_some(&format!("after {round}"))?;
        ledger.check()?;
    }
    Ok(())
}
