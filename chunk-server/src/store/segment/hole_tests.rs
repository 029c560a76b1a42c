//! The space of dead records comes back whatever their share of a segment, and nothing else goes with it.
//!
//! These faults led to the tests. Purging 100 of 282 MiB freed nothing, because they were in the active segment and less than
//! an eighth of its full size. Nor did deleting 9 % of each segment. After a rebuild of the index, holes counted as used. A
//! read returned zeros if its segment got holes and was then removed.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use chunk_format::record::{RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, trailer_offset};
use dfs_types::limits::{GIB, MIB};
use dfs_types::{Incarnation, OsEntropy, Position};

use super::{OpenReport, SegmentStore, Settings, ballast_bytes};
use crate::store::check::{Verdict, scrub, verify};
use crate::store::disk::Disk as _;
use crate::store::faulty::{Fault, FaultyDisk, Kept};
use crate::store::index::memory::MemoryIndex;
use crate::store::suite::Sample;
use crate::store::{ChunkStore, ChunkStoreExt, Compaction, DeleteOutcome, StoreError};

const FIRST: &str = "0000000001.seg";
const LENGTH: u64 = 270_000;
/// What a hole gives back of such a chunk at least: all but the blocks at its ends.
const GAIN: u64 = LENGTH - 8192;
/// Holds eleven such chunks.
const SEGMENT_OF_ELEVEN: u64 = 3_000_000;

static LARGE: LazyLock<Vec<Sample>> =
    LazyLock::new(|| (0..34).map(|seed| Sample::new(seed, LENGTH as usize)).collect());

/// A store with its disk and index.
struct Bench {
    disk: FaultyDisk,
    index: MemoryIndex,
    segment_bytes: u64,
    store: Arc<SegmentStore>,
    report: OpenReport,
}

impl Bench {
    fn new<'a>(segment_bytes: u64, samples: impl IntoIterator<Item = &'a Sample>) -> Self {
        let bench = Self::open(FaultyDisk::new(GIB), MemoryIndex::default(), segment_bytes);
        for sample in samples {
            sample.put(bench.store.as_ref(), 1).unwrap();
        }
        bench
    }

    fn open(disk: FaultyDisk, index: MemoryIndex, segment_bytes: u64) -> Self {
        let mut settings = Settings::new(Incarnation([3; 16])).with_segment_bytes(segment_bytes);
        (settings.preallocate_bytes, settings.ballast) = (64 << 10, false);
        let (store, report) = SegmentStore::open(
            Arc::new(disk.clone()),
            Arc::new(index.clone()),
            Arc::new(OsEntropy),
            settings,
        )
        .unwrap();
        Self { disk, index, segment_bytes, store: Arc::new(store), report }
    }

    /// After a power loss, in which the index keeps only what was durable, or is lost.
    fn restart(self, kept: Kept, rebuild: bool) -> Self {
        self.disk.restart(kept);
        self.index.crash(0);
        let index = if rebuild { MemoryIndex::default() } else { self.index };
        Self::open(self.disk, index, self.segment_bytes)
    }

    fn delete<'a>(&self, samples: impl IntoIterator<Item = &'a Sample>) {
        for sample in samples {
            assert_eq!(self.store.delete_below(&sample.key, Position(2)), Ok(DeleteOutcome::Deleted));
        }
    }

    /// What the segments take, as the disk says it.
    fn taken(&self) -> u64 {
        let names = self.disk.list().unwrap().into_iter().filter(|name| name.ends_with(".seg"));
        names.map(|name| self.disk.open(&name).unwrap().taken().unwrap()).sum()
    }

    /// The store has exactly so many chunks, all good, and knows what they take.
    #[track_caller]
    fn check(&self, chunks: usize) {
        let walked = scrub(self.store.as_ref(), None, u64::MAX).unwrap();
        assert_eq!((walked.chunks, walked.bad), (chunks as u64, Vec::new()));
        assert_eq!(self.store.usage().unwrap().used, self.taken());
    }

    /// The same after restarts with and without the index, which report no damage.
    #[track_caller]
    fn check_restarts(mut self, chunks: usize) {
        self.check(chunks);
        let before = self.store.usage().unwrap();
        for rebuild in [true, false] {
            self = self.restart(Kept::Nothing, rebuild);
            assert_eq!((&self.report.faults, self.report.damaged, self.report.lost), (&Vec::new(), 0, 0));
            self.check(chunks);
            let after = self.store.usage().unwrap();
            // A rebuild finds that the delete records of chunks in holes are not needed.
            let marks = 16 << 10;
            assert!(after.reclaimable.abs_diff(before.reclaimable) < marks, "{before:?} {after:?}");
            assert!(after.live <= after.written && after.written <= after.used, "{after:?}");
        }
    }

    fn count_reads(&self) -> Arc<AtomicU64> {
        let reads = Arc::new(AtomicU64::new(0));
        let counter = reads.clone();
        self.disk.before_read(move || {
            counter.fetch_add(1, Ordering::Relaxed);
        });
        reads
    }
}

/// Compacts as the server does, until it would pause.
fn reclaim(store: &SegmentStore) -> Compaction {
    let mut all = Compaction::default();
    for _ in 0..100 {
        let done = store.compact().unwrap();
        if done.bytes_freed == 0 {
            return all;
        }
        all.bytes_freed += done.bytes_freed;
        all.bytes_copied += done.bytes_copied;
        all.segments_removed += done.segments_removed;
    }
    panic!("compaction does not come to an end");
}

#[test]
fn purged_space_comes_back_from_the_active_segment() {
    let bench = Bench::new(GIB, &LARGE[..28]);
    reclaim(&bench.store);
    bench.delete(&LARGE[5..15]);
    let before = bench.store.usage().unwrap();
    assert!((10 * LENGTH..10 * LENGTH + 8192).contains(&before.reclaimable), "{before:?}");
    let done = reclaim(&bench.store);
    assert!(done.bytes_freed >= 10 * GAIN && done.bytes_copied == 0, "{done:?}");
    let after = bench.store.usage().unwrap();
    assert_eq!(after.used, before.used - done.bytes_freed);
    assert_eq!(after.reclaimable, before.reclaimable - done.bytes_freed);
    assert_eq!(after.free, before.free + done.bytes_freed);
    // The segment goes on taking chunks, also those that it had.
    LARGE[5].put(bench.store.as_ref(), 3).unwrap();
    assert_eq!(bench.store.usage().unwrap().segments, 1);
    bench.check_restarts(19);
}

#[test]
fn nine_percent_of_each_segment_come_back_without_a_copy_or_a_scan() {
    let bench = Bench::new(SEGMENT_OF_ELEVEN, LARGE.iter());
    let before = bench.taken();
    bench.delete(LARGE[3..].iter().step_by(11));
    let reads = bench.count_reads();
    assert_eq!(reclaim(&bench.store).bytes_copied, 0);
    assert!(bench.taken() <= before - 3 * GAIN + (64 << 10), "{} of {before}", bench.taken());
    assert!(reads.load(Ordering::Relaxed) <= 6, "{reads:?} reads for three records");
    bench.check_restarts(31);
}

#[test]
fn what_died_before_a_restart_comes_back_after_it() {
    for rebuild in [false, true] {
        let bench = Bench::new(SEGMENT_OF_ELEVEN, &LARGE[..20]);
        bench.delete([&LARGE[3], &LARGE[15]]);
        drop(bench.store.begin(&LARGE[20].key, LENGTH, Position(1)).unwrap());
        let bench = bench.restart(Kept::Everything, rebuild);
        let done = reclaim(&bench.store);
        assert!(done.bytes_freed >= 3 * GAIN && done.bytes_copied == 0, "{done:?}");
        bench.check_restarts(18);
    }
}

#[test]
fn abandoned_repeated_and_replaced_records_come_back() {
    let bench = Bench::new(GIB, &LARGE[..4]);
    let mut writer = bench.store.begin(&LARGE[4].key, LENGTH, Position(1)).unwrap();
    writer.write(&LARGE[4].bytes[..100_000]).unwrap();
    assert_eq!(bench.store.usage().unwrap().reclaimable, 0, "a put in flight is not dead");
    drop(writer);
    LARGE[0].put(bench.store.as_ref(), 1).unwrap();
    bench.store.quarantine(&LARGE[1].key).unwrap();
    LARGE[1].put(bench.store.as_ref(), 1).unwrap();
    bench.store.touch(&LARGE[2].key, Position(5)).unwrap();
    assert!(reclaim(&bench.store).bytes_freed >= 3 * GAIN);
    bench.check_restarts(4);
}

#[test]
fn many_small_dead_records_come_back_and_are_not_scanned_again() {
    let samples: Vec<Sample> = (0..400).map(|seed| Sample::new(seed, 20_000)).collect();
    let bench = Bench::new(GIB, &samples).restart(Kept::Everything, false);
    bench.delete(&samples[..5]);
    assert_eq!(reclaim(&bench.store).bytes_freed, 0, "100 kB are not worth two fsyncs");
    bench.delete(samples[5..].iter().step_by(5));
    let done = reclaim(&bench.store);
    assert!(done.bytes_freed >= 84 * 15_000 && done.bytes_copied == 0, "{done:?}");
    // The blocks with their headers stay, and add up to enough for another pass.
    assert!(bench.store.usage().unwrap().reclaimable > 256 << 10);
    bench.disk.restart(Kept::Nothing);
    let bench = Bench::open(bench.disk, bench.index, GIB);
    let reads = bench.count_reads();
    reclaim(&bench.store);
    assert_eq!(reads.load(Ordering::Relaxed), 0);
    bench.check_restarts(316);
}

#[test]
fn records_too_small_for_a_hole_are_compacted_out_of_the_active_segment() {
    let samples: Vec<Sample> = (0..300).map(|seed| Sample::new(seed, 3_000)).collect();
    let bench = Bench::new(GIB, &samples);
    bench.delete(samples.iter().step_by(2));
    assert_eq!(reclaim(&bench.store).segments_removed, 1);
    assert!(bench.store.usage().unwrap().reclaimable < 16 << 10);
    bench.check_restarts(150);
}

/// Otherwise the number of files, and of the delete records that wait for them, would only grow.
#[test]
fn segments_that_are_mostly_holes_are_merged() {
    let bench = Bench::new(SEGMENT_OF_ELEVEN, None);
    for (round, kept) in LARGE[..10].iter().enumerate() {
        let (store, epoch) = (bench.store.as_ref(), round as u64 + 1);
        kept.put(store, 1).unwrap();
        for sample in &LARGE[10..20] {
            sample.put(store, epoch).unwrap();
            store.delete_below(&sample.key, Position(epoch + 1)).unwrap();
        }
        reclaim(store);
    }
    assert!(bench.store.usage().unwrap().segments < 10, "{:?}", bench.store.usage());
    bench.check(10);
}

#[test]
fn space_comes_back_on_a_disk_without_a_free_byte() {
    for restart in [false, true] {
        let mut bench = Bench::new(GIB, &LARGE[..11]);
        bench.delete([&LARGE[4]]);
        if restart {
            // There is no room for the seal record either.
            let tail = bench.store.core.lock().segment(1).tail;
            bench.disk.open(FIRST).unwrap().set_len(tail).unwrap();
        }
        bench.disk.set_capacity(bench.taken());
        if restart {
            bench = bench.restart(Kept::Everything, false);
        }
        assert_eq!(bench.disk.space().unwrap().available, 0);
        reclaim(&bench.store);
        assert!(bench.disk.space().unwrap().available >= GAIN, "restart {restart}");
        bench.check_restarts(10);
    }
}

/// A file system that copies on write needs room even for a hole.
#[test]
fn the_ballast_goes_when_a_hole_needs_room() {
    let bench = Bench::new(GIB, &LARGE[..5]);
    bench.disk.create("BALLAST").unwrap().allocate(0, ballast_bytes(16 * MIB)).unwrap();
    bench.disk.set_capacity(16 * MIB);
    let bench = bench.restart(Kept::Everything, false);
    assert!(bench.disk.open("BALLAST").is_ok());
    bench.delete([&LARGE[1]]);
    bench.disk.fail_punches(Some(ErrorKind::StorageFull));
    for _ in 0..5 {
        assert_eq!(bench.store.compact(), Err(StoreError::NoSpace));
    }
    assert!(bench.disk.open("BALLAST").is_err());
    bench.disk.fail_punches(None);
    assert!(reclaim(&bench.store).bytes_freed >= GAIN);
}

#[test]
fn without_hole_punching_nine_percent_are_compacted() {
    for segment_bytes in [SEGMENT_OF_ELEVEN, GIB] {
        let bench = Bench::new(segment_bytes, &LARGE[..22]);
        bench.disk.fail_punches(Some(ErrorKind::Unsupported));
        bench.delete([&LARGE[3], &LARGE[14]]);
        assert!(reclaim(&bench.store).segments_removed > 0);
        assert!(bench.taken() < 20 * LENGTH + (150 << 10), "{}", bench.taken());
        bench.check_restarts(20);
    }
}

#[test]
fn a_segment_that_fails_holds_up_no_other() {
    let bench = Bench::new(SEGMENT_OF_ELEVEN, &LARGE[..23]);
    bench.delete([&LARGE[1], &LARGE[2], &LARGE[14]]);
    bench.disk.fail_reads(FIRST);
    let freed: u64 = (0..5).filter_map(|_| bench.store.compact().ok()).map(|done| done.bytes_freed).sum();
    assert!(freed >= GAIN, "{freed}");
    let bench = bench.restart(Kept::Everything, false);
    assert!(reclaim(&bench.store).bytes_freed >= 2 * GAIN);
    bench.check(20);
}

#[test]
fn a_read_in_flight_never_returns_a_hole() {
    for (put_again, remove_segment) in [(false, false), (true, false), (false, true), (true, true)] {
        for groups in [false, true] {
            let bench = Bench::new(GIB, &LARGE[..4]).restart(Kept::Everything, false);
            let (store, disk, once) =
                (Arc::downgrade(&bench.store), bench.disk.clone(), AtomicBool::new(true));
            // The reader has looked up the row and holds the file.
            bench.disk.before_read(move || {
                if !once.swap(false, Ordering::Relaxed) {
                    return;
                }
                let store = store.upgrade().unwrap();
                store.delete_below(&LARGE[0].key, Position(2)).unwrap();
                store.delete_below(&LARGE[1].key, Position(2)).unwrap();
                // No room for copies.
                disk.set_capacity(0);
                assert!(store.compact().unwrap().bytes_freed >= 2 * GAIN);
                disk.set_capacity(GIB);
                if remove_segment {
                    store.delete_below(&LARGE[2].key, Position(2)).unwrap();
                    store.delete_below(&LARGE[3].key, Position(2)).unwrap();
                    reclaim(&store);
                    assert!(disk.open(FIRST).is_err());
                }
                if put_again {
                    LARGE[0].put(store.as_ref(), 3).unwrap();
                }
            });
            let sample = &LARGE[0];
            let right = match groups {
                true => bench.store.groups(&sample.key).map(|found| found == sample.groups),
                false => bench.store.read(&sample.key, 0, LENGTH as usize).map(|found| found == sample.bytes),
            };
            let expected = if put_again { Ok(true) } else { Err(StoreError::NotFound) };
            assert_eq!(right, expected, "segment removed: {remove_segment}");
        }
    }
}

/// The kernel reports a failed writeback to one fsync only. If that is the one for the holes, the put must not succeed with
/// the next.
#[test]
fn a_put_in_flight_hears_of_a_failed_fsync_for_holes() {
    let mut refused = 0;
    for point in 0..5 {
        let bench = Bench::new(GIB, &LARGE[..2]);
        bench.delete([&LARGE[0]]);
        let mut writer = bench.store.begin(&LARGE[2].key, LENGTH, Position(1)).unwrap();
        writer.write(&LARGE[2].bytes).unwrap();
        bench.disk.fail_at(bench.disk.operations() + point, Fault::Error);
        let _ = bench.store.compact();
        let acknowledged = writer.finish(&LARGE[2].groups).is_ok();
        refused += u32::from(!acknowledged);
        let bench = bench.restart(Kept::Nothing, false);
        assert_eq!(verify(bench.store.as_ref(), &LARGE[1].key), Ok(Verdict::Good));
        let found = verify(bench.store.as_ref(), &LARGE[2].key).unwrap();
        assert_eq!(found, if acknowledged { Verdict::Good } else { Verdict::Absent }, "operation {point}");
    }
    assert!((2..5).contains(&refused), "{refused}");
}

/// A scan, as after the list of dead records was full, would take the record of a put in flight for an abandoned one.
#[test]
fn a_put_in_flight_gets_no_hole() {
    let bench = Bench::new(GIB, &LARGE[..8]);
    let mut writer = bench.store.begin(&LARGE[8].key, LENGTH, Position(1)).unwrap();
    writer.write(&LARGE[8].bytes).unwrap();
    bench.delete([&LARGE[0]]);
    assert!(reclaim(&bench.store).bytes_freed >= GAIN, "a slow put holds up no listed record");
    bench.delete([&LARGE[1]]);
    {
        let mut state = bench.store.core.lock();
        let listed = state.listed(1);
        state.unlist(&listed);
        state.segment(1).backlog.unlisted = LENGTH;
    }
    reclaim(&bench.store);
    writer.finish(&LARGE[8].groups).unwrap();
    // Another put begins while the scan runs.
    let (store, late) = (Arc::downgrade(&bench.store), Arc::new(Mutex::new(None)));
    let slot = late.clone();
    bench.disk.before_read(move || {
        slot.lock().unwrap().get_or_insert_with(|| {
            let mut writer = store.upgrade().unwrap().begin(&LARGE[9].key, 9_000, Position(1)).unwrap();
            writer.write(&LARGE[9].bytes[..9_000]).unwrap();
            writer
        });
    });
    let tail = bench.store.core.lock().segment(1).tail as usize;
    assert!(reclaim(&bench.store).bytes_freed >= GAIN);
    assert!(bench.disk.bytes(FIRST)[tail + RECORD_HEADER_BYTES..][..9_000] == LARGE[9].bytes[..9_000]);
    bench.check(7);
}

/// Holes in a sealed and in the active segment, for a deleted, a replaced and an abandoned record.
fn before_the_holes() -> Bench {
    let bench = Bench::new(5 * LENGTH, &LARGE[..5]);
    bench.store.quarantine(&LARGE[1].key).unwrap();
    LARGE[1].put(bench.store.as_ref(), 1).unwrap();
    drop(bench.store.begin(&LARGE[5].key, LENGTH, Position(1)).unwrap());
    bench.delete([&LARGE[0], &LARGE[4]]);
    bench.store.touch(&LARGE[2].key, Position(7)).unwrap();
    bench
}

#[test]
fn a_power_loss_or_an_error_at_every_step_of_punching() {
    let bench = before_the_holes();
    let first = bench.disk.operations();
    let done = reclaim(&bench.store);
    assert!(done.bytes_freed >= 4 * GAIN && done.bytes_copied == 0, "{done:?}");
    for point in first..=bench.disk.operations() {
        for (fault, kept, rebuild) in [
            (Fault::Crash, Kept::Nothing, false),
            (Fault::Crash, Kept::Everything, true),
            (Fault::Crash, Kept::Some(point), false),
            (Fault::Crash, Kept::Some(point + 1000), true),
            (Fault::Error, Kept::Nothing, true),
        ] {
            println!("{fault:?} at operation {point}, {kept:?}, rebuild {rebuild}");
            let bench = before_the_holes();
            bench.disk.fail_at(point, fault);
            for _ in 0..4 {
                let _ = bench.store.compact();
            }
            let bench = bench.restart(kept, rebuild);
            assert_eq!(bench.report.faults, []);
            assert_eq!(bench.store.get(&LARGE[2].key).unwrap().unwrap().epoch, Position(7));
            assert!([0, 4, 5].iter().all(|dead| bench.store.get(&LARGE[*dead].key) == Ok(None)));
            reclaim(&bench.store);
            bench.check(3);
            assert!(bench.taken() < 3 * LENGTH + (150 << 10), "{}", bench.taken());
        }
    }
}

/// The disk gave a wrong byte while the index was rebuilt. The record has no row then, but nothing deleted it.
#[test]
fn a_record_that_a_rebuild_missed_gets_no_hole() {
    let bench = Bench::new(GIB, &LARGE[..11]).restart(Kept::Everything, false);
    let trailer = SEGMENT_HEADER_BYTES as u64 + trailer_offset(LENGTH);
    bench.disk.flip(FIRST, trailer);
    let bench = bench.restart(Kept::Everything, true);
    bench.disk.flip(FIRST, trailer);
    bench.delete([&LARGE[5]]);
    assert!(reclaim(&bench.store).bytes_freed >= GAIN);
    bench.restart(Kept::Everything, true).check(10);
}

#[test]
fn the_figures_agree_with_a_real_file_system() {
    let folder = tempfile::tempdir().unwrap();
    let settings =
        Settings { ballast: false, ..Settings::new(Incarnation([3; 16])) }.with_segment_bytes(4 * MIB);
    let open =
        || SegmentStore::open_directory(folder.path(), Arc::new(OsEntropy), settings.clone()).unwrap().0;
    let check = |store: &SegmentStore| {
        let files = std::fs::read_dir(folder.path().join("segments")).unwrap();
        let taken: u64 = files.map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum();
        let usage = store.usage().unwrap();
        assert!(usage.used.abs_diff(taken) < 64 << 10, "{taken} bytes on the disk, {usage:?}");
        assert!(usage.reclaimable < 64 << 10, "{usage:?}");
        let walked = scrub(store, None, u64::MAX).unwrap();
        assert_eq!((walked.chunks, walked.bad), (26, Vec::new()));
    };
    let store = open();
    for sample in &LARGE[..29] {
        sample.put(&store, 1).unwrap();
    }
    for sample in LARGE[..29].iter().step_by(11) {
        store.delete_below(&sample.key, Position(2)).unwrap();
    }
    reclaim(&store);
    check(&store);
    drop(store);
    check(&open());
    std::fs::remove_dir_all(folder.path().join("index")).unwrap();
    check(&open());
}
