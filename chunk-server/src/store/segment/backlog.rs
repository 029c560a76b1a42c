//! The dead records that wait for a hole. They are listed in memory as they die, so that punching costs a few I/Os for each
//! dead record, not a scan of its segment. Of those that died before the start, or found the list full, only the sum of
//! bytes is known, and a scan has to find them.
//!
//! Crash promise: none is needed. A start takes all dead bytes of a segment for unlisted, except for the residue that the
//! last pass could not give back, which is in the segment's row of the index.

use chunk_format::record::{RecordPlace, data_extent_bytes};
use dfs_types::limits::KIB;

use super::holes::hole_of;
use super::state::{Phase, Segment, State};

/// A segment is punched when its backlog has this many bytes, in one record or in many. A pass costs three fsyncs.
pub const PUNCH_BYTES: u64 = 256 * KIB;
/// Over all segments. That is some 10 MiB of memory, and a TiB of chunks of 4 MiB.
const MAX_LISTED: usize = 1 << 18;
/// After so many passes in a row with a disk error, a segment is left alone until the next start, so that others get a turn.
const MAX_FAILURES: u8 = 3;

/// The bytes of one segment that wait for a hole.
#[derive(Clone, Copy, Default)]
pub struct Backlog {
    pub listed: u64,
    pub unlisted: u64,
    /// Passes in a row that ended with a disk error.
    pub failures: u8,
}

impl Backlog {
    pub fn bytes(&self) -> u64 {
        self.listed + self.unlisted
    }

    /// A scan is put off while the list alone is worth a pass.
    pub fn needs_scan(&self) -> bool {
        self.unlisted > 0 && self.listed < PUNCH_BYTES
    }
}

impl Segment {
    /// Whether a pass may begin now.
    pub fn can_punch(&self) -> bool {
        // A scan cannot tell a record that is being written, or waits for its commit, from a dead one.
        let settled = !self.backlog.needs_scan() || (self.open_writers == 0 && self.unsynced == 0);
        let sound = !self.headless && self.backlog.failures < MAX_FAILURES;
        matches!(self.phase, Phase::Active | Phase::Closing | Phase::Sealed) && settled && sound
    }
}

impl State {
    /// Nobody writes to this data record any more, and no row will point to it.
    pub fn note_dead(&mut self, place: RecordPlace, sealed_length: u64) {
        let Some(segment) = self.segments.get_mut(&place.segment) else { return };
        if hole_of(place.offset, sealed_length).is_none() {
            return;
        }
        let bytes = data_extent_bytes(sealed_length);
        if self.dead_records.len() >= MAX_LISTED {
            segment.backlog.unlisted += bytes;
        } else if self.dead_records.insert(place, bytes).is_none() {
            segment.backlog.listed += bytes;
        }
    }

    /// The listed records of a segment, ascending.
    pub fn listed(&self, segment: u32) -> Vec<RecordPlace> {
        let all = RecordPlace { segment, offset: 0 }..=RecordPlace { segment, offset: u64::MAX };
        self.dead_records.range(all).map(|(place, _)| *place).collect()
    }

    /// Takes records off the list. Their segment must still be there.
    pub fn unlist(&mut self, places: &[RecordPlace]) {
        for place in places {
            if let Some(bytes) = self.dead_records.remove(place) {
                self.segment(place.segment).backlog.listed -= bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_leaves_the_rest_to_a_scan() {
        let mut state = State::default();
        state.segments.insert(1, Segment::new(None, [0; 16], Phase::Sealed, 1 << 40));
        let extent = data_extent_bytes(PUNCH_BYTES);
        for number in 0..MAX_LISTED as u64 + 2 {
            state.note_dead(RecordPlace { segment: 1, offset: number * extent }, PUNCH_BYTES);
        }
        let listed = state.listed(1);
        assert_eq!(listed.len(), MAX_LISTED);
        assert!(!state.segment(1).backlog.needs_scan());
        state.unlist(&listed);
        let backlog = state.segment(1).backlog;
        assert!(backlog.needs_scan() && backlog.bytes() == 2 * extent);
    }
}
