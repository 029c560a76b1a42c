//! The median of the members' wall clocks. The leader writes it into the state with each tick, and credentials expire by
//! it. So the wrong clock of one server makes no credential live longer or shorter. Between two rounds the median follows the
//! monotonic clock, because this member's wall clock may jump.

use std::sync::{Arc, Mutex, PoisonError};

use dfs_types::{Clock, SystemClock};

#[derive(Clone, Default)]
pub struct WallClocks {
    own: Arc<SystemClock>,
    /// By how many milliseconds the median is ahead of the monotonic clock. None: a majority has not said its time yet.
    ahead: Arc<Mutex<Option<i64>>>,
}

impl WallClocks {
    /// What this server's clock says.
    pub fn own(&self) -> u64 {
        self.own.unix_millis()
    }

    /// By how much the clock of a member that has just answered is ahead of our monotonic one. None: it did not say.
    pub fn ahead_of_own(&self, answered: u64) -> Option<i64> {
        (answered != 0).then(|| answered as i64 - self.own.monotonic_millis() as i64)
    }

    /// To be called after each round of questions, with what the other members answered.
    pub fn learn(&self, others: Vec<i64>, voters: usize) {
        let own = self.ahead_of_own(self.own()).unwrap_or(0);
        *self.ahead.lock().unwrap_or_else(PoisonError::into_inner) = median(own, others, voters);
    }

    /// The median now. None: not known.
    pub fn median(&self) -> Option<u64> {
        let ahead = *self.ahead.lock().unwrap_or_else(PoisonError::into_inner);
        ahead.map(|ahead| self.own.monotonic_millis().saturating_add_signed(ahead))
    }
}

/// The median of this member's clock and the others. Of an even number the earlier one of the middle two counts.
fn median(own: i64, mut ahead: Vec<i64>, voters: usize) -> Option<i64> {
    ahead.push(own);
    if 2 * ahead.len() <= voters {
        return None;
    }
    ahead.sort_unstable();
    Some(ahead[(ahead.len() - 1) / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_decides_nothing() {
        let hour = 3_600_000;
        for (others, voters, expected) in [
            (vec![], 1, Some(0)),
            (vec![], 3, None),
            (vec![hour], 3, Some(0)),
            (vec![5, hour], 3, Some(5)),
            (vec![-5, -hour], 3, Some(-5)),
            // This member's clock is the wrong one.
            (vec![hour, hour + 1], 3, Some(hour)),
            (vec![1, 2, 3, hour], 5, Some(2)),
            (vec![1], 5, None),
        ] {
            assert_eq!(median(0, others.clone(), voters), expected, "{others:?} of {voters}");
        }
    }
}
