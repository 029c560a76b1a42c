//! No chunk escapes a pass of the sweep, whatever happens to it meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use chunk_format::record::{RECORD_HEADER_BYTES, groups_offset, trailer_offset};
use dfs_types::{ChunkId, Incarnation, OsEntropy, Position, RealmId};
use rustix::io::Errno;

use super::state::segment_name;
use super::sweep_list::SCAN_ROWS;
use super::tests::{open, settings};
use super::{SegmentStore, Settings};
use crate::store::check::SweepCursor;
use crate::store::disk::{Disk, write_all_at};
use crate::store::faulty::FaultyDisk;
use crate::store::index::memory::MemoryIndex;
use crate::store::index::{Index, IndexBatch, rows};
use crate::store::suite::Sample;
use crate::store::{ChunkKey, ChunkStore, ChunkStoreExt, StoreError};

/// Six of them fill a segment.
const LENGTH: u64 = 40_000;
const SEALED: u64 = RECORD_HEADER_BYTES as u64 + 9;
/// Fewer than a segment has, so that a list ends within one.
const LIST: usize = 4;

struct World {
    disk: FaultyDisk,
    index: MemoryIndex,
    store: SegmentStore,
    /// In the order of the disk.
    keys: Vec<ChunkKey>,
}

impl World {
    /// Four segments with chunks of three realms. The last one is active.
    fn new() -> Self {
        let (disk, index) = (FaultyDisk::new(1 << 30), MemoryIndex::default());
        let mut world = Self { store: open(&disk, &index).0, disk, index, keys: Vec::new() };
        world.keys = (0..24).map(|number| world.put(number)).collect();
        world
    }

    fn put(&self, number: u64) -> ChunkKey {
        let mut sample = Sample::numbered(number, LENGTH as usize);
        sample.key.realm = RealmId([number as u8 % 3; 16]);
        sample.put(&self.store, 5).unwrap();
        sample.key
    }

    fn restart(&mut self) {
        self.store = open(&self.disk, &self.index).0;
    }

    fn segment_of(&self, key: &ChunkKey) -> u32 {
        rows::chunk_row(&self.index, key).unwrap().unwrap().place.segment
    }

    /// At this offset of its record.
    fn rot(&self, key: &ChunkKey, offset: u64) {
        let place = rows::chunk_row(&self.index, key).unwrap().unwrap().place;
        self.disk.flip(&segment_name(place.segment), place.offset + offset);
    }

    /// Runs a pass in units of `budget` bytes, and `between` after each but the last. Gives the chunks that it found bad.
    fn pass(&mut self, budget: u64, mut between: impl FnMut(&mut Self, SweepCursor)) -> Vec<ChunkKey> {
        let (mut cursor, mut bad) = (None, Vec::new());
        for _ in 0..100 {
            let done = self.store.sweep_with_lists_of(LIST, cursor, budget).unwrap();
            bad.extend(done.bad.into_iter().map(|(key, _)| key));
            cursor = done.next;
            let Some(cursor) = cursor else { return sorted(&bad) };
            between(self, cursor);
        }
        panic!("the pass has no end");
    }
}

fn sorted(keys: &[ChunkKey]) -> Vec<ChunkKey> {
    let mut keys = keys.to_vec();
    keys.sort();
    keys
}

#[test]
fn a_pass_reads_each_chunk_once_also_across_restarts() {
    for (budget, restarts) in [(1, false), (1, true), (3 * LENGTH, true), (u64::MAX, false)] {
        let mut world = World::new();
        assert_eq!(world.pass(budget, |_, _| ()), []);
        world.keys.iter().for_each(|key| world.rot(key, SEALED));
        let bad = world.pass(budget, |world, _| {
            if restarts {
                world.restart();
            }
        });
        assert_eq!(bad, sorted(&world.keys));
    }
}

#[test]
fn damage_to_any_part_of_a_record_is_found_and_hides_no_other() {
    let mut world = World::new();
    let offsets =
        [0, 50, 90, SEALED, groups_offset(LENGTH) - 1, groups_offset(LENGTH), trailer_offset(LENGTH) + 17];
    let hit: Vec<_> = world.keys.iter().copied().step_by(2).take(offsets.len()).collect();
    hit.iter().zip(offsets).for_each(|(key, offset)| world.rot(key, offset));
    assert_eq!(world.pass(u64::MAX, |_, _| ()), sorted(&hit));
}

#[test]
fn the_chunks_of_a_missing_short_or_unreadable_segment_are_bad() {
    let mut world = World::new();
    // The store has the files open, and could go on reading them.
    world.disk.remove(&segment_name(1)).unwrap();
    world.disk.open(&segment_name(2)).unwrap().set_len(5 * LENGTH + LENGTH / 2).unwrap();
    world.disk.fail_reads(&segment_name(3));
    assert_eq!(world.pass(u64::MAX, |_, _| ()), sorted(&[&world.keys[..6], &world.keys[11..18]].concat()));
}

#[test]
fn no_new_copy_goes_into_a_missing_segment() {
    let mut world = World::new();
    let key = world.put(24);
    world.disk.remove(&segment_name(5)).unwrap();
    assert_eq!(world.pass(u64::MAX, |_, _| ()), [key]);
    world.store.quarantine(&key).unwrap();
    world.put(24);
    assert_eq!((world.segment_of(&key), world.pass(u64::MAX, |_, _| ())), (6, Vec::new()));
}

#[test]
fn a_missing_segment_does_not_hold_up_compaction() {
    let mut world = World::new();
    world.restart();
    world.disk.remove(&segment_name(1)).unwrap();
    for key in &world.keys[..10] {
        world.store.delete_below(key, Position(9)).unwrap();
    }
    assert!(matches!(world.store.compact(), Err(StoreError::Io(_))));
    assert_eq!(world.store.compact().unwrap().segments_removed, 1);
}

#[test]
fn a_lack_of_file_descriptors_stops_the_sweep_and_condemns_no_chunk() {
    let world = World::new();
    world.disk.fail_opens(&segment_name(2), Errno::MFILE);
    assert!(matches!(world.store.sweep(None, u64::MAX), Err(StoreError::Inaccessible(_))));
}

/// All chunks are damaged, so a chunk that nobody has found bad was not read.
#[test]
fn a_chunk_that_compaction_moves_does_not_escape() {
    for moves_after in 1..20 {
        let mut world = World::new();
        world.keys.iter().for_each(|key| world.rot(key, SEALED));
        let (dying, kept): (Vec<_>, Vec<_>) = world.keys.chunks(2).map(|pair| (pair[0], pair[1])).unzip();
        let (mut units, mut found) = (0, BTreeSet::new());
        let bad = world.pass(1, |world, _| {
            units += 1;
            if units == moves_after {
                for key in &dying {
                    world.store.delete_below(key, Position(9)).unwrap();
                }
                for _ in 0..4 {
                    found.extend(world.store.compact().unwrap().quarantined);
                }
                assert!(kept.iter().all(|key| world.segment_of(key) > 4), "not all were moved");
            }
        });
        found.extend(bad);
        assert!(kept.iter().all(|key| found.contains(key)), "after {moves_after} units");
    }
}

#[test]
fn what_is_deleted_punched_or_replaced_during_a_pass_is_not_bad() {
    let mut world = World::new();
    world.store = {
        let settings = Settings { compact_dead_percent: 100, ..settings().with_segment_bytes(8 << 20) };
        let (disk, index) = (Arc::new(world.disk.clone()), Arc::new(world.index.clone()));
        SegmentStore::open(disk, index, Arc::new(OsEntropy), settings).unwrap().0
    };
    let samples: Vec<_> = (0..4).map(|number| Sample::numbered(number, 300_000)).collect();
    for sample in &samples {
        sample.put(&world.store, 5).unwrap();
    }
    world.rot(&samples[2].key, SEALED);
    let mut cursor = world.store.sweep(None, 1).unwrap().unwrap().next;
    world.store.delete_below(&samples[1].key, Position(9)).unwrap();
    world.store.quarantine(&samples[2].key).unwrap();
    samples[2].put(&world.store, 5).unwrap();
    assert!(world.store.compact().unwrap().bytes_freed > 500_000);
    while cursor.is_some() {
        let done = world.store.sweep(cursor, 1).unwrap().unwrap();
        assert_eq!(done.bad, []);
        cursor = done.next;
    }
}

#[test]
fn a_pass_ends_although_chunks_come_faster_than_it_reads() {
    let (mut world, mut next) = (World::new(), 100);
    world.pass(1, |world, _| {
        world.put(next);
        world.put(next + 1);
        next += 2;
    });
    assert_eq!(next, 100 + 2 * 23);
}

#[test]
fn a_segment_that_returns_behind_the_cursor_does_not_escape() {
    let mut world = World::new();
    world.rot(&world.keys[0], SEALED);
    let away = world.disk.bytes(&segment_name(1));
    world.disk.remove(&segment_name(1)).unwrap();
    world.restart();
    write_all_at(world.disk.create(&segment_name(1)).unwrap().as_ref(), &away, 0).unwrap();
    world.restart();
    let cursor = SweepCursor { first_segment: 0, segment: 3, offset: 0, end_segment: 5, end_offset: 0 };
    let sweep = || world.store.sweep(Some(cursor), u64::MAX).unwrap().unwrap();
    let done = sweep();
    assert_eq!((done.chunks, done.bad[0].0), (24, world.keys[0]));
    assert_eq!(sweep().chunks, 12, "only once");
}

#[test]
fn a_list_takes_in_an_index_of_several_pages() {
    let world = World::new();
    // Rows of chunks that came after the pass began. They lie before and between the others in the index.
    let mut row = rows::chunk_row(&world.index, &world.keys[0]).unwrap().unwrap();
    row.place.segment = 99;
    let mut batch = IndexBatch::default();
    for number in 0..SCAN_ROWS {
        let chunk = ChunkId(*blake3::hash(&number.to_be_bytes()).as_bytes());
        batch.put(rows::chunk_row_key(&ChunkKey::new(RealmId([1; 16]), chunk)), row.encode());
    }
    world.index.write(&batch, false).unwrap();
    let first = world.store.sweep(None, u64::MAX).unwrap().unwrap();
    let second = world.store.sweep(first.next, u64::MAX).unwrap().unwrap();
    assert_eq!((first.chunks, second.chunks, second.next), (0, 24, None));
}

#[test]
fn nodes_begin_in_different_segments() {
    let first_segment = |incarnation: u8| {
        let settings =
            Settings { incarnation: Incarnation([incarnation; 16]), ..settings().with_segment_bytes(1) };
        let (disk, index) = (Arc::new(FaultyDisk::new(1 << 30)), Arc::new(MemoryIndex::default()));
        let store = SegmentStore::open(disk, index, Arc::new(OsEntropy), settings).unwrap().0;
        for number in 0..32 {
            Sample::numbered(number, 8).put(&store, 1).unwrap();
        }
        store.sweep(None, 1).unwrap().unwrap().next.unwrap().first_segment
    };
    assert!((1..=6).map(first_segment).collect::<BTreeSet<_>>().len() >= 4);
}
