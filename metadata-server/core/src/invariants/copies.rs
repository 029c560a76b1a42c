//! The locations of chunks agree with the lists and totals of nodes, the deficit queue and the trash.

use std::collections::BTreeMap;

use dfs_proto::v1;

use super::{Found, all, hold, one, same};
use crate::kv::KvRead;
use crate::query;
use crate::rows::ChunkKey;
use crate::rows::chunks::Chunks;
use crate::rows::deficits::Deficits;
use crate::rows::incarnations::Incarnations;
use crate::rows::node_chunks::{self, NodeChunks};
use crate::rows::trash::Trash;
use crate::rules::chunks::{deficit_mark, is_shard, pieces_wanted, wanted};
use crate::rules::roster::Roster;

/// What the chunks say of one incarnation: copies, their bytes, and how many of them are in trash.
type Totals = (u64, u64, u64);

/// Locations, deficits, trash.
pub(super) fn check(kv: &dyn KvRead, counters: &v1::CountersRow) -> Found {
    let mut roster = Roster::default();
    let mut totals: BTreeMap<u32, Totals> = BTreeMap::new();
    let chunks = all::<Chunks>(kv)?;
    same("chunks", counters.chunks, chunks.iter().filter(|(_, row)| !is_shard(row)).count())?;
    let wanted_copies: u64 = chunks.iter().map(|(_, row)| u64::from(pieces_wanted(row))).sum();
    same("wanted copies", counters.wanted_copies, wanted_copies as usize)?;
    for (key, row) in &chunks {
        check_locations(kv, &mut roster, &mut totals, *key, row)?;
    }

    let deficits = chunks.iter().filter(|(_, row)| row.deficit != 0).count();
    same("deficits", counters.deficits, deficits)?;
    hold(all::<Deficits>(kv)?.len() == deficits, || "deficit rows of no chunk".into())?;
    let trashed: Vec<_> = chunks.iter().filter(|(_, row)| row.trash_since != 0 && !is_shard(row)).collect();
    same("trash_chunks", counters.trash_chunks, trashed.len())?;
    let trash_bytes: u64 = trashed.iter().map(|(_, row)| row.sealed_length).sum();
    hold(counters.trash_bytes == trash_bytes, || {
        format!("trash_bytes is {}, the chunks in trash have {trash_bytes}", counters.trash_bytes)
    })?;
    hold(all::<Trash>(kv)?.len() == trashed.len(), || "trash rows of no chunk".into())?;
    let locations: usize = chunks.iter().map(|(_, row)| row.locations.len()).sum();
    hold(all::<NodeChunks>(kv)?.len() == locations, || "chunks of a node without location".into())?;
    for (number, incarnation) in all::<Incarnations>(kv)? {
        let found = totals.remove(&number).unwrap_or_default();
        let said = (incarnation.chunks, incarnation.bytes, incarnation.trash_chunks);
        hold(found == said, || {
            format!("incarnation {number} says chunks, bytes and chunks in trash {said:?}, has {found:?}")
        })?;
    }
    Ok(())
}

/// One chunk: where it is, what it lacks, and whether it is in trash.
fn check_locations(
    kv: &dyn KvRead,
    roster: &mut Roster,
    totals: &mut BTreeMap<u32, Totals>,
    key: ChunkKey,
    row: &v1::ChunkRow,
) -> Found {
    let (mut counting, mut leaving) = (0, 0);
    let mut exact = true;
    for location in &row.locations {
        let entry = totals.entry(location.incarnation_number).or_default();
        let in_trash = u64::from(row.trash_since != 0);
        *entry = (entry.0 + 1, entry.1 + row.sealed_length, entry.2 + in_trash);
        let index = one::<NodeChunks>(kv, &(location.incarnation_number, key))?;
        hold(index.is_some(), || {
            format!("chunk {} is not listed at incarnation {}", key.chunk, location.incarnation_number)
        })?;
        let allowed = [v1::NodeChunkRow::default(), node_chunks::row_of(location)];
        hold(index.is_some_and(|index| allowed.contains(&index)), || {
            format!(
                "the list of incarnation {} is outdated for chunk {}",
                location.incarnation_number, key.chunk
            )
        })?;
        let incarnation = one::<Incarnations>(kv, &location.incarnation_number)?
            .ok_or_else(|| format!("no incarnation {}", location.incarnation_number))?;
        exact &= !incarnation.recheck;
        let holder = roster.holder(kv, location.incarnation_number).map_err(|error| error.to_string())?;
        counting += u32::from(holder.counts() && !location.doubted);
        leaving += u32::from(holder.leaves() && !location.doubted);
    }
    let ordered =
        row.locations.windows(2).all(|pair| pair[0].incarnation_number < pair[1].incarnation_number);
    hold(ordered, || format!("locations of chunk {} are out of order", key.chunk))?;
    if row.stripe.is_some() {
        let chunk = query::chunk(kv, key).map_err(|error| error.to_string())?.ok_or("no chunk")?;
        (counting, leaving) = (chunk.present, chunk.leaving());
        for (_, copy) in chunk.pieces() {
            exact &= one::<Incarnations>(kv, &copy.holder.number)?.is_some_and(|row| !row.recheck);
        }
    }
    let should = if is_shard(row) { 0 } else { deficit_mark(counting, leaving, wanted(row)) };
    hold(!exact || row.deficit == should, || {
        format!("chunk {} has deficit mark {}, should have {should}", key.chunk, row.deficit)
    })?;
    if row.deficit != 0 {
        let queued = one::<Deficits>(kv, &((row.deficit - 1) as u8, key))?;
        hold(queued.is_some(), || format!("deficit of chunk {} is not queued", key.chunk))?;
    }
    hold((row.trash_since != 0) == row.refs.is_empty(), || format!("trash mark of chunk {}", key.chunk))?;
    if row.trash_since != 0 && !is_shard(row) {
        let queued = one::<Trash>(kv, &(row.trash_since, key))?;
        hold(queued.is_some(), || format!("chunk {} is not in trash", key.chunk))?;
    }
    Ok(())
}
