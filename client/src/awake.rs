//! Finds out how long this process did not run at all, because of Ctrl-Z, a debugger, or a machine that was paused. No
//! server failed to answer in that time, so it does not count against the deadline of a call. A put that was stopped
//! for a minute goes on.
//!
//! A task looks at the clock every half second. If much more time has passed, the process was not running, or the
//! runtime was so busy that no call could make progress either.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use dfs_types::{DfsError, ErrorCode};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::Result;

const TICK: Duration = Duration::from_millis(500);
/// While the process runs, no more time than this passes between two looks.
const LONGEST_LOOK: Duration = Duration::from_secs(2);
/// What a step that began just before its deadline gets to finish. It also lets a step with a deadline of its own end
/// first, with its more exact error.
const GRACE: Duration = Duration::from_secs(2);

/// Clones share what they know.
#[derive(Clone)]
pub(crate) struct Awake(Arc<Mutex<Looks>>);

struct Looks {
    last: Instant,
    stopped: Duration,
}

impl Looks {
    fn stopped_at(&self, now: Instant) -> Duration {
        self.stopped + now.saturating_duration_since(self.last).saturating_sub(LONGEST_LOOK)
    }

    fn look(&mut self, now: Instant) {
        self.stopped = self.stopped_at(now);
        self.last = self.last.max(now);
    }
}

impl Awake {
    /// Watches until the last clone is dropped.
    pub fn watch() -> Self {
        let looks = Arc::new(Mutex::new(Looks { last: Instant::now(), stopped: Duration::ZERO }));
        tokio::spawn(keep_looking(Arc::downgrade(&looks)));
        Self(looks)
    }

    /// A deadline that moves on by the time in which the process is stopped.
    pub fn deadline(&self, patience: Duration) -> Deadline {
        let now = Instant::now();
        Deadline { awake: self.clone(), at: now + patience, stopped_before: self.stopped_at(now) }
    }

    fn stopped_at(&self, now: Instant) -> Duration {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).stopped_at(now)
    }
}

async fn keep_looking(looks: Weak<Mutex<Looks>>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(looks) = looks.upgrade() else { return };
        looks.lock().unwrap_or_else(PoisonError::into_inner).look(Instant::now());
    }
}

/// See [`Awake::deadline`].
pub(crate) struct Deadline {
    awake: Awake,
    at: Instant,
    stopped_before: Duration,
}

impl Deadline {
    /// The time that is left. Zero if the deadline has passed.
    pub fn remaining(&self) -> Duration {
        self.remaining_with(Duration::ZERO)
    }

    /// Runs one step of the work that has this deadline. Without it, a step that begins late would add its own limit.
    pub async fn bound<T>(&self, step: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            result = step => result,
            error = self.overrun(|| Duration::ZERO) => Err(error),
        }
    }

    /// Returns when a step is to be given up. The time for which it has been `moving` bytes does not count, so a chunk
    /// also gets through a link that needs longer than the deadline for it.
    pub async fn overrun(&self, moving: impl Fn() -> Duration) -> DfsError {
        loop {
            let left = self.remaining_with(GRACE + moving());
            if left.is_zero() {
                let text =
                    "no progress before the transfer timeout: check the network, or set a longer timeout";
                return DfsError::new(ErrorCode::Timeout, text);
            }
            sleep(left).await;
        }
    }

    fn remaining_with(&self, more: Duration) -> Duration {
        let now = Instant::now();
        let stopped = self.awake.stopped_at(now).saturating_sub(self.stopped_before);
        (self.at + stopped + more).saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_no_look_covers_counts_as_stopped() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut looks = Looks { last: start, stopped: Duration::ZERO };
        for (look, stopped) in [(500, 0), (2_400, 0), (4_400, 0), (36_400, 30_000), (36_900, 30_000)] {
            looks.look(at(look));
            assert_eq!(looks.stopped, Duration::from_millis(stopped), "{look}");
        }
        // A pause also counts between two looks, because this task may wake before the one that looks.
        assert_eq!(looks.stopped_at(at(39_900)), Duration::from_millis(31_000));
        looks.look(at(1_000));
        assert_eq!(
            looks.stopped_at(at(38_900)),
            Duration::from_millis(30_000),
            "a clock that is behind does not count as a stop"
        );
    }

    #[test]
    fn a_deadline_moves_on_by_what_was_stopped_after_it_was_set() {
        let now = Instant::now();
        let ago = |seconds| now - Duration::from_secs(seconds);
        // The process was stopped for a minute before. That is over and must not move a deadline that is set now.
        let awake = Awake(Arc::new(Mutex::new(Looks { last: now, stopped: Duration::from_secs(60) })));
        let deadline = awake.deadline(Duration::from_secs(30));
        assert!(deadline.remaining() <= Duration::from_secs(30));
        awake.0.lock().unwrap().last = ago(302);
        let left = deadline.remaining();
        assert!(left > Duration::from_secs(320) && left <= Duration::from_secs(331), "{left:?}");
        awake.0.lock().unwrap().last = now;
        let over = Deadline { at: ago(1), ..deadline };
        assert_eq!(over.remaining(), Duration::ZERO);
    }
}
