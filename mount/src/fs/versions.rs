//! Brings an inode to the version that its path has now: at each `open`, and at a `stat` after the feed has told of a change.
//!
//! An `open` that finds another version gives `ESTALE`, because the kernel has checked the old mode and holds the old size. The
//! kernel then looks the name up and repeats the open, but only once. So a repeated open never fails for a new version.
//!
//! An open inode never becomes another file. A closed one does only where the kernel will not get another inode: in a repeated
//! open, and behind a bind mount of a file, which has no name to look up.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::commit::Patience;
use super::{FileState, FileSystem, TTL, lock, within};
use crate::attr::{Attr, Kind, MAX_TARGET_BYTES};
use crate::cache::Node;
use crate::error::{Errno, Result, is_transient};
use crate::lineage;
use crate::store::{Content, Object, StoreResult, is_derived};

/// A lookup comes between the two opens, and can be slow.
const REOPEN_WITHIN: Duration = Duration::from_secs(10);
/// The kernel has dropped an entry by then.
pub(super) const OLD_NAME_LASTS: Duration = TTL.saturating_mul(2);
/// In an outage, `fstat` gives what is known.
const REFRESH_LIMIT: Duration = Duration::from_secs(2);

pub(super) type PinnedVersion = (Arc<Object>, Arc<dyn Content>);

/// An open that got `ESTALE`.
pub(super) struct StaleOpen {
    number: u64,
    /// None: the inode had lost the name.
    found: Option<PinnedVersion>,
    /// It was a `readlink`. The repetition may end without an open, so the next open of the name must not count as repeated.
    is_link: bool,
    at: Instant,
}

impl FileState {
    pub(crate) fn base(&self) -> Option<&Object> {
        self.base.as_deref()
    }

    /// Whether its handles can go on with this version. A writer that has not seen an append would overwrite it without a conflict.
    pub(crate) fn may_follow(&self, object: &Object) -> bool {
        self.base().is_some_and(|base| {
            lineage::extends(object, base) && (object.size == base.size || self.writers.is_empty())
        })
    }

    pub(crate) fn replace_base(&mut self, object: Arc<Object>) {
        (self.base, self.pin, self.interim) = (Some(object), None, None);
        (self.made_at, self.has_source_labels, self.stored_attr) = (None, false, None);
    }

    /// The tags stay, because a listing does not show them.
    pub(crate) fn replace_metadata(&mut self, object: &Object) {
        if let Some(base) = &mut self.base {
            Arc::make_mut(base).labels.metadata.clone_from(&object.labels.metadata);
        }
    }
}

impl FileSystem {
    /// Whether an open must make the kernel drop its pages and attributes.
    pub fn has_stale_pages(&self, number: u64) -> bool {
        self.tree().inodes.get(number).is_ok_and(|inode| inode.has_stale_pages)
    }

    /// Another writer has changed the inode's path.
    pub(super) fn stale(&self, number: u64, path: &str) -> Errno {
        let mut tree = self.tree();
        tree.inodes.detach(number);
        tree.cache.doubt(path, Instant::now());
        Errno(libc::ESTALE)
    }

    /// The open that this one repeats, if it does.
    ///
    /// # Errors
    /// `ESTALE` if the kernel may have reached the inode by the name that it had before another client's rename.
    pub(super) fn first_try(&self, number: u64, thread: u32) -> Result<Option<StaleOpen>> {
        let (path, moved_at) =
            self.tree().inodes.get(number).map(|inode| (inode.path.clone(), inode.moved_at))?;
        let first_try = lock(&self.stale_opens)
            .remove(&(thread, path.clone()))
            .filter(|open| !open.is_link && open.at.elapsed() < REOPEN_WITHIN);
        let may_be_old_name = moved_at
            .is_some_and(|at| at.elapsed() < OLD_NAME_LASTS && !self.has_found_since(thread, number, at));
        self.end_repetition(thread);
        if first_try.is_none() && may_be_old_name {
            return Err(self.repeat_open(thread, path, number, None));
        }
        Ok(first_try)
    }

    /// The next open of this thread repeats none. All callers of another PID namespace are the thread 0.
    pub fn end_repetition(&self, thread: u32) {
        lock(&self.stale_opens).retain(|(other, _), _| thread == 0 || *other != thread);
        lock(&self.repeated_walks).retain(|other, _| thread == 0 || *other != thread);
    }

    /// A repeated walk has met a link or a directory, so it may end without an open. A link can also have the name that a file has
    /// lost, which is not known here.
    pub(super) fn note_other_kind(&self, thread: u32, path: &str, kind: Kind) {
        lock(&self.stale_opens).retain(|(other, key), open| {
            let may_be_its_name =
                key == path || (kind == Kind::Symlink && open.found.is_none() && thread != 0);
            *other != thread || open.is_link || !may_be_its_name
        });
    }

    pub(super) async fn pin_current(
        &self,
        number: u64,
        state: &mut FileState,
        thread: u32,
        first_try: Option<StaleOpen>,
    ) -> Result<()> {
        let (path, position) = (self.path(number)?, self.tree().cache.position);
        let base = state.base.clone().unwrap_or_default();
        let is_repeated = first_try.is_some();
        let is_same_inode =
            first_try.as_ref().is_some_and(|open| open.number == number && open.found.is_some());
        if let Some(StaleOpen { found: Some((object, content)), .. }) = first_try
            && object.is(&base)
        {
            (state.base, state.pin) = (Some(object), Some(content));
            return Ok(());
        }
        let found = self.open_path(&path, Some(&base)).await?;
        self.relocate(number, state);
        let (moved_to, old) = (self.path(number)?, self.attr(number)?);
        if moved_to != path {
            return Err(self.repeat_open(thread, moved_to, number, None));
        }
        let Some(found) = found else {
            let stale = self.stale(number, &path);
            return Err(if is_repeated { Errno(libc::ENOENT) } else { stale });
        };
        if is_repeated && self.rebind(number, state, &found, position)? {
            // The kernel has checked the mode of the other file.
            let new = self.attr(number)?;
            let is_as_open = new.has_access_of(&Attr { mode: new.mode | old.mode, ..old });
            return if is_as_open { Ok(()) } else { Err(Errno(libc::ESTALE)) };
        }
        // The first try of the thread 0 may have been that of another caller.
        let is_bound = is_same_inode && thread != 0 && state.writers.is_empty();
        let is_updated = self.update(number, state, &found, position, is_bound)?;
        let mut tree = self.tree();
        let inode = tree.inodes.get(number)?;
        // A `chmod` makes no version, and the kernel would keep the old mode.
        inode.has_stale_pages |= !inode.attr.has_access_of(&old);
        if (is_updated && found.0.is(&base)) || (is_repeated && (is_updated || inode.opens > 0)) {
            return Ok(());
        }
        if !is_updated {
            // Behind a bind mount the kernel then asks for the attributes again, before it repeats the open.
            inode.has_stale_pages |= inode.opens == 0;
            tree.inodes.detach(number);
            tree.record(&path, Node::File(Arc::clone(&found.0)), position.max(found.0.version));
        }
        drop(tree);
        Err(self.repeat_open(thread, path, number, Some(found)))
    }

    /// Pins what a path has now. Unless that is `known`, the feed is read as far as is needed to tell whose version it is.
    pub(super) async fn open_path(
        &self,
        path: &str,
        known: Option<&Object>,
    ) -> StoreResult<Option<PinnedVersion>> {
        let found = self.patiently(|| self.store.open(path)).await?;
        let is_known = |object: &Object| {
            known.is_some_and(|known| {
                object.is(known)
                    || (object.serial == known.serial && !is_derived(object.serial, &object.file_id))
            })
        };
        if let Some((object, _)) = found.as_ref().filter(|(object, _)| !is_known(object)) {
            self.catch_up_to(object.arrived_at).await;
        }
        Ok(found.map(|(object, content)| (Arc::new(object), content)))
    }

    /// A link has no `open` that would compare versions, so each reading asks for its name.
    pub async fn readlink(&self, number: u64, thread: u32) -> Result<Bytes> {
        let (path, version, is_removed) = self
            .tree()
            .inodes
            .get(number)
            .map(|inode| (inode.path.clone(), inode.version, inode.is_removed))?;
        let is_current = is_removed
            || self.patiently(|| self.store.stat(&path)).await?.is_some_and(|link| link.version == version);
        if is_current {
            match self.read_once(number, 0, MAX_TARGET_BYTES).await {
                Err(Errno(libc::ESTALE)) => {}
                target => return target,
            }
        }
        let stale = self.stale(number, &path);
        let is_repeated = lock(&self.stale_opens).iter().any(|((other, key), open)| {
            *other == thread
                && (thread != 0 || *key == path)
                && open.number != number
                && open.at.elapsed() < TTL
        });
        if !is_repeated {
            // The kernel looks the name up again, and gets the new link.
            return Err(self.repeat_open(thread, path, number, None));
        }
        let (link, content) = self.open_path(&path, None).await?.ok_or(Errno(libc::ENOENT))?;
        if Attr::of_file(&link, &self.options).kind != Kind::Symlink {
            return Err(stale);
        }
        Ok(self.patiently(|| content.read(0, link.size)).await?)
    }

    pub(super) fn repeat_open(
        &self,
        thread: u32,
        path: String,
        number: u64,
        found: Option<PinnedVersion>,
    ) -> Errno {
        let is_link = self.attr(number).is_ok_and(|attr| attr.kind == Kind::Symlink);
        let mut stale_opens = lock(&self.stale_opens);
        stale_opens.retain(|_, open| open.at.elapsed() < REOPEN_WITHIN);
        stale_opens.insert((thread, path), StaleOpen { number, found, is_link, at: Instant::now() });
        Errno(libc::ESTALE)
    }

    /// For `O_TRUNC` on a draft that is an earlier truncation. This one comes after all that was committed since.
    pub(super) async fn renew_truncation(&self, number: u64, state: &mut FileState) -> Result<()> {
        let is_empty =
            state.draft.as_ref().is_some_and(|draft| draft.journal.size == 0 && !draft.journal.is_closed());
        if !is_empty || !self.tree().inodes.get(number)?.may_be_replaced() {
            return Ok(());
        }
        let (path, attr) = (self.path(number)?, self.attr(number)?);
        let current = self.patiently(|| self.store.stat(&path)).await?.filter(|current| {
            self.is_same_file(number, current) && Attr::of_file(current, &self.options).has_access_of(&attr)
        });
        current.map_or(Ok(()), |current| Ok(self.rebase(number, state, Arc::new(current))?))
    }

    /// A draft that has only the attributes of an empty file must not hide what another client has written. Its commit ends it.
    pub(super) async fn end_blank_draft(&self, number: u64, state: &mut FileState) -> Result<()> {
        let is_blank = !state.is_unfinished()
            && state.base().is_some_and(|base| base.size == 0)
            && state
                .draft
                .as_ref()
                .is_some_and(|draft| draft.journal.size == 0 && !draft.journal.is_closed());
        let is_overtaken = is_blank && {
            let inodes = &mut self.tree().inodes;
            inodes.is_attached(number) && inodes.get(number)?.may_be_replaced()
        };
        if is_overtaken { self.commit(number, state, Patience::Caller).await } else { Ok(()) }
    }

    /// For a call by name on a file with a draft, which has no version to compare. If another client has renamed, deleted or
    /// replaced the file, the name must not lead to its draft.
    pub(super) async fn notice_rename(&self, number: u64) {
        let is_dirty = self.tree().inodes.dirty.contains_key(&number);
        if !is_dirty || self.catch_up().await {
            return;
        }
        let Some(path) = self
            .tree()
            .inodes
            .get(number)
            .ok()
            .filter(|inode| inode.version != 0)
            .map(|inode| inode.path.clone())
        else {
            return;
        };
        let current = within(REFRESH_LIMIT, self.store.stat(&path)).await;
        if current.is_ok_and(|current| current.is_none_or(|current| !self.is_same_file(number, &current))) {
            self.stale(number, &path);
        }
    }

    /// Updates a file that may be outdated, unless a call is busy with it.
    pub(super) async fn refresh_if_outdated(&self, number: u64) {
        let state = {
            let mut tree = self.tree();
            let is_attached = tree.inodes.is_attached(number);
            // No lookup reaches a detached inode, which a bind mount can still hold.
            let outdated = tree
                .inodes
                .get(number)
                .ok()
                .filter(|inode| inode.is_outdated || (!is_attached && inode.opens == 0));
            outdated.and_then(|inode| Arc::clone(&inode.state).try_lock_owned().ok())
        };
        if let Some(mut state) = state {
            self.relocate(number, &mut state);
            if state.draft.is_some() {
                self.refresh_access(number, &mut state).await;
            } else {
                self.refresh(number, &mut state).await;
            }
        }
    }

    /// Shows another client's `chmod` or `chown` of a file with a draft. The commit inherits it anyway.
    async fn refresh_access(&self, number: u64, state: &mut FileState) {
        let is_open = state.draft.as_ref().is_some_and(|draft| !draft.journal.is_closed());
        if !is_open || state.has_own_access || state.has_unsent_attributes() {
            return;
        }
        let path = self.tree().inodes.get(number).ok().and_then(|inode| {
            (inode.version != 0 && std::mem::take(&mut inode.is_outdated)).then(|| inode.path.clone())
        });
        let Some(path) = path else { return };
        let current = within(REFRESH_LIMIT, self.store.stat(&path)).await;
        let mut tree = self.tree();
        let Ok(inode) = tree.inodes.get(number) else { return };
        match current {
            Ok(Some(object)) if state.base().is_some_and(|base| object.is(base)) => {
                let Attr { mode, uid, gid, .. } = Attr::of_file(&object, &self.options);
                inode.attr = Attr { mode, uid, gid, ..inode.attr };
                state.replace_metadata(&object);
            }
            Ok(_) | Err(_) => inode.is_outdated |= current.is_err(),
        }
    }

    /// Returns whether the inode has what its path has now.
    pub(super) async fn refresh(&self, number: u64, state: &mut FileState) -> bool {
        let is_reopened =
            lock(&self.stale_opens).values().any(|open| open.number == number && open.at.elapsed() < TTL);
        let (path, position, is_bound) = {
            let mut tree = self.tree();
            let position = tree.cache.position;
            let Ok(inode) = tree.inodes.get(number) else { return false };
            if inode.attr.kind != Kind::File || inode.is_removed || state.draft.is_some() || state.is_partial
            {
                return false;
            }
            inode.is_outdated = false;
            let is_bound = is_reopened || inode.named_at.is_some_and(|at| at.elapsed() > OLD_NAME_LASTS);
            (inode.path.clone(), position, is_bound && !tree.inodes.is_attached(number))
        };
        match within(REFRESH_LIMIT, self.open_path(&path, state.base())).await {
            Ok(Some(found)) if !self.relocate(number, state) => {
                let is_updated = (is_bound && self.rebind(number, state, &found, position) == Ok(true))
                    || self.update(number, state, &found, position, false) == Ok(true);
                if !self.tree().inodes.get(number).is_ok_and(|inode| inode.opens > 0) {
                    state.pin = None;
                }
                is_updated
            }
            outcome => {
                if let Ok(inode) = self.tree().inodes.get(number) {
                    inode.is_outdated |= outcome.is_err_and(|error| is_transient(&error));
                }
                false
            }
        }
    }

    /// A closed inode becomes the file that has its path now. False: it is that file already, or cannot be.
    fn rebind(
        &self,
        number: u64,
        state: &mut FileState,
        found: &PinnedVersion,
        position: u64,
    ) -> Result<bool> {
        {
            let mut tree = self.tree();
            let inode = tree.inodes.get(number)?;
            let are_files =
                inode.attr.kind == Kind::File && Attr::of_file(&found.0, &self.options).kind == Kind::File;
            if inode.opens > 0 || !are_files || inode.owns(&found.0) {
                return Ok(false);
            }
            inode.stand_for(&found.0);
            (inode.version, inode.gone_at, inode.has_stale_pages, state.base) = (0, None, true, None);
            let path = inode.path.clone();
            if tree.inodes.at(&path).is_none() {
                tree.inodes.rename(number, &path, position);
            }
        }
        self.update(number, state, found, position, false)
    }

    /// Takes a version of its file in place, unless that would change bytes under a handle and `is_forced` is false. The caller has read it
    /// under the lock of `state`, so it is newer than all that the inode has, however far `position` lags.
    pub(super) fn update(
        &self,
        number: u64,
        state: &mut FileState,
        (object, content): &PinnedVersion,
        position: u64,
        is_forced: bool,
    ) -> Result<bool> {
        let mut tree = self.tree();
        let inode = tree.inodes.get(number)?;
        let (is_same, extends) = (state.base().is_some_and(|base| object.is(base)), state.may_follow(object));
        let are_files =
            inode.attr.kind == Kind::File && Attr::of_file(object, &self.options).kind == Kind::File;
        let may_take =
            inode.owns(object) && (is_same || (are_files && (inode.opens == 0 || extends || is_forced)));
        if !may_take {
            return Ok(false);
        }
        let (path, is_outdated) = (inode.path.clone(), inode.is_outdated);
        let has_other_attributes = is_same && inode.take_attributes(state, object, &self.options);
        inode.update(state, object, position, &self.options);
        // The feed may have told of a later change meanwhile.
        inode.is_outdated = is_outdated;
        // Tags change without a new version.
        (state.base, state.pin) = (Some(Arc::clone(object)), Some(Arc::clone(content)));
        if !is_same || has_other_attributes {
            tree.record(&path, Node::File(Arc::clone(object)), position.max(object.version));
        }
        Ok(true)
    }
}
