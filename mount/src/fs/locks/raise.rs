//! Takes the lock of a file in the cluster, and then brings the inode to what the last holder has left.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use dfs_client::{DfsError, ErrorCode};
use futures::TryFutureExt as _;

use super::calls::TAKEN;
use super::{ClusterLock, GUARDED_SUFFIXES, Reach, Turn};
use crate::draft::Draft;
use crate::error::{Errno, Result, is_revoked, is_transient, revoked};
use crate::fs::commit::Patience;
use crate::fs::versions::PinnedVersion;
use crate::fs::{FileState, FileSystem, Tree};
use crate::store::{LockMode, StoreResult};

/// So long a refusal stands for its file, or that of an old cluster for all. Each is a line in the audit log.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(10);
/// An attempt is repeated if the file was renamed under it, or the lease had been revoked.
const ATTEMPTS: usize = 4;

/// The mount may not write there, or the cluster is below feature level 11.
pub(super) fn is_refusal(error: &DfsError) -> bool {
    matches!(error.code, ErrorCode::PermissionDenied | ErrorCode::Unimplemented)
}

fn errno_of(error: DfsError) -> Errno {
    match Errno::from(error) {
        Errno(libc::EFBIG) => Errno(libc::ENOLCK),
        errno => errno,
    }
}

impl FileSystem {
    /// Gives the inode at least this mode in the cluster, if the cluster keeps its locks.
    pub(super) async fn raise(&self, turn: &Turn<'_>, mode: LockMode, handle: u64) -> Result<()> {
        for _ in 0..ATTEMPTS {
            let (reach, is_locked) = turn.with(|file| (file.reach, file.table.mode().is_some()));
            match reach {
                Reach::Cluster(held) if held.at_least >= Some(mode) => return Ok(()),
                Reach::Cluster(held) if held.at_least.is_some() => return self.upgrade(turn, held).await,
                Reach::Cluster(_) => self.lower(turn).await?,
                Reach::Mount if is_locked => return Ok(()),
                Reach::Mount | Reach::Nothing => {}
            }
            if self.take_first(turn, mode, handle).await? {
                return Ok(());
            }
        }
        Err(TAKEN)
    }

    pub(super) fn may_lock_in_cluster(&self, tree: &Tree, path: &str) -> bool {
        let mut refusals = [path, ""].into_iter().filter_map(|path| tree.locks.refusals.get(path));
        !self.options.read_only && refusals.all(|at| at.elapsed() >= REFUSAL_LIFETIME)
    }

    /// False: try again.
    async fn take_first(&self, turn: &Turn<'_>, mode: LockMode, handle: u64) -> Result<bool> {
        self.commit_before_lock(turn.number).await?;
        let _claim = self.claim(turn.number).await;
        let Some(path) = self.tree().inodes.live_path(turn.number).map(str::to_owned) else {
            // The file is deleted. Programs see that by its link count, which the kernel must ask for again.
            turn.with(|file| (file.reach, file.has_stale_pages) = (Reach::Mount, true));
            return Ok(true);
        };
        let asks = self.may_lock_in_cluster(&self.tree(), &path);
        match if asks { self.request_first(turn, &path, mode).await.map(Some) } else { Ok(None) } {
            Ok(Some(true)) => {}
            Ok(Some(false)) => return Err(TAKEN),
            Ok(None) => turn.with(|file| file.reach = Reach::Mount),
            Err(error) if is_revoked(&error) => return Ok(false),
            Err(error) if is_refusal(&error) => self.note_refusal(turn, &path, &error),
            Err(error) => return Err(errno_of(error)),
        }
        let is_there = self.refresh_locked(turn, &path, handle).await;
        if is_there != Ok(true) {
            // The lock stands for nothing yet. The next attempt or `tend_locks` ends it.
            turn.with(|file| {
                if let Reach::Cluster(held) = &mut file.reach {
                    held.at_least = None;
                }
            });
        }
        is_there
    }

    async fn request_first(&self, turn: &Turn<'_>, path: &str, mode: LockMode) -> StoreResult<bool> {
        let lease = self.lease(path).await?;
        let id = self.tree().locks.new_id();
        self.request(turn, path, ClusterLock { lease, id, at_least: None, at_most: mode }, mode).await
    }

    /// No refresh: only a writer without a lock can have changed the file, and that must end in a conflict.
    async fn upgrade(&self, turn: &Turn<'_>, held: ClusterLock) -> Result<()> {
        let _claim = self.claim(turn.number).await;
        let Some(path) = self.tree().inodes.live_path(turn.number).map(str::to_owned) else { return Ok(()) };
        if !self.request(turn, &path, held, LockMode::Exclusive).await.map_err(errno_of)? {
            return Err(TAKEN);
        }
        let mut tree = self.tree();
        let own = tree.inodes.get(turn.number)?.version;
        if tree
            .inodes
            .at(&path)
            .is_none_or(|other| tree.inodes.get(other).is_ok_and(|inode| inode.version == own))
        {
            self.reattach(&mut tree, turn.number, &path);
        }
        // A lookup that was under way at the first lock may have renewed the kernel's entry for another inode.
        self.invalidate(&tree, &path);
        Ok(())
    }

    /// Asks for a higher mode, and notes the outcome in the inode's reach.
    async fn request(
        &self,
        turn: &Turn<'_>,
        path: &str,
        held: ClusterLock,
        mode: LockMode,
    ) -> StoreResult<bool> {
        let asked = ClusterLock { at_most: mode, ..held };
        self.note_reach(turn, held.lease, Some(asked));
        // A request without a response may still be granted after a later one was refused.
        let is_in_doubt = AtomicBool::new(false);
        let note_doubt = |error: &DfsError| _ = is_in_doubt.fetch_or(is_transient(error), Ordering::Relaxed);
        let outcome =
            self.patiently(|| self.store.lock(held.lease, held.id, path, mode).inspect_err(note_doubt)).await;
        match &outcome {
            Ok(true) => {
                self.note_reach(turn, held.lease, Some(ClusterLock { at_least: Some(mode), ..asked }))
            }
            Err(error) if is_revoked(error) => self.note_revoked(held.lease),
            Err(error) if is_transient(error) => {}
            _ if is_in_doubt.load(Ordering::Relaxed) => {}
            _ => self.note_reach(turn, held.lease, Some(held).filter(|held| held.at_least.is_some())),
        }
        // A revocation that came in between has not seen this lock.
        if self.tree().locks.lease == Some(held.lease) { outcome } else { Err(revoked()) }
    }

    fn note_refusal(&self, turn: &Turn<'_>, path: &str, error: &DfsError) {
        let locks = &mut self.tree().locks;
        locks.file(turn.number).reach = Reach::Mount;
        locks.refusals.retain(|_, at| at.elapsed() < REFUSAL_LIFETIME);
        let scope = if error.code == ErrorCode::Unimplemented { "" } else { path };
        locks.refusals.insert(scope.to_owned(), Instant::now());
        if !std::mem::replace(&mut locks.has_logged_refusal, true) {
            tracing::warn!(
                key = ?path, cause = ?error.message,
                "this lock excludes only programs of this mount: locks between mounts need the right to write, and a cluster whose upgrade to 1.0 is finished"
            );
        }
    }

    /// What was written under an earlier lease must not show under this lock, unless the cluster still takes it. And a new file
    /// needs its key, or its lock would neither follow a rename of its folder nor end with its deletion.
    async fn commit_before_lock(&self, number: u64) -> Result<()> {
        let drafts = self.tree().guarded_drafts(number);
        for guarded in drafts {
            let _claim = self.claim(guarded).await;
            let Ok(mut state) = self.state(guarded).await else { continue };
            let Some(Draft { journal, .. }) = &state.draft else { continue };
            let is_new = guarded == number && journal.if_version == 0;
            if is_new || (journal.lease.is_some() && journal.lease != self.tree().locks.lease) {
                self.commit(guarded, &mut state, Patience::Caller).await?;
            }
        }
        Ok(())
    }

    /// Brings the names and the inode up to now. False: the file has another name than the one that was locked.
    async fn refresh_locked(&self, turn: &Turn<'_>, path: &str, handle: u64) -> Result<bool> {
        let number = turn.number;
        let knows_renames = self.catch_up().await;
        if !knows_renames {
            let mut tree = self.tree();
            tree.cache.clear();
            for suffix in GUARDED_SUFFIXES {
                self.invalidate(&tree, &format!("{path}{suffix}"));
            }
        }
        let mut state = self.state(number).await?;
        if self.tree().inodes.live_path(number) != Some(path) {
            return Ok(false);
        }
        let position = self.tree().cache.position;
        let found = self.open_path(path, state.base()).await?;
        let Some(found) = found.filter(|(object, _)| self.is_same_file(number, object)) else {
            self.catch_up().await;
            let mut tree = self.tree();
            if tree.inodes.live_path(number) != Some(path) {
                return Ok(false);
            }
            // It may have another name by now, under which another mount holds its lock.
            let is_lost = !tree.inodes.get(number)?.is_unborn()
                && matches!(tree.locks.file(number).reach, Reach::Cluster(_));
            return if is_lost { Err(Errno(libc::ESTALE)) } else { Ok(true) };
        };
        // The truncation of a program that takes no lock stays a race.
        let may_rebase = !state.is_unfinished() || state.writers.contains_key(&handle);
        let is_current = match state.draft.as_ref().map(|draft| &draft.journal) {
            Some(journal) if journal.if_version == found.0.version => true,
            Some(journal) if may_rebase && journal.size == 0 && !journal.is_closed() => {
                self.yield_empty_draft(number, &mut state, handle, &found, position).await?
            }
            Some(_) => false,
            None => {
                self.adopt_racer(number, &found.0);
                self.update(number, &mut state, &found, position, true)?
            }
        };
        let mut tree = self.tree();
        let has_stale_pages = tree.inodes.get(number)?.has_stale_pages;
        tree.locks.file(number).has_stale_pages |= has_stale_pages;
        if is_current {
            self.reattach(&mut tree, number, path);
        }
        Ok(true)
    }

    /// A program creates or truncates a file as it opens it, and then waits for the lock. That is no race with the holder, and came
    /// before the holder's commit. So the file has what the holder has written, as on a disk. Returns whether the inode has that.
    async fn yield_empty_draft(
        &self,
        number: u64,
        state: &mut FileState,
        handle: u64,
        found: &PinnedVersion,
        position: u64,
    ) -> Result<bool> {
        if state.base().is_some_and(|base| self.is_only_touched(base, &found.0)) {
            self.rebase(number, state, Arc::clone(&found.0))?;
            return Ok(true);
        }
        let (own, has_own_access) =
            (self.attr(number)?, state.has_own_access || state.has_unsent_attributes());
        self.discard(number, state);
        self.adopt_racer(number, &found.0);
        let is_updated = self.update(number, state, found, position, true)?;
        if is_updated && has_own_access && !own.has_access_of(&self.attr(number)?) {
            self.change(number, state, handle, |_| Ok(()))?;
            {
                let mut tree = self.tree();
                let attr = &mut tree.inodes.get(number)?.attr;
                (attr.mode, attr.uid, attr.gid) = (own.mode, own.uid, own.gid);
            }
            (state.has_own_access, state.is_due) = (true, true);
            self.note_access(number, state).await?;
        }
        Ok(is_updated)
    }

    /// The path leads to the locked inode again. Programs compare the two numbers to see whether they have locked the right file,
    /// and SQLite refuses to write if they differ.
    fn reattach(&self, tree: &mut Tree, number: u64, path: &str) {
        let other = tree.inodes.at(path);
        if other == Some(number) || other.is_some_and(|other| tree.inodes.dirty.contains_key(&other)) {
            return;
        }
        if let Some(position) = tree
            .inodes
            .get(number)
            .ok()
            .filter(|inode| inode.path == path && inode.gone_at.is_none())
            .map(|inode| inode.position)
        {
            tree.inodes.rename(number, path, position);
            self.invalidate(tree, path);
        }
    }
}
