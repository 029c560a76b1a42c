//! The lock calls of the kernel. None of them waits for a lock: the caller does, in [`FileSystem::wait_for_lock`].

use std::time::Duration;

use dfs_types::Backoff;

use super::raise::is_refusal;
use super::{Reach, Turn};
use crate::error::{Errno, Result};
use crate::fs::calls::take_effect;
use crate::fs::commit::Patience;
use crate::fs::{FileSystem, Tree};
use crate::lock_table::{Lock, LockOwner, LockRange, LockTable};
use crate::store::LockMode;

pub(super) const TAKEN: Errno = Errno(libc::EAGAIN);
/// Between the attempts for a lock that another mount holds.
const POLL: Backoff = Backoff::from_millis(5, 250);
/// A holder of this mount wakes its waiters. A revocation or a rename can change what they wait for.
const RECHECK: Duration = Duration::from_secs(1);
/// As in Linux.
const LONGEST_DEADLOCK: usize = 10;

impl FileSystem {
    /// Takes a lock, or changes its mode. The kernel's pages and names may be stale afterwards.
    ///
    /// # Errors
    /// `EAGAIN` if another is in the way. `ESTALE` if the file has become a conflict copy, whose lock would exclude no one.
    pub async fn lock(&self, number: u64, wanted: Lock) -> Result<()> {
        let turn = self.turn(number).await?;
        let (before, count) = turn.with(|file| (file.table.mode(), file.table.iter().count()));
        let outcome = self.acquire(&turn, wanted).await;
        // As in Linux, so that two upgrades do not wait for each other.
        if outcome == Err(TAKEN) && wanted.range.owner.is_flock() {
            turn.with(|file| file.table.remove(wanted.range));
        }
        // A lock may have become shared, or gone.
        if outcome.is_ok() || turn.with(|file| file.table.iter().count()) < count {
            self.locks_changed.notify_waiters();
        }
        outcome.and(self.after_change(&turn, before, wanted.handle, Patience::Caller).await)
    }

    /// The range is unlocked also if this fails.
    pub async fn unlock(&self, number: u64, handle: u64, range: LockRange) -> Result<()> {
        let is_hit = |held: &Lock| held.range.owner == range.owner;
        self.give_up(number, handle, is_hit, |table| table.remove(range), Patience::Caller).await?;
        self.check_not_fenced(handle)
    }

    /// Ends the locks that were taken through a handle.
    pub(in crate::fs) async fn unlock_handle(&self, number: u64, handle: u64) {
        let is_hit = |held: &Lock| held.handle == handle;
        // A failed commit is in the backlog.
        let _ = self
            .give_up(number, handle, is_hit, |table| table.remove_handle(handle), Patience::Background)
            .await;
        self.tree().locks.lost_handles.remove(&handle);
    }

    /// `F_GETLK`. Another mount's lock shows as one of the whole file, and only while this mount has none: SQLite asks under its
    /// shared lock whether a journal has a writer, and must not take a reader for one.
    pub async fn test_lock(&self, number: u64, wanted: Lock) -> Result<Option<Lock>> {
        let path = {
            let tree = self.tree();
            let has_lock = tree.locks.files.get(&number).is_some_and(|file| match file.reach {
                Reach::Cluster(lock) => lock.at_least.is_some(),
                reach => matches!(reach, Reach::Mount),
            });
            match (tree.obstacle(number, &wanted), tree.inodes.live_path(number)) {
                (None, Some(path)) if !has_lock && self.may_lock_in_cluster(&tree, path) => path.to_owned(),
                (obstacle, _) => return Ok(obstacle),
            }
        };
        let mode = match self.patiently(|| self.store.test_lock(&path, wanted.mode)).await {
            Err(error) if is_refusal(&error) => None,
            mode => mode?,
        };
        Ok(mode.map(|mode| Lock { range: LockRange::whole(LockOwner::Posix(0)), mode, handle: 0, pid: 0 }))
    }

    /// Waits until another attempt makes sense. It may be dropped.
    ///
    /// # Errors
    /// `EDEADLK` if processes of this mount would wait for each other.
    pub async fn wait_for_lock(&self, number: u64, wanted: Lock, attempts: u32) -> Result<()> {
        let changed = self.locks_changed.notified();
        let id = {
            let mut tree = self.tree();
            let obstacle = tree.obstacle(number, &wanted);
            if obstacle.is_some_and(|held| tree.waits_for(held.range.owner, wanted.range.owner)) {
                return Err(Errno(libc::EDEADLK));
            }
            obstacle.map(|_| {
                let id = tree.locks.new_id();
                tree.locks.waits.insert(id, (number, wanted));
                id
            })
        };
        match id {
            Some(id) => {
                let _wait = Wait { fs: self, id };
                let _ = tokio::time::timeout(RECHECK, changed).await;
            }
            None => tokio::time::sleep(POLL.delay(attempts)).await,
        }
        Ok(())
    }

    async fn acquire(&self, turn: &Turn<'_>, wanted: Lock) -> Result<()> {
        self.tree().check_may_lock(turn.number, &wanted)?;
        let raised = self.raise(turn, wanted.mode, wanted.handle).await;
        let mut tree = self.tree();
        // The lease may have been revoked meanwhile.
        tree.check_may_lock(turn.number, &wanted)?;
        raised?;
        take_effect()?;
        tree.locks.file(turn.number).table.insert(wanted);
        Ok(())
    }

    async fn give_up(
        &self,
        number: u64,
        handle: u64,
        is_hit: impl Fn(&Lock) -> bool,
        remove: impl FnOnce(&mut LockTable),
        patience: Patience,
    ) -> Result<()> {
        // Each `close` comes here, and must not wait for the turn of another caller.
        if !self.tree().locks.files.get(&number).is_some_and(|file| file.table.iter().any(is_hit)) {
            return Ok(());
        }
        let turn = self.turn(number).await?;
        let before = turn.with(|file| {
            let before = file.table.mode();
            remove(&mut file.table);
            before
        });
        self.locks_changed.notify_waiters();
        self.after_change(&turn, before, handle, patience).await
    }

    async fn after_change(
        &self,
        turn: &Turn<'_>,
        before: Option<LockMode>,
        handle: u64,
        patience: Patience,
    ) -> Result<()> {
        if turn.with(|file| file.table.mode()) >= before {
            return Ok(());
        }
        let was_exclusive = before == Some(LockMode::Exclusive);
        self.commit_and_lower(turn, handle, was_exclusive, patience).await
    }
}

impl Tree {
    fn check_may_lock(&mut self, number: u64, wanted: &Lock) -> Result<()> {
        if self.locks.lost_handles.contains(&wanted.handle) {
            return Err(Errno(libc::EIO));
        }
        if self.inodes.get(number)?.copied_from.is_some() {
            return Err(Errno(libc::ESTALE));
        }
        let is_fenced = self.locks.lost.contains_key(&number)
            || self.inodes.live_path(number).is_some_and(|path| self.locks.is_fenced(path));
        if is_fenced || self.obstacle(number, wanted).is_some() { Err(TAKEN) } else { Ok(()) }
    }

    /// Whether one process waits for another, also through others.
    fn waits_for(&self, mut waiter: LockOwner, holder: LockOwner) -> bool {
        for _ in 0..LONGEST_DEADLOCK {
            let mut waits = self.locks.waits.values().filter(|(_, wanted)| wanted.range.owner == waiter);
            match waits.find_map(|(number, wanted)| self.obstacle(*number, wanted)) {
                Some(held) if held.range.owner == holder => return !holder.is_flock(),
                Some(held) => waiter = held.range.owner,
                None => break,
            }
        }
        false
    }
}

struct Wait<'a> {
    fs: &'a FileSystem,
    id: u64,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.fs.tree().locks.waits.remove(&self.id);
    }
}
