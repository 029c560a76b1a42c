//! Partitions among the metadata servers, with a history of concurrent clients checked at the end.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::content;
use crate::ledger::Ledger;
use crate::load::Load;
use crate::net::Net;
use crate::revocation::Revocation;
use crate::scenario::Tier;
use crate::wait::until;

pub const LEADER_CUT_OFF: Scenario = Scenario {
    name: "leader-cut-off",
    about: "The leader is cut off together with its clients. They get no stale answer, and the majority \
            goes on writing. No server takes an API key that was revoked before or meanwhile.",
    run: |context| leader_cut_off(context, &ClusterOptions::default()),
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const LEADER_CUT_OFF_WITH_LEASE: Scenario = Scenario {
    name: "leader-cut-off-with-lease",
    about: "The same as leader-cut-off while reads rely on a leader lease.",
    run: |context| leader_cut_off(context, &ClusterOptions::default().set("DFS_READ_LEASE", true)),
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ONE_WAY_PARTITION: Scenario = Scenario {
    name: "one-way-partition",
    about: "Messages pass in only one direction between the leader and a follower. Writes go on, and terms \
            do not climb.",
    run: one_way_partition,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const ISOLATED_MEMBER_RETURNS: Scenario = Scenario {
    name: "isolated-member-returns",
    about: "A member that was isolated for a while returns. The leader stays, and writes do not pause for \
            an election.",
    run: isolated_member_returns,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const FIVE_VOTERS: Scenario = Scenario {
    name: "five-voters",
    about: "Two of five metadata servers die, the leader among them. Writes go on.",
    run: five_voters,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// How long a fault may stop writes if it needs an election, after which clients must find the new leader.
const ELECTED: Duration = Duration::from_secs(15);
/// How long a fault may stop writes if a majority is untouched.
const UNDISTURBED: Duration = Duration::from_secs(5);

/// A busy machine does not stop a leader for a second more often than this.
const SHORT_PAUSES: Duration = Duration::from_secs(10);

/// Makes sure that the connection is cut: a member that hears no leader says that it is not ready.
fn not_ready(cluster: &Cluster, member: &str) -> Result<()> {
    until("the member to notice", Duration::from_secs(10), || {
        let health = cluster.health(member)?;
        ensure!(matches!(health, Health::NotReady(_)), "{member}: {health:?}");
        Ok(())
    })
}

/// Waits until so many more changes are acknowledged to the wanted clients.
fn more_changes(load: &Load, count: usize, patience: Duration, wanted: impl Fn(u32) -> bool) -> Result<()> {
    let before = load.acknowledged(&wanted);
    until("changes to be acknowledged", patience, || {
        let now = load.acknowledged(&wanted) - before;
        ensure!(now >= count, "{now} of {count}");
        Ok(())
    })
}

/// Waits until a drawn number of changes more, `least` or up to twice as many, is acknowledged to the clients
/// wanted, a few at a time: work goes on steadily. The clients pause between calls, so this is many election
/// timeouts on a fast machine too.
fn work_goes_on(
    load: &Load,
    context: &Context,
    label: &str,
    least: u64,
    wanted: impl Fn(u32) -> bool,
) -> Result<()> {
    const FEW: usize = 20;
    let count = least + content::number(context.seed, label, least);
    for _ in 0..count / FEW as u64 {
        more_changes(load, FEW, ELECTED, &wanted)?;
    }
    Ok(())
}

fn leader_cut_off(context: &Context, options: &ClusterOptions) -> Result<()> {
    let (cluster, net) = Net::start(options, context.seed)?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("before")?;
    let leader = cluster.leader()?;
    let others: Vec<String> =
        cluster.names("metadata-server")?.into_iter().filter(|id| *id != leader).collect();
    let others: Vec<&str> = others.iter().map(String::as_str).collect();
    let minority: &[&str] = &[&leader];
    // Clients with even numbers know only the old leader, and the others know only the other members.
    let load = Load::start(&cluster, context.seed, 6, &[minority, &others])?;
    let (with_leader, with_others) = (|client| client % 2 == 0, |client| client % 2 == 1);
    more_changes(&load, 20, ELECTED, |_| true)?;
    let revocation = Revocation::new(&cluster, &others)?;

    // In the second round this member probably follows. Its clients lose their only connection all the same.
    for round in 0..2 {
        let (early, late) = (revocation.key()?, revocation.key()?);
        revocation.revoke(&early)?;
        let cut = net.isolate(&[&leader]);
        let start = load.now();
        // The next leader refuses it from its first answer on.
        revocation.refused_by(&early, &others)?;
        more_changes(&load, 40, ELECTED, with_others)
            .with_context(|| format!("{leader} is cut off\n{}", cluster.log_tails(12)))?;
        not_ready(&cluster, &leader)?;
        revocation.revoke(&late)?;
        revocation.refused_by(&late, &others)?;
        // The member that is cut off does not know that yet.
        let asked = revocation.keep_asking(&late, &leader)?;
        // The old leader may have acknowledged changes before it noticed. From now on it must not.
        let before = load.acknowledged(with_leader);
        work_goes_on(&load, context, &format!("rest {round}"), 100, with_others)?;
        let after = load.acknowledged(with_leader);
        ensure!(after == before, "a leader without a majority acknowledged {} changes", after - before);
        println!("{leader} cut off for {:.1} s", (load.now() - start) as f64 / 1e6);
        drop(cut);
        more_changes(&load, 10, ELECTED, with_leader)
            .with_context(|| format!("{leader} is back\n{}", cluster.log_tails(12)))?;
        revocation.refused(asked)?;
    }
    cluster.all_ready(Duration::from_secs(20))?;
    load.stop()?;
    ledger.put_some("after")?;
    ledger.check()
}

fn one_way_partition(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&ClusterOptions::default(), context.seed)?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    let load = Load::start(&cluster, context.seed, 4, &[])?;
    more_changes(&load, 20, ELECTED, |_| true)?;
    for to_follower in [true, false] {
        let leader = cluster.leader()?;
        let followers: Vec<String> =
            cluster.names("metadata-server")?.into_iter().filter(|id| *id != leader).collect();
        let label = format!("follower {to_follower}");
        let follower = &followers[content::number(context.seed, &label, followers.len() as u64) as usize];
        let (from, to) = if to_follower { (&leader, follower) } else { (follower, &leader) };
        let (before, began) = (cluster.term()?, load.now());
        let cut = net.cut_one_way(&[from], &[to]);
        let told = || format!("{from} does not reach {to}, {leader} led\n{}", cluster.log_tails(12));
        if to_follower {
            not_ready(&cluster, to)?;
        }
        work_goes_on(&load, context, &format!("during {label}"), 200, |_| true).with_context(told)?;
        let during = cluster.term()?;
        let cut_for = Duration::from_micros(load.now() - began);
        drop(cut);
        more_changes(&load, 20, ELECTED, |_| true).with_context(told)?;
        cluster.all_ready(Duration::from_secs(20))?;
        let after = cluster.term()?;
        println!(
            "{from} -/-> {to}: term {before}, {during}, {after}; {:.1} s",
            (load.now() - began) as f64 / 1e6
        );
        // The leader always has a majority, so no election is needed. One change of leader is tolerated, and one more each time
        // that a busy machine may have stopped the leader. A member that raises its term does so every one or two seconds.
        let tolerated = 2 + cut_for.as_secs() / SHORT_PAUSES.as_secs();
        ensure!(
            during <= before + tolerated && after <= during + 2,
            "terms climb: {before}, {during}, {after}; {tolerated} are tolerated in {cut_for:?}"
        );
    }
    load.stop()?;
    ledger.put_some("after")?;
    ledger.check()
}

fn isolated_member_returns(context: &Context) -> Result<()> {
    let (cluster, net) = Net::start(&ClusterOptions::default().patient_members(), context.seed)?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    let load = Load::start(&cluster, context.seed, 4, &[])?;
    more_changes(&load, 20, ELECTED, |_| true)?;
    let leader = cluster.leader()?;
    let followers: Vec<String> =
        cluster.names("metadata-server")?.into_iter().filter(|id| *id != leader).collect();
    let follower = &followers[content::number(context.seed, "follower", followers.len() as u64) as usize];
    let before = cluster.term()?;
    let cut = net.isolate(&[follower]);
    let isolated = load.now();
    not_ready(&cluster, follower)?;
    work_goes_on(&load, context, "away", 400, |_| true)?;
    drop(cut);
    let returned = load.now();
    // It is ready when it has heard the leader again. If it had a higher term, it would have told the others by then.
    cluster.all_ready(Duration::from_secs(20))?;
    work_goes_on(&load, context, "back", 100, |_| true)?;
    let settled = load.now();
    let (after, leads) = (cluster.term()?, cluster.leader()?);
    let summary = load.stop()?;
    let (away, back) = (summary.pause(isolated, returned), summary.pause(returned, settled));
    println!(
        "{follower} away: writes paused {:.2} s; back: {:.2} s; term {before} -> {after}, {leader} -> {leads}",
        away.as_secs_f64(),
        back.as_secs_f64()
    );
    ensure!(leads == leader && after == before, "{follower} unseated {leader}: term {before} -> {after}");
    ensure!(away <= UNDISTURBED && back <= UNDISTURBED, "writes paused {away:?} and {back:?}");
    ledger.put_some("after")?;
    ledger.check()
}

fn five_voters(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&ClusterOptions::default().metadata(5))?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("before")?;
    let load = Load::start(&cluster, context.seed, 4, &[])?;
    more_changes(&load, 20, ELECTED, |_| true)?;
    for round in 0..2 {
        let leader = cluster.leader()?;
        let others: Vec<String> =
            cluster.names("metadata-server")?.into_iter().filter(|id| *id != leader).collect();
        let drawn = content::number(context.seed, &format!("victim {round}"), others.len() as u64);
        let victims = [leader, others[drawn as usize].clone()];
        let start = load.now();
        for victim in &victims {
            cluster.kill_and_wait(victim)?;
        }
        more_changes(&load, 40, ELECTED, |_| true)
            .with_context(|| format!("{victims:?} are dead\n{}", cluster.log_tails(12)))?;
        println!("{victims:?} dead: 40 changes after {:.1} s", (load.now() - start) as f64 / 1e6);
        ledger.put_some(&format!("without two {round}"))?;
        for victim in &victims {
            cluster.start_process(victim)?;
        }
        more_changes(&load, 20, ELECTED, |_| true)?;
    }
    load.stop()?;
    ledger.put_some("after")?;
    ledger.check()
}
