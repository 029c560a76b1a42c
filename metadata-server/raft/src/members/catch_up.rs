//! Whether this member has caught up with the leader, which `/ready` requires: a rollout that took a lagging member for
//! ready would stop the next one, and no majority could commit.
//!
//! Lag is measured in time, because any number of entries is too many for a slow member and too few for a busy cluster. A
//! member has caught up if it has applied all that the leader had committed at some moment of the last [`MAX_LAG`].

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::types::{LogId, Vote};

const MAX_LAG: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct CatchUp(Mutex<Commits>);

#[derive(Default)]
struct Commits {
    /// The oldest commit that is not applied yet, and the newest; each with the time at which it was heard.
    awaited: Option<(LogId, Instant)>,
    newest: Option<(LogId, Instant)>,
    /// All that was committed at this time is applied.
    applied_as_of: Option<Instant>,
}

impl CatchUp {
    fn commits(&self) -> MutexGuard<'_, Commits> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The leader with this vote has named its commit index.
    pub fn heard(&self, leader: Vote, committed: Option<LogId>, now: Instant) {
        // A new leader knows what is committed only when an entry of its own is.
        let Some(committed) = committed.filter(|id| id.leader_id == leader.leader_id) else { return };
        let mut commits = self.commits();
        // A slow request names an older commit than the heartbeats that overtook it.
        if commits.newest.is_none_or(|(newest, _)| newest <= committed) {
            commits.newest = Some((committed, now));
            commits.awaited.get_or_insert((committed, now));
        }
    }

    /// This member leads, so nothing is committed without it.
    pub fn leads(&self, now: Instant) {
        self.commits().applied_as_of = Some(now);
    }

    /// To be polled: it notices progress only when it is called.
    pub fn is_caught_up(&self, applied: Option<LogId>, now: Instant) -> bool {
        let mut commits = self.commits();
        let is_applied = |(id, _): &(LogId, Instant)| Some(*id) <= applied;
        if let Some((_, heard)) = commits.newest.filter(is_applied).or(commits.awaited.filter(is_applied)) {
            commits.applied_as_of = commits.applied_as_of.max(Some(heard));
            commits.awaited = commits.newest.filter(|newest| !is_applied(newest));
        }
        commits.applied_as_of.is_some_and(|as_of| now.saturating_duration_since(as_of) <= MAX_LAG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> Option<LogId> {
        Some(crate::types::log_id(term, 1, index))
    }

    /// Whether a member is caught up in each second in which it hears a commit index and has applied another one.
    fn each_second(seconds: impl IntoIterator<Item = (u64, u64)>) -> Vec<bool> {
        let (catch_up, mut now) = (CatchUp::default(), Instant::now());
        let second = |(committed, applied)| {
            now += Duration::from_secs(1);
            catch_up.heard(Vote::new_committed(2, 1), id(2, committed), now);
            catch_up.is_caught_up(id(2, applied), now)
        };
        seconds.into_iter().map(second).collect()
    }

    #[test]
    fn a_member_that_starts_behind_has_to_apply_the_backlog() {
        assert_eq!(each_second([(27_000, 0), (27_000, 26_999), (27_000, 27_000)]), [false, false, true]);
    }

    #[test]
    fn a_member_that_keeps_pace_with_a_busy_leader_has_caught_up() {
        let busy = each_second((1..30).map(|second| (second * 9_000, (second - 1) * 9_000)));
        assert!(busy[1..].iter().all(|caught_up| *caught_up), "{busy:?}");
    }

    #[test]
    fn a_member_that_stays_ten_seconds_behind_has_not() {
        assert!(!each_second((10..60).map(|second| (second, second - 10))).contains(&true));
    }

    #[test]
    fn a_member_that_stands_still_falls_behind() {
        let stalled = each_second((1..9).map(|second| (second, 1)));
        assert_eq!(stalled, [true, true, true, true, true, true, false, false]);
    }

    #[test]
    fn an_old_commit_index_proves_nothing() {
        let (catch_up, leader, now) = (CatchUp::default(), Vote::new_committed(2, 1), Instant::now());
        catch_up.heard(leader, id(1, 5), now);
        assert!(!catch_up.is_caught_up(id(1, 5), now), "of an earlier term");
        catch_up.heard(leader, id(2, 900), now);
        catch_up.heard(leader, id(2, 8), now);
        assert!(!catch_up.is_caught_up(id(2, 8), now), "of a request that was overtaken");
    }
}
