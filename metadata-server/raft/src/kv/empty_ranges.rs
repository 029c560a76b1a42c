//! A cache of key ranges without rows, among heads and the name index. `name_scans.rs` fills it and seeks past them.
//!
//! Owner: the state database, in memory only. Each write to such rows begins a generation, and cuts the keys that it puts out
//! of the ranges before it reaches the database. A range says since which generation it is empty, and older readers do not use
//! it. So the cache changes what a scan costs, but never what it finds.
//!
//! A walk over a million tombstones outlasts many writes. So their keys are journaled for as long as an older reader lives,
//! and are cut out of what that reader has found empty.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Beyond this, the half of the ranges that was used longest ago is evicted.
const MOST_RANGE_BYTES: usize = 8 << 20;
/// Beyond this, the journal is trimmed. If its readers need most of it, it is dropped, and they can add no range.
const MOST_JOURNAL_BYTES: usize = 8 << 20;
/// What an entry takes beside its keys, about.
const ENTRY_BYTES: usize = 96;

#[derive(Clone, Default)]
pub(super) struct EmptyRanges(Arc<Mutex<Cache>>);

#[derive(Default)]
struct Cache {
    /// The last generation that has begun, and the last that is in the database. Only apply writes such rows, so these
    /// differ by one at most.
    begun: u64,
    written: u64,
    /// By their first keys. They do not overlap.
    ranges: BTreeMap<Vec<u8>, EmptyRange>,
    range_bytes: usize,
    /// Counts the uses of ranges.
    uses: u64,
    /// How many readers each generation has.
    readers: BTreeMap<u64, usize>,
    /// The keys that the generations after `journal_since` have put, each with the last of these.
    journal: BTreeMap<Vec<u8>, u64>,
    journal_since: u64,
    journal_bytes: usize,
}

struct EmptyRange {
    /// Exclusive.
    end: Vec<u8>,
    since: u64,
    last_use: u64,
}

/// What is known of the keys from some key on.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Stretch {
    EmptyUntil(Vec<u8>),
    /// None: to the end.
    UnknownUntil(Option<Vec<u8>>),
}

/// Reads a state that has all generations up to its own, and perhaps later ones.
pub(super) struct RangeReader {
    ranges: EmptyRanges,
    generation: u64,
    /// The newest generation that its snapshot can have. None: it reads without a snapshot.
    newest: Option<u64>,
}

/// A write is under way until this is dropped.
pub(super) struct Writing<'a>(&'a EmptyRanges);

impl EmptyRanges {
    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// To be called before the snapshot or iterator is made that it is for.
    pub fn reader(&self) -> RangeReader {
        let mut cache = self.lock();
        let generation = cache.written;
        *cache.readers.entry(generation).or_default() += 1;
        RangeReader { ranges: self.clone(), generation, newest: None }
    }

    /// To be called before each write of such rows, also if it only deletes. The result is held until they are written.
    pub fn writing<'k>(&self, puts: impl Iterator<Item = &'k [u8]>) -> Writing<'_> {
        let mut cache = self.lock();
        cache.begun += 1;
        let generation = cache.begun;
        for key in puts {
            cache.cut(key);
            if cache.journal.insert(key.to_vec(), generation).is_none() {
                cache.journal_bytes += key.len() + ENTRY_BYTES;
            }
        }
        cache.evict();
        Writing(self)
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut cache = self.0.lock();
        cache.written = cache.begun;
        cache.trim_journal();
    }
}

impl RangeReader {
    /// To be called once its snapshot is made. Later writes then do not keep it from using the ranges that it finds.
    pub fn pinned(mut self) -> Self {
        let newest = self.ranges.lock().begun;
        self.newest = Some(newest);
        self
    }

    pub fn stretch(&self, from: &[u8]) -> Stretch {
        let mut cache = self.ranges.lock();
        let Some(start) = cache.covering(from).map(<[u8]>::to_vec) else {
            let next = cache.ranges.range::<[u8], _>((Excluded(from), Unbounded)).next();
            return Stretch::UnknownUntil(next.map(|(start, _)| start.clone()));
        };
        let mut range = cache.remove(&start);
        // A joined range is as young as its youngest part. So only parts are joined that the same readers can use.
        let oldest = cache.oldest_reader();
        while cache
            .ranges
            .get(&range.end)
            .is_some_and(|next| next.since.max(oldest) == range.since.max(oldest))
        {
            let next = cache.remove(&range.end);
            (range.end, range.since) = (next.end, range.since.max(next.since));
        }
        cache.uses += 1;
        range.last_use = cache.uses;
        let (end, since) = (range.end.clone(), range.since);
        cache.insert(start, range);
        if since <= self.generation { Stretch::EmptyUntil(end) } else { Stretch::UnknownUntil(Some(end)) }
    }

    /// This reader has found no row with `from <= key < to`.
    pub fn found_empty(&self, from: &[u8], to: &[u8]) {
        let mut cache = self.ranges.lock();
        if cache.journal_since > self.generation || cache.covering(from).is_some() {
            return;
        }
        // Another reader may have added a part of it meanwhile.
        let next = cache.ranges.range::<[u8], _>((Excluded(from), Unbounded)).next();
        let end = next.map_or(to, |(start, _)| to.min(start)).to_vec();
        cache.uses += 1;
        // Rows may have been deleted up to the newest generation that the reader can have seen.
        let range = EmptyRange { end, since: self.newest.unwrap_or(cache.begun), last_use: cache.uses };
        cache.insert(from.to_vec(), range);
        let journal = std::mem::take(&mut cache.journal);
        let puts = journal.range::<[u8], _>((Included(from), Excluded(to)));
        puts.filter(|(_, generation)| **generation > self.generation).for_each(|(key, _)| cache.cut(key));
        cache.journal = journal;
        cache.evict();
    }
}

impl Drop for RangeReader {
    fn drop(&mut self) {
        let mut cache = self.ranges.lock();
        let count = cache.readers.get_mut(&self.generation).expect("counted when it was made");
        *count -= 1;
        if *count == 0 {
            cache.readers.remove(&self.generation);
        }
    }
}

impl Cache {
    /// No reader of an older generation lives, or can be made.
    fn oldest_reader(&self) -> u64 {
        self.readers.first_key_value().map_or(self.written, |(generation, _)| *generation)
    }

    fn trim_journal(&mut self) {
        let oldest = self.oldest_reader();
        if oldest < self.written && self.journal_bytes <= MOST_JOURNAL_BYTES {
            return;
        }
        self.journal.retain(|_, generation| *generation > oldest);
        self.journal_bytes = self.journal.keys().map(|key| key.len() + ENTRY_BYTES).sum();
        if self.journal_bytes > MOST_JOURNAL_BYTES / 2 {
            (self.journal, self.journal_bytes, self.journal_since) = (BTreeMap::new(), 0, self.written);
        }
    }

    /// The first key of the range that has this one.
    fn covering(&self, key: &[u8]) -> Option<&[u8]> {
        let (start, range) = self.ranges.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        (*key < *range.end).then_some(start)
    }

    fn insert(&mut self, start: Vec<u8>, range: EmptyRange) {
        if start < range.end {
            self.range_bytes += start.len() + range.end.len() + ENTRY_BYTES;
            self.ranges.insert(start, range);
        }
    }

    fn remove(&mut self, start: &[u8]) -> EmptyRange {
        let range = self.ranges.remove(start).expect("found under the same lock");
        self.range_bytes -= start.len() + range.end.len() + ENTRY_BYTES;
        range
    }

    /// Takes this key out of its range.
    fn cut(&mut self, key: &[u8]) {
        let Some(start) = self.covering(key).map(<[u8]>::to_vec) else { return };
        let range = self.remove(&start);
        self.insert(start, EmptyRange { end: key.to_vec(), ..range });
        // Ascending puts leave a useless range between each two. These rank ever lower, so they are evicted first.
        let last_use = range.last_use.saturating_sub(1);
        self.insert([key, &[0]].concat(), EmptyRange { last_use, ..range });
    }

    fn evict(&mut self) {
        if self.range_bytes <= MOST_RANGE_BYTES {
            return;
        }
        let mut ranges: Vec<_> = std::mem::take(&mut self.ranges).into_iter().collect();
        ranges.sort_by_key(|(_, range)| std::cmp::Reverse(range.last_use));
        self.range_bytes = 0;
        for (start, range) in ranges {
            if self.range_bytes >= MOST_RANGE_BYTES / 2 {
                break;
            }
            self.insert(start, range);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(ranges: &EmptyRanges, key: &[u8]) {
        drop(ranges.writing([key].into_iter()));
    }

    fn empty_until(end: &[u8]) -> Stretch {
        Stretch::EmptyUntil(end.to_vec())
    }

    #[test]
    fn what_is_put_during_a_walk_is_cut_out_of_its_range() {
        let ranges = EmptyRanges::default();
        let under_way = ranges.writing([&b"c"[..]].into_iter());
        let walker = ranges.reader();
        drop(under_way);
        put(&ranges, b"f");
        walker.found_empty(b"a", b"z");
        let reader = ranges.reader();
        assert_eq!(reader.stretch(b"a"), empty_until(b"c"));
        assert_eq!(reader.stretch(b"c"), Stretch::UnknownUntil(Some(b"c\0".to_vec())));
        assert_eq!(reader.stretch(b"d"), empty_until(b"f"));
        assert_eq!(reader.stretch(b"g"), empty_until(b"z"));
    }

    /// One list scans many times, and walked the same tombstones each time if anything was written meanwhile.
    #[test]
    fn a_view_uses_the_range_that_it_has_found() {
        let ranges = EmptyRanges::default();
        let view = ranges.reader().pinned();
        put(&ranges, b"0");
        view.found_empty(b"a", b"z");
        assert_eq!(view.stretch(b"a"), empty_until(b"z"));
    }

    #[test]
    fn a_range_that_grows_stays_useful_to_an_older_reader() {
        let ranges = EmptyRanges::default();
        ranges.reader().found_empty(b"a", b"m");
        let old = ranges.reader();
        drop(ranges.writing(std::iter::empty()));
        let new = ranges.reader();
        new.found_empty(b"m", b"n");
        assert_eq!((new.stretch(b"a"), new.stretch(b"m")), (empty_until(b"m"), empty_until(b"n")));
        assert_eq!(old.stretch(b"a"), empty_until(b"m"));
        assert_eq!(old.stretch(b"m"), Stretch::UnknownUntil(Some(b"n".to_vec())));
        drop(old);
        assert_eq!(new.stretch(b"a"), empty_until(b"n"));
    }

    #[test]
    fn memory_is_bounded_and_a_reader_that_the_journal_has_lost_adds_nothing() {
        let ranges = EmptyRanges::default();
        let old = ranges.reader();
        old.found_empty(b"a", b"z");
        put(&ranges, b"0");
        for number in 0..10_000 {
            put(&ranges, format!("m{number:01000}").as_bytes());
        }
        let cache = ranges.lock();
        assert!(cache.range_bytes <= MOST_RANGE_BYTES && cache.journal_bytes <= MOST_JOURNAL_BYTES);
        drop(cache);
        old.found_empty(b"0", b"1");
        let reader = ranges.reader();
        assert_eq!(reader.stretch(b"0"), Stretch::UnknownUntil(Some(b"a".to_vec())));
        assert!(matches!(reader.stretch(b"a"), Stretch::EmptyUntil(_)), "the useful range was evicted");
    }
}
