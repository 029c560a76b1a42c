//! What a crash leaves of the state database. The files are copied while it is open, which is what kill -9 leaves.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use metadata_core::kv::{KvRead, Space, WriteSet};
use rocksdb::{DB, WriteBatch};

use super::options::{state_families, state_options};
use super::{Compression, StateDb, StoreOptions};

const LAST: &[u8] = b"last";

fn options() -> StoreOptions {
    StoreOptions::new(Compression::None, 4 << 20)
}

/// A row in each space, and the batch's number in Raft's space.
fn commit(db: &StateDb, number: u8) {
    let mut writes = WriteSet::default();
    for space in Space::ALL {
        writes.put(space, vec![number], Bytes::from(vec![number; 600]));
    }
    db.commit(&writes, &[(LAST, vec![number])]).unwrap();
}

/// Returns the copied files that are WALs with records.
fn crash_image(from: &Path, to: &Path) -> Vec<PathBuf> {
    fs::create_dir(to).unwrap();
    let mut wals = Vec::new();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let copy = to.join(file.file_name());
        if fs::copy(file.path(), &copy).unwrap() > 0 && copy.extension().is_some_and(|end| end == "log") {
            wals.push(copy);
        }
    }
    wals
}

/// The number of the last batch, after checking that the database has exactly the batches up to it.
fn whole_up_to(path: &Path) -> u8 {
    let db = StateDb::open(path, &options(), false).unwrap();
    let last = db.row(LAST).unwrap().unwrap()[0];
    for space in Space::ALL {
        let rows = db.scan(space, &[], &[u8::MAX], usize::MAX).unwrap();
        let numbers: Vec<u8> = rows.iter().map(|(key, _)| key[0]).collect();
        assert_eq!(numbers, (1..=last).collect::<Vec<_>>(), "{space:?}");
    }
    last
}

/// Batches were missing in the middle of an unsynced WAL. The database opened, with the later ones and without those.
#[test]
fn a_power_loss_leaves_no_hole() {
    let dir = tempfile::tempdir().unwrap();
    let (path, image) = (dir.path().join("db"), dir.path().join("image"));
    let db = StateDb::open(&path, &options(), true).unwrap();
    (1..=3).for_each(|number| commit(&db, number));
    db.rewrite(&[]).unwrap();
    (4..=9).for_each(|number| commit(&db, number));
    for wal in crash_image(&path, &image) {
        // A record has a checksum of 4 bytes, a length of 2 and a type of 1. The first one did not reach the disk.
        let bytes = fs::read(&wal).unwrap();
        let first = 7 + usize::from(u16::from_le_bytes([bytes[4], bytes[5]]));
        fs::write(wal, &bytes[first..]).unwrap();
    }
    assert_eq!(whole_up_to(&image), 3);
}

#[test]
fn a_flush_a_checkpoint_and_closing_keep_every_batch() {
    let dir = tempfile::tempdir().unwrap();
    let [path, image, checkpoint] = ["db", "image", "checkpoint"].map(|name| dir.path().join(name));
    let db = StateDb::open(&path, &options(), true).unwrap();
    commit(&db, 1);
    db.make_durable().unwrap();
    commit(&db, 2);
    assert_eq!(db.flushed_row(LAST).unwrap(), Some(vec![1]));
    crash_image(&path, &image);
    db.checkpoint(&checkpoint).unwrap();
    assert_eq!(db.flushed_row(LAST).unwrap(), Some(vec![2]));
    commit(&db, 3);
    drop(db);
    assert_eq!([image, checkpoint, path].map(|path| whole_up_to(&path)), [1, 2, 3]);
}

/// Releases up to 0.8 cut the Raft log behind a synced WAL, so that may have the only copy of a change.
#[test]
fn the_wal_of_an_older_release_is_read_and_flushed() {
    let dir = tempfile::tempdir().unwrap();
    let [path, old, image] = ["db", "old", "image"].map(|name| dir.path().join(name));
    let options = options();
    let db =
        DB::open_cf_descriptors(&state_options(&options, true), &path, state_families(&options)).unwrap();
    for number in 1..=3 {
        let mut batch = WriteBatch::default();
        for family in ["state", "inline"] {
            batch.put_cf(db.cf_handle(family).unwrap(), [number], [number; 600]);
        }
        batch.put(LAST, [number]);
        db.write(batch).unwrap();
    }
    assert_eq!(crash_image(&path, &old).len(), 1);

    let upgraded = StateDb::open(&old, &options, false).unwrap();
    commit(&upgraded, 4);
    assert_eq!(upgraded.flushed_row(LAST).unwrap(), Some(vec![3]));
    assert!(crash_image(&old, &image).is_empty(), "erased keys would stay in that WAL");
    assert_eq!(whole_up_to(&image), 3);
}
