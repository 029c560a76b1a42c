//! Limits the requests in flight: to half when the server throttles, and to one more after each round of successes.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

/// More than any caller sends at once, so that nothing waits until a server throttles.
const MAX_LIMIT: usize = 4096;
/// At a small limit, shorter rounds would have every third request throttled.
const MIN_ROUND: usize = 8;
/// One more request may start if none has for so long. A caller's buffered stream can hold every permit in futures that it
/// does not poll while it waits for another request.
const STARVATION: Duration = Duration::from_secs(10);

pub(super) struct Limiter {
    permits: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    limit: usize,
    in_flight: usize,
    /// Permits that are out and exceed the limit. They are not given back.
    excess: usize,
    successes: usize,
    /// Counts the cuts. Requests that were in flight together cut the limit once.
    generation: u64,
    started: u64,
}

pub(super) struct Permit {
    limiter: Arc<Limiter>,
    generation: u64,
}

impl Limiter {
    pub fn new() -> Arc<Self> {
        let state = Mutex::new(State { limit: MAX_LIMIT, ..State::default() });
        Arc::new(Self { permits: Semaphore::new(MAX_LIMIT), state })
    }

    /// First come, first served.
    pub async fn acquire(self: &Arc<Self>) -> Permit {
        let mut turn = pin!(self.permits.acquire());
        loop {
            let started = self.state().started;
            let waited = timeout(STARVATION, turn.as_mut()).await;
            let mut state = self.state();
            match waited {
                Ok(permit) => permit.expect("the semaphore is never closed").forget(),
                Err(_) if state.started == started => state.excess += 1,
                Err(_) => continue,
            }
            state.started += 1;
            state.in_flight += 1;
            return Permit { limiter: Arc::clone(self), generation: state.generation };
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add_permit(&self, state: &mut State) {
        match state.excess.checked_sub(1) {
            Some(excess) => state.excess = excess,
            None => self.permits.add_permits(1),
        }
    }
}

impl Permit {
    pub fn throttled(&self) {
        let mut state = self.limiter.state();
        if state.generation == self.generation {
            let limit = (state.limit.min(state.in_flight) / 2).max(1);
            let excess = state.excess + (state.limit - limit);
            state.excess = excess - self.limiter.permits.forget_permits(excess);
            state.limit = limit;
            state.successes = 0;
            state.generation += 1;
        }
    }

    pub fn succeeded(&self) {
        let mut state = self.limiter.state();
        state.successes += 1;
        if state.successes >= state.limit.max(MIN_ROUND) && state.limit < MAX_LIMIT {
            state.successes = 0;
            state.limit += 1;
            self.limiter.add_permit(&mut state);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.limiter.state();
        state.in_flight -= 1;
        self.limiter.add_permit(&mut state);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn take(limiter: &Arc<Limiter>, most: usize) -> Vec<Permit> {
        std::iter::from_fn(|| limiter.acquire().now_or_never()).take(most).collect()
    }

    #[tokio::test]
    async fn the_limit_halves_once_for_a_round_and_grows_again() {
        let limiter = Limiter::new();
        take(&limiter, 8).iter().for_each(Permit::throttled);
        let round = take(&limiter, 8);
        assert_eq!(round.len(), 4);
        round.iter().cycle().take(MIN_ROUND).for_each(Permit::succeeded);
        drop(round);
        assert_eq!(take(&limiter, 8).len(), 5);
        for left in [2, 1, 1] {
            take(&limiter, 8).iter().for_each(Permit::throttled);
            assert_eq!(take(&limiter, 8).len(), left);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_permit_that_never_returns_blocks_nobody_for_good() {
        let limiter = Limiter::new();
        let held = limiter.acquire().await;
        held.throttled();
        let start = tokio::time::Instant::now();
        drop((limiter.acquire().await, held));
        assert!(start.elapsed() >= STARVATION);
        assert_eq!(take(&limiter, 8).len(), 1);
    }
}
