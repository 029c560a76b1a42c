//! What scenarios do with metadata members: choose one, see whether it votes, and bring one back that lost its disk.

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};

use crate::cluster::{Cluster, Health, Starting};
use crate::content;
use crate::disks::copy_tree;
use crate::ledger::Ledger;
use crate::wait::until;

pub const PATIENCE: Duration = Duration::from_secs(30);

/// One row of `cluster members ls`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub name: String,
    pub raft_id: String,
    pub votes: bool,
    pub reachable: bool,
}

pub fn members(cluster: &Cluster) -> Result<Vec<Member>> {
    let answer = cluster.json(["cluster", "members", "ls"])?;
    let rows = answer["members"].as_array().context("members")?;
    let text = |value: &serde_json::Value| value.as_str().unwrap_or("").to_owned();
    Ok(rows
        .iter()
        .map(|row| Member {
            name: text(&row["name"]),
            raft_id: text(&row["raft_id"]),
            votes: row["role"] != "learner",
            reachable: row["reachable"] == true,
        })
        .collect())
}

/// The same, as soon as all of them answer. A busy one may be late for a moment.
pub fn answering_members(cluster: &Cluster) -> Result<Vec<Member>> {
    until("all members to answer", PATIENCE, || {
        let all = members(cluster)?;
        ensure!(all.iter().all(|member| member.reachable), "{all:?}");
        Ok(all)
    })
}

pub fn raft_id(cluster: &Cluster, name: &str) -> Result<String> {
    let all = members(cluster)?;
    let member = all.iter().find(|m| m.name == name).with_context(|| format!("no {name} in {all:?}"))?;
    Ok(member.raft_id.clone())
}

/// The leader for an even seed, a follower for an odd one.
pub fn victim(cluster: &Cluster, seed: u64) -> Result<String> {
    let leader = cluster.leader()?;
    if seed.is_multiple_of(2) { Ok(leader) } else { other_member(cluster, &leader, seed) }
}

/// One of the metadata servers besides `name`.
pub fn other_member(cluster: &Cluster, name: &str, seed: u64) -> Result<String> {
    let others: Vec<String> =
        cluster.role("metadata-server")?.into_iter().map(|p| p.id).filter(|id| id != name).collect();
    let place = content::number(seed, "other member", others.len() as u64) as usize;
    others.get(place).cloned().context("another metadata server")
}

/// Whether a member that is not ready for this reason has an empty disk. It finds out a moment later that the others
/// go on without it.
pub fn is_blank(why: &str) -> bool {
    why.contains("waiting for a cluster") || why.contains("dfsctl cluster members add")
}

/// Waits until the member says that it waits for `dfsctl cluster members add`.
pub fn until_blank(cluster: &Cluster, name: &str) -> Result<()> {
    let command = format!("waits for `dfsctl cluster members add {name} ");
    until(&format!("{name} waiting to be added"), PATIENCE, || match cluster.health(name)? {
        Health::NotReady(why) if why.contains(&command) => Ok(()),
        other => bail!("{other:?}"),
    })
    .with_context(|| cluster.log_tails(12))
}

/// Fails if the member takes part under its old raft id or a new one.
pub fn ensure_out(cluster: &Cluster, name: &str, old: &str) -> Result<()> {
    let all = members(cluster)?;
    let rows: Vec<&Member> = all.iter().filter(|m| m.name == name).collect();
    ensure!(
        rows.len() == 1 && rows[0].raft_id == old && !rows[0].reachable,
        "{name} takes part although it lost its log (it was {old}): {all:?}\n{}",
        cluster.log_tails(12)
    );
    Ok(())
}

/// Adds the member again with one command, as documented. It then has a new raft id.
pub fn bring_back(cluster: &Cluster, name: &str, old: &str) -> Result<()> {
    cluster.dfsctl(["cluster", "members", "add", name]).with_context(|| cluster.log_tails(12))?;
    let all = answering_members(cluster)?;
    ensure!(
        all.len() == 3
            && all.iter().all(|m| m.votes)
            && all.iter().any(|m| m.name == name && m.raft_id != old),
        "{name} (it was {old}) is not back: {all:?}"
    );
    Ok(())
}

/// Kills one of the others, so that the cluster needs this member's vote and its copy of the log.
pub fn ensure_votes(cluster: &Cluster, name: &str, ledger: &Ledger<'_>, seed: u64) -> Result<()> {
    let other = other_member(cluster, name, seed.wrapping_add(1))?;
    cluster.kill_and_wait(&other)?;
    ledger.put_some(&format!("without {other}")).with_context(|| cluster.log_tails(12))?;
    ledger.check()?;
    cluster.start_process(&other)
}

/// What happens to a member that has lost a part of its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It gave up its raft id and waits to be added.
    Blank,
    /// It took what it had lost from the leader.
    CaughtUp,
}

/// Starts a damaged member until it is ready or blank. If it finds the damage while it runs, it ends and is started
/// again.
pub fn start_damaged(cluster: &Cluster, name: &str) -> Result<(Outcome, Starting)> {
    let mut starting = cluster.begin_start(name)?;
    let mut starts = 1;
    let outcome = until(&format!("{name} to be ready, or to find the damage"), PATIENCE, || {
        match cluster.health(name)? {
            Health::NotReady(why) if is_blank(&why) => Ok(Outcome::Blank),
            Health::Ready if starting.is_over()? => Ok(Outcome::CaughtUp),
            Health::Gone if starting.is_over()? && starts < 3 => {
                starting = cluster.begin_start(name)?;
                starts += 1;
                bail!("it ended, and is started again")
            }
            other => bail!("{other:?} after {starts} starts"),
        }
    })
    .with_context(|| cluster.log_tails(12))?;
    Ok((outcome, starting))
}

/// Kills all metadata servers except `left` and deletes their data.
pub fn lose_others(cluster: &Cluster, left: &str) -> Result<Vec<String>> {
    let mut lost = cluster.names("metadata-server")?;
    lost.retain(|name| name != left);
    cluster.kill_these(&lost)?;
    for name in &lost {
        std::fs::remove_dir_all(cluster.process(name)?.data_dir)?;
    }
    Ok(lost)
}

/// Starts all metadata servers again without their data.
pub fn replace_all_members(cluster: &Cluster) -> Result<()> {
    let names = cluster.names("metadata-server")?;
    cluster.kill_these(&names)?;
    for name in &names {
        std::fs::remove_dir_all(cluster.process(name)?.data_dir)?;
    }
    cluster.start_all(&names).with_context(|| cluster.log_tails(12))
}

/// Copies the data directories of all metadata servers into a folder, while they are stopped.
pub fn snapshot_disks(cluster: &Cluster, folder: &Path) -> Result<()> {
    let names = cluster.names("metadata-server")?;
    cluster.kill_these(&names)?;
    std::fs::create_dir(folder)?;
    for name in &names {
        copy_tree(&cluster.process(name)?.data_dir, &folder.join(name))?;
    }
    cluster.start_all(&names)
}

/// Starts all metadata servers again on what [`snapshot_disks`] has copied.
pub fn put_disks_back(cluster: &Cluster, folder: &Path) -> Result<()> {
    let names = cluster.names("metadata-server")?;
    cluster.kill_these(&names)?;
    for name in &names {
        let data = cluster.process(name)?.data_dir;
        std::fs::remove_dir_all(&data)?;
        copy_tree(&folder.join(name), &data)?;
    }
    cluster.start_all(&names)
}

/// Waits until a member has written down twice what it knows about the others. The second time is certainly after this
/// call.
pub fn until_remembered(data: &Path) -> Result<()> {
    let marks = data.join("marks");
    let changed = || -> Result<SystemTime> { Ok(std::fs::metadata(&marks)?.modified()?) };
    let mut last = changed().unwrap_or(SystemTime::UNIX_EPOCH);
    for _ in 0..2 {
        last = until("the marks of the other members to be written", PATIENCE, || {
            let now = changed()?;
            if now == last {
                bail!("not since {now:?}")
            }
            Ok(now)
        })?;
    }
    Ok(())
}
