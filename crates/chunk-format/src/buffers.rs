//! The buffer pool of a process, for chunks and shards. Fresh memory of that size has its pages made and zeroed by the kernel.
//!
//! The pool keeps an empty handle to each buffer that it lends, and reclaims the buffer once all other handles are dropped. So
//! users hold plain `BytesMut` and `Bytes`. A buffer is lent with length 0, so safe code cannot read what an earlier user wrote.
//!
//! The limit counts lent and idle buffers together, so a pool as large as its callers' budgets adds nothing to them. Like the
//! allocator the pool is global, and only a program turns it on. The program also passes in the system calls for its pages.

use std::collections::{BTreeMap, VecDeque};
use std::mem::MaybeUninit;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::BytesMut;

/// Allocators reuse shorter buffers well.
const SHORTEST: usize = 256 << 10;
/// A longer buffer would take too much of the pool.
const LONGEST: usize = 8 << 20;
/// Capacities from one power of two to the next. Chunks of similar lengths share buffers. Budgets do not count the excess.
const CLASSES_PER_DOUBLING: usize = 16;
/// The size of a transparent huge page where pages have 4 KiB.
const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Each buffer with huge pages takes two of the 65,530 mappings that Linux allows a process.
const MAX_POOL_BYTES: u64 = 16 << 30;
/// A take checks so many loans of one size. A large cache holds thousands.
const LOANS_CHECKED: usize = 64;
/// A buffer that was not lent during a whole period is released.
const PERIOD: Duration = Duration::from_secs(30);

static POOL: Mutex<BufferPool> = Mutex::new(BufferPool::new(0));
static PAGES: OnceLock<PageAdvice> = OnceLock::new();

/// System calls for the whole pages within a range of memory.
#[derive(Clone, Copy)]
pub struct PageAdvice {
    pub use_huge_pages: fn(&mut [MaybeUninit<u8>]),
    pub use_small_pages: fn(&mut [MaybeUninit<u8>]),
    /// Gives the pages back to the system. The memory stays usable.
    pub discard: fn(&mut [MaybeUninit<u8>]),
}

/// Lets this process pool up to so many bytes of chunk buffers, those in use included. Without a call, none are pooled.
pub fn keep_buffers(bytes: usize) {
    pool().most_bytes = (bytes as u64).min(MAX_POOL_BYTES) as usize;
}

/// Gives long buffers huge pages, and has `repeat` call what releases unused buffers, once in each period. Only the first call in a
/// process counts.
pub fn manage_pages(advice: PageAdvice, repeat: fn(Duration, fn())) {
    if PAGES.set(advice).is_ok() {
        repeat(PERIOD, || {
            let unused = pool().end_period();
            unused.into_iter().for_each(Slot::release);
        });
    }
}

fn pages() -> &'static PageAdvice {
    const NONE: PageAdvice = PageAdvice { use_huge_pages: |_| (), use_small_pages: |_| (), discard: |_| () };
    PAGES.get().unwrap_or(&NONE)
}

/// An empty buffer with at least this capacity.
pub fn take(capacity: usize) -> BytesMut {
    if capacity < SHORTEST { BytesMut::with_capacity(capacity) } else { pool().take(capacity) }
}

fn pool() -> MutexGuard<'static, BufferPool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

struct BufferPool {
    most_bytes: usize,
    bytes: usize,
    period: u64,
    /// By capacity.
    classes: BTreeMap<usize, SizeClass>,
}

#[derive(Default)]
struct SizeClass {
    /// Some of them may have come back.
    lent: VecDeque<Slot>,
    /// The last one is lent next, because it may still be in the processor's cache.
    idle: VecDeque<Slot>,
}

struct Slot {
    /// Has no bytes.
    handle: BytesMut,
    capacity: usize,
    lent_in_period: u64,
}

impl BufferPool {
    const fn new(most_bytes: usize) -> Self {
        Self { most_bytes, bytes: 0, period: 0, classes: BTreeMap::new() }
    }

    fn take(&mut self, wanted: usize) -> BytesMut {
        if wanted > LONGEST {
            // The caller's budget counts it, so the pool must not keep as much idle beside it.
            self.shrink_to(self.bytes.saturating_sub(wanted));
            return BytesMut::with_capacity(wanted);
        }
        let capacity = wanted.next_multiple_of((1 << wanted.ilog2()) / CLASSES_PER_DOUBLING);
        let class = self.classes.entry(capacity).or_default();
        class.collect(LOANS_CHECKED);
        let Some(mut slot) = class.idle.pop_back().or_else(|| self.allocate(capacity)) else {
            return BytesMut::with_capacity(wanted);
        };
        slot.lent_in_period = self.period;
        let kept = slot.handle.split_to(0);
        let buffer = std::mem::replace(&mut slot.handle, kept);
        self.classes.entry(capacity).or_default().lent.push_back(slot);
        buffer
    }

    /// None if too much of the pool is lent.
    fn allocate(&mut self, capacity: usize) -> Option<Slot> {
        self.shrink_to(self.most_bytes.checked_sub(capacity)?);
        (self.bytes + capacity <= self.most_bytes).then(|| {
            self.bytes += capacity;
            Slot::new(capacity)
        })
    }

    /// Frees idle buffers until the pool has at most so many bytes, or only lent ones.
    fn shrink_to(&mut self, bytes: usize) {
        for class in self.classes.values_mut().rev() {
            if self.bytes <= bytes {
                return;
            }
            class.collect(LOANS_CHECKED);
            while self.bytes > bytes
                && let Some(slot) = class.idle.pop_front()
            {
                self.bytes -= slot.capacity;
                slot.evict();
            }
        }
    }

    /// Removes the idle buffers that were not lent in the period that ends.
    fn end_period(&mut self) -> Vec<Slot> {
        let mut unused = Vec::new();
        for class in self.classes.values_mut() {
            class.collect(usize::MAX);
            let (used, old): (VecDeque<_>, _) =
                class.idle.drain(..).partition(|slot| slot.lent_in_period == self.period);
            class.idle = used;
            unused.extend(old);
        }
        self.bytes -= unused.iter().map(|slot| slot.capacity).sum::<usize>();
        self.period += 1;
        unused
    }
}

impl SizeClass {
    /// Checks so many loans, in turns, and takes back the buffers whose other handles are gone.
    fn collect(&mut self, loans: usize) {
        for _ in 0..loans.min(self.lent.len()) {
            let Some(mut slot) = self.lent.pop_front() else { return };
            let is_back = slot.handle.try_reclaim(slot.capacity);
            if is_back { &mut self.idle } else { &mut self.lent }.push_back(slot);
        }
    }
}

impl Slot {
    fn new(capacity: usize) -> Self {
        if capacity < HUGE_PAGE_BYTES {
            return Self { handle: BytesMut::with_capacity(capacity), capacity, lent_in_period: 0 };
        }
        // A huge page begins at a multiple of its size. The padding for that takes addresses and no memory.
        let mut padded = BytesMut::with_capacity(capacity + HUGE_PAGE_BYTES);
        (pages().use_small_pages)(padded.spare_capacity_mut());
        (pages().discard)(padded.spare_capacity_mut());
        let mut handle = padded.split_off(padded.as_ptr().addr().wrapping_neg() % HUGE_PAGE_BYTES);
        drop(handle.split_off(capacity));
        (pages().use_huge_pages)(&mut handle.spare_capacity_mut()[..capacity - capacity % HUGE_PAGE_BYTES]);
        Self { handle, capacity, lent_in_period: 0 }
    }

    /// Frees an idle buffer for one of another size. The allocator reuses its small pages, which are costly to make again.
    fn evict(self) {
        if self.capacity >= HUGE_PAGE_BYTES {
            self.release();
        }
    }

    /// Gives an idle buffer back to the system. The allocator alone would keep its pages.
    fn release(mut self) {
        if self.capacity >= HUGE_PAGE_BYTES {
            (pages().use_small_pages)(self.handle.spare_capacity_mut());
        }
        (pages().discard)(self.handle.spare_capacity_mut());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_buffer_comes_back_empty_when_its_last_slice_is_dropped() {
        for size in [MIB, 4 * MIB] {
            let mut pool = BufferPool::new(8 * MIB);
            let mut first = pool.take(size);
            first.resize(size, 1);
            let address = first.as_ptr();
            let slice = first.freeze().slice(10..20);
            let mut second = pool.take(size);
            second.resize(size, 2);
            assert_eq!(slice[..], [1; 10]);
            drop(slice);
            let third = pool.take(size - 1);
            assert_eq!((third.as_ptr(), third.len(), third.capacity()), (address, 0, size));
            assert_eq!(pool.bytes, 2 * size);
        }
    }

    #[test]
    fn a_buffer_exceeds_what_its_taker_counts_by_at_most_a_sixteenth() {
        let mut pool = BufferPool::new(2 * LONGEST);
        for wanted in [LONGEST + 1, LONGEST, 4 * MIB + 1, MIB + 1, SHORTEST + 1, SHORTEST] {
            assert!((wanted..=wanted + wanted / 16).contains(&pool.take(wanted).capacity()), "{wanted}");
        }
    }

    #[test]
    fn a_long_buffer_begins_at_a_huge_page() {
        let mut pool = BufferPool::new(2 * LONGEST);
        for wanted in [2 * MIB, 4 * MIB + 1, 4 * MIB + 1, LONGEST] {
            assert!(pool.take(wanted).as_ptr().addr().is_multiple_of(HUGE_PAGE_BYTES), "{wanted}");
        }
    }

    #[test]
    fn a_buffer_is_neither_lent_nor_released_while_a_split_part_is_held() {
        let mut pool = BufferPool::new(8 * MIB);
        let mut head = pool.take(MIB);
        head.resize(MIB, 1);
        let tail = head.split_off(10);
        // The head outgrows its place and moves, so only the tail is left in the buffer.
        head.resize(2 * MIB, 2);
        pool.take(MIB).resize(MIB, 3);
        for _ in 0..3 {
            pool.end_period().into_iter().for_each(Slot::release);
        }
        assert!(tail.iter().chain(&head[..10]).all(|byte| *byte == 1));
        assert_eq!(pool.bytes, MIB);
        drop(tail);
        assert_eq!((pool.end_period().len(), pool.bytes), (1, 0));
    }

    #[test]
    fn a_full_pool_frees_idle_buffers_for_those_of_other_sizes() {
        let mut pool = BufferPool::new(7 * MIB);
        drop([(); 4].map(|()| pool.take(MIB)));
        let first = pool.take(2 * MIB);
        assert_eq!(pool.bytes, 6 * MIB);
        let second = pool.take(2 * MIB);
        assert_eq!((pool.bytes, pool.classes[&MIB].idle.len()), (7 * MIB, 3));
        drop((first, second));
        drop(pool.take(2 * LONGEST));
        assert_eq!(pool.bytes, 0);
    }

    #[test]
    fn takers_beyond_the_limit_get_buffers_that_are_not_pooled() {
        for (limit, pooled) in [(0, 0), (5 * MIB / 2, 2 * MIB)] {
            let mut pool = BufferPool::new(limit);
            let held = [(); 3].map(|()| pool.take(MIB));
            assert!(held.iter().all(|buffer| buffer.capacity() >= MIB));
            assert_eq!(pool.bytes, pooled);
        }
    }

    #[test]
    fn the_pool_shrinks_to_what_the_last_period_has_used() {
        let mut pool = BufferPool::new(64 * MIB);
        drop([(); 8].map(|()| pool.take(4 * MIB)));
        assert!(pool.end_period().is_empty());
        (0..20).for_each(|_| drop(pool.take(4 * MIB)));
        assert_eq!((pool.end_period().len(), pool.bytes), (7, 4 * MIB));
        assert_eq!((pool.end_period().len(), pool.bytes), (1, 0));
    }

    #[test]
    fn buffers_are_reused_beside_many_that_a_cache_holds() {
        let mut pool = BufferPool::new(1024 * MIB);
        let cached: Vec<_> = (0..10 * LOANS_CHECKED).map(|_| pool.take(SHORTEST)).collect();
        (0..10_000).for_each(|_| drop(pool.take(SHORTEST)));
        assert!(pool.bytes / SHORTEST <= cached.len() + cached.len() / 16, "{}", pool.bytes / SHORTEST);
    }
}
