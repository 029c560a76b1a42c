//! The histories of the cluster that this node has followed, each by the last entry that it has heard of.
//!
//! Usually there is one. Metadata that went back in time, or was restored, lacks that entry, and takes the chunks that were written
//! since for garbage. So the node keeps the lost mark, and deletes nothing until a leader no longer calls it lost: because that leader
//! has the entry, or because an operator has ended a recovery. Meanwhile it serves reads and writes.
//!
//! This file decides, and `history_file.rs` keeps the marks.

use dfs_proto::history::MAX_FOLLOWED_HISTORIES;
use dfs_proto::v1::{FollowedHistory, HistoryMark};
use dfs_types::limits::{MAX_TICK_MS, TICK_MS};

/// The time that one leader says can fall by a tick and a half, when a tick arrives that was overdue.
const TIME_SLACK_MS: u64 = 2 * MAX_TICK_MS;

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Histories {
    /// The oldest first.
    all: Vec<FollowedHistory>,
    /// The node keeps lost marks, and has stored nothing for the last history yet. So it can leave that one without a trace.
    is_last_tentative: bool,
    /// The cluster time that the present leader has said last.
    heard_ms: u64,
}

impl Histories {
    pub fn new(all: Vec<FollowedHistory>) -> Self {
        Self { all, ..Self::default() }
    }

    /// For a registration.
    pub fn all(&self) -> &[FollowedHistory] {
        &self.all
    }

    /// Those that must outlast a restart.
    pub fn lasting(&self) -> &[FollowedHistory] {
        &self.all[..self.all.len() - usize::from(self.is_last_tentative)]
    }

    pub fn has_lost(&self) -> bool {
        self.all.iter().any(|history| history.is_lost)
    }

    /// Of the leader that the node follows.
    pub fn current(&self) -> Option<HistoryMark> {
        self.all.iter().rfind(|history| !history.is_lost)?.mark
    }

    pub fn highest_index(&self) -> u64 {
        self.lasting().iter().filter_map(|history| history.mark).map(|mark| mark.index).max().unwrap_or(0)
    }

    /// Where a lost history may still run.
    pub fn lost_addresses(&self) -> impl Iterator<Item = &String> {
        let lost = self.all.iter().filter(|history| history.is_lost);
        lost.flat_map(|history| &history.members).map(|member| &member.address)
    }

    /// A leader with the history `leader` has taken the node in, and lacks the marks `lost`. Returns whether that is another history
    /// than the node has followed last.
    pub fn registered(&mut self, leader: FollowedHistory, lost: &[HistoryMark]) -> bool {
        let is_lost = |history: &FollowedHistory| history.mark.is_some_and(|mark| lost.contains(&mark));
        let has_left = self.all.iter().any(|history| !history.is_lost && is_lost(history));
        self.heard_ms = 0;
        self.all.truncate(self.lasting().len());
        let place = self.all.iter().position(|history| !is_lost(history));
        self.all.retain(is_lost);
        self.all.iter_mut().for_each(|history| history.is_lost = true);
        self.is_last_tentative = place.is_none() && !self.all.is_empty();
        self.all.insert(place.unwrap_or(self.all.len()), leader);
        if self.all.len() > MAX_FOLLOWED_HISTORIES {
            // The others still keep the node from deleting.
            let spare = self.all.iter().skip(1).position(|history| history.is_lost).unwrap_or(0);
            self.all.remove(spare + 1);
        }
        has_left
    }

    /// Takes the time in the response to a heartbeat, before anything else of it. An idle leader leaves ticks out. So one that was resumed
    /// from a snapshot of its memory soon passes the mark's index, but its time stays behind. The mark then gets those ticks added.
    pub fn hear_time(&mut self, leader: HistoryMark, cluster_ms: u64) {
        let current = self.all.iter_mut().rfind(|history| !history.is_lost);
        let own = current.and_then(|history| history.mark.as_mut());
        let Some(own) = own.filter(|own| own.has_author_of(&leader)) else { return };
        let fallen_ms = std::mem::replace(&mut self.heard_ms, cluster_ms).saturating_sub(cluster_ms);
        if fallen_ms > TIME_SLACK_MS {
            own.index = own.index.max(leader.index).saturating_add(fallen_ms / TICK_MS);
        }
    }

    /// Takes the response to a heartbeat. False if it is of another leader, which has not compared the marks.
    pub fn advance(&mut self, leader: FollowedHistory) -> bool {
        let Some(current) = self.all.iter_mut().rfind(|history| !history.is_lost) else { return false };
        let Some((own, new)) = current.mark.zip(leader.mark) else { return false };
        // A leader that was resumed from a snapshot of its memory keeps its term, and only its index falls.
        let is_same = own.has_author_of(&new) && new.index >= own.index;
        if is_same {
            *current = leader;
        }
        is_same
    }

    /// A leader up to release 1.0.0-rc.1 names only its position.
    pub fn advance_without_author(&mut self, index: u64) {
        let is_open = |history: &FollowedHistory| {
            !history.is_lost && history.mark.is_some_and(|mark| !mark.has_author())
        };
        match self.all.iter_mut().find(|history| is_open(history)).and_then(|history| history.mark.as_mut()) {
            Some(mark) => mark.index = mark.index.max(index),
            None => {
                self.has_stored();
                self.all.push(without_author(index));
            }
        }
    }

    /// The node has signed a receipt since it registered.
    pub fn has_stored(&mut self) {
        self.is_last_tentative = false;
    }
}

pub fn without_author(index: u64) -> FollowedHistory {
    FollowedHistory { mark: Some(HistoryMark { index, ..Default::default() }), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(term: u64, index: u64) -> HistoryMark {
        HistoryMark { index, term, leader: 7, digest: term + 10 }
    }

    fn history(term: u64, index: u64) -> FollowedHistory {
        FollowedHistory { mark: Some(mark(term, index)), ..Default::default() }
    }

    fn terms(histories: &Histories) -> Vec<(u64, bool)> {
        histories.lasting().iter().map(|history| (history.mark.unwrap().term, history.is_lost)).collect()
    }

    #[test]
    fn a_lost_mark_stays_until_a_leader_no_longer_calls_it_lost() {
        let mut histories = Histories::default();
        assert!(!histories.registered(history(1, 5), &[]));
        assert!(histories.advance(history(1, 9)) && !histories.advance(history(2, 10)));
        assert!(!histories.advance(history(1, 8)), "the leader has gone back");
        assert!(histories.registered(history(900, 900), &[mark(1, 9)]));
        assert!(histories.advance(history(900, 950)));
        assert!(!histories.registered(history(901, 951), &[mark(1, 9)]), "an election in the new history");
        assert_eq!((terms(&histories), histories.current()), (vec![(1, true)], Some(mark(901, 951))));
        histories.registered(history(901, 960), &[]);
        assert_eq!(terms(&histories), [(901, false)]);
    }

    #[test]
    fn a_resumed_leader_is_found_by_its_time_after_it_has_passed_the_index() {
        let after_an_idle_hour = |leader: HistoryMark, cluster_ms| {
            let mut histories = Histories::default();
            histories.registered(history(1, 140), &[]);
            histories.hear_time(mark(1, 140), 3_700_000);
            histories.hear_time(leader, cluster_ms);
            let is_followed = histories.advance(history(leader.term, leader.index));
            (is_followed, histories.current().unwrap().index)
        };
        assert_eq!(after_an_idle_hour(mark(1, 150), 100_000), (false, 3_750));
        assert_eq!(after_an_idle_hour(mark(1, 141), 3_700_000 - MAX_TICK_MS * 3 / 2), (true, 141));
        assert_eq!(after_an_idle_hour(mark(2, 141), 3_580_000), (false, 140), "a crash loses time");
    }

    #[test]
    fn back_in_its_own_history_it_keeps_only_what_it_has_stored_in_the_other() {
        for (has_stored, left) in [(false, vec![(1, false)]), (true, vec![(1, false), (900, true)])] {
            let mut histories = Histories::new(vec![history(1, 9)]);
            histories.registered(history(900, 900), &[mark(1, 9)]);
            if has_stored {
                histories.has_stored();
            }
            assert!(histories.registered(history(1, 20), &[mark(900, 900)]));
            assert_eq!((terms(&histories), histories.has_lost()), (left, has_stored));
            assert_eq!(histories.current(), Some(mark(1, 20)));
        }
    }

    #[test]
    fn the_marks_have_a_bound_and_the_oldest_stays() {
        let mut histories = Histories::default();
        for term in 1..40 {
            let lost: Vec<_> = histories.all().iter().filter_map(|history| history.mark).collect();
            histories.registered(history(term, term), &lost);
            histories.has_stored();
        }
        let terms = terms(&histories);
        assert_eq!(
            (terms.len(), terms[0], terms[terms.len() - 1]),
            (MAX_FOLLOWED_HISTORIES, (1, true), (39, false))
        );
    }
}
