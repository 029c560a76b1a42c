//! fsync that fails, reads that fail, and processes that end at an fsync.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use super::{Context, Scenario, amount};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::content;
use crate::faults::shim::{Action, Op, Rule, Shim, shimmed};
use crate::ledger::Ledger;
use crate::membership::{Member, PATIENCE, answering_members, other_member, victim};
use crate::scenario::{Tier, Weight};
use crate::wait::until;

pub const FSYNC_FAILS: Scenario = Scenario {
    name: "fsync-fails",
    about: "fsync fails on the Raft log, its witness or a segment, and reads of a segment fail. Nothing is \
            acknowledged that is not stored.",
    run: fsync_fails,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

pub const CRASH_AT_EACH_SYNC: Scenario = Scenario {
    name: "crash-at-each-sync",
    about: "A server is killed at the n-th fsync of its life, for many n. Nothing acknowledged is lost.",
    run: crash_at_each_sync,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

const WRITERS: usize = 3;

fn path_text(path: &Path) -> Result<String> {
    Ok(path.to_str().context("a UTF-8 folder")?.to_owned())
}

fn until_gone(cluster: &Cluster, id: &str) -> Result<()> {
    until(&format!("{id} to end"), PATIENCE, || match cluster.health(id)? {
        Health::Gone => Ok(()),
        other => bail!("{other:?}"),
    })
    .with_context(|| cluster.log_tails(8))
}

/// Fails unless all members are there, each with the Raft id that it had.
fn same_members(cluster: &Cluster, before: &[Member]) -> Result<()> {
    let now = answering_members(cluster)?;
    ensure!(now == before, "{now:?}, and before {before:?}");
    Ok(())
}

fn fsync_fails(context: &Context) -> Result<()> {
    let (_folder, shim, cluster) = shimmed(ClusterOptions::default().chunk_servers(4))?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put(3)?;
    for (round, part) in ["log/", "slots"].into_iter().enumerate() {
        member_fails(&cluster, &shim, &ledger, part, context.seed.wrapping_add(round as u64))
            .with_context(|| format!("EIO on fsync of {part} of a metadata server"))?;
    }
    let node = format!("n{}", 1 + content::number(context.seed, "node", 4));
    segment_fails(&cluster, &shim, &ledger, &node)
        .with_context(|| format!("EIO on fsync of a segment of {node}"))?;
    reads_fail(&cluster, &shim, &ledger).context("EIO on reads of segments")
}

/// One fsync of `part` fails, and the next would succeed. The member must end all the same. The others go on, and
/// after a restart the member has everything.
fn member_fails(cluster: &Cluster, shim: &Shim, ledger: &Ledger<'_>, part: &str, seed: u64) -> Result<()> {
    let victim = victim(cluster, seed)?;
    let before = answering_members(cluster)?;
    let path = path_text(&cluster.process(&victim)?.data_dir.join(part))?;
    ledger.under_load(WRITERS, || {
        shim.set(&[Rule { op: Op::Sync, action: Action::Fail, from: 3, once: true, part: &path }])?;
        until_gone(cluster, &victim)
    })?;
    let hits = shim.hits()?;
    ensure!(hits.len() == 1, "{victim} ended, but the failed calls were {hits:?}");
    println!("  {victim} ended at {}", hits[0]);
    shim.set(&[])?;
    ledger.put(2).context("the others go on")?;
    cluster.start_process(&victim).with_context(|| cluster.log_tails(12))?;
    ledger.check()?;
    same_members(cluster, &before).with_context(|| format!("{victim} came back as somebody else"))?;
    // Now the cluster needs its log.
    let other = other_member(cluster, &victim, seed)?;
    cluster.kill_and_wait(&other)?;
    ledger.put(1).with_context(|| cluster.log_tails(12))?;
    ledger.check()?;
    cluster.start_process(&other)
}

/// The fsync of a segment fails once during puts. The node does not acknowledge the chunks that waited for it, the puts
/// succeed with other nodes, and after a restart the node reports only chunks that it has.
fn segment_fails(cluster: &Cluster, shim: &Shim, ledger: &Ledger<'_>, node: &str) -> Result<()> {
    let segments = cluster.process(node)?.data_dir.join("segments");
    let path = path_text(&segments)?;
    let failures = ledger.failures().len();
    ledger.under_load(WRITERS, || {
        shim.set(&[Rule { op: Op::Sync, action: Action::Fail, from: 2, once: true, part: &path }])?;
        let hit = until("a segment's fsync to fail", PATIENCE, || {
            shim.hits()?.pop().with_context(|| format!("no fsync of a segment of {node}"))
        })?;
        println!("  {node}: {hit}");
        let segment = PathBuf::from(hit.splitn(3, ' ').nth(2).context("a path in the hit")?);
        // The segment is marked as bad on the disk, or its good records have already been moved.
        until("the segment to be poisoned", PATIENCE, || {
            ensure!(
                segment.with_extension("poison").exists() || !segment.exists(),
                "{} goes on as if nothing had been",
                segment.display()
            );
            Ok(())
        })?;
        // Long enough for the affected puts to end.
        let enough = ledger.acknowledged() + 15;
        until("more puts", PATIENCE, || {
            ensure!(ledger.acknowledged() >= enough, "{} acknowledged", ledger.acknowledged());
            Ok(())
        })
    })?;
    shim.set(&[])?;
    let failed = ledger.failures().split_off(failures);
    ensure!(failed.is_empty(), "puts failed that three other nodes could take: {failed:?}");
    cluster.kill_these(&[node.to_owned()])?;
    cluster.start_process(node)?;
    ledger.check()?;
    truthful(cluster, ledger, node)
}

/// Every file has all its copies, and each listed copy exists. To show this, all files are read with only two nodes
/// alive.
fn truthful(cluster: &Cluster, ledger: &Ledger<'_>, node: &str) -> Result<()> {
    full_copies(cluster, ledger)?;
    let others: Vec<String> = cluster.names("chunk-server")?.into_iter().filter(|id| id != node).collect();
    // With three copies on four nodes, any two nodes have everything.
    let dead = &others[..2];
    cluster.kill_these(dead)?;
    ledger.check().with_context(|| format!("only {node} and {} are left", others[2]))?;
    cluster.start_all(dead)
}

/// Waits until the metadata service counts all copies. [`truthful`] shows whether it counts correctly. Counting on the
/// disks would include the chunks of interrupted puts.
fn full_copies(cluster: &Cluster, ledger: &Ledger<'_>) -> Result<()> {
    until("all copies of every file", Duration::from_secs(90), || ledger.at_target())
        .with_context(|| cluster.log_tails(12))
}

/// Reads from a disk fail. Readers get the chunks from other nodes, and when the disk works again, all copies are
/// complete. Readers choose the node, so this tries one node after another until one was asked.
fn reads_fail(cluster: &Cluster, shim: &Shim, ledger: &Ledger<'_>) -> Result<()> {
    for node in cluster.names("chunk-server")? {
        let path = path_text(&cluster.process(&node)?.data_dir.join("segments"))?;
        shim.set(&[Rule { op: Op::Read, action: Action::Fail, from: 1, once: false, part: &path }])?;
        for _ in 0..2 {
            ledger.check().with_context(|| format!("{node} cannot read its segments"))?;
        }
        let hits = shim.hits()?.len();
        shim.set(&[])?;
        if hits > 0 {
            println!("  {hits} reads of {node} failed, every file was read");
            return truthful(cluster, ledger, &node);
        }
    }
    bail!("no node was read from: this tested nothing")
}

/// Calls are counted from the start of the process, so the first syncs belong to its recovery.
fn crash_at_each_sync(context: &Context) -> Result<()> {
    let (_folder, shim, cluster) = shimmed(ClusterOptions::default().chunk_servers(3))?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put(3)?;
    let before = answering_members(&cluster)?;
    let steps = amount("CHAOS_SYNC_STEPS", 8, 24);
    let (mut n, mut struck) = (1, 0);
    for step in 0..steps {
        let role = ["metadata-server", "chunk-server"][(step % 2) as usize];
        let names = cluster.names(role)?;
        let victim =
            &names[content::number(context.seed, &format!("victim {step}"), names.len() as u64) as usize];
        let data = path_text(&cluster.process(victim)?.data_dir)?;
        let action = match content::number(context.seed, &format!("action {step}"), 2) {
            0 => Action::Kill,
            _ => Action::KillAfter,
        };
        cluster.kill_these(std::slice::from_ref(victim))?;
        let begun = Instant::now();
        let _starting = ledger.under_load(WRITERS, || {
            shim.set(&[Rule { op: Op::Sync, action, from: n, once: true, part: &data }])?;
            let starting = cluster.begin_start(victim)?;
            until(&format!("sync {n} of {victim}"), PATIENCE, || match shim.hits()?.is_empty() {
                true => bail!("not come to yet"),
                false => Ok(()),
            })
            .with_context(|| cluster.log_tails(8))?;
            until_gone(&cluster, victim)?;
            Ok(starting)
        })?;
        struck += 1;
        println!("  {victim} ended at {} after {:.1} s", shim.hits()?[0], begun.elapsed().as_secs_f64());
        shim.set(&[])?;
        cluster.start_process(victim).with_context(|| cluster.log_tails(12))?;
        // A crash can come so early that nothing was acknowledged before it. So the next one finds something to lose.
        let label = format!("after sync {n} of {victim}");
        until("puts to succeed again", PATIENCE, || ledger.put_some(&label))?;
        ledger
            .check()
            .with_context(|| format!("{victim} was killed at its sync {n}\n{}", cluster.log_tails(12)))?;
        same_members(&cluster, &before).with_context(|| format!("{victim} came back as somebody else"))?;
        // Both kinds of servers get each n. It grows slowly at first, because there are few syncs at a start.
        if step % 2 == 1 {
            n += 1 + content::number(context.seed, &format!("step {step}"), 1 + n / 2);
        }
    }
    ensure!(
        struck == steps && ledger.acknowledged() > 10,
        "{struck} crashes, {} acknowledged",
        ledger.acknowledged()
    );
    for member in cluster.names("metadata-server")? {
        cluster.kill_and_wait(&member)?;
        ledger.put(1).with_context(|| format!("without {member}"))?;
        cluster.start_process(&member)?;
    }
    full_copies(&cluster, &ledger)?;
    for node in cluster.names("chunk-server")? {
        let others: Vec<String> =
            cluster.names("chunk-server")?.into_iter().filter(|id| *id != node).collect();
        cluster.kill_these(&others)?;
        ledger.check().with_context(|| format!("only {node} is left, and has a copy of everything"))?;
        cluster.start_all(&others)?;
    }
    Ok(())
}
