//! Gives up the lock of a file in the cluster, or makes it shared. What was written under it is committed first, and while that
//! fails the lock stays: a late commit would come after those of the next holder.

use super::{ClusterLock, Reach, Turn};
use crate::draft::Draft;
use crate::error::{Errno, Result, is_revoked};
use crate::fs::commit::Patience;
use crate::fs::{FileState, FileSystem};
use crate::store::Lease;

impl FileSystem {
    /// Finishes the unlocks that an outage or a failed commit has left, and ends the leases of earlier mounts.
    pub async fn tend_locks(&self) {
        let due: Vec<u64> = {
            let locks = &self.tree().locks;
            let due = locks.files.iter().filter(|(_, file)| match file.reach {
                Reach::Cluster(held) => file.table.mode() < Some(held.at_most),
                Reach::Mount | Reach::Nothing => file.table.mode().is_none(),
            });
            due.filter(|(_, file)| file.turn.try_lock().is_ok()).map(|(number, _)| *number).collect()
        };
        for number in due {
            if let Ok(turn) = self.turn(number).await {
                // The next round tries again.
                let _ = self.commit_and_lower(&turn, 0, false, Patience::Background).await;
            }
        }
        self.end_old_leases().await;
    }

    /// `was_exclusive`: all that is being written to the file is the holder's. Otherwise only what `handle` has written is.
    pub(super) async fn commit_and_lower(
        &self,
        turn: &Turn<'_>,
        handle: u64,
        was_exclusive: bool,
        patience: Patience,
    ) -> Result<()> {
        let drafts = self.tree().guarded_drafts(turn.number);
        for number in drafts {
            let _claim = self.claim(number).await;
            let Ok(mut state) = self.state(number).await else { continue };
            let has_failed =
                self.tree().inodes.dirty.get(&number).is_some_and(|backlog| backlog.error.is_some());
            let is_holders =
                was_exclusive || state.writers.get(&handle).is_some_and(|writer| writer.has_changed);
            let is_closed = state.draft.as_ref().is_some_and(|draft| draft.journal.is_closed());
            // It has its own retries.
            if has_failed && (is_closed || !is_holders) {
                return Err(Errno(libc::EIO));
            }
            if self.is_waiters_truncation(number, &state, handle) {
                continue;
            }
            if is_holders || !state.is_unfinished() {
                self.commit(number, &mut state, patience).await?;
            }
        }
        self.await_empty_files().await;
        // The lock has gone for the caller, and `tend_locks` tells the cluster if this could not.
        let _ = self.lower(turn).await;
        let is_unlocked = turn.with(|file| file.table.mode().is_none());
        let is_lost = {
            let lost = &mut self.tree().locks.lost;
            if is_unlocked { lost.remove(&turn.number).is_some() } else { lost.contains_key(&turn.number) }
        };
        if is_lost {
            return Err(Errno(libc::EIO));
        }
        self.state(turn.number).await?.check_not_lost(handle)
    }

    /// Whether another program has emptied a second inode of the file before the holder's commit. It may be waiting for the lock,
    /// which will drop that draft. A commit could only lose.
    fn is_waiters_truncation(&self, number: u64, state: &FileState, handle: u64) -> bool {
        let Some(Draft { journal, .. }) = &state.draft else { return false };
        let inodes = &mut self.tree().inodes;
        let is_overtaken = inodes.all_at(&journal.key).into_iter().any(|other| {
            inodes.are_one_file(number, other)
                && inodes.get(other).is_ok_and(|other| other.version > journal.if_version)
        });
        let is_own = state.writers.get(&handle).is_some_and(|writer| writer.has_changed);
        is_overtaken && journal.size == 0 && state.is_unfinished() && !is_own
    }

    /// A file that the holder has only created or truncated is committed at its release, for which `close` has not waited.
    async fn await_empty_files(&self) {
        let fenced: Vec<u64> = {
            let dirty = &self.tree().inodes.dirty;
            dirty
                .iter()
                .filter(|(_, backlog)| backlog.lease.is_some() && backlog.error.is_none())
                .map(|(number, _)| *number)
                .collect()
        };
        for number in fenced.into_iter().filter(|number| self.size(*number) == Some(0)) {
            let _claim = self.claim(number).await;
            drop(self.state(number).await);
        }
    }

    /// Leaves the cluster no more than the table needs.
    pub(super) async fn lower(&self, turn: &Turn<'_>) -> Result<()> {
        let (reach, mode) = turn.with(|file| (file.reach, file.table.mode()));
        let Reach::Cluster(held) = reach else { return Ok(()) };
        let path = self.tree().inodes.live_path(turn.number).map(str::to_owned);
        // The lock of a deleted file has ended, and a new mode would lock the next file of that name.
        if mode >= Some(held.at_most) || (mode.is_some() && path.is_none()) {
            return Ok(());
        }
        self.note_reach(turn, held.lease, Some(ClusterLock { at_least: held.at_least.min(mode), ..held }));
        let outcome = match mode.zip(path) {
            Some((mode, path)) => {
                let outcome = self.patiently(|| self.store.lock(held.lease, held.id, &path, mode)).await;
                outcome.map(|_| Some(ClusterLock { at_least: Some(mode), at_most: mode, ..held }))
            }
            None => self.patiently(|| self.store.unlock(held.lease, held.id)).await.map(|()| None),
        };
        match outcome {
            Ok(left) => self.note_reach(turn, held.lease, left),
            Err(error) if is_revoked(&error) => {
                // The holder has relied on it until now, and must hear of the loss.
                self.note_reach(turn, held.lease, Some(held));
                self.note_revoked(held.lease);
            }
            Err(error) => {
                tracing::debug!(error = ?error.message, "a lock was not given up yet");
                return Err(Errno::of(&error));
            }
        }
        Ok(())
    }

    /// Does nothing after a revocation, which has reset the reach.
    pub(super) fn note_reach(&self, turn: &Turn<'_>, lease: Lease, lock: Option<ClusterLock>) {
        let locks = &mut self.tree().locks;
        if locks.lease == Some(lease) {
            locks.file(turn.number).reach = lock.map_or(Reach::Nothing, Reach::Cluster);
        }
    }
}
