//! Sequential reads of the rows of all chunks, for the leader's pass over them.

use std::ops::RangeInclusive;

use dfs_types::{ChunkId, DfsError, RealmId};

use super::chunks::{ChunkView, view};
use super::tolerance::of_row;
use crate::kv::{KvRead, Space};
use crate::rows::chunks::Chunks;
use crate::rows::{self, ChunkKey, RowError};
use crate::rules::chunks::is_shard;
use crate::rules::roster::Roster;
use crate::tolerance::{ReadableDisks, Tolerance};

const FIRST_KEY: ChunkKey = ChunkKey { realm: RealmId([0; 16]), chunk: ChunkId([0; 32]) };
const LAST_KEY: ChunkKey = ChunkKey { realm: RealmId([0xff; 16]), chunk: ChunkId([0xff; 32]) };

/// One page of a range of keys.
#[derive(Debug)]
pub struct RangePage {
    /// Each chunk that has a replica, and behind it those of its shards that have a copy.
    pub chunks: Vec<ChunkView>,
    /// None: no disks were given, or no file has one of these chunks.
    pub least: Option<Tolerance>,
    /// What is left of the range.
    pub rest: Option<RangeInclusive<ChunkKey>>,
}

/// Reads the first `limit` rows of the range. A shard comes with its chunk and not at its own key, so that a stripe is read once.
/// Inconsistent rows are left out, so that they hide no others.
pub fn range_page(
    kv: &dyn KvRead,
    keys: &RangeInclusive<ChunkKey>,
    limit: usize,
    disks: Option<&ReadableDisks>,
) -> Result<RangePage, DfsError> {
    let (from, mut to) = (rows::key_bytes::<Chunks>(keys.start()), rows::key_bytes::<Chunks>(keys.end()));
    to.push(0);
    let found = kv.scan(Space::State, &from, &to, limit + 1).map_err(RowError::from)?;
    let next = found.get(limit).map(|(key, _)| rows::decode_key::<Chunks>(key)).transpose()?;
    let (mut roster, mut chunks, mut tolerances) = (Roster::default(), Vec::new(), Vec::new());
    for (key, value) in found.iter().take(limit) {
        let Ok((key, row)) = rows::decode::<Chunks>(key, value) else { continue };
        if is_shard(&row) {
            continue;
        }
        if let Some(disks) = disks {
            tolerances.extend(of_row(kv, key, &row, disks)?);
        }
        let chunk = match view(kv, &mut roster, key, &row) {
            Err(RowError::Inconsistent { .. }) => continue,
            chunk => chunk?,
        };
        let shards: Vec<ChunkView> = chunk.shard_views().collect();
        chunks.extend(std::iter::once(chunk).chain(shards).filter(|chunk| !chunk.copies.is_empty()));
    }
    Ok(RangePage { chunks, least: Tolerance::least(tolerances), rest: next.map(|next| next..=*keys.end()) })
}

/// Two ranges that cover all chunks: from a random key to the end, and from the beginning to that key.
///
/// The key is in a realm that has chunks. Nearly all keys lie between two realms, so a pass from any key would always begin with the
/// first chunk of a realm.
pub fn ranges_of_pass(kv: &dyn KvRead, drawn: ChunkKey) -> Result<[RangeInclusive<ChunkKey>; 2], DfsError> {
    let mut behind = rows::scan_each::<Chunks>(kv, &(), Some(&drawn), 1)?;
    if behind.is_empty() {
        behind = rows::scan_each::<Chunks>(kv, &(), None, 1)?;
    }
    let start = behind.first().map_or(drawn, |(key, _)| ChunkKey { realm: key.realm, chunk: drawn.chunk });
    Ok([start..=LAST_KEY, FIRST_KEY..=start])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::testing::{World, chunk_id};

    /// Chunks 10, 20 and on to 200, each with one copy more than is wanted.
    fn world() -> World {
        let (mut world, ann, photos) = World::with_nodes(&["a", "b", "c", "d"], 3);
        let chunks: Vec<u8> = (1..=20).map(|n| 10 * n).collect();
        world.file(ann, &photos, "a", &chunks, &["n1", "n2", "n3", "n4"]);
        world
    }

    /// The chunks with a surplus copy that a pass meets in so many pages of three rows.
    fn pass(world: &World, draw: u8, pages: usize) -> Vec<u8> {
        let drawn = ChunkKey { realm: RealmId([draw; 16]), chunk: chunk_id(draw) };
        let mut left: Vec<_> = ranges_of_pass(&world.kv, drawn).unwrap().into_iter().rev().collect();
        let mut met = Vec::new();
        for _ in 0..pages {
            let Some(keys) = left.pop() else { break };
            let page = range_page(&world.kv, &keys, 3, None).unwrap();
            let surplus = page.chunks.iter().filter(|chunk| chunk.present > chunk.wanted);
            met.extend(surplus.map(|chunk| chunk.key.chunk.0[0]));
            left.extend(page.rest);
        }
        met
    }

    #[test]
    fn a_pass_begins_inside_of_a_realm_and_wraps() {
        let world = world();
        for (draw, skipped) in [(0, 0), (95, 9), (199, 19), (255, 0)] {
            let mut expected: Vec<u8> = (1..=20).map(|n| 10 * n).collect();
            expected.rotate_left(skipped);
            assert_eq!(pass(&world, draw, 99), expected);
        }
    }

    #[test]
    fn leaders_that_each_read_one_page_find_every_surplus_copy() {
        let world = world();
        let of_term = |term: u8| pass(&world, blake3::hash(&[term]).as_bytes()[0], 1);
        assert_eq!((0..=255).flat_map(of_term).collect::<BTreeSet<_>>().len(), 20);
    }

    #[test]
    fn an_unreadable_row_hides_no_other() {
        let mut world = world();
        let first = range_page(&world.kv, &(FIRST_KEY..=LAST_KEY), 1, None).unwrap().chunks[0].key;
        world.plant::<Chunks>(&first, Some(b"\xff"));
        assert_eq!(pass(&world, 0, 99).len(), 19);
    }
}
