//! Finds the records in unsealed segments for which the index has no row, and makes them count. When the index is rebuilt, it
//! does this for all segments.
//!
//! The records stay where they are. If a record counts and may not be durable, it is written again, with the same bytes at the
//! same place, and synced. This needs no room, so it works on a full disk. A sync alone is not enough: after a failed fsync
//! the page cache shows bytes that the kernel never writes again.
//!
//! Crash promise: before the sync, a row does not prove that its record is durable. So the index is marked as incomplete
//! first, and a start after a crash rebuilds it. Writing the same bytes again cannot spoil a record, wherever a crash cuts it
//! off. When two records of a chunk compete, the trailer of the one that lost is overwritten only after the other is durable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chunk_format::record::{Poison, RECORD_HEADER_BYTES, RecordKind, RecordPlace, SegmentTag, TRAILER_BYTES};
use dfs_types::Position;

use super::replay::Replay;
use super::report::{OpenReport, Suspects};
use super::scan::Scanner;
use super::{Core, io_error};
use crate::store::StoreError;
use crate::store::disk::{DiskFile, write_all_at};

/// What was found in the segments.
pub struct Found {
    /// The end of the last record of each.
    pub ends: BTreeMap<u32, u64>,
    /// Data records that are complete and count. Not noted in a rebuild, because then all rows are new.
    pub complete: BTreeSet<RecordPlace>,
    /// Segments that end with their seal record already, and where that ends.
    pub sealed: BTreeMap<u32, u64>,
    /// Segments of which the disk did not give everything.
    pub unreadable: BTreeSet<u32>,
}

/// Recovers these segments, ascending. Of those of `unknown`, nobody knows any more from which record on they failed. Each
/// of their records is checked and written again like one that was not synced, but deletes do not count: a chunk may have
/// been confirmed after a delete that failed. A chunk that comes back like this is one that the cluster does not list, and
/// it is deleted again.
pub fn recover(
    core: &Arc<Core>,
    segments: &[u32],
    poisons: &BTreeMap<u32, Poison>,
    unknown: &BTreeSet<u32>,
    report: &mut OpenReport,
    suspects: &mut Suspects,
) -> Result<Found, StoreError> {
    let mut survey = Survey::default();
    for id in segments {
        survey.look(core, *id, poisons.get(id))?;
    }
    let mut replay = Replay::new(core, &survey, report, suspects);
    let mut ends = BTreeMap::new();
    for id in segments {
        ends.insert(*id, replay.segment(*id, poisons.get(id), !unknown.contains(id))?);
    }
    let Replay { written_again, complete, unreadable, mut void, .. } = replay;
    sync(core, &written_again)?;
    void.retain(|place| !poisons.contains_key(&place.segment));
    for place in &void {
        blank_trailer(core, *place)?;
    }
    // This comes before the seal record, because all records of a sealed segment count.
    sync(core, &void.iter().map(|place| place.segment).collect())?;
    Ok(Found { ends, complete, sealed: survey.sealed, unreadable })
}

fn sync(core: &Core, segments: &BTreeSet<u32>) -> Result<(), StoreError> {
    for id in segments {
        file_of(core, *id)?.0.sync().map_err(|error| io_error(*id, &error))?;
    }
    Ok(())
}

/// Makes a record incomplete that may not be durable. Otherwise it would count once the segment is sealed.
fn blank_trailer(core: &Core, place: RecordPlace) -> Result<(), StoreError> {
    let (file, _) = file_of(core, place.segment)?;
    write_all_at(file.as_ref(), &[0; TRAILER_BYTES], place.offset)
        .map_err(|error| io_error(place.segment, &error))
}

/// The first pass over the segments. It finds what has to be known before two records of a chunk can be compared.
#[derive(Default)]
pub struct Survey {
    /// Segments with a seal record, and where that ends. It is written when all records before it are durable, so none of
    /// them has to be checked or written again. Such a segment comes here if it was missing at an earlier start, if the index
    /// lost its last rows, or if the index is rebuilt.
    pub sealed: BTreeMap<u32, u64>,
    /// Segments with a poison mark, which says up to where their records are durable and count.
    pub poisoned: BTreeSet<u32>,
    /// The highest touch of each data record that has one. Each takes some 100 bytes while this runs.
    pub marks: BTreeMap<RecordPlace, Position>,
}

impl Survey {
    fn look(&mut self, core: &Core, id: u32, poison: Option<&Poison>) -> Result<(), StoreError> {
        if poison.is_some() {
            self.poisoned.insert(id);
        }
        let (file, tag) = file_of(core, id)?;
        for record in Scanner::new(file.as_ref(), tag).map_err(|error| io_error(id, &error))? {
            let (header, sequence) = (&record.header, record.sequence);
            if !counts(sequence, poison) {
                continue;
            }
            match header.kind {
                RecordKind::Seal if poison.is_none() => {
                    self.sealed.insert(id, record.offset + RECORD_HEADER_BYTES as u64);
                }
                RecordKind::Touch => {
                    let highest = self.marks.entry(header.target).or_default();
                    *highest = (*highest).max(header.epoch);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether a record is complete, and not excluded by a poison mark.
pub fn counts(sequence: Option<u64>, poison: Option<&Poison>) -> bool {
    sequence.is_some_and(|sequence| poison.is_none_or(|poison| sequence <= poison.durable_sequence))
}

pub fn file_of(core: &Core, id: u32) -> Result<(Arc<dyn DiskFile>, SegmentTag), StoreError> {
    let file = core.file(id).map_err(|error| io_error(id, &error))?;
    Ok((file, core.lock().segment(id).tag))
}
