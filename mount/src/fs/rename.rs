//! Renames a file. Its draft is committed before it moves.

use std::sync::Arc;
use std::time::Instant;

use dfs_client::ErrorCode;
use dfs_client::attributes::{MTIME, needs_new_version};

use super::calls::Failure;
use super::commit::{Patience, version_of};
use super::{FileState, FileSystem};
use crate::attr::Kind;
use crate::cache::Node;
use crate::error::{Errno, Result};
use crate::store::{Committed, Mutation, Object, Save};

/// A rename gives up when other writers have changed its target so often under it.
const MAX_TARGET_CHANGES: usize = 100;

impl FileSystem {
    /// `replaces` is false for `RENAME_NOREPLACE`. The kernel has checked that both names are of one kind.
    ///
    /// # Errors
    /// `EXDEV` for a folder that the cluster cannot move. `mv` then copies it.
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
        let (from, to) = (self.child(from.0, from.1).await?, self.new_child(to.0, to.1).await?);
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
            // The kernel tries again, and renames what has the name now, as on a disk. The writers' `close` reports the loss.
            return Err(Errno(libc::ESTALE));
        }
        if let Some((target, state)) = &mut replaced {
            self.hold(*target, state).await;
        }
        let is_save = state.is_save(&from, &to);
        if !is_save {
            self.send_attributes(number, &mut state).await?;
        }
        let known = replaced.as_ref().and_then(|(_, state)| state.base.as_ref()).map_or(0, |old| old.version);
        let (removal, _replacement) = (self.begin_removal(&from), self.begin_removal(&to));
        let (committed, base, attributes) = loop {
            let base = state.base.clone().ok_or(Errno(libc::ENOENT))?;
            let attributes = self.unsent_attributes(number, &state)?;
            let save =
                is_save.then(|| Save { writer_id: self.writer_id(state.creator), attributes: &attributes });
            match self.move_object(number, &base, (&from, &to), replaces.then_some(known), save).await? {
                Some(committed) => break (committed, base, attributes),
                None => self.send_attributes(number, &mut state).await?,
            }
        };
        state.stored_attr = None;
        // It may have followed another client's rename.
        let replaced = replaced.filter(|(target, _)| self.tree().inodes.path(*target) == Some(&to));
        let target = replaced.as_ref().map(|(target, _)| *target);
        self.follow_names(&[(from.as_str(), Some(number)), (to.as_str(), target)])?;
        if let Some((target, mut state)) = replaced {
            self.remove(target, &mut state);
        }
        let mut labels = committed.labels.as_ref().unwrap_or(&base.labels).clone();
        labels.metadata.extend(attributes);
        let object = version_of(&committed, base.size, &labels);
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
        self.left(removal).await;
        self.replace_witness(&to).await;
        Ok(())
    }

    /// `replaces`: the version that `to` probably has, or 0. None if it must be free. Returns None if the cluster cannot
    /// take attributes with this rename.
    async fn move_object(
        &self,
        number: u64,
        base: &Object,
        (from, to): (&str, &str),
        replaces: Option<u64>,
        save: Option<Save<'_>>,
    ) -> Result<Option<Committed>> {
        let mut if_to_version = replaces.unwrap_or(0);
        for _ in 0..MAX_TARGET_CHANGES {
            let rename = Mutation::Rename { from, to, if_version: base.version, if_to_version, save };
            let Failure { error, is_repeated } = match self.mutate(rename).await? {
                Ok(committed) => return Ok(Some(committed)),
                Err(failure) => failure,
            };
            if needs_new_version(&error) && save.is_some_and(|save| !save.attributes.is_empty()) {
                return Ok(None);
            }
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
            let mut renamed = base.clone();
            renamed.labels.metadata.extend(save.iter().flat_map(|save| save.attributes.clone()));
            return match target {
                Some(there) if is_repeated && is_alike(&there, &renamed) => Ok(Some(Committed::found(there))),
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

    /// The inode's content is that of `object` now.
    pub(super) async fn moved(&self, number: u64, state: &mut FileState, object: Arc<Object>) -> Result<()> {
        self.tree().inodes.get(number)?.stand_for(&object);
        let is_same = state.base.as_ref().is_some_and(|base| base.is(&object));
        (state.base, state.interim) = (Some(object), None);
        if is_same {
            self.hold(number, state).await;
        } else {
            self.repin(number, state).await;
        }
        Ok(())
    }

    pub(super) fn doubt_both(&self, from: &str, to: &str) {
        let mut tree = self.tree();
        tree.cache.doubt(from, Instant::now());
        tree.cache.doubt(to, Instant::now());
    }
}

/// Whether one is the other, perhaps under a new number. The metadata of a file that a mount or `sync` wrote has its mtime in
/// nanoseconds. Without that, an equal size says nothing.
pub(super) fn is_alike(one: &Object, other: &Object) -> bool {
    let mtime = one.labels.metadata.get(MTIME);
    one.is(other) || (one.size == other.size && mtime.is_some() && mtime == other.labels.metadata.get(MTIME))
}
