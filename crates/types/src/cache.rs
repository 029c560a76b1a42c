//! A bounded cache that threads share: `hashlink`'s LRU order behind a lock, with a bound in bytes or in entries.
//!
//! An entry is dropped at the moment when it is evicted or replaced, so a key that it holds is zeroized then.

use std::borrow::Borrow;
use std::hash::{Hash, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What an entry takes beside the bytes that the caller counts.
const ENTRY_BYTES: usize = 128;

/// Values are handed out as clones, so they should be cheap to clone.
pub struct LruCache<K, V> {
    entries: Mutex<Entries<K, V>>,
    max_bytes: usize,
}

struct Entries<K, V> {
    /// Each value with its bytes. Clients choose the keys, so the hasher is std's, which resists collision attacks.
    by_use: hashlink::LruCache<K, (V, usize), RandomState>,
    bytes: usize,
}

impl<K: Eq + Hash, V: Clone> LruCache<K, V> {
    /// For [`insert_sized`](Self::insert_sized).
    pub fn with_max_bytes(max_bytes: usize) -> Self {
        let by_use = hashlink::LruCache::with_hasher(usize::MAX, RandomState::new());
        Self { entries: Mutex::new(Entries { by_use, bytes: 0 }), max_bytes }
    }

    /// For [`insert`](Self::insert).
    pub fn with_max_entries(max_entries: usize) -> Self {
        Self::with_max_bytes(max_entries.saturating_mul(ENTRY_BYTES))
    }

    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.lock().by_use.get(key).map(|(value, _)| value.clone())
    }

    pub fn insert(&self, key: K, value: V) {
        self.insert_sized(key, value, 0);
    }

    /// Replaces the value of this key by one that takes so many bytes. One that is larger than the cache is not kept.
    pub fn insert_sized(&self, key: K, value: V, bytes: usize) {
        let bytes = bytes.saturating_add(ENTRY_BYTES);
        let mut entries = self.lock();
        entries.remove(&key);
        let Some(for_others) = self.max_bytes.checked_sub(bytes) else { return };
        while entries.bytes > for_others
            && let Some((_, (_, evicted))) = entries.by_use.remove_lru()
        {
            entries.bytes -= evicted;
        }
        entries.bytes += bytes;
        entries.by_use.insert(key, (value, bytes));
    }

    pub fn remove(&self, key: &K) {
        self.lock().remove(key);
    }

    fn lock(&self) -> MutexGuard<'_, Entries<K, V>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Eq + Hash, V> Entries<K, V> {
    fn remove(&mut self, key: &K) {
        self.bytes -= self.by_use.remove(key).map_or(0, |(_, bytes)| bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// Holds four entries of 100 bytes.
    fn small() -> LruCache<u32, u32> {
        LruCache::with_max_bytes(4 * (ENTRY_BYTES + 100))
    }

    #[test]
    fn what_is_used_again_stays_while_others_pass() {
        let cache = small();
        cache.insert_sized(0, 7, 100);
        for number in 1..100 {
            assert_eq!(cache.get(&0), Some(7), "it was evicted by {number}");
            cache.insert_sized(number, number, 100);
        }
        let kept: Vec<u32> = (0..100).filter(|key| cache.get(key).is_some()).collect();
        assert_eq!(kept, [0, 97, 98, 99]);
    }

    #[test]
    fn a_new_value_replaces_the_old_one_and_its_bytes() {
        let cache = small();
        for value in 0..100 {
            cache.insert_sized(1, value, value as usize);
            assert_eq!(cache.get(&1), Some(value));
        }
        assert_eq!(cache.lock().bytes, ENTRY_BYTES + 99);
        cache.remove(&1);
        assert_eq!(cache.get(&1), None);
        assert_eq!(cache.lock().bytes, 0);
    }

    #[test]
    fn what_is_too_large_evicts_only_its_outdated_value() {
        let cache = small();
        cache.insert_sized(1, 1, 100);
        cache.insert_sized(2, 2, 100);
        cache.insert_sized(2, 3, usize::MAX);
        assert_eq!((cache.get(&1), cache.get(&2)), (Some(1), None));
    }

    #[test]
    fn an_evicted_value_is_dropped_at_once() {
        let (cache, secret) = (LruCache::with_max_entries(2), Arc::new(()));
        for (key, held) in [(1, 1), (2, 2), (3, 2), (3, 2)] {
            cache.insert(key, Arc::clone(&secret));
            assert_eq!(Arc::strong_count(&secret) - 1, held);
        }
    }
}
