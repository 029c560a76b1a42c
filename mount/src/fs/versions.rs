//! Brings an inode to the version that its path has now: at each `open`, and at a `stat` after the feed has told of a change.
//!
//! An `open` that finds another version gives `ESTALE`, because the kernel has checked the old mode and holds the old size. The
//! kernel then looks the name up and repeats the open, but only once. So a repeated open never fails for a new version.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{FileState, FileSystem, lock, within};
use crate::attr::{Attr, Kind};
use crate::cache::Node;
use crate::error::{Errno, Result, is_transient};
use crate::lineage;
use crate::store::{Content, Object};

/// A lookup comes between the two opens, and can be slow.
const REOPEN_WITHIN: Duration = Duration::from_secs(10);
/// The kernel keeps an entry for a second.
const OLD_NAME_LASTS: Duration = Duration::from_secs(2);
/// In an outage, `fstat` gives what is known.
const REFRESH_LIMIT: Duration = Duration::from_secs(2);

pub(super) type PinnedVersion = (Arc<Object>, Arc<dyn Content>);

/// An open that got `ESTALE`.
pub(super) struct StaleOpen {
    number: u64,
    /// None: the inode had moved.
    found: Option<PinnedVersion>,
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
            .filter(|open| open.at.elapsed() < REOPEN_WITHIN);
        if first_try.is_none() && moved_at.is_some_and(|at| at.elapsed() < OLD_NAME_LASTS) {
            return Err(self.repeat_open(
                thread,
                path,
                StaleOpen { number, found: None, at: Instant::now() },
            ));
        }
        Ok(first_try)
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
        let Some((object, content)) = self.patiently(|| self.store.open(&path)).await? else {
            let stale = self.stale(number, &path);
            return Err(if is_repeated { Errno(libc::ENOENT) } else { stale });
        };
        let found = (Arc::new(object), content);
        // A bind mount of a file has no name to look up, and would never get another inode.
        // All callers of another PID namespace are the thread 0, so the first try may have been that of another.
        let is_bound = is_same_inode && thread != 0 && state.writers.is_empty();
        let is_updated = self.update(number, state, &found, position, is_bound)?;
        if found.0.is(&base) || (is_repeated && (is_updated || state.pin.is_some())) {
            return Ok(());
        }
        if !is_updated {
            let mut tree = self.tree();
            tree.inodes.detach(number);
            tree.record(&path, Node::File(Arc::clone(&found.0)), position.max(found.0.version));
        }
        Err(self.repeat_open(thread, path, StaleOpen { number, found: Some(found), at: Instant::now() }))
    }

    fn repeat_open(&self, thread: u32, path: String, open: StaleOpen) -> Errno {
        let mut stale_opens = lock(&self.stale_opens);
        stale_opens.retain(|_, open| open.at.elapsed() < REOPEN_WITHIN);
        stale_opens.insert((thread, path), open);
        Errno(libc::ESTALE)
    }

    /// For a write by name to a file with a draft, which has no version to compare. If another client has renamed the file, its
    /// draft will follow, and what is written under the old name must not.
    pub(super) async fn notice_rename(&self, number: u64) {
        let is_dirty = self.tree().inodes.dirty.contains_key(&number);
        if !is_dirty || self.catch_up().await {
            return;
        }
        let committed = self
            .tree()
            .inodes
            .get(number)
            .ok()
            .filter(|inode| inode.version != 0)
            .map(|inode| inode.path.clone());
        if let Some(path) = committed
            && matches!(within(REFRESH_LIMIT, self.store.stat(&path)).await, Ok(None))
        {
            self.stale(number, &path);
        }
    }

    /// Updates a file that may be outdated, unless a call is busy with it.
    pub(super) async fn refresh_if_outdated(&self, number: u64) {
        let state = {
            let mut tree = self.tree();
            let is_attached = tree.inodes.is_attached(number);
            // The feed does not reach a detached inode, which a bind mount can still hold.
            let outdated = tree
                .inodes
                .get(number)
                .ok()
                .filter(|inode| inode.is_outdated || (!is_attached && inode.opens == 0));
            outdated.and_then(|inode| Arc::clone(&inode.state).try_lock_owned().ok())
        };
        if let Some(mut state) = state {
            self.relocate(number, &mut state);
            self.refresh(number, &mut state).await;
        }
    }

    /// Returns whether the inode has what its path has now.
    pub(super) async fn refresh(&self, number: u64, state: &mut FileState) -> bool {
        let (path, position) = {
            let mut tree = self.tree();
            let position = tree.cache.position;
            let Ok(inode) = tree.inodes.get(number) else { return false };
            if inode.attr.kind != Kind::File || inode.is_removed || state.draft.is_some() || state.is_partial
            {
                return false;
            }
            inode.is_outdated = false;
            (inode.path.clone(), position)
        };
        match within(REFRESH_LIMIT, self.store.open(&path)).await {
            Ok(Some((object, content))) => {
                let is_updated =
                    self.update(number, state, &(Arc::new(object), content), position, false) == Ok(true);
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

    /// Takes a version in place, unless that would change bytes under a handle and `is_forced` is false. The caller has read it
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
        let may_take = is_same || (are_files && (inode.opens == 0 || extends || is_forced));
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
