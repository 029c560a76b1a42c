//! Which bucket gets the next turn of the lifecycle worker, and when a bucket is walked again. It is pure: time is an argument.
//!
//! Buckets whose walk is due take turns in a ring, so a backlog in one delays the others by one turn each. A bucket rests only
//! for the time that its walk spent in vain. Time spent on deleting earns no rest, or the backlog would grow with each walk.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use dfs_types::{BucketId, MonotonicMillis};

const WALKS_A_DAY: u64 = 24;
/// A bucket rests this many times as long as its walk found nothing, so that searching takes little of a core. The rest is at
/// most a day of the rules.
const REST_SHARE: u64 = 20;
/// After a walk that failed or could not begin.
const RETRY_MS: u64 = 60 * 1000;

/// While it yields to users, lifecycle still deletes this many times as fast as they write.
const DELETES_PER_WRITE: u32 = 4;
/// It yields for at most this many times as long as a batch took.
const YIELD_SHARE: u32 = 2;
const MAX_YIELD: Duration = Duration::from_millis(500);

/// The pause after a full batch of `deleted` versions, whose turn `took` so long. Users made `writes` during `window`.
///
/// A write waits for the batch ahead of it. With batches back to back, a client that writes one object at a time would get one
/// write for each batch. Many clients share that wait, and get no pause, which would let the backlog grow.
pub(super) fn yield_to_users(deleted: u64, took: Duration, writes: u64, window: Duration) -> Duration {
    if writes == 0 {
        return Duration::ZERO;
    }
    let longest_cycle = window.mul_f64(deleted as f64 / writes as f64) / DELETES_PER_WRITE;
    longest_cycle.saturating_sub(took).min(took * YIELD_SHARE).min(MAX_YIELD)
}

/// The least time from the beginning of a bucket's walk to that of its next one.
pub(super) fn walk_interval_ms(day_ms: u64) -> u64 {
    day_ms / WALKS_A_DAY
}

#[derive(Clone, Copy, Debug)]
pub(super) enum TurnOutcome {
    Unfinished,
    /// The walk is over, and found nothing during so much of its time.
    Finished {
        fruitless_ms: u64,
    },
    /// The rules are gone, or wait for the end of an import.
    NotApplicable,
    Failed,
}

/// It has one entry for each bucket with rules.
#[derive(Default)]
pub(super) struct Schedule {
    pub next_poll: MonotonicMillis,
    /// The last bucket of a poll that has further pages.
    pub polled_through: Option<BucketId>,
    buckets: BTreeMap<BucketId, BucketTimes>,
    turns: VecDeque<BucketId>,
}

struct BucketTimes {
    /// The position of the rules when the last walk became due.
    rules_position: u64,
    walk_began: MonotonicMillis,
    /// None during a walk.
    rests_until: Option<MonotonicMillis>,
    /// What was due before this moment is deleted, as far as this leader knows.
    complete_through: MonotonicMillis,
}

impl Schedule {
    /// Takes the next page of buckets, each with the position of its rules if these can be read. Those whose rest is over, or
    /// whose rules have changed, join the ring.
    pub fn offer(&mut self, page: &[(BucketId, Option<u64>)], is_last: bool, now: MonotonicMillis) {
        let last = page.last().map(|(bucket, _)| *bucket).filter(|_| !is_last);
        let from =
            std::mem::replace(&mut self.polled_through, last).map_or(Bound::Unbounded, Bound::Excluded);
        let covered = self.buckets.range((from, last.map_or(Bound::Unbounded, Bound::Included)));
        let gone: Vec<BucketId> = covered
            .filter(|(bucket, times)| times.rests_until.is_some() && page.iter().all(|(id, _)| id != *bucket))
            .map(|(bucket, _)| *bucket)
            .collect();
        for bucket in gone {
            self.buckets.remove(&bucket);
        }
        for &(bucket, position) in page {
            let Some(rules_position) = position else { continue };
            let known = self.buckets.get(&bucket);
            let is_due = |times: &BucketTimes| {
                times.rests_until.is_some_and(|until| until <= now || times.rules_position != rules_position)
            };
            if known.is_none_or(is_due) {
                let complete_through = known.map_or(now, |times| times.complete_through);
                let times =
                    BucketTimes { rules_position, walk_began: now, rests_until: None, complete_through };
                self.buckets.insert(bucket, times);
                self.turns.push_back(bucket);
            }
        }
    }

    /// [`Self::end_turn`] must follow.
    pub fn next_turn(&mut self) -> Option<BucketId> {
        self.turns.pop_front()
    }

    pub fn end_turn(&mut self, bucket: BucketId, outcome: TurnOutcome, now: MonotonicMillis, day_ms: u64) {
        let Some(times) = self.buckets.get_mut(&bucket) else { return };
        let retry = now + RETRY_MS.min(day_ms);
        (times.rests_until, times.complete_through) = match outcome {
            TurnOutcome::Unfinished => return self.turns.push_back(bucket),
            TurnOutcome::Finished { fruitless_ms } => {
                let rested = now + fruitless_ms.saturating_mul(REST_SHARE).min(day_ms);
                (Some(rested.max(times.walk_began + walk_interval_ms(day_ms))), times.walk_began)
            }
            TurnOutcome::NotApplicable => (Some(retry), now),
            TurnOutcome::Failed => (Some(retry), times.complete_through),
        };
    }

    /// How long something may have been due without being deleted, in the bucket that is furthest behind.
    pub fn lag_ms(&self, now: MonotonicMillis) -> u64 {
        self.buckets.values().map(|times| now.saturating_sub(times.complete_through)).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const DAY: u64 = 24 * HOUR;
    const A: BucketId = BucketId([1; 16]);
    const B: BucketId = BucketId([2; 16]);
    const C: BucketId = BucketId([3; 16]);
    const QUICK: TurnOutcome = TurnOutcome::Finished { fruitless_ms: 0 };

    fn poll(schedule: &mut Schedule, buckets: &[BucketId], now: u64) {
        schedule.offer(&buckets.iter().map(|bucket| (*bucket, Some(1))).collect::<Vec<_>>(), true, now);
    }

    fn take(schedule: &mut Schedule, outcome: TurnOutcome, now: u64) -> Option<BucketId> {
        schedule.next_turn().inspect(|bucket| schedule.end_turn(*bucket, outcome, now, DAY))
    }

    #[test]
    fn a_bucket_rests_only_for_the_time_in_which_nothing_was_found() {
        let found_nothing = |fruitless_ms| TurnOutcome::Finished { fruitless_ms };
        for (outcome, ended, next_walk) in [
            (QUICK, 10, HOUR),
            (QUICK, 5 * HOUR, 5 * HOUR),
            (found_nothing(1000), 5 * HOUR, 5 * HOUR + 20_000),
            (found_nothing(HOUR), HOUR, 21 * HOUR),
            (found_nothing(5 * HOUR), 5 * HOUR, 5 * HOUR + DAY),
            (TurnOutcome::Failed, 10, 10 + RETRY_MS),
            (TurnOutcome::NotApplicable, 10, 10 + RETRY_MS),
        ] {
            let mut schedule = Schedule::default();
            poll(&mut schedule, &[A], 0);
            take(&mut schedule, outcome, ended);
            poll(&mut schedule, &[A], next_walk - 1);
            assert_eq!(schedule.next_turn(), None, "{outcome:?}");
            poll(&mut schedule, &[A], next_walk);
            assert_eq!(schedule.next_turn(), Some(A), "{outcome:?}");
        }
    }

    #[test]
    fn a_backlog_yields_to_few_writers_and_outruns_many() {
        let ms = Duration::from_millis;
        let pause = |took, writes_a_second| yield_to_users(250, ms(took), writes_a_second, ms(1000));
        assert_eq!([0, 10, 1250, 5000].map(|writes| pause(20, writes)), [0, 40, 30, 0].map(ms));
        assert_eq!(pause(5000, 1), MAX_YIELD);
    }

    #[test]
    fn a_small_bucket_waits_for_one_turn_of_each_large_one() {
        let mut schedule = Schedule::default();
        poll(&mut schedule, &[A, B], 0);
        assert_eq!(take(&mut schedule, TurnOutcome::Unfinished, 1), Some(A));
        poll(&mut schedule, &[A, B, C], 2);
        let more = TurnOutcome::Unfinished;
        let turns = [more, more, QUICK, more, more, more].map(|outcome| take(&mut schedule, outcome, 3));
        assert_eq!(turns, [B, A, C, B, A, B].map(Some));
    }

    #[test]
    fn new_rules_end_the_rest_also_if_they_came_during_the_walk() {
        let mut schedule = Schedule::default();
        poll(&mut schedule, &[A], 0);
        schedule.offer(&[(A, Some(2))], true, 1);
        assert_eq!([take(&mut schedule, QUICK, 2), schedule.next_turn()], [Some(A), None]);
        schedule.offer(&[(A, Some(2))], true, 3);
        assert_eq!(take(&mut schedule, QUICK, 4), Some(A));
        schedule.offer(&[(A, Some(2)), (B, None)], true, 5);
        assert_eq!(schedule.next_turn(), None);
    }

    #[test]
    fn a_page_forgets_only_the_buckets_of_its_range_that_lost_their_rules() {
        let mut schedule = Schedule::default();
        poll(&mut schedule, &[A, B, C], 0);
        while take(&mut schedule, QUICK, 1).is_some() {}
        schedule.offer(&[(B, Some(1))], false, 2);
        assert_eq!((schedule.polled_through, schedule.buckets.len()), (Some(B), 2));
        schedule.offer(&[], true, 3);
        assert_eq!((schedule.polled_through, schedule.buckets.keys().collect::<Vec<_>>()), (None, vec![&B]));
    }

    #[test]
    fn the_lag_counts_from_the_beginning_of_the_last_complete_walk() {
        let mut schedule = Schedule::default();
        assert_eq!(schedule.lag_ms(HOUR), 0);
        poll(&mut schedule, &[A], HOUR);
        take(&mut schedule, QUICK, 2 * HOUR);
        poll(&mut schedule, &[A], 3 * HOUR);
        take(&mut schedule, TurnOutcome::Failed, 3 * HOUR);
        assert_eq!(schedule.lag_ms(4 * HOUR), 3 * HOUR);
        poll(&mut schedule, &[A], 4 * HOUR);
        take(&mut schedule, QUICK, 5 * HOUR);
        assert_eq!(schedule.lag_ms(5 * HOUR), HOUR);
    }
}
