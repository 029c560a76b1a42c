//! Blocks that are in memory on their way to peers. Each peer may always have one, so nobody waits for others, also if
//! these take nothing of what they wanted. What is left over is shared, and makes the transfers fast.
//!
//! If all slots were shared, a few peers that read nothing could hold them all. The price is memory for one block for each
//! connection.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::bounds::{BLOCKS_AT_ONCE, SHARED_BLOCKS};

#[derive(Clone)]
pub struct Budget {
    shared: Arc<Semaphore>,
}

/// What a peer has of it. It is given back on drop.
pub struct Share {
    pub blocks: usize,
    _shared: Option<OwnedSemaphorePermit>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { shared: Arc::new(Semaphore::new(SHARED_BLOCKS)) }
    }
}

impl Budget {
    /// Room for one to so many blocks.
    pub fn share(&self, wanted: usize) -> Share {
        let more = wanted.clamp(1, BLOCKS_AT_ONCE) - 1;
        let more = more.min(self.shared.available_permits());
        // Somebody may have been faster. Then it is one block this time.
        let shared = Arc::clone(&self.shared).try_acquire_many_owned(more as u32).ok();
        Share { blocks: 1 + shared.as_ref().map_or(0, OwnedSemaphorePermit::num_permits), _shared: shared }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everybody_gets_one_and_nobody_gets_all() {
        let budget = Budget::default();
        for (wanted, blocks) in
            [(0, 1), (1, 1), (2, 2), (BLOCKS_AT_ONCE, BLOCKS_AT_ONCE), (999, BLOCKS_AT_ONCE)]
        {
            assert_eq!(budget.share(wanted).blocks, blocks, "of {wanted}");
        }
        let greedy: Vec<Share> = (0..100).map(|_| budget.share(999)).collect();
        assert_eq!(greedy.iter().map(|share| share.blocks).sum::<usize>(), 100 + SHARED_BLOCKS);
        assert_eq!(budget.share(999).blocks, 1);
        drop(greedy);
        assert_eq!(budget.share(999).blocks, BLOCKS_AT_ONCE);
    }
}
