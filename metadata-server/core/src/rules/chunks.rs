//! Writes the rows of chunks. No other file does. With a chunk's row it writes what follows from it: the lists
//! of chunks by node, the list of chunks that lack copies, the trash and the counters. A shard has such a row too
//! (`stripes.rs`).

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::limits::MAX_LOCATIONS_PER_CHUNK;

use super::features::RELEASE_0_10;
use super::recheck::DeficitChange;
use super::{lower, stripes};
use crate::ops::ctx::{Ctx, Fault};
use crate::policy::copies_of;
use crate::rows::chunks::Chunks;
use crate::rows::deficits::{Deficits, LEAVING, LOST};
use crate::rows::node_chunks::{self, NodeChunks};
use crate::rows::trash::Trash;
use crate::rows::{ChunkKey, RowError};

pub(crate) fn key_of(chunk: &v1::ChunkKey) -> Result<ChunkKey, Fault> {
    Ok(ChunkKey::from_slices(&chunk.realm_id, &chunk.chunk_id)?)
}

/// How many copies a chunk should have: the most that one of its references wants. 0 without references.
pub(crate) fn wanted(row: &v1::ChunkRow) -> u32 {
    row.refs.iter().map(|refs| copies_of(refs.target)).max().unwrap_or(0)
}

pub(crate) fn is_shard(row: &v1::ChunkRow) -> bool {
    !row.shard_of.is_empty()
}

/// How many locations this row should list. A coded chunk has them in the rows of its shards.
pub(crate) fn pieces_wanted(row: &v1::ChunkRow) -> u32 {
    if row.stripe.is_some() { 0 } else { wanted(row) }
}

/// Adds one reference to a list that is ordered by target.
pub(crate) fn add_reference(refs: &mut Vec<v1::ChunkRefs>, target: u32) {
    match refs.binary_search_by_key(&target, |refs| refs.target) {
        Ok(at) => refs[at].count += 1,
        Err(at) => refs.insert(at, v1::ChunkRefs { target, count: 1 }),
    }
}

/// Takes one reference away. False if there is none with this target.
pub(crate) fn drop_reference(refs: &mut Vec<v1::ChunkRefs>, target: u32) -> bool {
    let Ok(at) = refs.binary_search_by_key(&target, |refs| refs.target) else { return false };
    refs[at].count -= 1;
    if refs[at].count == 0 {
        refs.remove(at);
    }
    true
}

pub(crate) fn location(row: &mut v1::ChunkRow, number: u32) -> Option<&mut v1::ChunkLocation> {
    let at = row.locations.binary_search_by_key(&number, |location| location.incarnation_number).ok()?;
    Some(&mut row.locations[at])
}

/// Notes a copy, or raises its epoch. If the row has as many locations as fit, nothing is noted.
pub(crate) fn note_location(row: &mut v1::ChunkRow, number: u32, epoch: u64) {
    match row.locations.binary_search_by_key(&number, |location| location.incarnation_number) {
        Ok(at) => row.locations[at].epoch = row.locations[at].epoch.max(epoch),
        Err(at) if row.locations.len() < MAX_LOCATIONS_PER_CHUNK => {
            row.locations.insert(at, v1::ChunkLocation { incarnation_number: number, epoch, doubted: false });
        }
        Err(_) => {}
    }
}

/// How many replicas count, and in how many domains they are.
pub(crate) fn counting(ctx: &mut Ctx<'_>, row: &v1::ChunkRow) -> Result<(u32, usize), RowError> {
    let mut domains = BTreeSet::new();
    let mut copies = 0;
    let listed = row.locations.iter().filter(|location| !location.doubted);
    for holder in
        ctx.holders(listed.map(|location| location.incarnation_number))?.filter(|holder| holder.counts())
    {
        copies += 1;
        domains.insert(holder.domain.as_str());
    }
    Ok((copies, domains.len()))
}

/// Copies on nodes that drain. They do not count, although they can be read.
fn leaving(ctx: &mut Ctx<'_>, row: &v1::ChunkRow) -> Result<u32, RowError> {
    let mut copies = 0;
    for location in row.locations.iter().filter(|location| !location.doubted) {
        copies += u32::from(ctx.holder(location.incarnation_number)?.leaves());
    }
    Ok(copies)
}

/// The value of [`v1::ChunkRow::deficit`]: 0, or 1 + the priority of the chunk among those that lack copies.
pub(crate) fn deficit_mark(copies: u32, leaving: u32, wanted: u32) -> u32 {
    let priority = match copies + leaving {
        _ if copies >= wanted => return 0,
        0 => LOST,
        left if left >= wanted => LEAVING,
        left => left.min(u32::from(LEAVING) - 1) as u8,
    };
    u32::from(priority) + 1
}

/// Writes a chunk's row, or deletes it, together with every row and counter that follows from it. `before` is the row
/// that the state has now. A change of a shard reaches its chunk, and one of a chunk reaches its shards.
pub(crate) fn settle(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    before: Option<&v1::ChunkRow>,
    after: Option<v1::ChunkRow>,
) -> Result<(), RowError> {
    let parent = after.as_ref().map(|row| stripes::parent_of(key, row)).transpose()?.flatten();
    if let (Some(before), Some(after)) = (before, &after)
        && before.refs.is_empty() != after.refs.is_empty()
    {
        stripes::pass_references_on(ctx, key, after)?;
    }
    settle_row(ctx, key, before, after)?;
    let Some(parent) = parent else { return Ok(()) };
    let row = ctx.must_get::<Chunks>(&parent)?;
    settle_row(ctx, parent, Some(&row), Some(row.clone()))
}

/// [`settle`] for this row alone.
pub(super) fn settle_row(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    before: Option<&v1::ChunkRow>,
    after: Option<v1::ChunkRow>,
) -> Result<(), RowError> {
    let nothing = v1::ChunkRow::default();
    let old = before.unwrap_or(&nothing);
    let exists = after.is_some();
    let mut row = after.unwrap_or_default();
    let in_trash = exists && row.refs.is_empty();
    settle_locations(ctx, key, old, &row, in_trash)?;
    if is_shard(old) || is_shard(&row) {
        // Its chunk stands for it in the trash and among the deficits.
        row.trash_since = if in_trash { ctx.position } else { 0 };
    } else {
        settle_trash(ctx, key, old, &mut row, in_trash);
        settle_deficit(ctx, key, old, &mut row)?;
        stripes::settle_form(ctx, key, old, &mut row);
        match (before.is_some(), exists) {
            (false, true) => ctx.count().chunks += 1,
            (true, false) => lower(&mut ctx.count().chunks, 1),
            _ => {}
        }
    }

    let (had, has) = (u64::from(pieces_wanted(old)), u64::from(pieces_wanted(&row)));
    if had != has {
        let all = &mut ctx.count().wanted_copies;
        *all = (*all + has).saturating_sub(had);
    }
    if exists {
        ctx.put::<Chunks>(&key, &row);
    } else {
        ctx.delete::<Chunks>(&key);
    }
    Ok(())
}

/// The lists of chunks by node, and what each node has in all.
fn settle_locations(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    old: &v1::ChunkRow,
    row: &v1::ChunkRow,
    in_trash: bool,
) -> Result<(), RowError> {
    let had: BTreeSet<u32> = old.locations.iter().map(|location| location.incarnation_number).collect();
    let has: BTreeSet<u32> = row.locations.iter().map(|location| location.incarnation_number).collect();
    let was_in_trash = old.trash_since != 0;
    for number in had.difference(&has) {
        ctx.delete::<NodeChunks>(&(*number, key));
        let incarnation = ctx.incarnation(*number)?;
        lower(&mut incarnation.chunks, 1);
        lower(&mut incarnation.bytes, old.sealed_length);
        lower(&mut incarnation.trash_chunks, u64::from(was_in_trash));
    }
    let repeats_locations = row.locations != old.locations && ctx.feature_level()? >= RELEASE_0_10;
    for location in row.locations.iter().filter(|location| !old.locations.contains(location)) {
        let listed = (location.incarnation_number, key);
        if repeats_locations {
            ctx.put::<NodeChunks>(&listed, &node_chunks::row_of(location));
        } else if !had.contains(&location.incarnation_number) {
            ctx.put::<NodeChunks>(&listed, &v1::NodeChunkRow::default());
        }
    }
    for number in has.difference(&had) {
        let incarnation = ctx.incarnation(*number)?;
        incarnation.chunks += 1;
        incarnation.bytes += row.sealed_length;
        incarnation.trash_chunks += u64::from(in_trash);
    }
    if was_in_trash != in_trash {
        for number in had.intersection(&has) {
            let incarnation = ctx.incarnation(*number)?;
            lower(&mut incarnation.trash_chunks, u64::from(was_in_trash));
            incarnation.trash_chunks += u64::from(in_trash);
        }
    }
    Ok(())
}

fn settle_trash(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    old: &v1::ChunkRow,
    row: &mut v1::ChunkRow,
    in_trash: bool,
) {
    let was_in_trash = old.trash_since != 0;
    if was_in_trash && !in_trash {
        ctx.delete::<Trash>(&(old.trash_since, key));
        lower(&mut ctx.count().trash_chunks, 1);
        lower(&mut ctx.count().trash_bytes, old.sealed_length);
        row.trash_since = 0;
    } else if !was_in_trash && in_trash {
        row.trash_since = ctx.position;
        let cluster_ms = ctx.clock.cluster_ms;
        ctx.put::<Trash>(&(row.trash_since, key), &v1::TrashRow { cluster_ms });
        ctx.count().trash_chunks += 1;
        ctx.count().trash_bytes += row.sealed_length;
    }
}

fn settle_deficit(
    ctx: &mut Ctx<'_>,
    key: ChunkKey,
    old: &v1::ChunkRow,
    row: &mut v1::ChunkRow,
) -> Result<(), RowError> {
    let (copies, leaving) = if row.stripe.is_some() {
        let chunk = ctx.view(key, row)?;
        (chunk.present, chunk.leaving())
    } else {
        (counting(ctx, row)?.0, leaving(ctx, row)?)
    };
    row.deficit = deficit_mark(copies, leaving, wanted(row));
    if old.deficit != row.deficit {
        ctx.deficit_changes.push(DeficitChange::new(key, old.deficit, row.deficit));
        if old.deficit != 0 {
            ctx.delete::<Deficits>(&((old.deficit - 1) as u8, key));
            lower(&mut ctx.count().deficits, 1);
        }
        if row.deficit != 0 {
            ctx.put::<Deficits>(&((row.deficit - 1) as u8, key), &());
            ctx.count().deficits += 1;
        }
    }
    Ok(())
}
