//! One behaviour suite over every store behind the key-value door.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use dfs_types::Position;
use metadata_core::kv::{KvRead, MemoryKv, Space, WriteSet};
use metadata_core::rows::{Kind, successor};
use proptest::prelude::*;
use rocksdb::statistics::Ticker;

use super::{Compression, StateDb, StateView, StoreOptions};

trait Store: KvRead {
    fn write(&mut self, writes: WriteSet);
}

impl Store for MemoryKv {
    fn write(&mut self, writes: WriteSet) {
        self.apply(writes);
    }
}

impl Store for StateDb {
    fn write(&mut self, writes: WriteSet) {
        self.commit(&writes, &[]).unwrap();
    }
}

fn options() -> StoreOptions {
    StoreOptions::new(Compression::None, 4 << 20)
}

fn on_both(check: impl Fn(&mut dyn Store)) {
    check(&mut MemoryKv::new());
    let dir = tempfile::tempdir().unwrap();
    check(&mut StateDb::open(&dir.path().join("db"), &options(), true).unwrap());
}

/// A row to write, or None to delete.
type Row<'a> = (Space, &'a [u8], Option<&'a [u8]>);

fn set(rows: &[Row<'_>]) -> WriteSet {
    let mut writes = WriteSet::default();
    for (space, key, value) in rows {
        match value {
            Some(value) => writes.put(*space, key.to_vec(), Bytes::copy_from_slice(value)),
            None => writes.delete(*space, key.to_vec()),
        }
    }
    writes
}

#[test]
fn spaces_are_apart_and_deletions_delete() {
    on_both(|store| {
        store.write(set(&[(Space::State, b"k", Some(b"s")), (Space::Inline, b"k", Some(&[7; 9000]))]));
        assert_eq!(store.get(Space::State, b"k").unwrap().unwrap().as_ref(), b"s");
        assert_eq!(store.get(Space::Inline, b"k").unwrap().unwrap().len(), 9000);
        store.write(set(&[(Space::State, b"k", None), (Space::State, b"absent", None)]));
        assert_eq!(store.get(Space::State, b"k").unwrap(), None);
        assert!(store.get(Space::Inline, b"k").unwrap().is_some());
        assert_eq!(store.get(Space::State, b"").unwrap(), None);
    });
}

#[test]
fn scans_are_ordered_half_open_and_limited() {
    on_both(|store| {
        store.write(set(&[
            (Space::State, b"b", Some(b"2")),
            (Space::State, b"a", Some(b"1")),
            (Space::State, b"b\0", Some(b"3")),
            (Space::State, b"\xff", Some(b"4")),
            (Space::Inline, b"aa", Some(b"x")),
        ]));
        let keys = |from: &[u8], to: &[u8], limit| -> Vec<Vec<u8>> {
            store.scan(Space::State, from, to, limit).unwrap().iter().map(|(k, _)| k.to_vec()).collect()
        };
        assert_eq!(keys(b"a", b"\xff", 9), [b"a".to_vec(), b"b".to_vec(), b"b\0".to_vec()]);
        assert_eq!(keys(b"a", b"b", 9), [b"a".to_vec()]);
        assert_eq!(keys(b"", b"\xff\xff", 2).len(), 2);
        assert!(keys(b"b", b"a", 9).is_empty());
        assert!(keys(b"a", b"a", 9).is_empty());
        assert!(keys(b"", b"\xff\xff", 0).is_empty());
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn rocksdb_reads_like_memory(
        batches in prop::collection::vec(
            prop::collection::btree_map(0u8..30, prop::option::of(0u8..9), 0..12), 0..6),
        from in 0u8..30, to in 0u8..32, limit in 0usize..9,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let rocks = StateDb::open(&dir.path().join("db"), &options(), true).unwrap();
        let mut memory = MemoryKv::new();
        for batch in &batches {
            let mut writes = WriteSet::default();
            for (key, value) in batch {
                match value {
                    Some(value) => writes.put(Space::State, vec![*key], Bytes::copy_from_slice(&[*value])),
                    None => writes.delete(Space::State, vec![*key]),
                }
            }
            rocks.commit(&writes, &[]).unwrap();
            memory.apply(writes);
        }
        prop_assert_eq!(
            rocks.scan(Space::State, &[from], &[to], limit).unwrap(),
            memory.scan(Space::State, &[from], &[to], limit).unwrap()
        );
        prop_assert_eq!(rocks.get(Space::State, &[from]).unwrap(), memory.get(Space::State, &[from]).unwrap());
    }
}

/// A batch to write, or a scan.
#[derive(Clone, Debug)]
enum Step {
    Write(Vec<(u8, u8, bool)>),
    Scan(u8, Option<u8>, u8, usize),
    Pin,
}

/// What the keys of a queue begin with. Two are of buckets.
fn queue(number: u8) -> Vec<u8> {
    let kept = Kind::KeptVersion as u8;
    match number {
        1 | 2 => vec![number],
        3 | 4 => [&[kept][..], &[number; 16]].concat(),
        _ => vec![kept + 1],
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        prop::collection::vec((1u8..5, 0u8..12, any::<bool>()), 1..6).prop_map(Step::Write),
        (1u8..5, prop::option::weighted(0.2, 0u8..12), 1u8..3, 1usize..5)
            .prop_map(|(first, from, queues, limit)| Step::Scan(first, from, queues, limit)),
        Just(Step::Pin),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    /// What is known of where rows begin changes no answer, of the present or of a view.
    #[test]
    fn scans_find_the_same_whatever_was_scanned_before(steps in prop::collection::vec(step(), 1..60)) {
        let dir = tempfile::tempdir().unwrap();
        let rocks = Arc::new(StateDb::open(&dir.path().join("db"), &options(), true).unwrap());
        let mut memory = MemoryKv::new();
        let mut pinned: Option<(StateView, MemoryKv)> = None;
        for step in steps {
            match step {
                Step::Write(rows) => {
                    let mut writes = WriteSet::default();
                    for (number, place, there) in rows {
                        let key = [queue(number), vec![place]].concat();
                        match there {
                            true => writes.put(Space::State, key, Bytes::new()),
                            false => writes.delete(Space::State, key),
                        }
                    }
                    rocks.commit(&writes, &[]).unwrap();
                    memory.apply(writes);
                }
                Step::Scan(first, from, queues, limit) => {
                    let from: Vec<u8> = queue(first).into_iter().chain(from).collect();
                    let to = queue(first + queues);
                    let scan = |kv: &dyn KvRead| kv.scan(Space::State, &from, &to, limit).unwrap();
                    prop_assert_eq!(scan(&*rocks), scan(&memory));
                    if let Some((view, then)) = &pinned {
                        prop_assert_eq!(scan(view), scan(then));
                    }
                }
                Step::Pin => {
                    let view = StateView::pin(Arc::clone(&rocks), |_| Ok(Position(1))).unwrap();
                    pinned = Some((view, memory.clone()));
                }
            }
        }
    }
}

/// One user replaced the same files again and again in a bucket whose quota was full. Each time RocksDB looked for the
/// oldest version behind all that had been dropped before, and the commands of all users waited.
#[test]
fn the_oldest_version_of_a_bucket_is_found_at_once() {
    const VERSIONS: u16 = 300;
    let dir = tempfile::tempdir().unwrap();
    let options = options();
    let db = StateDb::open(&dir.path().join("db"), &options, true).unwrap();
    let kept = queue(3);
    let key = |version: u16| [&kept[..], &version.to_be_bytes()].concat();
    let mut puts = WriteSet::default();
    (0..VERSIONS).for_each(|version| puts.put(Space::State, key(version), Bytes::new()));
    db.commit(&puts, &[]).unwrap();
    let before = options.count(Ticker::NumberIterSkip);
    for version in 0..VERSIONS {
        let found = db.scan(Space::State, &kept, &successor(&kept), 1).unwrap();
        assert_eq!(found[0].0, key(version));
        db.commit(&set(&[(Space::State, &key(version), None)]), &[]).unwrap();
    }
    let skipped = options.count(Ticker::NumberIterSkip) - before;
    assert!(skipped <= 4 * u64::from(VERSIONS), "{skipped} deleted rows were in the way");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    /// Rows that are kept in memory are always those of the moment that is asked for. So a principal that was disabled, or
    /// a bucket that was changed or deleted, is never found as it was before.
    #[test]
    fn kept_rows_are_those_of_their_moment(
        steps in prop::collection::vec((0u8..6, any::<bool>(), any::<bool>()), 1..60)
    ) {
        let kinds = [Kind::Meta, Kind::Bucket, Kind::Head, Kind::SigningKey, Kind::SigningKey, Kind::UploadTombstone];
        let key = |place: u8| [kinds[usize::from(place)] as u8, place];
        let dir = tempfile::tempdir().unwrap();
        let rocks = Arc::new(StateDb::open(&dir.path().join("db"), &options(), true).unwrap());
        let mut memory = MemoryKv::new();
        let mut pinned: Option<(StateView, MemoryKv)> = None;
        for (number, (place, there, pin)) in steps.into_iter().enumerate() {
            let mut writes = WriteSet::default();
            match there {
                true => writes.put(Space::State, key(place).to_vec(), Bytes::from(number.to_string())),
                false => writes.delete(Space::State, key(place).to_vec()),
            }
            rocks.commit(&writes, &[]).unwrap();
            memory.apply(writes);
            if pin {
                let view = StateView::pin(Arc::clone(&rocks), |_| Ok(Position(1))).unwrap();
                pinned = Some((view, memory.clone()));
            }
            for place in 0..6 {
                let kind = key(place)[0];
                let get = |kv: &dyn KvRead| {
                    let first = kv.scan(Space::State, &[kind], &[kind + 1], 1 + number % 3).unwrap();
                    (kv.get(Space::State, &key(place)).unwrap(), first)
                };
                prop_assert_eq!(get(&*rocks), get(&memory));
                if let Some((view, then)) = &pinned {
                    prop_assert_eq!(get(view), get(then));
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    /// What is known of rows that are missing changes no answer.
    #[test]
    fn rows_are_found_whatever_was_looked_up_before(
        steps in prop::collection::vec((0u8..4, 0u8..12, prop::option::of(any::<bool>())), 1..80)
    ) {
        let key = |kind: u8, place: u8| match kind {
            0 => vec![Kind::File as u8, place],
            1 => vec![Kind::Upload as u8, place],
            // Of two callers.
            caller => [&[Kind::Request as u8][..], &[caller; 16], &[place]].concat(),
        };
        let dir = tempfile::tempdir().unwrap();
        let rocks = StateDb::open(&dir.path().join("db"), &options(), true).unwrap();
        let mut memory = MemoryKv::new();
        for (kind, place, change) in steps {
            let key = key(kind, place);
            let mut writes = WriteSet::default();
            match change {
                None => {}
                Some(true) => writes.put(Space::State, key.clone(), Bytes::copy_from_slice(&[place])),
                Some(false) => writes.delete(Space::State, key.clone()),
            }
            rocks.commit(&writes, &[]).unwrap();
            memory.apply(writes);
            prop_assert_eq!(rocks.get(Space::State, &key).unwrap(), memory.get(Space::State, &key).unwrap());
        }
    }
}

/// A small put looked for five rows that did not exist, and each look-up asked every table that could have the row.
#[test]
fn rows_with_new_ids_are_not_looked_up() {
    let dir = tempfile::tempdir().unwrap();
    let options = options();
    let db = StateDb::open(&dir.path().join("db"), &options, true).unwrap();
    let key = |number: u8| [Kind::File as u8, number];
    db.commit(&set(&[(Space::State, &key(1), Some(b"v"))]), &[]).unwrap();
    let look_ups_of_missing = |number: u8| {
        let before = options.count(Ticker::NumberKeysRead);
        assert_eq!(db.get(Space::State, &key(number)).unwrap(), None);
        options.count(Ticker::NumberKeysRead) - before
    };
    assert_eq!(look_ups_of_missing(2), 1);
    for number in 2..100 {
        assert_eq!(look_ups_of_missing(number), 0, "{number}");
        db.commit(&set(&[(Space::State, &key(number), Some(b"v"))]), &[]).unwrap();
        assert!(db.get(Space::State, &key(number)).unwrap().is_some());
    }
}

#[test]
fn a_view_does_not_move_and_a_checkpoint_is_of_one_moment() {
    let dir = tempfile::tempdir().unwrap();
    let db = Arc::new(StateDb::open(&dir.path().join("db"), &options(), true).unwrap());
    db.commit(
        &set(&[(Space::State, b"k", Some(b"old")), (Space::Inline, b"i", Some(&[1; 4000]))]),
        &[(b"row", vec![1])],
    )
    .unwrap();
    let view = StateView::pin(Arc::clone(&db), |row| {
        assert_eq!(row(b"row").unwrap(), Some(vec![1]));
        Ok(Position(7))
    })
    .unwrap();
    let copy = dir.path().join("copy");
    db.checkpoint(&copy).unwrap();
    db.commit(&set(&[(Space::State, b"k", Some(b"new")), (Space::Inline, b"i", None)]), &[(b"row", vec![2])])
        .unwrap();
    assert_eq!(view.get(Space::State, b"k").unwrap().unwrap().as_ref(), b"old");
    assert_eq!(view.scan(Space::Inline, b"", b"z", 9).unwrap().len(), 1);
    assert_eq!(view.position(), Position(7));
    let checkpoint = StateDb::open_read_only(&copy, &options()).unwrap();
    assert_eq!(checkpoint.get(Space::State, b"k").unwrap().unwrap().as_ref(), b"old");
    assert_eq!(checkpoint.get(Space::Inline, b"i").unwrap().unwrap().len(), 4000);
    assert_eq!(checkpoint.row(b"row").unwrap(), Some(vec![1]));
    assert_eq!(db.get(Space::State, b"k").unwrap().unwrap().as_ref(), b"new");
}

#[test]
fn a_doomed_database_is_removed_with_its_last_view() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = Arc::new(StateDb::open(&path, &options(), true).unwrap());
    let view = StateView::pin(Arc::clone(&db), |_| Ok(Position(1))).unwrap();
    db.doom();
    drop(db);
    assert!(path.exists() && view.get(Space::State, b"k").unwrap().is_none());
    drop(view);
    assert!(!path.exists());
}

/// A backup of a large state that was interrupted kept its server reading for minutes, and each new try added a reader.
#[test]
fn reading_through_a_state_ends_when_nobody_waits_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let db = StateDb::open(&dir.path().join("db"), &options(), true).unwrap();
    let rows: Vec<Row<'_>> =
        [b"a", b"b", b"c", b"d"].map(|key| (Space::State, &key[..], Some(&b"v"[..]))).into();
    db.commit(&set(&rows), &[]).unwrap();
    let looked_at = AtomicU64::new(0);
    db.verify(|| looked_at.fetch_add(1, Ordering::Relaxed) == 2).unwrap();
    assert_eq!(looked_at.into_inner(), 3, "it went on");
}

#[test]
fn several_threads_verify_each_row_once_and_find_damage_in_each_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = StateDb::open(&path, &options(), true).unwrap();
    // Fewer flushes than start a compaction. Their tables overlap.
    for flush in 0..3u8 {
        for row in 0..10 {
            let key = [b'k', flush * 7 + row * 3];
            let value = [b'x'; 600];
            let rows = [Space::State, Space::Inline].map(|space| (space, &key[..], Some(&value[..])));
            db.commit(&set(&rows), &[]).unwrap();
        }
        db.make_durable().unwrap();
    }
    assert!(db.bytes().unwrap() > 60 * 600);
    drop(db);
    let verified = || {
        let rows = AtomicU64::new(0);
        let count = || rows.fetch_add(1, Ordering::Relaxed) == u64::MAX;
        let read = StateDb::open_read_only(&path, &options()).and_then(|db| db.verify_on(4, &count));
        read.map(|()| rows.into_inner())
    };
    assert_eq!(verified().unwrap(), 60);
    let mut files: Vec<_> = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|end| end == "sst" || end == "blob"));
    assert_eq!(files.len(), 9);
    for file in files {
        let good = std::fs::read(&file).unwrap();
        let mut bad = good.clone();
        // In the first block of a table, and in the first value of a blob file.
        bad[100] ^= 1;
        std::fs::write(&file, bad).unwrap();
        assert!(verified().is_err(), "{file:?}");
        std::fs::write(&file, good).unwrap();
    }
}

/// With a million files, most blocks that a stat looked up were for the rows of its caller and its bucket.
#[test]
fn rows_that_nearly_every_call_reads_are_looked_up_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let key = [Kind::Bucket as u8, 1];
    let db = StateDb::open(&path, &options(), true).unwrap();
    db.commit(&set(&[(Space::State, &key, Some(b"v"))]), &[]).unwrap();
    drop(db);
    // Closing has flushed the row into a table.
    let options = options();
    let db = Arc::new(StateDb::open(&path, &options, false).unwrap());
    let blocks_after_a_call = || {
        let view = StateView::pin(Arc::clone(&db), |_| Ok(Position(1))).unwrap();
        assert!(view.get(Space::State, &key).unwrap().is_some());
        let counters = options.counters();
        counters.block_hits + counters.block_misses
    };
    let first = blocks_after_a_call();
    assert!(first > 0);
    assert_eq!(blocks_after_a_call(), first);
}

/// Somebody deleted blob files of a leader that ran. Gets of small files failed as long as it led, although both followers
/// had them.
#[test]
fn a_file_that_is_gone_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = StateDb::open(&path, &options(), true).unwrap();
    db.commit(&set(&[(Space::Inline, b"i", Some(&[7; 4000]))]), &[]).unwrap();
    drop(db);
    // Closing has flushed the row into a blob file.
    let options = options();
    let db = StateDb::open(&path, &options, false).unwrap();
    let files = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path());
    let blobs: Vec<_> = files.filter(|file| file.extension().is_some_and(|end| end == "blob")).collect();
    assert_eq!(blobs.len(), 1);
    std::fs::remove_file(&blobs[0]).unwrap();
    assert!(db.get(Space::Inline, b"i").is_err());
    let found = options.damage.watch().borrow().clone();
    assert!(found.is_some_and(|why| why.contains("No such file")));
}

/// Every error that a flipped byte causes must be reported as corruption. Any other kind of error looks like
/// a disk that may answer later. Then the server would end at each start, and no command would help.
#[test]
fn a_flipped_byte_of_a_table_is_corruption_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let lz4 = || StoreOptions::new(Compression::Lz4, 4 << 20);
    for round in 0..2u8 {
        // Closing flushes into tables.
        let db = StateDb::open(&path, &lz4(), true).unwrap();
        let text = vec![b'x' + round; 300];
        db.commit(
            &set(&[(Space::State, b"k", Some(&text)), (Space::Inline, b"i", Some(&[round; 4000]))]),
            &[(b"row", vec![round])],
        )
        .unwrap();
    }
    let mut tables: Vec<_> = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()).collect();
    tables.retain(|file| file.extension().is_some_and(|end| end == "sst" || end == "blob"));
    assert!(tables.len() >= 3, "{tables:?}");
    for table in tables {
        let good = std::fs::read(&table).unwrap();
        for offset in (0..good.len()).step_by(7) {
            let mut bad = good.clone();
            bad[offset] ^= 0x40;
            std::fs::write(&table, bad).unwrap();
            let outcome = StateDb::open_read_only(&path, &lz4()).and_then(|db| db.verify(|| false));
            let kind = outcome.as_ref().err().map(rocksdb::Error::kind);
            assert!(
                matches!(kind, None | Some(rocksdb::ErrorKind::Corruption)),
                "{table:?} {offset}: {outcome:?}"
            );
        }
        std::fs::write(&table, good).unwrap();
    }
}

/// What was replaced or deleted stays in tables until they are merged. For keys that is too long.
#[test]
fn a_database_that_is_written_again_has_nothing_old_in_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = Arc::new(StateDb::open(&path, &options(), true).unwrap());
    let found = |what: &[u8]| {
        let files =
            std::fs::read_dir(&path).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
        files.filter(|bytes| bytes.windows(what.len()).any(|part| part == what)).count()
    };
    let (old, gone, new) = ([0xa1; 40], [0xa2; 40], [0xa3; 40]);
    db.commit(&set(&[(Space::State, b"ka", Some(&old)), (Space::State, b"kb", Some(&gone))]), &[]).unwrap();
    let view = StateView::pin(Arc::clone(&db), |_| Ok(Position::ZERO)).unwrap();
    // Both are in the lowest tables, as after some time.
    db.rewrite(&[(b"k".to_vec(), b"l".to_vec())]).unwrap();
    db.commit(&set(&[(Space::State, b"ka", Some(&new)), (Space::State, b"kb", None)]), &[]).unwrap();
    assert!(found(&old) > 0 && found(&gone) > 0, "this test would not see the fault");

    assert!(db.oldest_view().unwrap().is_some_and(|oldest| oldest < db.newest_write()));
    drop(view);
    assert_eq!(db.oldest_view().unwrap(), None);
    db.rewrite(&[(b"k".to_vec(), b"l".to_vec())]).unwrap();
    assert_eq!((found(&old), found(&gone)), (0, 0));
    assert!(found(&new) > 0);
}

/// Old keys counted as erased although the table that had them was still there.
#[test]
fn tables_that_could_not_be_written_again_are_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let db = StateDb::open(dir.path(), &options(), true).unwrap();
    let (old, all) = ([0xa1; 40], [(b"k".to_vec(), b"l".to_vec())]);
    db.commit(&set(&[(Space::State, b"ka", Some(&old))]), &[]).unwrap();
    db.rewrite(&all).unwrap();
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(old.len()).position(|part| part == old) {
            bytes[at] ^= 1;
            std::fs::write(path, bytes).unwrap();
        }
    }
    db.commit(&set(&[(Space::State, b"ka", Some(b"new"))]), &[]).unwrap();
    assert!(db.rewrite(&all).is_err());
}

#[test]
fn views_share_a_node_generation_only_while_no_node_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let open = |name: &str| Arc::new(StateDb::open(&dir.path().join(name), &options(), true).unwrap());
    let pin = |db: &Arc<StateDb>| StateView::pin(Arc::clone(db), |_| Ok(Position(0))).unwrap();
    let db = open("db");
    let old = pin(&db);
    let first = old.node_generation();
    let after_writing = |kind: Kind, value: Option<&[u8]>| {
        db.commit(&set(&[(Space::State, &[kind as u8, 1], value)]), &[]).unwrap();
        pin(&db).node_generation()
    };
    assert_eq!(after_writing(Kind::Incarnation, Some(b"row")), first);
    let (written, deleted) = (after_writing(Kind::Node, Some(b"row")), after_writing(Kind::Node, None));
    let all = [first, written, deleted, pin(&open("other")).node_generation()];
    assert_eq!(all.into_iter().flatten().collect::<std::collections::BTreeSet<_>>().len(), 4);
    assert_eq!(old.node_generation(), first);
}
