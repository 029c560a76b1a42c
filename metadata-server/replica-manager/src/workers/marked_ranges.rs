//! The ranges of keys in which the pass over all chunks (`census.rs`) has found work for another worker.
//!
//! They are hints: that worker reads the rows again, at its own pace. So one that is slow or paused holds up neither the pass nor the
//! other worker, and loses nothing. Owner: the workers of one leadership, in memory.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_types::DfsError;
use dfs_types::limits::MAX_CHUNKS_PER_BACKGROUND_COMMAND;
use metadata_core::kv::KvRead;
use metadata_core::query::{self, ChunkView};
use metadata_core::rows::ChunkKey;

/// Beyond so many, a range is joined with a neighbour, and the rows between them are read too.
const MAX_RANGES: usize = 16_384;

/// Cheap to clone; all clones share the ranges.
#[derive(Clone, Default)]
pub(super) struct MarkedRanges(Arc<Mutex<Ranges>>);

#[derive(Default)]
struct Ranges {
    /// The first and last key of each. They do not overlap.
    ends: BTreeMap<ChunkKey, ChunkKey>,
    /// The first key of the one that was taken last. They are taken in a circle, so one that keeps failing starves no other.
    cursor: Option<ChunkKey>,
}

impl MarkedRanges {
    fn lock(&self) -> MutexGuard<'_, Ranges> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn is_empty(&self) -> bool {
        self.lock().ends.is_empty()
    }

    /// Marks the range from the first to the last of these chunks of one page.
    pub fn mark<'c>(&self, chunks: impl IntoIterator<Item = &'c ChunkView>) {
        // A page has a shard at the key of its chunk.
        let key_of = |chunk: &ChunkView| chunk.parent_stripe().map_or(chunk.key, |stripe| stripe.chunk);
        let mut keys = chunks.into_iter().map(key_of);
        if let Some(first) = keys.next() {
            let last = keys.last().unwrap_or(first);
            self.lock().insert(first..=last);
        }
    }

    /// The next page of marked chunks, whose mark ends with this.
    pub fn take_page(&self, kv: &dyn KvRead) -> Result<Vec<ChunkView>, DfsError> {
        let Some(keys) = self.lock().take() else { return Ok(Vec::new()) };
        let page = query::range_page(kv, &keys, MAX_CHUNKS_PER_BACKGROUND_COMMAND, None);
        if let Some(rest) = page.as_ref().map_or(Some(keys), |page| page.rest.clone()) {
            self.lock().insert(rest);
        }
        Ok(page?.chunks)
    }
}

impl Ranges {
    fn insert(&mut self, keys: RangeInclusive<ChunkKey>) {
        let (mut first, mut last) = keys.into_inner();
        if self.ends.len() >= MAX_RANGES {
            match self.ends.range(..first).next_back() {
                Some((before, _)) => first = *before,
                None => last = self.ends.keys().next().map_or(last, |behind| last.max(*behind)),
            }
        }
        while let Some((&start, &end)) = self.ends.range(..=last).next_back()
            && end >= first
        {
            self.ends.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        self.ends.insert(first, last);
    }

    fn take(&mut self) -> Option<RangeInclusive<ChunkKey>> {
        let behind = (self.cursor.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let (&first, &last) = self.ends.range(behind).next().or(self.ends.first_key_value())?;
        self.ends.remove(&first);
        self.cursor = Some(first);
        Some(first..=last)
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    fn keys(first: usize, last: usize) -> RangeInclusive<ChunkKey> {
        let key = |n: usize| ChunkKey { realm: RealmId((n as u128).to_be_bytes()), chunk: ChunkId([0; 32]) };
        key(first)..=key(last)
    }

    #[test]
    fn ranges_that_overlap_are_joined_and_one_that_comes_back_waits_for_the_others() {
        let mut ranges = Ranges::default();
        for (first, last) in [(1, 3), (5, 6), (9, 9), (2, 5)] {
            ranges.insert(keys(first, last));
        }
        assert_eq!(ranges.take(), Some(keys(1, 6)));
        ranges.insert(keys(1, 6));
        assert_eq!([ranges.take(), ranges.take(), ranges.take()], [Some(keys(9, 9)), Some(keys(1, 6)), None]);
    }

    #[test]
    fn the_ranges_are_bounded_and_lose_no_key() {
        let mut ranges = Ranges::default();
        // In the order of a pass that wraps.
        let marked = || (MAX_RANGES..3 * MAX_RANGES).chain(0..MAX_RANGES).map(|n| keys(2 * n, 2 * n));
        marked().for_each(|one| ranges.insert(one));
        assert_eq!(ranges.ends.len(), MAX_RANGES);
        for one in marked() {
            assert!(
                ranges.ends.range(..=*one.start()).next_back().is_some_and(|(_, last)| last >= one.end())
            );
        }
    }
}
