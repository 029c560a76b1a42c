//! Clocks and randomness as traits. Code that decides gets them passed in, so that tests and simulations can
//! control them.

use std::cell::RefCell;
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

/// The same randomness for ids and jitter, with one system call for many of them. It is not for keys: bytes wait in the
/// memory of their thread, and are not erased after their use.
#[derive(Clone, Copy, Default)]
pub struct BufferedEntropy;

const ENTROPY_BUFFER_BYTES: usize = 256;

thread_local! {
    /// Random bytes, and how many at their beginning are unused.
    static UNUSED: RefCell<([u8; ENTROPY_BUFFER_BYTES], usize)> = const { RefCell::new(([0; ENTROPY_BUFFER_BYTES], 0)) };
}

impl Entropy for BufferedEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        if bytes.len() > ENTROPY_BUFFER_BYTES {
            return OsEntropy.fill(bytes);
        }
        UNUSED.with_borrow_mut(|(buffer, unused)| {
            if *unused < bytes.len() {
                OsEntropy.fill(buffer);
                *unused = ENTROPY_BUFFER_BYTES;
            }
            let rest = *unused - bytes.len();
            bytes.copy_from_slice(&buffer[rest..*unused]);
            *unused = rest;
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn buffered_bytes_are_given_out_once() {
        let mut seen = BTreeSet::from([vec![0; 10]]);
        for length in [10, 30, 250, ENTROPY_BUFFER_BYTES, ENTROPY_BUFFER_BYTES + 1].repeat(20) {
            let mut bytes = vec![0; length];
            BufferedEntropy.fill(&mut bytes);
            assert!(bytes.windows(10).all(|window| seen.insert(window.to_vec())), "{length}");
        }
    }
}
