//! Keeps the rows of principals and buckets in memory, and that of the cluster itself, because nearly every call and
//! every command read some of them, and they change rarely.
//!
//! A look-up in the database costs several blocks for each level. With a million files, most of the blocks that a stat
//! looked up were for these rows.
//!
//! Owner: the state database, in memory only. Each write to such a row begins a new generation and forgets all rows. A
//! view knows the generation of its moment, and uses and keeps rows only while this is still the present generation. So
//! it never sees a row of another moment.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use metadata_core::kv::{KvError, KvPair, Space, WriteSet};
use metadata_core::rows::Kind;

/// The first bytes of the keys of principals and buckets.
const KINDS: RangeInclusive<u8> = Kind::Principal as u8..=Kind::BucketByName as u8;
/// The key of the row with the cluster's identity and feature level.
const CLUSTER: &[u8] = &[Kind::Meta as u8, 0];
/// More are not kept. A row has some hundred bytes.
const MOST_ROWS: usize = 4096;

fn is_kept(space: Space, key: &[u8]) -> bool {
    space == Space::State && (key == CLUSTER || key.first().is_some_and(|kind| KINDS.contains(kind)))
}

#[derive(Default)]
pub(super) struct HotRows(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    generation: u64,
    /// Writes to such rows that are under way.
    writing: u32,
    /// None: there is no such row.
    rows: BTreeMap<Vec<u8>, Option<Bytes>>,
    signing_keys: Option<KeptScan>,
}

struct KeptScan {
    from: Vec<u8>,
    to: Vec<u8>,
    limit: usize,
    rows: Vec<KvPair>,
}

/// A write to such rows is under way until this is dropped.
pub(super) struct Writing<'a>(&'a HotRows);

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.0.lock().writing -= 1;
    }
}

impl HotRows {
    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The present generation. None while such rows are being written.
    pub fn generation(&self) -> Option<u64> {
        let kept = self.lock();
        (kept.writing == 0).then_some(kept.generation)
    }

    /// To be called before `writes` are written. The result is held until they are.
    pub fn writing(&self, writes: &WriteSet) -> Option<Writing<'_>> {
        if !writes.map.keys().any(|(space, key)| is_kept(*space, key)) {
            return None;
        }
        let mut kept = self.lock();
        kept.writing += 1;
        kept.generation += 1;
        kept.rows.clear();
        kept.signing_keys = None;
        Some(Writing(self))
    }

    /// The row at the moment with this generation. `read` reads it from the database, if it is not kept.
    pub fn get(
        &self,
        generation: Option<u64>,
        space: Space,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, KvError>,
    ) -> Result<Option<Bytes>, KvError> {
        let Some(generation) = generation.filter(|_| is_kept(space, key)) else { return read() };
        let kept = self.lock();
        if kept.generation == generation
            && let Some(row) = kept.rows.get(key)
        {
            return Ok(row.clone());
        }
        drop(kept);
        let row = read()?;
        let mut kept = self.lock();
        if kept.generation == generation {
            if kept.rows.len() >= MOST_ROWS {
                kept.rows.clear();
            }
            kept.rows.insert(key.to_vec(), row.clone());
        }
        Ok(row)
    }

    /// The same for a scan of the state. The last one of the signing keys is kept, because each ticket needs it.
    pub fn scan(
        &self,
        generation: Option<u64>,
        (from, to, limit): (&[u8], &[u8], usize),
        read: impl FnOnce() -> Result<Vec<KvPair>, KvError>,
    ) -> Result<Vec<KvPair>, KvError> {
        const FIRST: &[u8] = &[Kind::SigningKey as u8];
        const END: &[u8] = &[Kind::SigningKey as u8 + 1];
        let Some(generation) = generation.filter(|_| FIRST <= from && to <= END) else { return read() };
        let kept = self.lock();
        if kept.generation == generation
            && let Some(scan) = &kept.signing_keys
            && (&scan.from[..], &scan.to[..], scan.limit) == (from, to, limit)
        {
            return Ok(scan.rows.clone());
        }
        drop(kept);
        let rows = read()?;
        let mut kept = self.lock();
        if kept.generation == generation {
            kept.signing_keys =
                Some(KeptScan { from: from.to_vec(), to: to.to_vec(), limit, rows: rows.clone() });
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use metadata_core::rows::key_bytes;
    use metadata_core::rows::meta::{Clock, ClusterMeta, Field};

    use super::*;

    const KEY: &[u8] = &[Kind::Bucket as u8, 1];

    fn row(text: &'static str) -> Result<Option<Bytes>, KvError> {
        Ok(Some(Bytes::from_static(text.as_bytes())))
    }

    #[test]
    fn a_row_is_read_once_and_again_after_a_write() {
        let rows = HotRows::default();
        let get = |generation, text| rows.get(generation, Space::State, KEY, || row(text)).unwrap().unwrap();
        let before = rows.generation();
        assert_eq!(get(before, "old"), "old");
        assert_eq!(get(before, "not read"), "old");
        let mut writes = WriteSet::default();
        writes.put(Space::State, vec![Kind::Head as u8], Bytes::new());
        assert!(rows.writing(&writes).is_none());
        assert_eq!(get(before, "not read"), "old");

        writes.delete(Space::State, KEY.to_vec());
        let writing = rows.writing(&writes);
        // Nothing is known of a moment during the write, and a view from before it reads for itself.
        assert_eq!(rows.generation(), None);
        assert_eq!(get(None, "any"), "any");
        assert_eq!(get(before, "old in a view"), "old in a view");
        drop(writing);
        let after = rows.generation();
        assert_eq!(get(after, "new"), "new");
        assert_eq!(get(before, "old in a view"), "old in a view");
        assert_eq!(get(after, "not read"), "new");
    }

    /// It was looked up twice for each command. It is older than all files, so it lay below all of them.
    #[test]
    fn the_row_of_the_cluster_is_kept_and_its_neighbours_are_not() {
        assert_eq!(CLUSTER, key_bytes::<ClusterMeta>(&Field));
        assert!(is_kept(Space::State, CLUSTER));
        assert!(!is_kept(Space::State, &key_bytes::<Clock>(&Field)));
    }

    #[test]
    fn the_signing_keys_are_scanned_once_and_again_after_a_write() {
        const FIRST: u8 = Kind::SigningKey as u8;
        let rows = HotRows::default();
        let scan = |generation, end: u8, stored: usize| {
            let read = || Ok(vec![(Bytes::new(), Bytes::new()); stored]);
            rows.scan(generation, (&[FIRST][..], &[end][..], 10), read).unwrap().len()
        };
        let before = rows.generation();
        assert_eq!([scan(before, FIRST + 1, 1), scan(before, FIRST + 1, 2)], [1, 1]);
        assert_eq!([scan(before, FIRST + 2, 3), scan(before, FIRST + 2, 4)], [3, 4]);
        let mut writes = WriteSet::default();
        writes.put(Space::State, vec![FIRST, 1], Bytes::new());
        drop(rows.writing(&writes));
        assert_eq!([scan(before, FIRST + 1, 5), scan(rows.generation(), FIRST + 1, 6)], [5, 6]);
        assert_eq!(scan(before, FIRST + 1, 7), 7);
    }

    #[test]
    fn other_rows_are_never_kept() {
        let rows = HotRows::default();
        for (space, kind) in
            [(Space::State, Kind::Head), (Space::State, Kind::Meta), (Space::Inline, Kind::Bucket)]
        {
            for text in ["one", "two"] {
                let found = rows.get(rows.generation(), space, &[kind as u8], || row(text)).unwrap().unwrap();
                assert_eq!(found, text);
            }
        }
    }
}
