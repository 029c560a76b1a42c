//! The index in RocksDB. It uses little memory, so that a chunk server stays under 300 MiB in all. The log is synced only for
//! durable batches; others may be lost in a crash.

use std::path::Path;

use rocksdb::properties::MIN_LOG_NUMBER_TO_KEEP;
use rocksdb::statistics::{StatsLevel, Ticker};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBCompressionType, DBRecoveryMode, IteratorMode,
    LogLevel, Options, ReadOptions, WriteBatch, WriteOptions,
};

use super::orphans::{Listing, Manifest, table_number};
use super::{Index, IndexBatch, IndexError, IndexRow};

const BLOCK_CACHE_BYTES: usize = 16 << 20;
const WRITE_BUFFER_BYTES: usize = 8 << 20;
const WRITE_BUFFERS: i32 = 2;
const WAL_BYTES: u64 = 32 << 20;
const OPEN_FILES: i32 = 64;

pub struct RocksIndex {
    db: DB,
    /// Those it was opened with: they hold the counters.
    options: Options,
}

impl RocksIndex {
    /// Opens or creates.
    ///
    /// # Errors
    /// `Damaged` if files are missing or wrong. `Disk` for errors that may be gone the next time.
    pub fn open(path: &Path) -> Result<Self, IndexError> {
        // A writable open deletes the tables that the manifest does not name, and with them the evidence of damage.
        if !Listing::of(path).tables.is_empty() {
            drop(Self::open_to_read(path)?);
        }
        must_have_its_root(path)?;
        let options = options();
        Ok(Self { db: DB::open(&options, path).map_err(failed)?, options })
    }

    /// Opens what is there and writes nothing.
    ///
    /// # Errors
    /// As for `open`; `Damaged` also if there is no index.
    pub fn open_to_read(path: &Path) -> Result<Self, IndexError> {
        must_have_its_root(path)?;
        let options = options();
        let db = DB::open_for_read_only(&options, path, false).map_err(failed)?;
        let live = db.live_files().map_err(failed)?;
        let manifest = Manifest {
            tables: live.iter().filter_map(|file| table_number(file.name.trim_start_matches('/'))).collect(),
            oldest_wal: db.property_int_value(MIN_LOG_NUMBER_TO_KEEP).map_err(failed)?.unwrap_or(0),
        };
        Listing::of(path).agrees_with(&manifest).map_err(IndexError::Damaged)?;
        Ok(Self { db, options })
    }
}

/// Without the file CURRENT, RocksDB would make a new database and replay what logs are left into it.
fn must_have_its_root(path: &Path) -> Result<(), IndexError> {
    let Ok(entries) = std::fs::read_dir(path) else { return Ok(()) };
    let (mut files, mut root) = (false, false);
    for name in entries.flatten().map(|entry| entry.file_name()) {
        let name = name.to_string_lossy();
        root |= name == "CURRENT";
        files |= name.starts_with("MANIFEST-") || name.ends_with(".sst") || name.ends_with(".log");
    }
    if files && !root {
        return Err(IndexError::Damaged("there are files, and CURRENT is not among them".to_owned()));
    }
    Ok(())
}

fn options() -> Options {
    let cache = Cache::new_lru_cache(BLOCK_CACHE_BYTES);
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&cache);
    table.set_cache_index_and_filter_blocks(true);
    table.set_bloom_filter(10.0, false);
    // Index and filters are cut into small blocks. In one block, the filter of a large table would be larger than a shard of
    // the cache, and every look-up would read it from the disk again.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_pin_top_level_index_and_filter(true);
    table.set_format_version(5);
    let mut options = Options::default();
    options.create_if_missing(true);
    options.enable_statistics();
    options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    options.set_max_total_wal_size(WAL_BYTES);
    options.set_max_open_files(OPEN_FILES);
    options.set_max_background_jobs(2);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_keep_log_file_num(4);
    // The default of 4 MiB is much on a disk that is nearly full.
    options.set_manifest_preallocation_size(64 << 10);
    options.set_max_log_file_size(1 << 20);
    // By default RocksDB's periodic tasks write into its LOG every ten minutes, which wakes an idle disk. The one that triggers
    // compactions cannot be turned off, and logs each run at the level `Info`.
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_log_level(LogLevel::Warn);
    options.set_paranoid_checks(true);
    // By default RocksDB ends the replay of a log silently at the first wrong byte. A record that was cut off at the end is
    // normal after a crash. A wrong record before the end is damage, and the records behind it must not be lost in silence.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_track_and_verify_wals_in_manifest(true);
    options
}

fn failed(error: rocksdb::Error) -> IndexError {
    judged(error.into_string())
}

/// Messages of the operating system which show that the disk or the system failed, whatever RocksDB calls it.
const NOT_THE_FILES: [&str; 7] = [
    "Input/output error",
    "Too many open files",
    "Permission denied",
    "Read-only file system",
    "No space left",
    "Cannot allocate memory",
    "Stale file handle",
];

/// Finds out whether the index is damaged or the disk fails. RocksDB does not say it clearly: it calls a missing file an I/O
/// error, and a file that cannot be opened corruption. When in doubt, an error about the content counts as damage, because
/// rebuilding the index costs only a scan.
fn judged(text: String) -> IndexError {
    const OF_THE_CONTENT: [&str; 4] = ["Corruption:", "Invalid argument:", "Not implemented:", "NotFound:"];
    let content = OF_THE_CONTENT.iter().any(|kind| text.starts_with(kind));
    let missing = text.contains("No such file or directory");
    if (content || missing) && !NOT_THE_FILES.iter().any(|words| text.contains(words)) {
        IndexError::Damaged(text)
    } else {
        IndexError::Disk(text)
    }
}

impl Index for RocksIndex {
    fn block_cache(&self) -> (u64, u64) {
        (
            self.options.get_ticker_count(Ticker::BlockCacheHit),
            self.options.get_ticker_count(Ticker::BlockCacheMiss),
        )
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, IndexError> {
        self.db.get(key).map_err(failed)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<IndexRow>, IndexError> {
        if from >= to {
            return Ok(Vec::new());
        }
        let mut range = ReadOptions::default();
        range.set_iterate_lower_bound(from);
        range.set_iterate_upper_bound(to);
        let mut rows = Vec::new();
        for row in self.db.iterator_opt(IteratorMode::Start, range).take(limit) {
            let (key, value) = row.map_err(failed)?;
            rows.push((key.into_vec(), value.into_vec()));
        }
        Ok(rows)
    }

    fn write(&self, batch: &IndexBatch, durable: bool) -> Result<(), IndexError> {
        let mut writes = WriteBatch::default();
        for (key, value) in &batch.rows {
            match value {
                Some(value) => writes.put(key, value),
                None => writes.delete(key),
            }
        }
        if writes.is_empty() {
            return if durable { self.db.flush_wal(true).map_err(failed) } else { Ok(()) };
        }
        let mut how = WriteOptions::default();
        how.set_sync(durable);
        self.db.write_opt(writes, &how).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behaves() {
        let folder = tempfile::tempdir().unwrap();
        let index = RocksIndex::open(folder.path()).unwrap();
        super::super::suite::behaves_as_an_ordered_map(&index);
        drop(index);
        let index = RocksIndex::open(folder.path()).unwrap();
        assert_eq!(index.get(b"c").unwrap(), Some(b"c".to_vec()));
    }

    /// RocksDB itself makes an empty database where CURRENT is missing.
    #[test]
    fn missing_or_wrong_roots_are_damage() {
        for content in [None, Some("MANIFEST-none\n"), Some("MANIFEST-000099\n"), Some("")] {
            let folder = tempfile::tempdir().unwrap();
            drop(RocksIndex::open(folder.path()).unwrap());
            let current = folder.path().join("CURRENT");
            match content {
                None => std::fs::remove_file(current).unwrap(),
                Some(content) => std::fs::write(current, content).unwrap(),
            }
            let error = RocksIndex::open(folder.path()).err();
            assert!(matches!(error, Some(IndexError::Damaged(_))), "{content:?}: {error:?}");
        }
    }

    /// The files of an index, by name.
    type Image = std::collections::BTreeMap<String, Vec<u8>>;

    fn image(path: &Path) -> Image {
        let entries = std::fs::read_dir(path).unwrap().map(Result::unwrap);
        // RocksDB deletes obsolete files in the background.
        let read = |entry: std::fs::DirEntry| {
            Some((entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).ok()?))
        };
        entries.filter_map(read).collect()
    }

    fn unpack(image: &Image) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        image.iter().for_each(|(name, bytes)| std::fs::write(folder.path().join(name), bytes).unwrap());
        folder
    }

    /// The index after each step of a history of flushes, compactions and restarts, with the number of its rows.
    fn history() -> Vec<(Image, usize)> {
        let folder = tempfile::tempdir().unwrap();
        let mut index = RocksIndex::open(folder.path()).unwrap();
        let (mut rows, mut images) = (0u8, Vec::new());
        for step in "wfwrrwrcwfwfcwr".chars() {
            match step {
                'w' => {
                    rows += 1;
                    let mut batch = IndexBatch::default();
                    // The second key makes tables overlap, so that a compaction has to rewrite them.
                    batch.put(vec![rows], vec![rows]);
                    batch.put(vec![0], vec![rows]);
                    index.write(&batch, true).unwrap();
                }
                'f' => index.db.flush().unwrap(),
                'c' => index.db.compact_range::<&[u8], &[u8]>(None, None),
                _ => {
                    drop(index);
                    index = RocksIndex::open(folder.path()).unwrap();
                }
            }
            index.db.wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
            images.push((image(folder.path()), usize::from(rows)));
        }
        images
    }

    fn rows(index: &RocksIndex) -> usize {
        index.scan(&[1], &[255], 255).unwrap().len()
    }

    /// A crash leaves the half-written output of a flush or a compaction, or inputs that were not deleted yet.
    #[test]
    fn orphan_tables_of_a_crash_are_no_damage() {
        let history = history();
        let is_table = |(name, _): &(String, Vec<u8>)| name.ends_with(".sst");
        let mut earlier = Image::new();
        for (step, (image, count)) in history.iter().enumerate() {
            let next = history.get(step + 1).map(|(next, _)| next.clone()).unwrap_or_default();
            let outputs: Image = next.into_iter().filter(is_table).collect();
            let torn = Image::from([("000900.sst".into(), vec![7; 100]), ("000901.sst".into(), Vec::new())]);
            for orphans in [outputs, torn, earlier.clone()] {
                let folder = unpack(&orphans.into_iter().chain(image.clone()).collect());
                for open in [RocksIndex::open_to_read, RocksIndex::open, RocksIndex::open] {
                    let index = open(folder.path()).unwrap_or_else(|error| panic!("step {step}: {error}"));
                    assert_eq!(rows(&index), *count, "step {step}");
                }
            }
            earlier.extend(image.clone().into_iter().filter(is_table));
        }
    }

    /// RocksDB takes a manifest without its last edits for whole, and deletes the tables that these named.
    #[test]
    fn a_truncated_manifest_is_damage_unless_no_row_is_lost() {
        let mut noticed = 0;
        for (step, (image, count)) in history().into_iter().enumerate() {
            let name = String::from_utf8_lossy(&image["CURRENT"]).trim().to_owned();
            let folder = unpack(&image);
            // No edit is shorter than this step.
            for length in (0..image[&name].len()).rev().step_by(9) {
                std::fs::write(folder.path().join(&name), &image[&name][..length]).unwrap();
                match RocksIndex::open_to_read(folder.path()) {
                    Ok(index) => assert_eq!(rows(&index), count, "step {step}, cut to {length}"),
                    Err(IndexError::Damaged(why)) => noticed += usize::from(why.contains("truncated")),
                    Err(error) => panic!("step {step}, cut to {length}: {error}"),
                }
            }
        }
        assert!(noticed > 0, "RocksDB found all of them by itself");
    }

    #[test]
    fn a_disk_that_fails_is_not_damage() {
        for (error, damaged) in [
            ("IO error: While pread offset 0 len 4096: /d/000012.sst: Input/output error", false),
            ("IO error: No space left on device: While appending to file: /d/000013.log", false),
            ("IO error: While lock file: /d/LOCK: Resource temporarily unavailable", false),
            ("Corruption: Can't access /000012.sst: IO error: While stat: Input/output error", false),
            ("Corruption: Can't access /000012.sst: IO error: While open: Too many open files", false),
            ("Corruption: block checksum mismatch: stored = 1, computed = 2", true),
            ("IO error: No such file or directory: While open a file for random read: /d/000012.sst", true),
        ] {
            assert_eq!(matches!(judged(error.to_owned()), IndexError::Damaged(_)), damaged, "{error}");
        }
    }
}
