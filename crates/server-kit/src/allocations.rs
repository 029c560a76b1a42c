//! Counts the allocations of a program, for its metrics and for the counted tests (`scripts/counts.sh`).
//!
//! Each thread counts in its own memory, and adds to the totals once for every [`BATCH`] allocations. So counting costs no
//! shared write on most calls, and the totals lack less than one batch for each thread. What C and C++ allocate is not seen.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

const BATCH: u64 = 64;

static CALLS: AtomicU64 = AtomicU64::new(0);
static BYTES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    // Constant and without a destructor, so that using it never allocates and never fails.
    static PENDING: Cell<Allocations> = const { Cell::new(Allocations { calls: 0, bytes: 0 }) };
}

/// A reallocation is one call, with the bytes by which it grows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Allocations {
    pub calls: u64,
    pub bytes: u64,
}

/// Since the program started. Zero unless its global allocator is a [`CountingAllocator`].
pub fn total() -> Allocations {
    Allocations { calls: CALLS.load(Ordering::Relaxed), bytes: BYTES.load(Ordering::Relaxed) }
}

/// Wraps the allocator of a program.
pub struct CountingAllocator<A>(pub A);

#[inline]
fn count(bytes: usize) {
    let before = PENDING.get();
    let mut pending = Allocations { calls: before.calls + 1, bytes: before.bytes.wrapping_add(bytes as u64) };
    if pending.calls == BATCH {
        CALLS.fetch_add(pending.calls, Ordering::Relaxed);
        BYTES.fetch_add(pending.bytes, Ordering::Relaxed);
        pending = Allocations { calls: 0, bytes: 0 };
    }
    PENDING.set(pending);
}

// SAFETY: each method passes its arguments to the wrapped allocator and returns its result. `count` neither allocates nor
// unwinds.
#[allow(unsafe_code)]
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(new_size.saturating_sub(layout.size()));
        unsafe { self.0.realloc(block, layout, new_size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { self.0.dealloc(block, layout) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This test program has no counting allocator, so nothing else adds to the totals.
    #[test]
    fn totals_grow_by_whole_batches() {
        (1..BATCH).for_each(|_| count(10));
        assert_eq!(total(), Allocations { calls: 0, bytes: 0 });
        (0..=BATCH).for_each(|_| count(10));
        assert_eq!(total(), Allocations { calls: 2 * BATCH, bytes: 20 * BATCH });
    }
}
