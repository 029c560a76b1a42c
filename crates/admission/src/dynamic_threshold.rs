//! Shares a capacity without a queue: a key may hold no more than is still free. So one key gets at most half, the next one
//! half of what is left, and something remains for a newcomer. This is for holders that cannot wait, because they would wait
//! for each other, and that cannot be recalled.

use std::collections::BTreeMap;

/// Only the account. Its owner brings the lock, and releases what it took.
pub struct DynamicThreshold<K> {
    free: usize,
    max_per_key: usize,
    /// Only keys that hold something.
    held: BTreeMap<K, usize>,
}

impl<K: Ord + Clone> DynamicThreshold<K> {
    pub fn new(capacity: usize) -> Self {
        Self { free: capacity, max_per_key: capacity, held: BTreeMap::new() }
    }

    /// No key gets more, however much is free.
    pub fn with_max_per_key(self, max_per_key: usize) -> Self {
        Self { max_per_key, ..self }
    }

    /// Takes the amount if the key then holds no more than stays free.
    pub fn try_take(&mut self, key: &K, amount: usize) -> bool {
        amount <= self.free && self.take_up_to(self.free - amount, key, amount)
    }

    /// Takes one entry of a table if the key holds fewer than are free. Unlike [`Self::try_take`], this gives out the last one.
    pub fn try_take_entry(&mut self, key: &K) -> bool {
        self.take_up_to(self.free, key, 1)
    }

    fn take_up_to(&mut self, threshold: usize, key: &K, amount: usize) -> bool {
        let held = self.held.get(key).copied().unwrap_or(0) + amount;
        let fits = held <= threshold.min(self.max_per_key);
        if fits && amount > 0 {
            self.free -= amount;
            self.held.insert(key.clone(), held);
        }
        fits
    }

    /// Gives back an amount that this key took.
    pub fn release(&mut self, key: &K, amount: usize) {
        let Some(held) = self.held.get_mut(key) else { return };
        *held -= amount;
        self.free += amount;
        if *held == 0 {
            self.held.remove(key);
        }
    }

    pub fn free(&self) -> usize {
        self.free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What five keys get, one after the other.
    fn fill(mut take: impl FnMut(&u8) -> bool) -> [usize; 5] {
        [1, 2, 3, 4, 5].map(|key| (0..100).filter(|_| take(&key)).count())
    }

    #[test]
    fn each_key_gets_half_of_what_is_left() {
        let mut bytes = DynamicThreshold::new(16);
        assert_eq!(fill(|key| bytes.try_take(key, 1)), [8, 4, 2, 1, 0]);
        assert!(!bytes.try_take(&6, 17), "more than there is");
        let mut entries = DynamicThreshold::new(16);
        assert_eq!(fill(|key| entries.try_take_entry(key)), [8, 4, 2, 1, 1]);
        assert!(!entries.try_take_entry(&6));
        let mut capped = DynamicThreshold::new(16).with_max_per_key(3);
        assert_eq!(fill(|key| capped.try_take(key, 1)), [3, 3, 3, 3, 2]);
    }

    #[test]
    fn a_key_that_holds_nothing_is_forgotten() {
        let mut bytes = DynamicThreshold::new(16);
        assert!(bytes.try_take(&1, 8) && bytes.try_take(&2, 0) && !bytes.try_take(&3, 5));
        for (key, amount) in [(1, 3), (2, 0), (3, 0), (1, 5)] {
            bytes.release(&key, amount);
        }
        assert_eq!((bytes.free(), bytes.held.len()), (16, 0));
    }
}
