//! A SQLite database in WAL mode outlasts a stop of the mount, as it outlasts that of its program on a disk.
//!
//! With `synchronous=NORMAL` no `fsync` follows a transaction, so the log is an unfinished draft for as long as it is open. As a
//! fragment it would take all transactions since the last checkpoint along. SQLite recovers from a stop after any write if it
//! finds its files together, so all of their drafts are **crash-safe**, and keep their names.
//!
//! SQLite applies a log to whichever database lies beside it, and other clients cannot see one in the spool. So a log notes the
//! version of its database, and becomes a fragment after all if another client has changed that. One that only
//! reads has this mount's lease revoked and deletes the log, and the next mount undoes both.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use super::fragments::STAT_LIMIT;
use super::{FileState, FileSystem, Tree, within};
use crate::draft::{Draft, Journal, Record, Target, blocking};
use crate::error::{Result, is_revoked, of_spool};
use crate::store::{LockMode, StoreResult};

const LOG: &str = "-wal";
/// The next connection rebuilds it.
const INDEX: &str = "-shm";
/// SQLite syncs them before the first transaction of a log.
const LOG_HEADER_BYTES: u64 = 32;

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

    /// Before a write. A reader elsewhere deletes a log that has only its header, so the draft must not need that version.
    pub(super) async fn copy_log_header(
        &self,
        number: u64,
        state: &mut FileState,
        handle: u64,
    ) -> Result<()> {
        let is_header =
            state.draft.is_none() && state.base().is_some_and(|base| base.size == LOG_HEADER_BYTES);
        let Some(pin) = state.pin.clone().filter(|_| is_header) else { return Ok(()) };
        let path = self.path(number)?;
        if path.strip_suffix(LOG).is_none_or(|database| self.tree().wal_database(database).is_none()) {
            return Ok(());
        }
        let header = self.read_pinned(&path, state.base.as_deref(), &pin, (0, LOG_HEADER_BYTES)).await?;
        self.change(number, state, handle, |draft| draft.write(0, &header))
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
        for database in &databases {
            if let Err(error) = self.reclaim_database(database, drafts).await {
                tracing::warn!(key = ?database, error = ?error.message, "the database was not locked for its log");
            }
        }
        let mut needed = drafts.iter_mut().filter(|draft| databases.contains(&draft.journal.key));
        needed.try_for_each(|draft| draft.mark_crash_safe(None)).map_err(of_spool)
    }

    /// If the lease of a log is revoked and its database is unchanged, another client has only read. The drafts then get a new
    /// lease, which holds the database until they are committed, and take their names also if the reader has deleted those.
    async fn reclaim_database(&self, database: &str, drafts: &mut [Draft]) -> StoreResult<()> {
        let log_key = format!("{database}{LOG}");
        let Some(log) = drafts.iter().map(|draft| &draft.journal).find(|journal| journal.key == log_key)
        else {
            return Ok(());
        };
        // The lock below would revoke a lease that has only lapsed, and with it all of its other drafts.
        let Some(old) = log.lease else { return Ok(()) };
        match within(STAT_LIMIT, self.store.renew_lease(old)).await {
            Err(error) if is_revoked(&error) => {}
            outcome => return outcome,
        }
        let lease = within(STAT_LIMIT, self.store.begin_lease(database)).await?;
        let leases = [self.spool.leases(), vec![lease]].concat();
        blocking(usize::MAX, || self.spool.save_leases(&leases)).map_err(of_spool)?;
        if !within(STAT_LIMIT, self.store.lock(lease, 1, database, LockMode::Exclusive)).await?
            || Some(self.version_at(database).await?) != log.database_version
            || ![0, log.if_version].contains(&self.version_at(&log_key).await?)
        {
            return Ok(());
        }
        for draft in drafts.iter_mut().filter(|draft| database_of(&draft.journal.key) == database) {
            // The database proves the folder.
            let mut target = Target { lease: Some(lease), folder: None, ..draft.journal.target() };
            if self.version_at(&target.key).await? == 0 {
                target.if_version = 0;
            }
            draft.note(Record::Target(target)).map_err(of_spool)?;
        }
        Ok(())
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
        self.version_at(database_of(&log.key)).await.is_ok_and(|current| current != version)
    }

    /// 0 for a free name.
    async fn version_at(&self, key: &str) -> StoreResult<u64> {
        Ok(within(STAT_LIMIT, self.store.stat(key)).await?.map_or(0, |object| object.version))
    }
}

fn database_of(key: &str) -> &str {
    key.strip_suffix(LOG).or(key.strip_suffix(INDEX)).unwrap_or(key)
}
