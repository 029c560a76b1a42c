//! How much room each voter last had on its disk. All are asked every second (`rounds.rs`), and the leader decides by
//! it whether it takes new data.
//!
//! A voter that does not answer does not stop writes, because it may be gone, and the others are a majority. But if its
//! disk was short of room, that counts for [`DISK_REPORT_LIFETIME_MS`] more: it may come back soon, and would then get
//! everything it missed. Kept in memory only.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_proto::v1::DiskRoom;
use dfs_types::limits::DISK_REPORT_LIFETIME_MS;
use tokio::time::Instant;

use crate::space::{is_reported_short, is_short, spare};

struct Word {
    name: String,
    room: DiskRoom,
    at: Instant,
    reported_short: bool,
}

/// The last answers, by raft id.
#[derive(Clone, Default)]
pub struct DiskRooms(Arc<Mutex<BTreeMap<u64, Word>>>);

impl DiskRooms {
    fn words(&self) -> MutexGuard<'_, BTreeMap<u64, Word>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note(&self, raft_id: u64, name: &str, room: DiskRoom, at: Instant) {
        let before = self.words().get(&raft_id).is_some_and(|word| word.reported_short);
        let reported_short = is_reported_short(before, &room);
        self.words().insert(raft_id, Word { name: name.to_owned(), room, at, reported_short });
        let DiskRoom { free, total, reserve } = room;
        match (before, reported_short) {
            (false, true) => {
                tracing::error!(member = name, free, total, reserve, "a voter's disk is down to its reserve");
            }
            (true, false) => tracing::info!(member = name, free, total, "a voter's disk has room again"),
            _ => {}
        }
    }

    /// Forgets those that are not voters any more.
    pub fn keep_only(&self, voters: impl Fn(&u64) -> bool) {
        self.words().retain(|raft_id, _| voters(raft_id));
    }

    /// The least space above its reserve that a voter had.
    pub fn least_spare(&self) -> Option<u64> {
        self.words().values().map(|word| spare(&word.room)).min()
    }

    /// The first voter, by raft id, that said not too long ago that its disk is short of room.
    pub fn short(&self, now: Instant) -> Option<(String, DiskRoom)> {
        let lifetime = Duration::from_millis(DISK_REPORT_LIFETIME_MS);
        let words = self.words();
        let mut counting = words.values().filter(|word| now.saturating_duration_since(word.at) < lifetime);
        counting.find(|word| is_short(&word.room)).map(|word| (word.name.clone(), word.room))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_of_a_silent_voter_counts_for_a_while() {
        let (rooms, now) = (DiskRooms::default(), Instant::now());
        let later = |ms| now + Duration::from_millis(ms);
        let room = |free| DiskRoom { free, total: 100, reserve: 10 };
        assert_eq!(rooms.short(now), None);
        rooms.note(1, "m1", room(10), now);
        rooms.note(2, "m2", room(9), now);
        assert_eq!(rooms.short(now), Some(("m2".to_owned(), room(9))));
        assert!(rooms.short(later(DISK_REPORT_LIFETIME_MS - 1)).is_some());
        assert_eq!(rooms.short(later(DISK_REPORT_LIFETIME_MS)), None);
        rooms.note(2, "m2", room(10), later(1));
        assert_eq!(rooms.short(later(1)), None);
        // A member that is not a voter any more does not count.
        rooms.note(2, "m2", room(0), later(2));
        rooms.keep_only(|id| *id == 1);
        assert_eq!(rooms.short(later(2)), None);
    }
}
