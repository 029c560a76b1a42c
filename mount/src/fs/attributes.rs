//! `setattr`. A file with a draft takes the change into its next commit. Another one, or a directory's marker, changes in
//! place. Where the cluster cannot do that, a file is copied onto itself, which moves no content, and a directory gets a new marker.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use dfs_client::ErrorCode;
use dfs_client::attributes::needs_new_version;

use super::calls::Failure;
use super::commit::{AS_CURRENT, Patience, version_of};
use super::superseded::may_be_superseded;
use super::{FileState, FileSystem, Stat, check_not_interrupted, lock, new_seed};
use crate::attr::{Attr, Kind, now_ns};
use crate::cache::Node;
use crate::error::{Errno, Result};
use crate::inodes::ROOT;
use crate::lineage;
use crate::path;
use crate::store::{Committed, EditMark, Labels, Mutation, Object};

/// So often a change is repeated on a version that another client has just made.
const MAX_RACES: usize = 16;
/// So long a cluster below feature level 11 is not asked again to change attributes in place.
const IN_PLACE_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Default)]
pub(crate) struct AttrChange {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: Option<u64>,
    pub mtime_ns: Option<i128>,
}

impl FileSystem {
    /// `handle` is 0 for a call by path.
    pub async fn setattr(&self, number: u64, handle: u64, change: AttrChange) -> Result<Stat> {
        self.check_writable()?;
        for _ in 0..MAX_RACES {
            match self.try_setattr(number, handle, change).await {
                // The kernel does not repeat a call on a descriptor, and `touch` makes one.
                Err(Errno(libc::ESTALE)) if change.size.is_none() && self.refresh_open(number).await => {}
                outcome => return outcome,
            }
        }
        Err(Errno(libc::ESTALE))
    }

    async fn refresh_open(&self, number: u64) -> bool {
        // It may have another name.
        let is_open = self.tree().inodes.get(number).is_ok_and(|inode| inode.opens > 0);
        if is_open {
            self.catch_up().await;
        }
        let Ok(mut state) = self.state(number).await else { return false };
        is_open && self.refresh(number, &mut state).await
    }

    /// For a `chmod` that would send nothing now, and so meet no condition: the mode is the known one, or waits in a draft.
    /// `tar` and `cp -p` make such calls while they hold a file that they have made and not synced, and those need no request.
    async fn confirm_mode(&self, number: u64, mode: u32) -> Result<()> {
        let (has_draft, is_made) = {
            let state = self.state(number).await?;
            let is_made =
                state.writers.contains_key(&state.creator) || (state.is_temporary && state.is_new());
            (state.draft.is_some(), is_made && !state.was_synced)
        };
        let attr = self.attr(number)?;
        if number == ROOT || !(has_draft || attr.mode == mode & attr.kind.mode_bits()) {
            return Ok(());
        }
        if !is_made && !self.catch_up().await {
            self.tree().inodes.get(number)?.is_outdated = true;
        }
        self.refresh_if_outdated(number).await;
        // Its handles keep an older version, whose mode says nothing about the file's.
        let is_behind = self
            .tree()
            .inodes
            .get(number)
            .map(|inode| inode.opens > 0 && !inode.is_removed && inode.may_be_replaced())?;
        if is_behind && !has_draft { Err(Errno(libc::ESTALE)) } else { Ok(()) }
    }

    /// Attributes begin a draft while the creator has the file open and empty. That draft would hide what another client has
    /// written by then.
    async fn confirm_empty(&self, number: u64) -> Result<()> {
        let is_in_doubt = {
            let state = self.state(number).await?;
            let is_just_made = state.made_at.is_some_and(|at| at.elapsed() <= AS_CURRENT);
            state.draft.is_none() && state.writers.contains_key(&state.creator) && !is_just_made
        };
        if is_in_doubt && self.attr(number)?.size == 0 {
            self.catch_up().await;
        }
        Ok(())
    }

    async fn try_setattr(&self, number: u64, handle: u64, change: AttrChange) -> Result<Stat> {
        if change.size.is_none() {
            self.confirm_empty(number).await?;
        }
        if let Some(mode) = change.mode {
            self.confirm_mode(number, mode).await?;
        }
        if self.attr(number)?.kind == Kind::Directory {
            // An inode from a listing does not have its marker's attributes yet.
            self.getattr(number).await?;
        }
        if handle == 0 && change.size.is_some() {
            self.notice_rename(number).await;
        }
        let _claim = self.claim(number).await;
        let mut state = self.state(number).await?;
        self.recognize_commit(number, &mut state).await;
        check_not_interrupted()?;
        // The call may have come by a name that is another file's now. The kernel then looks it up, and tries again.
        if handle == 0 && (change.size.is_none() || state.draft.is_some()) && self.has_lost_name(number)? {
            return Err(Errno(libc::ESTALE));
        }
        if let Some(size) = change.size {
            if handle == 0 {
                self.check_may_write(&self.path(number)?).await?;
                let first_try = self.first_try(number, 0)?;
                if state.draft.is_none() {
                    self.pin_current(number, &mut state, 0, first_try).await?;
                }
            }
            self.resize(number, &mut state, handle, size).await?;
        }
        let (path, is_removed) =
            self.tree().inodes.get(number).map(|inode| (inode.path.clone(), inode.is_removed))?;
        let mut old = self.attr(number)?;
        if old.kind == Kind::Directory {
            old.mtime_ns = self.tree().cache.modified_ns(&path).unwrap_or(old.mtime_ns);
        }
        // `tar` and `cp -p` give each file the owner that it is shown with.
        let shown = self.stat(&mut self.tree(), number)?;
        let is_news = |id: &u32, shown: u32| self.options.allow_other || *id != shown;
        let (uid, gid) = self.stored_owner(
            change.uid.filter(|uid| is_news(uid, shown.uid)),
            change.gid.filter(|gid| is_news(gid, shown.gid)),
        );
        let new = Attr {
            mode: change.mode.map_or(old.mode, |mode| mode & old.kind.mode_bits()),
            uid: uid.or(old.uid),
            gid: gid.or(old.gid),
            mtime_ns: change.mtime_ns.unwrap_or(old.mtime_ns),
            ..old
        };
        if new != old {
            let new = Attr { ctime_ns: now_ns(), ..new };
            // `rsync` and `cp -p` do this between the exclusive creation of a file and its first write.
            let is_empty = old.size == 0 && !self.tree().inodes.get(number)?.may_be_replaced();
            if state.draft.is_none() && is_empty && state.writers.contains_key(&state.creator) {
                let creator = state.creator;
                self.change(number, &mut state, creator, |_| Ok(()))?;
            }
            // The root's attributes come from the options, and a change lasts as long as the mount.
            let is_stored = !is_removed && number != ROOT && state.draft.is_none();
            if is_stored && !self.hold_attributes(number, &mut state, old) {
                self.store_attributes(number, &path, &mut state, (old, new)).await?;
            }
            let mut tree = self.tree();
            tree.inodes.get(number)?.attr = new;
            if new.kind == Kind::Directory {
                tree.cache.touch(&path, None);
            }
        }
        state.has_own_access |= state.draft.is_some() && change.mode.or(change.uid).or(change.gid).is_some();
        // So that `touch` returns after the commit.
        state.is_due |= state.draft.is_some() && new != old && change.size.is_none();
        // Without a writer the commit below does that.
        if !new.has_access_of(&old) && !state.writers.is_empty() {
            self.note_access(number, &mut state).await?;
            // If the draft ends as a fragment, the old content stays, and must not stay readable.
            let has_draft = state.draft.is_some() && !is_removed;
            if let Some(base) = state.base.as_mut().filter(|base| has_draft && base.size > 0) {
                let narrowed = self.narrow(number, &path, base).await?;
                Arc::make_mut(base).labels.metadata.extend(narrowed);
            }
        }
        let truncates_by_path = handle == 0 && change.size.is_some() && !state.is_unfinished();
        if truncates_by_path || (state.writers.is_empty() && (new != old || change.size.is_some())) {
            self.commit(number, &mut state, Patience::Caller).await?;
        }
        self.stat(&mut self.tree(), number)
    }

    fn has_lost_name(&self, number: u64) -> Result<bool> {
        let mut tree = self.tree();
        let is_attached = tree.inodes.is_attached(number);
        let inode = tree.inodes.get(number)?;
        let is_renamed = !is_attached && inode.opens == 0 && inode.may_be_replaced();
        Ok(!inode.is_removed && (inode.gone_at.is_some() || is_renamed))
    }

    /// Whether stored owners are shown and can be changed. A user who is not root would be locked out of those of others.
    pub(super) fn has_owners(&self) -> bool {
        self.options.allow_other || self.owner.0 == 0
    }

    /// Those of an owner and a group that this mount stores.
    pub(super) fn stored_owner(&self, uid: Option<u32>, gid: Option<u32>) -> (Option<u32>, Option<u32>) {
        let stores = |given: Option<u32>| self.has_owners() && given.is_none();
        (uid.filter(|_| stores(self.options.uid)), gid.filter(|_| stores(self.options.gid)))
    }

    pub(super) async fn store_attributes(
        &self,
        number: u64,
        path: &str,
        state: &mut FileState,
        (old, new): (Attr, Attr),
    ) -> Result<()> {
        match new.kind {
            _ if self.set_in_place(number, path, state, (old, new)).await? => Ok(()),
            Kind::Directory => self.relabel_directory(number, path, new).await,
            Kind::File | Kind::Symlink => self.relabel_file(number, path, state, new).await,
        }
    }

    /// False: it takes a new version.
    async fn set_in_place(
        &self,
        number: u64,
        path: &str,
        state: &mut FileState,
        (old, new): (Attr, Attr),
    ) -> Result<bool> {
        if lock(&self.in_place_refused).is_some_and(|at| at.elapsed() < IN_PLACE_BACKOFF) {
            return Ok(false);
        }
        let is_directory = new.kind == Kind::Directory;
        let (key, mut object, attributes) = if is_directory {
            let seen = self.resolve(path).await?;
            self.directory(number).await?;
            match seen.node {
                // The mtime that a directory shows need not be the stored one.
                Node::Directory(marker) if marker.size == 0 => {
                    let stored = Attr { mtime_ns: Attr::of_marker(&marker, &self.options).mtime_ns, ..old };
                    (path::prefix(path), marker, new.changes_from(&stored))
                }
                _ => return Ok(false),
            }
        } else {
            (path.to_owned(), state.base.clone().ok_or(Errno(libc::ESTALE))?, new.changes_from(&old))
        };
        if attributes.is_empty() {
            return Ok(true);
        }
        let outcome = self
            .mutate(Mutation::SetAttributes {
                key: &key,
                attributes: &attributes,
                if_version: Some(object.version),
            })
            .await?;
        let position = match outcome {
            Ok(committed) => committed.position,
            Err(Failure { error, .. }) if needs_new_version(&error) => {
                // Otherwise only this version cannot change.
                if error.reason().as_str() != "needs_new_version" {
                    *lock(&self.in_place_refused) = Some(Instant::now());
                }
                return Ok(false);
            }
            Err(Failure { error, .. }) => {
                self.tree().cache.doubt(path, Instant::now());
                return match error.code {
                    ErrorCode::VersionMismatch | ErrorCode::NotFound if is_directory => Ok(false),
                    ErrorCode::VersionMismatch | ErrorCode::NotFound => Err(Errno(libc::ESTALE)),
                    _ => Err(error.into()),
                };
            }
        };
        self.has_set_in_place.store(true, Ordering::Relaxed);
        Arc::make_mut(&mut object).labels.metadata.extend(attributes);
        state.replace_metadata(&object);
        let mut tree = self.tree();
        tree.inodes.get(number)?.position = position;
        tree.record(path, if is_directory { Node::Directory(object) } else { Node::File(object) }, position);
        // Another client may have changed the other attributes.
        if !state.is_new() {
            tree.cache.doubt(path, Instant::now());
        }
        Ok(true)
    }

    async fn relabel_file(&self, number: u64, key: &str, state: &mut FileState, attr: Attr) -> Result<()> {
        let base = state.base.clone().ok_or(Errno(libc::ESTALE))?;
        let mut labels = attr.label(&base.labels);
        if base.size > 0 {
            lineage::mark(&mut labels, &base, base.size);
        }
        let copy = Mutation::Copy {
            from: &base,
            key,
            labels: &labels,
            if_version: base.version,
            edit: Some(EditMark::default()),
        };
        let committed = match self.mutate(copy).await? {
            Ok(committed) => committed,
            Err(Failure { error, is_repeated }) => {
                if error.code != ErrorCode::VersionMismatch && !may_be_superseded(&error) {
                    return Err(error.into());
                }
                let is_own = |there: &Object| {
                    is_repeated && there.size == base.size && there.labels.metadata == labels.metadata
                };
                match self.patiently(|| self.store.stat(key)).await? {
                    Some(there) if there.is(&base) => return Err(error.into()),
                    Some(there) if is_own(&there) => Committed::found(there),
                    _ => {
                        self.tree().cache.doubt(key, Instant::now());
                        return Err(Errno(libc::ESTALE));
                    }
                }
            }
        };
        let object = version_of(&committed, base.size, &labels);
        {
            let mut tree = self.tree();
            tree.inodes.get(number)?.position = committed.position;
            tree.record(key, Node::File(object.clone()), committed.position);
        }
        self.moved(number, state, object).await
    }

    async fn relabel_directory(&self, number: u64, path: &str, attr: Attr) -> Result<()> {
        // The new marker has no condition.
        self.catch_up().await;
        let seen = self.resolve(path).await?;
        self.directory(number).await?;
        let (labels, seed) = match seen.node {
            Node::Directory(marker) => {
                // An object with content whose key ends with a slash is not ours to replace.
                if marker.size > 0 {
                    return Err(Errno(libc::EPERM));
                }
                (attr.label(&marker.labels), None)
            }
            Node::Missing | Node::File(_) if self.tree().inodes.dirty_below(path).is_empty() => {
                return Err(Errno(libc::ESTALE));
            }
            _ => (attr.label(&Labels::default()), Some(new_seed())),
        };
        let (key, content) = (path::prefix(path), Bytes::new());
        let edit = Some(EditMark { seed, ..EditMark::default() });
        let put = Mutation::Put { key: &key, content: &content, labels: &labels, if_version: None, edit };
        let outcome = self.mutate(put).await?.map_err(|failure| failure.error);
        let mut tree = self.tree();
        let mut committed = outcome.inspect_err(|_| tree.cache.doubt(path, Instant::now()))?;
        let inode = tree.inodes.get(number)?;
        if seed.is_none() {
            committed.serial = inode.serial;
        }
        (inode.version, inode.position) = (committed.version, committed.position);
        tree.record(path, Node::Directory(version_of(&committed, 0, &labels)), committed.position);
        Ok(())
    }
}
