//! A byte that changes in a metadata member's files while it is down.
//!
//! This found three faults. A leader with a damaged block in its state went on leading and answered `io` for the keys in
//! it, although the other members had them. A member with a damaged table in its log ended at each start, and no command
//! helped. And a snapshot of a damaged state was sent to others.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions, Health};
use crate::content;
use crate::disks::{files_below, flip};
use crate::ledger::Ledger;
use crate::membership::{
    Outcome, PATIENCE, bring_back, ensure_out, is_blank, other_member, raft_id, start_damaged, victim,
};
use crate::scenario::{Tier, Weight};
use crate::wait::until;

pub const FLIPPED_METADATA: Scenario = Scenario {
    name: "flipped-metadata",
    about: "One byte of a metadata member's log, state or witness is flipped. The member finds out, one \
            command brings it back, and nothing is lost.",
    run: flipped_metadata,
    tier: Tier::Mandatory,
    weight: Weight::Busy,
    ..Scenario::DEFAULT
};

/// A folder or file of the data directory, and how the name of the file begins and ends.
type Place = (&'static str, &'static str, &'static str);

/// Each is damaged once.
const PLACES: [Place; 8] = [
    ("log", "0", ".log"),
    ("log", "0", ".sst"),
    ("log", "MANIFEST", ""),
    ("state", "0", ".sst"),
    ("state", "MANIFEST", ""),
    ("state", "0", ".blob"),
    ("slots", "slots", ""),
    ("marks", "marks", ""),
];

/// This mostly waits for members that start and elect a leader. So two clusters take half of the places each, at the same
/// time.
fn flipped_metadata(context: &Context) -> Result<()> {
    let places: Vec<(u64, Place)> = (0..).zip(PLACES).collect();
    std::thread::scope(|scope| {
        let halves = places.chunks(PLACES.len().div_ceil(2));
        let running: Vec<_> = halves.map(|half| scope.spawn(move || flips(context.seed, half))).collect();
        running.into_iter().try_for_each(|half| half.join().map_err(|_| anyhow!("one half panicked"))?)
    })
}

fn flips(seed: u64, places: &[(u64, Place)]) -> Result<()> {
    // Small snapshots, so that the state reaches its tables.
    let options = ClusterOptions::default().set("DFS_SNAPSHOT_ENTRIES", 200);
    // The scrub would find a flip at a moment of its own, for example just before another member is killed.
    let cluster = Cluster::start(&options.set("DFS_STATE_SCRUB_INTERVAL_MS", 3_600_000))?;
    let ledger = Ledger::new(&cluster, seed)?;
    ledger.put(6)?;
    // A member flushes its state when it stops, and its log when it starts.
    for member in cluster.names("metadata-server")? {
        cluster.stop_process(&member)?;
        cluster.start_process(&member)?;
    }
    ledger.put(4)?;
    for (round, place) in places {
        one_flip(&cluster, &ledger, *place, seed.wrapping_add(*round))
            .with_context(|| format!("a flip in {place:?}"))?;
    }
    ledger.check()
}

fn one_flip(cluster: &Cluster, ledger: &Ledger<'_>, place: Place, seed: u64) -> Result<()> {
    let victim = victim(cluster, seed)?;
    let old = raft_id(cluster, &victim)?;
    cluster.stop_process(&victim)?;
    let data = cluster.process(&victim)?.data_dir;
    let Some(file) = largest(&data, place)? else {
        println!("  {victim} has no {place:?}");
        return cluster.start_process(&victim);
    };
    let length = std::fs::metadata(&file)?.len();
    let offset = content::number(seed, "offset", length);
    flip(&file, offset)?;
    let (mut outcome, starting) = start_damaged(cluster, &victim)?;
    drop(starting);
    let told = || cluster.log_tails(12);
    ledger.put(1).with_context(told)?;
    // Reads come from the leader. If its state is damaged, it hands over the lead, and readers notice nothing.
    if outcome == Outcome::CaughtUp {
        make_lead(cluster, &victim)?;
    }
    ledger.check().with_context(told)?;
    let mut when = "at its start";
    let is_caught_up = outcome == Outcome::CaughtUp;
    if is_caught_up && (found_damage(cluster, &victim)? || cluster.health(&victim)? != Health::Ready) {
        (outcome, when) = (start_damaged(cluster, &victim)?.0, "when it was read from");
    }
    let name = file.strip_prefix(&data)?.display();
    println!("  {victim}: byte {offset} of {length} of {name}: {outcome:?} {when}");
    match outcome {
        Outcome::Blank => {
            ensure_out(cluster, &victim, &old)?;
            bring_back(cluster, &victim, &old)?;
        }
        Outcome::CaughtUp => {
            ensure!(raft_id(cluster, &victim)? == old, "{victim} has another raft id, and nobody added it");
        }
    }
    // Now the cluster needs its vote and its log.
    let other = other_member(cluster, &victim, seed)?;
    cluster.kill_and_wait(&other)?;
    ledger.put(1).with_context(told)?;
    ledger.check().with_context(told)?;
    cluster.start_process(&other)?;
    match outcome {
        Outcome::CaughtUp if never_changes(&file) => put_right(cluster, &victim, &old, &file, offset, length),
        _ => Ok(()),
    }
}

/// Whether RocksDB writes a file only once. It writes all others again, or reads them as a whole at a start.
fn never_changes(file: &Path) -> bool {
    file.extension().is_some_and(|end| end == "sst" || end == "blob")
}

/// Puts a damaged place right that nobody has read, by flipping its bit again. Once a member read such a place two rounds
/// later, when another member was damaged.
fn put_right(
    cluster: &Cluster,
    victim: &str,
    old: &str,
    file: &Path,
    offset: u64,
    length: u64,
) -> Result<()> {
    // It may have read the place just now, while the others needed its vote.
    if found_damage(cluster, victim)? {
        let _starting = start_damaged(cluster, victim)?;
        return bring_back(cluster, victim, old);
    }
    cluster.stop_process(victim)?;
    // The database may have deleted it.
    if std::fs::metadata(file).is_ok_and(|found| found.len() == length) {
        flip(file, offset)?;
    }
    let (outcome, _starting) = start_damaged(cluster, victim)?;
    match outcome {
        // It had read the place just before.
        Outcome::Blank => bring_back(cluster, victim, old),
        Outcome::CaughtUp => Ok(()),
    }
}

/// Restarts the leader until this member leads. It gives up after a few tries, because the others may win each time.
fn make_lead(cluster: &Cluster, name: &str) -> Result<()> {
    for _ in 0..6 {
        let leader = cluster.leader()?;
        let ends = || Ok::<_, anyhow::Error>(is_marked(cluster, name)? || has_ended(cluster, name)?);
        if leader == name || ends()? {
            return Ok(());
        }
        cluster.kill_and_wait(&leader)?;
        // The member may have found its damage just when the leader was killed, and the others may need it no more. Then
        // two of three are gone, and there is no leader until this one is back.
        let elected = cluster.leader();
        let ended = ends()?;
        cluster.start_process(&leader)?;
        match elected {
            Ok(_) => {}
            Err(_) if ended => return cluster.leader().map(drop),
            Err(error) => return Err(error),
        }
    }
    println!("  {name} does not get to lead");
    Ok(())
}

/// Whether a member gave itself up.
fn has_ended(cluster: &Cluster, name: &str) -> Result<bool> {
    Ok(match cluster.health(name)? {
        Health::Gone => true,
        Health::NotReady(why) => is_blank(&why),
        Health::Ready => false,
    })
}

/// Whether a member has found damage, and still has its data.
fn is_marked(cluster: &Cluster, name: &str) -> Result<bool> {
    Ok(cluster.process(name)?.data_dir.join("found-damage").exists())
}

/// Whether a member has found damage. If so, this waits until it has given its data up, which it does when the others have
/// everything.
fn found_damage(cluster: &Cluster, name: &str) -> Result<bool> {
    let found = is_marked(cluster, name)?;
    if found {
        until(&format!("{name} giving its data up"), PATIENCE, || {
            ensure!(has_ended(cluster, name)?, "it still has its data");
            Ok(())
        })
        .with_context(|| cluster.log_tails(12))?;
    }
    Ok(found)
}

/// The largest file at a place.
fn largest(data: &Path, (folder, begin, end): Place) -> Result<Option<PathBuf>> {
    let mut found = Vec::new();
    for file in files_below(&data.join(folder))? {
        let name = file.file_name().and_then(|name| name.to_str()).unwrap_or("");
        let length = std::fs::metadata(&file)?.len();
        if name.starts_with(begin) && name.ends_with(end) && length > 0 {
            found.push((length, file));
        }
    }
    found.sort();
    Ok(found.pop().map(|(_, file)| file))
}
