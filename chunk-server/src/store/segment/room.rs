//! Finds the place for the next record: in the active segment, which grows in steps, or in a new one when that is full. Also
//! says what happens to a segment that failed.

use std::io;

use chunk_format::record::{
    Poison, RECORD_HEADER_BYTES, RecordHeader, RecordKind, RecordPlace, SEGMENT_HEADER_BYTES, SegmentHeader,
};
use dfs_types::Position;

use super::state::{Phase, Segment, State, poison_name, segment_name};
use super::{Core, io_error};
use crate::store::disk::{is_no_space, write_all_at};
use crate::store::{ChunkKey, StoreError, Usage};
use crate::telemetry;

/// Disk space is taken in steps of at least this, so that not every mark needs a step.
const SMALL_STEP_BYTES: u64 = 64 << 10;
/// With this, compaction on a full disk moves at most 19 bytes to gain one.
const LEAST_DEAD_PERCENT: u64 = 5;

/// What room is asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// New chunks, which may not use the reserve.
    Data,
    /// Marks and the copies of compaction, which may use the reserve.
    Upkeep,
}

/// What a mark says. The rest of its header follows from that.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    pub kind: RecordKind,
    pub epoch: Position,
    pub target: RecordPlace,
}

impl Core {
    /// Reserves `need` bytes. If the caller does not use them, scans step over them.
    pub fn room(&self, state: &mut State, need: u64, purpose: Purpose) -> Result<RecordPlace, StoreError> {
        let fits = state.active.filter(|id| {
            let segment = &state.segments[id];
            let empty = segment.tail == SEGMENT_HEADER_BYTES as u64;
            empty || segment.tail + need <= self.settings.segment_bytes
        });
        let (id, advance) = match fits {
            Some(id) => (id, 0),
            None => {
                let advance = self.advance_on_slack(state, need, purpose)?;
                if self.free(state, purpose)? + advance < need {
                    return Err(StoreError::NoSpace);
                }
                (self.next_segment(state)?, advance)
            }
        };
        self.grow(state, id, need, purpose, advance)?;
        let segment = state.segment(id);
        let offset = segment.tail;
        segment.tail += need;
        Ok(RecordPlace { segment: id, offset })
    }

    /// [`Usage::free`] includes the slack of the active segment, which comes back only when that is sealed. Until then the reserve
    /// stands in for it. Otherwise the leader would plan a chunk again and again that needs a new segment and is refused.
    fn advance_on_slack(&self, state: &State, need: u64, purpose: Purpose) -> Result<u64, StoreError> {
        let space = self.disk.space().map_err(|error| StoreError::Io(error.to_string()))?;
        let disk_has_it = space.new_files && space.available >= need + SMALL_STEP_BYTES;
        Ok(if purpose == Purpose::Data && disk_has_it { state.slack() } else { 0 })
    }

    /// Appends a mark to the active segment. It counts after the commit that the caller asks for.
    pub fn append_mark(
        &self,
        state: &mut State,
        key: &ChunkKey,
        mark: Mark,
    ) -> Result<RecordPlace, StoreError> {
        let room = |state: &mut State| self.room(state, RECORD_HEADER_BYTES as u64, Purpose::Upkeep);
        let place = match room(state) {
            Err(StoreError::NoSpace) if self.drop_ballast(state) => room(state)?,
            place => place?,
        };
        let segment = state.segment(place.segment);
        let header = RecordHeader {
            kind: mark.kind,
            quarantined: false,
            tag: segment.tag,
            realm: key.realm,
            chunk: key.chunk,
            epoch: mark.epoch,
            sealed_length: 0,
            target: mark.target,
            sequence: segment.next_sequence,
        };
        segment.next_sequence += 1;
        self.write(state, place, 0, &header.encode())?;
        Ok(place)
    }

    /// Writes into a record while the lock is held, so `bytes` must be short.
    pub fn write(
        &self,
        state: &mut State,
        place: RecordPlace,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        let file = state.segment(place.segment).file.clone().expect("an unsealed segment's file is open");
        write_all_at(file.as_ref(), bytes, place.offset + offset)
            .map_err(|error| self.failed(state, place.segment, &error))
    }

    /// A write failed. If there was no space, the segment can still be used. Any other error poisons it.
    pub fn failed(&self, state: &mut State, segment: u32, error: &io::Error) -> StoreError {
        if is_no_space(error) {
            return StoreError::NoSpace;
        }
        self.poison(state, segment, error);
        io_error(segment, error)
    }

    /// From now on only the durable records of this segment count. A file beside it says so, and all that wait for the
    /// segment get an error. When this returns, that file is durable, or the store takes no more changes.
    pub fn poison(&self, state: &mut State, id: u32, error: &io::Error) {
        let segment = state.segment(id);
        if segment.phase == Phase::Poisoned {
            return;
        }
        segment.phase = Phase::Poisoned;
        let poison = Poison { segment: id, durable_sequence: segment.durable_sequence };
        tracing::error!(segment = id, %error, "segment is poisoned: writing goes on in another");
        if state.active == Some(id) {
            state.active = None;
        }
        if let Err(error) = self.write_poison(&poison) {
            state.break_down(format!("segment {id} failed and cannot be marked: {error}"));
        }
        let (lost, kept) =
            std::mem::take(&mut state.pending).into_iter().partition(|p| p.segments.contains(&id));
        state.pending = kept;
        self.answer(state, lost, &Err(io_error(id, error)));
    }

    fn write_poison(&self, poison: &Poison) -> io::Result<()> {
        let name = poison_name(poison.segment);
        // A file that was begun before a crash has no effect, because only a whole one counts.
        let file = match self.disk.create(&name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.disk.open(&name)?,
            result => result?,
        };
        write_all_at(file.as_ref(), &poison.encode(), 0)?;
        file.sync()?;
        self.disk.sync_dir()
    }

    /// Closes the active segment, if any, and makes the next one durable, header and name.
    pub fn next_segment(&self, state: &mut State) -> Result<u32, StoreError> {
        if let Some(id) = state.active.take() {
            state.segment(id).phase = Phase::Closing;
        }
        let id = state.last_segment + 1;
        state.last_segment = id;
        let mut tag = [0u8; 16];
        self.entropy.fill(&mut tag);
        let header = SegmentHeader { segment: id, tag, incarnation: self.settings.incarnation };
        let name = segment_name(id);
        let create = || {
            let file = self.disk.create(&name)?;
            write_all_at(file.as_ref(), &header.encode(), 0)?;
            file.sync()?;
            self.disk.sync_dir()?;
            Ok::<_, io::Error>(file)
        };
        let created = create();
        state.no_next_segment = created.as_ref().is_err_and(|error| !is_no_space(error));
        let file = created.map_err(|error| {
            // The file holds no record. If it cannot be removed now, the next start does it.
            let _ = self.disk.remove(&name);
            if is_no_space(&error) { StoreError::NoSpace } else { io_error(id, &error) }
        })?;
        if self.settings.direct_writes {
            file.set_readahead(false);
        }
        let segment = Segment::new(Some(file), tag, Phase::Active, SEGMENT_HEADER_BYTES as u64);
        state.segments.insert(id, segment);
        state.active = Some(id);
        Ok(id)
    }

    /// Takes disk space for `need` more bytes at the end of the segment. The steps are large while there is much space.
    /// `advance` counts as free too.
    fn grow(
        &self,
        state: &mut State,
        id: u32,
        need: u64,
        purpose: Purpose,
        advance: u64,
    ) -> Result<(), StoreError> {
        let segment = state.segment(id);
        let (allocated, least) = (segment.allocated, (segment.tail + need).saturating_sub(segment.allocated));
        if least == 0 {
            return Ok(());
        }
        let file = segment.file.clone().expect("an unsealed segment's file is open");
        let rest = self.settings.segment_bytes.saturating_sub(allocated);
        if self.free(state, purpose)? + advance < least {
            return Err(StoreError::NoSpace);
        }
        // The reserve is taken in small steps only.
        let ahead = self.free(state, Purpose::Data)?.max(SMALL_STEP_BYTES);
        let mut size = self.settings.preallocate_bytes.min(rest).min(ahead).max(least);
        let mut result = file.allocate(allocated, size);
        if size > least && result.as_ref().is_err_and(is_no_space) {
            size = least;
            result = file.allocate(allocated, size);
        }
        result.map_err(|error| self.failed(state, id, &error))?;
        state.segment(id).allocated += size;
        Ok(())
    }

    /// Bytes by which files may still grow. The capacity that an operator sets limits only new chunks, because a store must be
    /// able to delete and to compact also after its capacity was lowered.
    pub fn free(&self, state: &State, purpose: Purpose) -> Result<u64, StoreError> {
        let space = self.disk.space().map_err(|error| StoreError::Io(error.to_string()))?;
        let allowed = match self.settings.capacity_bytes {
            0 => space.available,
            capacity => space.available.min(capacity.saturating_sub(state.used())),
        };
        Ok(match purpose {
            Purpose::Data if space.new_files => allowed.saturating_sub(self.reserve(space.total)),
            Purpose::Data => 0,
            Purpose::Upkeep => space.available,
        })
    }

    /// The part of a segment that must be dead before its rest is moved. While a quarter of the disk is free, it is the
    /// setting. It falls as the disk fills up, but never so low that much is rewritten to gain little. Without hole
    /// punching it is always that low, because nothing else gives space back.
    pub fn dead_percent(&self, state: &State) -> Result<u64, StoreError> {
        let space = self.disk.space().map_err(|error| StoreError::Io(error.to_string()))?;
        let ample = (self.whole(space.total) / 4).max(1);
        let free = self.free(state, Purpose::Data)?.min(ample);
        let most = self.settings.compact_dead_percent;
        let least = LEAST_DEAD_PERCENT.min(most);
        Ok(if state.cannot_punch { least } else { least + (most - least) * free / ample })
    }

    /// Bytes that new chunks may not use: at most a quarter, or a small store would have no room for chunks.
    fn reserve(&self, disk_total: u64) -> u64 {
        self.settings.reserve_bytes.min(self.whole(disk_total) / 4)
    }

    /// What the store may take in all.
    fn whole(&self, disk_total: u64) -> u64 {
        match self.settings.capacity_bytes {
            0 => disk_total,
            capacity => capacity,
        }
    }

    pub fn usage(&self) -> Result<Usage, StoreError> {
        let state = self.lock();
        let space = self.disk.space().map_err(|error| StoreError::Io(error.to_string()))?;
        let capacity = self.whole(space.total);
        let used = state.used();
        let (hits, misses) = self.index.block_cache();
        telemetry::block_cache(hits, misses);
        // A disk that refuses new segments is not offered for new chunks, though it may say that it has room.
        let stopped = state.broken.is_some() || state.no_next_segment || space.read_only;
        let free = match stopped {
            true => 0,
            false => self.free(&state, Purpose::Data)? + if space.new_files { state.slack() } else { 0 },
        };
        let upkeep = self.free(&state, Purpose::Upkeep)?.min(self.reserve(space.total));
        let upkeep_wanted = self.settings.segment_bytes;
        let (segments, written, live) = state.fill();
        Ok(Usage {
            used,
            reclaimable: state.reclaimable(),
            free,
            capacity,
            chunks: state.chunks,
            stopped,
            upkeep,
            upkeep_wanted,
            segments,
            written,
            live,
        })
    }
}
