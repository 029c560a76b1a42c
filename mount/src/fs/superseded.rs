//! Drafts and open files whose version is superseded: replaced or deleted, and out of this mount's reach.
//!
//! A bucket without a trash drops such a version. Another one denies it to a user without the History right, unless a pin has
//! a read token, which ends after six hours and with the mount. Waiting helps in neither case.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_client::attributes::outlives_content;
use dfs_client::{DfsError, ErrorCode};

use super::send::{Attempt, Published};
use super::{FileState, FileSystem};
use crate::error::is_transient;
use crate::store::{Committed, Content, Edit, Object, StoreResult};

/// Only [`FileSystem::open_object`] decides that.
pub(super) fn superseded() -> DfsError {
    DfsError::new(ErrorCode::NotFound, "the file was replaced or deleted, and its old version cannot be read")
}

/// Whether a request for a superseded version can end so. The error can have other causes too.
pub(super) fn may_be_superseded(error: &DfsError) -> bool {
    matches!(error.code, ErrorCode::NotFound | ErrorCode::PermissionDenied)
}

impl FileSystem {
    /// Pins a version, by its path if it is current there.
    pub(super) async fn open_object(&self, path: &str, wanted: &Object) -> StoreResult<Arc<dyn Content>> {
        match self.patiently(|| self.store.open(path)).await? {
            Some((current, content)) if current.is(wanted) => Ok(content),
            // The user may read the path, so a denial is about the version.
            _ => {
                let outcome = self.patiently(|| self.store.open_version(wanted)).await;
                outcome.map_err(|error| if may_be_superseded(&error) { superseded() } else { error })
            }
        }
    }

    /// Reads from the pin of `version`, and tells a superseded version from a revoked right.
    pub(super) async fn read_pinned(
        &self,
        path: &str,
        version: Option<&Object>,
        pin: &Arc<dyn Content>,
        (offset, length): (u64, u64),
    ) -> StoreResult<Bytes> {
        let error = match self.patiently(|| pin.read(offset, length)).await {
            Err(error) if may_be_superseded(&error) => error,
            outcome => return outcome,
        };
        let Some(version) = version else { return Err(error) };
        let cause = self.open_object(path, version).await.err();
        Err(cause.filter(|cause| *cause == superseded() || is_transient(cause)).unwrap_or(error))
    }

    /// Ends a draft that the cluster has already. This comes before a further change, after which the draft would lose the race
    /// against its own commit. If the cluster does not say, the draft stays.
    pub(super) async fn recognize_commit(&self, number: u64, state: &mut FileState) {
        let Some(draft) = state.draft.as_ref().filter(|_| state.is_in_doubt) else { return };
        let journal = &draft.journal;
        let is_unchanged = self.tree().inodes.get(number).is_ok_and(|inode| {
            !inode.is_removed && journal.is_closed() && inode.attr.label(&journal.labels) == journal.labels
        });
        if !is_unchanged {
            return;
        }
        // An adopted draft has no pin yet, and without one no byte of a copy would be compared.
        let (key, needs_base) = (journal.key.clone(), journal.needs_base());
        let pinned = if needs_base { self.pin(&key, state).await } else { Ok(None) };
        let pin = match pinned {
            Ok(pin) => pin,
            Err(error) if error == superseded() => None,
            Err(_) => return,
        };
        let draft = state.draft.as_ref().expect("pinning keeps the draft");
        let attempt =
            Attempt { edit: self.edit_mark(state), ..Attempt::of(draft, pin.as_ref(), self.options.timeout) };
        let mut own = self.find_own(attempt).await;
        if own.as_ref().is_err_and(|error| *error == superseded()) {
            own = self.find_own(Attempt { pin: None, ..attempt }).await;
        }
        if let Ok(Some(own)) = own {
            // It fails only if the inode is gone.
            let _ = self.finish(number, state, (Committed::found(own), None)).await;
        }
    }

    /// Commits an edit of a superseded version. Unless the file is that edit already, what was written becomes a conflict copy
    /// that ends in `.partial`, with zeros for the other bytes. None: the copy's name was taken.
    ///
    /// The journal does not change before the cluster has the copy, so a mount with more rights can still commit all of it.
    pub(super) async fn salvage(
        &self,
        number: u64,
        state: &mut FileState,
        limit: Duration,
    ) -> StoreResult<Option<Published>> {
        let draft = state.draft.as_mut().expect("only drafts are committed");
        let whole = Attempt::of(draft, None, limit);
        if let Some(own) = self.find_own(whole).await? {
            return Ok(Some((Committed::found(own), None)));
        }
        let key = state.partial_key.get_or_insert_with(|| self.fragment_key(whole.key)).clone();
        // A copy or a truncation has no bytes of its own.
        let size = if whole.draft.journal.extents.is_empty() { 0 } else { whole.size };
        let mut labels = self.labels_beside(&whole.draft.journal).await;
        labels.metadata.retain(|name, _| outlives_content(name));
        let zeros: Arc<dyn Content> = Arc::new(Zeros);
        let partial = Attempt { key: &key, if_version: 0, size, labels: &labels, pin: Some(&zeros), ..whole };
        let published = match self.send(partial, None).await {
            Err(error) if error.code == ErrorCode::VersionMismatch => {
                self.find_own(partial).await?.map(|own| (Committed::found(own), None))
            }
            outcome => Some(outcome?),
        };
        if published.is_none() {
            state.partial_key = None;
            return Ok(None);
        }
        let journal = &mut draft.journal;
        let lost = std::mem::replace(&mut journal.key, key.clone());
        (journal.size, journal.labels) = (size, labels);
        tracing::warn!(
            key = ?lost, copy = ?key, version = journal.base.as_ref().map(|base| base.version),
            "the version that this edit changes cannot be read any more: the conflict copy has only the written bytes"
        );
        self.follow_copy(number, state, &lost, &key);
        state.is_partial = true;
        let mut tree = self.tree();
        // The copy's name gets an inode of its own, which may read the zeros.
        tree.inodes.detach(number);
        if let Ok(inode) = tree.inodes.get(number) {
            inode.attr.size = size;
        }
        Ok(published)
    }
}

/// Stands in for a superseded version.
struct Zeros;

#[async_trait]
impl Content for Zeros {
    async fn read(&self, _: u64, length: u64) -> StoreResult<Bytes> {
        Ok(vec![0u8; length as usize].into())
    }

    async fn edit(&self, _: &str, _: u64) -> StoreResult<Option<Edit>> {
        Ok(None)
    }
}
