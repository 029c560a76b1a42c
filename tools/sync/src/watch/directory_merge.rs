//! The three-way merge of one directory: its existence and its mode. It does no I/O.
//!
//! In the cluster a directory exists through the keys below it, or through its marker `dir/`. It needs a marker if it is empty or
//! has an unusual mode. A missing marker never changes a mode, because that could open a private directory.

use crate::baseline::DirectoryEntry;
use crate::directories::USUAL_MODE;

/// What the owner needs to change the entries of a directory. A read-only one has it while the files are merged.
pub(super) const OWNER_ACCESS: u32 = 0o700;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Marker {
    pub version: u64,
    /// Other tools give it none.
    pub mode: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LocalDirectory {
    Missing,
    /// A file has its name, or that of a directory above it.
    Blocked,
    /// What is left out of the sync does not count as content.
    Present {
        mode: u32,
        is_empty: bool,
    },
}

/// The baseline's entry for `dir/`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SyncedMarker {
    pub version: u64,
    pub mode: u32,
    /// A sync made it for an empty directory, so it may go when that is filled.
    pub is_placeholder: bool,
}

/// In the baseline, a marker of the usual mode that is to stay has no mode.
impl From<DirectoryEntry> for SyncedMarker {
    fn from(DirectoryEntry { version, mode }: DirectoryEntry) -> Self {
        Self { version, mode: mode.unwrap_or(USUAL_MODE), is_placeholder: mode == Some(USUAL_MODE) }
    }
}

impl From<SyncedMarker> for DirectoryEntry {
    fn from(SyncedMarker { version, mode, is_placeholder }: SyncedMarker) -> Self {
        Self { version, mode: (is_placeholder || !is_usual(mode)).then_some(mode) }
    }
}

impl From<SyncedMarker> for Marker {
    fn from(synced: SyncedMarker) -> Self {
        Self { version: synced.version, mode: Some(synced.mode) }
    }
}

/// When in a pass the directories are merged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Read-only ones become writable.
    Unlocking,
    /// A private one gets its mode ahead of its content, and an emptied one its marker ahead of the deletes.
    BeforeFiles,
    AfterFiles,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DirectoryState {
    pub local: LocalDirectory,
    pub marker: Option<Marker>,
    pub synced: Option<SyncedMarker>,
    /// The baseline has keys below it.
    pub is_implied: bool,
    /// A download into it is still to come.
    pub is_awaited: bool,
    /// A file of the cluster that is still to be merged may take its place or fill it.
    pub is_claimed: bool,
    /// This pass has deleted something in it, because the cluster had.
    pub was_emptied: bool,
    /// It is empty here, and the cluster still has what was in it. So the cluster has the directory too, even without a marker.
    pub was_emptied_here: bool,
    /// This pass may make or remove something below it.
    pub is_written: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DirectoryStep {
    /// Makes the local directory if it is missing, and gives it the marker's mode.
    Apply,
    /// Makes a read-only directory writable whose marker is gone, so that it can be emptied.
    Unlock,
    Remove,
    PutMarker,
    DeleteMarker,
    /// Both sides agree.
    Record,
    Forget,
    /// A file is in the marker's way.
    Refuse,
}

impl DirectoryState {
    pub fn step(&self, stage: Stage, deletes: bool) -> Option<DirectoryStep> {
        use DirectoryStep::{Apply, DeleteMarker, Forget, PutMarker, Record, Refuse, Remove, Unlock};
        let is_late = stage == Stage::AfterFiles;
        let known =
            self.synced.filter(|synced| self.marker.is_some_and(|marker| marker.version == synced.version));
        let forget = self.synced.map(|_| Forget);
        match (self.local, self.marker) {
            (LocalDirectory::Present { mode, .. }, marker) if stage == Stage::Unlocking => {
                let is_as_synced = self.synced.is_some_and(|synced| synced.mode == mode);
                let step = if marker.is_some() { Some(Apply) } else { deletes.then_some(Unlock) };
                step.filter(|_| self.is_written && is_read_only(mode) && is_as_synced)
            }
            _ if stage == Stage::Unlocking => None,
            (LocalDirectory::Missing, _) if self.is_awaited => Some(Apply),
            (LocalDirectory::Missing | LocalDirectory::Blocked, None) => forget,
            (LocalDirectory::Missing, Some(_)) if known.is_some() && deletes => {
                is_late.then_some(DeleteMarker)
            }
            (LocalDirectory::Missing, Some(_)) => (!self.is_claimed).then_some(Apply),
            (LocalDirectory::Blocked, Some(_)) => match known {
                Some(known) if !self.is_awaited && (deletes || known.is_placeholder) => Some(DeleteMarker),
                _ if is_late => Some(Refuse),
                // If a download makes the directory, the mode that it happens to get is no local change.
                _ => forget,
            },
            (LocalDirectory::Present { mode, is_empty }, None) => {
                let is_empty = is_empty && !self.is_awaited;
                let may_be_deleted = self.synced.is_some() && !self.was_emptied_here;
                if is_empty && (self.was_emptied || (deletes && may_be_deleted)) {
                    Some(Remove)
                } else if self.is_claimed || (may_be_deleted && !is_late) {
                    None
                } else if is_empty || !is_usual(mode) {
                    Some(PutMarker)
                } else {
                    forget
                }
            }
            (LocalDirectory::Present { mode, is_empty }, Some(marker)) => {
                let is_local_change = match self.synced {
                    Some(synced) => {
                        synced.mode != mode && marker.mode.is_none_or(|theirs| theirs == synced.mode)
                    }
                    None => !is_usual(mode) && marker.mode.is_none_or(is_usual),
                };
                match known {
                    _ if is_local_change => Some(PutMarker),
                    _ if !is_late && self.is_written && is_read_only(mode) => Some(Apply),
                    // The marker of an emptied directory comes ahead of the deletes, when it cannot be told from one that is to stay.
                    Some(known) if is_late && is_empty && is_usual(mode) && !known.is_placeholder => {
                        Some(Record)
                    }
                    Some(known) => (is_late && known.is_placeholder && !is_empty && self.is_implied)
                        .then_some(DeleteMarker),
                    None if marker.mode.is_some_and(|theirs| theirs != mode) => Some(Apply),
                    None => Some(Record),
                }
            }
        }
    }
}

pub(super) fn is_read_only(mode: u32) -> bool {
    mode & OWNER_ACCESS != OWNER_ACCESS
}

fn is_usual(mode: u32) -> bool {
    mode == USUAL_MODE
}

#[cfg(test)]
mod tests {
    use super::DirectoryStep::{Apply, DeleteMarker, Forget, PutMarker, Record, Refuse, Remove, Unlock};
    use super::LocalDirectory::{Blocked, Missing, Present};
    use super::*;

    const EMPTY: LocalDirectory = Present { mode: 0o755, is_empty: true };
    const FILLED: LocalDirectory = Present { mode: 0o755, is_empty: false };
    const PRIVATE: LocalDirectory = Present { mode: 0o700, is_empty: false };

    /// The marker is its version and mode. The baseline has version 1 with the mode `synced`.
    fn state(local: LocalDirectory, marker: Option<(u64, u32)>, synced: Option<u32>) -> DirectoryState {
        DirectoryState {
            local,
            marker: marker.map(|(version, mode)| Marker { version, mode: Some(mode) }),
            synced: synced.map(|mode| SyncedMarker { version: 1, mode, is_placeholder: mode == 0o755 }),
            is_implied: matches!(local, Present { is_empty: false, .. }),
            is_awaited: false,
            is_claimed: false,
            was_emptied: false,
            was_emptied_here: false,
            is_written: false,
        }
    }

    #[test]
    fn a_directory_follows_the_side_that_changed() {
        for (state, with_delete, without) in [
            (state(EMPTY, None, None), Some(PutMarker), Some(PutMarker)),
            (state(FILLED, None, None), None, None),
            (state(EMPTY, Some((1, 0o755)), None), Some(Record), Some(Record)),
            (state(EMPTY, Some((1, 0o755)), Some(0o755)), None, None),
            (state(EMPTY, None, Some(0o755)), Some(Remove), Some(PutMarker)),
            (state(FILLED, None, Some(0o755)), Some(Forget), Some(Forget)),
            (state(FILLED, Some((1, 0o755)), Some(0o755)), Some(DeleteMarker), Some(DeleteMarker)),
            (state(Missing, Some((1, 0o755)), Some(0o755)), Some(DeleteMarker), Some(Apply)),
            (state(Missing, Some((2, 0o755)), Some(0o755)), Some(Apply), Some(Apply)),
            (state(Blocked, Some((1, 0o755)), Some(0o755)), Some(DeleteMarker), Some(DeleteMarker)),
            (state(Blocked, Some((1, 0o755)), None), Some(Refuse), Some(Refuse)),
        ] {
            let steps = [true, false].map(|deletes| state.step(Stage::AfterFiles, deletes));
            assert_eq!(steps, [with_delete, without], "{state:?}");
        }
    }

    #[test]
    fn a_directory_that_is_emptied_as_its_marker_goes_stays() {
        let emptied = DirectoryState { was_emptied_here: true, ..state(EMPTY, None, Some(0o755)) };
        for stage in [Stage::BeforeFiles, Stage::AfterFiles] {
            assert_eq!(emptied.step(stage, true), Some(PutMarker), "{stage:?}");
        }
    }

    #[test]
    fn only_a_chmod_opens_a_private_directory() {
        for (state, wanted) in [
            (state(PRIVATE, None, None), PutMarker),
            (state(PRIVATE, None, Some(0o700)), PutMarker),
            (state(PRIVATE, Some((1, 0o755)), None), PutMarker),
            (state(PRIVATE, Some((2, 0o755)), Some(0o755)), PutMarker),
            (state(FILLED, Some((1, 0o700)), None), Apply),
            (state(FILLED, Some((1, 0o700)), Some(0o700)), PutMarker),
            (state(PRIVATE, Some((2, 0o755)), Some(0o700)), Apply),
        ] {
            assert_eq!(state.step(Stage::AfterFiles, true), Some(wanted), "{state:?}");
        }
    }

    #[test]
    fn a_read_only_directory_is_unlocked_only_as_it_was_synced() {
        let local = Present { mode: 0o555, is_empty: false };
        for (state, with_delete, without) in [
            (state(local, Some((1, 0o555)), Some(0o555)), Some(Apply), Some(Apply)),
            (state(local, None, Some(0o555)), Some(Unlock), None),
            (state(local, Some((1, 0o700)), Some(0o700)), None, None),
            (state(local, None, None), None, None),
            (state(Missing, Some((1, 0o555)), None), None, None),
        ] {
            assert_eq!(state.step(Stage::Unlocking, true), None, "{state:?}");
            let state = DirectoryState { is_written: true, ..state };
            let steps = [true, false].map(|deletes| state.step(Stage::Unlocking, deletes));
            assert_eq!(steps, [with_delete, without], "{state:?}");
        }
    }

    #[test]
    fn files_decide_first() {
        let step = |state: DirectoryState| state.step(Stage::BeforeFiles, true);
        let deleted_here = state(Missing, Some((1, 0o700)), Some(0o700));
        assert_eq!(step(deleted_here), None);
        assert_eq!(step(DirectoryState { is_awaited: true, ..deleted_here }), Some(Apply));
        assert_eq!(step(state(PRIVATE, None, Some(0o700))), None);
        assert_eq!(step(DirectoryState { is_claimed: true, ..state(EMPTY, None, None) }), None);
        assert_eq!(step(DirectoryState { was_emptied: true, ..state(EMPTY, None, None) }), Some(Remove));
    }
}
