//! How long a store that failed is left alone before it is opened again.
//!
//! A disk that is well again should serve within seconds. A disk that is really broken should not be kept busy with
//! attempts, each of which may read and write a lot. Nothing tells the two apart for certain, so the pause follows from
//! what an attempt costs: opening the store takes at most about half of the time, and there is at most one attempt in
//! ten seconds when they keep failing. A store that opens quickly is therefore back quickly, whatever happened before.

use std::time::Duration;

use dfs_types::Backoff;

const BACKOFF: Backoff = Backoff::from_millis(1_000, 10_000);
/// The longest pause after an opening that took long itself, as a scan of all segments does.
const LONGEST_REST: Duration = Duration::from_secs(300);
/// A store that lasted this long is opened again at once.
const LASTED: Duration = Duration::from_secs(60);

/// The failures in a row of one store.
#[derive(Default)]
pub(super) struct Reopening {
    failures: u32,
}

impl Reopening {
    /// How long to wait from the end of an opening that took `took` until the next one may begin.
    pub fn pause_after(&self, took: Duration) -> Duration {
        match self.failures {
            0 => Duration::ZERO,
            failures => BACKOFF.delay(failures - 1).max(took.min(LONGEST_REST)),
        }
    }

    /// The store has to be opened again, `lasted` after an opening that took `took`.
    pub fn failed(&mut self, took: Duration, lasted: Duration) {
        let in_a_row = lasted < LASTED.max(took);
        self.failures = if in_a_row { self.failures.saturating_add(1) } else { 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Pauses of a store that fails again and again, right after each opening.
    fn pauses(took: Duration) -> Vec<u64> {
        let mut reopening = Reopening::default();
        let one = |_| {
            let pause = reopening.pause_after(took);
            reopening.failed(took, pause);
            pause.as_secs()
        };
        (0..7).map(one).collect()
    }

    #[test]
    fn pauses_follow_from_what_an_opening_costs() {
        assert_eq!(pauses(SECOND / 10), [0, 1, 2, 4, 8, 10, 10]);
        assert_eq!(pauses(SECOND * 40), [0, 40, 40, 40, 40, 40, 40]);
        assert_eq!(pauses(SECOND * 4000), [0, 300, 300, 300, 300, 300, 300]);
    }

    #[test]
    fn a_store_that_lasted_is_opened_at_once() {
        let mut reopening = Reopening::default();
        (0..9).for_each(|_| reopening.failed(SECOND, SECOND));
        assert_eq!(reopening.pause_after(SECOND), BACKOFF.longest);
        reopening.failed(SECOND, LASTED);
        assert_eq!(reopening.pause_after(SECOND), Duration::ZERO);
        // One that takes longer to open must last longer.
        reopening.failed(LASTED * 2, LASTED);
        assert_eq!(reopening.pause_after(SECOND), BACKOFF.first);
    }
}
