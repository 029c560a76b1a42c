//! A fixed number of slots, first come, first served. For callers who cannot be told apart, or who need no fairness.

use std::sync::Arc;

use dfs_types::{DfsError, ErrorCode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::permit::{Permit, Source};

/// A cheap handle; clones share the slots.
#[derive(Clone)]
pub struct ConcurrencyLimiter {
    slots: Arc<Semaphore>,
    /// The message of the `overloaded` error.
    refusal: &'static str,
}

impl ConcurrencyLimiter {
    pub fn new(slots: usize, refusal: &'static str) -> Self {
        Self { slots: Arc::new(Semaphore::new(slots)), refusal }
    }

    /// Waits for so many slots. `overloaded` if they are not free by the deadline.
    pub async fn acquire(&self, slots: u32, deadline: Instant) -> Result<Permit, DfsError> {
        let acquired = timeout_at(deadline, Arc::clone(&self.slots).acquire_many_owned(slots)).await;
        self.permit(acquired.ok().and_then(Result::ok))
    }

    /// One slot. `overloaded` if none is free now.
    pub fn try_acquire(&self) -> Result<Permit, DfsError> {
        self.permit(Arc::clone(&self.slots).try_acquire_owned().ok())
    }

    pub fn available(&self) -> usize {
        self.slots.available_permits()
    }

    fn permit(&self, slots: Option<OwnedSemaphorePermit>) -> Result<Permit, DfsError> {
        let slots = slots.ok_or_else(|| DfsError::new(ErrorCode::Overloaded, self.refusal))?;
        Ok(Permit(Source::Plain { _slots: slots }))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_until_its_deadline_and_recalls_nothing() {
        let limiter = ConcurrencyLimiter::new(3, "busy");
        let deadline = Instant::now() + Duration::from_secs(10);
        let held = limiter.acquire(2, deadline).await.unwrap();
        let refused = tokio::select! {
            refused = limiter.acquire(2, deadline) => refused.err().unwrap(),
            () = held.recalled() => panic!("the permit was recalled"),
        };
        assert_eq!((refused.code, refused.message.as_str()), (ErrorCode::Overloaded, "busy"));
        assert!(Instant::now() >= deadline);
        let last = limiter.try_acquire().unwrap();
        assert!(limiter.try_acquire().is_err());
        let later = deadline + Duration::from_secs(10);
        let (all, ()) = tokio::join!(limiter.acquire(3, later), async { drop((held, last)) });
        assert!(all.is_ok());
    }
}
