//! The key by which a directory is known to be the folder that it was: its marker, or else any key inside it. Pure.
//!
//! A folder is a prefix, and has no id. But while one key stays in it, it has not been empty, so no other folder has had its name.

use crate::store::{Change, Object};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Witness {
    /// Relative to the directory, so that it outlasts a rename. Empty for the marker.
    pub key: String,
    pub serial: u64,
    /// The directory had it at this position. Any key that has been there since then can take its place.
    pub seen_at: u64,
    pub status: WitnessStatus,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WitnessStatus {
    /// The feed tells when it goes, until the next gap. With the number of gaps so far.
    Watched(u64),
    /// The feed may have passed its removal.
    Unwatched,
    Removed,
}

impl Witness {
    /// For a key that was read at or after `position`.
    pub fn new(key: &str, object: &Object, position: u64, status: WitnessStatus) -> Self {
        Self { key: key.to_owned(), serial: object.serial, seen_at: position.max(object.arrived_at), status }
    }

    pub fn is_watched(&self, gaps: u64) -> bool {
        self.status == WitnessStatus::Watched(gaps)
    }

    /// Whether a key of the directory proves that it has not been empty since this one was seen.
    pub fn is_outlasted_by(&self, object: &Object) -> bool {
        object.arrived_at <= self.seen_at
    }

    /// Takes in a change of its key. `renamed_to`: the key inside the same directory that a rename has given it.
    pub fn note(&mut self, change: &Change, renamed_to: Option<&str>, gaps: u64) {
        if change.position <= self.seen_at {
            return;
        }
        // An empty folder that another is renamed over loses its marker in this way.
        let is_replaced = change.is_rename && self.key.is_empty();
        let is_removed = is_replaced || (change.is_delete && renamed_to.is_none());
        if self.is_watched(gaps) {
            self.seen_at = change.position - u64::from(is_removed);
            self.serial = change.serial;
        }
        if is_removed {
            self.status = WitnessStatus::Removed;
        } else if let Some(key) = renamed_to {
            key.clone_into(&mut self.key);
        }
    }
}
