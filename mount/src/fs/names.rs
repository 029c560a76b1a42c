//! Makes and removes names: files, symlinks and directories.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use dfs_client::{ErrorCode, serials};
use tokio::sync::OwnedMutexGuard;

use super::calls::Failure;
use super::commit::version_of;
use super::directories::Removal;
use super::edits::labels_by_name;
use super::files::WriteHandle;
use super::temporary::is_temporary;
use super::{FileState, FileSystem, Stat, check_not_interrupted, new_seed};
use crate::attr::{Attr, Kind, MAX_TARGET_BYTES, now_ns};
use crate::cache::Node;
use crate::draft::Record;
use crate::error::{Errno, Result, is_transient};
use crate::path;
use crate::store::{Committed, Content, EditMark, Labels, Mutation, Object};
use crate::witness::WitnessStatus;

const SETGID: u32 = 0o2000;
/// `rmdir` logs the hidden keys among so many.
const KEYS_TO_NAME: usize = 10;

/// The mode of a new inode, and who makes it.
#[derive(Clone, Copy)]
pub(crate) struct NewNode {
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

enum Deletion<'a> {
    Done(Removal<'a>),
    /// The key has a later version, which stays.
    Spared,
    /// Another client was first.
    Missing,
}

impl FileSystem {
    /// Makes a file and opens it. An exclusive one is committed at once, so lock files work between machines.
    pub async fn create(
        &self,
        parent: u64,
        name: &str,
        new: NewNode,
        is_exclusive: bool,
    ) -> Result<(Stat, u64)> {
        self.check_writable()?;
        let _claim = self.claim_names(&[(parent, name)]).await;
        let (path, attr) = (self.new_child(parent, name).await?, self.new_attr(parent, Kind::File, new)?);
        let (handle, seed) = (self.new_handle(true), new_seed());
        let (stat, is_permanent) = if is_exclusive {
            self.put_node(&path, attr, Bytes::new(), handle).await?
        } else {
            self.check_may_write(&path).await?;
            // The kernel's lookup has just brought the cache up to date.
            if !matches!(self.resolve(&path).await?.node, Node::Missing) {
                return Err(Errno(libc::ESTALE));
            }
            check_not_interrupted()?;
            let mut tree = self.tree();
            let position = tree.cache.position;
            // Later than any sighting, until the draft holds the inode. Renames that an interrupted feed still owes are older too.
            let position = if tree.cache.is_live() { position + 1 } else { u64::MAX };
            let number = tree.inodes.insert(&path, attr, serials::of_seed(&seed), None, position);
            tree.touch_parent(&path);
            (self.entry(&mut tree, number)?, true)
        };
        let mut state = self.state(stat.number).await?;
        if !is_exclusive && let Err(errno) = self.change(stat.number, &mut state, handle, |_| Ok(())) {
            self.forget(stat.number, 1);
            return Err(errno);
        }
        state.writers.insert(handle, WriteHandle { has_changed: !is_exclusive, ..WriteHandle::default() });
        (state.made_at, state.creator) = (Some(Instant::now()), handle);
        state.seed = (!is_exclusive).then_some(seed);
        state.is_temporary = is_exclusive && is_temporary(&path, attr.mode);
        (state.writer, state.interim) = (handle, (!is_permanent).then_some(handle));
        let mut tree = self.tree();
        tree.inodes.get(stat.number)?.opens += 1;
        Ok((self.stat(&mut tree, stat.number)?, handle))
    }

    pub async fn symlink(&self, parent: u64, name: &str, target: Bytes, new: NewNode) -> Result<Stat> {
        self.check_writable()?;
        if target.len() as u64 > MAX_TARGET_BYTES {
            return Err(Errno(libc::ENAMETOOLONG));
        }
        let _claim = self.claim_names(&[(parent, name)]).await;
        let attr = Attr { size: target.len() as u64, ..self.new_attr(parent, Kind::Symlink, new)? };
        let (stat, _) = self.put_node(&self.new_child(parent, name).await?, attr, target.clone(), 0).await?;
        self.state(stat.number).await?.pin = Some(Arc::new(target) as Arc<dyn Content>);
        Ok(stat)
    }

    pub async fn mkdir(&self, parent: u64, name: &str, new: NewNode) -> Result<Stat> {
        self.check_writable()?;
        let _claim = self.claim_names(&[(parent, name)]).await;
        let path = self.new_child(parent, name).await?;
        // The marker's condition sees neither a file of this name nor keys inside.
        let seen = self.query(&path).await?;
        if !matches!(seen.node, Node::Missing) {
            return Err(Errno(libc::EEXIST));
        }
        self.end_pending_links(&path).await?;
        let (stat, _) =
            self.put_node(&path, self.new_attr(parent, Kind::Directory, new)?, Bytes::new(), 0).await?;
        self.tree().cache.learn_listing(&path, &BTreeMap::new(), seen.position, Instant::now());
        Ok(stat)
    }

    /// Open handles keep the content, and what they write is not committed.
    pub async fn unlink(&self, parent: u64, name: &str) -> Result<()> {
        self.check_writable()?;
        let _claim = self.claim_names(&[(parent, name)]).await;
        let path = self.child(parent, name).await?;
        let mut held = self.state_at(&path).await;
        let version = if let Some((number, state)) = &mut held {
            self.hold(*number, state).await;
            let committed = self.tree().inodes.get(*number)?.version;
            state.draft.as_ref().map_or(committed, |draft| draft.journal.if_version)
        } else {
            match self.version_in(parent, &path).await? {
                Some(version) => version,
                None => return Err(self.missing(&path).await),
            }
        };
        check_not_interrupted()?;
        // A file that was never committed has no key to delete. One that is there belongs to another writer.
        let deletion = match version {
            0 => Deletion::Done(self.begin_removal(&path)),
            _ => self.delete(parent, &path, &path, version).await?,
        };
        if matches!(deletion, Deletion::Missing) {
            return Err(self.missing(&path).await);
        }
        // It may have followed another client's rename, and left the name to another file.
        let held = held.filter(|(number, _)| self.tree().inodes.path(*number) == Some(&path));
        self.follow_names(&[(path.as_str(), held.as_ref().map(|(number, _)| *number))])?;
        if let Some((number, mut state)) = held {
            self.remove(number, &mut state);
        }
        if let Deletion::Done(removal) = deletion {
            self.left(removal).await;
        }
        Ok(())
    }

    pub async fn rmdir(&self, parent: u64, name: &str) -> Result<()> {
        self.check_writable()?;
        let _claim = self.claim_names(&[(parent, name)]).await;
        let path = self.child(parent, name).await?;
        let marker = path::prefix(&path);
        let keys = self.first_keys(&marker, KEYS_TO_NAME).await?;
        let only_marker = keys.first().and_then(|(_, object)| object.as_ref()).filter(|_| keys.len() == 1);
        self.catch_up_to(only_marker.map_or(u64::MAX, |marker| marker.arrived_at)).await;
        self.directory(parent).await?;
        let has_drafts = !self.tree().inodes.dirty_below(&path).is_empty();
        // An object with content whose key ends with a slash is no marker.
        let is_content = |(key, object): &&(String, Option<Object>)| {
            *key != marker || object.as_ref().is_some_and(|object| object.size > 0)
        };
        let content: Vec<_> = keys.iter().filter(is_content).map(|(key, _)| key).collect();
        if has_drafts || !content.is_empty() {
            let is_hidden = |key: &&String| {
                !key.strip_prefix(&marker)
                    .is_some_and(|rest| path::is_name(rest.strip_suffix('/').unwrap_or(rest)))
            };
            for key in content.into_iter().filter(is_hidden) {
                tracing::warn!(
                    key = ?format!("{}{key}", self.key_prefix),
                    "the folder is not empty: it cannot show this key or prefix, which `dfsctl rm` deletes"
                );
            }
            return Err(Errno(libc::ENOTEMPTY));
        }
        let known = self.tree().inodes.at(&path);
        let deletion = match (only_marker, known) {
            (Some(object), _) => self.delete(parent, &marker, &path, object.version).await,
            // This mount has taken its last key, and could not give it a marker.
            (None, Some(known)) if self.directory(known).await.is_ok() => {
                Ok(Deletion::Done(self.begin_removal(&path)))
            }
            (None, _) => Ok(Deletion::Missing),
        };
        if matches!(deletion, Ok(Deletion::Spared | Deletion::Missing) | Err(Errno(libc::EIO))) {
            self.end_links_if_gone(&path);
        }
        let removal = match deletion? {
            Deletion::Done(removal) => Some(removal),
            Deletion::Spared => None,
            Deletion::Missing => return Err(self.missing(&path).await),
        };
        let held = self.state_at(&path).await;
        let outcome = self.follow_names(&[(path.as_str(), held.as_ref().map(|(number, _)| *number))]);
        if let Some((number, mut state)) = held.filter(|_| outcome.is_ok()) {
            self.remove(number, &mut state);
        }
        // It may have hidden a file.
        self.tree().cache.doubt(&path, Instant::now());
        if let Some(removal) = removal {
            self.end_links(&path).await;
            self.left(removal).await;
        }
        outcome
    }

    /// The path for a new name, which must not bring back a directory that another client has renamed or removed.
    pub(super) async fn new_child(&self, parent: u64, name: &str) -> Result<String> {
        let path = self.child(parent, name).await?;
        let directory = path::split(&path).0;
        let exists = directory.is_empty()
            || self.resolve(directory).await?.node.is_directory()
            || !self.tree().inodes.dirty_below(directory).is_empty();
        self.directory(parent).await?;
        if exists { Ok(path) } else { Err(Errno(libc::ESTALE)) }
    }

    /// The version that a key has now, if it lies in this directory and in no later one of that name.
    async fn version_in(&self, parent: u64, key: &str) -> Result<Option<u64>> {
        let current = self.patiently(|| self.store.stat(key)).await?;
        self.catch_up().await;
        self.directory(parent).await?;
        Ok(current.map(|object| object.version))
    }

    /// For a call that has found nothing under a name which the kernel knows. After `ESTALE` the kernel sees what it is now.
    async fn missing(&self, path: &str) -> Errno {
        match self.query(path).await.map(|seen| seen.node) {
            Ok(Node::Missing) => Errno(libc::ENOENT),
            Ok(_) => Errno(libc::ESTALE),
            Err(errno) => errno,
        }
    }

    /// The inode of a path, locked.
    async fn state_at(&self, path: &str) -> Option<(u64, OwnedMutexGuard<FileState>)> {
        let number = self.tree().inodes.at(path)?;
        let state = self.state(number).await.ok()?;
        // A commit that held the lock may have made it a conflict copy.
        let is_there = self.tree().inodes.at(path) == Some(number);
        is_there.then_some((number, state))
    }

    /// The inode has lost its name through this mount.
    pub(super) fn remove(&self, number: u64, state: &mut FileState) {
        let is_open = {
            let mut tree = self.tree();
            tree.inodes.remove(number);
            tree.inodes.get(number).is_ok_and(|inode| inode.opens > 0)
        };
        state.stream = None;
        if !is_open {
            self.discard(number, state);
        } else if let Some(draft) = &mut state.draft {
            // At worst the next mount saves a file that was deleted.
            let _ = draft.note(Record::Unlink);
            self.settle(number);
        }
        self.forget(number, 0);
    }

    /// Deletes the version that the key has now, which is probably `version`.
    async fn delete(&self, parent: u64, key: &str, path: &str, mut version: u64) -> Result<Deletion<'_>> {
        for _ in 0..2 {
            let removal = self.begin_removal(path);
            let outcome = self.mutate(Mutation::Delete { key, if_version: version }).await?;
            let Failure { error, is_repeated } = match outcome {
                Ok(committed) => {
                    self.tree().record(path, Node::Missing, committed.position);
                    return Ok(Deletion::Done(removal));
                }
                Err(failure) => failure,
            };
            self.tree().cache.doubt(path, Instant::now());
            if !matches!(error.code, ErrorCode::NotFound | ErrorCode::VersionMismatch) {
                return Err(error.into());
            }
            // After a lost response, another version may be that of the next holder of a lock file.
            if is_repeated {
                let is_gone = error.code == ErrorCode::NotFound
                    || self.patiently(|| self.store.stat(key)).await?.is_none();
                return Ok(if is_gone { Deletion::Done(removal) } else { Deletion::Spared });
            }
            drop(removal);
            let Some(current) = self.version_in(parent, key).await? else { return Ok(Deletion::Missing) };
            version = current;
        }
        Ok(Deletion::Spared)
    }

    /// Commits a new file, symlink or marker. Also returns whether the bucket keeps that version for good.
    async fn put_node(&self, path: &str, attr: Attr, content: Bytes, handle: u64) -> Result<(Stat, bool)> {
        let is_directory = attr.kind == Kind::Directory;
        let key = if is_directory { path::prefix(path) } else { path.to_owned() };
        let labels =
            attr.label(&if attr.kind == Kind::File { labels_by_name(path) } else { Labels::default() });
        let edit =
            EditMark { writer_id: self.writer_id(handle), keeps_attributes: false, seed: Some(new_seed()) };
        let outcome = self.put_new(&key, &content, &labels, edit).await;
        // After an interrupt, a later call may have given the name an inode.
        let outcome = check_not_interrupted().and(outcome);
        let mut tree = self.tree();
        let committed = outcome.inspect_err(|_| tree.cache.doubt(path, Instant::now()))?;
        let object = version_of(&committed, attr.size, &labels);
        let number =
            tree.inodes.insert(path, attr, object.serial, Some(Arc::clone(&object)), committed.position);
        let node = if is_directory { Node::Directory(object) } else { Node::File(object) };
        tree.record(path, node, committed.position);
        let is_overtaken = tree.cache.get(path, Instant::now()).is_none();
        if let Some(witness) = tree.inodes.get(number)?.witness.as_mut().filter(|_| is_overtaken) {
            witness.status = WitnessStatus::Unwatched;
        }
        tree.touch_parent(path);
        tree.cache.touch(path, None);
        Ok((self.entry(&mut tree, number)?, committed.is_permanent))
    }

    /// Fails with `EEXIST` if the key is taken, unless an attempt whose response was lost has taken it.
    pub(super) async fn put_new(
        &self,
        key: &str,
        content: &Bytes,
        labels: &Labels,
        edit: EditMark,
    ) -> Result<Committed> {
        let put = Mutation::Put { key, content, labels, if_version: Some(0), edit: Some(edit) };
        let Failure { error, is_repeated } = match self.mutate(put).await? {
            Ok(committed) => return Ok(committed),
            Err(failure) => failure,
        };
        if is_repeated && !is_transient(&error) {
            // The mtime has nanoseconds, so it tells whose put this was.
            let current = self.patiently(|| self.store.stat(key)).await?;
            if let Some(own) = current.filter(|object| object.labels.metadata == labels.metadata) {
                return Ok(Committed::found(own));
            }
        }
        Err(if error.code == ErrorCode::VersionMismatch { Errno(libc::EEXIST) } else { error.into() })
    }

    fn new_attr(&self, parent: u64, kind: Kind, new: NewNode) -> Result<Attr> {
        let parent = self.stat(&mut self.tree(), parent)?;
        let inherits = parent.attr.mode & SETGID != 0;
        let mode = if inherits && kind == Kind::Directory { new.mode | SETGID } else { new.mode };
        let (uid, gid) = if self.options.allow_other {
            self.stored_owner(Some(new.uid), Some(if inherits { parent.gid } else { new.gid }))
        } else {
            (None, None)
        };
        Ok(Attr { uid, gid, ..Attr::new(kind, mode, now_ns()) })
    }
}
