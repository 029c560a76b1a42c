//! Remembers where each queue of rows begins.
//!
//! Some kinds of rows are queues (trash, results of requests, clock marks), and rows are deleted from their front.
//! RocksDB walks over every deleted row until compaction has removed it, so a scan from the very front would cost
//! more with each deletion. With a known front the scan begins behind them. Of the versions that are kept for a while,
//! each bucket has a queue of its own.
//!
//! Owner: the state database, in memory only. A front says that no row of the queue is below it. It is lowered before
//! a row is written below it, and raised only by a scan after which nothing was written. So it changes what a scan
//! costs, but never what it finds.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dfs_types::BucketId;
use metadata_core::kv::{Space, WriteSet};
use metadata_core::rows::{Kind, successor};

/// The front of each queue, by what the keys of the queue begin with.
type ByQueue = Arc<BTreeMap<Vec<u8>, Vec<u8>>>;

/// When there are so many, those of buckets are forgotten. All are copied when one changes while a view has them.
const MOST_FRONTS: usize = 128;

/// What all keys of a queue begin with: the byte of their kind, and of versions that are kept also the bucket. None: the
/// key is shorter, so it belongs to no queue.
fn queue_of(key: &[u8]) -> Option<&[u8]> {
    let is_kept = key.first() == Some(&(Kind::KeptVersion as u8));
    key.get(..if is_kept { 1 + size_of::<BucketId>() } else { 1 })
}

#[derive(Default)]
pub(super) struct Fronts {
    now: Mutex<Now>,
}

#[derive(Default)]
struct Now {
    /// How many writes are under way, and how many have ended.
    writing: u32,
    written: u64,
    by_queue: ByQueue,
}

/// The fronts at one moment.
#[derive(Clone, Default)]
pub(super) struct Moment {
    /// How many writes had ended. None if one was under way, because then the moment is not known exactly.
    written: Option<u64>,
    by_queue: ByQueue,
}

impl Moment {
    /// Where a scan from `from` can begin without missing a row.
    pub fn start<'a>(&'a self, from: &'a [u8]) -> &'a [u8] {
        let front = queue_of(from).and_then(|queue| self.by_queue.get(queue));
        front.map_or(from, |front| from.max(front.as_slice()))
    }
}

/// A write is under way until this is dropped.
pub(super) struct Writing<'a>(&'a Fronts);

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut now = self.0.lock();
        now.writing -= 1;
        now.written += 1;
    }
}

impl Fronts {
    fn lock(&self) -> MutexGuard<'_, Now> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// To be called before `writes` are written. The result is held until they are.
    pub fn writing(&self, writes: &WriteSet) -> Writing<'_> {
        let mut now = self.lock();
        now.writing += 1;
        let puts = writes.map.iter().filter(|((space, _), value)| *space == Space::State && value.is_some());
        for ((_, key), _) in puts {
            let Some(queue) = queue_of(key) else { continue };
            if now.by_queue.get(queue).is_some_and(|front| key < front) {
                Arc::make_mut(&mut now.by_queue).insert(queue.to_vec(), key.clone());
            }
        }
        Writing(self)
    }

    /// The present moment. Its fronts are also right while a write is under way, because they hold before and after it.
    pub fn present(&self) -> Moment {
        let now = self.lock();
        Moment { written: (now.writing == 0).then_some(now.written), by_queue: Arc::clone(&now.by_queue) }
    }

    /// The moment that `pin` pins. If something was written meanwhile, its fronts are not known.
    pub fn pinned<T>(&self, pin: impl FnOnce() -> T) -> (T, Moment) {
        let moment = self.present();
        let pinned = pin();
        let now = self.lock();
        let still = now.writing == 0 && moment.written == Some(now.written);
        drop(now);
        (pinned, if still { moment } else { Moment::default() })
    }

    /// To be called with the first row that a scan of `moment` found between `from` and `to`. Only a scan over a
    /// whole queue says where the queue begins.
    pub fn found(&self, moment: &Moment, from: &[u8], to: &[u8], first: Option<&[u8]>) {
        if queue_of(from) != Some(from) {
            return;
        }
        let end = successor(from);
        let front = match first {
            Some(first) if first.starts_with(from) => first,
            // None of the queue was found, and the scan went to its end.
            _ if to >= end.as_slice() => end.as_slice(),
            _ => return,
        };
        let mut now = self.lock();
        let present = now.writing == 0 && moment.written == Some(now.written);
        let known = now.by_queue.get(from).map(Vec::as_slice);
        if !present || known.is_some_and(|known| known >= front) {
            return;
        }
        let is_full = known.is_none() && now.by_queue.len() >= MOST_FRONTS;
        let fronts = Arc::make_mut(&mut now.by_queue);
        if is_full {
            fronts.retain(|queue, _| queue.len() == 1);
        }
        fronts.insert(from.to_vec(), front.to_vec());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn put(key: &[u8]) -> WriteSet {
        let mut writes = WriteSet::default();
        writes.put(Space::State, key.to_vec(), Bytes::new());
        writes
    }

    #[test]
    fn a_front_rises_with_what_is_found_and_falls_with_what_is_put_below_it() {
        let fronts = Fronts::default();
        let start = |from: &[u8]| fronts.present().start(from).to_vec();
        fronts.found(&fronts.present(), &[7], &[8], Some(&[7, 5]));
        assert_eq!(start(&[7]), [7, 5]);
        assert_eq!(start(&[7, 2]), [7, 5]);
        assert_eq!(start(&[7, 9]), [7, 9]);
        assert_eq!(start(&[6]), [6]);
        drop(fronts.writing(&put(&[7, 6])));
        assert_eq!(start(&[7]), [7, 5]);
        drop(fronts.writing(&put(&[7, 3])));
        assert_eq!(start(&[7]), [7, 3]);
        // A scan over a part of a kind does not show where the rows of the kind begin. A scan over the whole
        // kind does, even if it finds no row.
        fronts.found(&fronts.present(), &[7], &[7, 9], None);
        fronts.found(&fronts.present(), &[7, 1], &[8], Some(&[7, 8]));
        assert_eq!(start(&[7]), [7, 3]);
        for first in [None, Some(&[8, 4][..])] {
            fronts.found(&fronts.present(), &[7], &[9], first);
            assert_eq!(start(&[7]), [8]);
            drop(fronts.writing(&put(&[7, 1])));
            assert_eq!(start(&[7]), [7, 1]);
        }
    }

    #[test]
    fn each_bucket_has_a_front_of_its_own() {
        let fronts = Fronts::default();
        let kept = |bucket: u8, rest: &[u8]| [&[Kind::KeptVersion as u8][..], &[bucket; 16], rest].concat();
        let find = |bucket: u8| {
            let (from, first) = (kept(bucket, &[]), kept(bucket, &[5]));
            fronts.found(&fronts.present(), &from, &successor(&from), Some(&first));
        };
        let start = |bucket: u8| fronts.present().start(&kept(bucket, &[])).to_vec();
        find(1);
        assert_eq!((start(1), start(2)), (kept(1, &[5]), kept(2, &[])));
        drop(fronts.writing(&put(&kept(2, &[3]))));
        assert_eq!(start(1), kept(1, &[5]));
        drop(fronts.writing(&put(&kept(1, &[3]))));
        assert_eq!(start(1), kept(1, &[3]));
        // A scan over all buckets says nothing about one of them.
        let all = [Kind::KeptVersion as u8];
        fronts.found(&fronts.present(), &all, &successor(&all), None);
        assert_eq!((start(1), start(2)), (kept(1, &[3]), kept(2, &[])));
        // There is a bound, and kinds of rows are not forgotten.
        fronts.found(&fronts.present(), &[7], &[8], Some(&[7, 5]));
        (0..=u8::MAX).for_each(find);
        assert!(fronts.present().by_queue.len() <= MOST_FRONTS);
        assert_eq!((start(255), fronts.present().start(&[7])), (kept(255, &[5]), &[7, 5][..]));
    }

    #[test]
    fn a_moment_that_has_passed_raises_nothing() {
        let fronts = Fronts::default();
        let before = fronts.present();
        let writing = fronts.writing(&put(&[7, 1]));
        let during = fronts.present();
        let ((), pinned) = fronts.pinned(|| ());
        drop(writing);
        for moment in [before, during, pinned] {
            fronts.found(&moment, &[7], &[8], Some(&[7, 5]));
            assert_eq!(fronts.present().start(&[7]), [7]);
        }
        let ((), pinned) = fronts.pinned(|| drop(fronts.writing(&put(&[7, 1]))));
        assert_eq!(pinned.written, None);
    }
}
