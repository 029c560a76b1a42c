//! A SQLite database in WAL mode outlasts a stop of the mount, as it outlasts that of its program on a disk.
//!
//! With `synchronous=NORMAL` no `fsync` follows a transaction, so the log is an unfinished draft for as long as it is open. As a
//! fragment it would take all transactions since the last checkpoint along. SQLite recovers from a stop after any write if it
//! finds its files together, so all of their drafts are **crash-safe**, and keep their names.

use std::collections::HashSet;
use std::io;

use super::{FileSystem, Tree};
use crate::draft::Draft;

const LOG: &str = "-wal";
/// The next connection rebuilds it.
const INDEX: &str = "-shm";

impl Tree {
    /// Whether the key belongs to a database that is in use on this mount. A program that only copies its files takes no lock.
    pub(super) fn is_of_wal_database(&mut self, key: &str) -> bool {
        [key, database_of(key)].into_iter().any(|database| {
            self.inodes.at(database).is_some_and(|number| self.locks.is_held(number))
                && self
                    .inodes
                    .at(&format!("{database}{LOG}"))
                    .is_some_and(|log| self.inodes.get(log).is_ok_and(|log| log.opens > 0))
        })
    }
}

impl FileSystem {
    pub(super) fn note_if_crash_safe(&self, draft: &mut Draft) -> io::Result<()> {
        let is_due = !draft.journal.is_crash_safe && self.tree().is_of_wal_database(&draft.journal.key);
        if is_due { draft.mark_crash_safe() } else { Ok(()) }
    }
}

/// For the drafts of an earlier mount. A log needs all that was written to its database, also before the log was opened.
pub(super) fn keep_databases_with_logs(drafts: &mut [Draft]) -> io::Result<()> {
    let safe = drafts.iter().filter(|draft| draft.journal.is_crash_safe);
    let databases: HashSet<_> = safe.map(|draft| database_of(&draft.journal.key).to_owned()).collect();
    drafts
        .iter_mut()
        .filter(|draft| databases.contains(&draft.journal.key))
        .try_for_each(Draft::mark_crash_safe)
}

fn database_of(key: &str) -> &str {
    key.strip_suffix(LOG).or(key.strip_suffix(INDEX)).unwrap_or(key)
}
