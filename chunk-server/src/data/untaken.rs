//! The bytes of a get that its reader has not taken yet. They wait in our queue, in the body of the answer, and in the buffers
//! of the connection. hyper asks the body for nothing more until the reader takes some, so those bytes would stay there after
//! the get was given up, and also after all of a short chunk was queued.
//!
//! So the place of a get belongs to its bytes, and is free when the last of them is gone. Who takes nothing is disconnected,
//! because only the end of the connection empties all of these buffers.

use std::sync::Arc;
use std::time::Duration;

use admission::{Permit, holding};
use bytes::Bytes;
use dfs_types::limits::RECALL_AFTER_MS;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::{IDLE, STREAM_IDLE_MS};

/// How long a reader has for the rest when others need its place more. They do not wait longer than [`IDLE`] for it.
const RETURN_MS: u64 = 7_000;
const _: () = assert!(RECALL_AFTER_MS + RETURN_MS < STREAM_IDLE_MS);

/// A cheap handle. Clones and bytes share the place.
#[derive(Clone)]
pub(super) struct Untaken(Arc<Shared>);

struct Shared {
    place: Permit,
    waiting: watch::Sender<Waiting>,
}

#[derive(Clone, Copy)]
struct Waiting {
    slices: usize,
    /// When the reader last took one, or the first of these began to wait.
    since: Instant,
}

/// Is dropped after the last byte of a slice, and then counts the slice as gone.
struct Slice(Arc<Shared>);

impl Drop for Slice {
    fn drop(&mut self) {
        self.0.waiting.send_modify(|waiting| {
            waiting.slices -= 1;
            waiting.since = Instant::now();
        });
    }
}

impl Untaken {
    pub fn new(place: Permit) -> Self {
        let waiting = watch::Sender::new(Waiting { slices: 0, since: Instant::now() });
        Self(Arc::new(Shared { place, waiting }))
    }

    /// The same bytes. They count until they are dropped, which is when they were sent or given up.
    pub fn count(&self, bytes: Bytes) -> Bytes {
        self.0.waiting.send_modify(|waiting| {
            if waiting.slices == 0 {
                waiting.since = Instant::now();
            }
            waiting.slices += 1;
        });
        holding(bytes, Slice(Arc::clone(&self.0)))
    }

    /// Returns when others need the place more.
    pub async fn recalled(&self) {
        self.0.place.recalled().await;
    }

    /// Call this when no more bytes follow. Returns whether the reader has taken all of them. It may be slow, unless others
    /// need the place. False: it took nothing for [`IDLE`], or did not return the place in time.
    pub async fn all_taken(&self) -> bool {
        let too_late = async {
            self.recalled().await;
            sleep(Duration::from_millis(RETURN_MS)).await;
        };
        tokio::select! {
            biased;
            taken = self.taken() => taken,
            () = too_late => false,
        }
    }

    async fn taken(&self) -> bool {
        let mut changes = self.0.waiting.subscribe();
        loop {
            let Waiting { slices, since } = *changes.borrow_and_update();
            if slices == 0 {
                return true;
            }
            if timeout_at(since + IDLE, changes.changed()).await.is_err() {
                return false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use admission::FairLimiter;
    use dfs_types::PrincipalId;

    use super::*;

    const ANN: PrincipalId = PrincipalId([0xaa; 16]);
    const BOB: PrincipalId = PrincipalId([0xbb; 16]);

    fn get(places: &FairLimiter) -> Untaken {
        Untaken::new(places.try_acquire(ANN, 1).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_may_be_slow_but_not_stand_still() {
        let places = FairLimiter::new(1, "place");
        let untaken = get(&places);
        let slices = [1, 2, 3].map(|byte| untaken.count(Bytes::from(vec![byte; 9])));
        let slow = async {
            for slice in slices {
                sleep(IDLE * 9 / 10).await;
                drop(slice);
            }
        };
        let (taken, ()) = tokio::join!(untaken.all_taken(), slow);
        assert!(taken);

        let left = untaken.count(Bytes::from_static(b"left"));
        let begun = Instant::now();
        assert!(!untaken.all_taken().await);
        assert_eq!(begun.elapsed().as_secs(), IDLE.as_secs());
        drop(untaken);
        assert!(places.try_acquire(BOB, 1).is_err(), "the place is free before the bytes are gone");
        drop(left);
        assert!(places.try_acquire(BOB, 1).is_ok());
    }

    /// Others wait for a place for at most [`IDLE`], so it must be free before that.
    #[tokio::test(start_paused = true)]
    async fn a_place_that_others_need_comes_back_in_time() {
        let places = FairLimiter::new(2, "place");
        let _older = get(&places);
        let newer = get(&places);
        let mut slices: Vec<_> = (0..20).map(|byte| newer.count(Bytes::from(vec![byte; 9]))).collect();
        // It takes a little now and then, so that it never stands still.
        let dribbling = async move {
            let taken = async {
                while slices.pop().is_some() {
                    sleep(Duration::from_secs(3)).await;
                }
            };
            tokio::select! {
                () = taken => panic!("the reader could go on for a minute"),
                all = newer.all_taken() => assert!(!all),
            }
        };
        let (place, ()) = tokio::join!(places.acquire(BOB, 1, Instant::now() + IDLE), dribbling);
        assert!(place.is_ok());
    }
}
