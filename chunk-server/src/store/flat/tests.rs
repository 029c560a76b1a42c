//! Runs the suite on a simulated disk and on a real one. Further tests are about what only this store has: header slots,
//! folders, and its own count of space. `../crash_tests.rs` crashes it.

use std::fs;
use std::sync::Arc;

use dfs_types::{ChunkId, Incarnation, Position, RealmId};
use rustix::io::Errno;

use super::slot::{BLOCK_BYTES, SEALED_OFFSET, file_length};
use super::state::{MOST_FAILED_PUTS, RECENT_DELETES};
use super::{FlatSettings, FlatStore, layout};
use crate::store::check::{Verdict, scrub, verify};
use crate::store::disk::{Disk as _, DiskSpace, DiskTree as _, TOP};
use crate::store::faulty::{Dice, Fault, FaultyDisk, Kept};
use crate::store::segment::OpenReport;
use crate::store::suite::{self, Sample};
use crate::store::{ChunkKey, ChunkMeta, ChunkStore, ChunkStoreExt, DeleteOutcome, StoreError};

const MIB: u64 = 1 << 20;
const SETTINGS: FlatSettings =
    FlatSettings { incarnation: Incarnation([3; 16]), capacity_bytes: 0, headroom_bytes: 0 };

pub fn try_open(disk: &FaultyDisk) -> Result<(FlatStore, OpenReport), StoreError> {
    FlatStore::open(Arc::new(disk.clone()), SETTINGS)
}

fn open(disk: &FaultyDisk) -> FlatStore {
    try_open(disk).unwrap().0
}

/// A store with one chunk of two groups, at epoch 5, and the path of its file.
fn with_one_chunk() -> (FaultyDisk, FlatStore, Sample, String) {
    let (disk, sample) = (FaultyDisk::new(64 * MIB), Sample::new(1, 70_000));
    let (store, path) = (open(&disk), layout::path(&sample.key));
    sample.put(&store, 5).unwrap();
    (disk, store, sample, path)
}

fn meta(store: &FlatStore, sample: &Sample) -> ChunkMeta {
    store.get(&sample.key).unwrap().unwrap()
}

#[test]
fn the_suite_on_a_simulated_disk() {
    suite::run(&|| Arc::new(open(&FaultyDisk::new(1 << 30))));
}

#[test]
fn the_suite_on_a_real_disk() {
    let folders = tempfile::tempdir().unwrap();
    suite::run(&|| {
        let folder = folders.path().join(fs::read_dir(folders.path()).unwrap().count().to_string());
        fs::create_dir(&folder).unwrap();
        Arc::new(FlatStore::open_directory(&folder, SETTINGS).unwrap().0)
    });
}

/// Faults follow each other closely here, and nothing but the next touch settles the slots.
#[test]
fn no_run_of_faults_takes_a_confirmed_epoch_back() {
    for seed in 0..1000 {
        let (disk, sample, mut dice) = (FaultyDisk::new(MIB), Sample::new(1, 10), Dice::new(seed));
        let mut store = open(&disk);
        sample.put(&store, 1).unwrap();
        let (mut asked, mut confirmed) = (1, 1);
        for _ in 0..12 {
            asked += dice.below(2);
            let fault = [Fault::Error, Fault::Crash][dice.below(2) as usize];
            disk.fail_at(disk.operations() + dice.below(5), fault);
            if store.touch(&sample.key, Position(asked)) == Ok(true) {
                confirmed = asked;
            }
            disk.restart([Kept::Everything, Kept::Some(dice.below(1 << 32))][dice.below(2) as usize]);
            store = open(&disk);
            let after_power_loss = disk.fork();
            after_power_loss.restart(Kept::Nothing);
            let found = meta(&open(&after_power_loss), &sample);
            assert!(found.epoch.0 >= confirmed && !found.quarantined, "seed {seed}: {found:?}, {confirmed}");
        }
    }
}

/// The page cache shows the name, so the next process confirms the chunk without writing it.
#[test]
fn what_a_killed_process_left_unsynced_is_durable_after_the_next_start() {
    let sample = Sample::new(1, 10);
    let mut confirmed = 0;
    for point in 0..12 {
        let disk = FaultyDisk::new(MIB);
        let store = open(&disk);
        disk.fail_at(disk.operations() + point, Fault::Crash);
        let put = sample.put(&store, 5);
        disk.restart(Kept::Everything);
        if put.is_err() && open(&disk).touch(&sample.key, Position(5)).unwrap() {
            confirmed += 1;
            disk.restart(Kept::Nothing);
            assert_eq!(verify(&open(&disk), &sample.key), Ok(Verdict::Good), "operation {point}");
        }
    }
    assert_eq!(confirmed, 1, "the crash between rename and sync");
}

#[test]
fn a_slot_that_rots_takes_no_epoch_back_and_is_written_again() {
    for (first, second) in [(0, BLOCK_BYTES), (BLOCK_BYTES, 0)] {
        let (disk, store, sample, path) = with_one_chunk();
        store.touch(&sample.key, Position(9)).unwrap();
        for slot in [first, second] {
            disk.flip(&path, slot + 39);
            assert_eq!(scrub(&store, None, u64::MAX).unwrap().bad, []);
            assert_eq!(meta(&store, &sample).epoch, Position(9));
        }
    }
}

#[test]
fn a_file_without_a_valid_slot_is_quarantined_and_keeps_its_bytes() {
    let (disk, store, sample, path) = with_one_chunk();
    disk.flip(&path, 0);
    disk.flip(&path, BLOCK_BYTES);
    assert_eq!(
        meta(&store, &sample),
        ChunkMeta { sealed_length: 70_000, epoch: Position(0), quarantined: true }
    );
    assert_eq!(&store.read(&sample.key, 0, 70_000).unwrap()[..], sample.bytes);
    assert_eq!(store.groups(&sample.key).unwrap(), sample.groups);
    assert_eq!(store.touch(&sample.key, Position(6)), Ok(false));
    let before = store.usage().unwrap();
    assert!(!sample.put(&store, 7).unwrap().quarantined);
    assert_eq!(store.usage().unwrap(), before);
}

#[test]
fn scrub_finds_rot_in_bytes_and_hashes_and_a_file_that_is_cut() {
    let damages: [fn(&FaultyDisk, &str); 3] = [
        |disk, path| disk.flip(path, SEALED_OFFSET + 66_000),
        |disk, path| disk.flip(path, file_length(70_000) - 1),
        |disk, path| disk.open(path).unwrap().set_len(SEALED_OFFSET + 100).unwrap(),
    ];
    for damage in damages {
        let (disk, store, sample, path) = with_one_chunk();
        damage(&disk, &path);
        assert_eq!(scrub(&store, None, u64::MAX).unwrap().bad.len(), 1);
        store.quarantine(&sample.key).unwrap();
        assert_eq!(sample.put(&store, 1).unwrap().epoch, Position(5));
        assert_eq!(verify(&store, &sample.key), Ok(Verdict::Good));
    }
}

#[test]
fn a_file_that_the_disk_does_not_give_is_listed_as_bad_and_not_deleted() {
    let faults: [fn(&FaultyDisk, &str); 2] =
        [FaultyDisk::fail_reads, |disk, path| disk.fail_opens(path, Errno::IO)];
    for fault in faults {
        let (disk, store, sample, path) = with_one_chunk();
        fault(&disk, &path);
        assert!(open(&disk).list(None, 10).unwrap()[0].1.quarantined);
        assert!(matches!(store.delete_below(&sample.key, Position(3)), Ok(DeleteOutcome::Kept(_))));
        disk.restart(Kept::Everything);
        assert_eq!(verify(&open(&disk), &sample.key), Ok(Verdict::Good));
    }
}

#[test]
fn a_lack_of_file_descriptors_says_nothing_about_a_chunk() {
    let (disk, store, sample, path) = with_one_chunk();
    disk.fail_opens(&path, Errno::MFILE);
    assert!(matches!(store.read(&sample.key, 0, 1), Err(StoreError::Inaccessible(_))));
    assert!(matches!(verify(&store, &sample.key), Err(StoreError::Inaccessible(_))));
    assert!(matches!(store.list(None, 10), Err(StoreError::Inaccessible(_))));
    assert!(matches!(try_open(&disk), Err(StoreError::Inaccessible(_))), "the keeper gives up at a refusal");
}

#[test]
fn lists_go_through_realms_and_past_a_damaged_folder() {
    let disk = FaultyDisk::new(64 * MIB);
    let store = open(&disk);
    let put = |seed: u64| {
        let mut sample = Sample::new(seed, 40);
        sample.key.realm = RealmId([[0x0a, 0x90, 0xa0][seed as usize % 3]; 16]);
        sample.put(&store, 1).unwrap();
        sample.key
    };
    let mut keys: Vec<ChunkKey> = (0..30).map(put).collect();
    keys.sort_unstable();
    let listed = |after: Option<&ChunkKey>| -> Vec<ChunkKey> {
        store.list(after, 100).unwrap().into_iter().map(|(key, _)| key).collect()
    };
    for (at, key) in keys.iter().enumerate() {
        assert_eq!(listed(Some(key)), keys[at + 1..]);
    }
    let damaged = layout::leaf_folder(&keys[7]);
    disk.fail_opens(&damaged, Errno::UCLEAN);
    keys.retain(|key| layout::leaf_folder(key) != damaged);
    assert_eq!(listed(None), keys);
    assert_eq!(try_open(&disk).unwrap().1.damaged, 1);
}

#[test]
fn a_full_disk_refuses_chunks_and_a_delete_frees_space_at_once() {
    for (disk_bytes, capacity_bytes) in [(MIB, 0), (64 * MIB, MIB)] {
        let disk = FaultyDisk::new(disk_bytes);
        let open = || {
            FlatStore::open(Arc::new(disk.clone()), FlatSettings { capacity_bytes, ..SETTINGS }).unwrap().0
        };
        let store = open();
        let samples: Vec<Sample> = (0..4).map(|seed| Sample::new(seed, 300_000)).collect();
        let results: Vec<_> = samples.iter().map(|sample| sample.put(&store, 5).err()).collect();
        assert_eq!(results, [None, None, None, Some(StoreError::NoSpace)]);
        let full = store.usage().unwrap();
        assert_eq!((full.chunks, full.used, full.capacity, full.stopped), (3, 3 * 311_296, MIB, false));
        disk.set_capacity(0);
        assert_eq!(open().touch(&samples[1].key, Position(9)), Ok(true), "without a byte of free space");
        assert_eq!(store.delete_below(&samples[0].key, Position(9)), Ok(DeleteOutcome::Deleted));
        disk.set_capacity(disk_bytes);
        samples[3].put(&store, 5).unwrap();
        assert_eq!([store.usage().unwrap(), open().usage().unwrap()], [full; 2]);
    }
}

/// Chunks took the reserve of a member on the same disk, and it refused all new metadata.
#[test]
fn chunks_leave_the_headroom_free_up_to_a_quarter_of_the_disk() {
    let space = DiskSpace { total: 16 * MIB, available: 16 * MIB, new_files: true, read_only: false };
    let free = [0, 2 * MIB, 100 * MIB].map(|headroom| super::State::new(0, headroom).usage(&space).free);
    assert_eq!(free, [15 * MIB, 13 * MIB, 12 * MIB]);
}

/// As on ZFS, where the free space of the disk does not fall before the bytes are written.
#[test]
fn puts_under_way_hold_their_space_without_the_help_of_the_file_system() {
    let space = DiskSpace { total: 16 * MIB, available: 3 * MIB, new_files: true, read_only: false };
    let (mut state, key) = (super::State::new(0, 0), Sample::new(1, 1).key);
    let first = state.begin_put(key, MIB, &space).unwrap();
    state.begin_put(key, MIB, &space).unwrap();
    assert_eq!(state.begin_put(key, 1, &space), Err(StoreError::NoSpace));
    state.end_put(key, first, MIB);
    assert_eq!(state.usage(&space).free, MIB);
    assert_eq!(state.usage(&DiskSpace { new_files: false, ..space }).free, 0);
    assert!(state.usage(&DiskSpace { read_only: true, ..space }).stopped);
}

#[test]
fn a_put_under_way_remembers_a_delete_that_the_store_has_forgotten() {
    let (_disk, store, sample, _) = with_one_chunk();
    let mut writer = store.begin(&sample.key, 70_000, Position(6)).unwrap();
    writer.write(&sample.bytes).unwrap();
    store.delete_below(&sample.key, Position(9)).unwrap();
    for other in 0..RECENT_DELETES as u128 {
        store
            .core
            .lock()
            .note_delete(ChunkKey::new(RealmId(other.to_be_bytes()), ChunkId([1; 32])), Position(9));
    }
    assert_eq!(writer.finish(&sample.groups), Err(StoreError::StaleEpoch(Position(9))));
    assert_eq!(sample.put(&store, 6).unwrap().epoch, Position(6));
}

#[test]
fn a_disk_that_takes_no_writes_stops_the_store_and_is_still_read() {
    let (disk, running, sample, _) = with_one_chunk();
    disk.fail_at(disk.operations(), Fault::Crash);
    for _ in 0..MOST_FAILED_PUTS {
        assert!(!running.usage().unwrap().stopped);
        assert!(matches!(Sample::new(2, 10).put(&running, 5), Err(StoreError::Io(_))));
    }
    for store in [running, open(&disk)] {
        let usage = store.usage().unwrap();
        assert_eq!((usage.stopped, usage.free, usage.chunks), (true, 0, 1));
        assert!(matches!(store.touch(&sample.key, Position(1)), Err(StoreError::Broken(_))));
        assert_eq!(verify(&store, &sample.key), Ok(Verdict::Good));
    }
    let new = FaultyDisk::new(MIB);
    new.fail_at(0, Fault::Crash);
    assert!(try_open(&new).is_err(), "there is nothing to read");
}

#[test]
fn a_start_removes_temporary_files_and_empty_folders_and_nothing_else() {
    let (disk, store, sample, _) = with_one_chunk();
    let mut other = Sample::new(2, 10);
    other.key.realm = RealmId([9; 16]);
    let writers = [&sample, &other].map(|sample| store.begin(&sample.key, 10, Position(1)).unwrap());
    let leaf = layout::leaf_folder(&sample.key);
    disk.create(&format!("{leaf}/notes.1.tmp")).unwrap();
    disk.fail_at(disk.operations(), Fault::Crash);
    drop(writers);
    disk.restart(Kept::Everything);
    assert_eq!(try_open(&disk).unwrap().1.chunks, 1);
    assert_eq!(disk.list_folder(TOP).unwrap(), ["OWNER".to_owned(), layout::realm_folder(&sample.key)]);
    assert_eq!(disk.list_folder(&leaf).unwrap(), [sample.key.chunk.to_string(), "notes.1.tmp".to_owned()]);
}

#[test]
fn a_folder_that_is_missing_foreign_or_has_links_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (chunks, away) = (folder.path().join("chunks"), folder.path().join("away"));
    let open = |settings| FlatStore::open_directory(folder.path(), settings);
    let refused = |settings, advice: &str| match open(settings).map(drop) {
        Err(StoreError::Refused(why) | StoreError::Inaccessible(why)) => {
            assert!(why.contains(advice), "{why}")
        }
        other => panic!("{other:?}"),
    };
    let sample = Sample::new(1, 10);
    sample.put(&open(SETTINGS).unwrap().0, 5).unwrap();
    refused(FlatSettings { incarnation: Incarnation([4; 16]), ..SETTINGS }, "put the right folder there");
    for path in [layout::path(&sample.key), layout::leaf_folder(&sample.key)] {
        fs::rename(chunks.join(&path), &away).unwrap();
        std::os::unix::fs::symlink(&away, chunks.join(&path)).unwrap();
        refused(SETTINGS, "plain file or folder");
        fs::remove_file(chunks.join(&path)).unwrap();
        fs::rename(&away, chunks.join(&path)).unwrap();
    }
    assert_eq!(verify(&open(SETTINGS).unwrap().0, &sample.key), Ok(Verdict::Good));
    fs::rename(&chunks, &away).unwrap();
    refused(SETTINGS, "mount its disk again");
    fs::create_dir(&chunks).unwrap();
    refused(SETTINGS, "delete the file chunks.created");
    fs::remove_file(folder.path().join("chunks.created")).unwrap();
    assert_eq!(open(SETTINGS).unwrap().1.chunks, 0);
}
