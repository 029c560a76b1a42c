//! The scrubber unit by unit, with a clock that the test moves.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_types::limits::GIB;
use dfs_types::{Clock, ClusterId, NodeId, OsEntropy, Position, RealmId};

use super::*;
use crate::store::disk::{Disk, write_all_at};
use crate::store::hard_disk::HardDisk;
use crate::store::index::memory::MemoryIndex;
use crate::store::memory::MemoryStore;
use crate::store::segment::{self, SegmentStore};
use crate::store::suite::Sample;

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Default)]
struct ManualClock {
    monotonic_ms: AtomicU64,
    unix_ms: AtomicU64,
}

impl Clock for ManualClock {
    fn monotonic_millis(&self) -> u64 {
        self.monotonic_ms.load(Ordering::Relaxed)
    }

    fn unix_millis(&self) -> u64 {
        self.unix_ms.load(Ordering::Relaxed)
    }
}

/// What outlasts a restart.
struct Machine {
    folder: tempfile::TempDir,
    store: MemoryStore,
    clock: Arc<ManualClock>,
}

impl Machine {
    fn new() -> Self {
        let (folder, store) = (tempfile::tempdir().unwrap(), MemoryStore::new(GIB));
        let machine = Self { folder, store, clock: Arc::default() };
        machine.pass(1000 * DAY);
        machine
    }

    fn pass(&self, time: Duration) {
        self.clock.monotonic_ms.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
        self.clock.unix_ms.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
    }

    /// So many chunks of `length` bytes.
    fn put(&self, realm: u8, count: u32, length: usize) -> Vec<ChunkKey> {
        let put = |number: u32| {
            let mut bytes = vec![realm; length];
            bytes[..4].copy_from_slice(&number.to_be_bytes());
            let mut hasher = chunk_format::tree::GroupHasher::new();
            hasher.update(&bytes);
            let (chunk, groups) = hasher.finish();
            let key = ChunkKey::new(RealmId([realm; 16]), chunk);
            let mut writer = self.store.begin(&key, length as u64, Position(1)).unwrap();
            writer.write(&bytes).unwrap();
            writer.finish(&groups).unwrap();
            key
        };
        (0..count).map(put).collect()
    }

    fn start(&self, incarnation: u8) -> Scrubber {
        self.start_with(Arc::new(self.store.clone()), incarnation)
    }

    fn start_with(&self, store: Arc<dyn ChunkStore>, incarnation: u8) -> Scrubber {
        let id = NodeId::new("n1").unwrap();
        let mut data_dir = DataDir::open(self.folder.path(), &id, &*self.clock, &OsEntropy).unwrap();
        data_dir.format().unwrap();
        let node = Node::new(id, Incarnation([incarnation; 16]), ClusterId([1; 16]), self.clock.clone());
        node.open_store(store);
        let status = ScrubStatus::load(self.folder.path(), self.clock.clone());
        let data_dir = Arc::new(Mutex::new(data_dir));
        Scrubber::new(Arc::new(node), BlockingPool::new(), Pace::default(), data_dir, status)
    }

    /// Runs one unit a day after the one before.
    async fn unit(&self, scrubber: &mut Scrubber) -> ScrubState {
        self.pass(DAY);
        scrubber.step().await.unwrap();
        scrubber.status.state()
    }

    fn is_quarantined(&self, key: &ChunkKey) -> bool {
        self.store.get(key).unwrap().unwrap().quarantined
    }
}

/// Each start began at the first key and set the age to 0. So a node that restarted more often than a pass takes never read
/// its last chunks, and no alert said so.
#[tokio::test]
async fn a_pass_and_its_age_go_on_across_restarts() {
    let machine = Machine::new();
    let keys = [machine.put(1, 3, 1 << 20), machine.put(2, 14, 1 << 20), machine.put(3, 3, 1 << 20)].concat();
    keys.iter().for_each(|key| machine.store.rot(key, 9));
    for day in 0.. {
        assert!(day < 8, "five units of chunks, and the pass has no end");
        let mut scrubber = machine.start(1);
        assert_eq!(scrubber.status.age(), day * DAY);
        scrubber.save().await;
        if machine.unit(&mut scrubber).await.cursor.is_none() {
            break;
        }
    }
    assert!(keys.iter().all(|key| machine.is_quarantined(key)));
    machine.pass(30 * DAY);
    assert_eq!(machine.start(1).status.age(), 30 * DAY);
}

/// All chunks are damaged, so the quarantine marks show which of them were read.
#[tokio::test]
async fn a_copy_is_reported_as_verified_when_it_was_read_and_not_before() {
    for incarnation in 1..=4 {
        let machine = Machine::new();
        let keys =
            [machine.put(1, 2, 1 << 20), machine.put(2, 9, 1 << 20), machine.put(3, 2, 1 << 20)].concat();
        keys.iter().for_each(|key| machine.store.rot(key, 9));
        let mut scrubber = machine.start(incarnation);
        let started = machine.clock.unix_millis() + DAY.as_millis() as u64;
        loop {
            let state = machine.unit(&mut scrubber).await;
            for key in &keys {
                let expected = if machine.is_quarantined(key) { started } else { 0 };
                assert_eq!(state.progress().verified_unix_ms(key), expected, "{key} in {state:?}");
            }
            if state.cursor.is_none() {
                break;
            }
        }
        // The next pass has come to the wrap.
        let state = machine.unit(&mut scrubber).await;
        for key in &keys {
            let expected = if Some(*key) > state.origin { machine.clock.unix_millis() } else { started };
            assert_eq!(state.progress().verified_unix_ms(key), expected, "{key} in {state:?}");
        }
    }
}

/// The key of the old cursor says nothing about the order of the disk, and a sweep's cursor nothing about a key.
#[tokio::test]
async fn a_sweep_that_follows_a_pass_by_key_claims_nothing_before_its_end() {
    let (machine, disk) = (Machine::new(), Arc::new(HardDisk::default()));
    let (index, settings) = (Arc::new(MemoryIndex::default()), segment::tests::settings());
    let store = Arc::new(SegmentStore::open(disk.clone(), index, Arc::new(OsEntropy), settings).unwrap().0);
    // Each has a segment of its own, and together they take two units.
    let samples: Vec<_> = (0..12).map(|number| Sample::numbered(number, 1 << 20)).collect();
    for sample in &samples {
        sample.put(&*store, 1).unwrap();
    }
    for name in disk.list().unwrap() {
        write_all_at(disk.open(&name).unwrap().as_ref(), &[0], 1000).unwrap();
    }
    drop(machine.start(1));
    // As 7d1a94e7 wrote it, with a cursor that covers all these keys.
    let key = |byte: &str| format!("07070707-0707-0707-0707-070707070707/{}", byte.repeat(32));
    let (origin, cursor) = (key("00"), key("ff"));
    let file = format!(
        r#"{{"format":1,"origin":"{origin}","cursor":"{cursor}","chunks":9,"started_unix_ms":3,"previous_started_unix_ms":1,"finished_unix_ms":2}}"#
    );
    std::fs::write(machine.folder.path().join("SCRUB"), file).unwrap();
    let verified = |state: ScrubState| {
        samples.iter().map(|sample| state.progress().verified_unix_ms(&sample.key)).collect::<BTreeSet<_>>()
    };
    let quarantined =
        || samples.iter().filter(|one| store.get(&one.key).unwrap().unwrap().quarantined).count();

    let mut scrubber = machine.start_with(store.clone(), 1);
    assert_eq!(verified(scrubber.status.state()), [3].into());
    let state = machine.unit(&mut scrubber).await;
    let started = machine.clock.unix_millis();
    assert_eq!((verified(state), state.chunks, quarantined()), ([1].into(), 8, 8));
    assert!(state.progress().cursor.is_some(), "the console shows no pass");
    scrubber.save().await;
    drop(scrubber);
    let state = machine.unit(&mut machine.start_with(store.clone(), 1)).await;
    assert_eq!((verified(state), state.is_in_pass(), quarantined()), ([started].into(), false, 12));
}

#[tokio::test]
async fn a_pass_counts_its_chunks_across_restarts() {
    let machine = Machine::new();
    let keys = [machine.put(1, 5, 1 << 20), machine.put(2, 9, 1 << 20)].concat();
    keys.iter().for_each(|key| machine.store.rot(key, 9));
    loop {
        let mut scrubber = machine.start(1);
        let progress = machine.unit(&mut scrubber).await.progress();
        scrubber.save().await;
        let read = keys.iter().filter(|key| machine.is_quarantined(key)).count() as u64;
        if progress.cursor.is_none() {
            assert_eq!((progress.chunks, read), (0, 14));
            break;
        }
        assert_eq!(progress.chunks, read);
    }
}

/// The file was replaced and synced every ten seconds, and a pass over a large disk never ends for long.
#[tokio::test]
async fn a_scrub_that_has_run_for_long_saves_once_an_hour() {
    let machine = Machine::new();
    let mut scrubber = machine.start(1);
    scrubber.pace.scrub_idle = Duration::ZERO;
    let mut saves = [0; 4];
    for minute in 0..240 {
        let before = ScrubState::load(machine.folder.path());
        machine.pass(Duration::from_secs(60));
        scrubber.step().await.unwrap();
        saves[minute / 60] += u32::from(ScrubState::load(machine.folder.path()) != before);
    }
    assert_eq!(saves[1..], [1, 1, 1]);
}

#[test]
fn nodes_begin_at_different_chunks() {
    let machine = Machine::new();
    let keys = [machine.put(1, 20, 8), machine.put(2, 1000, 8), machine.put(3, 2, 8)].concat();
    let first = |incarnation: u8| {
        let origin = choose_origin(&machine.store, Incarnation([incarnation; 16])).unwrap().unwrap();
        *keys.iter().filter(|key| **key > origin).min().unwrap()
    };
    let firsts: BTreeSet<ChunkKey> = (1..=6).map(first).collect();
    assert_eq!(firsts.len(), 6);
    assert!(firsts.iter().all(|key| key.realm == RealmId([2; 16])), "{firsts:?}");
}

#[tokio::test]
async fn the_origin_is_chosen_with_the_first_chunks_and_stays() {
    let machine = Machine::new();
    let mut scrubber = machine.start(1);
    let empty = machine.unit(&mut scrubber).await;
    assert_eq!((empty.origin, empty.cursor, scrubber.status.age()), (None, None, Duration::ZERO));
    machine.put(1, 2, 8);
    let origin = machine.unit(&mut scrubber).await.origin.unwrap();
    machine.put(2, 50, 8);
    for _ in 0..4 {
        assert_eq!(machine.unit(&mut scrubber).await.origin, Some(origin));
    }
}

#[tokio::test]
async fn the_scrub_goes_on_without_a_usable_file() {
    let machine = Machine::new();
    let key = machine.put(1, 1, 8)[0];
    machine.store.rot(&key, 0);
    drop(machine.start(1));
    std::fs::write(machine.folder.path().join("SCRUB"), "{").unwrap();
    std::fs::create_dir(machine.folder.path().join("SCRUB.new")).unwrap();
    let mut scrubber = machine.start(1);
    machine.unit(&mut scrubber).await;
    assert_eq!(machine.unit(&mut scrubber).await.cursor, None);
    assert!(scrubber.save_failed && machine.is_quarantined(&key));
}

#[test]
fn the_age_grows_after_the_wall_clock_was_set_back() {
    let machine = Machine::new();
    let scrubber = machine.start(1);
    machine.clock.unix_ms.store(0, Ordering::Relaxed);
    machine.pass(40 * DAY);
    assert_eq!(scrubber.status.age(), 40 * DAY);
}

#[test]
fn the_rate_follows_the_bytes_on_the_disk_unless_it_is_set() {
    const TB: u64 = 1_000_000_000_000;
    let days = |pace: &Pace, used: u64, unit_ms: u64| {
        let took = Duration::from_millis(unit_ms);
        let unit = took + pause_after(pace, used, UNIT_BYTES, took);
        (unit.as_secs_f64() * (used / UNIT_BYTES) as f64 / DAY.as_secs_f64()).round() as u64
    };
    let default = Pace::default();
    assert_eq!([2 * TB, 16 * TB, 40 * TB].map(|used| days(&default, used, 30)), [13; 3]);
    assert_eq!(days(&default, TB / 10, 30), 1, "at least 1 MiB/s");
    assert_eq!(days(&default, 16 * TB, 500), 44, "at most half of the disk's time");
    assert_eq!(days(&Pace { scrub_period: 30 * DAY, ..default.clone() }, 16 * TB, 30), 27);
    let fixed = Pace { scrub_bytes_per_sec: Some(4 * MIB), ..default };
    assert_eq!([2 * TB, 16 * TB].map(|used| days(&fixed, used, 30)), [6, 44]);
}
