//! The second pass over the segments that have to be recovered. It brings the records that count into the index. `recover`
//! makes the first pass, and says why a crash does no harm.

use std::collections::BTreeSet;

use chunk_format::record::{
    Poison, RECORD_HEADER_BYTES, RecordKind, RecordPlace, SEGMENT_HEADER_BYTES, Trailer, groups_offset,
    trailer_offset,
};
use dfs_types::Position;

use super::holes::is_hole;
use super::recover::{Survey, counts, file_of};
use super::report::{OpenReport, Suspects};
use super::scan::{CopyError, Scanned, Scanner, copy_data};
use super::{Core, io_error};
use crate::store::disk::{DiskFile, write_all_at};
use crate::store::index::IndexBatch;
use crate::store::index::rows::{self, ChunkRow, TombstoneRow, add_segment};
use crate::store::{ChunkKey, StoreError};

pub struct Replay<'a> {
    core: &'a Core,
    survey: &'a Survey,
    report: &'a mut OpenReport,
    suspects: &'a mut Suspects,
    rebuild: bool,
    /// Segments with records that were written again and have to be synced.
    pub written_again: BTreeSet<u32>,
    /// Data records that are complete and count. Not noted in a rebuild.
    pub complete: BTreeSet<RecordPlace>,
    /// Segments of which the disk did not give everything.
    pub unreadable: BTreeSet<u32>,
    /// Trailers to blank at the end.
    pub void: Vec<RecordPlace>,
    /// The index says that it is not complete.
    incomplete: bool,
}

impl<'a> Replay<'a> {
    pub fn new(
        core: &'a Core,
        survey: &'a Survey,
        report: &'a mut OpenReport,
        suspects: &'a mut Suspects,
    ) -> Self {
        let rebuild = report.rebuilt;
        Self {
            core,
            survey,
            report,
            suspects,
            rebuild,
            written_again: BTreeSet::new(),
            complete: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            void: Vec::new(),
            incomplete: rebuild,
        }
    }

    /// Takes in the records of one segment, with or without its deletes. Gives the end of the last one.
    pub fn segment(&mut self, id: u32, poison: Option<&Poison>, deletes: bool) -> Result<u64, StoreError> {
        let (file, tag) = file_of(self.core, id)?;
        let mut scanner = Scanner::new(file.as_ref(), tag).map_err(|error| io_error(id, &error))?;
        let mut last_sequence = 0;
        let mut end = SEGMENT_HEADER_BYTES as u64;
        while let Some(record) = scanner.next() {
            if record.header.kind == RecordKind::Seal {
                continue;
            }
            end = scanner.position();
            last_sequence = last_sequence.max(record.sequence.unwrap_or(0));
            let key = ChunkKey::new(record.header.realm, record.header.chunk);
            let here = RecordPlace { segment: id, offset: record.offset };
            if !counts(record.sequence, poison) {
                let data = record.header.kind == RecordKind::Data;
                if self.rebuild && data && !is_hole(file.as_ref(), &record) {
                    self.suspects.add(key, record.header.epoch);
                }
                continue;
            }
            if !self.rebuild && record.header.kind == RecordKind::Data {
                self.complete.insert(here);
            }
            match record.header.kind {
                RecordKind::Data => self.data(&key, &record, here, file.as_ref())?,
                RecordKind::Touch => self.touch(&key, &record, here)?,
                RecordKind::Delete if !deletes => {}
                RecordKind::Delete => self.delete(&key, &record, here)?,
                RecordKind::Quarantine => self.quarantine(&key, &record, here)?,
                RecordKind::Seal => {}
            }
        }
        self.report.damaged += scanner.damaged;
        if scanner.unreadable {
            self.unreadable.insert(id);
        }
        self.core.lock().segment(id).next_sequence = last_sequence + 1;
        Ok(end)
    }

    fn trusted(&self, here: RecordPlace) -> bool {
        self.survey.sealed.contains_key(&here.segment)
    }

    fn row(&self, key: &ChunkKey) -> Result<Option<ChunkRow>, StoreError> {
        Ok(rows::chunk_row(self.core.index.as_ref(), key)?)
    }

    fn put(&mut self, batch: &IndexBatch) -> Result<(), StoreError> {
        if !self.incomplete {
            let mut batch = IndexBatch::default();
            batch.remove(rows::COMPLETE_ROW_KEY.to_vec());
            self.core.index.write(&batch, true)?;
            self.incomplete = true;
        }
        self.core.index_now(batch)
    }

    fn put_row(&mut self, key: &ChunkKey, row: &ChunkRow) -> Result<(), StoreError> {
        let mut batch = IndexBatch::default();
        batch.put(rows::chunk_row_key(key), row.encode());
        self.put(&batch)
    }

    fn put_tombstone(&mut self, key: &ChunkKey, row: &TombstoneRow) -> Result<(), StoreError> {
        let mut batch = IndexBatch::default();
        batch.put(rows::tombstone_row_key(key), row.encode());
        self.put(&batch)
    }

    /// A row will rely on this mark, so it has to be durable.
    fn mark_counts(&mut self, record: &Scanned, here: RecordPlace) -> Result<(), StoreError> {
        if self.is_durable(here) {
            return Ok(());
        }
        let (file, _) = file_of(self.core, here.segment)?;
        write_all_at(file.as_ref(), &record.header.encode(), here.offset)
            .map_err(|error| io_error(here.segment, &error))?;
        self.written_again.insert(here.segment);
        self.report.recovered += 1;
        Ok(())
    }

    fn is_durable(&self, here: RecordPlace) -> bool {
        self.trusted(here) || self.survey.poisoned.contains(&here.segment)
    }

    /// Whether the record is sound. If it is not known to be durable, it is written again on the way.
    fn check(
        &mut self,
        record: &Scanned,
        here: RecordPlace,
        file: &dyn DiskFile,
    ) -> Result<bool, CopyError<StoreError>> {
        let durable = self.is_durable(here);
        let write = |offset: u64, bytes: &[u8]| match durable {
            true => Ok(()),
            false => write_all_at(file, bytes, here.offset + offset)
                .map_err(|error| io_error(here.segment, &error)),
        };
        let sound =
            copy_data(file, record, |offset, bytes| write(RECORD_HEADER_BYTES as u64 + offset, bytes))?;
        // A bad record that is quarantined counts as it is.
        if !durable && (sound || record.header.quarantined) {
            let (header, sealed_length) = (record.header.encode(), record.header.sealed_length);
            let sequence = record.sequence.expect("a record that counts is complete");
            let trailer = Trailer { sequence, generation: record.generation }.encode(&header, &record.groups);
            write(0, &header)
                .and_then(|()| write(groups_offset(sealed_length), record.groups.as_flattened()))
                .and_then(|()| write(trailer_offset(sealed_length), &trailer))
                .map_err(CopyError::Write)?;
            self.written_again.insert(here.segment);
            self.report.recovered += 1;
        }
        Ok(sound)
    }

    fn data(
        &mut self,
        key: &ChunkKey,
        record: &Scanned,
        here: RecordPlace,
        file: &dyn DiskFile,
    ) -> Result<(), StoreError> {
        let whole_epoch = self.whole_epoch(record.header.epoch, here);
        let old = self.row(key)?;
        if old.as_ref().is_some_and(|row| row.place == here) {
            return Ok(());
        }
        let tombstone = rows::tombstone_row(self.core.index.as_ref(), key)?;
        if let Some(mut row) = tombstone.filter(|row| whole_epoch < row.position) {
            let before = row.clone();
            add_segment(&mut row.older_segments, here.segment);
            row.generation = row.generation.max(record.generation);
            return if row == before { Ok(()) } else { self.put_tombstone(key, &row) };
        }
        if let Some(row) = &old {
            // The epoch is compared first. If the chunk came again while the segment of this record was missing, the new
            // record has a higher epoch, and may have a lower generation, because the store did not know this one.
            let old_epoch = self.whole_epoch(row.epoch, row.place);
            if (whole_epoch, record.generation, here) < (old_epoch, row.generation, row.place) {
                return self.superseded(key, row, record, here);
            }
        }
        if !self.trusted(here) && !self.make_durable(key, record, here, file, old.is_none())? {
            return Ok(());
        }
        let mut row = ChunkRow {
            place: here,
            sealed_length: record.header.sealed_length,
            epoch: record.header.epoch,
            quarantined: record.header.quarantined,
            touch_segment: 0,
            quarantine_segment: 0,
            generation: record.generation,
            older_segments: Vec::new(),
        };
        if let Some(old) = &old {
            row.older_segments.clone_from(&old.older_segments);
            add_segment(&mut row.older_segments, old.place.segment);
        }
        self.put_row(key, &row)
    }

    /// The epoch of a data record, with the touches that target it.
    fn whole_epoch(&self, epoch: Position, place: RecordPlace) -> Position {
        self.survey.marks.get(&place).map_or(epoch, |mark| epoch.max(*mark))
    }

    /// Another record is the chunk: its row notes that this one exists.
    fn superseded(
        &mut self,
        key: &ChunkKey,
        row: &ChunkRow,
        record: &Scanned,
        here: RecordPlace,
    ) -> Result<(), StoreError> {
        if !row.older_segments.contains(&here.segment) {
            let mut row = row.clone();
            add_segment(&mut row.older_segments, here.segment);
            self.put_row(key, &row)?;
        }
        if !self.trusted(here) {
            self.void.push(trailer_place(record, here.segment));
        }
        Ok(())
    }

    /// Checks a record and writes it again. False if it cannot be believed.
    fn make_durable(
        &mut self,
        key: &ChunkKey,
        record: &Scanned,
        here: RecordPlace,
        file: &dyn DiskFile,
        alone: bool,
    ) -> Result<bool, StoreError> {
        match self.check(record, here, file) {
            Ok(true) => Ok(true),
            // A copy of a bad record is bad too, and looks like one that was not written whole. It is believed only if
            // the record that it is a copy of is gone, because that was removed after the copy was durable.
            Ok(false) if record.header.quarantined && alone => Ok(true),
            Ok(false) => {
                self.report.voided += 1;
                self.suspects.add(*key, record.header.epoch);
                self.void.push(trailer_place(record, here.segment));
                Ok(false)
            }
            Err(CopyError::Write(error)) => Err(error),
            Err(CopyError::Read(why)) => {
                tracing::error!(segment = here.segment, %key, why, "a record cannot be read");
                self.report.damaged += 1;
                self.suspects.add(*key, record.header.epoch);
                Ok(false)
            }
        }
    }

    fn touch(&mut self, key: &ChunkKey, record: &Scanned, here: RecordPlace) -> Result<(), StoreError> {
        let (epoch, target) = (record.header.epoch, record.header.target);
        let Some(row) = self.row(key)?.filter(|row| row.place == target) else { return Ok(()) };
        // Without a rebuild, the epoch in the index is durable already.
        if epoch < row.epoch || (epoch == row.epoch && (!self.rebuild || row.touch_segment == here.segment)) {
            return Ok(());
        }
        self.mark_counts(record, here)?;
        self.put_row(key, &ChunkRow { epoch, touch_segment: here.segment, ..row })
    }

    fn quarantine(&mut self, key: &ChunkKey, record: &Scanned, here: RecordPlace) -> Result<(), StoreError> {
        let wanted = |row: &ChunkRow| row.place == record.header.target && !row.quarantined;
        let Some(row) = self.row(key)?.filter(wanted) else { return Ok(()) };
        self.mark_counts(record, here)?;
        self.put_row(key, &ChunkRow { quarantined: true, quarantine_segment: here.segment, ..row })
    }

    fn delete(&mut self, key: &ChunkKey, record: &Scanned, here: RecordPlace) -> Result<(), StoreError> {
        let position = record.header.epoch;
        let mut tombstone = TombstoneRow { position, place: here, generation: 0, older_segments: Vec::new() };
        if let Some(mut old) = rows::tombstone_row(self.core.index.as_ref(), key)? {
            if old.position >= position {
                if old.place == here || old.older_segments.contains(&here.segment) {
                    return Ok(());
                }
                add_segment(&mut old.older_segments, here.segment);
                return self.put_tombstone(key, &old);
            }
            (tombstone.older_segments, tombstone.generation) = (old.older_segments, old.generation);
            add_segment(&mut tombstone.older_segments, old.place.segment);
        }
        let mut batch = IndexBatch::default();
        if let Some(row) = self.row(key)? {
            tombstone.generation = tombstone.generation.max(row.generation);
            row.older_segments
                .iter()
                .for_each(|segment| add_segment(&mut tombstone.older_segments, *segment));
            if row.epoch < position {
                add_segment(&mut tombstone.older_segments, row.place.segment);
                batch.remove(rows::chunk_row_key(key));
            }
        }
        batch.put(rows::tombstone_row_key(key), tombstone.encode());
        self.mark_counts(record, here)?;
        self.put(&batch)
    }
}

fn trailer_place(record: &Scanned, segment: u32) -> RecordPlace {
    RecordPlace { segment, offset: record.offset + trailer_offset(record.header.sealed_length) }
}
