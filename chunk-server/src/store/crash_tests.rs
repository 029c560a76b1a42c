//! Crashes and errors at every operation of the disk, against a model, for each kind of store.
//!
//! For each chunk the model keeps all states that the store may show. After a change that was acknowledged,
//! only the new state is allowed. After a change that failed, the old and the new state are allowed. Each
//! later answer rules out the states that would have given another answer. So the test also finds a failed
//! change that takes effect only after a restart, although something else was acknowledged in between. After
//! each start the store must be in an allowed state, and every chunk that is there must verify.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use dfs_types::Position;
use proptest::prelude::*;

use super::check::{Verdict, verify};
use super::faulty::{Dice, Fault, FaultyDisk, Kept};
use super::index::memory::MemoryIndex;
use super::segment::{self, OpenReport};
use super::suite::Sample;
use super::{Change, Changed, ChunkStore, StoreError, StoreKind, flat};

#[derive(Clone, Copy, Debug)]
enum Op {
    Put(usize, u64),
    Change(usize, Change),
    Abandon(usize),
    Compact,
    Reopen,
}

/// One state that a chunk may be in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Possible {
    /// Epoch and quarantine mark.
    present: Option<(u64, bool)>,
    /// The position of the highest delete. The store may have forgotten it, so it may refuse an older put,
    /// but need not.
    deleted: u64,
}

impl Possible {
    fn put(self, epoch: u64) -> Self {
        let epoch = self.present.map_or(epoch, |(old, _)| old.max(epoch));
        Self { present: Some((epoch, false)), ..self }
    }

    fn change(self, change: Change) -> (Self, Changed) {
        let Some((epoch, quarantined)) = self.present else { return (self, Changed::Absent) };
        match change {
            Change::Touch(_) if quarantined => (self, Changed::Absent),
            Change::Touch(new) => {
                (Self { present: Some((epoch.max(new.0), quarantined)), ..self }, Changed::Done)
            }
            Change::DeleteBelow(position) if epoch >= position.0 => (self, Changed::Kept(Position(epoch))),
            Change::DeleteBelow(position) => {
                (Self { present: None, deleted: self.deleted.max(position.0) }, Changed::Done)
            }
            Change::Quarantine => (Self { present: Some((epoch, true)), ..self }, Changed::Done),
        }
    }
}

/// Only segments have an index.
fn try_open(
    kind: StoreKind,
    disk: &FaultyDisk,
    index: &MemoryIndex,
) -> Result<(Box<dyn ChunkStore>, OpenReport), StoreError> {
    match kind {
        StoreKind::Segment => {
            segment::tests::try_open(disk, index).map(|(store, report)| (Box::new(store) as _, report))
        }
        StoreKind::Flat => flat::tests::try_open(disk).map(|(store, report)| (Box::new(store) as _, report)),
    }
}

struct World {
    kind: StoreKind,
    disk: FaultyDisk,
    index: MemoryIndex,
    store: Option<Box<dyn ChunkStore>>,
    samples: &'static [Sample],
    allowed: Vec<BTreeSet<Possible>>,
}

impl World {
    fn new(kind: StoreKind) -> Self {
        let disk = FaultyDisk::new(64 << 20);
        let index = MemoryIndex::default();
        static SAMPLES: LazyLock<Vec<Sample>> = LazyLock::new(|| {
            let lengths = [1, 3_000, 40_000, 70_000, 130_000, 260_000];
            lengths.iter().enumerate().map(|(seed, len)| Sample::new(seed as u64, *len)).collect()
        });
        let samples = SAMPLES.as_slice();
        let nothing = BTreeSet::from([Possible { present: None, deleted: 0 }]);
        let allowed = vec![nothing; samples.len()];
        let store = Some(try_open(kind, &disk, &index).unwrap().0);
        Self { kind, disk, index, store, samples, allowed }
    }

    fn store(&self) -> &dyn ChunkStore {
        self.store.as_deref().expect("the store is open")
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::Put(at, epoch) => {
                let result = self.samples[at].put(self.store(), epoch);
                let allowed = &mut self.allowed[at];
                match result {
                    Ok(meta) => {
                        *allowed = allowed.iter().map(|state| state.put(epoch)).collect();
                        allowed.retain(|state| state.present == Some((meta.epoch.0, false)));
                    }
                    Err(StoreError::StaleEpoch(position)) => {
                        allowed.retain(|state| state.deleted >= position.0 && position.0 > epoch);
                    }
                    Err(_) => allowed.extend(allowed.clone().iter().map(|state| state.put(epoch))),
                }
                assert!(!allowed.is_empty(), "{op:?} contradicts what was acknowledged");
            }
            Op::Change(at, change) => {
                let result = self.store().change(&self.samples[at].key, change);
                let allowed = &mut self.allowed[at];
                match result {
                    Ok(changed) => {
                        let after = allowed.iter().map(|state| state.change(change));
                        *allowed =
                            after.filter(|(_, said)| *said == changed).map(|(state, _)| state).collect();
                    }
                    Err(_) => allowed.extend(allowed.clone().iter().map(|state| state.change(change).0)),
                }
                assert!(!allowed.is_empty(), "{op:?} contradicts what was acknowledged");
            }
            Op::Abandon(at) => {
                let sample = &self.samples[at];
                if let Ok(mut writer) =
                    self.store().begin(&sample.key, sample.bytes.len() as u64, Position(99))
                {
                    let _ = writer.write(&sample.bytes[..sample.bytes.len() / 2]);
                }
            }
            Op::Compact => drop(self.store().compact()),
            Op::Reopen => {
                self.store = None;
                self.reopen(Kept::Everything, 0, 0);
            }
        }
    }

    /// Restarts the machine, perhaps with another crash while the store opens, and checks everything.
    fn reopen(&mut self, kept: Kept, index_loss: u64, crash_again: u64) -> OpenReport {
        self.store = None;
        self.disk.restart(kept);
        match (index_loss, kept) {
            (0, Kept::Everything) => {}
            (0..=2, Kept::Nothing | Kept::Some(_)) => {
                self.index.crash(self.index.at_risk() * index_loss as usize / 2);
            }
            _ => self.index = MemoryIndex::default(),
        }
        if crash_again != 0 {
            self.disk.fail_at(self.disk.operations() + crash_again - 1, Fault::Crash);
            let _ = try_open(self.kind, &self.disk, &self.index);
            self.disk.restart(kept);
            self.index.crash(self.index.at_risk() / 2);
        }
        let (store, report) = try_open(self.kind, &self.disk, &self.index).unwrap();
        for (sample, allowed) in self.samples.iter().zip(&mut self.allowed) {
            let found = store.get(&sample.key).unwrap().map(|meta| (meta.epoch.0, meta.quarantined));
            let before = allowed.clone();
            allowed.retain(|state| state.present == found);
            assert!(!allowed.is_empty(), "{} is {found:?}, allowed is {before:?}", sample.bytes.len());
            if found.is_some() {
                assert_eq!(verify(store.as_ref(), &sample.key), Ok(Verdict::Good));
            }
        }
        assert_eq!(report.lost, 0);
        self.store = Some(store);
        report
    }
}

/// A life in which everything happens: several segments, deletes, a replaced bad copy, compaction.
fn a_life() -> Vec<Op> {
    use Change::{DeleteBelow, Quarantine, Touch};
    let at = Position;
    vec![
        Op::Put(1, 5),
        Op::Put(3, 5),
        Op::Change(1, Touch(at(8))),
        Op::Abandon(2),
        Op::Put(4, 6),
        Op::Change(3, DeleteBelow(at(7))),
        Op::Change(4, Quarantine),
        Op::Put(5, 7),
        Op::Put(4, 4),
        Op::Put(2, 9),
        Op::Change(5, DeleteBelow(at(9))),
        Op::Compact,
        Op::Compact,
        Op::Put(3, 8),
        Op::Put(0, 1),
        Op::Change(2, Touch(at(12))),
        Op::Compact,
        Op::Reopen,
        Op::Change(1, DeleteBelow(at(8))),
        Op::Change(2, DeleteBelow(at(13))),
        Op::Compact,
        Op::Put(2, 13),
        Op::Compact,
        Op::Change(0, Touch(at(2))),
    ]
}

fn operations_of_a_life(kind: StoreKind) -> u64 {
    let mut world = World::new(kind);
    for op in a_life() {
        world.run(op);
    }
    world.reopen(Kept::Nothing, 1, 0);
    world.disk.operations()
}

fn crash_everywhere(kind: StoreKind, fault: Fault) {
    for point in 0..operations_of_a_life(kind) {
        for (kept, index_loss) in [
            (Kept::Nothing, 0),
            (Kept::Nothing, 2),
            (Kept::Nothing, 3),
            (Kept::Everything, 0),
            (Kept::Everything, 3),
            (Kept::Some(point), 1),
            (Kept::Some(point + 1000), 3),
        ] {
            let mut world = World::new(kind);
            world.disk.fail_at(point, fault);
            let mut ran = 0;
            for op in a_life() {
                // A crash ends the process, so the life ends here. After an error the process goes on,
                // without the restarts.
                if matches!(op, Op::Reopen) || (fault == Fault::Crash && world.disk.operations() > point) {
                    if fault == Fault::Crash && world.disk.operations() > point {
                        break;
                    }
                    continue;
                }
                world.run(op);
                ran += 1;
            }
            let said = std::panic::AssertUnwindSafe(|| {
                world.reopen(kept, index_loss, 0);
                if point % 4 == 0 {
                    for op in a_life() {
                        world.run(op);
                    }
                    world.reopen(Kept::Nothing, 3, 0);
                }
            });
            if let Err(panic) = std::panic::catch_unwind(said) {
                eprintln!("{fault:?} at operation {point} after {ran} steps, {kept:?}, index {index_loss}");
                std::panic::resume_unwind(panic);
            }
        }
    }
}

#[test]
fn a_crash_at_every_operation() {
    crash_everywhere(StoreKind::Segment, Fault::Crash);
}

#[test]
fn a_crash_at_every_operation_of_flat_files() {
    crash_everywhere(StoreKind::Flat, Fault::Crash);
}

#[test]
fn an_error_at_every_operation() {
    crash_everywhere(StoreKind::Segment, Fault::Error);
}

#[test]
fn an_error_at_every_operation_of_flat_files() {
    crash_everywhere(StoreKind::Flat, Fault::Error);
}

#[test]
fn a_crash_at_every_operation_of_a_start() {
    crash_in_every_start(StoreKind::Segment, &[0, 2, 3]);
}

#[test]
fn a_crash_at_every_operation_of_a_start_of_flat_files() {
    crash_in_every_start(StoreKind::Flat, &[0]);
}

fn crash_in_every_start(kind: StoreKind, index_losses: &[u64]) {
    for kept in [Kept::Nothing, Kept::Some(7), Kept::Everything] {
        for &index_loss in index_losses {
            for point in 1..30 {
                let mut world = World::new(kind);
                for op in a_life() {
                    world.run(op);
                }
                world.run(Op::Abandon(4));
                world.reopen(kept, index_loss, point);
                for op in a_life() {
                    world.run(op);
                }
                world.reopen(Kept::Nothing, 3, 0);
            }
        }
    }
}

fn any_op(dice: &mut Dice) -> Op {
    let at = dice.below(6) as usize;
    let epoch = 1 + dice.below(30);
    match dice.below(16) {
        0..=5 => Op::Put(at, epoch),
        6..=7 => Op::Change(at, Change::Touch(Position(epoch))),
        8..=10 => Op::Change(at, Change::DeleteBelow(Position(epoch))),
        11 => Op::Change(at, Change::Quarantine),
        12 => Op::Abandon(at),
        13..=14 => Op::Compact,
        _ => Op::Reopen,
    }
}

fn random_life(kind: StoreKind, seed: u64) {
    let mut dice = Dice::new(seed);
    let mut world = World::new(kind);
    for _ in 0..4 {
        for _ in 0..dice.below(4) {
            let fault = [Fault::Error, Fault::Short, Fault::Crash][dice.below(3) as usize];
            world.disk.fail_at(world.disk.operations() + dice.below(150), fault);
        }
        for _ in 0..5 + dice.below(25) {
            let op = any_op(&mut dice);
            if matches!(op, Op::Reopen) && dice.below(2) == 0 {
                continue;
            }
            world.run(op);
            if let Ok(t) = std::env::var("DFS_AT") {
                eprintln!(
                    "{op:?} -> {:?} ops {}",
                    world.allowed[t.parse::<usize>().unwrap()],
                    world.disk.operations()
                );
            }
        }
        let kept = [Kept::Nothing, Kept::Everything, Kept::Some(dice.below(1 << 32))][dice.below(3) as usize];
        let again = if dice.below(3) == 0 { 1 + dice.below(20) } else { 0 };
        world.reopen(kept, dice.below(4), again);
    }
}

/// Random lives that once failed. Above each seed stands what was wrong.
#[test]
fn lives_that_ended_badly() {
    for seed in [
        // Recovery copied a data record, crashed before it wrote its touch again, and the next start did not
        // know that the touch belonged to the copy.
        14320465948665912099,
        // A bad copy that had been replaced counted again after a rebuild of the index, because compaction
        // had removed its quarantine mark.
        206424928809826460,
        5382897652048225099,
        // Compaction had moved the old data record of a deleted chunk behind the new one. A rebuild therefore
        // took the old record for the newer one.
        242,
        693,
        // Two starts had each made a copy of one record. The later marks named one copy, and a rebuild used
        // the other.
        740,
        4696886009524666485,
        8075417688311404799,
        15378,
        // The crash left only a part of a copy of a bad record, and this part was preferred to the original.
        15389,
        // A delete record was removed while an older delete record of the same chunk was still on disk. Then
        // a put with an epoch below the older one was acknowledged, and a rebuild deleted its chunk.
        759,
        1373,
        // Compaction gave up on a full disk while some of its changes still waited for their fsync. Their
        // chunks stayed locked for ever.
        6545,
    ] {
        random_life(StoreKind::Segment, seed);
    }
}

#[test]
fn random_lives_of_flat_files() {
    for seed in 0..150 {
        println!("seed {seed}");
        random_life(StoreKind::Flat, seed);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn random_lives(seed: u64) {
        random_life(StoreKind::Segment, seed);
    }
}
