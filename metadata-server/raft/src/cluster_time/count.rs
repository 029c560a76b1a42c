//! Cluster time as one member counts it on its monotonic clock, from the last tick on.

use dfs_types::MonotonicMillis;
use dfs_types::limits::{MAX_IDLE_TICK_MS, MAX_TICK_MS};

/// It only takes over a stored time, or adds time that has passed since. So it is never ahead of real time, and neither is a tick
/// that stores it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Count {
    cluster_ms: u64,
    at: MonotonicMillis,
    /// What the state had then.
    stored_ms: u64,
    runs: bool,
}

impl Count {
    /// `stored_ms`: the time of the last tick that is applied.
    pub fn present(&self, stored_ms: u64, now: MonotonicMillis) -> u64 {
        // A process that was frozen has not led meanwhile.
        let passed = if self.runs { now.saturating_sub(self.at).min(MAX_TICK_MS) } else { 0 };
        (self.cluster_ms + passed).clamp(stored_ms, stored_ms + MAX_IDLE_TICK_MS)
    }

    /// `runs`: whether the time until the next call counts. A leader's count never falls. A follower's begins again with each tick,
    /// or it would drift.
    pub fn advance(&mut self, stored_ms: u64, now: MonotonicMillis, leads: bool, runs: bool) {
        let follows_tick = !leads && stored_ms != self.stored_ms;
        let cluster_ms = if follows_tick { stored_ms } else { self.present(stored_ms, now) };
        *self = Self { cluster_ms, at: now, stored_ms, runs };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_keeps_the_idle_time_and_not_the_time_without_a_leader() {
        let mut count = Count::default();
        for second in 0..200 {
            count.advance(7_000, second * 1_000, false, second < 100);
        }
        count.advance(7_000, 200_000, true, true);
        assert_eq!(count.present(7_000, 200_250), 107_250);
        count.advance(107_250, 201_000, true, true);
        assert_eq!(count.present(107_250, 201_000), 108_000, "its own tick loses no time");
    }

    #[test]
    fn neither_a_freeze_nor_refused_ticks_pile_up() {
        let mut count = Count::default();
        count.advance(0, 0, true, true);
        assert_eq!(count.present(0, 3_600_000), MAX_TICK_MS);
        (0..1_000).for_each(|second| count.advance(0, second * 1_000, true, true));
        assert_eq!(count.present(0, 1_000_000), MAX_IDLE_TICK_MS);
    }

    /// Three members take turns, tick or not, apply ticks late, and are restarted.
    #[test]
    fn no_count_is_ever_ahead_of_real_time() {
        let mut draws = blake3::Hasher::new().finalize_xof();
        let mut draw = |below: u64| {
            let mut bytes = [0; 8];
            draws.fill(&mut bytes);
            u64::from_le_bytes(bytes) % below
        };
        for _ in 0..200 {
            let (mut counts, mut applied) = ([Count::default(); 3], [0; 3]);
            let (mut now, mut committed, mut leader) = (0, 0, 0);
            for _ in 0..200 {
                now += draw(400);
                let member = draw(3) as usize;
                match draw(40) {
                    0 => counts[member] = Count::default(),
                    1 | 2 => leader = member,
                    3..10 => applied[member] = committed,
                    10..15 => committed = counts[leader].present(committed, now),
                    _ => counts[member].advance(applied[member], now, member == leader, true),
                }
                applied[leader] = committed;
                assert!((0..3).all(|member| counts[member].present(applied[member], now) <= now));
            }
            assert!(committed > 0);
        }
    }
}
