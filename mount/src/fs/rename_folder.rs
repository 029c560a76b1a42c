//! Renames a folder: in one step if the cluster can, and otherwise in pages. Files that are open in it follow it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use dfs_client::{DfsError, ErrorCode};

use super::calls::{Failure, Outcome};
use super::commit::Patience;
use super::moves::MoveGuard;
use super::rename::is_alike;
use super::{FileSystem, check_not_interrupted};
use crate::cache::Node;
use crate::error::{Errno, Result, is_transient};
use crate::path;
use crate::store::{Mutation, Object};

/// So often a move in pages checks that the cluster responds, and so long it pauses after a failure.
const MOVE_POLL: Duration = Duration::from_secs(1);

impl FileSystem {
    pub(super) async fn rename_folder(&self, number: u64, to: (u64, &str), replaces: bool) -> Result<()> {
        self.send_all_attributes().await;
        // Open files follow other clients' renames by their paths, which are about to change.
        self.catch_up().await;
        // After `ESTALE` the kernel looks the name up, which another folder may have now, and tries again.
        self.check_below(&self.directory(number).await?).await?;
        let guard = self.begin_move(number, to).await?;
        let (from, to) = (self.directory(number).await?, self.new_child(to.0, to.1).await?);
        if from == to {
            return Ok(());
        }
        match self.query(&to).await?.node {
            Node::Missing => self.end_pending_links(&to).await?,
            _ if !replaces => return Err(Errno(libc::EEXIST)),
            Node::File(_) => return Err(Errno(libc::ENOTDIR)),
            Node::Directory(_) | Node::Implied(_) | Node::Prefix(_) => {}
        }
        if !self.tree().inodes.dirty_below(&to).is_empty() {
            return Err(Errno(libc::ENOTEMPTY));
        }
        let drafts = self.tree().inodes.dirty_below(&from);
        for (file, _) in drafts {
            let mut state = self.state(file).await?;
            if state.writers.is_empty() {
                self.commit(file, &mut state, Patience::Caller).await?;
            }
        }
        let open_files = self.open_and_current(&from).await?;
        // A lookup of a file that has moved already takes its inode out of the tree.
        let mut known = self.tree().inodes.below(&from);
        let (removal, _replacement) = (self.begin_removal(&from), self.begin_removal(&to));
        // The witnesses have not followed the feed meanwhile, and some of them may have moved.
        let position =
            self.move_keys(&guard, &from, &to).await.inspect_err(|_| self.tree().inodes.gaps += 1)?;
        if let Err(errno) = self.follow_names(&[(from.as_str(), Some(number)), (to.as_str(), None)]) {
            self.end_links(&from).await;
            return Err(errno);
        }
        {
            let mut tree = self.tree();
            if let Some(target) = tree.inodes.at(&to) {
                tree.inodes.remove(target);
            }
            let is_paged = tree.moves.is_paged(&from);
            known.retain(|inside| is_paged && !tree.inodes.is_attached(*inside));
            known.extend(tree.inodes.below(&from));
            for inside in known {
                let is_inside =
                    tree.inodes.live_path(inside).is_some_and(|path| path::is_within(path, &from));
                let Some(inode) = tree.inodes.get(inside).ok().filter(|_| is_inside) else { continue };
                let path = format!("{to}{}", &inode.path[from.len()..]);
                inode.is_relocated = inode.opens > 0;
                // The feed may not have told yet that another writer has replaced it.
                if !open_files.contains(&inside) {
                    inode.changed_at = position;
                }
                tree.inodes.rename(inside, &path, position);
            }
            tree.inodes.rename(number, &to, position);
            tree.record(&from, Node::Missing, position);
            let serial = tree.inodes.get(number)?.serial;
            tree.record(&to, Node::Prefix(serial), position);
            // What another client has written behind the cursor stays.
            if is_paged {
                tree.cache.doubt(&from, Instant::now());
            }
            tree.cache.forget_below(&from);
            tree.cache.forget_below(&to);
            tree.touch_parent(&to);
        }
        // In some buckets a file gets a new version when it moves. A closed one takes it at its next lookup.
        for file in open_files {
            let (Ok(mut state), Ok(path)) = (self.state(file).await, self.path(file)) else { continue };
            // If this fails, the file's next commit is at worst a conflict copy.
            let Ok(Some(there)) = self.patiently(|| self.store.stat(&path)).await else { continue };
            let is_moved = |base: &Object| {
                let is_renumbered = there.version == position
                    && there.size == base.size
                    && there.labels.metadata == base.labels.metadata;
                is_renumbered || (there.version <= position && is_alike(&there, base))
            };
            if !state.base().is_some_and(is_moved) {
                continue;
            }
            if state.draft.is_none() {
                self.moved(file, &mut state, Arc::new(there)).await?;
                continue;
            }
            if let Ok(inode) = self.tree().inodes.get(file) {
                inode.stand_for(&there);
                inode.is_relocated = true;
            }
            self.relocate(file, &mut state);
        }
        self.end_links(&from).await;
        self.left(removal).await;
        self.replace_witness(&to).await;
        Ok(())
    }

    /// The open files in a directory that no other writer has replaced. Only they may take the version that a move gives.
    async fn open_and_current(&self, directory: &str) -> Result<Vec<u64>> {
        let (inside, mut current) = (self.tree().inodes.below(directory), Vec::new());
        for number in inside {
            let open = self
                .tree()
                .inodes
                .get(number)
                .ok()
                .filter(|inode| inode.opens > 0)
                .map(|inode| (inode.path.clone(), inode.version));
            let Some((path, version)) = open else { continue };
            let there = self.patiently(|| self.store.stat(&path)).await?;
            if there.is_some_and(|there| there.version == version) {
                current.push(number);
            }
        }
        Ok(current)
    }

    /// Returns a position at which the keys have moved.
    async fn move_keys(&self, guard: &MoveGuard<'_>, from: &str, to: &str) -> Result<u64> {
        let mut outcome = self.mutate(Mutation::RenameFolder { from, to }).await?;
        if outcome.as_ref().is_err_and(|failure| failure.error.code == ErrorCode::Unimplemented) {
            check_not_interrupted()?;
            guard.begin_pages();
            outcome = self.move_in_pages(from, to).await;
            // Open files follow the pages.
            self.catch_up().await;
        }
        let Failure { error, is_repeated } = match outcome {
            Ok(committed) => return Ok(committed.position),
            Err(failure) => failure,
        };
        self.doubt_both(from, to);
        let is_refused = matches!(error.code, ErrorCode::NotFound | ErrorCode::AlreadyExists);
        let has_moved = if is_refused && is_repeated { self.has_moved(from, to).await } else { Ok(false) };
        if has_moved == Ok(true) {
            self.catch_up().await;
            return Ok(self.tree().cache.position);
        }
        if is_repeated || is_transient(&error) {
            self.end_links_if_gone(from);
        }
        has_moved?;
        Err(match error.code {
            ErrorCode::Unimplemented => Errno(libc::EXDEV),
            ErrorCode::NotFound => Errno(libc::ENOENT),
            ErrorCode::AlreadyExists => Errno(libc::ENOTEMPTY),
            _ => error.into(),
        })
    }

    /// It takes as long as it takes, while the cluster responds.
    async fn move_in_pages(&self, from: &str, to: &str) -> Outcome {
        let is_repeated = AtomicBool::new(false);
        let pages = async {
            loop {
                match self.try_mutation(Mutation::MoveFolder { from, to }, &is_repeated).await {
                    Err(error) if is_transient(&error) && check_not_interrupted().is_ok() => {
                        is_repeated.store(true, Ordering::Relaxed);
                        tokio::time::sleep(MOVE_POLL).await;
                    }
                    outcome => return outcome,
                }
            }
        };
        let outcome = tokio::select! {
            outcome = pages => outcome,
            error = self.outage(to) => Err(error),
        };
        outcome.map_err(|error| Failure { error, is_repeated: is_repeated.load(Ordering::Relaxed) })
    }

    /// Resolves when the cluster has not responded for the mount's timeout.
    async fn outage(&self, key: &str) -> DfsError {
        loop {
            tokio::time::sleep(MOVE_POLL).await;
            match self.patiently(|| self.store.stat(key)).await {
                Err(error) if is_transient(&error) => return error,
                _ => {}
            }
        }
    }

    async fn has_moved(&self, from: &str, to: &str) -> Result<bool> {
        Ok(self.first_keys(&path::prefix(from), 1).await?.is_empty()
            && !self.first_keys(&path::prefix(to), 1).await?.is_empty())
    }
}
