//! Opens a store: compares the segments with the index, and brings the index up to date.
//!
//! Crash promise: any number of crashes while this runs leave the same chunks. `recover` says why.
//!
//! Cost: of a sealed segment only the header is read. Unsealed ones are walked through; there is one, and a few more if slow
//! writers were under way. Without an index all segments are walked through, but only headers and trailers are read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Condvar, Mutex};

use chunk_format::record::{Poison, RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES};
use dfs_types::Entropy;
use dfs_types::limits::MAX_FAULTS_WAITING;

use super::direct::DirectBuffers;
use super::load::{Marks, load};
use super::recover::{Found, recover};
use super::report::{Fault, OpenReport, Suspects};
use super::scan::is_blank;
use super::seal::{seal_record, sealed_batch, write_seal};
use super::state::{Effect, Phase, State, segment_name};
use super::{Core, SegmentStore, Settings, io_error};
use crate::store::disk::{Disk, is_no_space};
use crate::store::index::rows::{self, ChunkRow, TombstoneRow};
use crate::store::index::{Index, IndexBatch};
use crate::store::read_buffers::ReadBuffers;
use crate::store::{ChunkKey, StoreError};

/// Rows looked at together.
const PAGE: usize = 1024;

impl SegmentStore {
    /// Opens what is on `disk`, with its index.
    ///
    /// # Errors
    /// `Refused` for segments of another data directory, and the errors of disk and index.
    pub fn open(
        disk: Arc<dyn Disk>,
        index: Arc<dyn Index>,
        entropy: Arc<dyn Entropy>,
        settings: Settings,
    ) -> Result<(Self, OpenReport), StoreError> {
        let core = Core {
            disk,
            index,
            entropy,
            settings,
            state: Mutex::new(State::default()),
            changed: Condvar::new(),
            compacting: Mutex::new(()),
            punches: AtomicU64::new(0),
            sweep_list: Mutex::new(None),
            read_buffers: ReadBuffers::default(),
            direct_buffers: DirectBuffers::default(),
        };
        let core = Arc::new(core);
        let opening = Opening {
            core: &core,
            report: OpenReport::default(),
            suspects: Suspects::default(),
            lost: BTreeSet::new(),
        };
        let report = opening.run()?;
        Ok((Self { core }, report))
    }
}

struct Opening<'a> {
    core: &'a Arc<Core>,
    report: OpenReport,
    suspects: Suspects,
    /// The first of the chunks whose segment is gone.
    lost: BTreeSet<ChunkKey>,
}

impl Opening<'_> {
    fn run(mut self) -> Result<OpenReport, StoreError> {
        self.report.rebuilt = self.prepare_index()?;
        let Marks { mut poisons, unknown } = load(self.core, &mut self.report)?;
        self.drop_rows_of_missing_segments()?;
        let unsealed: Vec<u32> = {
            let state = self.core.lock();
            let open = state.segments.iter().filter(|(_, segment)| segment.phase != Phase::Sealed);
            open.map(|(id, _)| *id).collect()
        };
        let mut found =
            recover(self.core, &unsealed, &poisons, &unknown, &mut self.report, &mut self.suspects)?;
        // What counts of these segments is in the index again. So they are treated like the others that failed: their records
        // are moved out, and then segment and mark are removed.
        poisons.extend(unknown.into_iter().map(|id| (id, Poison { segment: id, durable_sequence: 0 })));
        self.recount(&mut found)?;
        self.close_recovered(&found, &poisons)?;
        self.find_backlogs()?;
        self.note_missing()?;
        let mut batch = IndexBatch::default();
        let complete = rows::complete_row(&self.core.settings.incarnation);
        batch.put(rows::COMPLETE_ROW_KEY.to_vec(), complete);
        self.core.index.write(&batch, true)?;
        let mut state = self.core.lock();
        state.has_unswept_segments = !found.sealed.is_empty();
        self.report.segments = state.segments.len() as u64;
        self.report.chunks = state.chunks;
        Ok(self.report)
    }

    /// Empties the index if it is not complete or belongs to another directory. True if it has to be rebuilt.
    fn prepare_index(&self) -> Result<bool, StoreError> {
        let index = self.core.index.as_ref();
        let complete = rows::complete_row(&self.core.settings.incarnation);
        if index.get(rows::COMPLETE_ROW_KEY)? == Some(complete) {
            return Ok(false);
        }
        loop {
            let page = index.scan(&[0], &[255], PAGE)?;
            let mut batch = IndexBatch::default();
            for (key, _) in &page {
                batch.remove(key.clone());
            }
            index.write(&batch, true)?;
            if page.len() < PAGE {
                return Ok(true);
            }
        }
    }

    fn drop_rows_of_missing_segments(&mut self) -> Result<(), StoreError> {
        let index = self.core.index.as_ref();
        let exists: BTreeSet<u32> = self.core.lock().segments.keys().copied().collect();
        let (count, lost) = (&mut self.report.lost, &mut self.lost);
        let mut highest = 0;
        let (from, to) = rows::kind_bounds(b'c');
        each_row(index, &from, &to, |key, value, batch| {
            let segment = ChunkRow::decode(value)?.place.segment;
            highest = highest.max(segment);
            if !exists.contains(&segment) {
                *count += 1;
                if lost.len() < MAX_FAULTS_WAITING {
                    lost.insert(rows::key_of_row(key)?);
                }
                batch.remove(key.to_vec());
            }
            Ok(())
        })?;
        {
            // A missing segment may return, so no new one may get its name.
            let mut state = self.core.lock();
            state.last_segment = state.last_segment.max(highest);
        }
        let (from, to) = rows::kind_bounds(b't');
        each_row(index, &from, &to, |key, value, batch| {
            if !exists.contains(&TombstoneRow::decode(value)?.place.segment) {
                batch.remove(key.to_vec());
            }
            Ok(())
        })
    }

    /// Counts the live bytes of every segment from the rows of the index, and moves `ends` behind the last record that a row
    /// points to. If a row points to a record that was not found, the chunk is reported.
    fn recount(&mut self, found: &mut Found) -> Result<(), StoreError> {
        let Found { ends, complete, .. } = found;
        let core = self.core;
        let (rebuilt, faults) = (self.report.rebuilt, &mut self.report.faults);
        let mut state = core.lock();
        for segment in state.segments.values_mut() {
            (segment.rows, segment.live) = (0, 0);
        }
        state.chunks = 0;
        let (from, to) = rows::kind_bounds(b'c');
        each_row(core.index.as_ref(), &from, &to, |key, value, _| {
            let row = ChunkRow::decode(value)?;
            if let Some(end) = ends.get_mut(&row.place.segment) {
                *end = (*end).max(row.place.offset + row.extent_bytes());
                let seen = rebuilt || complete.contains(&row.place);
                if !seen && !row.quarantined && faults.len() < MAX_FAULTS_WAITING {
                    faults.push(Fault { key: rows::key_of_row(key)?, damaged: true });
                }
            }
            let mut effect = Effect::default();
            effect.add_row(&row);
            state.count(&effect);
            Ok(())
        })?;
        let (from, to) = rows::kind_bounds(b't');
        each_row(core.index.as_ref(), &from, &to, |_, value, _| {
            let row = TombstoneRow::decode(value)?;
            if state.any_exists(&row.older_segments, 0) {
                let mut effect = Effect::default();
                effect.add_tombstone(&row);
                state.count(&effect);
            }
            if let Some(end) = ends.get_mut(&row.place.segment) {
                *end = (*end).max(row.place.offset + RECORD_HEADER_BYTES as u64);
            }
            Ok(())
        })
    }

    /// Dead bytes wait for a hole, except for those that the last pass over their segment had to leave.
    fn find_backlogs(&self) -> Result<(), StoreError> {
        for (id, segment) in &mut self.core.lock().segments {
            let residue = rows::sealed_residue(self.core.index.as_ref(), *id)?;
            segment.backlog.unlisted = segment.dead().saturating_sub(residue);
        }
        Ok(())
    }

    /// Reports the chunks that are in no segment.
    fn note_missing(&mut self) -> Result<(), StoreError> {
        let index = self.core.index.as_ref();
        for key in &self.lost {
            if rows::chunk_row(index, key)?.is_some() {
                self.report.lost -= 1;
            }
        }
        let mut missing = self.lost.clone();
        for (key, epoch) in &self.suspects.epochs {
            // A deleted record loses its trailer before it becomes a hole, and is not missed.
            if rows::tombstone_row(index, key)?.is_none_or(|row| *epoch >= row.position) {
                missing.insert(*key);
            }
        }
        for key in &missing {
            if self.report.faults.len() < MAX_FAULTS_WAITING && rows::chunk_row(index, key)?.is_none() {
                self.report.faults.push(Fault { key: *key, damaged: false });
            }
        }
        Ok(())
    }

    /// Seals the segments that were recovered, and removes those that never held a record. Poisoned ones stay as they are.
    fn close_recovered(&self, found: &Found, poisons: &BTreeMap<u32, Poison>) -> Result<(), StoreError> {
        let mut state = self.core.lock();
        let highest = state.last_segment;
        for (id, end) in &found.ends {
            let segment = state.segment(*id);
            // The file with the highest number stays, because it says which number is next.
            let remembers = *id == highest && segment.tag != [0; 16];
            if poisons.contains_key(id) {
                segment.phase = Phase::Poisoned;
            } else if *end == SEGMENT_HEADER_BYTES as u64 && segment.rows == 0 && !remembers {
                self.remove_empty(&mut state, *id, found)?;
            } else {
                self.seal_recovered(&mut state, *id, *end, found)?;
            }
        }
        Ok(())
    }

    /// Removes a segment in which no record was found, if it is certain that there is none.
    fn remove_empty(&self, state: &mut State, id: u32, found: &Found) -> Result<(), StoreError> {
        let core = self.core;
        let segment = state.segment(id);
        let file = segment.file.clone().expect("an unsealed segment's file is open");
        // Without the segment's tag no record is recognized. Nor is any found if the disk fails for a moment.
        let seen = segment.tag != [0; 16] && !found.unreadable.contains(&id);
        if !seen && !is_blank(file.as_ref()) {
            tracing::error!(
                segment = id,
                "nothing in this segment can be read; it stays as it is until the next start"
            );
            (segment.phase, segment.stuck) = (Phase::Poisoned, true);
            return Ok(());
        }
        state.segments.remove(&id);
        let gone = core.disk.remove(&segment_name(id)).and_then(|()| core.disk.sync_dir());
        gone.map_err(|error| io_error(id, &error))
    }

    fn seal_recovered(&self, state: &mut State, id: u32, end: u64, found: &Found) -> Result<(), StoreError> {
        let segment = state.segment(id);
        let file = segment.file.clone().expect("an unsealed segment's file is open");
        // There may be damaged records before a seal record, so nothing before it is changed.
        let sealed = found.sealed.get(&id).copied();
        let whole = sealed.unwrap_or(end + RECORD_HEADER_BYTES as u64);
        let written = match sealed {
            Some(whole) if segment.allocated == whole => file.sync(),
            Some(whole) => file.set_len(whole).and_then(|()| file.sync()),
            None => write_seal(file.as_ref(), &seal_record(segment), end),
        };
        match written {
            Ok(()) => {
                (segment.tail, segment.allocated) = (whole, whole);
                // The end that was cut off may have been sparse.
                let taken = file.taken().map_err(|error| io_error(id, &error))?;
                segment.holes = segment.holes.min(whole.saturating_sub(taken));
                self.core.index.write(&sealed_batch(id), true)?;
                state.now_sealed(id);
            }
            // The disk is full. Compaction tries again.
            Err(error) if is_no_space(&error) => {
                (segment.tail, segment.phase) = (end, Phase::Closing);
                // If the segment fails later, the mark beside it must include what was recovered.
                segment.durable_sequence = segment.next_sequence - 1;
            }
            Err(error) => {
                // All its complete records count, so it needs no mark. Compaction moves them out.
                tracing::error!(segment = id, %error, "a recovered segment cannot be sealed");
                segment.phase = Phase::Poisoned;
            }
        }
        Ok(())
    }
}

/// Visits rows page by page. After each page, the changes that `visit` has put into the batch are written.
pub fn each_row(
    index: &dyn Index,
    from: &[u8],
    to: &[u8],
    mut visit: impl FnMut(&[u8], &[u8], &mut IndexBatch) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut from = from.to_vec();
    loop {
        let page = index.scan(&from, to, PAGE)?;
        let mut batch = IndexBatch::default();
        for (key, value) in &page {
            visit(key, value, &mut batch)?;
        }
        if !batch.rows.is_empty() {
            index.write(&batch, false)?;
        }
        match page.last() {
            Some((key, _)) if page.len() == PAGE => {
                from.clone_from(key);
                from.push(0);
            }
            _ => return Ok(()),
        }
    }
}
