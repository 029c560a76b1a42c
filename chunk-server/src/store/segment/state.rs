//! What the store keeps in memory, behind one lock: a few hundred bytes for each segment, and the changes that wait for the
//! next commit. It keeps nothing for each chunk, except for a bounded list of dead records (`backlog`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, MutexGuard};

use chunk_format::record::{RECORD_HEADER_BYTES, RecordPlace, SEGMENT_HEADER_BYTES, SegmentTag};

use super::Core;
use super::backlog::Backlog;
use crate::store::disk::DiskFile;
use crate::store::index::IndexBatch;
use crate::store::index::rows::{ChunkRow, TombstoneRow};
use crate::store::{ChunkKey, StoreError};

/// Sealed segments whose files stay open.
const MAX_OPEN_SEALED: usize = 128;

pub type Guard<'a> = MutexGuard<'a, State>;

/// The stages in the life of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Found unsealed at the start and being looked through.
    Recovering,
    /// Takes records.
    Active,
    /// Full. Writers that began before may finish.
    Closing,
    /// Its seal record is being written.
    Sealing,
    Sealed,
    /// A write or fsync failed. What was durable is read; compaction moves it out.
    Poisoned,
}

pub struct Segment {
    /// The open file. It is always there while the segment is not sealed.
    pub file: Option<Arc<dyn DiskFile>>,
    pub tag: SegmentTag,
    pub phase: Phase,
    /// Where the next record goes.
    pub tail: u64,
    /// Length of the file: disk space taken.
    pub allocated: u64,
    /// Bytes of it that were given back to the disk.
    pub holes: u64,
    pub backlog: Backlog,
    pub next_sequence: u64,
    /// Records completed up to here are durable.
    pub durable_sequence: u64,
    /// Extents being written, and a pass of hole punching.
    pub open_writers: u32,
    /// Bytes of those extents.
    pub writing: u64,
    /// Commits on their way that need this segment.
    pub unsynced: u32,
    /// Index rows whose data record is here.
    pub rows: u64,
    /// Bytes of records still needed.
    pub live: u64,
    /// Its own header is damaged, but its records can still be read. Compaction moves them out first, while that is possible.
    pub headless: bool,
    /// Compaction could not move all of it, and does not try again before the next start.
    pub stuck: bool,
}

impl Segment {
    /// A segment with a file of this length, to which nothing was written since it was opened.
    pub fn new(file: Option<Arc<dyn DiskFile>>, tag: SegmentTag, phase: Phase, length: u64) -> Self {
        Self {
            file,
            tag,
            phase,
            tail: length,
            allocated: length,
            holes: 0,
            backlog: Backlog::default(),
            next_sequence: 1,
            durable_sequence: 0,
            open_writers: 0,
            writing: 0,
            unsynced: 0,
            rows: 0,
            live: 0,
            headless: false,
            stuck: false,
        }
    }

    /// Bytes of disk taken.
    pub fn taken(&self) -> u64 {
        self.allocated.saturating_sub(self.holes)
    }

    /// The part of them that nobody needs, and that no new record will fill.
    pub fn dead(&self) -> u64 {
        let end = match self.phase {
            Phase::Active => self.tail,
            // The seal record is not dead.
            _ => self.allocated.saturating_sub(RECORD_HEADER_BYTES as u64),
        };
        end.saturating_sub(SEGMENT_HEADER_BYTES as u64 + self.holes + self.live + self.writing)
    }
}

/// What a commit changes once its records are durable.
#[derive(Default)]
pub struct Effect {
    pub batch: IndexBatch,
    /// Bytes that become needed, or no longer, by segment.
    pub live: Vec<(u32, i64)>,
    /// Rows that come to a segment or leave it.
    pub rows: Vec<(u32, i64)>,
    pub chunks: i64,
    /// Data records that lose their row, with their sealed lengths.
    dead: Vec<(RecordPlace, u64)>,
}

impl Effect {
    pub fn add_row(&mut self, row: &ChunkRow) {
        self.count_row(row, 1);
        // A touch or a quarantine replaces the row and keeps the record.
        self.dead.retain(|(place, _)| *place != row.place);
    }

    pub fn remove_row(&mut self, row: &ChunkRow) {
        self.count_row(row, -1);
        self.dead.push((row.place, row.sealed_length));
    }

    fn count_row(&mut self, row: &ChunkRow, sign: i64) {
        self.chunks += sign;
        self.rows.push((row.place.segment, sign));
        self.live.push((row.place.segment, sign * row.extent_bytes() as i64));
        for segment in [row.touch_segment, row.quarantine_segment] {
            if segment != 0 {
                self.live.push((segment, sign * RECORD_HEADER_BYTES as i64));
            }
        }
    }

    pub fn add_tombstone(&mut self, row: &TombstoneRow) {
        self.live.push((row.place.segment, RECORD_HEADER_BYTES as i64));
    }

    pub fn remove_tombstone(&mut self, row: &TombstoneRow) {
        self.live.push((row.place.segment, -(RECORD_HEADER_BYTES as i64)));
    }
}

/// Records that are written and wait for their fsync.
pub struct Pending {
    pub ticket: u64,
    pub segments: Vec<u32>,
    /// The chunk that is held until the effect is in the index.
    pub key: ChunkKey,
    pub effect: Effect,
}

#[derive(Default)]
pub struct State {
    pub segments: BTreeMap<u32, Segment>,
    pub active: Option<u32>,
    pub last_segment: u32,
    /// Chunks that are being changed. There is one change at a time for each, so that each sees the one before.
    pub busy: BTreeSet<ChunkKey>,
    pub pending: Vec<Pending>,
    /// Somebody is syncing for all.
    pub leading: bool,
    pub results: BTreeMap<u64, Result<(), StoreError>>,
    pub last_ticket: u64,
    /// Threads in [`Core::wait`].
    waiters: u32,
    /// Why no change is taken any more.
    pub broken: Option<String>,
    /// The disk refused the last attempt to begin a segment, although it had room.
    pub no_next_segment: bool,
    pub chunks: u64,
    /// Whether the ballast is on the disk.
    pub ballast: bool,
    /// Dead records that wait for a hole, with their bytes.
    pub dead_records: BTreeMap<RecordPlace, u64>,
    /// The file system has refused to punch a hole.
    pub cannot_punch: bool,
    /// The start found sealed segments that the index did not have, and that a sweep may have passed over.
    pub has_unswept_segments: bool,
    /// Sealed segments with an open file, oldest first.
    open_sealed: VecDeque<u32>,
}

impl State {
    pub fn segment(&mut self, id: u32) -> &mut Segment {
        self.segments.get_mut(&id).expect("a segment in use is not removed")
    }

    /// Keeps a file that was opened without the lock, unless its segment is gone or has one by now.
    pub fn keep_open(&mut self, id: u32, file: &Arc<dyn DiskFile>) {
        if let Some(segment) = self.segments.get_mut(&id).filter(|segment| segment.file.is_none()) {
            segment.file = Some(file.clone());
            self.open_sealed.push_back(id);
            self.close_some();
        }
    }

    /// A segment was sealed: its file may be closed when others need the place.
    pub fn now_sealed(&mut self, id: u32) {
        self.segment(id).phase = Phase::Sealed;
        self.open_sealed.push_back(id);
        self.close_some();
    }

    fn close_some(&mut self) {
        while self.open_sealed.len() > MAX_OPEN_SEALED {
            if let Some(id) = self.open_sealed.pop_front()
                && let Some(segment) = self.segments.get_mut(&id)
                && segment.phase == Phase::Sealed
            {
                segment.file = None;
            }
        }
    }

    /// Bytes of disk taken.
    pub fn used(&self) -> u64 {
        self.segments.values().map(Segment::taken).sum()
    }

    /// The preallocated bytes behind the last record of the active segment.
    pub fn slack(&self) -> u64 {
        self.active.map_or(0, |id| {
            let segment = &self.segments[&id];
            segment.allocated.saturating_sub(segment.tail)
        })
    }

    pub fn reclaimable(&self) -> u64 {
        self.segments.values().map(Segment::dead).sum()
    }

    /// How many segments there are, the bytes of records in them, and of those the bytes still needed.
    pub fn fill(&self) -> (u64, u64, u64) {
        let header = SEGMENT_HEADER_BYTES as u64;
        self.segments.values().fold((0, 0, 0), |(count, written, live), segment| {
            let records = segment.tail.saturating_sub(header).saturating_sub(segment.holes);
            (count + 1, written + records.max(segment.live), live + segment.live)
        })
    }

    pub fn check_taking_changes(&self) -> Result<(), StoreError> {
        match &self.broken {
            Some(why) => Err(StoreError::Broken(why.clone())),
            None => Ok(()),
        }
    }

    pub fn break_down(&mut self, why: String) {
        tracing::error!(why, "the chunk store takes no more changes until it is opened again");
        self.broken.get_or_insert(why);
    }

    /// Applies what an effect says about sizes and counts.
    pub fn count(&mut self, effect: &Effect) {
        for (id, bytes) in &effect.live {
            if let Some(segment) = self.segments.get_mut(id) {
                segment.live = segment.live.saturating_add_signed(*bytes);
            }
        }
        for (id, rows) in &effect.rows {
            if let Some(segment) = self.segments.get_mut(id) {
                segment.rows = segment.rows.saturating_add_signed(*rows);
            }
        }
        for (place, sealed_length) in &effect.dead {
            self.note_dead(*place, *sealed_length);
        }
        self.chunks = self.chunks.saturating_add_signed(effect.chunks);
    }

    /// Whether one of these segments still exists, other than `except`.
    pub fn any_exists(&self, older_segments: &[u32], except: u32) -> bool {
        older_segments.iter().any(|id| *id != except && self.segments.contains_key(id))
    }
}

impl Core {
    pub fn lock(&self) -> Guard<'_> {
        self.state.lock().expect("no one panics while holding the store's state")
    }

    pub fn wait<'a>(&'a self, mut state: Guard<'a>) -> Guard<'a> {
        state.waiters += 1;
        let mut state = self.changed.wait(state).expect("no one panics while holding the store's state");
        state.waiters -= 1;
        state
    }

    /// A notification is a system call also if nobody waits.
    pub fn wake_waiters(&self, state: &State) {
        if state.waiters > 0 {
            self.changed.notify_all();
        }
    }

    /// Waits until nothing else is on its way for this chunk, and holds it.
    pub fn hold<'a>(&'a self, mut state: Guard<'a>, key: &ChunkKey) -> Result<Guard<'a>, StoreError> {
        loop {
            state.check_taking_changes()?;
            if state.busy.insert(*key) {
                return Ok(state);
            }
            state = self.wait(state);
        }
    }

    /// Lets go of a chunk that no commit took over.
    pub fn let_go(&self, state: &mut State, key: &ChunkKey) {
        state.busy.remove(key);
        self.wake_waiters(state);
    }
}

pub fn segment_name(id: u32) -> String {
    format!("{id:010}.seg")
}

pub fn poison_name(id: u32) -> String {
    format!("{id:010}.poison")
}

/// The segment and whether the name is that of its poison file.
pub fn parse_name(name: &str) -> Option<(u32, bool)> {
    let (digits, extension) = name.split_once('.')?;
    let poison = match extension {
        "seg" => false,
        "poison" => true,
        _ => return None,
    };
    let plain = digits.len() == 10 && digits.bytes().all(|digit| digit.is_ascii_digit());
    let id = digits.parse().ok().filter(|id| plain && *id != 0)?;
    Some((id, poison))
}
