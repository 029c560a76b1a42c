//! The scrub of a segment store: it reads the chunks by segment and offset, many with one read. `sweep_list` says where they are.
//!
//! A pass ends where the last record ended when it began. So it has an end however much is written, and yet every chunk is
//! hashed after its start:
//!
//! - A chunk that stays in its place has a row that the scan sees, whatever became of its header or its segment.
//! - A chunk that a put brings or replaces is hashed as it arrives.
//! - A chunk that compaction moves is hashed as it is copied, and quarantined if it is bad. A pass does not begin during a move.
//! - A segment that a start finds again may lie before the cursor, so the pass begins anew.
//!
//! What does not look right here is only suspect, because it may have been deleted and punched since the scan. `check::verify`
//! decides.

use std::io;
use std::ops::Range;
use std::sync::PoisonError;

use chunk_format::record::{RECORD_HEADER_BYTES, RecordHeader, RecordKind, TRAILER_BYTES, Trailer};
use chunk_format::tree::GroupHasher;
use dfs_types::limits::MIB;

use super::SegmentStore;
use super::files::open_error;
use super::sweep_list::{Entry, MAX_ENTRIES, SweepList};
use crate::store::check::{Scrub, SweepCursor, Verdict, verify};
use crate::store::disk::{DiskFile, read_exact_direct};
use crate::store::{ChunkKey, StoreError};

/// Reads end at multiples of this, so that none begins within a block that the last one has read.
const READ_BYTES: u64 = 2 * MIB;
/// A hard disk reads so many dead bytes faster than it seeks over them.
const MAX_GAP_BYTES: u64 = MIB;

impl SegmentStore {
    pub(super) fn sweep_once(
        &self,
        from: Option<SweepCursor>,
        budget_bytes: u64,
    ) -> Result<Scrub<SweepCursor>, StoreError> {
        self.sweep_with_lists_of(MAX_ENTRIES, from, budget_bytes)
    }

    pub(super) fn sweep_with_lists_of(
        &self,
        max_entries: usize,
        from: Option<SweepCursor>,
        budget_bytes: u64,
    ) -> Result<Scrub<SweepCursor>, StoreError> {
        let mut kept = self.core.sweep_list.lock().unwrap_or_else(PoisonError::into_inner);
        let from = from.filter(|_| !self.core.lock().has_unswept_segments);
        kept.take_if(|list| from.is_none_or(|from| !list.covers(&from)));
        let cursor = from.unwrap_or_else(|| self.begin_pass());
        let list = kept.get_or_insert_with(|| SweepList::new(cursor, max_entries));
        let mut done = Scrub { chunks: 0, bytes: 0, bad: Vec::new(), next: Some(cursor) };
        if list.scan(self.core.index.as_ref())? {
            let rest = list.rest(&cursor);
            let (mut swept, mut spent) = (0, 0);
            while swept < rest.len() && (swept == 0 || spent < budget_bytes) {
                let run = first_run(list, &rest[swept..], budget_bytes.saturating_sub(spent));
                self.sweep_run(list, run, &mut done)?;
                swept += run.len();
                // Each run costs a seek.
                spent += span(run).end - span(run).start + MAX_GAP_BYTES;
            }
            done.next = list.cursor_at(rest.get(swept));
        }
        if done.next.is_none() {
            *kept = None;
        }
        self.core.lock().has_unswept_segments = false;
        Ok(done)
    }

    fn begin_pass(&self) -> SweepCursor {
        let _no_move = self.core.compacting.lock().expect("no one panics while compacting");
        let state = self.core.lock();
        // Copies are written at the same time. Each node begins at a share of its own, so that they are read at different times.
        let share = blake3::hash(self.core.settings.incarnation.as_bytes()).as_bytes()[0];
        let first = state.segments.keys().nth(state.segments.len() * usize::from(share) / 256);
        let first_segment = first.copied().unwrap_or(0);
        let (end_segment, end_offset) = match state.active {
            Some(id) => (id, state.segments[&id].tail),
            None => (state.last_segment + 1, 0),
        };
        SweepCursor { first_segment, segment: first_segment, offset: 0, end_segment, end_offset }
    }

    fn sweep_run(
        &self,
        list: &SweepList,
        run: &[Entry],
        done: &mut Scrub<SweepCursor>,
    ) -> Result<(), StoreError> {
        let id = list.segment(&run[0]);
        // Compaction removes a segment only when no row points to it.
        if !self.core.lock().segments.contains_key(&id) {
            return Ok(());
        }
        let file = match self.core.file_to_check(id).map_err(|error| open_error(id, &error)) {
            Err(error @ StoreError::Inaccessible(_)) => return Err(error),
            opened => opened.ok(),
        };
        let mut reader = file.as_deref().map(|file| RunReader::new(file, span(run).end));
        for entry in run {
            let is_good = reader.as_mut().is_some_and(|reader| is_good(list, entry, reader).unwrap_or(false));
            if !is_good
                && let Some(key) = list.find_key(self.core.index.as_ref(), entry)?
                && let Verdict::Bad(why) = verify(self, &key)?
            {
                done.bad.push((key, why));
            }
            done.chunks += 1;
            done.bytes += u64::from(entry.sealed_length);
        }
        Ok(())
    }
}

/// The first entries, as far as they lie close together in one segment. It ends with the one that uses up `budget_bytes`.
fn first_run<'a>(list: &SweepList, entries: &'a [Entry], budget_bytes: u64) -> &'a [Entry] {
    let continues = |pair: &[Entry]| {
        list.segment(&pair[0]) == list.segment(&pair[1])
            && (pair[0].end()..=pair[0].end() + MAX_GAP_BYTES).contains(&pair[1].offset)
            && pair[0].end() - entries[0].offset < budget_bytes
    };
    &entries[..1 + entries.windows(2).take_while(|pair| continues(pair)).count()]
}

fn span(run: &[Entry]) -> Range<u64> {
    run[0].offset..run[run.len() - 1].end()
}

/// Checks all that `check::verify` does: header, bytes, group hashes and trailer.
fn is_good(list: &SweepList, entry: &Entry, reader: &mut RunReader<'_>) -> io::Result<bool> {
    let sealed_length = u64::from(entry.sealed_length);
    let sealed = entry.offset + RECORD_HEADER_BYTES as u64;
    let head = reader.copy(entry.offset..sealed)?;
    let Ok(header) = RecordHeader::decode(&head, None) else { return Ok(false) };
    if header.kind != RecordKind::Data
        || header.sealed_length != sealed_length
        || !list.is_key_of(entry, &ChunkKey::new(header.realm, header.chunk))
    {
        return Ok(false);
    }
    let mut hasher = GroupHasher::with_length(sealed_length);
    reader.visit(sealed..sealed + sealed_length, |bytes| hasher.update(bytes))?;
    let (id, groups) = hasher.finish();
    let tail = reader.copy(sealed + sealed_length..entry.end())?;
    let (hashes, trailer) = tail.split_at(tail.len() - TRAILER_BYTES);
    let head = head.as_slice().try_into().expect("the header was read whole");
    Ok(id == header.chunk
        && hashes == groups.as_flattened()
        && Trailer::decode(trailer, head, hashes).is_ok())
}

/// Reads a part of a segment from front to back, past the page cache.
struct RunReader<'a> {
    file: &'a dyn DiskFile,
    end: u64,
    /// What the last read asked for, and its bytes. A read that failed is not repeated for each chunk in it.
    window: Range<u64>,
    bytes: Vec<u8>,
    failure: Option<io::ErrorKind>,
}

impl<'a> RunReader<'a> {
    fn new(file: &'a dyn DiskFile, end: u64) -> Self {
        Self { file, end, window: 0..0, bytes: Vec::new(), failure: None }
    }

    fn visit(&mut self, mut range: Range<u64>, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
        while !range.is_empty() {
            if !self.window.contains(&range.start) {
                self.read_on(range.start);
            }
            if let Some(kind) = self.failure {
                return Err(kind.into());
            }
            let end = range.end.min(self.window.end);
            visit(
                &self.bytes[(range.start - self.window.start) as usize..(end - self.window.start) as usize],
            );
            range.start = end;
        }
        Ok(())
    }

    fn copy(&mut self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut copy = Vec::new();
        self.visit(range, |bytes| copy.extend_from_slice(bytes))?;
        Ok(copy)
    }

    /// Reads the next window that has `offset`.
    fn read_on(&mut self, offset: u64) {
        let is_close = !self.window.is_empty() && offset - self.window.end <= MAX_GAP_BYTES;
        let start = if is_close { self.window.end } else { offset };
        self.window = start..(offset + 1).next_multiple_of(READ_BYTES).min(self.end);
        self.bytes.resize((self.window.end - start) as usize, 0);
        self.failure = read_exact_direct(self.file, &mut self.bytes, start).err().map(|error| error.kind());
    }
}
