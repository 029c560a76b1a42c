//! Direct writes leave the same bytes as buffered ones, and keep the same promises in a crash.

use std::sync::Arc;

use dfs_types::{OsEntropy, Position};

use super::direct::{DirectBuffers, MAX_DIRECT_BUFFERS};
use super::tests::settings;
use super::{SegmentStore, Settings};
use crate::store::check::{Verdict, verify};
use crate::store::disk::Disk as _;
use crate::store::faulty::{Dice, Direct, Fault, FaultyDisk, Kept};
use crate::store::index::memory::MemoryIndex;
use crate::store::suite::Sample;
use crate::store::{ChunkStore, StoreError};

const MIB: usize = 1 << 20;
const BLOCK: usize = 64 << 10;

fn direct() -> Settings {
    Settings { direct_writes: true, segment_bytes: 16 << 20, ..settings() }
}

fn open(disk: &FaultyDisk, index: &MemoryIndex, settings: Settings) -> SegmentStore {
    SegmentStore::open(Arc::new(disk.clone()), Arc::new(index.clone()), Arc::new(OsEntropy), settings)
        .unwrap()
        .0
}

#[test]
fn the_whole_blocks_of_any_range_are_written_directly_and_nothing_beside_it() {
    let (content, buffers) = (Sample::new(1, 2 * MIB + 3 * BLOCK).bytes, DirectBuffers::default());
    let mut dice = Dice::new(7);
    let mut below = |bound: usize| dice.below(bound as u64) as usize;
    let mut cases =
        vec![(0, MIB, MIB), (BLOCK, 2 * MIB, BLOCK), (64, MIB, 4097), (BLOCK - 1, MIB + 2, 3 * MIB)];
    cases.extend((0..12).map(|_| (below(2 * BLOCK), MIB + below(MIB + 3 * BLOCK), 1000 + below(400_000))));
    for (start, length, piece) in cases {
        let disk = FaultyDisk::new(1 << 30);
        let (file, end) = (disk.create("a").unwrap(), start + length);
        let mut expected = vec![9; end + 100];
        file.write_at(&expected, 0).unwrap();
        let mut writer = buffers.writer(&file, start as u64..end as u64).unwrap();
        content[..length].chunks(piece).for_each(|piece| writer.write(piece).unwrap());
        expected[start..end].copy_from_slice(&content[..length]);
        assert!(disk.bytes("a") == expected, "{length} bytes at {start} in pieces of {piece}");
        assert_eq!(disk.direct_bytes(), (end / BLOCK - start.div_ceil(BLOCK)) * BLOCK, "{length} at {start}");
    }
}

#[test]
fn buffers_are_bounded_and_come_back() {
    let (file, buffers) = (FaultyDisk::new(1 << 30).create("a").unwrap(), DirectBuffers::default());
    let writer = || buffers.writer(&file, 0..MIB as u64);
    let mut writers: Vec<_> = (0..MAX_DIRECT_BUFFERS).map(|_| writer().unwrap()).collect();
    assert!(writer().is_none());
    writers.pop();
    assert!(writer().is_some());
}

#[test]
fn the_page_cache_is_used_unless_setting_length_and_file_system_allow_direct_writes() {
    let (long, short) = (Sample::new(1, MIB), Sample::new(2, MIB - 1));
    for (direct_writes, sample, support, expected) in [
        (true, &long, Direct::Works, MIB - BLOCK),
        (false, &long, Direct::Works, 0),
        (true, &short, Direct::Works, 0),
        (true, &long, Direct::RefusedAtOpen, 0),
        (true, &long, Direct::RefusedAtWrite, 0),
    ] {
        let disk = FaultyDisk::new(1 << 30);
        disk.set_direct(support);
        let store = open(&disk, &MemoryIndex::default(), Settings { direct_writes, ..direct() });
        sample.put(&store, 5).unwrap();
        assert_eq!(verify(&store, &sample.key), Ok(Verdict::Good));
        assert_eq!(disk.direct_bytes(), expected, "{direct_writes} {support:?}");
    }
}

#[test]
fn a_power_loss_takes_direct_writes_that_were_not_synced() {
    let disk = FaultyDisk::new(1 << 30);
    let file = disk.create("a").unwrap();
    disk.sync_dir().unwrap();
    DirectBuffers::default().writer(&file, 0..MIB as u64).unwrap().write(&vec![7; MIB]).unwrap();
    assert_eq!(disk.direct_bytes(), MIB);
    disk.restart(Kept::Nothing);
    assert!(disk.bytes("a").is_empty());
}

#[test]
fn a_fault_at_every_operation_of_a_direct_put() {
    let (before, long, after) = (Sample::new(1, 3000), Sample::new(2, MIB + 3 * BLOCK), Sample::new(3, 3000));
    let begin = || {
        let (disk, index) = (FaultyDisk::new(1 << 30), MemoryIndex::default());
        let store = open(&disk, &index, direct());
        before.put(&store, 5).unwrap();
        (disk, index, store)
    };
    let (disk, _, store) = begin();
    let first = disk.operations();
    long.put(&store, 5).unwrap();
    assert!(disk.direct_bytes() > MIB, "the put takes two direct writes");
    // The last point is behind the put.
    for point in first..=disk.operations() {
        for (fault, kept) in [
            (Fault::Crash, Kept::Nothing),
            (Fault::Crash, Kept::Everything),
            (Fault::Crash, Kept::Some(point)),
            (Fault::Error, Kept::Some(point)),
            (Fault::Short, Kept::Nothing),
        ] {
            let (disk, index, store) = begin();
            disk.fail_at(point, fault);
            let puts = [&long, &after].map(|sample| (sample, sample.put(&store, 5).is_ok()));
            drop(store);
            disk.restart(kept);
            index.crash(0);
            // As a release without direct writes opens it.
            let store = open(&disk, &index, Settings { direct_writes: false, ..direct() });
            for (sample, acknowledged) in puts.into_iter().chain([(&before, true)]) {
                if acknowledged || store.get(&sample.key).unwrap().is_some() {
                    assert_eq!(
                        verify(&store, &sample.key),
                        Ok(Verdict::Good),
                        "{fault:?} at {point}, {kept:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_failed_direct_write_poisons_the_segment_and_ends_the_chunk() {
    let (disk, sample) = (FaultyDisk::new(1 << 30), Sample::new(1, MIB));
    let store = open(&disk, &MemoryIndex::default(), direct());
    let mut writer = store.begin(&sample.key, MIB as u64, Position(5)).unwrap();
    let (edge, rest) = sample.bytes.split_at(BLOCK);
    writer.write(edge).unwrap();
    disk.fail_at(disk.operations(), Fault::Error);
    assert!(matches!(writer.write(rest), Err(StoreError::Io(_))));
    assert!(disk.list().unwrap().contains(&super::state::poison_name(1)));
    assert!(writer.write(rest).is_err() && writer.finish(&sample.groups).is_err());
    sample.put(&store, 5).unwrap();
    assert_eq!(verify(&store, &sample.key), Ok(Verdict::Good));
}

/// Reads of one chunk must not leave pages in the cache that hide the direct writes of the next.
#[test]
fn chunks_that_are_written_in_turns_are_read_from_a_real_disk() {
    let folder = tempfile::tempdir().unwrap();
    let settings = Settings { preallocate_bytes: 4 << 20, segment_bytes: 4 << 20, ..direct() };
    let open =
        || SegmentStore::open_directory(folder.path(), Arc::new(OsEntropy), settings.clone()).unwrap().0;
    let samples = [MIB + 1, 70_000, 2 * MIB + 99, MIB].map(|length| Sample::new(length as u64, length));
    let is_there = |store: &SegmentStore, sample: &Sample| {
        store.read(&sample.key, 0, sample.bytes.len()).unwrap() == sample.bytes
            && verify(store, &sample.key) == Ok(Verdict::Good)
    };
    let (store, first) = (open(), Sample::new(9, 5000));
    first.put(&store, 5).unwrap();
    let mut writers = samples
        .each_ref()
        .map(|sample| store.begin(&sample.key, sample.bytes.len() as u64, Position(5)).unwrap());
    for turn in 0..8 {
        for (sample, writer) in samples.iter().zip(&mut writers) {
            writer.write(sample.bytes.chunks(300_000).nth(turn).unwrap_or_default()).unwrap();
            assert!(is_there(&store, &first));
        }
    }
    for (sample, writer) in samples.iter().zip(writers) {
        writer.finish(&sample.groups).unwrap();
        assert!(is_there(&store, sample));
    }
    drop(store);
    std::fs::remove_dir_all(folder.path().join("index")).unwrap();
    let store = open();
    assert!(samples.iter().all(|sample| is_there(&store, sample)));
}
