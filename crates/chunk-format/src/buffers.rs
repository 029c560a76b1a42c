//! The buffer pool of a process, for chunks and shards. Fresh memory of that size has its pages made and zeroed by the kernel.
//!
//! The pool keeps an empty handle to each buffer that it lends, and reclaims the buffer once all other handles are dropped. So
//! users hold plain `BytesMut` and `Bytes`. A buffer is lent with length 0, so safe code cannot read what an earlier user wrote.
//!
//! Before it allocates, the pool frees as many idle bytes. So lent and idle buffers together take no more than was once lent at the
//! same time, which the memory budgets of the callers bound. Like the allocator it is global, and only a program turns it on.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::BytesMut;

/// Allocators reuse shorter buffers well.
const SHORTEST: usize = 256 << 10;
/// A longer buffer would take too much of the pool.
const LONGEST: usize = 8 << 20;
/// Capacities are multiples of this, so that chunks of similar lengths share buffers. Budgets do not count the excess.
const STEP: usize = SHORTEST / 16;
/// A buffer that is not back after so many other takes is left to its holder, such as a cache or a slow reader.
const LONGEST_LOAN: u64 = 64;

static POOL: Mutex<BufferPool> = Mutex::new(BufferPool::new(0));

/// Lets this process pool up to so many bytes of chunk buffers. Without a call, none are pooled. Call it first in `main`.
pub fn keep_buffers(bytes: usize) {
    *pool() = BufferPool::new(bytes);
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
    takes: u64,
    slots: Vec<Slot>,
}

struct Slot {
    /// Has no bytes.
    handle: BytesMut,
    capacity: usize,
    lent_at: u64,
}

impl Slot {
    fn is_idle(&mut self) -> bool {
        self.handle.try_reclaim(self.capacity)
    }

    /// Only for an idle slot.
    fn lend(&mut self, now: u64) -> BytesMut {
        self.lent_at = now;
        let kept = self.handle.split_to(0);
        std::mem::replace(&mut self.handle, kept)
    }
}

impl BufferPool {
    const fn new(most_bytes: usize) -> Self {
        Self { most_bytes, takes: 0, slots: Vec::new() }
    }

    fn take(&mut self, wanted: usize) -> BytesMut {
        self.takes += 1;
        let (now, capacity) = (self.takes, wanted.next_multiple_of(STEP));
        for slot in &mut self.slots {
            if slot.capacity == capacity && slot.is_idle() {
                return slot.lend(now);
            }
        }
        let mut freed = 0;
        self.slots.retain_mut(|slot| {
            if !slot.is_idle() {
                return now - slot.lent_at <= LONGEST_LOAN;
            }
            let stays = freed >= capacity;
            freed += slot.capacity;
            stays
        });
        if capacity > LONGEST || self.bytes() + capacity > self.most_bytes {
            return BytesMut::with_capacity(wanted);
        }
        let mut slot = Slot { handle: BytesMut::with_capacity(capacity), capacity, lent_at: now };
        let buffer = slot.lend(now);
        self.slots.push(slot);
        buffer
    }

    fn bytes(&self) -> usize {
        self.slots.iter().map(|slot| slot.capacity).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_buffer_comes_back_empty_when_its_last_slice_is_dropped() {
        let mut pool = BufferPool::new(8 * MIB);
        let mut first = pool.take(MIB);
        first.resize(MIB, 1);
        let address = first.as_ptr();
        let slice = first.freeze().slice(10..20);
        let mut second = pool.take(MIB);
        second.resize(MIB, 2);
        assert_eq!(slice[..], [1; 10]);
        drop(slice);
        let third = pool.take(MIB - 1);
        assert_eq!((third.as_ptr(), third.len(), third.capacity()), (address, 0, MIB));
        assert_eq!(pool.slots.len(), 2);
    }

    #[test]
    fn a_buffer_exceeds_what_its_taker_counts_by_at_most_a_sixteenth() {
        let mut pool = BufferPool::new(2 * LONGEST);
        for wanted in [LONGEST, 4 * MIB + 1, MIB + 1, SHORTEST + 1, SHORTEST] {
            assert!((wanted..=wanted + wanted / 16).contains(&pool.take(wanted).capacity()), "{wanted}");
        }
    }

    #[test]
    fn a_buffer_is_not_lent_again_while_a_split_part_is_held() {
        let mut pool = BufferPool::new(8 * MIB);
        let mut head = pool.take(MIB);
        head.resize(MIB, 1);
        let tail = head.split_off(10);
        // The head outgrows its place and moves, so only the tail is left in the buffer.
        head.resize(2 * MIB, 2);
        pool.take(MIB).resize(MIB, 3);
        assert!(tail.iter().chain(&head[..10]).all(|byte| *byte == 1));
        assert!(!pool.slots[0].is_idle());
        drop(tail);
        assert!(pool.slots[0].is_idle());
    }

    #[test]
    fn idle_buffers_are_freed_for_those_of_other_sizes() {
        let mut pool = BufferPool::new(8 * MIB);
        drop([(); 4].map(|()| pool.take(MIB)));
        drop(pool.take(2 * MIB));
        assert_eq!((pool.bytes(), pool.slots.len()), (4 * MIB, 3));
        drop(pool.take(2 * LONGEST));
        assert_eq!(pool.bytes(), 0);
    }

    #[test]
    fn the_pool_is_bounded_and_gives_up_buffers_that_stay_away() {
        let mut pool = BufferPool::new(2 * MIB);
        let held = [(); 3].map(|()| pool.take(MIB));
        assert!(held.iter().all(|buffer| buffer.capacity() >= MIB));
        assert_eq!(pool.bytes(), 2 * MIB);
        for _ in 0..=LONGEST_LOAN {
            drop(pool.take(MIB));
        }
        assert!(pool.bytes() <= 2 * MIB);
        assert!(pool.slots.iter_mut().any(Slot::is_idle));
    }
}
