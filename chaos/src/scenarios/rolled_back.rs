//! The whole directory of a metadata member is replaced by an older copy while there is no leader. The member looks healthy,
//! and no running leader remembers what it had acknowledged.

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::census::at_rest;
use crate::cluster::{Cluster, ClusterOptions, timed};
use crate::content;
use crate::disks::copy_tree;
use crate::ledger::Ledger;
use crate::membership::start_damaged;
use crate::membership::{Outcome, bring_back, ensure_votes, other_member, raft_id, until_remembered};
use crate::scenario::Tier;

pub const ROLLED_BACK_MEMBER: Scenario = Scenario {
    name: "rolled-back-member",
    about: "All metadata servers die, and one starts from an old copy of its directory. Nothing \
            acknowledged is lost.",
    run: rolled_back_member,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

fn rolled_back_member(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    let all = cluster.names("metadata-server")?;
    for round in 0..2 {
        let victim = &all[content::number(context.seed, &format!("victim {round}"), 3) as usize];
        let other = other_member(&cluster, victim, context.seed.wrapping_add(round))?;
        let third = all.iter().find(|id| *id != victim && **id != other).context("a third member")?;
        one_round(&cluster, &ledger, round, victim, &other, third, &all).with_context(|| {
            format!("round {round}: {victim} went back, {other} started with it, then {third}")
        })?;
        ensure_votes(&cluster, victim, &ledger, context.seed)?;
    }
    ledger.check()
}

/// In the first round all three members have the entries that the victim lost. In the second round only the victim and
/// the third member had the last of them. So the victim and the other one do not know these entries, and must not form
/// a majority. The other member remembers how far the victim had been, and tells it.
fn one_round(
    cluster: &Cluster,
    ledger: &Ledger<'_>,
    round: u64,
    victim: &str,
    other: &str,
    third: &str,
    all: &[String],
) -> Result<()> {
    ledger.put_some(&format!("{round} before"))?;
    let old = raft_id(cluster, victim)?;
    let data = cluster.process(victim)?.data_dir;
    let kept = cluster.scratch().join(format!("kept{round}"));
    cluster.stop_process(victim)?;
    copy_tree(&data, &kept)?;
    cluster.start_process(victim)?;
    ledger.put_some(&format!("{round} lost"))?;
    if round == 1 {
        until_remembered(&cluster.process(other)?.data_dir)?;
        cluster.kill_and_wait(other)?;
        ledger.put_some(&format!("{round} known to two"))?;
    } else {
        // A put waits for two members only, and the victim may be one of them.
        at_rest(cluster)?;
    }
    cluster.kill_these(all)?;
    std::fs::remove_dir_all(&data)?;
    copy_tree(&kept, &data)?;

    let other_starting = cluster.begin_start(other)?;
    let outcome = if round == 1 {
        let (outcome, _starting) = start_damaged(cluster, victim)?;
        ensure!(outcome == Outcome::Blank, "{victim} went back, and {other} did not tell it");
        let output = timed(&mut cluster.command(["bucket", "create", "must-not-be", "--timeout", "10"]))?;
        ensure!(!output.status.success(), "{other} and the blank {victim} made a majority");
        cluster.start_process(third)?;
        outcome
    } else {
        let _second = cluster.begin_start(victim)?;
        cluster.start_process(third)?;
        let (outcome, _starting) = start_damaged(cluster, victim)?;
        outcome
    };
    drop(other_starting);
    println!("  round {round}: {victim} went back, {other} and {third} have it: {outcome:?}");
    ledger.put_some(&format!("{round} after")).with_context(|| cluster.log_tails(12))?;
    ledger.check().with_context(|| cluster.log_tails(12))?;
    if outcome == Outcome::Blank {
        bring_back(cluster, victim, &old)?;
    }
    Ok(())
}
