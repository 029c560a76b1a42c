//! The log's database before it is trusted: making it, opening it, and reading it through.

use std::path::Path;

use rocksdb::{ColumnFamily, DB, ReadOptions, WriteBatch, WriteOptions};

use crate::kv::{Damage, StoreOptions, log_options};
use crate::types::{Entry, Frozen, LogId, Vote, decode, encode};

const IDENTITY: &[u8] = b"identity";
pub(super) const VOTE: &[u8] = b"vote";
pub(super) const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";

/// What is durable in the log, kept in memory.
#[derive(Clone, Copy, Default, Debug)]
pub struct Bounds {
    pub vote: Option<Vote>,
    pub purged: Option<LogId>,
    pub last: Option<LogId>,
}

/// The raw log database before it is trusted.
pub struct RawLog {
    pub(super) db: DB,
    pub(super) damage: Damage,
}

/// Why the log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("log: {0}")]
    Rocks(#[from] rocksdb::Error),
    #[error("log: {0}")]
    Damaged(String),
}

impl RawLog {
    /// Makes an empty log that belongs to `raft_id`.
    pub fn create(path: &Path, options: &StoreOptions, raft_id: u64) -> Result<Self, LogError> {
        let (db, families) = log_options(options, true);
        let raw = Self { db: DB::open_cf_descriptors(&db, path, families)?, damage: options.damage.clone() };
        raw.db.put_opt(IDENTITY, encode(&raft_id), &synced())?;
        Ok(raw)
    }

    /// Makes a log that begins behind `start`: everything up to there is in the state.
    pub fn create_behind(
        path: &Path,
        options: &StoreOptions,
        raft_id: u64,
        vote: Vote,
        start: LogId,
    ) -> Result<(), LogError> {
        let log = Self::create(path, options, raft_id)?;
        let mut batch = WriteBatch::default();
        batch.put(VOTE, encode(&vote));
        batch.put(PURGED, encode(&start));
        Ok(log.db.write_opt(batch, &synced())?)
    }

    pub fn open(path: &Path, options: &StoreOptions) -> Result<Self, LogError> {
        let (db, families) = log_options(options, false);
        Ok(Self { db: DB::open_cf_descriptors(&db, path, families)?, damage: options.damage.clone() })
    }

    /// Opens the log of a member that does not run, and writes nothing.
    pub fn open_read_only(path: &Path, options: &StoreOptions) -> Result<Self, LogError> {
        let (db, families) = log_options(options, false);
        let db = DB::open_cf_descriptors_read_only(&db, path, families, false)?;
        Ok(Self { db, damage: Damage::default() })
    }

    /// The last entry that is known here to be committed.
    pub fn committed(&self) -> Result<Option<LogId>, LogError> {
        Ok(self.row(COMMITTED)?.min(self.bounds()?.last))
    }

    pub fn raft_id(&self) -> Result<Option<u64>, LogError> {
        self.row(IDENTITY)
    }

    fn row<T: Frozen>(&self, key: &[u8]) -> Result<Option<T>, LogError> {
        let Some(bytes) = self.db.get(key)? else { return Ok(None) };
        decode(&bytes)
            .map(Some)
            .map_err(|error| LogError::Damaged(format!("row {:?}: {error}", String::from_utf8_lossy(key))))
    }

    pub fn bounds(&self) -> Result<Bounds, LogError> {
        let purged = self.row::<LogId>(PURGED)?;
        let mut rows = self.db.raw_iterator_cf(entries(&self.db));
        rows.seek_to_last();
        let last = match rows.value() {
            Some(value) => Some(read_entry(value).map_err(LogError::Damaged)?.log_id),
            None => purged,
        };
        rows.status()?;
        Ok(Bounds { vote: self.row(VOTE)?, purged, last })
    }

    /// Reads every entry, so that a damaged or missing one is found before the member takes part. Snapshots keep the log
    /// short.
    pub fn verify(&self) -> Result<(), LogError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut rows = self.db.raw_iterator_cf_opt(entries(&self.db), options);
        rows.seek_to_first();
        let mut next = None;
        while let Some(value) = rows.value() {
            let index = read_entry(value).map_err(LogError::Damaged)?.log_id.index;
            if let Some(missing) = next.filter(|next| *next != index) {
                return Err(LogError::Damaged(format!("entry {missing} is missing")));
            }
            next = index.checked_add(1);
            rows.next();
        }
        Ok(rows.status()?)
    }

    /// Removes the entries up to `upto`. The state must have them on its disk.
    pub fn purge(&self, upto: LogId) -> Result<(), LogError> {
        Ok(self.db.write_opt(purging(&self.db, upto), &synced())?)
    }

    /// The first entry still there.
    pub fn first(&self) -> Result<Option<LogId>, LogError> {
        let mut rows = self.db.raw_iterator_cf(entries(&self.db));
        rows.seek_to_first();
        let first = match rows.value() {
            Some(value) => Some(read_entry(value).map_err(LogError::Damaged)?.log_id),
            None => None,
        };
        rows.status()?;
        Ok(first)
    }

    pub fn entry_id(&self, index: u64) -> Result<Option<LogId>, LogError> {
        Ok(self.entry(index)?.map(|entry| entry.log_id))
    }

    pub fn entry(&self, index: u64) -> Result<Option<Entry>, LogError> {
        match self.db.get_cf(entries(&self.db), index.to_be_bytes())? {
            Some(bytes) => read_entry(&bytes).map(Some).map_err(LogError::Damaged),
            None => Ok(None),
        }
    }
}

pub(super) fn entries(db: &DB) -> &ColumnFamily {
    db.cf_handle("entries").expect("opened with all families")
}

/// The writes that remove all entries up to `upto`, and this one too.
pub(super) fn purging(db: &DB, upto: LogId) -> WriteBatch {
    let mut batch = WriteBatch::default();
    batch.put(PURGED, encode(&upto));
    batch.delete_range_cf(entries(db), 0u64.to_be_bytes(), (upto.index + 1).to_be_bytes());
    batch
}

pub(super) fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

pub(super) fn read_entry(bytes: &[u8]) -> Result<Entry, String> {
    decode(bytes).map_err(|error| format!("an entry is {error}"))
}
