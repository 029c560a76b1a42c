//! A member whose state lacks rows, or has wrong ones, although every checksum is right.
//!
//! Such a leader took the chunks of a file for orphans, and had every copy deleted.

use anyhow::{Context as _, Result, ensure};
use dfs_proto::v1;
use metadata_core::kv::{KvRead as _, Space, WriteSet};
use metadata_core::rows::node_chunks::NodeChunks;
use metadata_core::rows::purged::PendingPurges;
use metadata_core::rows::{self, Kind, incarnations::Incarnations};
use metadata_raft::current_database;
use metadata_raft::kv::{Compression, StateDb, StoreOptions};

use super::{Context, Scenario};
use crate::cluster::{Cluster, ClusterOptions};
use crate::ledger::Ledger;
use crate::membership::{PATIENCE, answering_members, other_member, raft_id};
use crate::scenario::Tier;
use crate::scrape::Scrape;
use crate::wait::until;
use crate::{census, disks};

pub const DIVERGED_LEADER: Scenario = Scenario {
    name: "diverged-leader",
    about: "Rows of chunks are removed from one member's state, and it leads. No chunk is deleted, and the \
            member is rebuilt. The same with delete tickets that only it has.",
    run: diverged_leader,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

pub const DIVERGED_FOLLOWER: Scenario = Scenario {
    name: "diverged-follower",
    about: "A row that no command reads is removed from a follower's state. The scrub finds that, and the \
            member is rebuilt. Chunks are deleted while one member is down.",
    run: diverged_follower,
    tier: Tier::Mandatory,
    ..Scenario::DEFAULT
};

/// What to write into a member's state.
type Fault = fn(&StateDb) -> Result<WriteSet>;

fn quick_deletes() -> ClusterOptions {
    ClusterOptions::default()
        .set("DFS_FLOOR_LAG_MS", 5_000)
        .set("DFS_TRASH_PERIOD_MS", 100)
        .set("DFS_INVENTORY_INTERVAL_MS", 500)
        .set("DFS_BACKGROUND_MS", 100)
        .set("DFS_TICK_MS", 200)
}

fn diverged_leader(context: &Context) -> Result<()> {
    // Without the scrub, so that only the deletes themselves can show the fault.
    let cluster = Cluster::start(&quick_deletes().set("DFS_STATE_SCRUB_INTERVAL_MS", 3_600_000))?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("kept")?;
    cluster.no_deficits(PATIENCE)?;
    let victim = other_member(&cluster, "", context.seed)?;
    let second = other_member(&cluster, &victim, context.seed)?;
    for (name, fault) in [(victim, remove_chunks as Fault), (second, plant_tickets)] {
        leads_with(&cluster, &name, fault, context.seed).with_context(|| cluster.log_tails(12))?;
        ledger.check()?;
    }
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

/// The victim leads, first with one other member and then with both.
fn leads_with(cluster: &Cluster, victim: &str, fault: Fault, seed: u64) -> Result<()> {
    let copies = disks::three_copies(cluster)?;
    let nothing_deleted = || {
        let now = disks::copies(cluster, &[])?;
        let whole = copies.keys().filter(|chunk| now.get(chunk) == Some(&3)).count();
        ensure!(whole == copies.len(), "{whole} of {} chunks still have their copies", copies.len());
        Ok(())
    };
    let old = raft_id(cluster, victim)?;
    let behind = other_member(cluster, victim, seed)?;
    let mut names = cluster.names("metadata-server")?.into_iter();
    let away = names.find(|name| name != victim && *name != behind).context("a third member")?;

    // Of the two that start again, only the victim has the last entry, so only it can be elected.
    cluster.stop_process(&behind)?;
    cluster.dfsctl(["bucket", "create", &format!("without-{behind}-for-{victim}")])?;
    cluster.stop_all(&[victim.to_owned(), away.clone()])?;
    change_state(cluster, victim, fault)?;
    cluster.start_all(&[victim.to_owned(), behind])?;
    until("the leader to hold its deletes", PATIENCE, || {
        // If chunks are gone, there is nothing more to wait for.
        if nothing_deleted().is_err() {
            return Ok(());
        }
        let scrape = Scrape::of(cluster, &cluster.process(victim)?)?;
        let (held, pending) = (scrape.value("fs_deletes_held"), scrape.value("fs_purges_pending"));
        ensure!(held == Some(1.0) && pending > Some(0.0), "held: {held:?}, tickets: {pending:?}");
        Ok(())
    })?;
    nothing_deleted()?;
    ensure!(!cluster.process(victim)?.data_dir.join("found-damage").exists(), "one member outvoted {victim}");

    let _starting = cluster.begin_start(&away)?;
    until_rebuilt(cluster, victim, &old)?;
    nothing_deleted()
}

fn diverged_follower(context: &Context) -> Result<()> {
    let cluster = Cluster::start(&quick_deletes().set("DFS_STATE_SCRUB_INTERVAL_MS", 1_000))?;
    let ledger = Ledger::new(&cluster, context.seed)?;
    ledger.put_some("kept")?;
    let kept = disks::three_copies(&cluster)?;
    let victim = other_member(&cluster, &cluster.leader()?, context.seed)?;
    let old = raft_id(&cluster, &victim)?;
    census::at_rest(&cluster)?;
    cluster.stop_process(&victim)?;

    let source = cluster.scratch().join("purged");
    crate::content::write_file(&source, context.seed, "purged", 100_000)?;
    cluster.dfsctl(["put".as_ref(), source.as_os_str(), "dfs://ledger/purged".as_ref()])?;
    ensure!(disks::three_copies(&cluster)?.len() > kept.len(), "the file has no chunk");
    cluster.dfsctl(["rm", "--purge", "dfs://ledger/purged"])?;
    until("two members to delete the purged chunk", PATIENCE, || {
        let now = disks::copies(&cluster, &[])?;
        ensure!(now == kept, "{} chunks are stored, {} wanted", now.len(), kept.len());
        Ok(())
    })?;

    change_state(&cluster, &victim, |db| remove(db, Space::Inline, &[Kind::Inline]))?;
    let _starting = cluster.begin_start(&victim)?;
    until_rebuilt(&cluster, &victim, &old).with_context(|| cluster.log_tails(12))?;
    ledger.check()?;
    println!("  {:?}", census::take(&cluster)?);
    Ok(())
}

/// Waits until the member votes under a new raft id, without any command.
fn until_rebuilt(cluster: &Cluster, name: &str, old: &str) -> Result<()> {
    until(&format!("{name} to be rebuilt"), 2 * PATIENCE, || {
        let all = answering_members(cluster)?;
        ensure!(all.len() == 3 && all.iter().all(|member| member.votes && member.raft_id != old), "{all:?}");
        Ok(())
    })?;
    ensure!(cluster.process(name)?.data_dir.join("damaged/state").exists(), "its old state was not kept");
    cluster.all_ready(PATIENCE)
}

/// The member must have been stopped in good order.
fn change_state(cluster: &Cluster, name: &str, fault: Fault) -> Result<()> {
    let path = current_database(&cluster.process(name)?.data_dir)?;
    let db = StateDb::open(&path, &StoreOptions::new(Compression::None, 4 << 20), false)?;
    let writes = fault(&db)?;
    ensure!(!writes.is_empty(), "the state of {name} has none of these rows");
    println!("  {name}: {} rows changed", writes.len());
    db.commit(&writes, &[])?;
    Ok(db.make_durable()?)
}

fn remove(db: &StateDb, space: Space, kinds: &[Kind]) -> Result<WriteSet> {
    let mut writes = WriteSet::default();
    for kind in kinds.iter().map(|kind| *kind as u8) {
        for (key, _) in db.scan(space, &[kind], &[kind + 1], usize::MAX)? {
            writes.delete(space, key.to_vec());
        }
    }
    Ok(writes)
}

fn remove_chunks(db: &StateDb) -> Result<WriteSet> {
    remove(db, Space::State, &[Kind::Chunk, Kind::NodeChunk])
}

/// A delete ticket for every copy, of which no command knows.
fn plant_tickets(db: &StateDb) -> Result<WriteSet> {
    let mut state = metadata_core::kv::Overlay::new(db);
    let ticket = v1::PositionRow { position: metadata_core::query::applied(db)?.0 };
    let mut counters = metadata_core::query::counters(db)?;
    for ((number, chunk), _) in rows::scan::<NodeChunks>(db, &(), None, usize::MAX)? {
        let mut incarnation = rows::get::<Incarnations>(&state, &number)?.context("a copy's incarnation")?;
        incarnation.purges += 1;
        counters.pending_purges += 1;
        rows::put::<Incarnations>(&mut state, &number, &incarnation);
        rows::put::<PendingPurges>(&mut state, &(number, chunk), &ticket);
    }
    rows::put::<rows::meta::Counters>(&mut state, &rows::meta::Field, &counters);
    Ok(state.into_writes())
}
