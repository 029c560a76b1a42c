//! Compaction gives the space of dead records back to the disk. Each call chooses a segment and one of two ways. `holes`
//! punches the dead records out, which is cheap and leaves a few blocks of each. `move_out` copies what is still needed and
//! removes the file, which pays only if much of it is dead.

use super::backlog::PUNCH_BYTES;
use super::holes::HolePass;
use super::move_out::MoveOut;
use super::room::Purpose;
use super::state::{Phase, Segment, State};
use super::{Core, SegmentStore};
use crate::store::{Compaction, StoreError};

/// When there are this many sealed segments that take less than an eighth of the full size, they are merged, the oldest
/// first. Every start of the server leaves such a segment, and holes make more.
const SMALL_SEGMENTS: usize = 8;

/// A pass of hole punching may free nothing, and the caller pauses when nothing was freed. So a call makes up to this many.
const MAX_PASSES: usize = 8;

impl SegmentStore {
    pub(super) fn compact_once(&self) -> Result<Compaction, StoreError> {
        let _one = self.core.compacting.lock().expect("no one panics while compacting");
        for _ in 0..MAX_PASSES {
            if let Some(done) = self.compact_segment()? {
                return Ok(done);
            }
        }
        Ok(Compaction::default())
    }

    /// None after a pass of hole punching that freed nothing.
    fn compact_segment(&self) -> Result<Option<Compaction>, StoreError> {
        let core = &self.core;
        let mut state = core.seal_quiet(core.lock());
        state.check_taking_changes()?;
        let mut victim = choose(core, &state)?;
        if victim.is_none() && close_wasteful(core, &mut state)? {
            state = core.seal_quiet(state);
            victim = choose(core, &state)?;
        }
        let id = match victim {
            Some(Victim::Move(id)) => id,
            Some(Victim::Holes(id)) => {
                let file = match state.segment(id).file.clone() {
                    Some(file) => Ok(file),
                    // It is sealed, so only compaction could change what has made it the victim.
                    None => {
                        drop(state);
                        let file = core.file(id);
                        state = core.lock();
                        file
                    }
                };
                let pass = HolePass::new(core, &mut state, id, file)?;
                drop(state);
                return Ok(Some(pass.run()?).filter(|done| done.bytes_freed > 0));
            }
            None => {
                core.keep_ballast(&mut state);
                return Ok(Some(Compaction::default()));
            }
        };
        // The number of a segment is never used again, because old rows of the index would then mean the new segment. The
        // highest number is known only from the name of its file, so another segment has to begin first.
        if id == state.last_segment
            && let Err(error) = core.next_segment(&mut state)
        {
            tracing::debug!(%error, "no next segment: the highest number may be given again");
        }
        drop(state);
        MoveOut::new(core, id)?.run().map(Some)
    }
}

/// What is to be done to a segment.
#[derive(Clone, Copy)]
enum Victim {
    /// Move out what is needed and remove the file.
    Move(u32),
    /// Give back the dead bytes in place.
    Holes(u32),
}

fn choose(core: &Core, state: &State) -> Result<Option<Victim>, StoreError> {
    let room = core.free(state, Purpose::Upkeep)?;
    let percent = core.dead_percent(state)?;
    // A little more than the live bytes, for marks and for what others write meanwhile.
    let fits = |segment: &Segment| segment.live + segment.live / 16 <= room;
    let idle = |segment: &Segment| segment.open_writers == 0 && segment.unsynced == 0 && !segment.stuck;
    let poisoned = |segment: &Segment| segment.phase == Phase::Poisoned && idle(segment);
    if let Some((id, _)) = state.segments.iter().find(|(_, segment)| poisoned(segment) && fits(segment)) {
        return Ok(Some(Victim::Move(*id)));
    }
    let sealed = || state.segments.iter().filter(|(_, s)| s.phase == Phase::Sealed && idle(s));
    if let Some((id, _)) = sealed().find(|(_, segment)| segment.headless && fits(segment)) {
        return Ok(Some(Victim::Move(*id)));
    }
    let wasteful = |segment: &Segment| {
        let much = segment.live == 0 || segment.dead() * 100 >= percent * segment.taken();
        segment.phase == Phase::Sealed && idle(segment) && much
    };
    let movable = |segment: &Segment| wasteful(segment) && fits(segment);
    let to_move = sealed().filter(|(_, s)| movable(s)).max_by_key(|(_, s)| (s.live == 0, s.dead()));
    if let Some((id, _)) = to_move.filter(|(_, segment)| segment.live == 0) {
        return Ok(Some(Victim::Move(*id)));
    }
    let worth_holes = |segment: &Segment| match (movable(segment), wasteful(segment)) {
        // Holes between small chunks fragment the free space, and leave much behind.
        (true, _) if segment.live < segment.rows * PUNCH_BYTES => false,
        // There is no room to move it, so every byte counts.
        (false, true) => segment.backlog.bytes() > 0,
        _ => segment.backlog.bytes() >= PUNCH_BYTES,
    };
    let to_punch = state
        .segments
        .iter()
        .filter(|(_, segment)| !state.cannot_punch && segment.can_punch() && worth_holes(segment))
        .max_by_key(|(_, segment)| (!segment.backlog.needs_scan(), segment.backlog.bytes()));
    if let Some((id, _)) = to_punch {
        return Ok(Some(Victim::Holes(*id)));
    }
    if let Some((id, _)) = to_move {
        return Ok(Some(Victim::Move(*id)));
    }
    let small = || sealed().filter(|(_, segment)| segment.taken() < core.settings.segment_bytes / 8);
    let first = small().next().filter(|(_, segment)| small().count() >= SMALL_SEGMENTS && fits(segment));
    Ok(first.map(|(id, _)| Victim::Move(*id)))
}

/// Closes the active segment if much of it is dead bytes that holes did not give back. Otherwise they would stay until the
/// segment is full. Says whether it did.
fn close_wasteful(core: &Core, state: &mut State) -> Result<bool, StoreError> {
    let percent = core.dead_percent(state)?;
    let Some(id) = state.active else { return Ok(false) };
    let segment = state.segment(id);
    if segment.open_writers > 0 || segment.unsynced > 0 {
        return Ok(false);
    }
    let (dead, least) = (segment.dead(), PUNCH_BYTES.min(core.settings.segment_bytes / 8));
    let much = dead >= least && dead * 100 >= percent * segment.tail.saturating_sub(segment.holes);
    if much {
        segment.phase = Phase::Closing;
        state.active = None;
    }
    Ok(much)
}
