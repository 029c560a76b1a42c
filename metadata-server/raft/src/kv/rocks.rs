//! The state database: two key spaces and a small space for Raft's own rows, written together.
//!
//! It has no WAL, because the Raft log is one. All spaces are flushed atomically, so after a crash or a power loss the
//! database is exactly as it was after some batch. [`StateDb::make_durable`] flushes, and so does closing it.

use std::any::Any;
use std::collections::BTreeSet;
use std::ffi::CStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use dfs_proto::v1::ClockRow;
use dfs_types::Position;
use metadata_core::chunk_journal::ChunkJournal;
use metadata_core::kv::{KvError, KvPair, KvRead, Overlay, Space, WriteSet};
use metadata_core::query;
use metadata_core::rows::meta::{Clock, Field};
use metadata_core::rows::{self, successor};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamily, DB, DBPinnableSlice, ErrorKind, FlushOptions, ReadOptions, ReadTier, Snapshot, WriteBatch,
    WriteOptions,
};
use server_kit::write_stalls::WriteStalls;

use super::damage::{Damage, is_damage};
use super::deleted_content::{DeletedContent, Relocation};
use super::empty_ranges::RangeReader;
use super::fronts::{Fronts, Moment};
use super::headroom::{Headroom, buffered_bytes};
use super::hot_rows::HotRows;
use super::name_scans::{self, NameScans, Scanned};
use super::new_ids::{Gap, NewIds};
use super::node_writes::NodeWrites;
use super::options::{StoreOptions, blob_file_bytes, state_families, state_options};
use super::parallel;
use super::rewrite::rewrite_tables;
use super::tombstones::Tables;

/// The crate has no name for this property.
const OLDEST_SNAPSHOT_SEQUENCE: &CStr = c"rocksdb.oldest-snapshot-sequence";
const BLOB_FILES: &CStr = c"rocksdb.num-blob-files";
const LIVE_FILE_BYTES: [&CStr; 2] = [c"rocksdb.live-sst-files-size", c"rocksdb.live-blob-file-size"];
/// So much is read at once where all files are read from their beginning to their end.
const READ_AHEAD_BYTES: usize = 1 << 20;
/// Deleted rows that the search for a gap walks over at most.
const MOST_SKIPPED_ROWS: u64 = 1000;
/// The rows of a scan share allocations of this size. A field that outlives the scan holds on to one of them.
const SCAN_BUFFER_BYTES: usize = 4096;
/// What a write takes in a batch beside its key and value, with room to spare for Raft's own rows.
const BATCH_OVERHEAD_BYTES: usize = 16;

/// An open state database. It is closed when its last handle and its last view are dropped.
pub struct StateDb {
    db: DB,
    fronts: Fronts,
    hot_rows: HotRows,
    name_scans: NameScans,
    node_writes: NodeWrites,
    chunk_journal: ChunkJournal,
    /// None: a measurement does without.
    new_ids: Option<NewIds>,
    deleted_content: DeletedContent,
    damage: Damage,
    stalls: WriteStalls,
    // Dropped after `db`: fields go in order.
    directory: Directory,
    _guard: Option<Arc<dyn Any + Send + Sync>>,
}

/// Removes the directory after the database was closed, if a newer one has replaced it.
struct Directory {
    path: PathBuf,
    doomed: AtomicBool,
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.doomed.load(Ordering::Acquire)
            && let Err(error) = fs::remove_dir_all(&self.path)
        {
            // The next start removes it, because the file `CURRENT` names another one.
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a replaced state");
        }
    }
}

fn family(space: Space) -> &'static str {
    match space {
        Space::State => "state",
        Space::Inline => "inline",
    }
}

impl StateDb {
    /// Opens the database in `path`, and makes it if it is missing and `create` is true.
    pub fn open(path: &Path, options: &StoreOptions, create: bool) -> Result<Self, rocksdb::Error> {
        let db = DB::open_cf_descriptors(&state_options(options, create), path, state_families(options))?;
        let mut opened = Self::of(db, path, options.damage.clone());
        opened.stalls = options.stalls.clone();
        opened.deleted_content = DeletedContent::new(options.relocation);
        if options.trial.without_new_ids {
            opened.new_ids = None;
        }
        for (space, name, value) in &options.trial.options {
            opened.db.set_options_cf(opened.cf(family(*space)), &[(name.as_str(), value.as_str())])?;
        }
        Ok(opened)
    }

    /// Opens a checkpoint without writing to its directory. The checkpoint may be another member's, so damage in it
    /// does not count as damage of this one's database.
    pub fn open_read_only(path: &Path, options: &StoreOptions) -> Result<Self, rocksdb::Error> {
        let db = DB::open_cf_descriptors_read_only(
            &state_options(options, false),
            path,
            state_families(options),
            false,
        )?;
        Ok(Self::of(db, path, Damage::default()))
    }

    fn of(db: DB, path: &Path, damage: Damage) -> Self {
        let directory = Directory { path: path.to_owned(), doomed: AtomicBool::new(false) };
        Self {
            db,
            fronts: Fronts::default(),
            hot_rows: HotRows::default(),
            name_scans: NameScans::default(),
            node_writes: NodeWrites::default(),
            chunk_journal: ChunkJournal::default(),
            new_ids: Some(NewIds::default()),
            deleted_content: DeletedContent::new(Relocation::USUAL),
            damage,
            stalls: WriteStalls::default(),
            directory,
            _guard: None,
        }
    }

    /// Keeps `guard` until the database is closed and, if a newer one has replaced it, its files are removed. Views keep a
    /// database open after its owner has dropped it.
    pub fn guarded_by(self, guard: Arc<dyn Any + Send + Sync>) -> Self {
        Self { _guard: Some(guard), ..self }
    }

    fn failed(&self, error: rocksdb::Error) -> KvError {
        self.damage.note(&error);
        KvError::new(error.to_string(), is_damage(&error))
    }

    /// Reads every block and blob, whose checksums are compared on the way, and leaves the cache alone. `given_up` is asked
    /// at each row, from several threads, and ends it early if nobody waits any more.
    pub fn verify(&self, given_up: impl Fn() -> bool + Sync) -> Result<(), rocksdb::Error> {
        self.verify_on(parallel::reader_threads(), &given_up)
    }

    pub(super) fn verify_on(
        &self,
        threads: usize,
        given_up: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), rocksdb::Error> {
        let tables = self.db.live_files()?;
        let mut ranges: Vec<(&str, parallel::KeyRange)> = Vec::new();
        for name in ["default", family(Space::State), family(Space::Inline)] {
            let own = tables.iter().filter(|table| table.column_family_name == name);
            let starts = own.filter_map(|table| table.start_key.clone()).collect();
            ranges.extend(parallel::key_ranges(starts, threads).into_iter().map(|range| (name, range)));
        }
        let ended = AtomicBool::new(false);
        let read = parallel::try_map(&ranges, threads, |(name, (from, to))| {
            if ended.load(Ordering::Relaxed) {
                return Ok(());
            }
            let mut options = to.as_deref().map_or_else(ReadOptions::default, bounded);
            options.fill_cache(false);
            options.set_readahead_size(READ_AHEAD_BYTES);
            let mut rows = self.db.raw_iterator_cf_opt(self.cf(name), options);
            match from {
                Some(from) => rows.seek(from),
                None => rows.seek_to_first(),
            }
            while rows.valid() && !given_up() {
                rows.next();
            }
            ended.fetch_or(rows.valid(), Ordering::Relaxed);
            rows.status()
        });
        read.map(drop)
    }

    /// Whether its folder has all tables, and as many blob files as it needs. A file that is open can be read although it
    /// was deleted. False proves nothing, because a compaction may have ended meanwhile.
    pub(crate) fn has_all_files(&self) -> bool {
        let blob_files = self.db.property_int_value_cf(self.cf(family(Space::Inline)), BLOB_FILES);
        let (Ok(blob_files), Ok(tables), Ok(listed)) =
            (blob_files, self.db.live_files(), fs::read_dir(self.path()))
        else {
            return false;
        };
        let names: BTreeSet<String> =
            listed.flatten().filter_map(|file| file.file_name().into_string().ok()).collect();
        let found = names.iter().filter(|name| name.ends_with(".blob")).count() as u64;
        found >= blob_files.unwrap_or_default()
            && tables.iter().all(|table| names.contains(table.name.trim_start_matches('/')))
    }

    /// The bytes of its tables and blob files.
    pub fn bytes(&self) -> Result<u64, KvError> {
        let mut bytes = 0;
        for space in [Space::State, Space::Inline] {
            for property in LIVE_FILE_BYTES {
                let found = self.db.property_int_value_cf(self.cf(family(space)), property);
                bytes += found.map_err(|error| self.failed(error))?.unwrap_or_default();
            }
        }
        Ok(bytes)
    }

    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    /// The files will be removed when the last handle is dropped.
    pub fn doom(&self) {
        self.directory.doomed.store(true, Ordering::Release);
    }

    fn cf(&self, name: &str) -> &ColumnFamily {
        self.db.cf_handle(name).expect("opened with all families")
    }

    /// Commits `writes` and `rows` (Raft's own, in a space apart) as one atomic batch.
    pub fn commit(&self, writes: &WriteSet, rows: &[(&[u8], Vec<u8>)]) -> Result<(), KvError> {
        let bytes: usize =
            writes.map.iter().map(|((_, key), value)| key.len() + value.as_ref().map_or(0, Bytes::len)).sum();
        let mut batch = WriteBatch::with_capacity_bytes(bytes + BATCH_OVERHEAD_BYTES * writes.len());
        let families = Space::ALL.map(|space| self.cf(family(space)));
        for ((space, key), value) in &writes.map {
            let cf = families[*space as usize];
            match value {
                Some(value) => batch.put_cf(cf, key, value),
                None => batch.delete_cf(cf, key),
            }
        }
        for (key, value) in rows {
            batch.put(key, value);
        }
        self.chunk_journal.record(writes);
        let _writing = self.fronts.writing(writes);
        let writing_hot = self.hot_rows.writing(writes);
        let _writing_names = self.name_scans.writing(writes);
        let _writing_nodes = self.node_writes.writing(writes);
        let _writing_new = self.new_ids.as_ref().map(|new_ids| new_ids.writing(writes));
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        // It waits when the write buffers are full, because their flush hangs.
        let _pending = self.stalls.begin();
        self.db.write_opt(batch, &options).map_err(|error| self.failed(error))?;
        if let Some(writing) = writing_hot {
            writing.succeeded();
        }
        metrics::counter!("fs_state_rows_written_total").increment(writes.len() as u64);
        metrics::counter!("fs_state_bytes_written_total").increment(bytes as u64);
        Ok(())
    }

    /// Scans with `rows`, which reads the state of `moment`. Begins where the first row can be.
    fn scan_at(
        &self,
        moment: &Moment,
        from: &[u8],
        to: &[u8],
        rows: impl FnOnce(&[u8]) -> Result<Vec<KvPair>, KvError>,
    ) -> Result<Vec<KvPair>, KvError> {
        let start = moment.start(from);
        let found = if start < to { rows(start)? } else { Vec::new() };
        self.fronts.found(moment, from, to, found.first().map(|(key, _)| key.as_ref()));
        Ok(found)
    }

    /// Scans heads or the name index. `iterator` reads the state of `reader`.
    fn scan_names<'a>(
        &self,
        reader: &RangeReader,
        range: (&[u8], &[u8], usize),
        iterator: impl Fn(ReadOptions) -> RawIterator<'a>,
    ) -> Result<Vec<KvPair>, KvError> {
        name_scans::scan(reader, range, &|from, to, limit, most_skipped| {
            let mut options = bounded(to);
            // For RocksDB, 0 is no limit.
            options.set_max_skippable_internal_keys(most_skipped.unwrap_or(0));
            let mut iterator = iterator(options);
            let rows = take_rows(&mut iterator, from, limit);
            match iterator.status() {
                Ok(()) => Ok(Scanned { rows, gave_up: false }),
                Err(error) if error.kind() == ErrorKind::Incomplete && most_skipped.is_some() => {
                    Ok(Scanned { rows, gave_up: true })
                }
                Err(error) => Err(self.failed(error)),
            }
        })
    }

    /// Walks the tombstones of the names that were deleted lately, so that no list has to. Blocks.
    pub(crate) fn probe_deleted_names(&self) -> Result<(), KvError> {
        for key in self.name_scans.take_samples() {
            self.scan(Space::State, &key, &successor(&key[..1]), 1)?;
        }
        Ok(())
    }

    /// The keys of the rows before and behind `key`, which has none, among those that begin with `beginning`. Where
    /// there is no such row, the gap ends where that beginning ends. None: many rows were deleted there.
    fn gap(&self, beginning: &[u8], key: &[u8]) -> Result<Option<Gap>, KvError> {
        let end = successor(beginning);
        let mut options = bounded(&end);
        options.set_iterate_lower_bound(beginning);
        options.set_max_skippable_internal_keys(MOST_SKIPPED_ROWS);
        let mut rows = self.db.raw_iterator_cf_opt(self.cf(family(Space::State)), options);
        rows.seek_for_prev(key);
        let before = rows.key().unwrap_or(beginning).to_vec();
        let found = rows.status().and_then(|()| {
            rows.seek(key);
            let behind = rows.key().unwrap_or(&end).to_vec();
            rows.status().map(|()| (before, behind))
        });
        match found {
            Ok(gap) => Ok(Some(gap)),
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(None),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// One of Raft's own rows.
    pub fn row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.db.get(key).map_err(|error| self.failed(error))
    }

    /// One of Raft's own rows as it was at the last flush, which is what a crash would leave.
    pub fn flushed_row(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        self.db.get_opt(key, &options).map_err(|error| self.failed(error))
    }

    /// Returns when everything that was committed before would survive a power loss.
    pub fn make_durable(&self) -> Result<(), KvError> {
        // A flush is atomic only over the families that it is given.
        let all = ["default", family(Space::State), family(Space::Inline)].map(|name| self.cf(name));
        self.db.flush_cfs_opt(&all, &FlushOptions::default()).map_err(|error| self.failed(error))
    }

    /// The number of the newest write.
    pub fn newest_write(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// The number of the newest write that the oldest view sees. None: there is no view.
    pub fn oldest_view(&self) -> Result<Option<u64>, KvError> {
        let found =
            self.db.property_int_value(OLDEST_SNAPSHOT_SEQUENCE).map_err(|error| self.failed(error))?;
        Ok(found.filter(|number| *number > 0))
    }

    /// Writes all tables with rows in these ranges again, without what was replaced or deleted there.
    pub fn rewrite(&self, ranges: &[(Vec<u8>, Vec<u8>)]) -> Result<(), KvError> {
        self.make_durable()?;
        for (from, to) in ranges {
            rewrite_tables(&self.db, self.cf(family(Space::State)), Some(from), Some(to))?;
        }
        Ok(())
    }

    /// Gives the database so many more blob files, for a measurement. Blob files have their usual size afterwards.
    pub(crate) fn add_blob_files(&self, count: u64, options: &StoreOptions) -> Result<(), KvError> {
        let inline = self.cf(family(Space::Inline));
        let set_size = |bytes: u64| {
            let set = self.db.set_options_cf(inline, &[("blob_file_size", &bytes.to_string())]);
            set.map_err(|error| self.failed(error))
        };
        set_size(1)?;
        let mut writes = WriteSet::default();
        for number in 0..count {
            writes.put(
                Space::Inline,
                u128::from(number).to_be_bytes().to_vec(),
                Bytes::from_static(&[0; 1024]),
            );
        }
        self.commit(&writes, &[])?;
        self.make_durable()?;
        set_size(blob_file_bytes(options))
    }

    /// The bytes that the next flush writes, at most.
    pub(crate) fn buffered_bytes(&self) -> u64 {
        Space::ALL.iter().map(|space| buffered_bytes(&self.db, self.cf(family(*space)))).sum()
    }

    /// Begins to free the disk of the content of deleted small files, if that is much. After damage was found, it ends a
    /// relocation without end instead, because a compaction that meets damage would end all writes.
    pub(crate) fn free_deleted_content(&self, headroom: Headroom) -> std::io::Result<()> {
        if self.damage.is_found() {
            drop(self.deleted_content.pause(&self.db, self.cf(family(Space::Inline))));
            return Ok(());
        }
        self.deleted_content.look(&self.db, self.cf(family(Space::Inline)), headroom)
    }

    fn tables(&self, space: Space) -> Result<Tables<'_>, KvError> {
        let mut files = self.db.live_files().map_err(|error| self.failed(error))?;
        files.retain(|table| table.column_family_name == family(space));
        Ok(Tables { db: &self.db, family: self.cf(family(space)), space, files })
    }

    /// The steps for [`Self::compact_deletions`] that are due.
    pub(crate) fn deletions(
        &self,
        space: Space,
        headroom: Headroom,
    ) -> Result<Vec<parallel::KeyRange>, KvError> {
        self.tables(space)?.steps(headroom).map_err(|error| self.failed(error))
    }

    /// Frees the space of the deleted rows in a range, unless damage was found. Blocks.
    pub(crate) fn compact_deletions(
        &self,
        space: Space,
        step: &parallel::KeyRange,
        headroom: Headroom,
    ) -> Result<(), KvError> {
        // Nobody looks at it meanwhile.
        drop(self.deleted_content.pause(&self.db, self.cf(family(Space::Inline))));
        if !self.damage.is_found() {
            self.tables(space)?.compact(step, headroom);
        }
        Ok(())
    }

    /// Flushes, and copies the present state to `path`, which must not exist. The copy consists of hard links to files that
    /// never change.
    pub fn checkpoint(&self, path: &Path) -> Result<(), KvError> {
        let _paused = self.deleted_content.pause(&self.db, self.cf(family(Space::Inline)));
        Checkpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(path))
            .map_err(|error| self.failed(error))
    }
}

fn to_bytes(value: Option<DBPinnableSlice<'_>>) -> Option<Bytes> {
    value.map(|value| Bytes::copy_from_slice(&value))
}

fn bounded(to: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(to);
    options
}

type RawIterator<'a> = rocksdb::DBRawIteratorWithThreadMode<'a, DB>;

fn collect(mut rows: RawIterator<'_>, from: &[u8], limit: usize) -> Result<Vec<KvPair>, rocksdb::Error> {
    let out = take_rows(&mut rows, from, limit);
    rows.status().map(|()| out)
}

/// The status of `rows` says afterwards whether it has ended early.
fn take_rows(rows: &mut RawIterator<'_>, from: &[u8], limit: usize) -> Vec<KvPair> {
    let mut out = Vec::with_capacity(limit.min(256));
    let mut buffer = BytesMut::new();
    rows.seek(from);
    while out.len() < limit {
        let Some((key, value)) = rows.item() else { break };
        let bytes = key.len() + value.len();
        if buffer.capacity() < bytes {
            let expected = bytes.saturating_mul(limit - out.len());
            buffer = BytesMut::with_capacity(expected.min(SCAN_BUFFER_BYTES).max(bytes));
        }
        buffer.extend_from_slice(key);
        buffer.extend_from_slice(value);
        out.push((buffer.split_to(key.len()).freeze(), buffer.split().freeze()));
        // The step behind the last row could walk over many deleted ones.
        if out.len() < limit {
            rows.next();
        }
    }
    out
}

/// Reads the newest state. This is for applying commands, and nothing else writes.
impl KvRead for StateDb {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let read = || {
            let found = self.db.get_pinned_cf(self.cf(family(space)), key);
            found.map(to_bytes).map_err(|error| self.failed(error))
        };
        self.hot_rows.get(None, space, key, || match &self.new_ids {
            Some(new_ids) => new_ids.get(space, key, read, |beginning| self.gap(beginning, key)),
            None => read(),
        })
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        let rows = |from: &[u8], limit| {
            let rows = self.db.raw_iterator_cf_opt(self.cf(family(space)), bounded(to));
            collect(rows, from, limit).map_err(|error| self.failed(error))
        };
        match space {
            Space::State if name_scans::is_of_names(from, to) => {
                let iterator = |options| self.db.raw_iterator_cf_opt(self.cf(family(space)), options);
                self.scan_names(&self.name_scans.reader(), (from, to, limit), iterator)
            }
            Space::State => self.hot_rows.scan(None, (from, to, limit), |limit| {
                self.scan_at(&self.fronts.present(), from, to, |start| rows(start, limit))
            }),
            Space::Inline => rows(from, limit),
        }
    }
}

/// The applied state at one moment, without later writes. Cheap to clone. RocksDB keeps everything that it sees, so
/// hold it for one request and not longer.
#[derive(Clone)]
pub struct StateView {
    inner: Arc<Pinned>,
    /// Writes that the view shows although the database lacks them.
    mask: Option<Arc<WriteSet>>,
    /// Key and value of the clock's row, as look-ups show it. Scans show the stored one.
    shown_clock: Option<Arc<(Vec<u8>, Bytes)>>,
}

struct Pinned {
    // Dropped before `db`, which it borrows.
    snapshot: Snapshot<'static>,
    db: Arc<StateDb>,
    moment: Moment,
    /// Of [`HotRows`], from before this moment.
    generation: u64,
    /// Of [`NodeWrites`].
    node_generation: Option<u64>,
    range_reader: RangeReader,
    position: Position,
    clock: OnceLock<Option<ClockRow>>,
}

impl StateView {
    /// Pins the present moment. `position` reads from it what was applied.
    pub(crate) fn pin(
        db: Arc<StateDb>,
        position: impl FnOnce(&dyn Fn(&[u8]) -> Result<Option<Vec<u8>>, KvError>) -> Result<Position, KvError>,
    ) -> Result<Self, KvError> {
        let (generation, nodes_before) = (db.hot_rows.generation(), db.node_writes.generation());
        let range_reader = db.name_scans.reader();
        let database: *const DB = &db.db;
        // SAFETY: the snapshot borrows the database inside `db`. An Arc's content never moves, the
        // Arc is kept beside the snapshot for as long as it lives, and is declared after it, so it
        // is dropped after it. The 'static borrow never leaves `Pinned`: methods give out copies.
        #[allow(unsafe_code)]
        let (snapshot, moment) = db.fronts.pinned(|| unsafe { (*database).snapshot() });
        let range_reader = range_reader.pinned();
        let node_generation = nodes_before.filter(|_| db.node_writes.generation() == nodes_before);
        let position = position(&|key| snapshot.get(key).map_err(|error| db.failed(error)))?;
        let clock = OnceLock::new();
        let inner =
            Pinned { snapshot, db, moment, generation, node_generation, range_reader, position, clock };
        Ok(Self { inner: Arc::new(inner), mask: None, shown_clock: None })
    }

    /// The clocks as of the last tick. None if they cannot be read.
    pub(crate) fn stored_clock(&self) -> Option<ClockRow> {
        *self.inner.clock.get_or_init(|| query::clock(&self.as_stored()).ok())
    }

    pub(crate) fn showing(self, clock: &ClockRow) -> Self {
        let row = (rows::key_bytes::<Clock>(&Field), rows::encode(clock));
        Self { shown_clock: Some(Arc::new(row)), ..self }
    }

    fn as_stored(&self) -> Self {
        Self { inner: Arc::clone(&self.inner), mask: None, shown_clock: None }
    }

    /// `writes` must change no row of a node.
    pub(crate) fn masked_by(self, writes: WriteSet) -> Self {
        Self { mask: (!writes.is_empty()).then(|| Arc::new(writes)), ..self }
    }

    /// The last position of the last applied entry, or zero if nothing was applied.
    pub fn position(&self) -> Position {
        self.inner.position
    }

    /// That of the view's database. It goes on beyond the view.
    pub fn chunk_journal(&self) -> &ChunkJournal {
        &self.inner.db.chunk_journal
    }
}

impl KvRead for StateView {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        if let Some((_, row)) =
            self.shown_clock.as_deref().filter(|(at, _)| space == Space::State && at == key)
        {
            return Ok(Some(row.clone()));
        }
        if let Some(written) = self.mask.as_ref().and_then(|mask| mask.get(space, key)) {
            return Ok(written.cloned());
        }
        let inner = &*self.inner;
        inner.db.hot_rows.get(Some(inner.generation), space, key, || {
            let found = inner.snapshot.get_pinned_cf(inner.db.cf(family(space)), key);
            found.map(to_bytes).map_err(|error| inner.db.failed(error))
        })
    }

    fn scan(&self, space: Space, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<KvPair>, KvError> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        if let Some(mask) = &self.mask {
            let unmasked = self.as_stored();
            let mut masked = Overlay::new(&unmasked);
            let writes =
                mask.range(space, from, to).map(|(key, value)| ((space, key.to_vec()), value.cloned()));
            masked.absorb(WriteSet { map: writes.collect() });
            return masked.scan(space, from, to, limit);
        }
        let inner = &*self.inner;
        let rows = |from: &[u8], limit| {
            let rows = inner.snapshot.raw_iterator_cf_opt(inner.db.cf(family(space)), bounded(to));
            collect(rows, from, limit).map_err(|error| inner.db.failed(error))
        };
        match space {
            Space::State if name_scans::is_of_names(from, to) => {
                let iterator =
                    |options| inner.snapshot.raw_iterator_cf_opt(inner.db.cf(family(space)), options);
                inner.db.scan_names(&inner.range_reader, (from, to, limit), iterator)
            }
            Space::State => {
                let read = |limit| inner.db.scan_at(&inner.moment, from, to, |start| rows(start, limit));
                inner.db.hot_rows.scan(Some(inner.generation), (from, to, limit), read)
            }
            Space::Inline => rows(from, limit),
        }
    }

    fn node_generation(&self) -> Option<u64> {
        self.inner.node_generation
    }
}
