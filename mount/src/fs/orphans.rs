//! A draft can outlive its file and its folder, whose modes may be all that kept its bytes from other users. Such an **orphan** is
//! saved under its old path, which may be in another folder by then. So it keeps only the rights of its owner.

use std::sync::{Arc, Weak};

use dfs_client::ErrorCode;
use tokio::sync::Mutex;

use super::fragments::STAT_LIMIT;
use super::{FileState, FileSystem, Tree, timed_out, within};
use crate::attr::Attr;
use crate::draft::{FolderProof, Journal};
use crate::error::{Errno, of_spool};
use crate::path;
use crate::store::{Labels, Object, StoreResult, is_derived};

const OWNER: u32 = 0o700;

/// The inode of a directory. Its number would not do, because folders without a marker have one in turn.
pub(super) type DirectoryId = Weak<Mutex<FileState>>;

impl Tree {
    /// The directory of a key, for this mount and for the next.
    pub(super) fn folder_of(&mut self, key: &str) -> (DirectoryId, Option<FolderProof>) {
        let number = self.inodes.at(path::split(key).0);
        let Some(inode) = number.and_then(|number| self.inodes.get(number).ok()) else {
            return Default::default();
        };
        // One from a listing knows only the serial of its marker.
        let (key, serial, seen_at) = match &inode.witness {
            Some(witness) => (witness.key.clone(), witness.serial, witness.seen_at),
            None => (String::new(), inode.serial, inode.position),
        };
        (
            Arc::downgrade(&inode.state),
            (!inode.path.is_empty()).then_some(FolderProof { key, serial, seen_at }),
        )
    }
}

impl FileSystem {
    /// The labels of a draft that is saved beside its file. Group and others get no right that they lack on the file, because
    /// another client's `chmod` does not reach a draft. They get none if the file is gone or replaced, or if that is unknown.
    pub(super) async fn labels_beside(&self, journal: &Journal) -> Labels {
        let is_new = journal.if_version == 0;
        let is_own = |file: &Object| {
            file.version == journal.if_version
                || journal.base.as_ref().is_some_and(|base| base.serial != 0 && base.serial == file.serial)
        };
        let mode = match within(STAT_LIMIT, self.store.stat(&journal.key)).await {
            Ok(Some(file)) if is_new || is_own(&file) => self.attr_of(&file.labels).mode,
            Ok(None) if is_new => u32::MAX,
            _ => 0,
        };
        self.narrowed(&journal.labels, mode | OWNER)
    }

    /// Before a draft takes a free name, of which no condition can tell in which folder it is.
    pub(super) async fn narrow_if_orphan(&self, number: u64, state: &mut FileState) -> StoreResult<()> {
        let Some(draft) = state.draft.as_mut().filter(|draft| draft.journal.if_version == 0) else {
            return Ok(());
        };
        let labels = self.narrowed(&draft.journal.labels, OWNER);
        if labels == draft.journal.labels || self.has_its_folder(&draft.journal, &state.directory).await? {
            return Ok(());
        }
        draft.relabel(labels).map_err(of_spool)?;
        if let Ok(inode) = self.tree().inodes.get(number) {
            inode.attr.mode &= OWNER;
        }
        tracing::warn!(key = ?draft.journal.key, "the folder of this file may be gone: only its owner gets access");
        Ok(())
    }

    /// It costs no request while the draft's directory lives, and the feed is followed.
    async fn has_its_folder(&self, journal: &Journal, directory: &DirectoryId) -> StoreResult<bool> {
        let folder = path::split(&journal.key).0;
        let Some(proof) = journal.folder.as_ref().filter(|_| !folder.is_empty()) else { return Ok(true) };
        let known = {
            let mut tree = self.tree();
            tree.inodes.at(folder).filter(|_| tree.folder_of(&journal.key).0.ptr_eq(directory))
        };
        if let Some(number) = known {
            match self.directory(number).await {
                Ok(_) => return Ok(true),
                Err(Errno(libc::EIO | libc::EINTR)) => return Err(timed_out()),
                Err(_) => {}
            }
        }
        let key = path::join(folder, &proof.key);
        match self.patiently(|| self.store.stat(&key)).await {
            Err(error) if error.code == ErrorCode::PermissionDenied => Ok(false),
            outcome => Ok(outcome?.is_some_and(|there| {
                there.serial == proof.serial
                    && (there.version <= proof.seen_at || !is_derived(there.serial, &there.file_id))
            })),
        }
    }

    fn narrowed(&self, labels: &Labels, mask: u32) -> Labels {
        let (own, mut labels) = (self.attr_of(labels), labels.clone());
        labels.metadata.extend(Attr { mode: own.mode & mask, ..own }.changes_from(&own));
        labels
    }
}
