//! A commit has found another version than it expected. Only a race between two contents ends in a conflict copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use dfs_client::attributes::MODE;
use dfs_client::conflict::conflict_key;
use dfs_client::{DfsError, ErrorCode};
use metrics::counter;

use super::{FileState, FileSystem};
use crate::attr::{Attr, Kind};
use crate::error::{is_transient, of_spool};
use crate::store::{Mutation, Object, StoreResult};
use crate::telemetry::CONFLICTS;
use crate::{lineage, path};

/// Ends the commit of a draft that has nothing to save. Only this module decides that.
pub(super) fn needless() -> DfsError {
    DfsError::new(ErrorCode::AlreadyExists, "an empty file has lost a race")
}

impl FileSystem {
    /// Gives the draft the target for its next attempt.
    pub(super) async fn resolve_race(&self, number: u64, state: &mut FileState) -> StoreResult<()> {
        self.catch_up().await;
        if self.relocate(number, state) {
            return Ok(());
        }
        let journal = &state.draft.as_ref().expect("only drafts are committed").journal;
        let (key, is_empty) = (journal.key.clone(), journal.size == 0);
        // Unknown for the edit of an earlier mount.
        let expected = match journal.if_version {
            0 => Some(Arc::default()),
            version => state.base.clone().filter(|base| base.version == version),
        };
        if let Some(expected) = expected {
            let current = self.patiently(|| self.store.stat(&key)).await?;
            self.catch_up_to(current.as_ref().map_or(0, |current| current.arrived_at)).await;
            let current = current.filter(|current| self.is_same_file(number, current));
            if let Some(current) = current.as_ref().filter(|current| self.is_only_touched(&expected, current))
            {
                return self.rebase(number, state, Arc::new(current.clone()));
            }
            if expected.size == 0 && is_empty {
                if let Some(current) = current {
                    self.adopt_racer(number, &current);
                    if state.has_own_access || expected.version == 0 {
                        // The order of the two modes is unknown, so this one only takes rights away.
                        self.narrow(number, &key, &current).await?;
                    }
                }
                self.stale(number, &key);
                return Err(needless());
            }
        }
        self.divert(number, state, "another writer has changed the file").await
    }

    /// Whether a version is one of the inode's file. Two programs that create a name at the same time open one file on a disk. So
    /// until its first commit an inode counts the file of a racing creator as its own, if that would have let it in. A file
    /// that a rename has brought is no such file, and neither is an upload, which has no mode.
    pub(super) fn is_same_file(&self, number: u64, object: &Object) -> bool {
        let mut tree = self.tree();
        let may_be_renamed = !tree.cache.is_live() && object.arrived_at != object.version;
        let is_created = !may_be_renamed && (object.size == 0 || object.labels.metadata.contains_key(MODE));
        tree.inodes.get(number).is_ok_and(|inode| {
            let (own, theirs) = (inode.attr, Attr::of_file(object, &self.options));
            let may_read = theirs.uid == own.uid
                || theirs.mode & 0o004 != 0
                || (theirs.gid == own.gid && theirs.mode & 0o040 != 0);
            if inode.is_unborn() {
                inode.gone_at.is_none() && is_created && theirs.kind == Kind::File && may_read
            } else {
                inode.owns(object)
            }
        })
    }

    /// An inode that was only created becomes one of the file that has won. It gets the content at its first lock.
    pub(super) fn adopt_racer(&self, number: u64, winner: &Object) {
        if let Some(inode) = self.tree().inodes.get(number).ok().filter(|inode| inode.is_unborn()) {
            (inode.file_id, inode.serial) = (winner.file_id.clone(), winner.serial);
            inode.position = winner.arrived_at;
        }
    }

    /// Takes from a version the rights that the inode's mode lacks. Returns the entries of the metadata that have changed.
    pub(super) async fn narrow(
        &self,
        number: u64,
        key: &str,
        object: &Object,
    ) -> StoreResult<BTreeMap<String, String>> {
        let stored = Attr::of_file(object, &self.options);
        let mode = self.attr(number).map_or(stored.mode, |own| own.mode & stored.mode);
        let attributes = Attr { mode, ..stored }.changes_from(&stored);
        if attributes.is_empty() {
            return Ok(attributes);
        }
        let change =
            Mutation::SetAttributes { key, attributes: &attributes, if_version: Some(object.version) };
        match self.patiently(|| self.store.mutate(change, None)).await {
            Ok(_) => Ok(attributes),
            Err(error) if is_transient(&error) => Err(error),
            Err(error) => {
                tracing::warn!(?key, error = ?error.message, "the stored version keeps its wider mode");
                Ok(BTreeMap::new())
            }
        }
    }

    /// The commit of the draft replaces this version instead.
    pub(super) fn rebase(&self, number: u64, state: &mut FileState, current: Arc<Object>) -> StoreResult<()> {
        let draft = state.draft.as_mut().expect("only drafts are rebased");
        let key = draft.journal.key.clone();
        draft.retarget(&key, current.version).map_err(of_spool)?;
        self.adopt_racer(number, &current);
        if let Ok(inode) = self.tree().inodes.get(number) {
            inode.stand_for(&current);
        }
        (state.base, state.interim) = (Some(current), None);
        Ok(())
    }

    /// The draft was written under a lease that is revoked, so another mount may hold the lock that guarded it.
    pub(super) async fn resolve_revocation(&self, number: u64, state: &mut FileState) -> StoreResult<()> {
        let journal = &state.draft.as_ref().expect("only drafts are committed").journal;
        if journal.size == 0 && state.base().map_or(journal.if_version, |base| base.size) == 0 {
            self.stale(number, &journal.key);
            return Err(needless());
        }
        self.divert(number, state, "the mount has lost its locks since the file was written").await
    }

    async fn divert(&self, number: u64, state: &mut FileState, cause: &str) -> StoreResult<()> {
        let draft = state.draft.as_mut().expect("only drafts are committed");
        let key = draft.journal.key.clone();
        let (copy, mut labels) = (self.beside(&key), self.labels_beside(&draft.journal).await);
        lineage::unmark(&mut labels);
        if let Ok(inode) = self.tree().inodes.get(number) {
            inode.attr.mode &=
                Attr::of_file(&Object { labels: labels.clone(), ..Object::default() }, &self.options).mode;
        }
        draft.close(&labels).and_then(|()| draft.divert(&copy)).map_err(of_spool)?;
        tracing::warn!(?key, ?copy, "{cause}: this content is saved as a conflict copy");
        self.follow_copy(number, state, &key, &copy);
        Ok(())
    }

    /// A new conflict key.
    pub(super) fn beside(&self, key: &str) -> String {
        let beside = Some(conflict_key(key)).filter(|key| self.fits(key));
        beside.unwrap_or_else(|| conflict_key(path::split(key).1))
    }

    /// The inode follows its draft to a conflict key, so that later writes go to the copy too. The copy is another file, so its
    /// name gets another inode.
    pub(super) fn follow_copy(&self, number: u64, state: &mut FileState, key: &str, copy: &str) {
        counter!(CONFLICTS).increment(1);
        (state.interim, state.seed) = (None, None);
        state.writers.values_mut().for_each(|writer| writer.has_lost = true);
        let mut tree = self.tree();
        tree.inodes.displace(number, copy, 0);
        if let Ok(inode) = tree.inodes.get(number) {
            (inode.serial, inode.gone_at) = (0, None);
            if inode.opens > 0 {
                inode.copied_from.get_or_insert_with(|| key.to_owned());
            }
        }
        tree.cache.doubt(key, Instant::now());
        tree.touch_parent(copy);
        self.invalidate(&tree, key);
    }

    /// Whether a commit over `current` destroys no more than one over `expected`. An empty version 0 stands for a free name.
    pub(super) fn is_only_touched(&self, expected: &Object, current: &Object) -> bool {
        let attr = |object| Attr::of_file(object, &self.options);
        current.version != expected.version
            && current.size == expected.size
            && lineage::extends(current, expected)
            && (expected.version == 0 || attr(current).has_access_of(&attr(expected)))
    }
}
