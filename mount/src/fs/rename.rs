//! Renames files and folders. A file's draft is committed before it moves. Files that are open in a folder follow it.

use std::sync::Arc;
use std::time::Instant;

use dfs_client::ErrorCode;
use dfs_client::attributes::MTIME;

use super::calls::Failure;
use super::commit::{Patience, version_of};
use super::{FileState, FileSystem};
use crate::attr::Kind;
use crate::cache::Node;
use crate::error::{Errno, Result, is_transient};
use crate::path;
use crate::store::{Committed, Mutation, Object};

/// A rename gives up when other writers have changed its target so often under it.
const MAX_TARGET_CHANGES: usize = 100;

impl FileSystem {
    /// `replaces` is false for `RENAME_NOREPLACE`. The kernel has checked that both names are of one kind.
    ///
    /// # Errors
    /// `EXDEV` for a folder that cannot move in one step. `mv` then copies it.
    pub async fn rename(&self, from: (u64, &str), to: (u64, &str), replaces: bool) -> Result<()> {
        self.check_writable()?;
        let source = self.lookup(from.0, from.1).await?;
        let outcome = if source.attr.kind == Kind::Directory {
            self.rename_folder(source.number, to, replaces).await
        } else {
            let _claim = self.claim_names(&[from, to]).await;
            self.rename_file(source.number, from, to, replaces).await
        };
        self.forget(source.number, 1);
        outcome
    }

    async fn rename_file(
        &self,
        number: u64,
        from: (u64, &str),
        to: (u64, &str),
        replaces: bool,
    ) -> Result<()> {
        let (from, to) = (self.child(from.0, from.1)?, self.new_child(to.0, to.1).await?);
        let target = self.tree().inodes.at(&to);
        if from == to || target == Some(number) {
            return Ok(());
        }
        let mut replaced = None;
        if let Some(target) = target.filter(|target| *target < number) {
            replaced = self.state(target).await.ok();
        }
        let mut state = self.state(number).await?;
        if let Some(target) = target.filter(|target| *target > number) {
            replaced = self.state(target).await.ok();
        }
        // A commit that held the lock may have made it a conflict copy.
        let target = target.filter(|target| self.tree().inodes.at(&to) == Some(*target));
        let mut replaced = target.zip(replaced);
        self.commit(number, &mut state, Patience::Caller).await?;
        if self.path(number)? != from {
            // After `ESTALE` the kernel would try again, and rename the file of the writer who has won.
            return Err(Errno(libc::EIO));
        }
        if let Some((target, state)) = &mut replaced {
            self.hold(*target, state).await;
        }
        let base = state.base.clone().ok_or(Errno(libc::ENOENT))?;
        let known = replaced.as_ref().and_then(|(_, state)| state.base.as_ref()).map_or(0, |old| old.version);
        let committed = self
            .move_object(number, &base, (&from, &to), replaces.then_some(known), state.is_save(&from, &to))
            .await?;
        self.follow_names(&[(from.as_str(), Some(number)), (to.as_str(), target)])?;
        if let Some((target, mut state)) = replaced {
            self.remove(target, &mut state);
        }
        let object = version_of(&committed, base.size, committed.labels.as_ref().unwrap_or(&base.labels));
        // It is a file of its own now, and may have inherited labels.
        state.made_at = None;
        {
            let mut tree = self.tree();
            tree.inodes.rename(number, &to, committed.position);
            tree.record(&from, Node::Missing, committed.position);
            tree.record(&to, Node::File(Arc::clone(&object)), committed.position);
            tree.touch_parent(&to);
        }
        self.moved(number, &mut state, object).await?;
        drop(state);
        self.left(&from).await;
        Ok(())
    }

    /// `replaces`: the version that `to` probably has, or 0. None if it must be free.
    async fn move_object(
        &self,
        number: u64,
        base: &Object,
        (from, to): (&str, &str),
        replaces: Option<u64>,
        is_edit: bool,
    ) -> Result<Committed> {
        let mut if_to_version = replaces.unwrap_or(0);
        for _ in 0..MAX_TARGET_CHANGES {
            let rename = Mutation::Rename { from, to, if_version: base.version, if_to_version, is_edit };
            let Failure { error, is_repeated } = match self.mutate(rename).await? {
                Ok(committed) => return Ok(committed),
                Err(failure) => failure,
            };
            self.doubt_both(from, to);
            if !matches!(error.code, ErrorCode::NotFound | ErrorCode::VersionMismatch) {
                return Err(error.into());
            }
            let source = self.patiently(|| self.store.stat(from)).await?;
            let target = self.patiently(|| self.store.stat(to)).await?;
            let is_unmoved = source.is_some_and(|source| source.version == base.version);
            if is_unmoved && error.code == ErrorCode::VersionMismatch {
                if replaces.is_none() {
                    return Err(Errno(libc::EEXIST));
                }
                if_to_version = target.map_or(0, |target| target.version);
                continue;
            }
            return match target {
                Some(there) if is_repeated && is_alike(&there, base) => Ok(Committed::found(there)),
                Some(_) if replaces.is_none() => Err(Errno(libc::EEXIST)),
                _ => {
                    let stale = self.stale(number, from);
                    // After `ESTALE` the kernel tries again. If the file has moved, that would rename another one over it.
                    Err(if is_repeated { Errno(libc::EIO) } else { stale })
                }
            };
        }
        Err(Errno(libc::EBUSY))
    }

    async fn rename_folder(&self, number: u64, to: (u64, &str), replaces: bool) -> Result<()> {
        let _move = self.begin_move(number, to).await?;
        let (from, to) = (self.path(number)?, self.new_child(to.0, to.1).await?);
        if from == to {
            return Ok(());
        }
        match self.query(&to).await?.node {
            Node::Missing => self.end_pending_links(&to).await?,
            _ if !replaces => return Err(Errno(libc::EEXIST)),
            Node::File(_) => return Err(Errno(libc::ENOTDIR)),
            Node::Directory(_) | Node::Prefix => {}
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
        let position = self.move_keys(&from, &to).await?;
        if let Err(errno) = self.follow_names(&[(from.as_str(), Some(number)), (to.as_str(), None)]) {
            self.end_links(&from).await;
            return Err(errno);
        }
        {
            let mut tree = self.tree();
            if let Some(target) = tree.inodes.at(&to) {
                tree.inodes.get(target)?.is_removed = true;
            }
            for inside in tree.inodes.below(&from) {
                let inode = tree.inodes.get(inside)?;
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
            tree.record(&to, Node::Prefix, position);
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
                (inode.file_id, inode.version, inode.is_relocated) = (there.file_id, there.version, true);
            }
            self.relocate(file, &mut state);
        }
        self.end_links(&from).await;
        self.left(&from).await;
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
    async fn move_keys(&self, from: &str, to: &str) -> Result<u64> {
        let Failure { error, is_repeated } = match self.mutate(Mutation::RenameFolder { from, to }).await? {
            Ok(committed) => return Ok(committed.position),
            Err(failure) => failure,
        };
        self.doubt_both(from, to);
        let is_refused = matches!(error.code, ErrorCode::NotFound | ErrorCode::AlreadyExists);
        let has_moved = if is_refused && is_repeated { self.has_moved(from, to).await } else { Ok(false) };
        if has_moved == Ok(true) {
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

    async fn has_moved(&self, from: &str, to: &str) -> Result<bool> {
        Ok(self.first_keys(&path::prefix(from), 1).await?.is_empty()
            && !self.first_keys(&path::prefix(to), 1).await?.is_empty())
    }

    /// The inode's content is that of `object` now.
    pub(super) async fn moved(&self, number: u64, state: &mut FileState, object: Arc<Object>) -> Result<()> {
        {
            let mut tree = self.tree();
            let inode = tree.inodes.get(number)?;
            (inode.file_id, inode.version) = (object.file_id.clone(), object.version);
        }
        let is_same = state.base.as_ref().is_some_and(|base| base.is(&object));
        (state.base, state.interim) = (Some(object), None);
        if is_same {
            self.hold(number, state).await;
        } else {
            self.repin(number, state).await;
        }
        Ok(())
    }

    fn doubt_both(&self, from: &str, to: &str) {
        let mut tree = self.tree();
        tree.cache.doubt(from, Instant::now());
        tree.cache.doubt(to, Instant::now());
    }
}

/// Whether one is the other, perhaps under a new number. The metadata of a file that a mount or `sync` wrote has its mtime in
/// nanoseconds. Without that, an equal size says nothing.
fn is_alike(one: &Object, other: &Object) -> bool {
    let mtime = one.labels.metadata.get(MTIME);
    one.is(other) || (one.size == other.size && mtime.is_some() && mtime == other.labels.metadata.get(MTIME))
}
