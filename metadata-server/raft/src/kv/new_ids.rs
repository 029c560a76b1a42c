//! Knows that rows with new ids do not exist yet, without asking the database.
//!
//! Each small put looks up four rows that are nearly always missing: the result of the same request, and a manifest,
//! an upload and a file with the new id. RocksDB asks the filters of all tables that could have such a row, and with
//! many files there are many. But ids begin with the time, so a new row comes behind nearly all others of its kind.
//! Once it is known that there is no row between two keys, it is enough to remember what was written there since.
//!
//! Owner: the state database, in memory only. Rows are noted before they are written, and a gap between rows counts
//! only if nothing was written while it was looked for. So a row that exists is never taken for missing.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use metadata_core::kv::{KvError, Space, WriteSet};
use metadata_core::rows::Kind;

/// With more keys than this, all are forgotten. A key has up to 33 bytes.
const MOST_KEYS: usize = 16 * 1024;
/// Looking for a gap costs more than a look-up, and is of no use where ids are random. So after the first few gaps,
/// one is looked for in so many look-ups that nothing is known about.
const FIRST_GAPS: u64 = 8;
const LOOK_UPS_FOR_A_GAP: u64 = 64;

/// The beginning of a key with an id. New rows come behind the others with the same beginning. None for other keys.
fn beginning(space: Space, key: &[u8]) -> Option<&[u8]> {
    let length = match Kind::of(key) {
        Some(Kind::File | Kind::Manifest | Kind::Upload) => 1,
        // The id of the caller comes first.
        Some(Kind::Request) => 17,
        _ => return None,
    };
    key.get(..length).filter(|_| space == Space::State)
}

/// Two keys between which there is no row.
pub(super) type Gap = (Vec<u8>, Vec<u8>);

#[derive(Default)]
pub(super) struct NewIds(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// How many writes are under way, and how many have ended.
    writing: u32,
    written: u64,
    /// True: there is no row between this key and the next one here. Rows with these keys may exist or not.
    keys: BTreeMap<Vec<u8>, bool>,
    /// Look-ups that nothing was known about, and gaps that were looked for.
    unknown: u64,
    gaps: u64,
}

impl Known {
    fn is_missing(&self, key: &[u8]) -> bool {
        let upto_key = (Bound::Unbounded, Bound::Included(key));
        self.keys.range::<[u8], _>(upto_key).next_back().is_some_and(|(last, empty)| *empty && last != key)
    }

    /// To be called when a row was missing and that was not known.
    fn should_look_for_a_gap(&mut self) -> bool {
        self.unknown += 1;
        let now = self.gaps < FIRST_GAPS + self.unknown / LOOK_UPS_FOR_A_GAP;
        self.gaps += u64::from(now);
        now
    }

    fn note_gap(&mut self, (from, to): Gap) {
        // Rows with keys in between were deleted.
        for (_, empty) in self.keys.range_mut(from.clone()..to.clone()) {
            *empty = true;
        }
        self.keys.insert(from, true);
        self.keys.entry(to).or_insert(false);
    }

    fn note_row(&mut self, key: &[u8]) {
        if self.is_missing(key) {
            self.keys.insert(key.to_owned(), true);
        }
        if self.keys.len() > MOST_KEYS {
            *self = Self { writing: self.writing, written: self.written, ..Self::default() };
        }
    }
}

/// A write is under way until this is dropped.
pub(super) struct Writing<'a>(&'a NewIds);

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut known = self.0.lock();
        known.writing -= 1;
        known.written += 1;
    }
}

impl NewIds {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// To be called before `writes` are written. The result is held until they are.
    pub fn writing(&self, writes: &WriteSet) -> Writing<'_> {
        let mut known = self.lock();
        known.writing += 1;
        for ((space, key), value) in &writes.map {
            if value.is_some() && beginning(*space, key).is_some() {
                known.note_row(key);
            }
        }
        Writing(self)
    }

    /// The newest row with this key. `read` reads it from the database, unless it is known to be missing.
    /// `look_for_gap` finds the gap in which the key of a missing row lies, among the keys with the given beginning.
    pub fn get(
        &self,
        space: Space,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, KvError>,
        look_for_gap: impl FnOnce(&[u8]) -> Result<Option<Gap>, KvError>,
    ) -> Result<Option<Bytes>, KvError> {
        let Some(beginning) = beginning(space, key) else { return read() };
        let known = self.lock();
        if known.is_missing(key) {
            return Ok(None);
        }
        let before = known.written;
        drop(known);
        let row = read()?;
        let looks = row.is_none() && self.lock().should_look_for_a_gap();
        if looks && let Some(gap) = look_for_gap(beginning)? {
            let mut known = self.lock();
            if known.writing == 0 && known.written == before {
                known.note_gap(gap);
            }
        }
        Ok(row)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const FILE: u8 = Kind::File as u8;

    /// What was asked of a database in which no row is found.
    #[derive(Default)]
    struct Asked {
        rows: Cell<u32>,
        gaps: Cell<u32>,
    }

    impl Asked {
        fn get(&self, ids: &NewIds, key: &[u8], gap: (&[u8], &[u8])) {
            let read = || {
                self.rows.set(self.rows.get() + 1);
                Ok(None)
            };
            let look = |beginning: &[u8]| {
                assert!(key.starts_with(beginning));
                self.gaps.set(self.gaps.get() + 1);
                Ok(Some((gap.0.to_vec(), gap.1.to_vec())))
            };
            assert_eq!(ids.get(Space::State, key, read, look).unwrap(), None);
        }
    }

    fn put(keys: &[&[u8]]) -> WriteSet {
        let mut writes = WriteSet::default();
        for key in keys {
            writes.put(Space::State, key.to_vec(), Bytes::new());
        }
        writes
    }

    #[test]
    fn ids_behind_the_last_are_known_to_be_new() {
        let (ids, asked) = (NewIds::default(), Asked::default());
        let end: (&[u8], &[u8]) = (&[FILE, 4], &[FILE + 1]);
        asked.get(&ids, &[FILE, 6], end);
        assert_eq!((asked.rows.get(), asked.gaps.get()), (1, 1));
        for new in 7..20 {
            asked.get(&ids, &[FILE, new], end);
            drop(ids.writing(&put(&[&[FILE, new]])));
            // Between two new ones, and between the last old one and the first new one.
            asked.get(&ids, &[FILE, new, 1], end);
            asked.get(&ids, &[FILE, 5], end);
        }
        assert_eq!((asked.rows.get(), asked.gaps.get()), (1, 1));
        // These may exist: the last old one, one that was written since, one before the gap, and other kinds.
        for (number, key) in [&[FILE, 4][..], &[FILE, 9], &[FILE, 3], &[FILE + 1, 9]].into_iter().enumerate()
        {
            asked.get(&ids, key, (key, &[FILE + 2]));
            assert_eq!(asked.rows.get(), 2 + number as u32, "{key:?}");
        }
    }

    #[test]
    fn a_gap_in_which_something_was_written_meanwhile_does_not_count() {
        let ids = NewIds::default();
        let write = || drop(ids.writing(&put(&[&[FILE, 7]])));
        let gap = || Ok(Some((vec![FILE], vec![FILE + 1])));
        let (read, missing) = (Cell::new(0), || Ok(None));
        ids.get(Space::State, &[FILE, 5], missing, |_| {
            write();
            gap()
        })
        .unwrap();
        let under_way = ids.writing(&put(&[&[FILE, 8]]));
        ids.get(Space::State, &[FILE, 5], missing, |_| gap()).unwrap();
        drop(under_way);
        for place in [7, 8] {
            let found = || {
                read.set(read.get() + 1);
                Ok(Some(Bytes::new()))
            };
            assert!(ids.get(Space::State, &[FILE, place], found, |_| gap()).unwrap().is_some());
        }
        assert_eq!(read.get(), 2);
    }

    #[test]
    fn random_ids_cost_few_searches() {
        let (ids, asked) = (NewIds::default(), Asked::default());
        let look_ups = 64_000u32;
        for number in 0..look_ups {
            let id = number.wrapping_mul(0x9e37_79b9).to_be_bytes();
            let key = [&[FILE][..], &id].concat();
            let next = [&key[..], &[0]].concat();
            asked.get(&ids, &key, (&key[..4], &next));
            drop(ids.writing(&put(&[&key])));
        }
        assert!(asked.gaps.get() < look_ups / 50, "{} gaps were looked for", asked.gaps.get());
    }

    #[test]
    fn memory_is_bounded_and_the_end_is_soon_known_again() {
        let (ids, asked) = (NewIds::default(), Asked::default());
        let mut last = vec![FILE];
        for number in 0..3 * MOST_KEYS as u32 {
            let key = [&[FILE][..], &number.to_be_bytes()].concat();
            asked.get(&ids, &key, (&last, &[FILE + 1]));
            drop(ids.writing(&put(&[&key])));
            assert!(ids.lock().keys.len() <= MOST_KEYS);
            last = key;
        }
        assert!(asked.rows.get() < 10, "{} rows were looked up", asked.rows.get());
    }
}
