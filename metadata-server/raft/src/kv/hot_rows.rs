//! A write-through cache of the rows that nearly every call or command reads: those of the cluster, of principals, buckets
//! and nodes, and the first rows of the queues that each write trims. It also knows which of them do not exist.
//!
//! A look-up in the database costs several blocks for each level, and a scan costs an iterator over all levels. With a
//! million files, most of the blocks that a stat looked up were for these rows.
//!
//! Owner: the state database, in memory only. Each write to such rows begins a generation, and changes the cached rows before
//! it reaches the database. A cached row says since which generation it has its value. A view uses it only if that generation
//! was written before the view was pinned, and adds rows only while no later one has begun. So it never sees a row of another
//! moment.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use metadata_core::kv::{KvError, KvPair, Space, WriteSet};
use metadata_core::rows::Kind;

/// With more rows, all are forgotten. A larger value is not cached.
const MOST_ROWS: usize = 8192;
const MOST_VALUE_BYTES: usize = 2048;
/// The kinds whose first rows are cached. Each ticket needs the signing keys.
const SCANNED: [Kind; 3] = [Kind::SigningKey, Kind::UploadTombstone, Kind::RequestByPosition];
/// So many of each. The scrub asks for more at once, so it always reads the database.
const FIRST_ROWS: usize = 128;

/// Never delete tickets, which `HashRows` must read from the database.
fn is_hot(space: Space, key: &[u8]) -> bool {
    let Some(kind) = Kind::of(key).filter(|_| space == Space::State) else { return false };
    (Kind::Principal..=Kind::BucketByName).contains(&kind)
        || matches!(
            kind,
            Kind::Meta
                | Kind::Node
                | Kind::Incarnation
                | Kind::IncarnationNumber
                | Kind::Recovery
                | Kind::BucketUsage
                | Kind::OwnerUsage
                | Kind::MasterKey
                | Kind::Lifecycle
                | Kind::BucketAccess
                | Kind::Cors
                | Kind::Feed
                | Kind::Notifications
                | Kind::RunningMoves
        )
}

fn fits(value: Option<&Bytes>) -> bool {
    value.is_none_or(|value| value.len() <= MOST_VALUE_BYTES)
}

/// Where the kind of this key stands in [`SCANNED`].
fn scanned_index(key: &[u8]) -> Option<usize> {
    SCANNED.iter().position(|kind| key.first() == Some(&(*kind as u8)))
}

#[derive(Default)]
pub(super) struct HotRows(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    /// The last generation that has begun, and the last that is in the database. Only apply writes such rows, so these
    /// differ by one at most.
    begun: u64,
    written: u64,
    rows: BTreeMap<Vec<u8>, CachedRow>,
    first_rows: [Option<FirstRows>; SCANNED.len()],
}

struct CachedRow {
    since: u64,
    /// None: there is no such row.
    value: Option<Bytes>,
}

/// The rows with which a kind begins.
struct FirstRows {
    since: u64,
    rows: Vec<KvPair>,
    /// The kind has no others.
    is_all: bool,
}

impl FirstRows {
    fn write(&mut self, generation: u64, key: &[u8], value: Option<&Bytes>) {
        match (self.rows.binary_search_by(|(known, _)| known[..].cmp(key)), value) {
            (Ok(at), Some(value)) => self.rows[at].1 = value.clone(),
            (Ok(at), None) => drop(self.rows.remove(at)),
            (Err(at), Some(value)) if at < self.rows.len() || self.is_all => {
                self.rows.insert(at, (Bytes::copy_from_slice(key), value.clone()));
                self.is_all &= self.rows.len() <= FIRST_ROWS;
                self.rows.truncate(FIRST_ROWS);
            }
            (Err(_), _) => return,
        }
        self.since = generation;
    }
}

/// A write to such rows is under way until this is dropped.
pub(super) struct Writing<'a> {
    rows: &'a HotRows,
    has_succeeded: bool,
}

impl Writing<'_> {
    pub fn succeeded(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut cache = self.rows.lock();
        if !self.has_succeeded {
            *cache = Cache { begun: cache.begun, ..Cache::default() };
        }
        cache.written = cache.begun;
    }
}

impl HotRows {
    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A view that is pinned after this call has all generations up to this one.
    pub fn generation(&self) -> u64 {
        self.lock().written
    }

    /// To be called before `writes` are written. The result is held until they are.
    pub fn writing(&self, writes: &WriteSet) -> Option<Writing<'_>> {
        let is_cached = |space: Space, key: &[u8]| {
            is_hot(space, key) || (space == Space::State && scanned_index(key).is_some())
        };
        let mut cached = writes.map.iter().filter(|((space, key), _)| is_cached(*space, key)).peekable();
        cached.peek()?;
        let mut cache = self.lock();
        cache.begun += 1;
        let since = cache.begun;
        for ((_, key), value) in cached {
            if !fits(value.as_ref()) {
                cache.rows.remove(key);
            } else if let Some(row) = cache.rows.get_mut(key) {
                *row = CachedRow { since, value: value.clone() };
            }
            if let Some(index) = scanned_index(key)
                && let Some(first) = &mut cache.first_rows[index]
            {
                first.write(since, key, value.as_ref());
            }
        }
        Some(Writing { rows: self, has_succeeded: false })
    }

    /// The row in a view with this generation, or with None the newest one. `read` reads it there, if it is not cached.
    pub fn get(
        &self,
        generation: Option<u64>,
        space: Space,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, KvError>,
    ) -> Result<Option<Bytes>, KvError> {
        if !is_hot(space, key) {
            return read();
        }
        let cache = self.lock();
        let generation = generation.unwrap_or(cache.written);
        if let Some(row) = cache.rows.get(key).filter(|row| row.since <= generation) {
            return Ok(row.value.clone());
        }
        drop(cache);
        let value = read()?;
        let mut cache = self.lock();
        if cache.begun == generation && fits(value.as_ref()) {
            if cache.rows.len() >= MOST_ROWS {
                cache.rows.clear();
            }
            cache.rows.insert(key.to_vec(), CachedRow { since: generation, value: value.clone() });
        }
        Ok(value)
    }

    /// The same for a scan of the state. `read` takes a limit.
    pub fn scan(
        &self,
        generation: Option<u64>,
        (from, to, limit): (&[u8], &[u8], usize),
        read: impl FnOnce(usize) -> Result<Vec<KvPair>, KvError>,
    ) -> Result<Vec<KvPair>, KvError> {
        let is_whole_kind = |_: &usize| from.len() == 1 && to.len() == 1 && to[0] == from[0] + 1;
        let Some(index) = scanned_index(from).filter(is_whole_kind).filter(|_| limit <= FIRST_ROWS) else {
            return read(limit);
        };
        let first_of = |rows: &[KvPair]| rows[..limit.min(rows.len())].to_vec();
        let cache = self.lock();
        let generation = generation.unwrap_or(cache.written);
        if let Some(first) = &cache.first_rows[index]
            && first.since <= generation
            && (first.is_all || first.rows.len() >= limit)
        {
            return Ok(first_of(&first.rows));
        }
        let is_present = cache.begun == generation;
        drop(cache);
        if !is_present {
            return read(limit);
        }
        let rows = read(FIRST_ROWS)?;
        let found = first_of(&rows);
        let mut cache = self.lock();
        if cache.begun == generation {
            cache.first_rows[index] =
                Some(FirstRows { since: generation, is_all: rows.len() < FIRST_ROWS, rows });
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use metadata_core::kv::{KvRead as _, MemoryKv};

    use super::*;

    const KEY: &[u8] = &[Kind::Bucket as u8, 1];

    fn put(key: &[u8], value: impl Into<Bytes>) -> WriteSet {
        let mut writes = WriteSet::default();
        writes.put(Space::State, key.to_vec(), value.into());
        writes
    }

    /// The row in a view that has `stored`.
    fn get(rows: &HotRows, generation: u64, stored: &'static str) -> Bytes {
        rows.get(Some(generation), Space::State, KEY, || Ok(Some(stored.into()))).unwrap().unwrap()
    }

    #[test]
    fn a_row_is_read_once_and_a_view_sees_no_later_write() {
        let rows = HotRows::default();
        let before = rows.generation();
        assert_eq!(get(&rows, before, "old"), "old");
        assert!(rows.writing(&put(&[Kind::Head as u8], "")).is_none());
        rows.writing(&put(&[Kind::Bucket as u8, 2], "other")).unwrap().succeeded();
        assert_eq!(get(&rows, before, "not read"), "old");

        let writing = rows.writing(&put(KEY, "new")).unwrap();
        // A view that is pinned during the write may have it or not.
        let during = rows.generation();
        assert_eq!(get(&rows, during, "either"), "either");
        writing.succeeded();
        assert_eq!(get(&rows, before, "old in a view"), "old in a view");
        assert_eq!(get(&rows, during, "either"), "either");
        assert_eq!(get(&rows, rows.generation(), "not read"), "new");
    }

    #[test]
    fn a_row_that_is_written_while_it_is_read_is_not_cached() {
        let rows = HotRows::default();
        let overtaken = || {
            rows.writing(&put(KEY, "new")).unwrap().succeeded();
            Ok(Some("old".into()))
        };
        assert_eq!(rows.get(None, Space::State, KEY, overtaken).unwrap().unwrap(), "old");
        assert_eq!(get(&rows, rows.generation(), "new"), "new");
    }

    #[test]
    fn a_failed_write_and_a_large_value_are_not_cached() {
        let rows = HotRows::default();
        get(&rows, rows.generation(), "old");
        drop(rows.writing(&put(KEY, "failed")));
        assert_eq!(get(&rows, rows.generation(), "stored"), "stored");
        rows.writing(&put(KEY, vec![0u8; MOST_VALUE_BYTES + 1])).unwrap().succeeded();
        assert_eq!(get(&rows, rows.generation(), "large"), "large");
    }

    #[test]
    fn a_queue_that_grows_and_is_trimmed_is_seldom_scanned() {
        const QUEUE: u8 = Kind::RequestByPosition as u8;
        let (rows, mut store, scans) = (HotRows::default(), MemoryKv::new(), Cell::new(0));
        let key = |number: u16| [&[QUEUE][..], &number.to_be_bytes()].concat();
        let (from, to): (&[u8], &[u8]) = (&[QUEUE], &[QUEUE + 1]);
        for number in 0..1000 {
            let mut writes = put(&key(number), "row");
            if let Some(old) = number.checked_sub(300) {
                writes.delete(Space::State, key(old));
            }
            rows.writing(&writes).unwrap().succeeded();
            store.apply(writes);
            let read = |limit| {
                scans.set(scans.get() + 1);
                store.scan(Space::State, from, to, limit)
            };
            assert_eq!(rows.scan(None, (from, to, 2), read), store.scan(Space::State, from, to, 2));
        }
        assert!(scans.get() < 10, "{} scans", scans.get());
        let long = rows.scan(None, (from, to, 256), |limit| store.scan(Space::State, from, to, limit));
        assert_eq!(long.unwrap().len(), 256);
    }

    #[test]
    fn other_rows_are_never_cached() {
        let rows = HotRows::default();
        for (space, kind) in
            [(Space::State, Kind::Head), (Space::State, Kind::PendingPurge), (Space::Inline, Kind::Bucket)]
        {
            for text in ["one", "two"] {
                assert_eq!(
                    rows.get(None, space, &[kind as u8], || Ok(Some(text.into()))).unwrap().unwrap(),
                    text
                );
            }
        }
    }
}
