//! What a store costs on a hard disk with nothing in its cache: in modelled time, and with opens that a test holds up.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use chunk_format::record::{SEGMENT_HEADER_BYTES, data_extent_bytes};
use dfs_types::limits::{KIB, MIB};
use dfs_types::{OsEntropy, Position};

use super::load::HEADER_READERS;
use super::state::segment_name;
use super::{SegmentStore, Settings, tests};
use crate::store::disk::{Disk, read_exact_at};
use crate::store::hard_disk::{BYTES_PER_SECOND, Cost, HardDisk};
use crate::store::index::memory::MemoryIndex;
use crate::store::suite::Sample;
use crate::store::{ChunkKey, ChunkStore, ChunkStoreExt, StoreError};
use crate::upkeep::SWEEP_UNIT_BYTES;

/// Only a test that fails waits so long.
const STUCK: Duration = Duration::from_secs(60);

/// Full segments with chunks of one length.
struct Filled {
    disk: HardDisk,
    index: MemoryIndex,
    settings: Settings,
    /// In the order of the disk.
    keys: Vec<ChunkKey>,
    length: usize,
}

impl Filled {
    fn new(segments: u64, chunks_in_each: u64, length: u64) -> Self {
        let segment_bytes = SEGMENT_HEADER_BYTES as u64 + chunks_in_each * data_extent_bytes(length);
        let settings = tests::settings().with_segment_bytes(segment_bytes);
        let (disk, index, length) = (HardDisk::default(), MemoryIndex::default(), length as usize);
        let mut filled = Self { disk, index, settings, keys: Vec::new(), length };
        let store = filled.open();
        for number in 0..segments * chunks_in_each {
            let sample = Sample::numbered(number, length);
            sample.put(&store, 1).unwrap();
            filled.keys.push(sample.key);
        }
        drop(store);
        // This seals the last segment.
        assert_eq!(filled.open().usage().unwrap().segments, segments);
        filled
    }

    fn open(&self) -> SegmentStore {
        let (disk, index) = (Arc::new(self.disk.clone()), Arc::new(self.index.clone()));
        SegmentStore::open(disk, index, Arc::new(OsEntropy), self.settings.clone()).unwrap().0
    }

    fn cost(&self, what: &str, work: impl FnOnce()) -> Cost {
        self.disk.take_cost();
        work();
        let cost = self.disk.take_cost();
        println!("{what}: {:.3} s for {cost:?}", cost.seconds());
        cost
    }

    /// The share of a sequential read that a sweep reaches, and that checks in the order of the keys reach. `sequential` is in
    /// seconds.
    fn scrub_rates(&self, sequential: f64) -> (f64, f64) {
        let store = self.open();
        let swept = self.cost("sweep", || {
            let (mut cursor, mut chunks) = (None, 0);
            loop {
                self.disk.move_head();
                let done = store.sweep(cursor, SWEEP_UNIT_BYTES).unwrap().unwrap();
                assert_eq!(done.bad, []);
                (cursor, chunks) = (done.next, chunks + done.chunks);
                if cursor.is_none() {
                    break;
                }
            }
            assert_eq!(chunks, self.keys.len() as u64);
        });
        assert!(swept.bytes > (self.keys.len() * self.length) as u64, "it has not read everything");
        let by_key = self.cost("by key", || {
            for key in BTreeSet::from_iter(&self.keys) {
                store.read(key, 0, self.length).unwrap();
                store.groups(key).unwrap();
            }
        });
        let rates = (sequential / swept.seconds(), sequential / by_key.seconds());
        println!("of a sequential read: {:.3} for the sweep, and {:.3} by key", rates.0, rates.1);
        rates
    }

    /// Runs `call` until it opens the first segment, then `meanwhile` to its end, and then the rest of `call`. The open is held
    /// before its name is looked up, or after.
    fn while_opening<T: Send>(
        &self,
        after_lookup: bool,
        call: impl FnOnce() -> T + Send,
        meanwhile: impl FnOnce(),
    ) -> T {
        let ((arrive, arrived), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let (calls, released) = (AtomicU32::new(0), Mutex::new(released));
        self.disk.around_open(move |name| {
            if name == segment_name(1) && calls.fetch_add(1, Ordering::Relaxed) == u32::from(after_lookup) {
                arrive.send(()).unwrap();
                released.lock().unwrap().recv_timeout(STUCK).expect("other calls waited for this open");
            }
        });
        thread::scope(|scope| {
            let calling = scope.spawn(call);
            arrived.recv_timeout(STUCK).expect("the segment is not cold");
            meanwhile();
            release.send(()).unwrap();
            calling.join().unwrap()
        })
    }
}

/// The segments are tiny, so seeks are all that counts, and one more for each segment would fail this.
#[test]
fn a_scrub_of_2000_segments_seeks_no_more_than_a_read_of_their_files() {
    let filled = Filled::new(2000, 3, KIB);
    let files = filled.cost("each file from front to back", || {
        for name in filled.disk.list().unwrap() {
            let file = filled.disk.open(&name).unwrap();
            read_exact_at(file.as_ref(), &mut vec![0; file.length().unwrap() as usize], 0).unwrap();
        }
    });
    let (swept, by_key) = filled.scrub_rates(files.seconds());
    assert!(swept >= 0.99 && by_key < 0.3);
}

/// Against the disk's full rate, without any seek. Larger segments cost no more for a byte.
#[test]
fn a_scrub_reaches_seven_tenths_of_the_disk_s_rate() {
    for length in [16 * KIB, 64 * KIB, 4 * MIB] {
        println!("a segment of 32 MiB with chunks of {length} bytes");
        let filled = Filled::new(1, 32 * MIB / length, length);
        let (swept, by_key) = filled.scrub_rates((32 * MIB) as f64 / BYTES_PER_SECOND);
        assert!(swept >= 0.7 && by_key < 0.5);
    }
}

/// Each kind of call, also a read of the very segment that is being opened.
fn all_calls(filled: &Filled, store: &SegmentStore) {
    let new = Sample::numbered(1000, filled.length);
    for key in [&filled.keys[3], &filled.keys[4]] {
        store.read(key, 0, 1).unwrap();
    }
    new.put(store, 1).unwrap();
    assert_eq!(store.touch(&new.key, Position(2)), Ok(true));
    store.delete_below(&new.key, Position(3)).unwrap();
    store.usage().unwrap();
}

#[test]
fn a_cold_read_delays_no_other_call() {
    let filled = Filled::new(2, 4, KIB);
    let store = filled.open();
    let read = filled.while_opening(
        false,
        || store.read(&filled.keys[0], 0, filled.length),
        || all_calls(&filled, &store),
    );
    assert_eq!(read.unwrap(), Sample::numbered(0, filled.length).bytes);
}

#[test]
fn compaction_of_a_cold_segment_delays_no_other_call() {
    // Small chunks are moved, and large ones punched.
    for (length, is_punched) in [(KIB, false), (300 * KIB, true)] {
        let filled = Filled::new(2, 4, length);
        let store = filled.open();
        for key in &filled.keys[..2] {
            store.delete_below(key, Position(2)).unwrap();
        }
        let done = filled.while_opening(false, || store.compact(), || all_calls(&filled, &store));
        assert!(done.unwrap().bytes_freed > 0);
        assert_eq!(store.core.punches.load(Ordering::SeqCst) > 0, is_punched);
    }
}

#[test]
fn a_segment_may_be_removed_or_punched_while_it_is_opened() {
    for after_lookup in [false, true] {
        // Compaction moves the chunk, or punches it out.
        for (length, deleted) in [(KIB, 1..4), (300 * KIB, 0..1)] {
            let filled = Filled::new(2, 4, length);
            let store = filled.open();
            let reclaim = || {
                for key in &filled.keys[deleted.clone()] {
                    store.delete_below(key, Position(2)).unwrap();
                }
                store.compact().unwrap();
                let is_removed = !filled.disk.list().unwrap().contains(&segment_name(1));
                assert_eq!(
                    (is_removed, store.core.punches.load(Ordering::SeqCst) == 0),
                    (length == KIB, length == KIB)
                );
            };
            let read =
                filled.while_opening(after_lookup, || store.read(&filled.keys[0], 0, filled.length), reclaim);
            match deleted.start {
                0 => assert_eq!(read, Err(StoreError::NotFound)),
                _ => assert_eq!(read.unwrap(), Sample::numbered(0, filled.length).bytes),
            }
        }
    }
}

#[test]
fn a_start_reads_each_header_once_and_many_at_a_time() {
    let filled = Filled::new(300, 1, 64);
    let (waiting, more) = (Mutex::new(BTreeSet::new()), Condvar::new());
    filled.disk.around_open(move |name| {
        let mut waiting = waiting.lock().unwrap();
        waiting.insert(name.to_owned());
        more.notify_all();
        let waited =
            more.wait_timeout_while(waiting, STUCK, |waiting| waiting.len() < HEADER_READERS).unwrap().1;
        assert!(!waited.timed_out(), "the segments are opened in turn");
    });
    let cost = filled.cost("start", || assert_eq!(filled.open().usage().unwrap().chunks, 300));
    assert_eq!(cost.reads, 300);
}
