//! Clocks and randomness as traits. Code that decides gets them passed in, so that tests and simulations can
//! control them.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Milliseconds on a clock that never goes back. Each process begins at another value.
pub type MonotonicMillis = u64;

/// The time. Wall time is only for people and for ids. Decisions use monotonic time or cluster time.
pub trait Clock: Send + Sync {
    fn monotonic_millis(&self) -> MonotonicMillis;
    /// Milliseconds since 1970 by the wall clock.
    fn unix_millis(&self) -> u64;
}

/// Randomness that is good enough for keys.
pub trait Entropy: Send + Sync {
    fn fill(&self, bytes: &mut [u8]);

    fn array<const N: usize>(&self) -> [u8; N]
    where
        Self: Sized,
    {
        let mut bytes = [0u8; N];
        self.fill(&mut bytes);
        bytes
    }
}

/// The machine's clocks.
pub struct SystemClock {
    origin: Instant,
}

impl SystemClock {
    pub fn new() -> Self {
        Self { origin: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn monotonic_millis(&self) -> MonotonicMillis {
        self.origin.elapsed().as_millis() as u64
    }

    #[allow(clippy::disallowed_methods)] // This is the door.
    fn unix_millis(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
    }
}

/// The kernel's random number generator.
#[derive(Clone, Copy, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    /// # Panics If the kernel gives no randomness, because keys could be guessed then.
    fn fill(&self, bytes: &mut [u8]) {
        getrandom::fill(bytes).expect("the kernel's random number generator failed");
    }
}
