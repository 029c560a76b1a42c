//! Reads a whole state on several threads: in ranges of keys to verify it, and file by file to hash it.

use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// Rows differ in size, so a thread that is done early takes another range.
const RANGES_PER_THREAD: usize = 16;

/// From the first key up to the second, which is left out. None: no bound.
pub(crate) type KeyRange = (Option<Vec<u8>>, Option<Vec<u8>>);

pub(super) fn cores() -> usize {
    thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

/// A quarter of the cores, because the member serves requests meanwhile.
pub(crate) fn reader_threads() -> usize {
    (cores() / 4).max(1)
}

/// Ranges that cover all keys once, with about equally many tables in each.
pub(super) fn key_ranges(mut table_starts: Vec<Vec<u8>>, threads: usize) -> Vec<KeyRange> {
    table_starts.sort_unstable();
    table_starts.dedup();
    let step = table_starts.len().div_ceil(threads * RANGES_PER_THREAD).max(1);
    let cuts: Vec<_> = table_starts.into_iter().step_by(step).skip(1).map(Some).collect();
    let starts = [None].into_iter().chain(cuts.clone());
    starts.zip(cuts.into_iter().chain([None])).collect()
}

/// The results are in the order of `items`. After an error no further item is begun. Blocks.
pub(crate) fn try_map<I: Sync, T: Send, E: Send>(
    items: &[I],
    threads: usize,
    work: impl Fn(&I) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let next = AtomicUsize::new(0);
    let worker = || {
        let mut done = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else { return done };
            let result = work(item);
            if result.is_err() {
                next.store(items.len(), Ordering::Relaxed);
            }
            done.push((index, result));
        }
    };
    let mut done = thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|_| scope.spawn(worker)).collect();
        let mut done = worker();
        for other in others {
            done.extend(other.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        done
    });
    done.sort_unstable_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_join_and_have_no_outer_bounds() {
        for (tables, threads) in [(0, 1), (1, 4), (5, 1), (200, 1), (200, 3)] {
            let ranges = key_ranges((0..tables).rev().map(|n: u8| vec![n / 2]).collect(), threads);
            assert!(ranges.len() <= threads * RANGES_PER_THREAD);
            assert!(ranges[0].0.is_none() && ranges[ranges.len() - 1].1.is_none());
            assert!(ranges.windows(2).all(|pair| pair[0].1 == pair[1].0 && pair[0].0 < pair[1].0));
        }
    }

    #[test]
    fn results_keep_their_order_and_no_error_is_lost() {
        let items: Vec<u32> = (0..1000).collect();
        assert_eq!(try_map(&items, 4, |item| Ok::<_, u32>(*item)), Ok(items.clone()));
        assert_eq!(try_map(&items, 4, |item| if *item == 700 { Err(700) } else { Ok(()) }), Err(700));
    }
}
