//! How both databases are tuned: small write buffers and one shared block cache. With the default cache they stay below
//! 300 MiB together, whatever their size on disk. `sizing.rs` says what grows with the machine.

use dfs_proto::v1::DiskRoom;
use metadata_core::kv::Space;
use rocksdb::statistics::{StatsLevel, Ticker};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode,
    Options,
};
use server_kit::write_stalls::WriteStalls;

use super::damage::Damage;
use super::deleted_content::Relocation;
use super::headroom::Headroom;
use super::parallel;
use super::sizing::Sizing;

/// How sorted tables and inline content are compressed on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// For tests that search the files, and for disks that compress by themselves.
    None,
    #[default]
    Lz4,
    /// Only a tenth smaller than with Lz4, because most of a row is sealed and does not compress. Puts and gets take
    /// twice the CPU time in the database.
    Zstd,
}

impl Compression {
    fn rocks(self) -> DBCompressionType {
        match self {
            Compression::None => DBCompressionType::None,
            Compression::Lz4 => DBCompressionType::Lz4,
            Compression::Zstd => DBCompressionType::Zstd,
        }
    }
}

impl std::str::FromStr for Compression {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "none" => Ok(Compression::None),
            "lz4" => Ok(Compression::Lz4),
            "zstd" => Ok(Compression::Zstd),
            _ => Err(format!("{text:?} is not a compression (none, lz4, zstd)")),
        }
    }
}

/// Shared by the databases of one process. Cheap to clone.
#[derive(Clone)]
pub struct StoreOptions {
    pub(super) compression: Compression,
    cache: Cache,
    pub(crate) damage: Damage,
    pub(crate) stalls: WriteStalls,
    /// How many files each database may keep open.
    open_files: i32,
    /// Of the state. The log may be on another disk.
    sizing: Sizing,
    log_sizing: Sizing,
    /// Holds from the opening of a state until its first look at its garbage.
    pub(super) relocation: Relocation,
    /// The options of all databases are copies of this, and share its counters.
    base: Options,
    pub(super) trial: Trial,
}

/// What a measurement changes, to see what it is worth. Servers have the default.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    /// Options of RocksDB: the space for which one is set, its name there, and its value.
    pub options: Vec<(Space, String, String)>,
    /// Rows with new ids are looked up in the database too.
    pub without_new_ids: bool,
    /// Files are left to the system until they are synced.
    pub without_even_writes: bool,
}

impl StoreOptions {
    pub fn new(compression: Compression, block_cache_bytes: usize) -> Self {
        let mut base = Options::default();
        base.enable_statistics();
        base.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
        let sizing = Sizing::new(parallel::cores(), block_cache_bytes);
        Self {
            compression,
            // Each new table puts its whole filter and index into the cache. In the LRU cache these could keep half of
            // the room until newer ones come, also if their table was merged meanwhile and is gone.
            cache: Cache::new_hyper_clock_cache(block_cache_bytes, 0),
            damage: Damage::default(),
            stalls: WriteStalls::default(),
            open_files: most_open_files(server_kit::open_files()),
            sizing,
            log_sizing: sizing,
            relocation: Relocation::USUAL,
            base,
            trial: Trial::default(),
        }
    }

    /// The same for a log and a state on these disks.
    pub(crate) fn on_disks(self, log: &DiskRoom, state: &DiskRoom) -> Self {
        let is_ample = Headroom::of(state).is_ample_for(state.total.saturating_sub(state.free));
        let relocation = if is_ample { Relocation::USUAL } else { Relocation::NONE };
        let (sizing, log_sizing) = (self.sizing.on_disk(state.total), self.log_sizing.on_disk(log.total));
        Self { sizing, log_sizing, relocation, ..self }
    }

    /// The same for a measurement that changes something.
    pub fn with_trial(self, trial: Trial) -> Self {
        Self { trial, ..self }
    }

    /// One of RocksDB's own counters, of all databases with these options.
    pub fn count(&self, ticker: Ticker) -> u64 {
        self.base.get_ticker_count(ticker)
    }

    /// The counters of all databases with these options since the process started.
    pub fn counters(&self) -> DatabaseCounters {
        DatabaseCounters {
            block_hits: self.count(Ticker::BlockCacheHit),
            block_misses: self.count(Ticker::BlockCacheMiss),
            flushed_bytes: self.count(Ticker::FlushWriteBytes),
            compacted_bytes: self.count(Ticker::CompactWriteBytes),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct DatabaseCounters {
    /// How often a block was in the cache, and how often it had to be read.
    pub block_hits: u64,
    pub block_misses: u64,
    /// Bytes written into tables and blob files, first by a flush and then again by compactions.
    pub flushed_bytes: u64,
    pub compacted_bytes: u64,
}

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// Values of the inline space from this size on go to blob files, which compaction does not rewrite.
const MIN_BLOB_BYTES: u64 = 512;
/// RocksDB's defaults for the first level and for a table.
const LEVEL_BYTES: usize = 256 * MIB;
const TABLE_BYTES: usize = 64 * MIB;

fn table(options: &StoreOptions) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&options.cache);
    table.set_block_size(8 * KIB);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_bloom_filter(10.0, false);
    // The index and the filter of a table are cut into small blocks. As one block, the filter of a large
    // table is larger than a shard of the block cache. The cache then never keeps it, and every look-up
    // reads it from the disk and checks it again. Tables written before this stay readable, and older
    // builds read the new ones.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(4 * KIB);
    table.set_pin_top_level_index_and_filter(true);
    table.set_format_version(5);
    table
}

fn database(options: &StoreOptions, sizing: Sizing, create: bool) -> Options {
    let mut db = options.base.clone();
    db.create_if_missing(create);
    db.create_missing_column_families(create);
    db.set_max_open_files(options.open_files);
    db.set_max_background_jobs(sizing.background_jobs);
    db.set_max_subcompactions(sizing.subcompactions);
    db.set_keep_log_file_num(2);
    db.set_max_log_file_size(MIB);
    // By default RocksDB writes statistics into its LOG every ten minutes, also on an idle disk.
    db.set_stats_dump_period_sec(0);
    db.set_max_manifest_file_size(sizing.fit(4 * MIB));
    db.set_manifest_preallocation_size(sizing.fit(4 * MIB));
    db.set_paranoid_checks(true);
    // After a crash the last record may be incomplete. Damage anywhere before it ends the recovery there, and the
    // witness beside the log says whether acknowledged entries are missing.
    db.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    // Tables and blob files go to the disk while they are written. Otherwise each is synced as a whole at its end, and
    // the next entries of the log wait behind it.
    db.set_bytes_per_sync(if options.trial.without_even_writes { 0 } else { MIB as u64 });
    db
}

/// Files that a database may keep open, if the process may open `limit`: most are left to connections.
///
/// A file that is not open is opened for the next look-up in it, and much of its beginning is read again. A million
/// small files make 250 tables and blob files. RocksDB divides the number by 64, so with 256 it closed files long
/// before.
fn most_open_files(limit: u64) -> i32 {
    (limit / 8).clamp(64, 16_384) as i32
}

/// The state database. It is written without a WAL (`StateDb::commit`): an unsynced one can have holes after a power loss,
/// and recovery does not notice them. The WAL that an older release left is read and flushed when the database is opened.
pub(super) fn state_options(options: &StoreOptions, create: bool) -> Options {
    let mut db = database(options, options.sizing, create);
    db.set_db_write_buffer_size(options.sizing.fit(64 * MIB) * options.sizing.buffer_factor);
    // Without a WAL, only this keeps the families consistent with each other after a crash.
    db.set_atomic_flush(true);
    db
}

pub(super) fn blob_file_bytes(options: &StoreOptions) -> u64 {
    (options.sizing.fit(64 * MIB) * options.sizing.buffer_factor) as u64
}

pub(super) fn state_families(options: &StoreOptions) -> Vec<ColumnFamilyDescriptor> {
    let (sizing, factor) = (options.sizing, options.sizing.buffer_factor);
    let mut small = Options::default();
    small.set_block_based_table_factory(&table(options));
    small.set_write_buffer_size(MIB);
    let mut state = Options::default();
    state.set_block_based_table_factory(&table(options));
    state.set_write_buffer_size(sizing.fit(16 * MIB) * factor);
    state.set_compression_type(options.compression.rocks());
    state.set_level_compaction_dynamic_level_bytes(true);
    // The first level is about as large as the flushed tables that are merged into it at once. A larger one
    // would be rewritten as a whole for a little new data.
    state.set_max_bytes_for_level_base((sizing.fit(64 * MIB) * factor) as u64);
    state.set_target_file_size_base(sizing.fit(16 * MIB) as u64);
    state.set_target_file_size_multiplier(options.sizing.table_multiplier);
    let mut inline = Options::default();
    let mut places = table(options);
    // Most rows here only say where in a blob file the content is. The larger a block is, the more of them come with it,
    // and the fewer gets have to read one.
    places.set_block_size(16 * KIB);
    inline.set_block_based_table_factory(&places);
    // All families are flushed together when one buffer is full, and this one fills first. With a small
    // buffer the tables of the state would be small too, and would be merged the more often.
    inline.set_write_buffer_size(sizing.fit(32 * MIB) * factor);
    inline.set_max_bytes_for_level_base(sizing.fit(LEVEL_BYTES) as u64);
    inline.set_compression_type(options.compression.rocks());
    inline.set_enable_blob_files(true);
    inline.set_min_blob_size(MIN_BLOB_BYTES);
    inline.set_blob_file_size(blob_file_bytes(options));
    // Sealed content does not compress; what surrounds it is in the tables.
    inline.set_blob_compression_type(DBCompressionType::None);
    inline.set_enable_blob_gc(true);
    inline.set_blob_gc_age_cutoff(options.relocation.oldest);
    inline.set_blob_gc_force_threshold(options.relocation.garbage);
    // A merge moves the content of its rows out of the oldest blob files, even if nothing there was deleted. Ids begin
    // with the time. So if tables are small, a merge has only new rows, and their content is in new files.
    inline.set_target_file_size_base(MIB as u64);
    vec![
        ColumnFamilyDescriptor::new("default", small),
        ColumnFamilyDescriptor::new("state", state),
        ColumnFamilyDescriptor::new("inline", inline),
    ]
}

/// The log database. Every write is synced, so its WAL is the real log, and its tables have only the entries that
/// were not removed yet. The family `default` has the vote and the bounds, and `entries` has the entries.
pub(crate) fn log_options(options: &StoreOptions, create: bool) -> (Options, Vec<ColumnFamilyDescriptor>) {
    let sizing = options.log_sizing;
    let mut db = database(options, sizing, create);
    db.set_db_write_buffer_size(sizing.fit(32 * MIB));
    db.set_max_total_wal_size(sizing.fit(64 * MIB) as u64);
    db.set_track_and_verify_wals_in_manifest(true);
    let mut small = Options::default();
    small.set_block_based_table_factory(&table(options));
    small.set_write_buffer_size(MIB);
    let mut entries = Options::default();
    entries.set_block_based_table_factory(&table(options));
    entries.set_write_buffer_size(sizing.fit(16 * MIB));
    entries.set_max_bytes_for_level_base(sizing.fit(LEVEL_BYTES) as u64);
    entries.set_target_file_size_base(sizing.fit(TABLE_BYTES) as u64);
    entries.set_compression_type(match options.compression {
        Compression::None => DBCompressionType::None,
        _ => DBCompressionType::Lz4,
    });
    let families =
        vec![ColumnFamilyDescriptor::new("default", small), ColumnFamilyDescriptor::new("entries", entries)];
    (db, families)
}

/// Puts once became five times slower between 10,000 and 100,000 files, because each look-up read the whole
/// bloom filter of a large table. These tests hold what a look-up reads, not how long it takes.
#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::path::Path;

    use rocksdb::{ColumnFamily, DB, WaitForCompactOptions, WriteBatch};

    use super::*;

    /// So many that the filter of one table (10 bits a row) is larger than the whole cache below.
    const ROWS: u64 = 250_000;
    const CACHE_BYTES: usize = 256 * KIB;

    struct Rows {
        db: DB,
        options: StoreOptions,
    }

    impl Rows {
        fn open(path: &Path, families: fn(&StoreOptions) -> Vec<ColumnFamilyDescriptor>) -> Self {
            // As many as servers have, whatever the limit is where the tests run.
            let open_files = most_open_files(20_000);
            let options = StoreOptions { open_files, ..StoreOptions::new(Compression::None, CACHE_BYTES) };
            let db = state_options(&options, true);
            Self { db: DB::open_cf_descriptors(&db, path, families(&options)).unwrap(), options }
        }

        fn state(&self) -> &ColumnFamily {
            self.db.cf_handle("state").unwrap()
        }

        /// Writes every second number.
        fn fill(&self, rows: Range<u64>) {
            let mut batch = WriteBatch::default();
            for row in rows {
                batch.put_cf(self.state(), (2 * row).to_be_bytes(), [7; 100]);
            }
            self.db.write(batch).unwrap();
            self.db.flush_cf(self.state()).unwrap();
        }

        /// Looks up each of `keys` so often, and says how many blocks had to be read from the disk.
        fn reads_of_look_ups(&self, keys: &[u64], rounds: u64) -> u64 {
            let before = self.options.counters().block_misses;
            for key in (0..rounds).flat_map(|_| keys) {
                let found = self.db.get_cf(self.state(), key.to_be_bytes()).unwrap();
                assert_eq!(found.is_some(), key % 2 == 0, "{key}");
            }
            self.options.counters().block_misses - before
        }
    }

    /// The families with tables as release 0.1 wrote them, and with its cache.
    fn old_families(_: &StoreOptions) -> Vec<ColumnFamilyDescriptor> {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
        table.set_block_size(8 * KIB);
        table.set_cache_index_and_filter_blocks(true);
        table.set_bloom_filter(10.0, false);
        table.set_format_version(5);
        let family = |name| {
            let mut family = Options::default();
            family.set_block_based_table_factory(&table);
            ColumnFamilyDescriptor::new(name, family)
        };
        ["default", "state", "inline"].map(family).into()
    }

    #[test]
    fn a_look_up_in_a_large_table_reads_no_filter_again() {
        // Some that are there and some that are not, all over the table.
        let keys = [1, 2, 100_001, 250_000, 499_001];
        let reads = |families| {
            let dir = tempfile::tempdir().unwrap();
            let rows = Rows::open(dir.path(), families);
            rows.fill(0..ROWS);
            rows.db.compact_range_cf(rows.state(), None::<&[u8]>, None::<&[u8]>);
            rows.reads_of_look_ups(&keys, 1);
            rows.reads_of_look_ups(&keys, 100)
        };
        let (before, now) = (reads(old_families), reads(state_families));
        assert!(before >= 500, "this test would not see the fault: {before} reads");
        assert!(now < 50, "{now} blocks were read from the disk for 500 repeated look-ups");
    }

    /// New tables put their filters into the cache. They could have half of it for themselves after many puts, and
    /// blocks with rows were gone before they were needed again.
    #[test]
    fn filters_that_nobody_needs_make_room() {
        let dir = tempfile::tempdir().unwrap();
        let rows = Rows::open(dir.path(), state_families);
        rows.fill(0..ROWS);
        crate::kv::rewrite_tables(&rows.db, rows.state(), None, None).unwrap();
        // Each is in another block, and together these take up two thirds of the cache.
        let keys: Vec<u64> = (0..20).map(|block| ROWS + 160 * block).collect();
        rows.reads_of_look_ups(&keys, 5);
        let reads = rows.reads_of_look_ups(&keys, 10);
        assert!(reads < 20, "{reads} blocks were read from the disk for 200 repeated look-ups");
    }

    /// With a million small files each tenth get opened a blob file again, which took more time than all else that it
    /// did in the database.
    #[test]
    fn look_ups_in_many_files_open_none_again() {
        let dir = tempfile::tempdir().unwrap();
        let rows = Rows::open(dir.path(), state_families);
        let inline = rows.db.cf_handle("inline").unwrap();
        let files = 200u64;
        for file in 0..files {
            rows.db.put_cf(inline, file.to_be_bytes(), [7; 1_000]).unwrap();
            rows.db.flush_cf(inline).unwrap();
        }
        let mut opened = Vec::new();
        for _ in 0..3 {
            for file in 0..files {
                assert!(rows.db.get_cf(inline, file.to_be_bytes()).unwrap().is_some());
            }
            opened.push(rows.options.base.get_ticker_count(Ticker::NoFileOpens));
        }
        assert_eq!(opened[1], opened[2], "files were opened again");
    }

    #[test]
    fn most_open_files_are_left_to_connections() {
        assert_eq!([1_024, 20_000, 1 << 20].map(most_open_files), [128, 2_500, 16_384]);
    }

    /// Compaction once took 40 % of the CPU time of puts: the buffer for inline content was full after 2,000
    /// files, and with it the little that the state had by then was written and merged.
    #[test]
    fn ten_thousand_small_files_are_written_once() {
        let dir = tempfile::tempdir().unwrap();
        let rows = Rows::open(dir.path(), state_families);
        let inline = rows.db.cf_handle("inline").unwrap();
        for file in 0..10_000u64 {
            let id = *blake3::hash(&file.to_be_bytes()).as_bytes();
            let mut batch = WriteBatch::default();
            for kind in 0..6u8 {
                batch.put_cf(rows.state(), [&[kind], &id[..]].concat(), [7; 100]);
            }
            batch.put_cf(inline, id, [7; 4_250]);
            rows.db.write(batch).unwrap();
        }
        // Waits for the flushes before it too.
        rows.db.flush_cf(inline).unwrap();
        assert_eq!(rows.options.counters().compacted_bytes, 0, "bytes were written again");
    }

    /// One table had the rows of all small files. So each merge moved a quarter of their content, which was more with
    /// each file.
    #[test]
    fn content_of_small_files_stays_where_it_was_written() {
        const FILES: u64 = 10_000;
        let dir = tempfile::tempdir().unwrap();
        let rows = Rows::open(dir.path(), state_families);
        let inline = rows.db.cf_handle("inline").unwrap();
        for flush in 0..16 {
            let mut batch = WriteBatch::default();
            // Requests arrive a little out of order, so the tables that are flushed overlap.
            for file in (flush * FILES).saturating_sub(1)..(flush + 1) * FILES {
                let id = [file, file.wrapping_mul(0x9e37_79b9)].map(u64::to_be_bytes).concat();
                batch.put_cf(inline, id, [7; 512]);
            }
            rows.db.write(batch).unwrap();
            rows.db.flush_cf(inline).unwrap();
            rows.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
        }
        let moved = rows.options.count(Ticker::BlobDbGcBytesRelocated);
        assert!(moved < 16 * FILES * 512 / 10, "{moved} bytes were moved");
    }

    #[test]
    fn tables_with_one_filter_block_stay_readable_beside_new_ones() {
        let dir = tempfile::tempdir().unwrap();
        let keys = [0, 1, 5_000, 9_998, 9_999, 15_000, 19_998, 19_999];
        Rows::open(dir.path(), old_families).fill(0..5_000);
        let upgraded = Rows::open(dir.path(), state_families);
        upgraded.reads_of_look_ups(&keys[..5], 1);
        upgraded.fill(5_000..10_000);
        upgraded.reads_of_look_ups(&keys, 1);
        drop(upgraded);
        // And back, because an upgrade may be undone.
        Rows::open(dir.path(), old_families).reads_of_look_ups(&keys, 1);
    }
}
