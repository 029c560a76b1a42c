//! The store with one file for each chunk. The file system is its index, so it has nothing to rebuild or to compact.
//!
//! | module | what it does |
//! |---|---|
//! | `layout` | the names of folders and files |
//! | `slot`, `chunk_file` | the bytes of a chunk file, and how its epoch and quarantine mark change |
//! | `writer` | stores a chunk |
//! | `state`, `locks` | what is in memory: space, recent deletes, who works on which name |
//! | `open` | a start |
//!
//! # What a crash leaves, and why that is right
//!
//! - *A put* writes a temporary file, syncs it, renames it and syncs the folder. So a file with a chunk's name is whole.
//!   The next start removes temporary files.
//! - *A delete* removes the file and syncs the folder.
//! - *A touch or a quarantine mark* changes the file in place. `chunk_file` says why that is safe.
//! - *The process dies before the sync of a folder*: the next start syncs every folder before it answers.
//! - *The sync of a folder fails*: the store shows names that the disk may not have, so it takes no changes until it is
//!   opened again.

mod chunk_file;
mod layout;
mod locks;
mod open;
mod slot;
mod state;
mod writer;

#[cfg(test)]
pub(super) mod tests;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use dfs_types::{Incarnation, Position};

use super::disk::{
    DiskSpace, DiskTree, TOP, is_media_error, is_no_space, is_out_of_handles, read_exact_at,
    read_exact_direct,
};
use super::read_buffers::ReadBuffers;
use super::{Change, Changed, ChunkKey, ChunkMeta, ChunkStore, ChunkWriter, Compaction, StoreError, Usage};
use chunk_file::{ChunkFile, ReadExact};
use locks::NameLocks;
use state::State;

/// What an operator may set, and the identity of the directory.
#[derive(Clone, Copy, Debug)]
pub struct FlatSettings {
    pub incarnation: Incarnation,
    /// What all chunk files may take; 0 is what the disk has.
    pub capacity_bytes: u64,
    /// What new chunks leave free for others, beside the store's own reserve. Both together are at most a quarter of the disk.
    pub headroom_bytes: u64,
}

/// A handle on an open directory of chunk files; writers keep it open too.
pub struct FlatStore {
    core: Arc<Core>,
}

struct Core {
    disk: Arc<dyn DiskTree>,
    /// Never held while the disk works.
    state: Mutex<State>,
    /// A chunk's path is locked from the look at its file until the change is durable.
    locks: NameLocks,
    read_buffers: ReadBuffers,
}

impl ChunkStore for FlatStore {
    fn begin(
        &self,
        key: &ChunkKey,
        sealed_length: u64,
        epoch: Position,
    ) -> Result<Box<dyn ChunkWriter>, StoreError> {
        Ok(Box::new(writer::begin(&self.core, key, sealed_length, epoch)?))
    }

    fn get(&self, key: &ChunkKey) -> Result<Option<ChunkMeta>, StoreError> {
        let _locked = self.core.locks.lock(layout::path(key));
        let Some(mut file) = self.core.find(key)? else { return Ok(None) };
        let meta = file.meta();
        // A disk that takes no writes is still read.
        if let Err(error) = file.settle() {
            tracing::debug!(chunk = %key, %error, "the header slots of a chunk file differ and stay so");
        }
        Ok(Some(meta))
    }

    fn read(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.core.read(key, offset, len, read_exact_at)
    }

    fn read_direct(&self, key: &ChunkKey, offset: u64, len: usize) -> Result<Bytes, StoreError> {
        self.core.read(key, offset, len, read_exact_direct)
    }

    fn groups(&self, key: &ChunkKey) -> Result<Vec<[u8; 32]>, StoreError> {
        self.core.find(key)?.ok_or(StoreError::NotFound)?.groups()
    }

    fn change(&self, key: &ChunkKey, change: Change) -> Result<Changed, StoreError> {
        let _locked = self.core.locks.lock(layout::path(key));
        self.core.lock().check_taking_changes()?;
        let Some(mut file) = self.core.find(key)? else { return Ok(Changed::Absent) };
        let old = file.meta();
        let (new, changed) = match change {
            Change::Touch(_) if old.quarantined => (old, Changed::Absent),
            Change::Touch(epoch) => (ChunkMeta { epoch: old.epoch.max(epoch), ..old }, Changed::Done),
            Change::Quarantine => (ChunkMeta { quarantined: true, ..old }, Changed::Done),
            // The disk may answer again, and show an epoch above the position.
            Change::DeleteBelow(position) if file.is_unreadable() => (old, Changed::Kept(position)),
            Change::DeleteBelow(position) if old.epoch >= position => (old, Changed::Kept(old.epoch)),
            Change::DeleteBelow(position) => {
                return self.core.delete(key, file, position).map(|()| Changed::Done);
            }
        };
        file.update(new).map_err(|error| store_error(&layout::path(key), &error))?;
        Ok(changed)
    }

    fn list(&self, after: Option<&ChunkKey>, limit: usize) -> Result<Vec<(ChunkKey, ChunkMeta)>, StoreError> {
        let mut found = Vec::new();
        // Paths are ordered as keys are, and a folder comes before what is in it.
        let (first_realm, first_leaf) =
            after.map(|key| (layout::realm_folder(key), layout::leaf_folder(key))).unwrap_or_default();
        for realm in layout::realm_folders(self.core.names(TOP)?).iter().filter(|path| **path >= first_realm)
        {
            let leaves = layout::leaf_folders(realm, self.core.names(realm)?);
            for leaf in leaves.iter().filter(|path| **path >= first_leaf) {
                let names = self.core.leaf_names(leaf)?.unwrap_or_default();
                for key in layout::keys(leaf, &names).into_iter().filter(|key| Some(key) > after) {
                    if found.len() == limit {
                        return Ok(found);
                    }
                    found.extend(self.get(&key)?.map(|meta| (key, meta)));
                }
            }
        }
        Ok(found)
    }

    fn usage(&self) -> Result<Usage, StoreError> {
        let space = self.core.space()?;
        Ok(self.core.lock().usage(&space))
    }

    /// A delete frees its space itself.
    fn compact(&self) -> Result<Compaction, StoreError> {
        Ok(Compaction::default())
    }
}

impl Core {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn space(&self) -> Result<DiskSpace, StoreError> {
        self.disk.space().map_err(|error| StoreError::Io(error.to_string()))
    }

    fn find(&self, key: &ChunkKey) -> Result<Option<ChunkFile>, StoreError> {
        let path = layout::path(key);
        match self.disk.open(&path).and_then(|file| ChunkFile::load(file, *key)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            // One bad inode must not end every inventory and scrub at this chunk.
            Err(error) if is_media_error(&error) => Ok(Some(ChunkFile::unopened(*key))),
            Err(error) => Err(inaccessible(&path, &error)),
        }
    }

    fn read(
        &self,
        key: &ChunkKey,
        offset: u64,
        len: usize,
        read_exact: ReadExact,
    ) -> Result<Bytes, StoreError> {
        let file = self.find(key)?.ok_or(StoreError::NotFound)?;
        file.must_hold(offset, len)?;
        let mut bytes = self.read_buffers.take(len);
        file.read(bytes.all_mut(), offset, read_exact)?;
        Ok(Bytes::from_owner(bytes))
    }

    fn names(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        self.disk.list_folder(folder).map_err(|error| inaccessible(folder, &error))
    }

    /// None if the disk has damaged the folder. The leader misses its chunks in the inventory, and asks about each.
    fn leaf_names(&self, leaf: &str) -> Result<Option<Vec<String>>, StoreError> {
        match self.disk.list_folder(leaf) {
            Err(error) if is_media_error(&error) => {
                tracing::error!(folder = leaf, %error, "a folder of chunks cannot be read, and is skipped");
                Ok(None)
            }
            names => names.map(Some).map_err(|error| inaccessible(leaf, &error)),
        }
    }

    /// The caller has locked the chunk's path.
    fn delete(&self, key: &ChunkKey, file: ChunkFile, position: Position) -> Result<(), StoreError> {
        let (path, length) = (layout::path(key), file.file_length());
        drop(file);
        self.disk.remove(&path).map_err(|error| store_error(&path, &error))?;
        self.lock().remove_file(length);
        self.sync_folder(&layout::leaf_folder(key))?;
        self.lock().note_delete(*key, position);
        Ok(())
    }

    fn sync_folder(&self, folder: &str) -> Result<(), StoreError> {
        let synced = self.disk.sync_folder(folder);
        synced.map_err(|error| self.lock().stop(format!("the folder {folder} cannot be synced: {error}")))
    }
}

fn store_error(path: &str, error: &io::Error) -> StoreError {
    if is_no_space(error) {
        StoreError::NoSpace
    } else if is_out_of_handles(error) {
        inaccessible(path, error)
    } else {
        StoreError::Io(format!("{}/{path}: {error}", layout::CHUNKS))
    }
}

fn inaccessible(path: &str, error: &io::Error) -> StoreError {
    StoreError::Inaccessible(format!("{}/{path}: {error}", layout::CHUNKS))
}
