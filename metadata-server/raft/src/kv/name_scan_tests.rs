//! Scans of names among tombstones, on a real database. The tests count the keys that RocksDB has skipped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use dfs_types::Position;
use metadata_core::kv::{KvRead, MemoryKv, Space, WriteSet};
use metadata_core::rows::Kind;
use proptest::prelude::*;
use rocksdb::statistics::Ticker;
use tempfile::TempDir;

use super::{Compression, StateDb, StateView, StoreOptions};

struct Names {
    db: Arc<StateDb>,
    options: StoreOptions,
    kind: Kind,
    _dir: TempDir,
}

impl Names {
    fn new(kind: Kind) -> Self {
        let (dir, options) = (tempfile::tempdir().unwrap(), StoreOptions::new(Compression::None, 4 << 20));
        Self { db: Arc::new(StateDb::open(dir.path(), &options, true).unwrap()), options, kind, _dir: dir }
    }

    fn key(&self, number: u32) -> Vec<u8> {
        [&[self.kind as u8][..], &number.to_be_bytes()].concat()
    }

    fn write(&self, numbers: impl IntoIterator<Item = u32>, is_put: bool) -> WriteSet {
        let row = |number| ((Space::State, self.key(number)), is_put.then(Bytes::new));
        let writes = WriteSet { map: numbers.into_iter().map(row).collect() };
        self.db.commit(&writes, &[]).unwrap();
        writes
    }

    fn view(&self) -> StateView {
        StateView::pin(Arc::clone(&self.db), |_| Ok(Position(1))).unwrap()
    }

    fn scan(&self, kv: &dyn KvRead, (from, to): (u32, u32), limit: usize) -> Vec<u32> {
        let rows = kv.scan(Space::State, &self.key(from), &self.key(to), limit).unwrap();
        rows.iter().map(|(key, _)| u32::from_be_bytes(key[1..].try_into().unwrap())).collect()
    }

    /// The first names, and how many keys were skipped for them.
    fn first(&self, limit: usize) -> (Vec<u32>, u64) {
        let before = self.options.count(Ticker::NumberIterSkip);
        let found = self.scan(&self.view(), (0, u32::MAX), limit);
        (found, self.options.count(Ticker::NumberIterSkip) - before)
    }
}

/// Each list stepped over all tombstones before its first name, until a compaction removed them.
#[test]
fn a_run_of_tombstones_is_walked_once() {
    for (kind, is_flushed) in [(Kind::Head, false), (Kind::LiveName, true), (Kind::MarkedName, false)] {
        let names = Names::new(kind);
        names.write(0..=20_000, true);
        names.write((0..20_000).filter(|number| *number != 5_000), false);
        if is_flushed {
            names.db.make_durable().unwrap();
        }
        assert!(names.first(3).1 > 19_000, "this test would not see the fault");
        let (found, skipped) = names.first(3);
        assert_eq!(found, [5_000, 20_000]);
        assert!(skipped < 200, "{skipped} keys were skipped");
        names.write([7, 12_000], true);
        let (found, skipped) = names.first(9);
        assert_eq!(found, [7, 5_000, 12_000, 20_000]);
        assert!(skipped < 400, "{skipped} keys were skipped");
    }
}

/// Each name cuts the known range. The scan gave up anew at each of them.
#[test]
fn names_that_come_and_go_in_a_known_range_cost_one_step_each() {
    let names = Names::new(Kind::Head);
    names.write(0..100, false);
    names.first(1);
    names.write(100..2_100, true);
    names.write(100..2_100, false);
    let (found, skipped) = names.first(1);
    assert!(found.is_empty() && skipped < 5_000, "{skipped} keys were skipped");
    assert!(names.first(1).1 < 100);
}

#[test]
fn the_first_list_does_not_walk_what_was_probed_in_the_background() {
    const NAMES: u32 = 32_000;
    let ascending = |step: u32| step;
    let eight_clients = |step: u32| step % 8 * (NAMES / 8) + step / 8;
    let scattered = |step: u32| step * 7_919 % NAMES;
    for order in [ascending, eight_clients, scattered] {
        let names = Names::new(Kind::LiveName);
        names.write(0..=NAMES, true);
        for step in (0..NAMES).step_by(50) {
            names.write((step..step + 50).map(order), false);
            if step % 4_000 == 0 {
                names.db.probe_deleted_names().unwrap();
            }
        }
        names.db.probe_deleted_names().unwrap();
        let (found, skipped) = names.first(1);
        assert_eq!(found, [NAMES]);
        assert!(skipped < u64::from(NAMES) / 5, "{skipped} keys were skipped");
    }
}

/// Each write leaves exactly one name, so a scan that finds none or two has used a range of another moment.
#[test]
fn scans_beside_writes_miss_no_name() {
    let (names, is_done) = (Names::new(Kind::LiveName), AtomicBool::new(false));
    names.write(1..2_000, false);
    names.write([0], true);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    assert_eq!(names.first(2).0.len(), 1);
                }
            });
        }
        for step in 0..3_000 {
            let mut writes = WriteSet::default();
            writes.delete(Space::State, names.key(step * 701 % 2_000));
            writes.put(Space::State, names.key((step + 1) * 701 % 2_000), Bytes::new());
            names.db.commit(&writes, &[]).unwrap();
        }
        is_done.store(true, Ordering::Relaxed);
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    /// What is known of empty ranges changes no result, of the present or of older views.
    #[test]
    fn scans_of_names_find_the_same_whatever_was_scanned_before(
        steps in prop::collection::vec((0u8..10, 0u32..1_000, 1u32..600, 1usize..6), 1..60)
    ) {
        let (names, mut memory, mut views) = (Names::new(Kind::Head), MemoryKv::new(), Vec::new());
        for (what, from, count, limit) in steps {
            let range = (from, from + count);
            match what {
                0 | 1 => memory.apply(names.write((from..from + count).step_by(97), true)),
                2 | 3 => memory.apply(names.write(from..from + count, false)),
                4 => views.push((names.view(), memory.clone())),
                5 => views.truncate(limit - 1),
                6 => names.db.probe_deleted_names().unwrap(),
                _ => {
                    for (view, then) in &views {
                        prop_assert_eq!(names.scan(view, range, limit), names.scan(then, range, limit));
                    }
                    prop_assert_eq!(names.scan(&*names.db, range, limit), names.scan(&memory, range, limit));
                }
            }
        }
        prop_assert_eq!(names.first(999).0, names.scan(&memory, (0, u32::MAX), 999));
    }
}
