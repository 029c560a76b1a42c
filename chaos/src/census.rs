//! The census of a cluster: it kills all servers and then compares the states of the metadata servers with each other and
//! with the disks of the chunk servers.
//!
//! - The state of each member keeps its invariants (`metadata_core::invariants`). Members that have applied the same
//!   entries have equal states.
//! - For each listed copy there is a whole record on the disk of that node, and its bytes hash to the chunk's id.
//! - Each chunk that a file needs has as many good copies as wanted.
//! - Each stored chunk is known to the state (needed, in trash, or about to be deleted), or is younger than the epoch floor.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use chunk_format::record::RecordKind;
use dfs_types::{ChunkKey, Position};
use metadata_core::invariants::check_invariants;
use metadata_core::kv::KvRead;
use metadata_core::query;
use metadata_core::rows;
use metadata_core::rows::chunks::Chunks;
use metadata_core::rows::purged::PendingPurges;
use metadata_raft::kv::StateDb;

use crate::cluster::Cluster;
use crate::disks;
use crate::stopped_state::open_state;
use crate::wait::until;

/// What was counted. If anything is wrong, there is an error instead.
#[derive(Clone, Copy, Debug, Default)]
pub struct Census {
    pub chunks: usize,
    /// Copies that the state lists. Each was read and hashed.
    pub copies: usize,
    /// Copies that the state does not know, and that are so new that this is allowed.
    pub strangers: usize,
    /// Members whose states were compared.
    pub members: usize,
    /// The backfill of the name index has not ended, so lists may still read deleted names.
    pub has_unindexed_names: bool,
}

/// How often to try to stop the members when they have applied the same entries.
const ATTEMPTS: usize = 5;

/// Takes the census of a cluster without load and without missing copies. Its servers are dead afterwards.
pub fn take(cluster: &Cluster) -> Result<Census> {
    let mut members = 0;
    for attempt in 1..=ATTEMPTS {
        at_rest(cluster)?;
        cluster.kill_these(&cluster.ids()?)?;
        members = equal_states(cluster)?;
        if members >= 2 {
            break;
        }
        ensure!(attempt < ATTEMPTS, "no two members ever stopped at the same position");
        cluster.up_again()?;
    }
    let newest = states(cluster)?.pop().context("a metadata server")?;
    let mut wrong = Vec::new();
    let has_unindexed_names = query::names_to_index(&newest.db)?.is_some();
    let mut census = Census { members, has_unindexed_names, ..Census::default() };
    stored(cluster, &newest.db, &mut census, &mut wrong)?;
    if wrong.is_empty() {
        return Ok(census);
    }
    let count = wrong.len();
    wrong.truncate(10);
    bail!("{count} wrong in the census {census:?}:\n{}", wrong.join("\n"))
}

/// The same after an upgrade. It waits for the backfill of the name index, so each name of the former release is compared with it.
pub fn take_when_indexed(cluster: &Cluster) -> Result<Census> {
    for _ in 0..ATTEMPTS {
        let census = take(cluster)?;
        if !census.has_unindexed_names {
            return Ok(census);
        }
        cluster.up_again()?;
    }
    bail!("the backfill of the name index does not end")
}

/// Waits until all members say that they have applied the same entries. If they are killed now, they probably have.
pub fn at_rest(cluster: &Cluster) -> Result<()> {
    until("members to be level", Duration::from_secs(20), || {
        let status = cluster.json(["cluster", "status"])?;
        let members = status["members"].as_array().with_context(|| format!("no members in {status}"))?;
        let applied: BTreeSet<u64> =
            members.iter().map(|member| member["applied_index"].as_u64().unwrap_or(0)).collect();
        ensure!(applied.len() == 1 && !applied.contains(&0), "applied: {applied:?}");
        Ok(())
    })
}

struct State {
    name: String,
    applied: Position,
    db: StateDb,
}

/// The states of all members. The last one has applied the most entries.
fn states(cluster: &Cluster) -> Result<Vec<State>> {
    let mut states = Vec::new();
    for process in cluster.role("metadata-server")? {
        let db = open_state(&process.data_dir)?;
        states.push(State { name: process.id, applied: query::applied(&db)?, db });
    }
    states.sort_by_key(|state| state.applied);
    Ok(states)
}

/// Checks every state, and compares states of the same position. Returns how many states were compared.
fn equal_states(cluster: &Cluster) -> Result<usize> {
    let mut hashes = BTreeMap::new();
    let mut level = 0;
    for state in states(cluster)? {
        check_invariants(&state.db).map_err(|why| anyhow::anyhow!("the state of {}: {why}", state.name))?;
        let hash = query::state_hash(&state.db)?;
        match hashes.insert(state.applied, (hash, state.name.clone())) {
            Some((other, name)) => {
                ensure!(
                    hash == other,
                    "{name} and {} differ, both at position {:?}",
                    state.name,
                    state.applied
                );
                level += if level == 0 { 2 } else { 1 };
            }
            None => continue,
        }
    }
    Ok(level)
}

fn stored(cluster: &Cluster, state: &dyn KvRead, census: &mut Census, wrong: &mut Vec<String>) -> Result<()> {
    let clock = query::clock(state)?;
    let mut disks = BTreeMap::new();
    for process in cluster.role("chunk-server")? {
        disks.insert(process.id, Disk::read(&process.data_dir)?);
    }
    let mut known: BTreeMap<String, BTreeSet<ChunkKey>> = BTreeMap::new();
    for (key, row) in rows::scan::<Chunks>(state, &(), None, usize::MAX)? {
        let view = query::chunk(state, key)?.context("the row was there a moment ago")?;
        census.chunks += 1;
        let mut good = 0;
        for copy in view.copies.iter().filter(|copy| copy.holder.current) {
            let node = &copy.holder.node_id;
            known.entry(node.clone()).or_default().insert(key);
            let Some(disk) = disks.get(node) else { continue };
            match disk.good(&key, row.sealed_length) {
                Ok(()) if !copy.doubted => good += 1,
                // A doubted copy may be bad, because that is what the doubt means.
                _ if copy.doubted => {}
                Ok(()) => {}
                Err(why) => wrong.push(format!("chunk {} on {node}: {why}", key.chunk)),
            }
        }
        census.copies += good;
        // Its shards have rows of their own, and are read like chunks.
        if view.own_stripe().is_some() {
            good = view.present as usize;
        }
        if view.trash_since == 0 && good < (view.wanted as usize).min(disks.len()) {
            wrong.push(format!("chunk {}: {good} of {} copies", key.chunk, view.wanted));
        }
    }
    for (pending, _) in rows::scan::<PendingPurges>(state, &(), None, usize::MAX)? {
        let (number, key) = pending;
        let node = rows::get::<rows::incarnations::Incarnations>(state, &number)?.map(|row| row.node_id);
        known.entry(node.unwrap_or_default()).or_default().insert(key);
    }
    let nobody = BTreeSet::new();
    for (node, disk) in &disks {
        let known = known.get(node).unwrap_or(&nobody);
        for (key, epoch) in disk.there().filter(|(key, _)| !known.contains(key)) {
            census.strangers += 1;
            if epoch.0 < clock.epoch_floor {
                wrong.push(format!("chunk {} on {node} is nobody's, and older than the floor", key.chunk));
            }
        }
    }
    Ok(())
}

/// What one node's segments or chunk files hold.
struct Disk {
    records: BTreeMap<ChunkKey, Vec<disks::DataRecord>>,
    /// The highest epoch in a data record or a touch.
    epochs: BTreeMap<ChunkKey, Position>,
    deleted: BTreeMap<ChunkKey, Position>,
}

impl Disk {
    fn read(data_dir: &Path) -> Result<Self> {
        let mut disk = Self { records: BTreeMap::new(), epochs: BTreeMap::new(), deleted: BTreeMap::new() };
        for path in disks::segment_files(data_dir)? {
            disk.scan(&path).with_context(|| path.display().to_string())?;
        }
        for record in disks::chunk_files(data_dir)? {
            let key = ChunkKey::new(record.header.realm, record.header.chunk);
            disk.epochs.insert(key, record.header.epoch);
            disk.records.insert(key, vec![record]);
        }
        Ok(disk)
    }

    fn scan(&mut self, path: &Path) -> Result<()> {
        for (offset, header) in disks::records(path)? {
            let key = ChunkKey::new(header.realm, header.chunk);
            let raise = |epochs: &mut BTreeMap<ChunkKey, Position>| {
                let epoch = epochs.entry(key).or_default();
                *epoch = header.epoch.max(*epoch);
            };
            match header.kind {
                RecordKind::Data => {
                    raise(&mut self.epochs);
                    let record = disks::DataRecord::in_segment(path, offset, header);
                    self.records.entry(key).or_default().push(record);
                }
                RecordKind::Touch => raise(&mut self.epochs),
                RecordKind::Delete => raise(&mut self.deleted),
                RecordKind::Quarantine | RecordKind::Seal => {}
            }
        }
        Ok(())
    }

    /// Chunks that were not deleted later, with their epochs.
    fn there(&self) -> impl Iterator<Item = (ChunkKey, Position)> {
        self.records.keys().filter_map(|key| {
            let epoch = self.epochs.get(key).copied().unwrap_or_default();
            let below = self.deleted.get(key).copied().unwrap_or_default();
            (epoch >= below).then_some((*key, epoch))
        })
    }

    /// Whether one whole record of the chunk holds its bytes.
    fn good(&self, key: &ChunkKey, length: u64) -> Result<()> {
        let epoch = self.epochs.get(key).copied().unwrap_or_default();
        ensure!(
            self.deleted.get(key).is_none_or(|below| epoch >= *below),
            "deleted there, though it counts as a copy"
        );
        let records = self.records.get(key).context("not on the disk")?;
        for record in records.iter().filter(|record| record.header.sealed_length == length) {
            let mut sealed = vec![0; length as usize];
            File::open(&record.file)?.read_exact_at(&mut sealed, record.sealed_offset)?;
            if blake3::hash(&sealed).as_bytes() == key.chunk.as_bytes() {
                return Ok(());
            }
        }
        bail!("{} records there, none with the right bytes", records.len())
    }
}
