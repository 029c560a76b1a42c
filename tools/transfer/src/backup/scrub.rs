//! Which of the objects that a run reuses it reads back. Objects are named by their hashes, which form a ring. Each run takes
//! the next arc of that ring, so that a damaged object is found and sent again within a month.

const DAY_MS: u64 = 86_400_000;
const ROUND_MS: u64 = 29 * DAY_MS;
/// The ring has the first four bytes of a hash.
const RING: u64 = 1 << 32;

#[derive(Clone, Copy)]
pub(super) struct ScrubRange {
    start: u32,
    length: u64,
}

impl ScrubRange {
    /// `start`: where the last run has ended. Without a period, a run counts as a daily one. One that is late catches up.
    pub fn next(start: u32, period_ms: Option<u64>, since_last_ms: u64) -> Self {
        let runs = ROUND_MS / period_ms.unwrap_or(DAY_MS).max(since_last_ms).clamp(1, ROUND_MS);
        Self { start, length: RING.div_ceil(runs) }
    }

    pub fn widened(self) -> Self {
        Self { length: RING, ..self }
    }

    pub fn covers(self, hash: &[u8; 32]) -> bool {
        let point = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
        u64::from(point.wrapping_sub(self.start)) < self.length
    }

    pub fn end(self) -> u32 {
        ((u64::from(self.start) + self.length) % RING) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runs_of_a_month_cover_every_hash() {
        let hour = DAY_MS / 24;
        for (period, pause, runs) in [
            (None, 0, 29),
            (Some(hour), hour, 29 * 24),
            (Some(hour), 7 * DAY_MS, 4),
            (Some(7 * DAY_MS), 0, 4),
            (None, u64::MAX, 1),
        ] {
            let (mut start, mut unread) = (u32::MAX - 5, (0..=255).collect::<Vec<u8>>());
            for _ in 0..runs {
                assert!(!unread.is_empty() || runs > 256, "{period:?} reads too much");
                let range = ScrubRange::next(start, period, pause);
                unread.retain(|byte| !range.covers(&[*byte; 32]));
                start = range.end();
            }
            assert!(unread.is_empty(), "{period:?} {pause}: {unread:?}");
        }
    }
}
