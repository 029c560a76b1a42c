//! Metadata members that lose their disk or a part of it. They must not vote with what is left, and one command brings them
//! back.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health, Starting};
use crate::content;
use crate::disks::copy_tree;
use crate::ledger::Ledger;
use crate::membership::{
    Outcome, PATIENCE, bring_back, ensure_out, ensure_votes, is_blank, members, other_member, raft_id,
    until_blank, victim,
};
use crate::scenario::Tier;
use crate::wait::{throughout, until};

pub const WIPED_MEMBER: Scenario = Scenario {
    name: "wiped-member",
    about: "A metadata member loses its disk. It does not vote while it is blank, and one command brings it \
            back.",
    run: wiped_member,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const CUT_LOG: Scenario = Scenario {
    name: "cut-log",
    about: "The log of a metadata member goes back in time, then its whole disk. It does not vote from what \
            it lost.",
    run: cut_log,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const MEMBERS_CHANGE: Scenario = Scenario {
    name: "members-change",
    about: "Metadata members are removed and added again, the leader first. Then two are removed for good. \
            All files stay.",
    run: members_change,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// Kills one more member. Now there is a majority only if the blank member votes, which it must not.
fn ensure_no_vote(cluster: &Cluster, blank: &str, seed: u64) -> Result<()> {
    let other = other_member(cluster, blank, seed)?;
    cluster.kill_and_wait(&other)?;
    // Each of them waits for a leader until its time is over.
    let status = cluster.spawn(["cluster", "status", "--timeout", "10"])?;
    let create = cluster.spawn(["bucket", "create", "must-not-be", "--timeout", "10"])?;
    for (what, command) in [("status", status), ("create", create)] {
        let output = command.wait_with_output()?;
        ensure!(!output.status.success(), "{what} worked with one member of three and the blank {blank}");
    }
    ensure!(cluster.health(blank)? != Health::Ready, "{blank} takes part in a cluster it was not added to");
    cluster.start_process(&other)
}

fn wiped_member(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("before")?;
    let victim = victim(&cluster, context.seed)?;
    let old = raft_id(&cluster, &victim)?;
    cluster.kill_and_wait(&victim)?;
    std::fs::remove_dir_all(cluster.process(&victim)?.data_dir)?;
    let _starting = cluster.begin_start(&victim)?;
    until_blank(&cluster, &victim)?;

    ledger.put_some("while it is blank")?;
    ledger.check()?;
    ensure_out(&cluster, &victim, &old)?;
    ensure_no_vote(&cluster, &victim, context.seed)?;
    ledger.put_some("with a majority again")?;
    bring_back(&cluster, &victim, &old)?;
    ensure_votes(&cluster, &victim, &ledger, context.seed)
}

/// First only the log goes back in time. At its start the member sees from the witness file that entries are missing,
/// and gives up its raft id. Then the whole disk goes back, with the witness. If the leader has an acknowledgement
/// from this member for lost entries, the member learns it with the first message, and gives up its raft id too. A
/// leader that was elected later has no such acknowledgement. It sends the lost entries again before the member can
/// vote for somebody who lacks them.
fn cut_log(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default())?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    for (round, parts) in [["log"].as_slice(), &[]].into_iter().enumerate() {
        let seed = context.seed.wrapping_add(round as u64);
        ledger.put_some(&format!("{round} before"))?;
        let victim = victim(&cluster, seed)?;
        let old = raft_id(&cluster, &victim)?;
        let data = cluster.process(&victim)?.data_dir;
        let kept = cluster.scratch().join(format!("kept{round}"));
        cluster.stop_process(&victim)?;
        copy_tree(&data, &kept)?;
        cluster.start_process(&victim)?;
        ledger.put_some(&format!("{round} lost"))?;
        cluster.stop_process(&victim)?;
        if parts.is_empty() {
            std::fs::remove_dir_all(&data)?;
            copy_tree(&kept, &data)?;
        }
        for part in parts {
            std::fs::remove_dir_all(data.join(part))?;
            copy_tree(&kept.join(part), &data.join(part))?;
        }

        let (outcome, _starting) = start_forgetful(&cluster, &victim)
            .with_context(|| format!("{victim} lost {parts:?} (nothing named: everything)"))?;
        println!("  {victim} lost {parts:?}: {outcome:?}");
        ensure!(outcome == Outcome::Blank || parts.is_empty(), "{victim} did not see that its log is cut");
        ledger.put_some(&format!("{round} after the loss"))?;
        ledger.check()?;
        match outcome {
            Outcome::Blank => {
                ensure_out(&cluster, &victim, &old)?;
                ensure_no_vote(&cluster, &victim, seed)?;
                bring_back(&cluster, &victim, &old)?;
            }
            Outcome::CaughtUp => {}
        }
        ensure_votes(&cluster, &victim, &ledger, seed)?;
    }
    Ok(())
}

/// Starts a member that has lost a part of its log. If it learns this only from the leader, it ends, and is blank
/// after the next start.
fn start_forgetful(cluster: &Cluster, name: &str) -> Result<(Outcome, Starting)> {
    let first = cluster.begin_start(name)?;
    let found = until(&format!("{name} finding out that it lost entries"), PATIENCE, || {
        match cluster.health(name)? {
            Health::NotReady(why) if is_blank(&why) => Ok(Some(Outcome::Blank)),
            Health::Ready if first.is_over()? => Ok(Some(Outcome::CaughtUp)),
            Health::Gone if first.is_over()? => Ok(None),
            other => bail!("{other:?}"),
        }
    })
    .with_context(|| cluster.log_tails(12))?;
    if let Some(outcome) = found {
        return Ok((outcome, first));
    }
    let second = cluster.begin_start(name)?;
    until_blank(cluster, name)?;
    Ok((Outcome::Blank, second))
}

/// Puts a file with that name, and reads all files that were put before.
fn put_and_read(cluster: &Cluster, seed: u64, labels: &mut Vec<String>, label: &str) -> Result<()> {
    const LENGTH: u64 = 5 << 20;
    let source = cluster.scratch().join("source");
    content::write_file(&source, seed, label, LENGTH)?;
    cluster.dfsctl([Path::new("put"), &source, Path::new(&format!("dfs://members/{label}"))])?;
    labels.push(label.to_owned());
    for label in labels {
        let back = cluster.dfsctl(["cat", &format!("dfs://members/{label}")])?;
        content::check_reader(&back[..], seed, label, LENGTH)?;
    }
    Ok(())
}

fn take_out(cluster: &Cluster, name: &str) -> Result<()> {
    let before = members(cluster)?.len();
    cluster.dfsctl(["cluster", "members", "remove", name]).with_context(|| cluster.log_tails(12))?;
    until(&format!("the others without {name}"), PATIENCE, || {
        let all = members(cluster)?;
        let well = all.iter().all(|member| member.name != name && member.reachable);
        ensure!(all.len() == before - 1 && well && cluster.leader()? != name, "{all:?}");
        Ok(())
    })?;
    until(&format!("{name} to say that it is out"), PATIENCE, || match cluster.health(name)? {
        Health::NotReady(why) => {
            println!("  {name}: {why}");
            Ok(())
        }
        other => bail!("{other:?}"),
    })
}

fn members_change(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().patient_members())?;
    cluster.dfsctl(["bucket", "create", "members"])?;
    let (seed, mut labels) = (context.seed, Vec::new());
    put_and_read(&cluster, seed, &mut labels, "before")?;
    let leader = cluster.leader()?;
    for name in [leader.clone(), other_member(&cluster, &leader, seed)?] {
        take_out(&cluster, &name)?;
        put_and_read(&cluster, seed, &mut labels, &format!("without {name}"))?;
        // It goes on running, and must not replace the leader.
        let term = |status: serde_json::Value| (status["term"].clone(), status["leader"].clone());
        let before = term(cluster.json(["cluster", "status"])?);
        throughout("the lead stays", Duration::from_secs(5), || {
            let now = term(cluster.json(["cluster", "status"])?);
            ensure!(now == before, "{before:?} became {now:?}");
            Ok(())
        })?;
        let address = cluster.process(&name)?.addresses["api"].clone();
        cluster
            .dfsctl(["cluster", "members", "add", &name, &address])
            .with_context(|| cluster.log_tails(12))?;
        until(&format!("{name} to be ready again"), PATIENCE, || {
            let all = members(&cluster)?;
            ensure!(all.len() == 3 && all.iter().all(|member| member.votes && member.reachable), "{all:?}");
            ensure!(cluster.health(&name)? == Health::Ready, "{:?}", cluster.health(&name)?);
            Ok(())
        })?;
        put_and_read(&cluster, seed, &mut labels, &format!("with {name}"))?;
    }
    let stays = victim(&cluster, seed)?;
    for name in cluster.names("metadata-server")? {
        if name != stays {
            take_out(&cluster, &name)?;
            cluster.stop_process(&name)?;
        }
    }
    put_and_read(&cluster, seed, &mut labels, "alone")?;
    let refused = cluster.command(["cluster", "members", "remove", &stays]).output()?;
    ensure!(refused.status.code() == Some(4), "the last member: {refused:?}");
    // `dev up` used to wait for the members that were taken out, and to fail for good.
    cluster.up_again().with_context(|| cluster.log_tails(12))?;
    ensure!(cluster.names("metadata-server")? == [stays], "members that were taken out run again");
    put_and_read(&cluster, seed, &mut labels, "still alone")
}
