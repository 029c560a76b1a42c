//! The state hash after each of the last applied entries. Members are never at the same entry for long, so they compare an
//! earlier one (`members/divergence.rs`). In memory only.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub type StateHash = [u8; 32];

/// 640 KiB. A member that is further behind is compared when it has caught up.
const MOST_ENTRIES: usize = 16_384;

/// By log index, oldest first.
#[derive(Default)]
pub struct HashHistory(Mutex<VecDeque<(u64, StateHash)>>);

impl HashHistory {
    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, StateHash)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, index: u64, hash: StateHash) {
        let mut hashes = self.lock();
        if hashes.len() == MOST_ENTRIES {
            hashes.pop_front();
        }
        hashes.push_back((index, hash));
    }

    /// A snapshot has replaced the state.
    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    pub fn at(&self, index: u64) -> Option<StateHash> {
        let hashes = self.lock();
        hashes.binary_search_by_key(&index, |(index, _)| *index).ok().map(|found| hashes[found].1)
    }

    pub fn newest(&self) -> Option<(u64, StateHash)> {
        self.lock().back().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_entries_are_kept() {
        let history = HashHistory::default();
        let last = MOST_ENTRIES as u64;
        (0..=last).for_each(|index| history.record(index, [index as u8; 32]));
        assert_eq!([0, 1, last + 1].map(|index| history.at(index)), [None, Some([1; 32]), None]);
        assert_eq!(history.newest(), Some((last, [0; 32])));
    }
}
