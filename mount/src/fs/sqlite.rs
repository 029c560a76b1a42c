//! A SQLite database in WAL mode outlasts a stop of the mount, as it outlasts that of its program on a disk.
//!
//! With `synchronous=NORMAL` no `fsync` follows a transaction, so the log is an unfinished draft for as long as it is open. As a
//! fragment it would take all transactions since the last checkpoint along. SQLite recovers from a stop after any write if it
//! finds its files together, so all of their drafts are **crash-safe**, and keep their names.
//!
//! SQLite applies a log to whichever database lies beside it, and other clients cannot see one in the spool. So a log notes the
//! version of its database, and becomes a fragment after all if another client has changed that.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use super::fragments::STAT_LIMIT;
use super::{FileState, FileSystem, Tree, within};
use crate::draft::{Draft, Journal};
use crate::error::of_spool;
use crate::store::StoreResult;

const LOG: &str = "-wal";
/// The next connection rebuilds it.
const INDEX: &str = "-shm";

impl FileState {
    /// A stop gives its draft the name of a fragment.
    pub(super) fn is_unsafe_to_commit(&self) -> bool {
        self.is_unfinished() && !self.draft.as_ref().is_some_and(|draft| draft.journal.is_crash_safe)
    }
}

impl Tree {
    /// The version of a database that is in use on this mount. A program that only copies its files takes no lock.
    fn wal_database(&mut self, key: &str) -> Option<u64> {
        let database = self.inodes.at(key).filter(|number| self.locks.is_held(*number))?;
        let log = self.inodes.at(&format!("{key}{LOG}"))?;
        let is_open = self.inodes.get(log).ok()?.opens > 0;
        self.inodes.get(database).ok().filter(|_| is_open).map(|inode| inode.version)
    }
}

impl FileSystem {
    pub(super) fn note_if_crash_safe(&self, draft: &mut Draft) -> io::Result<()> {
        let key = &draft.journal.key;
        let (version, is_log) = (self.tree().wal_database(database_of(key)), key.ends_with(LOG));
        if version.is_some() { draft.mark_crash_safe(version.filter(|_| is_log)) } else { Ok(()) }
    }

    /// The log continues what this mount has just committed. One that is busy notes that at its next write.
    pub(super) fn note_commit_of_database(&self, key: &str, version: u64) {
        let log = {
            let mut tree = self.tree();
            let number = tree.inodes.at(&format!("{key}{LOG}"));
            number.and_then(|number| Arc::clone(&tree.inodes.get(number).ok()?.state).try_lock_owned().ok())
        };
        if let Some(mut log) = log
            && let Some(draft) = log.draft.as_mut().filter(|draft| draft.journal.database_version.is_some())
            && let Err(error) = draft.mark_crash_safe(Some(version))
        {
            tracing::warn!(?key, %error, "cannot write to the spool");
        }
    }

    /// At a start, before any commit. A log needs all that was written to its database, also before the log was opened.
    pub(super) async fn adopt_databases(&self, drafts: &mut [Draft]) -> StoreResult<()> {
        let mut databases = HashSet::new();
        for draft in drafts.iter_mut().filter(|draft| draft.journal.database_version.is_some()) {
            let key = draft.journal.key.clone();
            if self.has_lost_database(&draft.journal).await {
                let copy = self.fragment_key(&key);
                draft.divert(&copy).map_err(of_spool)?;
                tracing::warn!(
                    ?key,
                    ?copy,
                    "another client has changed the database: its log is saved beside it"
                );
            } else {
                databases.insert(database_of(&key).to_owned());
            }
        }
        let mut needed = drafts.iter_mut().filter(|draft| databases.contains(&draft.journal.key));
        needed.try_for_each(|draft| draft.mark_crash_safe(None)).map_err(of_spool)
    }

    /// At a stop, before any commit.
    pub(super) async fn drain_databases(&self) {
        let numbers: Vec<u64> = {
            let inodes = &self.tree().inodes;
            let is_needed = |path: &str| path.ends_with(LOG) || inodes.at(&format!("{path}{LOG}")).is_some();
            inodes
                .dirty
                .keys()
                .copied()
                .filter(|number| inodes.path(*number).is_some_and(is_needed))
                .collect()
        };
        for number in numbers {
            let _claim = self.claim(number).await;
            let Ok(mut state) = self.state(number).await else { continue };
            let Some(draft) = &mut state.draft else { continue };
            let outcome = if self.has_lost_database(&draft.journal).await {
                self.set_aside(number, &mut state).await
            } else {
                self.note_if_crash_safe(draft).map_err(of_spool)
            };
            if let Err(error) = outcome {
                self.postpone(number, &mut state, &error);
            }
        }
    }

    /// False in an outage, in which the log's commit fails too, and the next mount asks again.
    async fn has_lost_database(&self, log: &Journal) -> bool {
        let Some(version) = log.database_version else { return false };
        let current = within(STAT_LIMIT, self.store.stat(database_of(&log.key))).await;
        current.is_ok_and(|current| current.map_or(0, |object| object.version) != version)
    }
}

fn database_of(key: &str) -> &str {
    key.strip_suffix(LOG).or(key.strip_suffix(INDEX)).unwrap_or(key)
}
