//! Exponential backoff. Callers count their failures and bring their own clock and randomness.

use std::time::Duration;

/// The delay before the first retry, which doubles with each further one up to the longest.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Backoff {
    pub const fn from_millis(first: u64, longest: u64) -> Self {
        Self { first: Duration::from_millis(first), longest: Duration::from_millis(longest) }
    }

    /// `retry` counts from 0.
    pub fn delay(self, retry: u32) -> Duration {
        self.first.saturating_mul(2u32.saturating_pow(retry)).min(self.longest)
    }

    pub fn delay_ms(self, retry: u32) -> u64 {
        u64::try_from(self.delay(retry).as_millis()).unwrap_or(u64::MAX)
    }

    /// From half of the delay to all of it, so that callers that failed together do not retry together.
    pub fn jittered(self, retry: u32, random: u8) -> Duration {
        let half = self.delay(retry) / 2;
        half + half.saturating_mul(u32::from(random)) / u32::from(u8::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::from_millis(100, 1000);

    #[test]
    fn the_delay_doubles_up_to_the_longest() {
        let delays = [0, 1, 3, 4, 32, u32::MAX].map(|retry| BACKOFF.delay_ms(retry));
        assert_eq!(delays, [100, 200, 800, 1000, 1000, 1000]);
    }

    #[test]
    fn jitter_stays_in_the_upper_half() {
        let delays = [0, 51, u8::MAX].map(|random| BACKOFF.jittered(1, random).as_millis());
        assert_eq!(delays, [100, 120, 200]);
    }

    #[test]
    fn nothing_overflows() {
        let endless = Backoff { first: Duration::MAX, longest: Duration::MAX };
        assert_eq!(endless.delay_ms(u32::MAX), u64::MAX);
        assert!(endless.jittered(u32::MAX, u8::MAX) >= Duration::MAX / 2);
    }
}
