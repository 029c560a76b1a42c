//! The log: entries, vote and bounds in a RocksDB of their own, every write synced.
//!
//! Entries, votes and removals are acknowledged only after fsync. Old entries are removed only after the state that
//! has them is durable. The first write that fails stops the member, and nothing is acknowledged after it. A full
//! disk would be such a failure, so [`Space`] looks at the disk before each write, and deletes the ballast if a write
//! fails all the same.
//!
//! An append returns before its fsync (`append_queue.rs`), so a leader replicates an entry while it syncs it. Nothing else sees
//! such an entry: it is not applied and not in the [`Bounds`] until it is synced, and votes and removals wait for it.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_proto::v1::DiskRoom;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, LogState, OptionalSend, RaftLogReader};
use rocksdb::{DB, ReadOptions, WriteBatch};
use tokio::time::Instant;

use super::append_queue::AppendQueue;
use super::log_cache::Cache;
use super::raw_log::{Bounds, COMMITTED, LogError, RawLog, VOTE, entries, purging, read_entry, synced};
use super::witness::WitnessFile;
use crate::kv::{Damage, buffered_bytes, rewrite_tables};
use crate::space::{Database, Space, log_allowance, spare};
use crate::types::{Entry, LogId, TypeConfig, Vote, decode, encode, payload_bytes};

/// Bytes of entries in one AppendEntries, unless a single entry is larger.
const REPLICATION_BYTES: usize = 1 << 20;

/// Says when old entries of the log may be removed.
#[async_trait::async_trait]
pub trait PurgeGate: Send + Sync {
    /// Returns when the state up to `upto` would survive a power loss.
    async fn durable(&self, upto: LogId) -> io::Result<()>;
}

/// A handle; clones share the log.
#[derive(Clone)]
pub struct LogStore {
    log: Arc<Log>,
}

struct Log {
    db: DB,
    damage: Damage,
    queue: AppendQueue,
    witness: WitnessFile,
    gate: Arc<dyn PurgeGate>,
    space: Arc<Space>,
    bounds: Mutex<Bounds>,
    cache: Mutex<Cache>,
    /// Entry bytes appended since the process started.
    appended: AtomicU64,
    accepted_end: AtomicU64,
    committed_end: AtomicU64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LogStore {
    pub fn new(
        raw: RawLog,
        witness: WitnessFile,
        gate: Arc<dyn PurgeGate>,
        space: Arc<Space>,
    ) -> Result<Self, LogError> {
        let bounds = raw.bounds()?;
        let log = Log {
            queue: AppendQueue::default(),
            db: raw.db,
            damage: raw.damage,
            witness,
            gate,
            space,
            bounds: Mutex::new(bounds),
            cache: Mutex::default(),
            appended: AtomicU64::new(0),
            accepted_end: AtomicU64::new(0),
            committed_end: AtomicU64::new(0),
        };
        Ok(Self { log: Arc::new(log) })
    }

    pub fn bounds(&self) -> Bounds {
        *lock(&self.log.bounds)
    }

    /// The index behind the entry that was appended last since the start, synced or not. No follower has a later one from here.
    pub fn accepted_end(&self) -> u64 {
        self.log.accepted_end.load(Ordering::SeqCst)
    }

    /// The index behind the last entry that Raft has called committed since the start.
    pub fn committed_end(&self) -> u64 {
        self.log.committed_end.load(Ordering::Acquire)
    }

    /// Entries from index `from` on, as many as one AppendEntries would carry; none at the end. Blocks.
    pub fn read_from(&self, from: u64) -> io::Result<Vec<Entry>> {
        self.log.read(from, u64::MAX, REPLICATION_BYTES)
    }

    /// Writes the whole log again, so that no file has entries any more that were removed. Blocks.
    pub fn rewrite(&self) -> io::Result<()> {
        let db = &self.log.db;
        let families = [entries(db), db.cf_handle("default").expect("every database has it")];
        // A new WAL begins with each, so that the old ones are deleted.
        for family in families {
            db.flush_cf(family).map_err(|error| self.log.failed(error))?;
        }
        rewrite_tables(db, entries(db), None, None).map_err(io::Error::other)
    }

    /// About how much room the entries between two indexes take in tables; the write buffers do not count. Blocks.
    pub fn bytes_between(&self, from: u64, to: u64) -> u64 {
        let (db, from, to) = (&self.log.db, from.to_be_bytes(), to.to_be_bytes());
        db.get_approximate_sizes_cf(entries(db), &[rocksdb::Range::new(&from, &to)]).iter().sum()
    }

    fn room(&self) -> Option<DiskRoom> {
        self.log.space.room_of(Database::Log)
    }

    /// The index up to which entries must be purged, so that the rest is no more than the disk allows. None: all may stay.
    /// Blocks.
    pub fn excess(&self) -> Option<u64> {
        let allowance = log_allowance(&self.room()?);
        let fits_from = |index| self.bytes_between(index, u64::MAX) <= allowance;
        let bounds = self.bounds();
        let (mut low, mut high) = (bounds.purged.next_index(), bounds.last.next_index());
        if fits_from(low) {
            return None;
        }
        while low + 1 < high {
            let middle = low.midpoint(high);
            if fits_from(middle) {
                high = middle;
            } else {
                low = middle;
            }
        }
        Some(low)
    }

    /// Purges the excess before Raft starts, if there may be no space to apply the log again. The state must have `applied` on
    /// its disk. Blocks.
    pub(super) fn purge_excess(&self, applied: LogId) -> io::Result<()> {
        if self.room().is_none_or(|room| self.bytes_between(0, u64::MAX) <= spare(&room)) {
            return Ok(());
        }
        if let Some(upto) = self.excess().map(|excess| excess.min(applied.index))
            && let Some(entry) = self.log.read(upto, upto + 1, usize::MAX)?.first()
        {
            self.log.purge(entry.log_id)?;
        }
        Ok(())
    }

    /// Purged entries stay in their tables until new entries cause a compaction. A disk that is full gets few. Blocks.
    pub fn free_purged(&self) {
        // A compaction that meets damage would end all writes.
        if self.log.damage.is_found() {
            return;
        }
        let Some(room) = self.room() else { return };
        let first = self.bounds().purged.next_index();
        if self.bytes_between(0, first) > spare(&room).max(log_allowance(&room) / 2)
            && self.bytes_between(first, u64::MAX) < room.free / 2
            && let Err(error) = self.rewrite()
        {
            tracing::warn!(%error, "purged entries stay until compaction");
        }
    }

    /// The bytes that the next flush writes, at most.
    pub fn buffered_bytes(&self) -> u64 {
        buffered_bytes(&self.log.db, entries(&self.log.db))
    }

    pub fn appended_bytes(&self) -> u64 {
        self.log.appended.load(Ordering::Relaxed)
    }

    /// Runs `work` on the log where it may block.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Log) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let log = Arc::clone(&self.log);
        tokio::task::spawn_blocking(move || work(&log)).await.map_err(io::Error::other)?
    }

    fn start_writer(&self) {
        let log = Arc::clone(&self.log);
        tokio::task::spawn_blocking(move || log.queue.write_all(|new, committed| log.append(new, committed)));
    }

    /// Returns when the entries before the index `end` are synced, as far as they were appended.
    async fn synced_before(&self, end: u64) -> io::Result<()> {
        self.log.queue.written(|| self.bounds().last.next_index() >= end).await
    }

    pub async fn all_synced(&self) -> io::Result<()> {
        self.log.queue.written(|| false).await
    }

    /// For how long the current append has waited for the disk. None: there is none.
    pub fn syncing_for(&self) -> Option<Duration> {
        self.log.queue.writing_for()
    }

    /// An append whose fsync ends when the result is called.
    #[cfg(test)]
    pub fn append_to_hung_disk(&self, new: Vec<Entry>) -> Box<dyn FnOnce() + Send> {
        self.log.accept(&new);
        assert!(self.log.queue.push(new, IOFlushed::noop()));
        let log = Arc::clone(&self.log);
        Box::new(move || log.queue.write_all(|new, committed| log.append(new, committed)))
    }

    async fn read(&self, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        if from >= to {
            return Ok(Vec::new());
        }
        if let Some(found) = self.log.cached(from, to, max_bytes) {
            return Ok(found);
        }
        self.synced_before(to).await?;
        self.blocking(move |log| log.read(from, to, max_bytes)).await
    }
}

impl Log {
    fn failed(&self, error: rocksdb::Error) -> io::Error {
        self.damage.note(&error);
        io::Error::other(error)
    }

    /// The range from memory, if its first entry is there.
    fn cached(&self, from: u64, to: u64, max_bytes: usize) -> Option<Vec<Entry>> {
        lock(&self.cache).read(from, to, max_bytes)
    }

    fn read(&self, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to.to_be_bytes());
        let mut rows = self.db.raw_iterator_cf_opt(entries(&self.db), options);
        rows.seek(from.to_be_bytes());
        let mut out: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        while let Some((key, value)) = rows.item() {
            bytes += value.len();
            if bytes > max_bytes && !out.is_empty() {
                break;
            }
            let entry = read_entry(value).map_err(io::Error::other)?;
            if key != entry.log_id.index.to_be_bytes() {
                return Err(io::Error::other(format!("entry {} is under a foreign key", entry.log_id)));
            }
            out.push(entry);
            rows.next();
        }
        rows.status().map_err(|error| self.failed(error))?;
        Ok(out)
    }

    /// All writes go this way while the member runs. They are synced.
    fn write(&self, batch: WriteBatch) -> io::Result<()> {
        let _pending = self.space.stalls().begin();
        self.space.before_write(Database::Log, || buffered_bytes(&self.db, entries(&self.db)));
        self.db.write_opt(batch, &synced()).map_err(|error| {
            self.space.failed(&error);
            self.failed(error)
        })
    }

    /// Makes entries readable for replication.
    fn accept(&self, new: &[Entry]) {
        let mut cache = lock(&self.cache);
        for entry in new {
            if let EntryPayload::Normal(data) = &entry.payload
                && let Some(reached) = &data.reached_log
            {
                reached.store(true, Ordering::Release);
            }
            self.accepted_end.store(entry.log_id.index + 1, Ordering::SeqCst);
            cache.put(entry.clone(), size_of::<Entry>() + payload_bytes(entry));
        }
    }

    /// Not synced, because a member hears this from the leader again. The sync of the next append makes it durable.
    fn save_committed(&self, committed: LogId) -> io::Result<()> {
        let _pending = self.space.stalls().begin();
        self.db.put(COMMITTED, encode(&committed)).map_err(io::Error::other)
    }

    fn append(&self, new: &[Entry], committed: Option<LogId>) -> io::Result<()> {
        let Some(last) = new.last().map(|entry| entry.log_id) else {
            return committed.map_or(Ok(()), |committed| self.save_committed(committed));
        };
        let mut next = lock(&self.bounds).last.map_or(new[0].log_id.index, |last| last.index + 1);
        let mut batch = WriteBatch::default();
        let mut sizes = Vec::with_capacity(new.len());
        for entry in new {
            let index = entry.log_id.index;
            if index > next {
                return Err(io::Error::other(format!("entry {index} would leave a hole before it: {next}")));
            }
            next = index + 1;
            let bytes = encode(entry);
            batch.put_cf(entries(&self.db), index.to_be_bytes(), &bytes);
            sizes.push(bytes.len());
        }
        if let Some(committed) = committed {
            batch.put(COMMITTED, encode(&committed));
        }
        let began = Instant::now();
        self.write(batch)?;
        metrics::histogram!("fs_raft_append_duration_seconds").record(began.elapsed());
        for size in &sizes {
            metrics::histogram!("fs_raft_entry_bytes").record(*size as f64);
        }
        self.appended.fetch_add(sizes.iter().sum::<usize>() as u64, Ordering::Relaxed);
        lock(&self.bounds).last = Some(last);
        self.witness.note(Some(last))
    }

    fn save_vote(&self, vote: Vote) -> io::Result<()> {
        // The witness may be on another disk than the log.
        let _pending = self.space.stalls().begin();
        let mut batch = WriteBatch::default();
        batch.put(VOTE, encode(&vote));
        self.write(batch)?;
        self.witness.commit(|witness| witness.vote = Some(vote))?;
        lock(&self.bounds).vote = Some(vote);
        Ok(())
    }

    fn truncate(&self, since: u64) -> io::Result<()> {
        let bounds = *lock(&self.bounds);
        if since >= bounds.last.next_index() {
            return Ok(());
        }
        let before = match since.checked_sub(1) {
            Some(index) => self.read(index, since, usize::MAX)?.first().map(|entry| entry.log_id),
            None => None,
        };
        let last = before.or(bounds.purged).filter(|last| bounds.last.is_some_and(|end| *last <= end));
        // The witness is written first, because it must never say more than the log has.
        self.witness.commit(|witness| witness.last = last)?;
        let mut batch = WriteBatch::default();
        // The end of a range is exclusive; index u64::MAX does not occur.
        batch.delete_range_cf(entries(&self.db), since.to_be_bytes(), u64::MAX.to_be_bytes());
        self.write(batch)?;
        lock(&self.cache).forget_from(since);
        lock(&self.bounds).last = last;
        Ok(())
    }

    fn purge(&self, upto: LogId) -> io::Result<()> {
        let mut bounds = *lock(&self.bounds);
        self.write(purging(&self.db, upto))?;
        // Whole tables are deleted at once. Compaction removes what is left of the range. Unlike the range in the
        // batch above, this one includes its end.
        let (first, last) = (0u64.to_be_bytes(), upto.index.to_be_bytes());
        if let Err(error) = self.db.delete_file_in_range_cf(entries(&self.db), first, last) {
            tracing::warn!(%error, "purged log files stay until compaction");
        }
        lock(&self.cache).forget_upto(upto.index);
        bounds.purged = Some(upto);
        if bounds.last.is_none_or(|last| last.index <= upto.index) {
            bounds.last = Some(upto);
        }
        *lock(&self.bounds) = bounds;
        self.witness.note(bounds.last)
    }
}

fn edges(range: impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// Apply reads this way. It waits for the fsync, so the state never has an entry that the log could still lose.
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let (from, to) = edges(range);
        self.synced_before(to).await?;
        self.read(from, to, usize::MAX).await
    }

    /// Replication reads this way.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, REPLICATION_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.bounds().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.all_synced().await?;
        let bounds = self.bounds();
        Ok(LogState { last_purged_log_id: bounds.purged, last_log_id: bounds.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        self.all_synced().await?;
        self.blocking(move |log| log.save_vote(vote)).await
    }

    /// Holds openraft's core until the entry is synced here too. A leader whose disk hangs can apply nothing, and this way it
    /// sends no heartbeats either, so the others elect another one.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        self.log.committed_end.fetch_max(committed.index + 1, Ordering::AcqRel);
        self.synced_before(committed.index + 1).await?;
        // Even a write without fsync blocks on a frozen file system, and this thread may have to answer Hello.
        if self.log.queue.push_committed(committed) {
            self.start_writer();
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.all_synced().await?;
        let Some(bytes) = self.log.db.get(COMMITTED).map_err(io::Error::other)? else { return Ok(None) };
        let committed: LogId = decode(&bytes).map_err(io::Error::other)?;
        // It may be ahead of the log if entries were lost that had not been synced, and so not acknowledged.
        Ok(Some(committed).min(self.bounds().last))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let new: Vec<Entry> = entries.into_iter().collect();
        self.log.accept(&new);
        if self.log.queue.push(new, callback) {
            self.start_writer();
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.all_synced().await?;
        self.blocking(move |log| log.truncate(last.next_index())).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.all_synced().await?;
        self.log.gate.durable(log_id).await?;
        self.blocking(move |log| log.purge(log_id)).await
    }
}
