//! Chunks for which something failed rest before it is tried again: each time twice as long, up to a bound.
//! All rests end when a node can be asked that could not be asked before, because that may be what they lacked.

use std::collections::{BTreeMap, BTreeSet};

use dfs_types::{Backoff, MonotonicMillis, NodeId};
use metadata_core::rows::ChunkKey;

/// Chunks that rest and are remembered; beyond it all are tried again.
const MAX_RESTING: usize = 10_000;

pub struct Resting {
    backoff: Backoff,
    chunks: BTreeMap<ChunkKey, Rest>,
    /// The nodes that could be asked at the last look.
    able: BTreeSet<NodeId>,
}

struct Rest {
    until: MonotonicMillis,
    tries: usize,
}

impl Resting {
    /// The first rest and the longest, in milliseconds.
    pub fn new(first_ms: u64, longest_ms: u64) -> Self {
        Self {
            backoff: Backoff::from_millis(first_ms, longest_ms),
            chunks: BTreeMap::new(),
            able: BTreeSet::new(),
        }
    }

    /// Ends all rests if one of these nodes, which can be asked now, could not be asked at the last look.
    pub fn look(&mut self, able: BTreeSet<NodeId>) {
        if !able.is_subset(&self.able) {
            self.chunks.clear();
        }
        self.able = able;
    }

    pub fn is_over(&self, key: &ChunkKey, now: MonotonicMillis) -> bool {
        self.chunks.get(key).is_none_or(|rest| rest.until <= now)
    }

    /// Notes a try, after which the chunk rests; which one it was, from 0. It rests at least as long as the try took,
    /// so that chunks whose tries are slow leave half of the time to others.
    pub fn tried(&mut self, key: ChunkKey, took_ms: u64, now: MonotonicMillis) -> usize {
        let tries = self.chunks.get(&key).map_or(0, |rest| rest.tries + 1);
        let millis = self.backoff.delay_ms(u32::try_from(tries).unwrap_or(u32::MAX));
        self.insert(key, Rest { until: now + millis.max(took_ms), tries });
        tries
    }

    /// The shortest rest, whatever was tried before: for what may change any moment.
    pub fn shortly(&mut self, key: ChunkKey, now: MonotonicMillis) {
        self.insert(key, Rest { until: now + self.backoff.delay_ms(0), tries: 0 });
    }

    pub fn forget(&mut self, key: &ChunkKey) {
        self.chunks.remove(key);
    }

    fn insert(&mut self, key: ChunkKey, rest: Rest) {
        if self.chunks.len() >= MAX_RESTING && !self.chunks.contains_key(&key) {
            self.chunks.clear();
        }
        self.chunks.insert(key, rest);
    }
}

#[cfg(test)]
mod tests {
    use dfs_types::{ChunkId, RealmId};

    use super::*;

    fn key(number: u64) -> ChunkKey {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&number.to_be_bytes());
        ChunkKey { realm: RealmId([0; 16]), chunk: ChunkId(id) }
    }

    #[test]
    fn rests_grow_to_the_longest() {
        let mut resting = Resting::new(100, 350);
        let mut now = 1_000;
        assert!(resting.is_over(&key(1), now));
        for (tries, millis) in [(0, 100), (1, 200), (2, 350), (3, 350)] {
            assert_eq!(resting.tried(key(1), 0, now), tries);
            assert!(!resting.is_over(&key(1), now + millis - 1));
            now += millis;
            assert!(resting.is_over(&key(1), now));
        }
        resting.shortly(key(1), now);
        assert!(resting.is_over(&key(1), now + 100));
        resting.tried(key(1), 0, now);
        resting.forget(&key(1));
        assert!(resting.is_over(&key(1), now));
        assert_eq!(resting.tried(key(1), 0, now), 0);
    }

    #[test]
    fn a_slow_try_costs_a_chunk_half_of_its_time_at_most() {
        let mut resting = Resting::new(100, 350);
        resting.tried(key(1), 20_000, 1_000);
        assert!(!resting.is_over(&key(1), 20_999) && resting.is_over(&key(1), 21_000));
        // The next quick failure does not remember it.
        resting.tried(key(1), 5, 21_000);
        assert!(resting.is_over(&key(1), 21_200));
    }

    #[test]
    fn rests_end_when_a_node_comes_and_not_when_one_goes() {
        let nodes = |names: &[&str]| names.iter().map(|name| NodeId::new(*name).unwrap()).collect();
        let mut resting = Resting::new(60_000, 60_000);
        resting.look(nodes(&["n1", "n2"]));
        resting.tried(key(1), 0, 0);
        resting.look(nodes(&["n1"]));
        assert!(!resting.is_over(&key(1), 10));
        resting.look(nodes(&["n1", "n2"]));
        assert!(resting.is_over(&key(1), 10));
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut resting = Resting::new(100, 100);
        for number in 0..3 * MAX_RESTING as u64 {
            resting.shortly(key(number), 0);
            assert!(resting.chunks.len() <= MAX_RESTING);
        }
    }
}
