//! Which versions of the queue `ToPublish` gateways are publishing now. Only the leader hands them out. It keeps that in
//! memory: after a change of the leader two gateways may publish the same, and the second one finds that it is done.
//!
//! A gateway that fails says nothing, so a version comes again after a while. It can fail each time, because its content is
//! damaged or its owner is at a limit, and all of it is read before that is known. So the pause is doubled each time.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use dfs_types::limits::MIB;
use dfs_types::{Backoff, MonotonicMillis};

/// Versions that gateways have at once.
const MOST: usize = 1024;
/// Versions of which is known how often they were handed out.
const MOST_TRIED: usize = 16 * 1024;
/// A gateway has so much time for each version, and more for a large one. Then another gateway gets it.
const LEAST_MS: u64 = 60_000;
const BYTES_PER_MS: u64 = 16 * MIB / 1000;
/// The longest pause after many failures, if the gateway does not need more time than that.
const LONGEST_MS: u64 = 6 * 3_600_000;

#[derive(Default)]
pub struct HandedOut(Mutex<Memory>);

#[derive(Default)]
struct Memory {
    last: u64,
    /// How long gateways need the versions that they have.
    until: BTreeMap<u64, MonotonicMillis>,
    /// Also those that gateways had and did not publish.
    tried: BTreeMap<u64, Tried>,
}

#[derive(Clone, Copy, Default)]
struct Tried {
    times: u32,
    /// When a gateway may get the version again.
    again: MonotonicMillis,
}

impl HandedOut {
    /// Behind which version the search goes on. So one that nobody can publish does not hold up those behind it.
    pub fn last(&self) -> u64 {
        self.lock().last
    }

    pub fn go_on(&self, after: u64) {
        self.lock().last = after;
    }

    /// Gives a version of so many bytes to a gateway. False: it is not its turn, or gateways have too many.
    pub fn give(&self, version: u64, size: u64, now: MonotonicMillis) -> bool {
        let mut memory = self.lock();
        let Tried { times, again } = memory.tried.get(&version).copied().unwrap_or_default();
        if again > now {
            return false;
        }
        memory.until.retain(|_, until| *until > now);
        if memory.until.len() >= MOST {
            return false;
        }
        let needed = LEAST_MS + size / BYTES_PER_MS;
        let pause = Backoff::from_millis(needed, LONGEST_MS).delay_ms(times).max(needed);
        memory.until.insert(version, now + needed);
        memory.note(version, Tried { times: times.saturating_add(1), again: now + pause });
        memory.last = version;
        true
    }

    /// It was published, or the gateway did not get it after all. So there is room for another one.
    pub fn take_back(&self, version: u64) {
        let mut memory = self.lock();
        memory.until.remove(&version);
        memory.tried.remove(&version);
    }

    fn lock(&self) -> MutexGuard<'_, Memory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    /// If there are too many, the one is forgotten whose turn comes first.
    fn note(&mut self, version: u64, tried: Tried) {
        if self.tried.len() >= MOST_TRIED && !self.tried.contains_key(&version) {
            let first = self.tried.iter().min_by_key(|(_, tried)| tried.again).map(|(version, _)| *version);
            if let Some(first) = first {
                self.tried.remove(&first);
            }
        }
        self.tried.insert(version, tried);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_gateway_gets_a_version_after_a_while() {
        let handed_out = HandedOut::default();
        assert!(handed_out.give(5, 0, 0) && !handed_out.give(5, 0, LEAST_MS - 1));
        assert_eq!(handed_out.last(), 5);
        assert!(handed_out.give(5, 1 << 40, LEAST_MS));
        assert!(!handed_out.give(5, 0, 100 * LEAST_MS), "a large file takes longer");
        handed_out.take_back(5);
        assert!(handed_out.give(5, 0, 0));
        assert_eq!((6..).take_while(|version| handed_out.give(*version, 0, 0)).count(), MOST - 1);
        // Otherwise all gateways together would publish a thousand small files in a minute and no more.
        handed_out.take_back(7);
        assert!(handed_out.give(1 << 40, 0, 0) && !handed_out.give(1 << 41, 0, 0));
    }

    /// A file that could not be published was read again each minute, for ever.
    #[test]
    fn the_pause_grows_for_what_fails_each_time() {
        let (handed_out, mut now) = (HandedOut::default(), 0);
        assert!(handed_out.give(5, 0, now));
        for times in 0..12 {
            let pause = (LEAST_MS << times).min(LONGEST_MS);
            assert!(!handed_out.give(5, 0, now + pause - 1));
            now += pause;
            assert!(handed_out.give(5, 0, now), "after {pause} ms");
        }
        // Others do not wait for it.
        let given = (10..).take_while(|version| handed_out.give(*version, 0, now)).count();
        assert_eq!(given, MOST - 1);
        assert!(handed_out.give(6, 0, now + LEAST_MS) && !handed_out.give(5, 0, now + LEAST_MS));
        handed_out.take_back(5);
        assert!(handed_out.give(5, 0, now));
    }
}
