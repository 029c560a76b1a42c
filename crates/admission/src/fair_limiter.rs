//! A weighted semaphore that is fair among callers. `fair_shares.rs` decides; this file waits and wakes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_types::limits::RECALL_AFTER_MS;
use dfs_types::{DfsError, ErrorCode, PrincipalId};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::fair_shares::{FairShares, Number};
use crate::permit::{Permit, Source};

/// The length of one limiter's queue.
const MAX_QUEUED_PERMITS: usize = 4096;

/// A cheap handle; clones share the capacity.
#[derive(Clone)]
pub struct FairLimiter {
    shared: Arc<Mutex<Shared>>,
    /// For the error if there is none: "memory for incoming chunks".
    what: &'static str,
}

struct Shared {
    shares: FairShares,
    /// Wakes the task that waits for this, or has to give it back.
    signals: BTreeMap<Number, Arc<Notify>>,
}

/// Stands in the queue until it is granted. Dropping it leaves the queue, or releases what it holds.
pub(crate) struct FairPermit {
    limiter: FairLimiter,
    caller: PrincipalId,
    number: Number,
    signal: Arc<Notify>,
}

impl FairLimiter {
    pub fn new(capacity: u64, what: &'static str) -> Self {
        let shares = FairShares::new(capacity, MAX_QUEUED_PERMITS);
        Self { shared: Arc::new(Mutex::new(Shared { shares, signals: BTreeMap::new() })), what }
    }

    /// Waits for so much, at most until `ends`.
    ///
    /// # Errors
    /// `overloaded` if there is none for so long, or too many wait.
    pub async fn acquire(&self, caller: PrincipalId, amount: u64, ends: Instant) -> Result<Permit, DfsError> {
        let permit = self.ask(caller, amount)?;
        let patience = Duration::from_millis(RECALL_AFTER_MS);
        while !permit.is_granted() {
            let wake = ends.min(Instant::now() + patience);
            if timeout_at(wake, permit.signal.notified()).await.is_err() {
                if wake == ends && !permit.is_granted() {
                    return Err(self.overloaded());
                }
                permit.recall_from_others();
            }
        }
        Ok(Permit(Source::Fair(permit)))
    }

    /// The same without waiting.
    pub fn try_acquire(&self, caller: PrincipalId, amount: u64) -> Result<Permit, DfsError> {
        let permit = self.ask(caller, amount)?;
        if permit.is_granted() { Ok(Permit(Source::Fair(permit))) } else { Err(self.overloaded()) }
    }

    /// Whether any caller is queued.
    pub fn has_waiters(&self) -> bool {
        self.lock().shares.has_waiters()
    }

    /// Changes the capacity, which must stay at least as large as any amount that waits. Permits that are held stay good.
    pub fn resize(&self, capacity: u64) {
        let mut shared = self.lock();
        let served = shared.shares.resize(capacity);
        shared.wake(&served);
    }

    fn ask(&self, caller: PrincipalId, amount: u64) -> Result<FairPermit, DfsError> {
        let mut shared = self.lock();
        let number = shared.shares.ask(caller, amount).ok_or_else(|| self.overloaded())?;
        let signal = Arc::new(Notify::new());
        shared.signals.insert(number, Arc::clone(&signal));
        Ok(FairPermit { limiter: self.clone(), caller, number, signal })
    }

    fn overloaded(&self) -> DfsError {
        DfsError::new(ErrorCode::Overloaded, format!("no {}: retry later", self.what))
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shared {
    fn wake(&self, numbers: &[Number]) {
        numbers.iter().filter_map(|number| self.signals.get(number)).for_each(|signal| signal.notify_one());
    }
}

impl FairPermit {
    fn is_granted(&self) -> bool {
        self.limiter.lock().shares.holds(self.caller, self.number)
    }

    fn recall_from_others(&self) {
        let mut shared = self.limiter.lock();
        let recalled = shared.shares.recall(self.caller, self.number);
        shared.wake(&recalled);
    }

    pub async fn recalled(&self) {
        while !self.limiter.lock().shares.is_recalled(self.caller, self.number) {
            self.signal.notified().await;
        }
    }
}

impl Drop for FairPermit {
    fn drop(&mut self) {
        let mut shared = self.limiter.lock();
        shared.signals.remove(&self.number);
        let served = shared.shares.end(self.caller, self.number);
        shared.wake(&served);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GREEDY: PrincipalId = PrincipalId([1; 16]);
    const ANN: PrincipalId = PrincipalId([2; 16]);

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(10)
    }

    #[tokio::test(start_paused = true)]
    async fn a_permit_that_is_held_for_long_comes_back_to_who_has_none() {
        let limiter = FairLimiter::new(3, "slot");
        let mut held = Vec::new();
        for _ in 0..3 {
            held.push(limiter.acquire(GREEDY, 1, soon()).await.unwrap());
        }
        assert!(limiter.try_acquire(ANN, 1).is_err());
        let begun = Instant::now();
        let holder = tokio::spawn(async move {
            let newest = held.pop().unwrap();
            newest.recalled().await;
            drop(newest);
            held
        });
        let permit = limiter.acquire(ANN, 1, soon()).await.unwrap();
        assert_eq!(begun.elapsed().as_millis() as u64, RECALL_AFTER_MS);
        drop((permit, holder.await.unwrap()));
        let shared = limiter.lock();
        assert!(shared.signals.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_capacity_counts_what_is_held() {
        let limiter = FairLimiter::new(3, "slot");
        let mut held: Vec<_> = (0..3).map(|_| limiter.try_acquire(ANN, 1).unwrap()).collect();
        limiter.resize(1);
        held.truncate(1);
        assert!(limiter.try_acquire(ANN, 1).is_err());
        let (second, ()) = tokio::join!(limiter.acquire(ANN, 1, soon()), async { limiter.resize(2) });
        assert!(second.is_ok() && limiter.try_acquire(ANN, 1).is_err());
        drop((held, second));
        assert!(limiter.try_acquire(ANN, 2).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_has_an_end_and_leaves_nothing() {
        let limiter = FairLimiter::new(2, "slot");
        let held = [limiter.try_acquire(GREEDY, 1).unwrap(), limiter.try_acquire(ANN, 1).unwrap()];
        let begun = Instant::now();
        let late = limiter.acquire(ANN, 1, soon()).await;
        assert_eq!(late.err().map(|error| error.message), Some("no slot: retry later".to_owned()));
        assert_eq!(begun.elapsed().as_secs(), 10);
        let (waiting, ()) = tokio::join!(limiter.acquire(ANN, 1, soon()), async { drop(held) });
        assert!(waiting.is_ok());
        drop(waiting);
        assert!(limiter.lock().signals.is_empty());
    }
}
