//! Counts what anybody can cause, by minute. If each were a record of its own, a stranger could push all older records out of
//! the log.

use std::collections::BTreeMap;

use dfs_types::limits::MAX_COUNTED_REFUSALS;

const MINUTE_MS: u64 = 60_000;

#[derive(Clone, Copy)]
pub struct Count {
    pub count: u64,
    pub first_unix_ms: u64,
}

pub struct ByMinute<K> {
    /// The minute of the first count in `counted`.
    minute: u64,
    counted: BTreeMap<K, Count>,
}

impl<K> Default for ByMinute<K> {
    fn default() -> Self {
        Self { minute: 0, counted: BTreeMap::new() }
    }
}

impl<K: Ord> ByMinute<K> {
    /// `together` says how it is counted if there are too many different ones.
    pub fn add(&mut self, what: K, times: u64, unix_ms: u64, together: impl FnOnce(K) -> K) {
        if self.counted.is_empty() {
            self.minute = unix_ms / MINUTE_MS;
        }
        let is_full = self.counted.len() >= MAX_COUNTED_REFUSALS;
        let what = if is_full && !self.counted.contains_key(&what) { together(what) } else { what };
        let counted = self.counted.entry(what).or_insert(Count { count: 0, first_unix_ms: unix_ms });
        counted.count = counted.count.saturating_add(times);
    }

    /// What was counted, if its minute is over or `all` is set.
    pub fn take(&mut self, unix_ms: u64, all: bool) -> BTreeMap<K, Count> {
        if !all && unix_ms / MINUTE_MS == self.minute {
            return BTreeMap::new();
        }
        std::mem::take(&mut self.counted)
    }
}
