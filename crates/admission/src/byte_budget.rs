//! Bounds the content that is in memory: that of one transfer, or of many together. First come, first served.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The memory that transfers may use, counted in KiB. Bytes are held together with a permit. Clones are the same memory.
#[derive(Clone)]
pub struct ByteBudget {
    permits: Arc<Semaphore>,
    total: u32,
    /// How many [`EvenShare`]s there are.
    sharers: Arc<AtomicU64>,
}

/// Counts a transfer among those that divide a budget evenly, until it is dropped. It reserves nothing.
pub struct EvenShare(ByteBudget);

impl EvenShare {
    /// What each of these transfers may hold now.
    pub fn bytes(&self) -> u64 {
        u64::from(self.0.total) * 1024 / self.0.sharers.load(Ordering::Relaxed).max(1)
    }
}

impl Drop for EvenShare {
    fn drop(&mut self) {
        self.0.sharers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ByteBudget {
    pub fn new(bytes: u64) -> Self {
        let total = u32::try_from(bytes / 1024).unwrap_or(u32::MAX >> 4).clamp(1, u32::MAX >> 4);
        Self { permits: Arc::new(Semaphore::new(total as usize)), total, sharers: Arc::default() }
    }

    /// Adds a transfer to those that divide this budget evenly.
    pub fn even_share(&self) -> EvenShare {
        self.sharers.fetch_add(1, Ordering::Relaxed);
        EvenShare(self.clone())
    }

    /// Takes memory if it is free now.
    pub fn try_take(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_many_owned(self.share(bytes)).ok()
    }

    /// Whether more than half is free now.
    pub fn is_mostly_free(&self) -> bool {
        self.permits.available_permits() > self.total as usize / 2
    }

    /// Gives back what such a permit has beyond these bytes.
    pub fn keep(&self, permit: &mut OwnedSemaphorePermit, bytes: u64) {
        let spare = permit.num_permits().saturating_sub(self.share(bytes) as usize);
        drop(permit.split(spare));
    }

    /// Makes a permit good for so many bytes: it gives back what it has beyond them, or takes more. None: no more is free now.
    pub fn fit(&self, mut permit: OwnedSemaphorePermit, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let missing = self.share(bytes).saturating_sub(permit.num_permits() as u32);
        permit.merge(Arc::clone(&self.permits).try_acquire_many_owned(missing).ok()?);
        self.keep(&mut permit, bytes);
        Some(permit)
    }

    fn share(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.div_ceil(1024)).unwrap_or(self.total).min(self.total)
    }

    /// Waits for memory. A chunk that is larger than the limit gets all of it, so that the transfer is slow but ends.
    pub async fn take(&self, bytes: u64) -> OwnedSemaphorePermit {
        Arc::clone(&self.permits)
            .acquire_many_owned(self.share(bytes))
            .await
            .expect("the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_chunk_larger_than_memory_gets_all_of_it() {
        let budget = ByteBudget::new(1024);
        let permit = budget.take(10 << 20).await;
        assert_eq!(permit.num_permits(), 1);
    }

    #[test]
    fn a_share_grows_when_others_leave() {
        let budget = ByteBudget::new(12 << 10);
        let (one, others) = (budget.even_share(), [budget.clone().even_share(), budget.even_share()]);
        assert_eq!(one.bytes(), 4 << 10);
        drop(others);
        assert_eq!(one.bytes(), 12 << 10);
    }

    #[test]
    fn what_was_not_needed_is_given_back() {
        let budget = ByteBudget::new(10 << 10);
        let mut permit = budget.try_take(10 << 10).unwrap();
        assert!(budget.try_take(1).is_none());
        budget.keep(&mut permit, 20 << 10);
        assert_eq!(permit.num_permits(), 10);
        budget.keep(&mut permit, 3 << 10);
        assert_eq!(permit.num_permits(), 3);
        assert!(budget.try_take(7 << 10).is_some());
    }

    #[test]
    fn what_turns_out_to_be_larger_takes_more() {
        let budget = ByteBudget::new(10 << 10);
        let permit = budget.fit(budget.try_take(1 << 10).unwrap(), 8 << 10).unwrap();
        assert_eq!(permit.num_permits(), 8);
        assert!(budget.fit(budget.try_take(1 << 10).unwrap(), 3 << 10).is_none());
        assert_eq!(budget.fit(permit, 2 << 10).unwrap().num_permits(), 2);
        assert!(budget.try_take(10 << 10).is_some());
    }
}
