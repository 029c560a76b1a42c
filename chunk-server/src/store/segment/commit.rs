//! The group commit: many changes share one fsync. It has no thread of its own. The first call that waits leads the round:
//! it syncs for all that wait at that moment, and answers them. Calls that come meanwhile wait for the next round.
//!
//! Crash promise: a call is answered `Ok` only after all segments with its records were synced. The index is written between
//! the two, so a row proves that its record is durable.

use std::sync::Arc;

use super::Core;
use super::state::{Effect, Guard, Pending, Phase, State};
use crate::store::disk::DiskFile;
use crate::store::index::{IndexBatch, IndexError};
use crate::store::{ChunkKey, StoreError};
use crate::telemetry;

/// One fsync of a round.
struct SegmentSync {
    id: u32,
    file: Arc<dyn DiskFile>,
    /// The last sequence that was written before it.
    covers: u64,
}

impl Core {
    /// Waits until the records of `effect` are durable and `effect` is in the index. The caller holds `key`, and this releases
    /// it.
    pub fn commit<'a>(
        &'a self,
        mut state: Guard<'a>,
        key: ChunkKey,
        segments: Vec<u32>,
        effect: Effect,
    ) -> Result<(), StoreError> {
        let ticket = self.enqueue(&mut state, key, segments, effect);
        self.await_ticket(state, ticket)
    }

    /// Puts records into the next round without waiting.
    pub fn enqueue(&self, state: &mut State, key: ChunkKey, segments: Vec<u32>, effect: Effect) -> u64 {
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        for id in &segments {
            state.segment(*id).unsynced += 1;
        }
        state.pending.push(Pending { ticket, segments, key, effect });
        ticket
    }

    pub fn await_ticket<'a>(&'a self, mut state: Guard<'a>, ticket: u64) -> Result<(), StoreError> {
        loop {
            if let Some(result) = state.results.remove(&ticket) {
                return result;
            }
            state = if state.leading { self.wait(state) } else { self.lead(state) };
        }
    }

    /// One round.
    fn lead<'a>(&'a self, mut state: Guard<'a>) -> Guard<'a> {
        state.leading = true;
        let round = std::mem::take(&mut state.pending);
        telemetry::group_committed(round.len());
        let mut syncs: Vec<SegmentSync> = Vec::new();
        for &id in round.iter().flat_map(|pending| &pending.segments) {
            if let Err(at) = syncs.binary_search_by_key(&id, |sync| sync.id) {
                let segment = state.segment(id);
                let file = segment.file.clone().expect("an unsealed segment's file is open");
                syncs.insert(at, SegmentSync { id, file, covers: segment.next_sequence - 1 });
            }
        }
        drop(state);
        let synced: Vec<_> = syncs.into_iter().map(|sync| (sync.id, sync.covers, sync.file.sync())).collect();

        let mut state = self.lock();
        for (id, covers, result) in synced {
            match result {
                Ok(()) if state.segment(id).phase != Phase::Poisoned => {
                    let segment = state.segment(id);
                    segment.durable_sequence = segment.durable_sequence.max(covers);
                }
                // A write failed meanwhile, and the mark beside the file says that this round does not count.
                Ok(()) => {}
                Err(error) => self.poison(&mut state, id, &error),
            }
        }
        let mut durable = self.drop_failed(&mut state, round);
        let mut batch = IndexBatch::default();
        for pending in &mut durable {
            batch.rows.append(&mut pending.effect.batch.rows);
        }
        drop(state);
        let written = self.index.write(&batch, false);

        let mut state = self.lock();
        let result = self.indexed(&mut state, &durable, written);
        state.leading = false;
        // This also wakes the leader of the next round.
        self.answer(&mut state, durable, &result);
        self.seal_quiet(state)
    }

    /// Answers the changes whose segment failed. Gives the others, which are durable now.
    fn drop_failed(&self, state: &mut State, mut round: Vec<Pending>) -> Vec<Pending> {
        let failed = |id: &u32| state.segments[id].phase == Phase::Poisoned;
        let lost: Vec<_> = round.extract_if(.., |pending| pending.segments.iter().any(failed)).collect();
        if lost.is_empty() {
            return round;
        }
        if lost.iter().any(|pending| !pending.segments.iter().all(failed)) {
            // One half of the change will count after a restart. Nothing that contradicts it may be confirmed now.
            state.break_down("a change over two segments failed in one of them".to_owned());
        }
        self.answer(state, lost, &Err(StoreError::Io("the segment failed before its fsync".to_owned())));
        round
    }

    /// The rows of these changes were written, or not. Gives the answer to them.
    fn indexed(
        &self,
        state: &mut State,
        durable: &[Pending],
        written: Result<(), IndexError>,
    ) -> Result<(), StoreError> {
        let Err(error) = written else {
            durable.iter().for_each(|pending| state.count(&pending.effect));
            return Ok(());
        };
        // If the disk was full, there is room when the store is opened again.
        self.drop_ballast(state);
        state.break_down(error.to_string());
        Err(match StoreError::from(error) {
            damaged @ StoreError::IndexDamaged(_) => damaged,
            error => StoreError::Broken(error.to_string()),
        })
    }

    /// Changes a row without a record. Only for a start, and for segments that are gone.
    pub fn index_now(&self, batch: &IndexBatch) -> Result<(), StoreError> {
        Ok(self.index.write(batch, false)?)
    }

    /// Answers all in `round`, and releases their chunks.
    pub fn answer(&self, state: &mut State, round: Vec<Pending>, result: &Result<(), StoreError>) {
        for pending in round {
            for id in &pending.segments {
                state.segment(*id).unsynced -= 1;
            }
            state.busy.remove(&pending.key);
            state.results.insert(pending.ticket, result.clone());
        }
        self.wake_waiters(state);
    }
}

/// Several changes that one thread makes before it waits for their fsync. Compaction uses this.
pub struct Round<'a> {
    core: &'a Core,
    tickets: Vec<u64>,
}

/// Changes that wait for one fsync at most.
const MOST_TICKETS: usize = 64;

impl<'a> Round<'a> {
    pub fn new(core: &'a Core) -> Self {
        Self { core, tickets: Vec::new() }
    }

    /// Holds a chunk. If this round has changed it already, the round is made durable first.
    pub fn hold(&mut self, key: &ChunkKey) -> Result<Guard<'a>, StoreError> {
        if self.core.lock().busy.contains(key) {
            self.flush()?;
        }
        self.core.hold(self.core.lock(), key)
    }

    /// Adds a change; the hold on its chunk goes with it.
    pub fn add(&mut self, state: &mut State, key: ChunkKey, mut segments: Vec<u32>, effect: Effect) {
        segments.sort_unstable();
        segments.dedup();
        self.tickets.push(self.core.enqueue(state, key, segments, effect));
    }

    pub fn is_full(&self) -> bool {
        self.tickets.len() >= MOST_TICKETS
    }

    /// Waits until all of it is durable.
    pub fn flush(&mut self) -> Result<(), StoreError> {
        let mut result = Ok(());
        for ticket in std::mem::take(&mut self.tickets) {
            let one = self.core.await_ticket(self.core.lock(), ticket);
            result = result.and(one);
        }
        result
    }
}

impl Drop for Round<'_> {
    /// A caller that gives up in the middle still releases its chunks.
    fn drop(&mut self) {
        if let Err(error) = self.flush() {
            tracing::warn!(%error, "changes of an abandoned round failed");
        }
    }
}
