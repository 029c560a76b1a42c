//! The state's side of erasing old keys (`members/erase.rs`): the rows that must leave its files, and how much of that a
//! transfer allows.

use std::io;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use dfs_types::Position;
use metadata_core::kv::{KvError, WriteSet};

use super::state_rows::{ERASED, POSTPONED, row};
use super::state_store::{StateError, StateStore};
use crate::kv::StateDb;
use crate::types::encode;

/// Views of older states are waited for up to a minute.
const VIEW_POLL: Duration = Duration::from_millis(50);
const VIEW_POLLS: u32 = 1_200;

/// Rows that the state does not have any more, while its files may still have them.
pub struct OldRows {
    db: Arc<StateDb>,
    before: u64,
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
    raft_id: u64,
}

impl OldRows {
    /// Whether no view is left that sees them. RocksDB keeps what a view sees.
    pub fn are_unseen(&self) -> Result<bool, KvError> {
        Ok(self.db.oldest_view()?.is_none_or(|oldest| oldest >= self.before))
    }

    /// Writes all tables again that can have them.
    pub fn rewrite(self) -> Result<Self, KvError> {
        self.db.rewrite(&self.ranges)?;
        Ok(self)
    }

    /// Notes that nothing is left of them, neither here nor in this member's log.
    pub fn note_erased(&self, upto: Position) -> Result<(), KvError> {
        self.db.commit(&WriteSet::default(), &[(ERASED, encode(&(self.raft_id, upto.0)))])?;
        self.db.make_durable()
    }
}

impl StateStore {
    /// The position up to which this member has erased what was replaced or deleted.
    pub fn erased(&self) -> Result<Position, KvError> {
        let noted: Option<(u64, u64)> = row(self.db().row(ERASED)?, "erased")?;
        // In a database that came as a snapshot, the note is another member's, and says nothing about this log.
        Ok(Position(noted.filter(|(raft_id, _)| *raft_id == self.raft_id).map_or(0, |(_, upto)| upto)))
    }

    /// The rows that were replaced or deleted until now.
    pub fn old_rows(&self) -> OldRows {
        let db = self.db();
        let before = db.newest_write();
        // The shared view would count as an old one until the next entry.
        *self.latest() = None;
        OldRows { before, ranges: self.machine().erasable(), raft_id: self.raft_id, db }
    }

    /// Erases old keys from the tables. Returns the position up to which a checkpoint that is made next has none. Blocks.
    pub(super) fn erase_from_tables(&self) -> Result<Position, StateError> {
        let wanted = self.to_erase().map_err(io::Error::other)?;
        let all = wanted.now.max(wanted.soon);
        if all > self.erased()? {
            let old = self.old_rows();
            let mut polls = 0;
            while !old.are_unseen()? {
                polls += 1;
                if polls > VIEW_POLLS {
                    return Err(io::Error::other("somebody still reads an old state").into());
                }
                std::thread::sleep(VIEW_POLL);
            }
            old.rewrite()?;
        }
        Ok(all)
    }

    fn ceiling(&self) -> MutexGuard<'_, Option<Position>> {
        self.erase_ceiling.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// While a member catches up: the last deletion before it began. Erasing more would take its export or its entries away.
    pub fn erase_ceiling(&self) -> Option<Position> {
        *self.ceiling()
    }

    /// A member catches up. Keys that are deleted from now on wait for it.
    pub fn hold_erasure(&self) {
        // If the state cannot be read, nothing can be erased either.
        self.ceiling().get_or_insert_with(|| self.to_erase().unwrap_or_default().soon);
    }

    /// Takes the leader's ceiling, because the leader tells callers when a key will be gone. A ceiling never sinks: a leader
    /// that has restarted does not know what it promised. This has no effect while there is an export, or one is being made.
    pub fn follow_erasure(&self, of_leader: Option<Position>) {
        self.exports.if_none(|| {
            let mut ceiling = self.ceiling();
            *ceiling = of_leader.and(of_leader.max(*ceiling));
        });
    }

    /// No member is behind. This has no effect while there is an export, or one is being made.
    pub fn release_erasure(&self) {
        self.exports.if_none(|| *self.ceiling() = None);
    }

    /// Since when the next erasure waits for a member. None: it does not.
    pub fn erasure_postponed_since(&self) -> Result<Option<u64>, KvError> {
        let (noted, erased): (Option<(u64, u64)>, _) =
            (row(self.db().row(POSTPONED)?, "postponed")?, self.erased()?);
        Ok(noted.filter(|(behind, _)| *behind == erased.0).map(|(_, unix_ms)| unix_ms))
    }

    /// The note is durable, so that restarts do not extend the wait. The next erasure outdates it. Blocks.
    pub fn note_erasure_postponed(&self, unix_ms: u64) -> Result<(), KvError> {
        let db = self.db();
        db.commit(&WriteSet::default(), &[(POSTPONED, encode(&(self.erased()?.0, unix_ms)))])?;
        db.make_durable()
    }
}
