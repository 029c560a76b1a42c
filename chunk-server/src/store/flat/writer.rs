//! Receives one chunk into a temporary file, and gives it its name when it is durable. If the writer is dropped before,
//! the file is removed.

use std::io;
use std::sync::Arc;

use chunk_format::tree::{group_count, root_of_groups};
use dfs_types::Position;
use dfs_types::limits::MAX_SEALED_BYTES;

use super::slot::{SEALED_OFFSET, file_length};
use super::{Core, chunk_file, layout, store_error};
use crate::store::disk::{DiskFile, TOP, write_all_at};
use crate::store::{ChunkKey, ChunkMeta, ChunkWriter, StoreError};

pub struct Writer {
    file: Arc<dyn DiskFile>,
    put: Put,
    epoch: Position,
    written: u64,
}

/// Holds the reserved space and the temporary name.
struct Put {
    core: Arc<Core>,
    key: ChunkKey,
    sealed_length: u64,
    number: u64,
    has_temporary: bool,
}

pub fn begin(
    core: &Arc<Core>,
    key: &ChunkKey,
    sealed_length: u64,
    epoch: Position,
) -> Result<Writer, StoreError> {
    if !(1..=MAX_SEALED_BYTES).contains(&sealed_length) {
        return Err(StoreError::OutOfRange(format!("no chunk has {sealed_length} bytes")));
    }
    let space = core.space()?;
    let number = core.lock().begin_put(*key, file_length(sealed_length), &space)?;
    let mut put = Put { core: core.clone(), key: *key, sealed_length, number, has_temporary: false };
    let realm = layout::realm_folder(key);
    put.make_folder(TOP, &realm)?;
    put.make_folder(&realm, &layout::leaf_folder(key))?;
    let file = core.disk.create(&put.temporary()).map_err(|error| put.failed(&error))?;
    put.has_temporary = true;
    file.allocate(0, file_length(sealed_length)).map_err(|error| put.failed(&error))?;
    Ok(Writer { file, put, epoch, written: 0 })
}

impl Put {
    fn temporary(&self) -> String {
        layout::temporary_path(&self.key, self.number)
    }

    /// Under the lock, a folder that exists is durable, or the store has stopped.
    fn make_folder(&self, parent: &str, folder: &str) -> Result<(), StoreError> {
        let _locked = self.core.locks.lock(folder.to_owned());
        match self.core.disk.create_folder(folder) {
            Ok(()) => self.core.sync_folder(parent),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    fn failed(&self, error: &io::Error) -> StoreError {
        let error = store_error(&layout::path(&self.key), error);
        self.core.lock().put_failed(&error);
        error
    }
}

impl Drop for Put {
    fn drop(&mut self) {
        if self.has_temporary
            && let Err(error) = self.core.disk.remove(&self.temporary())
        {
            tracing::warn!(file = self.temporary(), %error, "a temporary file stays until the next start");
        }
        self.core.lock().end_put(self.key, self.number, file_length(self.sealed_length));
    }
}

impl ChunkWriter for Writer {
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let sealed_length = self.put.sealed_length;
        if bytes.len() as u64 > sealed_length - self.written {
            return Err(StoreError::OutOfRange(format!("more than the {sealed_length} bytes announced")));
        }
        write_all_at(self.file.as_ref(), bytes, SEALED_OFFSET + self.written)
            .map_err(|error| self.put.failed(&error))?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    fn finish(mut self: Box<Self>, groups: &[[u8; 32]]) -> Result<ChunkMeta, StoreError> {
        let (core, key, sealed_length) = (self.put.core.clone(), self.put.key, self.put.sealed_length);
        if self.written != sealed_length {
            return Err(StoreError::Mismatch(format!("{} of {sealed_length} bytes", self.written)));
        }
        if groups.len() != group_count(sealed_length) as usize || root_of_groups(groups) != Some(key.chunk) {
            return Err(StoreError::Mismatch("the groups do not make the chunk id".to_owned()));
        }
        let path = layout::path(&key);
        let _locked = core.locks.lock(path.clone());
        core.lock().check_taking_changes()?;
        let mut old = core.find(&key)?;
        // A bad copy that is replaced leaves its epoch, because that was confirmed.
        let epoch = old.as_ref().map_or(self.epoch, |old| old.meta().epoch.max(self.epoch));
        let meta = ChunkMeta { sealed_length, epoch, quarantined: false };
        if let Some(good) = old.as_mut().filter(|old| !old.meta().quarantined) {
            let meta = ChunkMeta { epoch, ..good.meta() };
            return good.update(meta).map(|()| meta).map_err(|error| store_error(&path, &error));
        }
        let deleted_below = core.lock().deleted_below(key, self.put.number);
        if self.epoch < deleted_below {
            return Err(StoreError::StaleEpoch(deleted_below));
        }
        chunk_file::complete(self.file.as_ref(), &key, meta, groups)
            .and_then(|()| core.disk.rename(&self.put.temporary(), &path))
            .map_err(|error| self.put.failed(&error))?;
        self.put.has_temporary = false;
        {
            let mut state = core.lock();
            if let Some(old) = &old {
                state.remove_file(old.file_length());
            }
            state.add_file(file_length(sealed_length));
        }
        core.sync_folder(&layout::leaf_folder(&key)).map(|()| meta)
    }
}
