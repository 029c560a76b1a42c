//! The store on append-only segments. `../OVERVIEW.md` explains it as a whole; this page says in detail why a crash does no
//! harm.
//!
//! | module | what it does |
//! |---|---|
//! | `state` | what is in memory, and who may change it |
//! | `writer`, `room`, `commit` | store a chunk: receive it, find its place, make it durable |
//! | `direct` | write large chunks past the page cache |
//! | `change` | touch, delete, quarantine |
//! | `files` | open a segment outside the lock |
//! | `sweep`, `sweep_list` | the scrub, by segment and offset |
//! | `seal`, `scan` | close a segment; walk through one |
//! | `compact`, `move_out`, `holes`, `backlog` | give space back |
//! | `open`, `load`, `recover`, `replay` | a start, and the rebuild of the index |
//! | `damaged_index`, `read_only`, `ballast` | a start with a damaged index, without writes, without room |
//!
//! # How a chunk is written
//!
//! `begin` reserves room for the record at the end of the active segment, and writes the record's header. The bytes are
//! written to their place as they arrive, so a slow sender holds up nobody. At the end come the hashes of the groups and the
//! trailer. The first writer that reaches the commit syncs for all that wait. Then the index is written, and then all of them
//! are answered.
//!
//! # What a crash leaves, and why that is right
//!
//! - *Before the trailer*: the header says how long the record is, so a scan steps over it. If the header did not reach the
//!   disk, the scan looks for the next header with the segment's tag.
//! - *After the trailer, before the sync*: the chunk was never confirmed. If all of it is on the disk by chance, which the
//!   hashes show, recovery writes it again in its place, syncs it, and it counts. Otherwise the record is voided.
//! - *After the sync, before the index*: the next start finds a whole record without a row, and does the same. So a row proves
//!   that its record is durable.
//! - *A write or an fsync fails, and the process lives on*: the page cache may show records that the disk does not have. The
//!   segment is then poisoned: a file beside it says up to which sequence its records count. That file is durable before
//!   anybody is answered, so a record that failed never contradicts one that was confirmed later. If the file cannot be
//!   written either, the store takes no changes until it is opened again.
//! - *Between the seal record and the sealed row*: the next start seals the segment again.
//! - *During compaction*: the copies and their rows are durable before the old segment is removed. Until then there are two
//!   copies of a record, and either is right.
//! - *While holes are punched*: a dead record loses its trailer, durably, before its bytes. So it is whole and outranked by
//!   what replaced or deleted it, or it does not count. The next start sees that its space is still taken.
//!
//! # What a chunk is
//!
//! It follows from the chunk's records, in any order. P is the highest delete position. E is the epoch of a data record, or
//! that of the highest touch that targets it. Data records with E < P are deleted. Of the others, the one with the highest
//! (E, generation, place) is the chunk. Three things follow:
//!
//! - A put below a known P is refused.
//! - A record that replaces another gets the next generation.
//! - A delete record stays as long as some segment may hold an older record of the chunk.

mod backlog;
mod ballast;
mod change;
mod commit;
mod compact;
mod damaged_index;
mod direct;
mod files;
mod holes;
mod load;
mod move_out;
mod open;
mod read_only;
mod recover;
mod replay;
mod report;
mod room;
mod scan;
mod seal;
mod state;
mod sweep;
mod sweep_list;
mod writer;

#[cfg(test)]
mod cold_tests;
#[cfg(test)]
mod direct_tests;
#[cfg(test)]
mod full_disk_tests;
#[cfg(test)]
mod hole_tests;
#[cfg(test)]
mod index_tests;
#[cfg(test)]
mod rot_tests;
#[cfg(test)]
mod sweep_tests;
#[cfg(test)]
pub(crate) mod tests;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use bytes::Bytes;
use chunk_format::record::{
    RECORD_HEADER_BYTES, RecordHeader, RecordKind, TRAILER_BYTES, Trailer, groups_offset,
};
use chunk_format::tree::{group_count, root_of_groups};
use dfs_types::limits::{GIB, MIB};
use dfs_types::{Entropy, Incarnation, Position};

use super::check::{Scrub, SweepCursor};
use super::disk::{Disk, DiskFile, FsDisk, read_exact_at, read_exact_direct};
use super::index::Index;
use super::index::rocks::RocksIndex;
use super::index::rows::{self, ChunkRow};
use super::read_buffers::ReadBuffers;
use super::{Change, Changed, ChunkKey, ChunkMeta, ChunkStore, ChunkWriter, Compaction, StoreError, Usage};
pub use ballast::ballast_bytes;
use ballast::make_room_to_open;
use direct::DirectBuffers;
pub use report::{Fault, OpenReport};
use state::State;
use sweep_list::SweepList;

/// What an operator may set, and the identity of the directory. Sizes are in bytes.
#[derive(Clone, Debug)]
pub struct Settings {
    pub incarnation: Incarnation,
    /// A segment is closed when the next record would pass this. A longer record gets its own.
    pub segment_bytes: u64,
    /// Disk space is taken in steps of this.
    pub preallocate_bytes: u64,
    /// What all segments may take; 0 is what the disk has.
    pub capacity_bytes: u64,
    /// Kept free of new chunks, for deletes, touches and compaction; at most a quarter of the capacity.
    pub reserve_bytes: u64,
    /// A sealed segment is compacted when at least this much of it is dead; less as the disk fills up.
    pub compact_dead_percent: u64,
    /// Keep a file that is removed when the disk is full.
    pub ballast: bool,
    /// New chunks of 1 MiB or more bypass the page cache.
    pub direct_writes: bool,
}

impl Settings {
    pub fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            segment_bytes: GIB,
            preallocate_bytes: 64 * MIB,
            capacity_bytes: 0,
            reserve_bytes: GIB + 128 * MIB,
            compact_dead_percent: 30,
            ballast: true,
            direct_writes: false,
        }
    }

    /// The same with smaller segments, and a reserve that fits them.
    pub fn with_segment_bytes(mut self, segment_bytes: u64) -> Self {
        self.segment_bytes = segment_bytes;
        self.preallocate_bytes = (64 * MIB).min(segment_bytes);
        self.reserve_bytes = segment_bytes + 2 * self.preallocate_bytes;
        self
    }
}

/// A handle on an open directory of segments; writers keep it open too.
pub struct SegmentStore {
    core: Arc<Core>,
}

struct Core {
    disk: Arc<dyn Disk>,
    index: Arc<dyn Index>,
    entropy: Arc<dyn Entropy>,
    settings: Settings,
    state: Mutex<State>,
    /// Wakes all that wait for a commit, for a chunk that another call holds, or to lead the next commit.
    changed: Condvar,
    /// Held by the one who compacts.
    compacting: Mutex<()>,
    /// Rises before holes are punched, so that a read can tell that it may have met one.
    punches: AtomicU64,
    /// Held by the one who sweeps, before `compacting`.
    sweep_list: Mutex<Option<SweepList>>,
    read_buffers: ReadBuffers,
    direct_buffers: DirectBuffers,
}

/// [`Core::file`] or [`Core::file_to_check`].
type OpenFile = fn(&Core, u32) -> io::Result<Arc<dyn DiskFile>>;

/// An index with chunks beside a folder without a single file: the folder is a mount point, and its disk is missing.
fn had_no_chunks(index: &RocksIndex, segments: &Path) -> Result<(), StoreError> {
    let (from, to) = rows::kind_bounds(b'c');
    if index.scan(&from, &to, 1)?.is_empty() {
        return Ok(());
    }
    Err(StoreError::Refused(format!(
        "{} is empty, but there were chunks in it: mount its disk again. If they are lost for good, delete the folder {} \
         beside it, and the cluster makes new copies",
        segments.display(),
        damaged_index::INDEX
    )))
}

impl SegmentStore {
    /// Opens the segments in `path/segments` with the index in `path/index`. Both are created if they are missing. The caller
    /// holds the directory's lock and has checked its identity.
    ///
    /// Blocks while unsealed segments are scanned; if the index is gone, while all are. A damaged index is
    /// renamed to `path/index.damaged`, which stays until a whole one is there.
    ///
    /// If the disk takes no writes, the store can only be read. The caller opens it again when the disk is well.
    pub fn open_directory(
        path: &Path,
        entropy: Arc<dyn Entropy>,
        settings: Settings,
    ) -> Result<(Self, OpenReport), StoreError> {
        let segments = path.join("segments");
        let create = || -> io::Result<FsDisk> {
            if !segments.is_dir() {
                std::fs::create_dir_all(&segments)?;
                std::fs::File::open(path)?.sync_all()?;
            }
            FsDisk::open(&segments)
        };
        let disk = create().map_err(|error| StoreError::Io(format!("{}: {error}", segments.display())))?;
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let index = path.join(damaged_index::INDEX);
        let nothing = disk.list().is_ok_and(|names| names.is_empty());
        let open = || {
            make_room_to_open(disk.as_ref()).map_err(|error| StoreError::Io(error.to_string()))?;
            let index = RocksIndex::open(&index)?;
            if nothing {
                had_no_chunks(&index, &segments)?;
            }
            Self::open(disk.clone(), Arc::new(index), entropy.clone(), settings.clone())
        };
        let opened = match open() {
            Err(StoreError::IndexDamaged(why)) => damaged_index::set(path, &why).and_then(|()| {
                let (store, mut report) = open()?;
                report.index_damaged = Some(why);
                Ok((store, report))
            }),
            opened => opened,
        };
        match opened {
            Err(error @ StoreError::Refused(_)) => Err(error),
            Err(error) => {
                match read_only::open(&disk, &index, &entropy, &settings, &error) {
                    Ok((store, report)) if report.chunks > 0 => Ok((store, report)),
                    // There is nothing to read, and somebody must look at the disk of a new node.
                    Ok(_) => Err(error),
                    Err(reading) => {
                        tracing::error!(error = %reading, "the store cannot be opened for reading either");
                        Err(error)
                    }
                }
            }
            Ok(opened) => {
                damaged_index::clear(path);
                Ok(opened)
            }
        }
    }

    fn read_range(
        &self,
        key: &ChunkKey,
        offset: u64,
        len: usize,
        open: OpenFile,
        fill: fn(&dyn DiskFile, &mut [u8], u64) -> io::Result<()>,
    ) -> Result<Bytes, StoreError> {
        self.with_chunk(key, open, |row, file| {
            if offset.checked_add(len as u64).is_none_or(|end| end > row.sealed_length) {
                return Err(StoreError::OutOfRange(format!(
                    "{len} bytes at {offset} of {}",
                    row.sealed_length
                )));
            }
            let mut bytes = self.core.read_buffers.take(len);
            fill(file, bytes.all_mut(), row.place.offset + RECORD_HEADER_BYTES as u64 + offset)
                .map_err(|error| io_error(row.place.segment, &error))?;
            Ok(Bytes::from_owner(bytes))
        })
    }

    /// Calls `work` with the row and the open file of a chunk, and again if the chunk was moved meanwhile.
    fn with_chunk<T>(
        &self,
        key: &ChunkKey,
        open: OpenFile,
        work: impl Fn(&ChunkRow, &dyn DiskFile) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut tries = 0;
        loop {
            let punches = self.core.punches.load(Ordering::SeqCst);
            let row = rows::chunk_row(self.core.index.as_ref(), key)?.ok_or(StoreError::NotFound)?;
            match open(&self.core, row.place.segment) {
                Ok(file) => {
                    let done = work(&row, file.as_ref());
                    if tries < 10 && self.gave_way(key, &row, punches)? {
                        tries += 1;
                        continue;
                    }
                    return done;
                }
                // The segment was compacted after the row was read, so there is a newer row.
                Err(error) if error.kind() == io::ErrorKind::NotFound && tries < 10 => tries += 1,
                Err(error) => return Err(files::open_error(row.place.segment, &error)),
            }
        }
    }

    /// Whether the chunk was moved or deleted while it was read, and its old bytes may have been given back.
    fn gave_way(&self, key: &ChunkKey, row: &ChunkRow, punches_before: u64) -> Result<bool, StoreError> {
        if self.core.punches.load(Ordering::SeqCst) == punches_before {
            return Ok(false);
        }
        let now = rows::chunk_row(self.core.index.as_ref(), key)?;
        Ok(now.is_none_or(|now| now.place != row.place))
    }
}

impl ChunkStore for SegmentStore {
    fn begin(
        &self,
        key: &ChunkKey,
        sealed_length: u64,
        epoch: Position,
    ) -> Result<Box<dyn ChunkWriter>, StoreError> {
        Ok(Box::new(writer::begin(&self.core, key, sealed_length, epoch)?))
    }

    fn get(&self, key: &ChunkKey) -> Result<Option<ChunkMeta>, StoreError> {
        Ok(rows::chunk_row(self.core.index.as_ref(), key)?.map(|row| row.meta()))
    }

    fn read(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.read_range(key, offset, len, Core::file, read_exact_at)
    }

    fn read_direct(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.read_range(key, offset, len, Core::file_to_check, read_exact_direct)
    }

    fn prefetch(&self, key: &ChunkKey, range: Range<u64>) {
        let _ = self.with_chunk(key, Core::file, |row, file| {
            let at =
                |offset: u64| row.place.offset + RECORD_HEADER_BYTES as u64 + offset.min(row.sealed_length);
            file.prefetch(at(range.start)..at(range.end));
            Ok(())
        });
    }

    fn groups(&self, key: &ChunkKey) -> Result<Vec<[u8; 32]>, StoreError> {
        self.with_chunk(key, Core::file, |row, file| {
            let read = |offset, len| {
                let mut bytes = vec![0u8; len];
                read_exact_at(file, &mut bytes, row.place.offset + offset)
                    .map_err(|error| io_error(row.place.segment, &error))?;
                Ok::<_, StoreError>(bytes)
            };
            let damaged = |why: String| {
                let name = state::segment_name(row.place.segment);
                StoreError::Damaged(format!("record at byte {} of {name}: {why}", row.place.offset))
            };
            let head = read(0, RECORD_HEADER_BYTES)?;
            let header = RecordHeader::decode(&head, None).map_err(|error| damaged(error.to_string()))?;
            if header.kind != RecordKind::Data
                || (header.realm, header.chunk, header.sealed_length)
                    != (key.realm, key.chunk, row.sealed_length)
            {
                return Err(damaged("the header is that of something else".to_owned()));
            }
            let hash_bytes = 32 * group_count(row.sealed_length) as usize;
            let tail = read(groups_offset(row.sealed_length), hash_bytes + TRAILER_BYTES)?;
            let (hashes, trailer) = tail.split_at(hash_bytes);
            let head = head.as_slice().try_into().expect("the header was read whole");
            Trailer::decode(trailer, head, hashes).map_err(|error| damaged(error.to_string()))?;
            let (groups, _) = hashes.as_chunks::<32>();
            if root_of_groups(groups) != Some(key.chunk) {
                return Err(damaged("the group hashes do not make the chunk id".to_owned()));
            }
            Ok(groups.to_vec())
        })
    }

    fn change(&self, key: &ChunkKey, change: Change) -> Result<Changed, StoreError> {
        self.core.change(key, change)
    }

    fn list(&self, after: Option<&ChunkKey>, limit: usize) -> Result<Vec<(ChunkKey, ChunkMeta)>, StoreError> {
        let (start, end) = rows::kind_bounds(b'c');
        let from = after.map_or(start, |key| {
            let mut above = rows::chunk_row_key(key);
            above.push(0);
            above
        });
        let found = self.core.index.scan(&from, &end, limit)?;
        found
            .iter()
            .map(|(key, value)| Ok((rows::key_of_row(key)?, ChunkRow::decode(value)?.meta())))
            .collect()
    }

    fn sweep(
        &self,
        from: Option<SweepCursor>,
        budget_bytes: u64,
    ) -> Result<Option<Scrub<SweepCursor>>, StoreError> {
        self.sweep_once(from, budget_bytes).map(Some)
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        self.core.usage()
    }

    fn compact(&self) -> Result<Compaction, StoreError> {
        self.compact_once()
    }
}

fn io_error(segment: u32, error: &io::Error) -> StoreError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => StoreError::Damaged(format!("segment {segment} is cut short")),
        _ => StoreError::Io(format!("segment {segment}: {error}")),
    }
}
