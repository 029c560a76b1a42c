//! Keys that a later pass must look at again: failed ones with exponential backoff, and files that are still being written.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use dfs_types::Backoff;

const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
/// A file that never rests, such as a log, is synced this often.
const MAX_POSTPONED: Duration = Duration::from_secs(30);

/// Has at most one entry for each file of the two sides.
#[derive(Default)]
pub(super) struct RetryQueue(BTreeMap<String, Retry>);

struct Retry {
    since: Instant,
    due: Instant,
    failures: u32,
}

impl RetryQueue {
    /// They stay due until they are done or fail again.
    pub fn due(&self, now: Instant) -> BTreeSet<String> {
        self.0.iter().filter(|(_, retry)| retry.due <= now).map(|(key, _)| key.clone()).collect()
    }

    pub fn make_all_due(&mut self, now: Instant) {
        self.0.values_mut().for_each(|retry| retry.due = now);
    }

    pub fn contains(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Whether a key inside this `directory/` waits.
    pub fn has_below(&self, directory: &str) -> bool {
        let mut after = self.0.range(directory.to_owned()..).map(|(key, _)| key.as_str());
        after.find(|key| *key != directory).is_some_and(|key| key.starts_with(directory))
    }

    pub fn done(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Returns whether to report it: once, at the second failure. The first is mostly a race with a writer.
    pub fn failed(&mut self, key: &str, now: Instant) -> bool {
        let retry = self.entry(key, now);
        retry.due = now + BACKOFF.delay(retry.failures);
        retry.failures = retry.failures.saturating_add(1);
        retry.failures == 2
    }

    /// Leaves the key to the next pass, unless it has waited long enough.
    pub fn postpone(&mut self, key: &str, now: Instant) -> bool {
        let retry = self.entry(key, now);
        retry.due = now;
        now < retry.since + MAX_POSTPONED
    }

    fn entry(&mut self, key: &str, now: Instant) -> &mut Retry {
        self.0.entry(key.to_owned()).or_insert(Retry { since: now, due: now, failures: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_reported_once_and_never_waits_for_ever() {
        let (mut retries, now) = (RetryQueue::default(), Instant::now());
        assert_eq!((0..100).filter(|_| retries.failed("a", now)).count(), 1);
        assert_eq!((retries.due(now).len(), retries.due(now + BACKOFF.longest).len()), (0, 1));
        assert!(retries.postpone("log", now) && !retries.postpone("log", now + MAX_POSTPONED));
    }
}
